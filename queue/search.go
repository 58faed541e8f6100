package queue

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"time"

	"github.com/kelpiehq/kelpie/internal/store"
)

// maxSearchPause bounds the pause between two steps of a search, since the time of a step includes the network.
const maxSearchPause = 5 * time.Millisecond

// Search lists the jobs of a queue in one state that match a filter. Order and promises are those of
// Jobs. It ignores Filter.IDs and Filter.Limit. With Unfinished it lists each job once, in no order.
//
// There is no index. With Filter.Payload or Filter.Meta, Redis reads every job of the state, in steps
// of at most 500 jobs or 256 KiB with pauses between them. Leave the loop or cancel ctx to stop.
func (c *Client) Search(ctx context.Context, queue string, s State, f Filter) iter.Seq2[Record, error] {
	return c.list(ctx, queue, s, &f, f.fitsSearched)
}

// searches reports whether the filter looks at the data of jobs.
func (f *Filter) searches() bool { return f.Payload != "" || !f.Meta.IsZero() }

func (f *Filter) checkSearch() error {
	if len(f.Payload) > store.MaxSearchText {
		return fmt.Errorf("payload text of %d bytes: must have at most %d%w", len(f.Payload), store.MaxSearchText, store.BadInput)
	}
	return store.CheckMeta(f.Meta)
}

// pageSize is how many ids a listing with this filter reads at a time.
func (f *Filter) pageSize() int {
	if f.searches() {
		return store.SearchJobs
	}
	return page
}

// Fits reports whether a job matches the filter. It ignores IDs and Limit. A job from a list has
// no payload, so it never matches Filter.Payload: use Client.Search.
func (f *Filter) Fits(r *Record) bool {
	return store.ContainsText(string(r.Payload), f.Payload) && f.fitsSearched(&match{record: *r})
}

// hasPairs reports whether m has each pair of want.
func hasPairs(m, want Meta) bool { return want.IsZero() || store.MergeMeta(m, want) == m }

// search drops the jobs from pages whose data do not match the filter. It yields after each step,
// also without a hit, so that the caller can stop. A page that it yields has at most page hits.
func (c *Client) search(ctx context.Context, queue string, f *Filter, pages iter.Seq2[idPage, error]) iter.Seq2[idPage, error] {
	if !f.searches() {
		return pages
	}
	return func(yield func(idPage, error) bool) {
		var pause time.Duration
		size := store.SearchJobs
		for p, err := range pages {
			if (err != nil || p.failed != nil) && (!yield(idPage{failed: p.failed}, err) || err != nil) {
				return
			}
			for rest := p.ids; len(rest) > 0; {
				time.Sleep(pause) // leaves Redis to others for as long as the last step took
				began := time.Now()
				read, hits, err := c.store.Search(ctx, queue, f.Payload, f.Meta, idsOf(rest[:min(len(rest), size)]))
				if err == nil && c.call.OnSearched != nil {
					c.call.OnSearched(read)
				}
				pause = min(time.Since(began), maxSearchPause)
				if err = cmp.Or(err, ctx.Err()); err != nil {
					yield(idPage{}, err)
					return
				}
				if !yieldHits(rest[:read], hits, yield) {
					return
				}
				if read < len(rest) { // of large jobs a step reads only a few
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
