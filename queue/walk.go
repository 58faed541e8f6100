package queue

import (
	"context"
	"fmt"
	"hash/maphash"
	"iter"
	"slices"
	"time"

	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/bulkstore"
)

// predates reports whether a job was there when the snapshot b was taken. A bulk operation must skip jobs that
// arrived later. Often the range of scores that was read already guarantees this. In the other cases predates
// compares the job's times with the time of the snapshot.
func predates(m *match, b store.Snapshot) bool {
	r, end := &m.record, time.UnixMilli(b.Millis)
	switch r.State {
	case Waiting:
		scoreProvesAge := !b.ByTime && m.score < store.LanesStart // not so for a job in the lane of a group
		return scoreProvesAge || !r.EnqueuedAt.After(end)
	case Active, Dead:
		return !b.ByTime || !r.EnqueuedAt.After(end)
	case Delayed:
		return !r.EnqueuedAt.After(end)
	case Completed, Cancelled:
		return !r.FinishedAt.After(end)
	}
	return true
}

// filtered is the result of filtering one page: the number of jobs read, the ids that match,
// and the requested ids that were not found.
type filtered struct {
	looked int64
	fit    []string
	failed []Result

	state   State             // of the jobs in fit
	started map[string]bool   // the jobs in fit whose attempt began after the snapshot, if the jobs were read
	strict  map[string]string // the groups of the strict jobs among fit, if the jobs were read
}

// startOf returns the snapshot of the scope, or takes one.
func (c *Client) startOf(ctx context.Context, queue string, s bulkstore.Scope) (*store.Snapshot, error) {
	if s.Start != nil {
		return s.Start, nil
	}
	start, err := c.store.Snapshot(ctx, queue)
	return &start, err
}

// walk yields the jobs of a state that match a filter, in their order and a page at a time. It can miss a job
// that changes its state meanwhile. f.scope.Start must be set.
func (c *Client) walk(ctx context.Context, queue string, s State, f Filter) iter.Seq2[filtered, error] {
	start := *f.scope.Start
	if len(f.IDs) > 0 {
		start.ByTime = start.ByTime || s == Unfinished
		return c.filterPages(ctx, queue, s, f, start, c.named(ctx, queue, f.statesOf(s), f.IDs))
	}
	return func(yield func(filtered, error) bool) {
		for _, state := range f.statesOf(s) {
			start := start
			if state == Active && s == Unfinished { // active jobs have no position, so compare their enqueue times
				start.ByTime = true
			}
			pages := c.groupPages(ctx, queue, state, start.Spans(state), position{}, &f)
			for part, err := range c.filterPages(ctx, queue, state, f, start, pages) {
				if !yield(part, err) || err != nil {
					return
				}
			}
		}
	}
}

// scan is walk for unfinished jobs. It yields them in no particular order, but misses no job that changes
// between waiting, delayed and active.
func (c *Client) scan(ctx context.Context, queue string, states []State, f Filter) iter.Seq2[filtered, error] {
	start := *f.scope.Start
	start.ByTime = true
	return c.filterPages(ctx, queue, Unfinished, f, start, c.unfinishedPages(ctx, queue, states, &f))
}

// unfinishedPages yields the jobs that bulkstore.Store.ScanUnfinished finds in the given states, as pages of
// ids.
func (c *Client) unfinishedPages(ctx context.Context, queue string, states []State, f *Filter) iter.Seq2[idPage, error] {
	group := f.Group
	if group == NoGroup {
		group = ""
	}
	return func(yield func(idPage, error) bool) {
		for jobs, err := range bulkstore.Of(c.store).ScanUnfinished(ctx, queue, group) {
			var p idPage
			for _, j := range jobs {
				if slices.Contains(states, j.State) && f.scope.Only.Has(queue, bulkstore.UnfinishedStates, j.ID) {
					p.ids = append(p.ids, match{id: j.ID, token: j.Token, score: j.Score, state: j.State})
				}
			}
			if err != nil {
				yield(idPage{}, err)
				return
			}
			if !yieldByState(p, states, f.pageSize(), yield) {
				return
			}
		}
	}
}

