package app

import (
	"context"
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/kelpiehq/kelpie/chaos/history"
	"github.com/kelpiehq/kelpie/chaos/life"
	"github.com/kelpiehq/kelpie/chaos/process"
)

// While the user's load command enqueues jobs, a chaos run kills, stops and freezes copies of the user's
// application, to show what happens to a job whose work is half done. These faults hit only a copy that holds jobs,
// and only while another copy works (if there are several). The run avoids crashing one job twice, because Kelpie
// would then suspect that job of causing the crashes, and treat it specially. The fourth fault, Repeat, is in
// repeat.go.

// fault is one kill, stop or freeze.
type fault struct {
	name         string
	copy         *appCopy
	began, ended time.Time // ended is zero while it lasts
}

const (
	stopTimeout   = 40 * time.Second // the time from SIGTERM to SIGKILL; nodes and workers wait 25 s for their jobs
	freezeTimeout = 45 * time.Second // the longest wait for a frozen copy's lease to end; the longest default is 30 s
	rerunTimeout  = 5 * time.Second  // how long a freeze then waits for the new attempts
	forever       = time.Duration(math.MaxInt64)
)

// beginFaults hits copies until the returned function is called. After a kill or a freeze, the next one waits
// for the jobs that have crashed. Stops need not wait for that, so they run in a loop of their own.
func (r *run) beginFaults(ctx context.Context) (end func()) {
	ctx, cancel := context.WithCancel(ctx)
	var loops sync.WaitGroup
	for i, names := range [][]string{{Kill, Freeze}, {Stop}} {
		names = slices.DeleteFunc(names, func(name string) bool { return !slices.Contains(r.Faults, name) })
		if len(names) > 0 {
			loops.Go(func() { r.strike(ctx, names, rand.New(rand.NewPCG(r.Seed, uint64(i)))) })
		}
	}
	return func() {
		cancel()
		loops.Wait()
		r.mu.Lock()
		defer r.mu.Unlock()
		r.repeating = false
	}
}

// strike injects the named faults in turn until ctx ends. A short load may get only the first fault.
func (r *run) strike(ctx context.Context, names []string, random *rand.Rand) {
	between := func(least, most time.Duration) time.Duration {
		return least + time.Duration(random.Int64N(int64(most-least)))
	}
	var atRisk []*job // the jobs that were active at the last kill or freeze
	for turn := 0; ctx.Err() == nil; turn++ {
		name, age, first := names[turn%len(names)], between(100*time.Millisecond, 400*time.Millisecond), random.IntN(r.Count)
		f, child, held := r.awaitVictim(ctx, name, age, first, atRisk)
		if f == nil {
			return
		}
		r.tell("%s %v, which holds %s", name, f.copy, plural(len(held), "job"))
		switch name {
		case Kill:
			child.Kill()
		case Stop:
			r.stop(ctx, f.copy, child)
		case Freeze:
			r.freeze(ctx, f.copy, child)
		}
		atRisk = r.endFault(ctx, f, child)
		pause := between(time.Second, 2*time.Second)
		if name == Stop { // a stop does not wait for crashed jobs, so only this pause slows stops down
			pause *= 3
		}
		_ = history.Sleep(ctx, pause) // the loop checks ctx
	}
}

// awaitVictim waits until a copy may be hit, and records the start of the fault. The search begins at the copy
// whose index is "first". Jobs may run for the duration "age" before the fault, so that their work is half done. It
// returns nil if ctx has ended.
func (r *run) awaitVictim(ctx context.Context, name string, age time.Duration, first int, atRisk []*job) (f *fault, child *process.Child, held []*job) {
	var busySince time.Time
	r.await(ctx, forever, func() bool {
		if name != Stop && r.crashesAreOpen(atRisk) {
			return false
		}
		for i := range r.Count {
			c := r.copies[(first+i)%r.Count]
			if held = r.heldBy(c); len(held) == 0 || !r.canSpare(c) || slices.ContainsFunc(held, (*job).hasCrashed) {
				continue
			}
			if busySince.IsZero() {
				busySince = time.Now()
			}
			isSpared := name == Kill && r.log.pairs.Needs(c.number) // the kill would end the only overlap of some kind
			if time.Since(busySince) >= age && !isSpared {
				f, child = &fault{name: name, copy: c, began: time.Now()}, c.child
				c.fault, r.faults = f, append(r.faults, f)
				return true
			}
		}
		return false
	})
	return f, child, held
}

