package many

import (
	"errors"
	"slices"

	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/queue"
)

// This file handles a handler that changes its slice of jobs, and then returns errors by index with queue.Each.
//
// Suppose that a handler sorts the jobs [b, a] in place, and gives an error to the index 0. That index may mean
// b, which stood there before the call, or a, which stands there now. A wrong guess would complete a job that
// has failed. So both jobs are "in doubt", and each runs again in a call of its own.

var errReorders = errors.New("the handler moves jobs in its slice, so the indexes of queue.Each are ambiguous: sort or filter a copy instead")

// identity identifies a job in the slice. A pointer would not do, because the handler may put a copy of a job
// into the slice.
type identity struct {
	queue, id string
	fence     int64
}

// identities returns the identity of each job in the slice. An element that the handler has set to nil, as
// slices.Delete does at the end of a slice, gets the zero value.
func identities[In any](jobs []*queue.Job[In]) []identity {
	all := make([]identity, len(jobs))
	for i, j := range jobs {
		if j != nil {
			all[i] = identity{j.Queue, j.ID, j.Fence}
		}
	}
	return all
}

// inDoubt returns the jobs whose outcome is ambiguous, as indexes into "before". The arguments "before" and "after"
// are the slice before and after the call, and the indexes in the handler's errors ("each") may refer to either. A
// job is not in doubt if both readings give it the same error. isEmpty reports whether an element of the slice is
// nil after the call.
func inDoubt(each jobrun.JobErrors, before, after []identity, isEmpty func(index int) bool) (found []int) {
	if len(before) == 1 || slices.Equal(before, after) {
		return nil
	}
	places := map[identity][]int{} // the indexes of each job after the call; the handler may have duplicated a job
	for now, job := range after {
		if !isEmpty(now) {
			places[job] = append(places[job], now)
		}
	}
	// A stranger is a job that the handler has made up and put into the slice. It may stand for any job that is
	// gone.
	strangerHasFailed := false
	for job, at := range places {
		hasFailed := slices.ContainsFunc(at, func(now int) bool { return each[now] != nil })
		if hasFailed && !slices.Contains(before, job) {
			strangerHasFailed = true
			break
		}
	}
	for old, job := range before {
		differs := slices.ContainsFunc(places[job], func(now int) bool { return !isSame(each[old], each[now]) })
		// A job that the handler has dropped from the slice is in doubt if an error may or may not be meant for
		// it: the error at its old index, where another job stands now, or the error of a stranger.
		errorMayBeAnothers := each[old] != nil && !isEmpty(old)
		hasUnclearError := errorMayBeAnothers || strangerHasFailed
		isGoneAndUnclear := places[job] == nil && hasUnclearError
		if differs || isGoneAndUnclear {
			found = append(found, old)
		}
	}
	return found
}

// isSame reports whether two errors are equal. It avoids ==, which panics if the type of the errors is a map or
// a slice.
func isSame(a, b error) bool { return errors.Is(a, b) && errors.Is(b, a) }
