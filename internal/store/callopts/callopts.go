// Package callopts defines the options with which Kelpie's own packages change a call of queue.Client. The
// methods of that client are released, so they cannot get further arguments. A caller passes the options to
// Client.WithCallOptions instead, and makes the call on the client that this method returns:
//
//	c.WithCallOptions(callopts.Options{IgnoreCapacity: true}).Enqueue(ctx, r)
//
// Do not put such an option into a context. A reader of the call would not see the option there, and the
// option would also reach unrelated calls that get the same context, such as those made by an enqueue hook.
package callopts

import (
	"cmp"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/bulkstore"
)

// Options change the calls of a client. With the zero value each call behaves as its own comment says.
type Options struct {
	// IgnoreCapacity makes Enqueue store a job even if the queue is at its capacity: see jobdata.Terms. It
	// applies only to jobs whose id the caller has chosen.
	IgnoreCapacity bool

	// Copied makes Enqueue store a copy of another job. It contains the options of the original that a
	// queue.Request cannot express.
	Copied jobdata.Copied

	// IndependentJobs tells EnqueueMany that each job comes from a different caller. A job that is not stored
	// then does not stop the later jobs of its strict group: see store.Stops.
	IndependentJobs bool

	// EditVersion makes Edit fail with jobdata.ErrChanged unless the job still has this jobdata.EditVersion.
	EditVersion string

	// KeepAfterEnd makes Retry and Edit keep the job for at least an hour after its end, so that an operator
	// can see whether her repair has worked. It is meant for one job: many would fill Redis.
	KeepAfterEnd bool

	// Spread is shared by several calls of Retry or Reschedule, so that each call continues the due times of
	// the call before.
	Spread *bulkstore.Spread

	// Resumed receives the flows that retries of dead jobs change. Retries that share the record also know
	// when an earlier retry has already restarted a whole flow.
	Resumed *bulkstore.ResumedFlows

	// Reach limits and reports the queues into which a call by id follows a job that was moved.
	Reach store.Reach

	// OnSearched is called after each step of a search, with the number of jobs that the step has read.
	OnSearched func(jobs int)
}

// ReportQueue returns options with which a call sets *queue to the job's new queue when it follows a moved job.
func ReportQueue(queue *string) Options {
	return Options{Reach: store.Reach{OnFollow: func(home string) { *queue = home }}}
}

// Merge returns o with the options that are set in more. For example, the HTTP API limits a client to the queues
// of the caller's token, and an action then adds a spread. The limit must outlast that, so an option that more
// leaves at its zero value stays as it is in o.
func (o Options) Merge(more Options) Options {
	o.IgnoreCapacity = o.IgnoreCapacity || more.IgnoreCapacity
	o.Copied = cmp.Or(more.Copied, o.Copied)
	o.IndependentJobs = o.IndependentJobs || more.IndependentJobs
	o.EditVersion = cmp.Or(more.EditVersion, o.EditVersion)
	o.KeepAfterEnd = o.KeepAfterEnd || more.KeepAfterEnd
	o.Spread = cmp.Or(more.Spread, o.Spread)
	o.Resumed = cmp.Or(more.Resumed, o.Resumed)
	o.Reach = mergeReach(o.Reach, more.Reach)
	if more.OnSearched != nil {
		o.OnSearched = more.OnSearched
	}
	return o
}

// mergeReach returns a Reach that accepts a queue only if both accept it, and that reports to both.
func mergeReach(a, b store.Reach) store.Reach {
	return store.Reach{
		MayUse: func(queue string) bool { return a.Allows(queue) && b.Allows(queue) },
		OnFollow: func(queue string) {
			a.Report(queue)
			b.Report(queue)
		},
	}
}
