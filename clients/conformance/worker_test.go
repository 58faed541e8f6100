package conformance

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
)

// running enqueues a job that waits for a gate, and waits until it has started.
func (s *site) running(w *driver, kind string, options ...queue.JobOptions) (id string, g gate) {
	s.Helper()
	g = s.newGate()
	id = s.enqueue(kind, object{"until": g}, options...)
	w.await("start", id)
	return id, g
}

func TestRow01AWorkerTriesTheNextNode(t *testing.T) {
	each(t, func(s *site) {
		s.proxy.breakTwoNodes(page(502))
		w := s.worker(nil)
		for _, fault := range nodeFaults {
			id, g := s.running(w, "sleep", oneAttempt)
			s.proxy.breakTwoNodes(fault)
			from := time.Now()
			s.proxy.await("a heartbeat at the third node", routeHeartbeat, func(c call) bool { return c.at.After(from) && c.status == 200 })
			s.open(g)
			s.wantOneRun(w, id)
		}
	})
}

func TestRow01AWorkerLeavesASilentNode(t *testing.T) {
	testkit.Slow(t)
	each(t, func(s *site) {
		w := s.worker(object{"request_ms": 1000})
		id, g := s.running(w, "sleep", oneAttempt)
		for _, route := range []string{routeHeartbeat, routeSettle} {
			from, silent := time.Now(), -1
			s.proxy.breakIf(func(c call) bool {
				if c.route == route && silent < 0 {
					silent = c.node
				}
				return c.node == silent
			}, (*exchange).hang)
			if route == routeSettle {
				s.open(g)
			}
			s.proxy.await("an answer of another node", route, func(c call) bool {
				return c.at.After(from) && (c.status == 200 || c.status == 409) // a slow node has taken an earlier try
			})
		}
		s.wantOneRun(w, id)
	})
}

func TestALostAnswerToASettleCallChangesNothing(t *testing.T) {
	each(t, func(s *site) {
		w := s.worker(nil)
		id, g := s.running(w, "sleep", oneAttempt)
		lost := false
		s.proxy.breakIf(func(c call) bool {
			first := c.route == routeSettle && !lost
			lost = lost || first
			return first
		}, (*exchange).lose)
		s.open(g)
		s.wantOneRun(w, id)
		s.wantWorking()
		w.signal(syscall.SIGTERM)
		w.wantExit(0)
	})
}

// refuseToken lets the node see a wrong token.
func refuseToken(x *exchange) {
	x.r.Header.Set("Authorization", "Bearer klp_revoked")
	x.pass()
}

func TestRow05AWorkerExitsIfAllNodesRefuseItsToken(t *testing.T) {
	testkit.Slow(t)
	each(t, func(s *site) {
		s.worker(object{"token": s.cluster.outsider}).wantExit(77)

		s.proxy.breakTwoNodes(refuseToken)
		w := s.worker(object{"concurrency": 2})
		id, g := s.running(w, "sleep", oneAttempt)

		from := time.Now()
		s.proxy.breakRoute(routePoll, refuseToken)
		s.enqueue("echo", nil) // ends an open poll
		s.eventually("a refusal of each node", func() bool {
			refused := map[int]bool{}
			for _, c := range s.proxy.calls(routePoll, from) {
				if c.status == 401 {
					refused[c.node] = true
				}
			}
			return len(refused) == nodes || len(refused) > 0 && time.Since(from) > 3*time.Second // it may remember the other two
		})
		s.awaitHeartbeats(s.lastLease(id), 3)
		s.open(g)
		s.wantOneRun(w, id)
		w.wantExit(77)
	})
}

