package node

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/features/pull"
	"github.com/kelpiehq/kelpie/internal/rules/blame"
	"github.com/kelpiehq/kelpie/internal/store/breakerstore"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/internal/testkit/virtual"
	"github.com/kelpiehq/kelpie/node/internal/waits"
	"github.com/kelpiehq/kelpie/queue"
)

// These tests apply the bounds of package blame on real nodes. Each sick case has a healthy twin.

func TestBlameACrashLoopWithNewNamesMakesNoJobDead(t *testing.T) {
	inEachTeam(t, func(t *testing.T, m *team) {
		m.renames.Store(true)
		m.setFault("a", "crashes")
		m.enqueueRaw(64, "20s", queue.JobOptions{})
		m.awaitEnd(0)
		m.mu.Lock()
		defer m.mu.Unlock()
		if len(m.named) != 1 || m.named["a"].IsZero() && m.named["*"].IsZero() {
			t.Errorf("%v were named", m.named)
		}
	})
}

func TestBlameTheLossOfAllTakersMakesNoNewcomerDoubtful(t *testing.T) {
	inEachTeam(t, func(t *testing.T, m *team) {
		m.renames.Store(true)
		for _, name := range []string{"a", "b", "c"} {
			m.setFault(name, "crashes")
		}
		m.enqueueRaw(3*teamSlots, "2m", queue.JobOptions{})
		pass(500 * time.Millisecond)
		for _, name := range []string{"a", "b", "c"} {
			m.setFault(name, "")
		}
		pass(40 * time.Second)
		if q, row := m.queue("default"), m.streakOf("*"); q.Active != 3*teamSlots || row.Points == 0 || row.IsDoubtful() {
			t.Errorf("%d jobs run, and the newcomers have %d points", q.Active, row.Points)
		}
		m.awaitEnd(0)
	})
}

func TestBlameTwoSickTakersOfThreeMakeNoJobDead(t *testing.T) {
	inEachTeam(t, func(_ *testing.T, m *team) {
		m.setFault("a", "fails")
		m.setFault("b", "fails")
		for !m.hasFailed("a", 3) || !m.hasFailed("b", 3) { // until then nothing tells them from the healthy one
			m.enqueueRaw(1, "3s", queue.JobOptions{MaxAttempts: 1})
			pass(time.Second)
		}
		dead := m.queue("default").Dead
		for range 20 {
			m.enqueueRaw(1, "200ms", queue.JobOptions{})
			pass(time.Second)
		}
		m.awaitEnd(dead)
	})
}

// hasFailed reports whether the row of a node, or of the first worker on a host, has so many points.
func (m *team) hasFailed(name string, points int) bool {
	return max(m.streakOf(blame.Taker(name)).Points, m.streakOf(blame.Worker(name+":1")).Points) >= points
}

func TestBlameAJobThatHasCrashedTwiceOnOneWorkerIsKeptFromItsReplacement(t *testing.T) {
	testkit.Gate(t)
	inFleet(t, 1, func(t *testing.T, f *testFleet) {
		n := f.gateway("a")
		f.announce(n, "proven", "raw")
		f.enqueue("raw", "")
		for range 2 {
			crash := pull.Settlement{Lease: pull.LeaseOf(n.Lease(t, nil)[0]), Crash: errCrash}
			testkit.Must(n.sessions.Leases().Settle(t.Context(), []pull.Settlement{crash}))
			pass(2 * time.Second)
		}
		if got := n.Lease(t, func(r *pull.Request) { r.Worker, r.Wait = "replacement", 20*time.Second }); len(got) > 0 {
			t.Error("the replacement gets the job")
		}
	})
}

// crashAs lets a pull worker crash on some jobs, one after the other.
func (f *testFleet) crashAs(n *started, worker string, times int) {
	for range times {
		f.enqueue("raw", "", queue.JobOptions{MaxAttempts: 1})
		claims := n.Lease(f.t, func(r *pull.Request) { r.Worker = worker })
		testkit.Must(n.sessions.Leases().Settle(f.t.Context(), []pull.Settlement{{Lease: pull.LeaseOf(claims[0]), Crash: errCrash}}))
		pass(2 * time.Second)
	}
}