// crashesAreOpen reports whether another kill or freeze could crash a job for the second time,
// which would make it a suspect. The caller holds the lock.
func (r *run) crashesAreOpen(atRisk []*job) bool {
	for _, j := range r.log.open {
		if j.hasCrashed() && j.isPending(r.Settle) {
			return true
		}
	}
	return slices.ContainsFunc(atRisk, func(j *job) bool { return j.isPending(r.Settle) })
}

// canSpare reports whether a copy works, and another copy works too and could take over its jobs. In a run with one
// copy, the first condition is enough. The caller holds the lock.
func (r *run) canSpare(c *appCopy) bool {
	return c.works() && (r.Count == 1 || slices.ContainsFunc(r.copies, func(other *appCopy) bool { return other != c && other.works() }))
}

// heldBy returns the jobs that the current process of a copy holds. The caller holds the lock.
func (r *run) heldBy(c *appCopy) (held []*job) {
	for _, j := range r.log.open {
		if !j.late && j.state.Place == life.Active && len(j.attempts) > 0 && r.sessions[j.last().session] == c && j.last().began.After(c.since) {
			held = append(held, j)
		}
	}
	return held
}

// stop ends a copy as a deploy does: with SIGTERM, and with SIGKILL after stopTimeout.
func (r *run) stop(ctx context.Context, c *appCopy, child *process.Child) {
	child.TermCommand()
	select {
	case <-child.Ended():
	case <-ctx.Done():
	case <-time.After(stopTimeout):
		r.note("%v has not ended %v after SIGTERM, and was killed", c, stopTimeout)
	}
	child.Kill()
}

// freeze pauses a copy until Kelpie has taken its jobs away, and they have run elsewhere. When the copy then wakes
// up, its old attempts continue.
func (r *run) freeze(ctx context.Context, c *appCopy, child *process.Child) {
	defer child.PauseAll()()
	var taken []*job
	if !r.await(ctx, freezeTimeout, func() bool {
		held := r.heldBy(c)
		for _, j := range held {
			if !slices.Contains(taken, j) {
				taken = append(taken, j)
			}
		}
		// The node of a frozen pull worker keeps leasing jobs to the worker's open polls. So wait only for the jobs
		// that the worker held when the freeze began.
		return !slices.ContainsFunc(held, func(j *job) bool { return j.last().began.Before(c.fault.began) })
	}) && ctx.Err() == nil {
		r.note("%v kept its jobs during a freeze of %v: give it a shorter lease", c, freezeTimeout)
	}
	r.await(ctx, rerunTimeout, func() bool { return !slices.ContainsFunc(taken, func(j *job) bool { return j.isPending(0) }) })
}

// endFault waits until the copy runs again. It returns the jobs that the fault may have crashed.
func (r *run) endFault(ctx context.Context, f *fault, child *process.Child) (atRisk []*job) {
	if f.name != Freeze {
		r.await(ctx, forever, func() bool { return f.copy.child != child })
	}
	_ = r.readLogs(ctx) // the method follow reports such an error
	r.mu.Lock()
	defer r.mu.Unlock()
	f.ended, f.copy.fault = time.Now(), nil
	for _, j := range r.log.open {
		if slices.ContainsFunc(j.attempts, func(a attempt) bool { return r.sessions[a.session] == f.copy && f.overlaps(a) }) {
			atRisk = append(atRisk, j)
		}
	}
	return atRisk
}

// overlaps reports whether an attempt ran during the fault. The times of the attempt come from Redis, which runs on
// this machine and so uses the same clock.
func (f *fault) overlaps(a attempt) bool {
	return (f.ended.IsZero() || a.began.Before(f.ended)) && (a.ended.IsZero() || a.ended.After(f.began))
}

// lastFault returns when a copy was last under a fault. The caller holds the lock.
func (r *run) lastFault() (last time.Time) {
	for _, f := range r.faults {
		if f.ended.IsZero() {
			return time.Now()
		}
		if f.ended.After(last) {
			last = f.ended
		}
	}
	return last
}
