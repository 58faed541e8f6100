package historystore

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/kelpiehq/kelpie/internal/store"
)

// Redis keeps no count of a queue's jobs by kind. To learn whether jobs of some kinds are still open, which means
// that they have not ended, a script must read the headers of the jobs. A queue can contain millions, so the script
// reads a bounded number, and the result says whether there may be more.

// countedOfPlace is how many jobs CountKinds reads from each of the three keys that contain waiting and delayed
// jobs.
const countedOfPlace = 500

// KindCounts says how many open jobs of some kinds a queue has.
type KindCounts struct {
	Jobs      map[string]int64 // only the kinds that have some
	IsPartial bool             // the queue is too long to read, so there may be more

	examples []any // the id of one job of each kind
}

// CountKinds counts the open jobs of the given kinds, with one command. In a long queue it reads only the jobs at
// the front. earlier is the result of the previous count. CountKinds also checks one job of each kind that was
// found then, so it still finds the kind if that job has moved far back.
func (c Store) CountKinds(ctx context.Context, queue string, kinds []string, earlier KindCounts) (KindCounts, error) {
	r, err := c.Run(ctx, store.OpenKindsScript, queue, append([]any{strings.Join(kinds, " "), countedOfPlace}, earlier.examples...)...)
	if err != nil {
		return KindCounts{}, store.Wrap("count kinds", queue, "", err)
	}
	counts := KindCounts{Jobs: map[string]int64{}, IsPartial: r.Int(2) == 1}
	for one := range slices.Chunk(r.List(3), 3) {
		counts.Jobs[one.Str(0)] = one.Int(1)
		counts.examples = append(counts.examples, one.Str(2))
	}
	return counts, nil
}

// Having returns the given kinds without those that have no jobs, sorted so that the kind with the most jobs comes
// first.
func (k KindCounts) Having(kinds []string) []string {
	kinds = slices.DeleteFunc(slices.Clone(kinds), func(kind string) bool { return k.Jobs[kind] == 0 })
	slices.SortStableFunc(kinds, func(a, b string) int { return cmp.Compare(k.Jobs[b], k.Jobs[a]) })
	return kinds
}