func TestBlameAnOldWorkerIsNoNewcomerAtARestartedNode(t *testing.T) {
	testkit.Gate(t)
	inFleet(t, 1, func(t *testing.T, f *testFleet) {
		first := f.gateway("a")
		for range 30 { // longer than Redis keeps a first poll that no node renews
			first.Lease(t, func(r *pull.Request) { r.Worker, r.Wait = "old", 0 })
			pass(30 * time.Second)
		}
		f.crashAs(first, "sick", 2)
		restarted := f.gateway("b")
		f.crashAs(restarted, "sick", 1)
		for range 3 {
			for _, worker := range []string{"old", "sick", "new"} {
				restarted.Lease(t, func(r *pull.Request) { r.Worker, r.Wait = worker, time.Second })
			}
		}
		if got := f.streakOf(blame.Newcomers).Members; !slices.Equal(got, []blame.Taker{blame.Worker("new")}) {
			t.Errorf("the newcomers are %v", got)
		}
	})
}

func TestBlameOnlyAWorkerThatCanGetTheCrashingJobsIsANewcomer(t *testing.T) {
	testkit.Gate(t)
	inFleet(t, 1, func(t *testing.T, f *testFleet) {
		n := f.gateway("a")
		f.crashAs(n, "sick", 2)
		for range 3 {
			n.Lease(t, func(r *pull.Request) { r.Worker, r.Kinds, r.Wait = "other-kind", []string{"mail"}, time.Second })
			n.Lease(t, func(r *pull.Request) { r.Worker, r.Queues, r.Wait = "other-queue", []string{"mail"}, time.Second })
			n.Lease(t, func(r *pull.Request) { r.Worker, r.Kinds, r.Wait = "same-kind", []string{"mail", "raw"}, time.Second })
		}
		if got := f.streakOf(blame.Newcomers).Members; !slices.Equal(got, []blame.Taker{blame.Worker("same-kind")}) {
			t.Errorf("the newcomers are %v", got)
		}
	})
}

// A worker that keeps its name begins a streak of the newcomers too. That streak has no members, and so nobody to
// report, even while another kind has newcomers.
func TestBlameNewcomersAreReportedOnlyForTheirOwnKind(t *testing.T) {
	testkit.Gate(t)
	inFleet(t, 1, func(t *testing.T, f *testFleet) {
		n := f.gateway("a")
		f.crashAs(n, "sick", 2)
		for _, worker := range []string{"vm1:100", "vm1:101"} {
			f.enqueue("mail", "", queue.JobOptions{MaxAttempts: 1})
			claims := n.Lease(t, func(r *pull.Request) { r.Worker, r.Kinds = worker, []string{"mail"} })
			testkit.Must(n.sessions.Leases().Settle(t.Context(), []pull.Settlement{{Lease: pull.LeaseOf(claims[0]), Crash: errCrash}}))
			pass(2 * time.Second)
		}
		n.Lease(t, func(r *pull.Request) { r.Worker, r.Kinds, r.Wait = "vm1:102", []string{"mail"}, 2*time.Second })
		var reported []string
		for _, b := range n.breakers.Report() {
			reported = append(reported, b.Kind+" "+b.Worker)
		}
		slices.Sort(reported)
		if !slices.Equal(reported, []string{"mail vm1:*", "raw sick"}) {
			t.Errorf("the node reports %q", reported)
		}
	})
}