func TestRow09AHandlerIsStopped(t *testing.T) {
	each(t, func(s *site) {
		w := s.worker(object{"concurrency": 2})
		remove := func(id string) {
			_, err := s.cluster.client.Remove(s.Context(), s.queue, id, true)
			s.check(err)
		}
		cancelled, _ := s.running(w, "sleep")
		s.cancel(cancelled)
		w.wantEvents(cancelled, "start stop end")
		s.awaitState(cancelled, queue.Cancelled)

		alone, _ := s.running(w, "sleep") // its heartbeat gets 409
		remove(alone)
		w.wantEvents(alone, "start stop end")

		neighbour, g := s.running(w, "sleep")
		lost, _ := s.running(w, "sleep") // its heartbeat gets 200
		remove(lost)
		w.wantEvents(lost, "start stop end")
		s.open(g)
		s.wantOneRun(w, neighbour)

		late, _ := s.running(w, "sleep", queue.JobOptions{Timeout: time.Second, MaxAttempts: 10})
		w.await("stop", late)
		s.eventually("a failed attempt", func() bool { return s.job(late).Attempts > 0 })
	})
}

func TestRow09AStoppedHandlerKeepsItsSlot(t *testing.T) {
	each(t, func(s *site) {
		w := s.worker(nil)
		id, g := s.running(w, "ignore")
		s.cancel(id)
		w.await("stop", id)
		next := s.enqueue("sleep", nil)
		time.Sleep(pause)
		if r := s.job(next); r.State != queue.Waiting {
			s.Errorf("the next job is %s while the only slot is taken", r.State)
		}
		s.open(g)
		s.awaitState(id, queue.Cancelled)
		s.wantOneRun(w, next)
	})
}

// leaseAgain takes a running job from its worker and gives it back under a new lease. The worker
// learns of that only from the poll: the proxy answers its heartbeats.
func (s *site) leaseAgain(id string) (lease string) {
	s.Helper()
	from := time.Now()
	s.proxy.breakRoute(routeHeartbeat, func(x *exchange) {
		statuses := []object{}
		for _, e := range x.entries() {
			statuses = append(statuses, object{"lease": e.Lease, "status": "ok"})
		}
		x.reply(200, "application/json", encode(statuses))
	})
	s.proxy.await("a heartbeat", routeHeartbeat, func(c call) bool { return c.at.After(from) && c.ended && c.status == 0 })
	before := s.leases(id)
	s.cluster.call(s.T, routeSettle, encode([]object{{"lease": before[len(before)-1], "outcome": "released"}}))
	s.eventually("the next lease", func() bool { return len(s.leases(id)) > len(before) })
	return s.leases(id)[len(before)]
}

// wantGivenBack waits until the worker gives a lease back in a way that spends no attempt.
func (s *site) wantGivenBack(lease string) {
	s.Helper()
	if e := s.settlement(lease); e.Outcome != "released" && e.Outcome != "snoozed" {
		s.Errorf("the outcome is %s, want released or snoozed", e.Outcome)
	}
}

func TestRow10ANewAttemptStartsAfterTheOldOne(t *testing.T) {
	each(t, func(s *site) {
		w := s.worker(object{"concurrency": 3})
		id, g := s.running(w, "ignore")
		lease := s.leaseAgain(id)
		w.await("stop", id)
		s.proxy.heal()
		s.wantGivenBack(lease)
		time.Sleep(pause)
		w.wantEvents(id, "start stop")
		s.open(g)
		w.wantEvents(id, "start stop end start end")
		if r := s.wantResult(id, w.events("start", id)[1].Fence); r.ErrorCount > 0 {
			s.Errorf("the wait has spent attempts: %+v", r.Errors)
		}
	})
}

func TestRow10ANewAttemptDoesNotWaitForAStuckOne(t *testing.T) {
	each(t, func(s *site) {
		w := s.worker(object{"concurrency": 3, "stuck_ms": s.shortStuck().Milliseconds()})
		s.running(w, "sleep") // keeps Python's child alive
		id, g := s.running(w, "ignore")
		s.leaseAgain(id)
		s.proxy.heal()
		w.awaitOutput("the second start", func() bool { return len(starts(id, w)) > 1 })
		both := starts(id, w)
		if s.language.isPython() && both[0].PID == both[1].PID {
			s.Error("the new attempt runs in the stuck child")
		}
		s.open(g)
		if r := s.wantResult(id, both[1].Fence); r.ErrorCount > 0 {
			s.Errorf("the wait has spent attempts: %+v", r.Errors)
		}
	})
}

