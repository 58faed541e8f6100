package queue

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/store"
)

// An operator looks for the job whose payload contains the order number 4711. Redis keeps no index of payloads or
// metadata, so a script must read every job, and Redis serves nobody else while a script runs. A search therefore
// works in short steps with pauses between them. It is one stage of a listing (see jobs.go): it takes pages of ids,
// and passes on the ids of the jobs that match.

// maxSearchPause limits the pause between two steps of a search. A pause is as long as the step before it. But the
// measured time includes the network, so without a limit a distant client would pause far longer than Redis has
// worked.
const maxSearchPause = 5 * time.Millisecond

// Search lists the jobs of a queue that are in one state and match a filter. It ignores Filter.IDs and
// Filter.Limit. The order of the jobs, and what happens if jobs change during the listing, are the same as for
// Jobs. With the state Unfinished, it lists each waiting, delayed or active job once, in no particular order.
//
// There is no index, so with Filter.Payload or Filter.Meta, Redis must read every job in the state. It reads at
// most 500 jobs or 256 KiB in one step, and Search pauses between the steps so that other clients are not held
// up. To stop a search, leave the loop or cancel ctx.
func (c *Client) Search(ctx context.Context, queue string, s State, f Filter) iter.Seq2[Record, error] {
	return c.list(ctx, queue, s, &f, f.fitsSearched)
}

// searches reports whether the filter has a condition on the payload or the metadata, which needs a search in
// Redis.
func (f *Filter) searches() bool { return f.Payload != "" || !f.Meta.IsZero() }

func (f *Filter) checkSearch() error {
	if len(f.Payload) > store.MaxSearchText {
		return fmt.Errorf("payload text of %d bytes: must have at most %d%w", len(f.Payload), store.MaxSearchText, jobdata.BadInput)
	}
	return jobdata.CheckMeta(f.Meta)
}

// pageSize is how many ids a listing with this filter reads at a time.
func (f *Filter) pageSize() int {
	if f.searches() {
		return store.SearchJobs
	}
	return page
}

// hasPairs reports whether m contains every pair of want.
func hasPairs(m, want Meta) bool { return want.IsZero() || jobdata.MergeMeta(m, want) == m }

// search drops from pages the jobs whose payload or metadata does not match the filter. It yields after each step,
// even if the step has found nothing, so that the caller can stop. Each page that it yields contains at most 100
// jobs.
func (c *Client) search(ctx context.Context, queue string, f *Filter, pages iter.Seq2[idPage, error]) iter.Seq2[idPage, error] {
	if !f.searches() {
		return pages
	}
	return func(yield func(idPage, error) bool) {
		var pause time.Duration
		size := store.SearchJobs
		for p, err := range pages {
			if err != nil {
				yield(idPage{failed: p.failed}, err)
				return
			}
			if p.failed != nil && !yield(idPage{failed: p.failed}, nil) {
				return
			}
			for rest := p.ids; len(rest) > 0; {
				time.Sleep(pause) // leaves Redis to others for as long as the last step took
				began := time.Now()
				read, hits, err := c.jobs.Search(ctx, queue, f.Payload, f.Meta, idsOf(rest[:min(len(rest), size)]))
				if err == nil && f.onSearched != nil {
					f.onSearched(read)
				}
				pause = min(time.Since(began), maxSearchPause)
				if err = cmp.Or(err, ctx.Err()); err != nil {
					yield(idPage{}, err)
					return
				}
				if !yieldHits(rest[:read], hits, yield) {
					return
				}
				if read < len(rest) { // the jobs are large, so send fewer ids with the next step
					size = 2*read + 10
				}
				rest = rest[read:]
			}
		}
	}
}

// yieldHits yields the jobs that one step has found, in pages of at most 100 jobs. read contains the jobs that the
// step has read, and hits the indices of the jobs that match. It returns false if the iteration must stop.
func yieldHits(read []match, hits []int, yield func(idPage, error) bool) bool {
	var p idPage
	for _, i := range hits {
		if len(p.ids) == page {
			if !yield(p, nil) {
				return false
			}
			p.ids = nil
		}
		p.ids = append(p.ids, read[i])
	}
	p.missed, p.last = len(read)-len(hits), &read[len(read)-1]
	return yield(p, nil)
}

func idsOf(jobs []match) []string {
	ids := make([]string, len(jobs))
	for i, j := range jobs {
		ids[i] = j.id
	}
	return ids
}
