package app

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/kelpiehq/kelpie/chaos/history"
	"github.com/kelpiehq/kelpie/chaos/life"
	"github.com/kelpiehq/kelpie/chaos/process"
	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

// A deploy can break jobs that the old release has enqueued, if the new release cannot read them. To test that, a
// chaos run replaces one release of the user's application by another, copy by copy as a rolling restart does,
// while the user's load command enqueues jobs.
//
// While both releases run, each job soon finds a copy that can read it, which proves little. So the run pauses all
// queues before it replaces the last copy. The jobs that the first release enqueues meanwhile then meet only the
// second release, as delayed jobs and retries do after a real deploy.

const (
	mixedFor  = time.Second     // how long both releases run after each replaced copy
	gatherFor = 3 * time.Second // the longest wait for jobs of the first release during the pause
	gathered  = 3               // that wait ends as soon as this many jobs are waiting
)

// Deploy describes the second release of a run.
type Deploy struct {
	Command    string // the shell command that starts a copy; it replaces Options.Node or Options.Worker
	IsRollback bool   // the run starts with the newer release
}

// releaseVariable tells the load and the check with which release the run starts.
func (d Deploy) releaseVariable() string {
	if d.IsRollback {
		return "KELPIE_RELEASE=new"
	}
	return "KELPIE_RELEASE=old"
}

// deploy replaces all copies, once a job has started. Copy 1 is replaced last, because the load gets the addresses
// of that copy in PORT and KELPIE_API.
func (r *run) deploy(ctx context.Context, loadEnded <-chan struct{}) error {
	r.await(ctx, r.Timeout, func() bool {
		return isClosed(loadEnded) || slices.ContainsFunc(r.log.all, func(j *job) bool { return len(j.attempts) > 0 })
	})
	for _, c := range slices.Backward(r.copies[1:]) {
		if err := r.replace(ctx, c, r.Deploy.Command); err != nil {
			return err
		}
		_ = history.Sleep(ctx, mixedFor) // replace checks ctx
	}
	if err := r.pauseAll(ctx, true); err != nil {
		return err
	}
	r.await(ctx, gatherFor, func() bool { return isClosed(loadEnded) || r.log.countWaiting() >= gathered })
	r.mu.Lock()
	r.carriedOver = r.log.countWaiting()
	r.mu.Unlock()
	if err := r.replace(ctx, r.copies[0], r.Deploy.Command); err != nil {
		return err
	}
	return r.endDeploy(ctx)
}

// endDeploy notes that only one release runs from now on.
func (r *run) endDeploy(ctx context.Context) error {
	r.mu.Lock()
	r.deployedAt = time.Now()
	r.mu.Unlock()
	return r.pauseAll(ctx, false)
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// countWaiting counts the jobs that wait for a worker or for their due time.
func (l *jobLog) countWaiting() (n int) {
	for _, j := range l.open {
		if j.state.Place != life.Active {
			n++
		}
	}
	return n
}

// replace stops a copy as a deploy does, and waits until it has joined with another command.
func (r *run) replace(ctx context.Context, c *appCopy, command string) error {
	var child *process.Child
	f := &fault{name: Stop, copy: c}
	if !r.await(ctx, freezeTimeout+stopTimeout+r.StartTimeout, func() bool { // wait until no fault hits the copy
		if c.works() {
			f.began, child = time.Now(), c.child
			c.command, c.fault, r.faults = command, f, append(r.faults, f)
		}
		return child != nil
	}) {
		return fmt.Errorf("%v could not be replaced, because it does not run", c)
	}
	r.tell("%v gets the other release", c)
	r.stop(ctx, c, child)
	r.endFault(ctx, f, child)
	if !r.await(ctx, r.StartTimeout, func() bool { return c.joined }) {
		return fmt.Errorf("%v has not joined within %v (--start-timeout): %s", c, r.StartTimeout, command)
	}
	return nil
}

// pauseAll pauses the queues of the run, or resumes those that it has paused. It leaves alone what the load has paused.
func (r *run) pauseAll(ctx context.Context, pauses bool) error {
	r.mu.Lock()
	var queues []*queueLog
	for _, q := range r.queues {
		queues = append(queues, q)
	}
	r.mu.Unlock()
	for _, q := range queues {
		client, err := queue.New(r.rdb, queue.Options{Prefix: q.prefix})
		switch {
		case err != nil:
			return err
		case pauses && !r.rdb.HExists(ctx, q.store.Key(q.name, "meta"), "paused").Val():
			q.isPausedByRun, err = true, client.Pause(ctx, q.name)
		case !pauses && q.isPausedByRun:
			q.isPausedByRun, err = false, client.Resume(ctx, q.name)
		}
		_ = client.Close() // it has no work of its own
		if err != nil && !errors.Is(err, queue.ErrNoQueue) {
			return fmt.Errorf("the Redis of the run: %w", err)
		}
	}
	return nil
}

// stranded is the error for waiting jobs that no copy runs.
type stranded struct{ error }

// afterStranded decides what stranded jobs mean in a run with two releases. After an upgrade they are a failure.
// But a new release may add a kind, whose jobs must then wait after a rollback. So the run of a rollback deploys
// the new release again, as its user would.
func (r *run) afterStranded(ctx context.Context, end *ending, cause stranded) error {
	if !r.Deploy.IsRollback {
		end.failed = fmt.Errorf("after the upgrade, %w", cause)
		return cause
	}
	r.note("after the rollback, %v", cause)
	for _, c := range r.copies {
		if err := r.replace(ctx, c, r.Node+r.Worker); err != nil {
			return err
		}
	}
	if err := r.endDeploy(ctx); err != nil {
		return err
	}
	return r.awaitJobs(ctx, end)
}

// endUnreadable cancels the jobs that the only running release cannot read, and has the judge count them as dead. A
// node would let these jobs wait an hour for another release, in vain. It does so because another release has run a
// moment ago, or because the faults restart workers all the time.
func (r *run) endUnreadable(ctx context.Context) error {
	var delayed []jobKey
	r.mu.Lock()
	for key, j := range r.log.open {
		if j.waitsFor() == forSnooze && j.last().began.After(r.deployedAt) {
			delayed = append(delayed, key)
		}
	}
	r.mu.Unlock()
	for q, ids := range byQueue(delayed) {
		records, err := r.rdb.HMGet(ctx, q.store.Key(q.name, "tries"), ids...).Result()
		for i := 0; i < len(records) && err == nil; i++ {
			if t := jobdata.ParseHistory(store.Reply(records).Str(i)); t.Deferral == jobdata.DeferredUnreadable {
				err = r.giveUp(ctx, jobKey{q, ids[i]}, t.Failures()[0].Error)
			}
		}
		if err != nil {
			return fmt.Errorf("the Redis of the run: %w", err)
		}
	}
	return nil
}

// giveUp cancels an unreadable job, and notes its error for the judge.
func (r *run) giveUp(ctx context.Context, key jobKey, why string) error {
	if _, err := r.readBodies(ctx, key.queue, []string{key.id}); err != nil { // the judge needs its kind
		return err
	}
	r.mu.Lock()
	r.log.jobs[key].unreadable = why
	r.mu.Unlock()
	client, err := queue.New(r.rdb, queue.Options{Prefix: key.queue.prefix})
	if err != nil {
		return err
	}
	defer client.Close()
	if _, err = client.Cancel(ctx, key.queue.name, key.id); errors.Is(err, queue.ErrWrongState) || errors.Is(err, queue.ErrNoJob) {
		return nil
	}
	return err
}
