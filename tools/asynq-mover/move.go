package main

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

// This file moves the tasks of one queue, in the three steps that main.go describes: take a page of tasks from
// asynq, enqueue them in Kelpie, and settle them in asynq. The process can die between any two steps. So moveQueue
// first finishes the tasks that an earlier run has left taken, and it keeps Kelpie's queue paused while it works,
// so that no job can run before the mover knows that it is stored.

// actor is the name under which the mover pauses queues. It resumes only queues that were paused under this name,
// so that it never undoes an operator's pause.
const actor = "asynq-mover"

// pageTime is the timeout for the work on one page. It is far below the 10 minutes for which Kelpie remembers the
// id of an ended job. So a mover that was frozen cannot wake up and store a job again that another mover has stored
// in the meantime.
const pageTime = time.Minute

const queueFull = "the queue of Kelpie is full: run again when it has room, or raise its capacity"

func (m *mover) moveQueue(ctx context.Context, p *plan) error {
	if p.To == "" {
		return nil
	}
	err := step(ctx, func(ctx context.Context) error { return m.recoverTaken(ctx, p) })
	for ids := range slices.Chunk(p.ids, pageSize) {
		if err != nil {
			break
		}
		err = step(ctx, func(ctx context.Context) error { return m.movePage(ctx, p, ids) })
		m.printProgress(p)
	}
	return cmp.Or(err, m.release(context.WithoutCancel(ctx), p, err != nil))
}

// step runs f with the timeout pageTime, unless ctx has already ended. Ctrl-C does not interrupt f, so that the
// current page is finished.
func step(ctx context.Context, f func(context.Context) error) error {
	if ctx.Err() != nil {
		return errors.New("interrupted")
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), pageTime)
	defer cancel()
	return f(ctx)
}

func (m *mover) printProgress(p *plan) {
	if m.printed.IsZero() {
		m.printed = time.Now()
	} else if time.Since(m.printed) > 5*time.Second {
		m.printed = time.Now()
		fmt.Fprintf(m.progress, "queue %q: %d of %d tasks are moved\n", p.Queue, p.Moved, len(p.ids))
	}
}

func (m *mover) movePage(ctx context.Context, p *plan, ids []string) error {
	tasks, err := m.load(ctx, p, ids)
	tasks = slices.DeleteFunc(tasks, func(t *task) bool { return t.reason != "" || t.taken != nil })
	if err != nil || len(tasks) == 0 {
		return err
	}
	if p.full { // later tasks must not overtake those that were refused
		for _, t := range tasks {
			p.reasons[t.id] = queueFull
		}
		return nil
	}
	paused, err := m.pause(ctx, p.To)
	if err != nil {
		return err
	}
	if tasks, err = m.from.take(ctx, p.Queue, tasks, paused); err != nil {
		return err
	}
	var stored, returned []*task
	for i, result := range m.enqueue(ctx, tasks) {
		switch t := tasks[i]; {
		case result.Err == nil:
			stored = append(stored, t)
		case queue.IsUnknown(result.Err):
			err = result.Err
		case errors.Is(result.Err, queue.ErrQueueFull):
			returned, p.reasons[t.id], p.full = append(returned, t), queueFull, true
		case refusal(result.Err) != "":
			returned, p.reasons[t.id] = append(returned, t), refusal(result.Err)
		default:
			returned, err = append(returned, t), cmp.Or(err, result.Err)
		}
	}
	return cmp.Or(m.settle(ctx, p, stored, returned), err)
}

// refusal returns the reason why Kelpie has refused one particular job. It returns "" if err concerns all jobs, as
// a failure of Redis does.
func refusal(err error) string {
	switch {
	case errors.Is(err, queue.ErrExists), errors.Is(err, queue.ErrReserved):
		return idUsed
	case errors.Is(err, queue.ErrBadInput):
		return "Kelpie refuses it: " + err.Error()
	}
	return ""
}

func (m *mover) enqueue(ctx context.Context, tasks []*task) []queue.Result {
	requests := make([]queue.Request, len(tasks))
	for i, t := range tasks {
		requests[i] = t.request()
	}
	return m.to.EnqueueMany(ctx, requests)
}

func (m *mover) settle(ctx context.Context, p *plan, stored, returned []*task) error {
	err := m.from.settle(ctx, p.Queue, stored, returned)
	if err == nil {
		p.Moved += len(stored)
	}
	return err
}

