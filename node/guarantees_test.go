package node

import (
	"syscall"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/queue"
)

var (
	twoAttempts = queue.JobOptions{MaxAttempts: 2}
	oneAttempt  = queue.JobOptions{MaxAttempts: 1}
	onlyOnce    = end{state: queue.Dead, starts: 1, reason: queue.ReasonStalled, text: "may run only once"}
)

// guarantees are those of docs/concepts.md.
var guarantees = map[string]struct {
	test     func(x *trial)
	ownRedis func(x *trial, server *redistest.Server) // instead of test
	timesOut bool                                     // its jobs do
}{
	"a crash loses no job and uses no attempt": {test: func(x *trial) {
		a := x.process("a")
		x.add(3, "hold", twoAttempts)
		x.awaitStarts(1)
		x.kill(a)
		x.process("b")
		x.completeSecondRuns()
	}},
	"only one result counts": {test: func(x *trial) {
		a := x.process("a")
		x.add(3, "hold", twoAttempts)
		first := x.awaitStarts(1)
		x.freeze(a)
		x.markDead("a")
		x.node("b")
		x.awaitStarts(2)
		x.finish(first)
		a.signal(syscall.SIGCONT)
		eventually(x.t, patience, "the first results are refused", func() bool { return x.queue(queue.DefaultQueue).Totals.Stale == 3 })
		if q := x.queue(queue.DefaultQueue); q.Active != 3 {
			x.t.Errorf("%+v, want the second attempts active", q)
		}
		x.completeSecondRuns()
	}},
	"a failure uses one attempt": {test: func(x *trial) {
		x.node("a")
		x.add(3, "fail", twoAttempts)
		x.expect(end{state: queue.Dead, starts: 2, failures: 2, reason: queue.ReasonFailed})
	}},
	"a time-out uses one attempt": {timesOut: true, test: func(x *trial) {
		x.node("a")
		x.add(3, "hold", queue.JobOptions{MaxAttempts: 2, Timeout: 50 * time.Millisecond})
		x.expect(end{state: queue.Dead, failures: 2, reason: queue.ReasonTimeout}) // a busy machine may not start it in time
	}},
	"a job pays for each crash that it caused": {test: func(x *trial) {
		x.add(1, "hold", twoAttempts)
		for i, name := range []string{"a", "b"} {
			n := x.process(name)
			x.awaitStarts(i + 1)
			x.kill(n)
		}
		x.process("c")
		x.expect(end{state: queue.Dead, starts: 2, reason: queue.ReasonStalled, text: "the only suspect"})
	}},
	"a shutdown uses no attempt": {test: func(x *trial) {
		a := x.node("a")
		x.add(3, "hold", twoAttempts)
		x.awaitStarts(1)
		x.stop(a)
		x.node("b")
		x.completeSecondRuns()
	}},
	"a job with one attempt is dead after a crash": {test: func(x *trial) {
		a := x.process("a")
		x.add(3, "hold", oneAttempt)
		x.awaitStarts(1)
		x.kill(a)
		x.process("b")
		x.expect(onlyOnce)
	}},
	"a job with one attempt is dead after a shutdown": {test: func(x *trial) {
		a := x.node("a")
		x.add(3, "hold", oneAttempt)
		x.awaitStarts(1)
		x.node("b")
		x.stop(a)
		x.expect(onlyOnce)
	}},
	"a job with one attempt is dead after an abort": {test: func(x *trial) {
		abort := make(chan struct{})
		a := x.node("a", func(c *Config) { c.Abort, c.DrainTimeout = abort, time.Hour })
		x.add(3, "ignore", oneAttempt)
		x.awaitStarts(1)
		x.node("b")
		close(abort)
		x.stop(a)
		x.expect(onlyOnce)
	}},
	"a job with one attempt is dead after a lost session": {test: func(x *trial) {
		x.node("a")
		x.add(3, "hold", oneAttempt)
		x.awaitStarts(1)
		x.markDead("a")
		x.expect(onlyOnce)
	}},
	"a job is due by the clock of Redis": {test: func(x *trial) {
		x.node("a")
		due := x.redisTime().Add(300 * time.Millisecond).Truncate(time.Millisecond)
		x.add(3, "hold", queue.JobOptions{At: due})
		eventually(x.t, patience, "a job starts", func() bool { return len(x.started()) > 0 })
		if early := due.Sub(x.redisTime()); early > 0 {
			x.t.Errorf("a job started %v early", early)
		}
		x.finish(x.awaitStarts(1))
		x.expect(end{state: queue.Completed, starts: 1})
	}},
	"an outage of Redis marks no node dead": {ownRedis: func(x *trial, server *redistest.Server) {
		lease, outage := 4*time.Second, 5*time.Second
		if testing.Short() {
			lease, outage = time.Minute, time.Second
		}
		for _, name := range []string{"a", "b"} {
			x.node(name, func(c *Config) { c.Lease = lease })
		}
		x.add(3, "hold", oneAttempt) // they would be dead with their node
		running := x.awaitStarts(1)
		server.Pause()
		pass(outage)
		server.Resume()
		x.finish(running)
		x.expect(end{state: queue.Completed, starts: 1})
	}},
}

// completeSecondRuns checks that each job starts again, and completes without a failure.
func (x *trial) completeSecondRuns() {
	x.t.Helper()
	running := x.awaitStarts(2)
	for _, id := range x.ids {
		if r := x.job(id); r.Attempts != 0 {
			x.t.Errorf("job %s has used %d attempts, want none", id, r.Attempts)
		}
	}
	x.finish(running)
	x.expect(end{state: queue.Completed, starts: 2})
}

func TestGuarantees(t *testing.T) {
	t.Parallel()
	for name, g := range guarantees {
		for _, way := range ways {
			t.Run(name+"/"+way, func(t *testing.T) {
				t.Parallel()
				if g.timesOut && way == "pull" {
					inVirtualTime(t, way, g.test)
					return
				}
				if g.test != nil {
					g.test(newTrial(newTestCluster(t), way))
					return
				}
				h, server := newOwnTestCluster(t)
				g.ownRedis(newTrial(h, way), server)
			})
		}
	}
}
