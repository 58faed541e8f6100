package bulkstore

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"maps"
	"slices"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/store"
)

// The jobs of a strict group must run in their order, and none may be skipped. Suppose that an operator cancels the
// jobs 1 to 1,000 of such a group. The bulk operation works in steps, and the nodes keep running meanwhile. If it
// cancelled the jobs 1 to 100 first, a node would start job 101, although the jobs before it never ran. So the
// operation sets the jobs of strict groups aside, and then ends them from the last to the first. Wherever it is
// interrupted, the jobs that remain are the first jobs of the group, without a gap.

// SetAside collects the jobs of strict groups that a bulk operation (an action) has selected in one queue.
// The action ends them after all other jobs.
type SetAside struct {
	States []jobdata.State   // the states from which the action takes jobs
	Groups map[string]string // the group of each job that is set aside, by job id

	// Takes reports whether the action sets aside a job with this order and state. Sort returns the order in which
	// the action then changes these jobs.
	Takes func(jobdata.Order, jobdata.State) bool
	Sort  func(c Store, ctx context.Context, queue string, groupOf map[string]string) ([]string, error)

	// Finish ends the jobs that were set aside, in steps. It is nil as long as no job is set aside.
	Finish func(ctx context.Context) iter.Seq2[Ended, error]
}

// Ended is the result of one step of a bulk operation.
type Ended struct {
	Looked int64           // the number of jobs that it has examined
	IDs    []string        // the jobs that it has ended
	States []jobdata.State // the states that those jobs had before
	Left   []string        // jobs that have moved to a state that the action does not cover
}

// NewSetAside returns an empty set for an action that takes jobs from these states.
func NewSetAside(states ...jobdata.State) *SetAside {
	isStrict := func(o jobdata.Order, s jobdata.State) bool {
		return o == jobdata.OrderStrict && s != jobdata.Completed && s != jobdata.Cancelled
	}
	return &SetAside{States: states, Groups: map[string]string{}, Takes: isStrict, Sort: Store.LastFirst}
}

// InDueOrder returns the ids of delayed jobs, the keys of groupOf, in the order in which they would become
// due. This differs from a listing, which sorts jobs with equal times by id. It leaves out the jobs that are
// no longer delayed.
func (c Store) InDueOrder(ctx context.Context, queue string, groupOf map[string]string) ([]string, error) {
	type job struct {
		id          string
		due, number int64
	}
	var jobs []job
	for ids := range slices.Chunk(slices.Sorted(maps.Keys(groupOf)), 500) {
		pipe, scores, args := c.Pipeline(), make([]*redis.FloatCmd, len(ids)), make([]any, len(ids))
		for i, id := range ids {
			scores[i], args[i] = pipe.ZScore(ctx, c.Keys.Of(queue, "delayed"), id), id
		}
		if err := store.PipelineError(pipe.Exec(ctx)); err != nil {
			return nil, store.Wrap("list", queue, "", err)
		}
		headers, err := c.Headers(ctx, queue, args)
		if err != nil {
			return nil, err
		}
		for i, id := range ids {
			if scores[i].Err() == nil {
				jobs = append(jobs, job{id, int64(scores[i].Val()), headers[i].Number})
			}
		}
	}
	slices.SortStableFunc(jobs, func(a, b job) int { return cmp.Or(cmp.Compare(a.due, b.due), cmp.Compare(a.number, b.number)) })
	ids := make([]string, len(jobs))
	for i, j := range jobs {
		ids[i] = j.id
	}
	return ids, nil
}

// LastFirst returns the ids of jobs in the order in which an action must end them: within each group, from the last
// job to the first. groupOf maps the id of each job to its group.
func (c Store) LastFirst(ctx context.Context, queue string, groupOf map[string]string) (ids []string, err error) {
	var groups []string // the groups with more than one job; only these need a search
	sizes := map[string]int{}
	for _, group := range groupOf {
		sizes[group]++
		if sizes[group] == 2 {
			groups = append(groups, group)
		}
	}
	if len(groups) > 0 {
		ids, err = c.FindLastFirst(ctx, queue, groups, func(id string) bool { return sizes[groupOf[id]] > 1 })
	}
	others := maps.Clone(groupOf)
	for _, id := range ids {
		delete(others, id)
	}
	return append(ids, slices.Sorted(maps.Keys(others))...), err
}

// FindLastFirst searches the delayed jobs, the waiting jobs and the heads of some groups. It returns the ids
// that wanted accepts, in the order in which an action must end them: the last job of a group first.
//
// A job can move during the search: from delayed to the inbox, which contains the waiting jobs that are not yet
// sorted into groups, and from there to the lane of its group. The jobs keep their order when they move. The search
// visits these three places in the same order, so it misses no job. If it sees a job twice, it uses the position in
// the later place.
func (c Store) FindLastFirst(ctx context.Context, queue string, groups []string, wanted func(id string) bool) ([]string, error) {
	inbox := store.WholeState(jobdata.Waiting)
	inbox[len(inbox)-1].To = fmt.Sprint(int64(store.LanesStart - 1))
	var all []string
	for _, spans := range []func() ([]store.Span, error){
		func() ([]store.Span, error) { return store.WholeState(jobdata.Delayed), nil },
		func() ([]store.Span, error) { return inbox, nil },
		// read this late, because a group may get its lane during the search
		func() ([]store.Span, error) { return c.lanesOf(ctx, queue, groups) },
	} {
		parts, err := spans()
		from := len(all)
		for i := 0; i < len(parts) && err == nil; i++ {
			all, err = c.appendIDs(ctx, all, queue, parts[i], wanted)
		}
		if err != nil {
			return nil, store.Wrap("list", queue, "", err)
		}
		slices.Reverse(all[from:])
	}
	infos, err := c.Groups(ctx, queue, groups...)
	for _, g := range infos {
		if g.Head != "" && wanted(g.Head) {
			all = append(all, g.Head)
		}
	}
	return keepLast(all), err
}

// lanesOf returns ranges of the sorted set waiting that cover the lanes of the groups. For several groups it
// returns one range with all lanes of the queue.
func (c Store) lanesOf(ctx context.Context, queue string, groups []string) ([]store.Span, error) {
	if len(groups) > 1 {
		return []store.Span{store.AllLanes}, nil
	}
	return c.Lane(ctx, queue, groups[0])
}

// appendIDs appends the wanted ids of a span, in their order.
func (c Store) appendIDs(ctx context.Context, ids []string, queue string, part store.Span, wanted func(string) bool) ([]string, error) {
	const pageSize = 500
	for score, id, more := "0", "", true; more; {
		r, err := c.Run(ctx, store.PageScript, queue, part.Place, part.From, part.To, score, id, pageSize)
		if err != nil {
			return nil, err
		}
		for i, list := 0, r.List(2); i < len(list); i += 2 {
			id = list.Str(i)
			if wanted(id) {
				ids = append(ids, id)
			}
		}
		more, score = r.Str(3) == "1", r.Str(4)
	}
	return ids, nil
}

// keepLast removes duplicates from ids, and keeps the last occurrence of each id.
func keepLast(ids []string) []string {
	left := make(map[string]int, len(ids))
	for _, id := range ids {
		left[id]++
	}
	kept := ids[:0]
	for _, id := range ids {
		left[id]--
		if left[id] == 0 {
			kept = append(kept, id)
		}
	}
	return kept
}
