package load

import (
	"context"
	"path/filepath"
	"sync"

	"github.com/kelpiehq/kelpie/chaos/history"
	"github.com/kelpiehq/kelpie/queue"
)

// A handler can take many jobs in one call, and each of those jobs must still get its own outcome and survive a
// crash. A scenario tests that by setting Work.CallSize. Its jobs then get a kind of their own, whose handler runs
// the ordinary handler for each job of the call.

// manyKind is the kind of the jobs that HandleMany runs.
var manyKind = queue.Define[[]byte]("chaos.many")

// isMany reports whether a job goes to HandleMany. In a soak, only jobs of the second queue do. Some jobs never do:
// a call of many jobs cannot save or wait, one job's timeout would end the other jobs of its call, and a unique key
// belongs to one kind.
func (p *planner) isMany(it Item) bool {
	fitsCall := it.Task.Wait == 0 && it.Task.Items == 0 && it.Timeout == 0 && it.Unique == ""
	return p.w.CallSize > 0 && fitsCall && (!p.s.Soak || it.Queue == p.s.Queues[1])
}

func (it Item) kind() string {
	if it.isMany {
		return manyKind.Name()
	}
	return Kind.Name()
}

// Many returns the kind of HandleMany, and how many jobs one call takes. That is 0 if the run has no such calls.
func (w *Worker) Many() (_ queue.Kind[[]byte], size int) {
	var run history.Run
	_ = history.Load(filepath.Join(w.dir, history.RunFile), &run) // a node may run without a plan
	return manyKind, run.Settings.Work.CallSize
}

// HandleMany runs the jobs of one call side by side. Each has its own lines in the ledger, and its own outcome.
func (w *Worker) HandleMany(ctx context.Context, jobs []*queue.Job[[]byte]) error {
	var running sync.WaitGroup
	var mu sync.Mutex
	errs := map[int]error{}
	for i, job := range jobs {
		running.Go(func() {
			var err error
			defer func() {
				if v := recover(); v != nil {
					err = &queue.PanicError{Value: v}
				}
				mu.Lock()
				defer mu.Unlock()
				errs[i] = err
			}()
			m := markOf(job, w.node)
			m.Call = len(jobs)
			_, err = w.handle(ctx, job, m, job)
		})
	}
	running.Wait()
	return queue.Each(errs)
}
