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

// Counts and bulk operations must find the jobs that match a filter, while nodes keep changing the queue. This file
// offers two ways, which both yield the ids a page at a time. A walk reads one state after the other, each in its
// order, but can miss a job that changes its state meanwhile. A scan has no order, but finds every job that stays
// unfinished.
//
// Both skip the jobs that have arrived after a snapshot, which marks the position of the queue at the start of the
// operation. Otherwise RetryAll, for example, would never finish with a job that keeps failing.

// predates reports whether a job was already there when the snapshot b was taken. Often the listing has read only
// the scores from before the snapshot, which proves this. In the other cases predates compares the job's times with
// the time of the snapshot.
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

// filtered is the result of filtering one page. looked counts the jobs that were examined, and fit lists the ids of
// the jobs that match. failed lists the ids from Filter.IDs that were not found in the requested states.
type filtered struct {
	looked int64
	fit    []string
	failed []Result

	state   State             // the state of all jobs in fit
	started map[string]bool   // the jobs in fit whose attempt began after the snapshot, if the jobs were read
	strict  map[string]string // by id: the group of each job in fit that must be set aside
}

// startOf returns the snapshot that the scope contains, or else takes a new snapshot of the queue.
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

// scan yields the unfinished jobs that are in the given states and match a filter, a page at a time. Unlike walk,
// it yields them in no particular order, but misses no job that changes between waiting, delayed and active.
// f.scope.Start must be set.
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

// yieldByState splits p into pages whose jobs all have the same state, with at most size jobs in each page. It also
// yields p if p is empty, so that the caller gets a chance to stop. It returns false if the iteration must stop.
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

// seenIDs is a set of job ids, with which a listing or an operation recognizes a job that it meets twice. It stores
// only a 64-bit hash of each id, to save memory.
type seenIDs map[uint64]struct{}

var seenSeed = maphash.MakeSeed()

// add adds an id to the set, and reports whether the id is new.
func (s seenIDs) add(id string) bool {
	before := len(s)
	s[maphash.String(seenSeed, id)] = struct{}{}
	return len(s) > before
}

func (s seenIDs) has(id string) bool {
	_, found := s[maphash.String(seenSeed, id)]
	return found
}

// filterPages turns pages of ids into pages of matching jobs. It applies the search of payloads and metadata, and
// then filterPage.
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
	// Read the records only if the ids and scores are not enough to decide. For delayed, completed and cancelled
	// jobs they are never enough, because predates needs the times of these jobs.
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

// named yields the jobs that Filter.IDs names, as pages of ids. It skips repeated ids.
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

// locate looks up the state of each id. It returns the jobs that are in one of the states in p.ids, and the other
// ids in p.failed, with ErrNoJob or ErrWrongState.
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
