package queue

import (
	"cmp"
	"context"
	"encoding/base64"
	"fmt"
	"iter"
	"math"
	"slices"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/store"
)

// A web page or an HTTP client lists jobs one page at a time, and may send each request to another node. So it
// cannot use an iterator such as Client.Jobs. JobPage instead returns a cursor, which is a text that encodes the
// position after the last job that was read. Each call also limits its work, so that a filter that matches few jobs
// does not keep a request waiting.

// Limits of one call of JobPage.
const (
	maxPageReads = 10_000 // jobs whose records are read; the jobs that a search drops do not count
	maxPageSteps = 200    // steps of a search of payloads or metadata
	maxPageTime  = 2 * time.Second
)

// position is the place in a listing that a cursor encodes: just after one job. The jobs of a state are stored
// in one or more ranges, which are called spans.
type position struct {
	state, span int // indices of States and of store.WholeState
	score       float64
	id          string
	isBackwards bool // the listing goes towards lower scores
}

// behind returns the position just after the job m, in the same span as p.
func (p position) behind(m match) position {
	p.score, p.id = m.score, m.id
	return p
}

func (p position) cursor() string {
	return base64.RawURLEncoding.EncodeToString(fmt.Appendf(nil, "%d %d %v %s", p.state, p.span, p.score, p.id))
}

func parseCursor(cursor string) (p position, err error) {
	if cursor == "" {
		return p, nil
	}
	text, err := base64.RawURLEncoding.DecodeString(cursor)
	if err == nil {
		_, err = fmt.Sscan(string(text), &p.state, &p.span, &p.score, &p.id)
	}
	if err != nil || math.IsNaN(p.score) {
		return p, fmt.Errorf("cursor %.40q: must come from the previous page%w", cursor, jobdata.BadInput)
	}
	return p, nil
}

// JobPage returns one page of the jobs of a queue that match a filter, and the cursor of the next page. Pass ""
// as the cursor to get the first page. next is "" after the last page. A cursor also works in another client or
// process.
//
// A page contains up to Filter.Limit jobs, 100 by default. Without states, JobPage lists the jobs of all
// states. It ignores Filter.IDs. The order of the jobs, and what happens if jobs change during the listing, are
// the same as for Jobs.
//
// A call reads at most 10,000 jobs, and a search of payloads or metadata stops after 100,000 jobs or 2 s. So
// with a filter a page can be empty although more pages follow: continue until next is "".
//
// It returns ErrNoQueue if the queue does not exist, and ErrBadInput if the cursor is malformed.
func (c *Client) JobPage(ctx context.Context, queue string, f Filter, cursor string, states ...State) (jobs []Record, next string, err error) {
	at, err := parseCursor(cursor)
	for _, s := range states {
		err = cmp.Or(err, checkState(queue, s))
	}
	if err == nil {
		err = c.checkBulk(ctx, queue, Waiting, f, States)
	}
	reads, steps, began, limit := 0, 0, time.Now(), cmp.Or(f.Limit, page)
	// take receives each job with the position after it, or a nil job after a step of a search. When the page is
	// complete, take sets next and returns false.
	take := func(p position, m *match) bool {
		if m == nil {
			at = p
			steps++
			if len(jobs) == limit || steps == maxPageSteps || time.Since(began) > maxPageTime {
				next = at.cursor()
			}
			return next == ""
		}
		fits := !f.reads() || f.fitsSearched(m)
		reads++
		startsNextPage := fits && len(jobs) == limit
		if reads > maxPageReads || startsNextPage {
			next = at.cursor()
			return false
		}
		at = p
		if fits {
			jobs = append(jobs, m.record)
			if all := f.scope.Cursors; all != nil {
				*all = append(*all, at.cursor())
			}
		}
		return true
	}
	// Go through all spans in order. Skip the spans before the cursor, continue in the cursor's span, and read the
	// later spans from their start.
	for i, s := range States {
		for j := range store.WholeState(s) {
			switch order := cmp.Or(cmp.Compare(i, at.state), cmp.Compare(j, at.span)); {
			case err != nil, next != "", order < 0, len(states) > 0 && !slices.Contains(states, s):
			case order == 0:
				err = c.readSpan(ctx, queue, at, &f, take)
			default:
				err = c.readSpan(ctx, queue, position{state: i, span: j}, &f, take)
			}
		}
	}
	return jobs, next, store.Wrap("list", queue, "", err)
}

// readSpan calls take for each job of a span that comes after the position from, until take returns false.
// After each step of a search it also calls take with a nil job and the position that the search has reached,
// so that a page without hits still advances the cursor.
func (c *Client) readSpan(ctx context.Context, queue string, from position, f *Filter, take func(position, *match) bool) error {
	s := States[from.state]
	from.isBackwards = f.scope.NewestFirst
	pages := c.groupPages(ctx, queue, s, store.WholeState(s)[from.span:][:1], from, f)
	if s == Active { // activePages cannot begin at a position
		pages = skipTo(from, pages)
	}
	for p, err := range c.search(ctx, queue, f, pages) {
		if err == nil {
			p.ids, err = c.peek(ctx, queue, s, p.ids)
		}
		if err != nil {
			return err
		}
		for _, m := range p.ids {
			if !take(from.behind(m), &m) {
				return nil
			}
		}
		if p.last != nil && !take(from.behind(*p.last), nil) {
			return nil
		}
	}
	return nil
}

// skipTo drops from pages the jobs up to and including the position from. Jobs are sorted by score, and then by
// id.
func skipTo(from position, pages iter.Seq2[idPage, error]) iter.Seq2[idPage, error] {
	return func(yield func(idPage, error) bool) {
		pages(func(p idPage, err error) bool {
			p.ids = slices.DeleteFunc(p.ids, func(m match) bool {
				if m.score == from.score {
					return m.id <= from.id
				}
				return m.score < from.score
			})
			return yield(p, err)
		})
	}
}