func TestRow10AnOrderedJobWaitsForAStoppedHandlerOfItsGroup(t *testing.T) {
	each(t, func(s *site) {
		w := s.worker(object{"concurrency": 2})
		ordered := queue.JobOptions{MaxAttempts: 1, Group: "account", Order: queue.OrderSkipDead}
		first, g := s.running(w, "ignore", ordered)
		next := s.enqueue("sleep", nil, ordered)
		s.cluster.call(s.T, routeSettle, encode([]object{{"lease": s.lastLease(first), "outcome": "dead", "error": "too late"}}))
		w.await("stop", first)
		time.Sleep(pause)
		w.wantEvents(next, "")
		s.open(g)
		s.wantOneRun(w, next)
	})
}

func TestRow11AStuckHandlerCostsNoCapacityForEver(t *testing.T) {
	testkit.Slow(t)
	each(t, func(s *site) {
		w := s.worker(object{"concurrency": 2, "stuck_ms": s.shortStuck().Milliseconds()})
		neighbour, g := s.running(w, "sleep", oneAttempt)
		stuck, _ := s.running(w, "ignore")
		s.cancel(stuck)
		pid := w.await("stop", stuck).PID
		s.eventually("a line in the log", func() bool { return strings.Contains(w.logText(), stuck) })
		time.Sleep(pause)
		s.open(g)
		s.wantOneRun(w, neighbour)

		if s.language.isPython() {
			s.awaitEnd("the child", pid)
			s.awaitState(stuck, queue.Cancelled)
			s.running(w, "sleep")
			s.running(w, "sleep")
			return
		}
		last, _ := s.running(w, "ignore")
		s.cancel(last)
		if code := w.exitCode(); code <= 0 {
			s.Errorf("with all slots stuck the exit code is %d", code)
		}
	})
}

func TestRow12WithoutANodeHandlersStopAndPollsGoOn(t *testing.T) {
	testkit.Slow(t)
	each(t, func(s *site) {
		w := s.worker(object{"lease_ms": 2000})
		for _, fault := range []func(*exchange){(*exchange).drop, (*exchange).hang} {
			id, g := s.running(w, "sleep", queue.JobOptions{MaxAttempts: 10})
			s.proxy.handle(fault)
			stopped := w.await("stop", id)
			w.await("end", id)
			s.open(g)
			s.proxy.heal()
			if r := s.awaitState(id, queue.Completed); sameJSON(r.Result, stopped.Fence) {
				s.Error("the stopped attempt has completed the job")
			}
		}
	})
}

func TestRow13WithoutRedisHandlersRunOn(t *testing.T) {
	testkit.Slow(t)
	eachOn(t, ownCluster, func(s *site) {
		const lease = 10 * time.Second
		w := s.defaultWorker(2)
		long, longGate := s.running(w, "sleep", oneAttempt)
		short, shortGate := s.running(w, "sleep", oneAttempt)
		s.cluster.redis.Kill()
		from := time.Now()
		s.open(shortGate)
		s.proxy.await("a settle call that fails", routeSettle, func(c call) bool { return c.ended })
		s.proxy.await("a refused heartbeat", routeHeartbeat, func(c call) bool { return c.status == 503 })
		s.eventually("an outage that is longer than the lease", func() bool { return time.Since(from) > lease+2*time.Second })
		w.wantEvents(long, "start")
		s.check(s.cluster.redis.Restart(s.Context()))
		s.wantOneRun(w, short)
		s.open(longGate)
		s.wantOneRun(w, long)
	})
}