// yieldByState splits p into pages of one state and at most size jobs. It also yields an empty p, so
// that the caller can stop.
func yieldByState(p idPage, states []State, size int, yield func(idPage, error) bool) bool {
	if len(p.ids) == 0 {
		return yield(p, nil)
	}
	byState := map[State][]match{}
	for _, m := range p.ids {
		byState[m.state] = append(byState[m.state], m)
	}
	for _, s := range states {
		for ids := range slices.Chunk(byState[s], size) {
			if !yield(idPage{ids: ids, failed: p.failed}, nil) {
				return false
			}
			p.failed = nil
		}
	}
	return true
}

// seenIDs contains a hash of the id of each job that a scan has found.
type seenIDs map[uint64]struct{}

var seenSeed = maphash.MakeSeed()

// add reports whether the id is new.
func (s seenIDs) add(id string) bool {
	before := len(s)
	s[maphash.String(seenSeed, id)] = struct{}{}
	return len(s) > before
}

func (s seenIDs) has(id string) bool {
	_, found := s[maphash.String(seenSeed, id)]
	return found
}

// filterPages applies the search and filterPage to each page.
func (c *Client) filterPages(ctx context.Context, queue string, s State, f Filter, start store.Snapshot, pages iter.Seq2[idPage, error]) iter.Seq2[filtered, error] {
	return func(yield func(filtered, error) bool) {
		for p, err := range c.search(ctx, queue, &f, pages) {
			var part filtered
			if err == nil {
				part, err = c.filterPage(ctx, queue, p.stateOr(s), f, start, p)
			}
			if !yield(part, err) || err != nil {
				return
			}
		}
	}
}

// filterPage keeps the jobs that match the filter and predate the snapshot.
func (c *Client) filterPage(ctx context.Context, queue string, s State, f Filter, b store.Snapshot, p idPage) (filtered, error) {
	out := filtered{looked: int64(len(p.ids) + len(p.failed) + p.missed), failed: p.failed, state: s, started: map[string]bool{}}
	list := p.ids
	inLane := len(list) > 0 && list[0].score >= store.LanesStart
	setsAside := b.Grouped && f.scope.Strict != nil
	// Read the jobs only if their ids and scores are not enough. In the other states, predates needs their times.
	scoreShowsAge := s == Waiting || s == Dead || s == Active
	if f.reads() || inLane || setsAside || b.ByTime || !scoreShowsAge {
		var err error
		if list, err = c.peek(ctx, queue, s, list); err != nil {
			return out, err
		}
		list = slices.DeleteFunc(list, func(one match) bool { return !f.fitsSearched(&one) || !predates(&one, b) })
	}
	for _, one := range list {
		out.fit = append(out.fit, one.id)
		if time.UnixMicro(one.record.Fence).After(time.UnixMilli(b.Millis)) {
			out.started[one.id] = true
		}
		if setsAside && f.scope.Strict.Takes(one.record.Order, s) {
			if out.strict == nil {
				out.strict = map[string]string{}
			}
			out.strict[one.id] = one.record.Group
		}
	}
	return out, nil
}

// named yields pages for the ids that the caller has listed. It skips repeated ids.
func (c *Client) named(ctx context.Context, queue string, states []State, ids []string) iter.Seq2[idPage, error] {
	return func(yield func(idPage, error) bool) {
		seen := make(map[string]bool, len(ids))
		for part := range slices.Chunk(ids, page) {
			var some []string
			for _, id := range part {
				if !seen[id] {
					seen[id] = true
					some = append(some, id)
				}
			}
			p, err := c.locate(ctx, queue, states, some)
			if err != nil {
				yield(p, err)
				return
			}
			if !yieldByState(p, states, page, yield) {
				return
			}
		}
	}
}

// locate splits ids into those in one of the states and the others, each with the reason.
func (c *Client) locate(ctx context.Context, queue string, states []State, ids []string) (p idPage, err error) {
	all, err := c.store.Places(ctx, queue, ids)
	if err != nil {
		return p, err
	}
	for i, id := range ids {
		switch where := all[i]; {
		case slices.Contains(states, where.State):
			p.ids = append(p.ids, match{id: id, token: where.Token, score: where.Score, state: where.State})
		case where.State == "":
			p.failed = append(p.failed, Result{ID: id, Err: store.Wrap("look", queue, id, ErrNoJob)})
		default:
			err := fmt.Errorf("%w: the job is %s", ErrWrongState, where.State)
			p.failed = append(p.failed, Result{ID: id, Err: store.Wrap("look", queue, id, err)})
		}
	}
	return p, nil
}
