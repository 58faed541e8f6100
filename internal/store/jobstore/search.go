package jobstore

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/store"
)

// An operator looks for the job whose payload contains the order number 4711. Redis keeps no index of payloads, so
// each job must be read. search.lua does that inside Redis, so that most payloads need not be transferred. Redis
// serves nobody else while a script runs, so one step reads at most 500 jobs or about 256 KiB, and package queue
// pauses between the steps.

// Search runs one step of a search. It examines the first jobs of ids, at least one job, and returns their number
// in read. hits contains the indices in ids of the jobs whose payload contains text, and whose header contains the
// stored form (jobdata.MetaMark) of each pair of meta. That stored form can also occur elsewhere in a header, so
// the caller must still compare the metadata of these jobs.
func (c *Client) Search(ctx context.Context, queue, text string, meta jobdata.Meta, ids []string) (read int, hits []int, err error) {
	var marks []string
	for key, value := range jobdata.MetaPairs(meta) {
		marks = append(marks, jobdata.MetaMark(key, value))
	}
	ids = ids[:min(len(ids), store.SearchJobs)]
	texts := jobdata.Spellings(text)
	budget := store.SearchBytes / len(texts) // each spelling reads the payloads again
	// The script always takes a second and a third spelling, which may be empty.
	texts = append(texts, "", "")
	args := append(make([]any, 0, 6+len(ids)), text, strings.Join(marks, " "), budget, jobdata.EscapeFor(text), texts[1], texts[2])
	for _, id := range ids {
		args = append(args, id)
	}
	r, err := c.Run(ctx, store.SearchScript, queue, args...)
	if err != nil {
		return 0, nil, err
	}
	read = int(r.Int(2))
	if read < 1 || read > len(ids) {
		return 0, nil, fmt.Errorf("script search: it has read %d of %d jobs", read, len(ids))
	}
	for i := range r.List(3) {
		hits = append(hits, int(r.List(3).Int(i)))
	}
	// The script returns the whole body of a job that exceeds its budget, or in which JSON escapes may hide the
	// text. These payloads are searched here.
	for i, undecided := 0, r.List(4); i < len(undecided); i += 2 {
		if _, payload, _ := strings.Cut(undecided.Str(i+1), "\n"); jobdata.ContainsText(payload, text) {
			hits = append(hits, int(undecided.Int(i)))
		}
	}
	slices.Sort(hits)
	return read, hits, nil
}