func TestRow14AStopLetsHandlersFinish(t *testing.T) {
	each(t, func(s *site) {
		w := s.worker(object{"concurrency": 2})
		id, g := s.running(w, "sleep", oneAttempt)
		s.terminate(w)
		from := time.Now()
		s.awaitHeartbeats(s.lastLease(id), 5)
		s.open(g)
		w.wantExit(0)
		s.wantOneRun(w, id)
		if polls := s.proxy.calls(routePoll, from); len(polls) > 0 {
			s.Errorf("%d polls after SIGTERM", len(polls))
		}
	})
}

// terminate sends SIGTERM to a worker with a free slot, and waits until it has closed its poll.
func (s *site) terminate(w *driver) {
	s.Helper()
	var open atomic.Int64
	s.proxy.breakRoute(routePoll, func(x *exchange) { // only the worker can end such a poll
		open.Add(1)
		defer open.Add(-1)
		x.hang()
	})
	s.enqueue("echo", nil) // ends an earlier poll
	s.eventually("an open poll", func() bool { return open.Load() > 0 })
	w.signal(syscall.SIGTERM)
	s.eventually("the end of the poll", func() bool { return open.Load() == 0 })
}

func TestRow14AStopReleasesJobsThatHaveNotStarted(t *testing.T) {
	each(t, func(s *site) {
		w := s.worker(object{"concurrency": 2})
		id, g := s.running(w, "ignore", oneAttempt)
		lease := s.leaseAgain(id)
		w.await("stop", id)
		w.signal(syscall.SIGTERM)
		s.wantGivenBack(lease)
		s.open(g)
		w.wantExit(0)
		w.wantEvents(id, "start stop end")
		if r := s.job(id); r.Attempts > 0 || !r.FinishedAt.IsZero() {
			s.Errorf("the job is %s with %d attempts spent", r.State, r.Attempts)
		}
	})
}

// stopsBeforeAnswer stops a worker while an answer with a job is on its way. It reports false if the
// machine was so slow that the worker may have given up on the answer.
func (s *site) stopsBeforeAnswer() bool {
	s.queue = newName("queue")
	id := s.enqueue("sleep", nil, oneAttempt)
	held, deliver := context.WithCancel(s.Context())
	defer deliver()
	s.proxy.breakRoute(routePoll, func(x *exchange) {
		x.forward()
		<-held.Done()
		x.send(x.answer)
	})
	w := s.worker(nil)
	c := s.proxy.await("a lease", routePoll, func(c call) bool { return strings.Contains(c.answer, id) })
	if wait, err := time.ParseDuration(c.poll().Wait); err != nil || wait > 5*time.Second {
		s.Errorf("a poll waits for %v, want at most 5 s: %v", wait, err)
	}
	from := time.Now()
	w.signal(syscall.SIGTERM)
	time.Sleep(2 * pause)
	deliver()
	w.wantExit(0)
	s.proxy.heal()
	if time.Since(from) > 3*time.Second && s.job(id).State == queue.Active {
		return false
	}
	s.wantUnharmed([]string{id}, w, s.worker(nil))
	return true
}

// Some proxies do not tell the node that a worker has closed its poll.
func TestRow14AStopWaitsForTheAnswerToItsLastPoll(t *testing.T) {
	testkit.Slow(t)
	each(t, func(s *site) { s.eventually("a stop that releases the job of the last poll", s.stopsBeforeAnswer) })
}

func TestRow14AStopEndsABlockedWorker(t *testing.T) {
	each(t, func(s *site) {
		w, p := s.worker(object{"concurrency": 2, "grace_ms": 300, "stuck_ms": 300, "lease_ms": 5000}), s.newPipe()
		id := s.enqueue("freeze", object{"pipe": p.Name()}, oneAttempt)
		s.awaitFrozen(p)
		w.signal(syscall.SIGTERM)
		w.exitCode()
		s.awaitState(id, queue.Dead)
	})
}

