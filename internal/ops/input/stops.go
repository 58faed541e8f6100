package input

import (
	"errors"
	"slices"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

// Stops protects the order of groups during a bulk enqueue. If a job of a strict group cannot be stored, the
// later jobs of that group must not be stored either, because they would run without their predecessor. store.Stops
// implements that rule, and this type applies it across all chunks of one input.
type Stops struct{ stops store.Stops }

func (it *Item) inBatch() store.BatchJob {
	return store.BatchJob{At: it.Place.N, Queue: it.Request.Queue, Group: it.Request.Group, Order: it.Request.Order}
}

// Admit must be called for each item before it is sent, in the order of the input. It sets the error of an item
// that must not be stored. An item with its own idempotency key counts as a separate request: it neither stops
// other items nor is stopped by them.
func (s *Stops) Admit(it *Item) {
	if it.Key != "" {
		return
	}
	if it.Err != nil {
		it.StopsGroup = s.stops.Fail(it.inBatch(), jobdata.ErrBadInput)
	} else if it.Err = s.stops.Check(it.inBatch()); it.Err != nil {
		it.StopsGroup = true
	}
}

// Sent records the result of an item that was sent to Redis.
func (s *Stops) Sent(it *Item, err error) {
	it.StopsGroup = it.Key == "" && store.LeavesGap(err) && s.stops.Fail(it.inBatch(), err)
}

// forgetGroup marks the group of an invalid job as unknown if the mistake may have hidden the real group. For
// example, a misspelt field may have been meant as "group". base contains the defaults of the job.
func (it *Item) forgetGroup(base *queue.Request) {
	faults, readable := errors.AsType[FieldErrors](it.Err)
	hides := func(e FieldError) bool {
		misspelt := rankOf(e.Field, InJob) < 0
		return e.Field == "group" || e.Field == "queue" || misspelt && (it.Request.Group == base.Group || it.Request.Queue == base.Queue)
	}
	if !readable || len(faults) == maxFieldErrors || slices.ContainsFunc(faults, hides) || it.Request.Group == jobdata.HostGroup {
		it.Request.Group = store.UnknownGroup
	}
}
