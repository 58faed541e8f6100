package jobstore

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/store"
)

// Search is one step of a search. It reads jobs from the start of ids, at least one, and returns their
// number in read. hits are the indices in ids of the jobs whose payload contains text, and whose header
// contains the MetaMark of each pair of meta. The caller must still compare the metadata of these jobs.
func (c *Client) Search(ctx context.Context, queue, text string, meta jobdata.Meta, ids []string) (read int, hits []int, err error) {
	var marks []string
	for key, value := range jobdata.MetaPairs(meta) {
		marks = append(marks, jobdata.MetaMark(key, value))
	}
	ids = ids[:min(len(ids), store.SearchJobs)]
	texts := jobdata.Spellings(text)
	budget := store.SearchBytes / len(texts) // each spelling reads the payloads again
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
	for i, undecided := 0, r.List(4); i < len(undecided); i += 2 {
		if _, payload, _ := strings.Cut(undecided.Str(i+1), "\n"); jobdata.ContainsText(payload, text) {
			hits = append(hits, int(undecided.Int(i)))
		}
	}
	slices.Sort(hits)
	return read, hits, nil
}