// wantInterrupted runs two jobs until interrupt has ended their worker.
func (s *site) wantInterrupted(w *driver, interrupt func()) {
	s.Helper()
	again, _ := s.running(w, "sleep")
	once, _ := s.running(w, "sleep", oneAttempt)
	interrupt()
	w.exitCode()
	w.wantEvents(again, "start stop end")
	w.wantEvents(once, "start stop end")
	if e := s.settlement(s.lastLease(again)); e.Outcome != "released" || s.job(again).Attempts > 0 {
		s.Errorf("the outcome is %s, want released", e.Outcome)
	}
	s.wantDead(once, 1)
}

func TestRow14AfterTheWaitHandlersAreStopped(t *testing.T) {
	each(t, func(s *site) {
		w := s.worker(object{"concurrency": 2, "grace_ms": 300})
		s.wantInterrupted(w, func() { w.signal(syscall.SIGTERM) })
		w.wantExit(0)
	})
}

func TestRow14ASecondSignalSkipsTheWait(t *testing.T) {
	testkit.Slow(t)
	each(t, func(s *site) {
		w := s.worker(object{"concurrency": 3})
		s.wantInterrupted(w, func() {
			s.terminate(w)
			w.signal(syscall.SIGINT)
		})
	})
}

func TestRow15TheLeasesOfAKilledWorkerExpire(t *testing.T) {
	testkit.Slow(t)
	each(t, func(s *site) {
		w := s.worker(object{"lease_ms": 2000})
		id, g := s.running(w, "ignore", queue.JobOptions{MaxAttempts: 10})
		w.signal(syscall.SIGKILL)
		w.wantExit(-1) // and its children end, although their handler does not
		s.open(g)
		next := s.worker(nil)
		if r := s.wantResult(id, next.await("start", id).Fence); r.Stalls == 0 {
			s.Errorf("the job has not stalled: %+v", r.Errors)
		}
	})
}

// wantCrash lets a handler kill its process, and returns the error of its job.
func (s *site) wantCrash() (id, text string) {
	s.Helper()
	id = s.enqueue("crash", nil, oneAttempt)
	r := s.awaitState(id, queue.Dead)
	if r.Errors[0].Reason != queue.ReasonStalled {
		s.Errorf("the failure is %+v, want a stall", r.Errors[0])
	}
	return id, r.Errors[0].Error
}

func TestRow15AHandlerCrashesItsProcess(t *testing.T) {
	testkit.Slow(t)
	each(t, func(s *site) {
		if !s.language.isPython() {
			w := s.worker(object{"lease_ms": 2000})
			s.wantCrash()
			w.wantExit(-1)
			return
		}
		w := s.worker(object{"hook": true}) // the test is over before its lease
		id, text := s.wantCrash()
		if !strings.Contains(text, "signal 9") {
			s.Errorf("the error is %q, want the signal", text)
		}
		w.await("error", id)
		s.eventually("the job in the log", func() bool { return strings.Contains(w.logText(), id) })
		s.wantWorking()
	})
}

func TestRow15TheProgramsOfAKilledPythonWorkerEnd(t *testing.T) {
	testkit.Slow(t)
	eachOf(t, language.isPython, func(s *site) {
		w := s.worker(object{"concurrency": 2})
		pid := w.await("program", s.enqueue("program", nil)).Program
		w.signal(syscall.SIGKILL)
		s.awaitEnd("the program", pid)
		w.wantExit(-1)
	})
}

// makeSuspects leases the jobs of these kinds without a heartbeat, until each has stalled twice.
func (s *site) makeSuspects(ids map[string]string) {
	s.Helper()
	for stalls := 1; stalls <= 2; stalls++ {
		for kind := range ids {
			s.cluster.call(s.T, routePoll, encode(object{
				"queues": []string{s.queue}, "kinds": []string{kind}, "lease": "1s", "wait": "1m", "worker": newName("silent"),
			}))
		}
		for _, id := range ids {
			s.eventually("a stall", func() bool { return s.job(id).Stalls == stalls })
		}
	}
}

