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

// maxSearchPause bounds the pause between two steps of a search, since the time of a step includes the network.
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

// searches reports whether the filter looks at the data of jobs.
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

// hasPairs reports whether m has each pair of want.
func hasPairs(m, want Meta) bool { return want.IsZero() || jobdata.MergeMeta(m, want) == m }

// search passes on only the jobs of pages whose payload and metadata match the filter. It yields after each
// step, even without a hit, so that the caller can stop. The constant page limits the number of hits in each
// page that it yields.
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

// yieldHits yields the result of one step.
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
