package input

import (
	"errors"
	"slices"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

// Stops is store.Stops for the chunks of one input.
type Stops struct{ stops store.Stops }

func (it *Item) inBatch() store.BatchJob {
	return store.BatchJob{At: it.Place.N, Queue: it.Request.Queue, Group: it.Request.Group, Order: it.Request.Order}
}

// Admit takes each item before it is sent, in the order of the input. It gives an error to one that
// must not be stored. An item with its own key is a caller of its own: it stops no other one, and
// none stops it.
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

// Sent takes the result of an item that was sent.
func (s *Stops) Sent(it *Item, err error) {
	it.StopsGroup = it.Key == "" && store.LeavesGap(err) && s.stops.Fail(it.inBatch(), err)
}

// forgetGroup marks the group of a bad job as unknown, if the error may hide it. base has the
// defaults of the job.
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