func TestRow16AWorkerRunsOneSuspectAtATime(t *testing.T) {
	testkit.Slow(t)
	each(t, func(s *site) {
		g := s.newGate()
		a, b := s.enqueue("sleep", object{"until": g}), s.enqueue("ignore", object{"until": g})
		s.makeSuspects(map[string]string{"sleep": a, "ignore": b})
		// A node gives a name one suspect. With a new name for each poll, only the worker can keep the rule.
		s.proxy.breakRoute(routePoll, func(x *exchange) {
			var poll object
			_ = json.Unmarshal([]byte(x.body), &poll) // the proxy has checked it
			poll["worker"] = newName("worker")
			x.body = encode(poll)
			x.pass()
		})
		w := s.worker(object{"concurrency": 4})
		started := func() int { return len(starts(a, w)) + len(starts(b, w)) }
		w.awaitOutput("the start of a suspect", func() bool { return started() > 0 })
		s.wantWorking()
		time.Sleep(pause)
		if started() != 1 {
			s.Error("both suspects run")
		}
		s.open(g)
		s.wantResult(a, w.await("start", a).Fence)
		s.wantResult(b, w.await("start", b).Fence)
	})
}

func TestAPollNamesItsWorkerItsKindsAndItsFreeSlots(t *testing.T) {
	testkit.Slow(t)
	each(t, func(s *site) {
		await := func(slots int) poll {
			return s.proxy.await(fmt.Sprintf("a poll for %d jobs", slots), routePoll, func(c call) bool { return c.poll().Max == slots }).poll()
		}
		foreign := s.enqueue("foreign", nil)
		w := s.defaultWorker(5)
		first := await(5)
		if lease, _ := time.ParseDuration(first.Lease); lease != 10*time.Second || !slices.Contains(first.Kinds, "echo") {
			s.Errorf("the poll is %+v, want a lease of 10 s and the kinds of the driver", first)
		}
		s.running(w, "sleep")
		if second := await(4); second.Worker != first.Worker {
			s.Errorf("one worker has the names %q and %q", first.Worker, second.Worker)
		}
		s.defaultWorker(9)
		if other := await(9); other.Worker == first.Worker {
			s.Errorf("two workers have the name %q", first.Worker)
		}
		if len(s.leases(foreign)) > 0 {
			s.Error("a worker has taken a job of another kind")
		}
	})
}

func TestRow18AWorkerWithManyKindsLeavesOtherKindsAlone(t *testing.T) {
	testkit.Slow(t)
	each(t, func(s *site) {
		foreign := s.enqueue("foreign", nil, oneAttempt)
		s.worker(object{"more_kinds": 120})
		s.wantWorking()
		if len(s.leases(foreign)) > 0 {
			s.Error("the worker has taken a job of another kind")
		}
	})
}

func TestRow18PollsSayHowManySlotsTheWorkerHas(t *testing.T) {
	each(t, func(s *site) {
		s.worker(object{"concurrency": 3})
		s.wantWorking()
		for _, c := range s.proxy.all(routePoll) {
			if c.slots != "3" {
				s.Errorf("a poll has Kelpie-Slots %q, want 3", c.slots)
			}
		}
	})
}

func TestRow19AFieldOfALaterReleaseIsIgnored(t *testing.T) {
	testkit.Slow(t)
	each(t, func(s *site) {
		s.proxy.handle(func(x *exchange) {
			x.forward()
			const unknown = `{"colour":{"red":[1]},`
			x.send(strings.NewReplacer(`{"id":`, unknown+`"id":`, `{"lease":`, unknown+`"lease":`).Replace(x.answer))
		})
		s.worker(nil)
		c := s.client(nil)
		id := c.enqueue(object{"kind": "echo", "payload": object{"value": 7}, "keep_result": true})
		if a := c.do("result", object{"id": id, "timeout_ms": 300_000}); !sameJSON(a.Result, 7) {
			s.Errorf("%s, want the result 7", a)
		}
	})
}
