package flows

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/store/sweepstore"
)

// This file has the model's clock, sweepers and users.

func (w *world) wait(ms int64) {
	w.now += ms
	w.store.Clock.Saw(w.now)
}

// pause lets a long time pass. A replica is never so far behind.
func (w *world) pause() {
	d := oneOf(w, 200*time.Second, 700*time.Second, 700*time.Second, 48*time.Hour)
	if w.now-2e12 > (20 * 24 * time.Hour).Milliseconds() { // queues forget jobs after 30 days
		return
	}
	w.meet("pause", d.String())
	w.wait(d.Milliseconds())
	w.replicas = nil
	w.trim()
}

func (w *world) trim() {
	for _, name := range modelQueues {
		if w.redis.ZCount(background, w.store.Key(name, "completed"), "-inf", fmt.Sprint(w.now)).Val()+
			w.redis.ZCount(background, w.store.Key(name, "cancelled"), "-inf", fmt.Sprint(w.now)).Val() > 0 {
			must(sweepstore.Of(w.store).Trim(background, name, 1, sweepstore.TrimCursor{}))
			w.trim()
		}
	}
}

// sweep lets a sweeper make its next call.
func (w *world) sweep(i int) {
	s := &w.sweepers[i]
	if s.pass == nil {
		runner, hints := s.runner, s.hints
		s.hints = nil
		s.pass = w.spawn(fmt.Sprint("sweeper", i), func(ctx context.Context, t *task) {
			out, err := runner.Pass(ctx, w.uid, hints)
			if err != nil && !t.faulted && !errors.Is(err, jobdata.ErrStale) {
				w.fail("a pass has failed: %v", err)
			}
			if !t.crashed && s.pass == t {
				s.hints = append(s.hints, slices.Sorted(slices.Values(out.Hints))...)
			}
		})
	}
	if _, more := s.pass.step(); !more {
		s.pass = nil
	}
}

// watch lets the first sweeper's watch check the flow. A flow that sleeps although none of its jobs is left to end
// would stand still for hours.
func (w *world) watch() {
	s := &w.sweepers[0]
	must(0, s.runner.Walk(background, false, func(string) { s.hints = withScanHint(s.hints) }))
	f, err := Get(background, w.client, "model")
	if err != nil || f.State != Running || len(s.hints) > 0 {
		return
	}
	hasUnfinishedJobs := slices.ContainsFunc(modelQueues, func(name string) bool {
		return w.redis.Exists(background, w.store.Key(name, "delayed"), w.store.Key(name, "waiting"), w.store.Key(name, "fifo"), w.store.Key(name, "active")).Val() > 0
	})
	if f.record.Sleep.Asleep && !hasUnfinishedJobs {
		w.fail("the flow hangs in its sleep")
	}
}

// freeze stops the second sweeper in the middle of its pass, and replaces it.
func (w *world) freeze() {
	if t := w.sweepers[1].pass; t != nil {
		w.meet("frozen sweeper", "")
		t.name = fmt.Sprint("frozen", len(w.spawned))
		w.later = append(w.later, t.finish)
		w.sweepers[1] = modelSweeper{runner: NewRunner(w.client, nil)}
	}
}

func (w *world) deliver() {
	if len(w.later) > 0 {
		take(w, &w.later)()
	}
}

func (w *world) stepTask() {
	if len(w.tasks) > 0 {
		t := take(w, &w.tasks)
		if _, more := t.step(); more {
			w.tasks = append(w.tasks, t)
		}
	}
}

func (w *world) finishTasks() {
	for len(w.tasks) > 0 {
		take(w, &w.tasks).finish()
	}
}

// ask starts a request of a user.
func (w *world) ask(name string, act func(*Flow, context.Context) error) {
	if f, err := Get(background, w.client, "model"); err == nil {
		w.tasks = append(w.tasks, w.spawn(name, func(ctx context.Context, t *task) {
			if err := act(f, ctx); err == nil {
				w.meet(name, "")
			} else if !t.faulted && !errors.Is(err, jobdata.ErrWrongState) && !errors.Is(err, jobdata.ErrNoFlow) && !strings.Contains(err.Error(), "5 min old") {
				w.fail("%s: %v", name, err)
			}
		}))
	}
}