func TestBlameASickWorkerGetsNoLastAttemptRightAfterAnOutage(t *testing.T) {
	testkit.Gate(t)
	for _, outage := range []time.Duration{25 * time.Second, 3 * time.Minute} {
		t.Run(outage.String(), func(t *testing.T) {
			t.Parallel()
			virtual.Only(t, func(t *testing.T) {
				h, server := newOwnTestCluster(t)
				n := h.gateway("a")
				n.Lease(t, func(r *pull.Request) { r.Worker, r.Wait = "healthy", time.Second })
				last := h.failAsWorker(n, func() {})
				n.awaitOpen(t, "w1", true)
				h.runNow(last)
				if got := n.Lease(t, func(r *pull.Request) { r.Wait = 2 * time.Second }); len(got) > 0 {
					t.Fatal("it gets the job before the outage")
				}
				server.Pause()
				pass(outage)
				server.Resume()
				eventually(t, patience, "it is ready", func() bool { return n.ready() == nil })
				if got := n.Lease(t, func(r *pull.Request) { r.Wait = 8 * time.Second }); len(got) > 0 {
					t.Fatal("it gets the job before the healthy worker can return")
				}
				if got := leaseAfter(t, n); got > 10*time.Second {
					t.Errorf("the healthy worker has gone, but the job waits for another %v", got)
				}
			})
		})
	}
}

func TestBlameATakerThatDiscardsEveryJobPauses(t *testing.T) {
	inEachTeam(t, func(t *testing.T, m *team) {
		m.setFault("a", "discards")
		m.enqueueRaw(400, "1s", queue.JobOptions{}) // two nodes count the results of a worker, and learn late of each other
		pass(time.Minute)
		if q := m.queue("default"); q.Dead > 60 || q.Dead+q.Totals.Completed != 400 {
			t.Errorf("%d jobs are dead, and %d have completed", q.Dead, q.Totals.Completed)
		}
		m.wantNamed("a")
	})
}

func TestBlameRightDiscardsPauseNobodyBesideIdleTakers(t *testing.T) {
	testkit.Gate(t)
	for _, mode := range []BreakerMode{BreakerHalf, BreakerAll} {
		t.Run(string(mode), func(t *testing.T) {
			inFleet(t, 1, func(t *testing.T, f *testFleet) {
				f.absentNode("other")
				m := &team{testFleet: f, mode: mode}
				m.addNode("free")
				f.enqueueRaw(200, "discarded", queue.JobOptions{})
				pass(4 * time.Second)
				if q := f.queue("default"); q.Dead != 200 {
					t.Errorf("%d jobs have ended", q.Dead)
				}
			})
		})
	}
}

// leaseAfter returns how long w1 waits for a job.
func leaseAfter(t *testing.T, n *started) time.Duration {
	began := time.Now()
	n.Lease(t, func(r *pull.Request) { r.Kinds, r.Wait = []string{"raw"}, time.Minute })
	return time.Since(began).Round(time.Second)
}

func TestBlameHowLongAWorkerLeavesALastAttempt(t *testing.T) {
	testkit.Gate(t)
	for name, tt := range map[string]struct {
		failed   int  // jobs
		peerSays bool // that it leaves
		peerEnds time.Duration
		want     time.Duration
	}{
		"a second opinion":                {failed: 1, want: 5 * time.Second},
		"the peer says that it leaves":    {failed: 3, peerSays: true},
		"several failures":                {failed: 3, peerEnds: 12 * time.Second, want: 17 * time.Second},
		"a doubtful worker":               {failed: failuresToOpen, peerEnds: time.Second, want: 31 * time.Second},
		"a doubtful one, the peer leaves": {failed: failuresToOpen, peerSays: true},
	} {
		t.Run(name, func(t *testing.T) {
			inFleet(t, 1, func(t *testing.T, f *testFleet) {
				n, second := f.gateway("a"), f.gateway("b")
				f.enqueue("other", "")
				long := n.Lease(t, func(r *pull.Request) { r.Worker, r.Durable = "peer", true })[0]
				f.announce(n, "peer", "raw")
				id := f.enqueue("raw", "", queue.JobOptions{MaxAttempts: 2, Backoff: retryNever.Backoff})
				f.enqueueRaw(tt.failed-1, "", retryNever)
				for _, c := range n.Lease(t, func(r *pull.Request) { r.Max = tt.failed }) {
					n.Settle(t, c, errDiskFull)
				}
				pass(time.Second)
				beat := []pull.Heartbeat{{Lease: pull.LeaseOf(long), IsLeaving: tt.peerSays}}
				testkit.Must(second.sessions.Leases().Heartbeat(t.Context(), beat))
				pass(2 * time.Second)
				if tt.peerEnds > 0 {
					time.AfterFunc(tt.peerEnds, func() { n.Settle(t, long, nil) })
				}
				f.runNow(id)
				if got := leaseAfter(t, n); got < tt.want || got > tt.want+time.Second {
					t.Errorf("it gets the job after %v, want %v", got, tt.want)
				}
			})
		})
	}
}

