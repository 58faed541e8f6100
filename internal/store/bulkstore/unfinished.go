package bulkstore

import (
	"context"
	"iter"
	"slices"
	"strconv"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/store"
)

// An unfinished job keeps changing its state: it waits, becomes active, fails, and is delayed until its next
// attempt. Suppose that an operator cancels all unfinished jobs, and the operation went through the waiting jobs
// first and then through the delayed jobs. It would miss a job that became due in between. So the three states are
// counted together and scanned together, with lua/unfinished.lua.

// UnfinishedStates are the states between which a job moves until it ends.
var UnfinishedStates = []jobdata.State{jobdata.Waiting, jobdata.Delayed, jobdata.Active}

// JoinUnfinished divides states into sets that an operation handles one after the other. All unfinished states
// among them form the first set. Each other state forms a set of its own.
func JoinUnfinished(states []jobdata.State) (sets [][]jobdata.State) {
	var unfinished []jobdata.State
	for _, s := range states {
		if slices.Contains(UnfinishedStates, s) {
			unfinished = append(unfinished, s)
		} else {
			sets = append(sets, []jobdata.State{s})
		}
	}
	if unfinished == nil {
		return sets
	}
	return slices.Insert(sets, 0, unfinished)
}

// unfinishedAtOnce is the most jobs that ScanUnfinished reads in one atomic step.
const unfinishedAtOnce = 5000

// UnfinishedSizes returns the number of jobs in each of UnfinishedStates, all at the same moment.
func (c Store) UnfinishedSizes(ctx context.Context, queue string) (map[jobdata.State]int64, error) {
	r, err := c.Run(ctx, store.UnfinishedScript, queue, "", 0, 0, "")
	return map[jobdata.State]int64{jobdata.Waiting: r.Int(2), jobdata.Delayed: r.Int(3), jobdata.Active: r.Int(4)}, err
}

// Located is the id of a job, and the place in which a scan has seen the job. For a waiting job, Score is not set.
type Located struct {
	ID string
	store.Place
}

// ScanUnfinished yields the waiting, delayed and active jobs of a queue in steps, in no order. It finds each
// job that is unfinished during the whole scan, even if the job changes its state. In rare cases it yields a
// job twice. If group is not empty, it may leave out the jobs of other groups.
func (c Store) ScanUnfinished(ctx context.Context, queue, group string) iter.Seq2[[]Located, error] {
	return func(yield func([]Located, error) bool) {
		for cursor := "0"; ; {
			r, err := c.Run(ctx, store.UnfinishedScript, queue, cursor, unfinishedAtOnce, store.SearchBytes, group)
			var jobs []Located
			for _, id := range r.List(3).Strings() {
				jobs = append(jobs, Located{id, store.Place{State: jobdata.Waiting}})
			}
			for i, list := 0, r.List(4); i < len(list); i += 2 {
				due, _ := strconv.ParseFloat(list.Str(i+1), 64) // Redis formats scores, so they parse
				jobs = append(jobs, Located{list.Str(i), store.Place{State: jobdata.Delayed, Score: due}})
			}
			for i, list := 0, r.List(5); i < len(list); i += 2 {
				jobs = append(jobs, Located{list.Str(i), store.Place{State: jobdata.Active, Token: list.Str(i + 1)}})
			}
			cursor = r.Str(2)
			if !yield(jobs, err) || err != nil || cursor == "0" {
				return
			}
		}
	}
}
