package load

import (
	"context"
	"path/filepath"
	"sync"

	"github.com/kelpiehq/kelpie/chaos/history"
	"github.com/kelpiehq/kelpie/queue"
)

// manyKind is Kind for HandleMany.
var manyKind = queue.Define[[]byte]("chaos.many")

// isMany reports that a job goes to HandleMany. In a soak only those of the second queue do, and some cannot:
// a call cannot save or wait, a timeout would end its other jobs, and a unique key belongs to one kind.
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
