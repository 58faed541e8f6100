package historystore

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/kelpiehq/kelpie/internal/store"
)

// countedOfPlace is how many jobs CountKinds reads of each of the three places of waiting and delayed jobs.
const countedOfPlace = 500

// KindCounts says how many open jobs of some kinds a queue has.
type KindCounts struct {
	Jobs      map[string]int64 // only the kinds that have some
	IsPartial bool             // the queue is too long to read, so there may be more

	examples []any // the id of one job of each kind
}

// CountKinds counts the open jobs of the given kinds, with one command. In a long queue it reads only the
// jobs at the front. It also checks one job of each kind that the count earlier found, so it still finds
// that kind if the job has moved far back.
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

// Having returns those of the given kinds that have jobs, the kind with the most jobs first.
func (k KindCounts) Having(kinds []string) []string {
	kinds = slices.DeleteFunc(slices.Clone(kinds), func(kind string) bool { return k.Jobs[kind] == 0 })
	slices.SortStableFunc(kinds, func(a, b string) int { return cmp.Compare(k.Jobs[b], k.Jobs[a]) })
	return kinds
}
