package fault

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/kelpiehq/kelpie/chaos/history"
)

// The most common faults of a chaos run are signals to a process. SIGKILL is a crash, SIGTERM is a graceful stop as
// in a deployment, and SIGSTOP is a freeze after which the process goes on as if nothing had happened. The kinds
// here send these signals once or in patterns, such as a crash loop or a rolling restart. The repair resumes a
// frozen process, or starts a new process under the same name.

// Signals, as in history.FaultEvent.
const (
	sigkill = "KILL"
	sigterm = "TERM"
	sigstop = "STOP"
)

// processKinds signal processes of nodes, pull workers, producers and the operator, and start new ones.
var processKinds = []Kind{
	{
		Name: "kill", Says: "kill -9; a new process of that name after For",
		Aims: []string{holder, sweeper, random, others, all, producer, operator, worker, pausing}, holds: []resource{process}, inject: signal(sigkill),
	},
	{
		Name: "term", Says: "SIGTERM; a new process once it has ended and For is over",
		Aims: slices.Concat(linkAims, []string{worker}), holds: []resource{process}, inject: signal(sigterm),
	},
	{
		Name: "term-kill", Says: "SIGTERM, and kill -9 Delay later, in the middle of the drain; a new process after For",
		Aims: linkAims, holds: []resource{process}, inject: termKill,
	},
	{
		Name: "stop", Says: "SIGSTOP, and SIGCONT after For",
		Aims: slices.Concat(linkAims, []string{worker}), holds: []resource{process}, inject: signal(sigstop),
	},
	{
		Name: "storm", Says: "kill -9 of the same process Times times (default 5), each new one less than 300 ms after its start",
		Aims: []string{holder, sweeper, random, producer}, holds: []resource{process}, inject: storm,
	},
	{
		Name: "crash-loop", Says: "for For, kill -9 of one node whenever it has held a job for Delay (default 300 ms); a new process a second later",
		Aims: []string{random, sweeper}, holds: []resource{process}, inject: crashLoop,
	},
	{
		Name: "rolling", Says: "a restart by SIGTERM of one node after the other, each once the one before is ready again",
		Aims: []string{all}, holds: []resource{process, link}, oneByOne: true, inject: rolling,
	},
}

func signal(sig string) injectFunc {
	return func(ctx context.Context, i *injection) error {
		i.signal(ctx, sig)
		i.wait(ctx)
		return nil
	}
}

func termKill(ctx context.Context, i *injection) error {
	i.signal(ctx, sigterm)
	if history.Sleep(ctx, i.delay(i.draw(0, i.w.drain()))) != nil {
		return nil // the new process starts once this one has ended
	}
	i.targets = slices.DeleteFunc(i.targets, func(t target) bool {
		ended := !t.process.Running()
		if ended {
			i.note("%s had ended before the kill", t.name)
		}
		return ended
	})
	return signal(sigkill)(ctx, i)
}

// storm kills the same target again and again. After the first kill, most of its processes die while they are still
// starting.
func storm(ctx context.Context, i *injection) error {
	for n := range cmp.Or(i.fault.Times, 5) {
		if n > 0 {
			if err := i.repairLast(ctx); err != nil {
				return err
			}
			if history.Sleep(ctx, i.draw(0, 300*time.Millisecond)) != nil {
				return nil
			}
			i.updateSessions(ctx)
		}
		i.signal(ctx, sigkill)
	}
	return nil
}

// crashLoop imitates a machine that is short of memory: the node lives while it is idle, and is killed soon after
// it starts a job.
func crashLoop(ctx context.Context, i *injection) error {
	ctx, cancel := context.WithTimeout(ctx, i.fault.For)
	defer cancel()
	for poll(ctx, i.fault.For, func() bool { return i.keepsJob(ctx) }) {
		i.signal(ctx, sigkill)
		if history.Sleep(ctx, time.Second) != nil {
			return nil
		}
		if err := i.repairLast(ctx); err != nil {
			return err
		}
	}
	return nil
}

// keepsJob reports whether the target holds the same job now and after the fault's delay. So a job that the node
// hands back without starting it does not count.
func (i *injection) keepsJob(ctx context.Context) bool {
	i.updateSessions(ctx)
	before, _ := i.w.held(ctx, i.targets[0].session) // after an error the caller asks again
	if len(before) == 0 || history.Sleep(ctx, i.delay(300*time.Millisecond)) != nil {
		return false
	}
	after, _ := i.w.held(ctx, i.targets[0].session)
	return slices.ContainsFunc(after, func(job string) bool { return slices.Contains(before, job) })
}

// updateSessions reads which sessions the targets have now.
func (i *injection) updateSessions(ctx context.Context) {
	seen, _ := i.w.sessions(ctx) // unknown ones are left out
	for n, t := range i.targets {
		i.targets[n].session, i.targets[n].sweeper = seen[t.name].Session, seen[t.name].Sweeper
	}
}

// rolling restarts all nodes in turn. Like a careful operator, it stops if a node does not come back.
func rolling(ctx context.Context, i *injection) error {
	for _, p := range i.w.Nodes {
		if ctx.Err() != nil {
			return nil
		}
		i.targets = []target{{name: p.Name(), process: p}}
		if !poll(ctx, targetTimeout, func() bool { return i.w.claims.take(i, i.resources(i.targets)) }) {
			i.note("%s was left out: another fault was using it", p.Name())
			continue
		}
		i.updateSessions(ctx)
		old := i.targets[0].session
		i.signal(ctx, sigterm)
		if err := i.repairLast(ctx); err != nil {
			return err
		}
		if !i.w.waitReady(ctx, p.Name(), old) && ctx.Err() == nil {
			why := fmt.Sprintf("%s was not ready %v after its restart", p.Name(), healthyAfter)
			i.problem(why)
			return errors.New(why)
		}
		i.w.claims.release(i)
	}
	return nil
}

// signal sends a signal to all targets at once. The repair sends SIGCONT to a frozen process, and otherwise starts
// a new process once the old process has ended.
func (i *injection) signal(ctx context.Context, sig string) {
	targets := slices.Clone(i.targets)
	ended := make([]<-chan struct{}, len(targets))
	for n, t := range targets {
		ended[n] = t.process.Ended()
	}
	i.onHeal(func(ctx context.Context) error {
		var all error
		for n, t := range targets {
			if sig == sigstop {
				t.process.Resume()
			} else {
				all = errors.Join(all, i.restart(ctx, t, ended[n]))
			}
		}
		return all
	})
	send := map[string]func(Process){sigkill: Process.Kill, sigterm: Process.Term, sigstop: Process.Pause}[sig]
	var group sync.WaitGroup
	for n, t := range targets {
		group.Go(func() {
			targets[n].session = i.hit(ctx, t, history.FaultEvent{Signal: sig}, func() { send(t.process) })
		})
	}
	group.Wait()
}

// restart starts a new process once the signalled process has ended. If that process outlasts its drain time by
// extraDrain, restart kills it and records a problem.
func (i *injection) restart(ctx context.Context, t target, ended <-chan struct{}) error {
	select {
	case <-ended:
	case <-ctx.Done():
		return fmt.Errorf("%s was not started again: %w", t.name, ctx.Err())
	case <-time.After(i.w.drain() + extraDrain):
		i.problem(fmt.Sprintf("%s had not ended %v after SIGTERM, and was killed", t.name, i.w.drain()+extraDrain))
		t.process.Kill()
	}
	i.w.forget(t.name, t.session)
	if t.process.Running() { // an earlier repair has already started a new process
		return nil
	}
	return t.process.Start(ctx)
}
