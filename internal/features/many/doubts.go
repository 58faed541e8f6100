package many

import (
	"errors"
	"slices"

	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

// A handler sorts the jobs [b, a] in place, and gives an error to the index 0. That index may mean b or a,
// and a guess could complete a job that has failed. So both jobs are in doubt, and each runs again alone.

var errReorders = errors.New("the handler moves jobs in its slice, so the indexes of queue.Each are ambiguous: sort or filter a copy instead")

// identity finds a job again, also if the handler has put a copy of it into the slice.
type identity struct {
	queue, id string
	fence     int64
}

// identities has the zero value for a place that the handler has emptied, as slices.Delete does.
func identities[In any](jobs []*queue.Job[In]) []identity {
	all := make([]identity, len(jobs))
	for i, j := range jobs {
		if j != nil {
			all[i] = identity{j.Queue, j.ID, j.Fence}
		}
	}
	return all
}

// inDoubt returns the first index of each job whose error depends on whether the indexes of each mean the
// slice before the call or after it. isEmpty reports the places that are nil afterwards.
func inDoubt(each store.JobErrors, before, after []identity, isEmpty func(index int) bool) (found []int) {
	if len(before) == 1 || slices.Equal(before, after) {
		return nil
	}
	places := map[identity][]int{}
	for now, job := range after {
		if !isEmpty(now) {
			places[job] = append(places[job], now)
		}
	}
	strangerHasFailed := false // a job that the handler has made up may stand for any job that is gone
	for job, at := range places {
		hasFailed := slices.ContainsFunc(at, func(now int) bool { return each[now] != nil })
		strangerHasFailed = strangerHasFailed || (hasFailed && !slices.Contains(before, job))
	}
	for old, job := range before {
		differs := slices.ContainsFunc(places[job], func(now int) bool { return !isSame(each[old], each[now]) })
		errorMayBeAnothers := each[old] != nil && !isEmpty(old)
		isGone := places[job] == nil
		if differs || (isGone && (errorMayBeAnothers || strangerHasFailed)) {
			found = append(found, old)
		}
	}
	return found
}

// isSame is == for errors of any type. That operator would panic on a map or a slice.
func isSame(a, b error) bool { return errors.Is(a, b) && errors.Is(b, a) }
