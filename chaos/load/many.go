package load

import (
	"context"
	"path/filepath"
	"sync"

	"github.com/kelpiehq/kelpie/chaos/history"
	"github.com/kelpiehq/kelpie/queue"
)

// CallSize returns how many jobs the nodes of the run give to one call of HandleMany, or 0 if they use Handle.
func (w *Worker) CallSize() int {
	var run history.Run
	_ = history.Load(filepath.Join(w.dir, history.RunFile), &run) // a node may run without a plan
	return run.Settings.Work.CallSize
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
			err = w.Handle(ctx, job)
		})
	}
	running.Wait()
	return queue.Each(errs)
}