// recoverTaken makes this mover the owner of a queue, and finishes the tasks that an earlier mover has left taken.
// If Kelpie has the job, the task is deleted. If the job is missing and the queue has stayed paused, the task is
// enqueued again. Any other task is in doubt, and --in-doubt decides about it.
func (m *mover) recoverTaken(ctx context.Context, p *plan) error {
	ids, err := m.from.own(ctx, p.Queue)
	if err != nil || len(ids) == 0 {
		return err
	}
	tasks, err := m.load(ctx, p, ids)
	if err != nil {
		return err
	}
	info, err := m.describe(ctx, p.To)
	if err != nil {
		return err
	}
	var stored, missing, dropped []*task
	for _, t := range tasks {
		if t.taken == nil || t.reason != "" {
			continue
		}
		switch found, err := m.hasJob(ctx, t); {
		case err != nil:
			return err
		case found:
			stored = append(stored, t)
		case t.taken.pause.since != 0 && t.taken.pause == pauseOf(info), m.inDoubt == "move":
			missing = append(missing, t)
		case m.inDoubt == "drop":
			dropped = append(dropped, t)
		default:
			p.reasons[t.id] = "in doubt: it may have run in Kelpie, since a move was interrupted and the pause of the queue " +
				t.taken.pause.queue + " has ended. Decide with --in-doubt move or drop"
		}
	}
	if err := m.settle(ctx, p, stored, nil); err != nil {
		return err
	}
	if len(dropped) > 0 {
		if err := m.from.settle(ctx, p.Queue, dropped, nil); err != nil {
			return err
		}
		m.report.note("%d tasks in doubt were dropped from the queue %q", len(dropped), p.Queue)
	}
	return m.enqueueAgain(ctx, p, missing)
}

// enqueueAgain enqueues tasks that an earlier mover has taken. That mover may still be running and storing them. So
// if Kelpie refuses an id, the existing job may be the task's own, which counts as stored. For the same reason, the
// tasks stay taken after an error and are not given back to asynq.
func (m *mover) enqueueAgain(ctx context.Context, p *plan, tasks []*task) error {
	if len(tasks) == 0 {
		return nil
	}
	if _, err := m.pause(ctx, p.To); err != nil {
		return err
	}
	var stored, returned []*task
	for i, result := range m.enqueue(ctx, tasks) {
		t, found, err := tasks[i], result.Err == nil, result.Err
		if refusal(err) != "" {
			found, err = m.hasJob(ctx, t)
		}
		switch {
		case err != nil:
			return err
		case found:
			stored = append(stored, t)
		default:
			returned, p.reasons[t.id] = append(returned, t), refusal(result.Err)
		}
	}
	return m.settle(ctx, p, stored, returned)
}

// hasJob reports whether Kelpie has the job of a taken task. The id was free just before the task was taken, so a
// job with this id, kind and payload must come from the task.
func (m *mover) hasJob(ctx context.Context, t *task) (bool, error) {
	job, err := m.to.Job(ctx, t.job.Queue, t.job.ID)
	if errors.Is(err, queue.ErrNoJob) {
		return false, nil
	}
	return err == nil && job.Kind == t.taken.kind && (job.Forgotten || bytes.Equal(job.Payload, t.job.Payload)), err
}

// describe returns the state of a queue in Kelpie. A queue that does not exist yet is no error.
func (m *mover) describe(ctx context.Context, name string) (queue.QueueInfo, error) {
	return store.Of(m.to).DescribeOne(ctx, name)
}

func pauseOf(info queue.QueueInfo) pause {
	if !info.Paused || info.PausedAt.IsZero() {
		return pause{queue: info.Name}
	}
	return pause{info.Name, info.PausedAt.UnixMilli()}
}

// pause makes sure that a queue of Kelpie is paused. It keeps an existing pause.
func (m *mover) pause(ctx context.Context, name string) (pause, error) {
	info, err := m.describe(ctx, name)
	if err != nil || info.Paused {
		return pauseOf(info), err
	}
	if err := store.Of(m.to).Register(ctx, name); err != nil {
		return pause{}, err
	}
	if err := m.to.Pause(store.WithActor(ctx, actor), name); err != nil {
		return pause{}, err
	}
	info, err = m.describe(ctx, name)
	return pauseOf(info), err
}

// release ends the work on a queue, and resumes it in Kelpie. If the run has failed and tasks are still taken, it
// keeps the pause, because the next run needs it to judge those tasks.
//
// It gives up the ownership before it resumes. A replaced mover may still pause the queue afterwards. That mover
// then finds no owner, so it resumes the queue itself.
func (m *mover) release(ctx context.Context, p *plan, failed bool) error {
	taken, err := m.from.release(ctx, p.Queue)
	if err != nil || failed && taken > 0 {
		return err
	}
	info, err := m.describe(ctx, p.To)
	if err == nil && info.Paused && info.PausedBy == actor {
		err = m.to.Resume(ctx, p.To)
	}
	if err != nil || taken > 0 {
		return err
	}
	return m.from.finish(ctx, p.Queue)
}