func TestBlameAWorkerDoesNotWaitForTheWholeBacklogOfItsPeer(t *testing.T) {
	testkit.Gate(t)
	inFleet(t, 1, func(t *testing.T, f *testFleet) {
		n := f.gateway("a")
		f.announce(n, "peer", "raw")
		id := f.enqueue("raw", "", queue.JobOptions{MaxAttempts: 2, Backoff: retryNever.Backoff})
		f.enqueueRaw(2, "", retryNever)
		for _, c := range n.Lease(t, func(r *pull.Request) { r.Max = 3 }) {
			n.Settle(t, c, errDiskFull)
		}
		for range 100 {
			f.enqueue("other", "", queue.JobOptions{Priority: new(9)})
		}
		f.repeat(func(ctx context.Context) {
			poll := pull.Request{Queues: []string{"default"}, Max: 1, Wait: time.Second, Silence: time.Hour, Worker: "peer", Durable: true}
			claims, _ := n.sessions.Leases().Lease(ctx, poll)
			for _, c := range claims {
				waits.Sleep(ctx, 3*time.Second)
				_, _ = n.sessions.Leases().Settle(ctx, []pull.Settlement{{Lease: pull.LeaseOf(c)}})
			}
		})
		pass(time.Second)
		f.runNow(id)
		if got := leaseAfter(t, n); got < 5*time.Second || got > 9*time.Second {
			t.Errorf("it gets the job after %v", got)
		}
	})
}

func TestBlameAWorkerCountsAgainAfterItsPause(t *testing.T) {
	testkit.Gate(t)
	inFleet(t, 1, func(t *testing.T, f *testFleet) {
		n := f.gateway("a")
		f.enqueue("raw", "")
		c := n.Lease(t, func(r *pull.Request) { r.Durable = true })[0]
		wantCount := func(want int) {
			t.Helper()
			pass(12 * time.Second)
			if got := testkit.Must(breakerstore.Of(f.client).WorkersOfKind(t.Context(), "default", "raw")); len(got) != want {
				t.Errorf("the workers are %v, want %d", got, want)
			}
		}
		wantCount(1)
		testkit.Must(n.sessions.Leases().Heartbeat(t.Context(), []pull.Heartbeat{{Lease: pull.LeaseOf(c), IsLeaving: true}}))
		wantCount(0)
		n.Lease(t, func(r *pull.Request) { r.Wait = 0 })
		wantCount(1)
	})
}

func TestBlameAWorkerThatSeldomPollsGetsALastAttempt(t *testing.T) {
	inFleet(t, 1, func(t *testing.T, f *testFleet) {
		n := f.gateway("a")
		f.announce(n, "peer", "raw")
		id := f.enqueue("raw", "", queue.JobOptions{MaxAttempts: 2, Backoff: retryNever.Backoff})
		n.Settle(t, n.Lease(t, nil)[0], errDiskFull)
		f.runNow(id)
		for range 4 {
			if len(n.Lease(t, func(r *pull.Request) { r.Wait = 0 })) > 0 {
				return
			}
			pass(10 * time.Second)
		}
		t.Error("it never gets the job")
	})
}
