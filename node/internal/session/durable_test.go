package session

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/chaos/redisserver"
	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/features/pull"
	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/internal/testkit/testpull"
	"github.com/kelpiehq/kelpie/internal/testkit/virtual"
	"github.com/kelpiehq/kelpie/queue"
)

func (s *started) awaitTakeover(t *testing.T, c *jobrun.Claim) {
	t.Helper()
	eventually(t, patience, "the lease is taken over", func() bool {
		_, taken := s.Current().pulls.taken.Load(claimOf(c))
		return taken
	})
}

func TestDurableLeasesWorkWithoutTheirNode(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		h := newSpace(t)
		a := h.gateway("a")
		kept := h.LeaseDurable(a.Gateway, time.Hour, queue.JobOptions{MaxAttempts: 1})
		cancelled := h.LeaseDurable(a.Gateway, time.Hour, queue.JobOptions{Retention: time.Hour})
		plain := h.LeaseFrom(a.Gateway, "default", time.Hour)
		if err := a.stop(); err != nil || h.job(plain.ID).State != queue.Waiting {
			t.Fatalf("stop: %v; the job without a durable lease is %s", err, h.job(plain.ID).State)
		}
		b := h.gateway("b")
		b.awaitTakeover(t, kept)
		if _, err := b.Leases().Heartbeat(t.Context(), []pull.Heartbeat{{Lease: pull.LeaseOf(kept), Progress: &jobdata.Progress{Text: "page;4;5;6"}}}); err != nil {
			t.Fatal(err)
		}
		if r := h.job(kept.ID); r.State != queue.Active || r.Worker != "w1" || r.Progress.Text != "page;4;5;6" {
			t.Errorf("%+v, want it active with its worker and progress", r)
		}
		if err := h.client.Limit(t.Context(), "default", 2); err != nil {
			t.Fatal(err)
		}
		if got := b.Lease(t, func(r *pull.Request) { r.Wait = 0 }); len(got) > 0 {
			t.Error("a poll got a job beyond the limit of the queue")
		}
		if _, err := h.client.Cancel(t.Context(), "default", cancelled.ID); err != nil {
			t.Fatal(err)
		}
		got := []store.Ack{b.Beat(t, cancelled), b.Settle(t, cancelled, nil), b.Settle(t, kept, nil)}
		if string(got) != "XXO" || h.job(cancelled.ID).State != queue.Cancelled || h.totals().Stalled != 0 {
			t.Errorf("answers %s, totals %+v; want XXO and no crash", got, h.totals())
		}
		eventually(t, patience, "the node forgets the lease", func() bool {
			_, taken := b.Current().pulls.taken.Load(claimOf(kept))
			return !taken
		})
		if left := h.Traces(kept.ID); len(left) > 0 {
			t.Errorf("the job left %v", left)
		}
	})
}

func TestDurableLeasesOutliveALostSession(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		h := newSpace(t)
		n := h.gateway("a")
		once, other := h.LeaseDurable(n.Gateway, time.Hour, queue.JobOptions{MaxAttempts: 1}), h.LeaseDurable(n.Gateway, time.Hour, queue.JobOptions{})
		s := n.Current()
		for _, a := range s.allFetchers()[0].jobs.attempts.all() {
			if a.cancelIfRepeatable(); a.cause() != nil {
				t.Error("the node stops watching a lease while its own is uncertain")
			}
		}
		h.EndSession(s.id)
		n.awaitTakeover(t, once)
		if got := []store.Ack{n.Settle(t, once, nil), n.Settle(t, other, nil)}; string(got) != "OO" {
			t.Errorf("results got %s, want OO", got)
		}
	})
}

// leaseAfterOutage fails if a lease that was taken over ends sooner than a lease after an outage.
func (h *space) leaseAfterOutage(name string, silence time.Duration, outage func() (during time.Time)) {
	h.enqueue("thumb", "1", queue.JobOptions{Queue: name})
	c := h.Orphan("gone-1", name, silence)
	h.EndSession("gone-1")
	h.gateway("a").awaitTakeover(h.t, c)
	during := outage()
	if after := h.AwaitStalls(name, c.ID, 1).Errors[0].At.Sub(during); after < silence-time.Millisecond {
		h.t.Errorf("the worker was given up %v after the outage, want %v", after, silence)
	}
}

func TestDurableLeasesBeginAnewAfterAnOutage(t *testing.T) {
	testkit.Slow(t)
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		h, server := newOwnSpace(t)
		h.leaseAfterOutage("default", 5*time.Second, func() time.Time {
			server.Pause()
			defer server.Resume()
			during := time.Now().Add(time.Second) // the node notices the outage later than that
			pass(2500 * time.Millisecond)
			return during
		})
	})
}

func TestDurableLeasesBeginAnewWhenTheirMasterIsBack(t *testing.T) {
	testkit.NeedsCluster(t)
	t.Parallel()
	c := redistest.Cluster(t, redisserver.ClusterOptions{Options: redisserver.Options{Fsync: "always"}})
	h, masters := spaceAt(t, c.URL(), "kelpie"), c.Servers() // the first one has queue b
	const silence = 15 * time.Second                         // a cluster runs in real time, and the lease must last until the kill
	h.leaseAfterOutage("b", silence, func() time.Time {
		masters[0].Kill()
		during := time.Now()
		pass(3 * time.Second)
		if err := masters[0].Restart(t.Context()); err != nil {
			t.Fatal(err)
		}
		return during
	})
}

func TestANewSweeperTakesOverDurableLeasesOnAFullRedis(t *testing.T) {
	t.Parallel()
	h, server := newOwnSpace(t)
	h.enqueue("thumb", "1")
	claim := h.Orphan("gone-1", queue.DefaultQueue, time.Hour)
	server.Config("maxmemory", "1")
	h.EndSession("gone-1")
	h.gateway("a").awaitTakeover(t, claim)
}

func TestAClaimStoresTheTermsThatAReportWould(t *testing.T) {
	t.Parallel()
	for name, group := range map[string]string{"a plain queue": "", "a grouped queue": "tenant"} {
		t.Run(name, func(t *testing.T) {
			h, ctx := newSpace(t), t.Context()
			s := store.Of(h.client)
			for _, timeout := range []time.Duration{0, time.Minute, 0, 0} {
				h.enqueue("t5", "a t7", queue.JobOptions{Timeout: timeout, Group: group}) // they look like timeouts
			}
			terms := &store.ClaimTerms{Lessees: []store.Lessee{{Worker: "a b;\n", Silence: time.Second}, {Worker: "c", Silence: time.Hour}}, Order: []int{0, 0, 1}, Late: pull.LateStart}
			reply := testkit.Must(testkit.Must(jobrun.NewSession(s, "a-1")).Fetch(ctx, "default", jobrun.Fetch{Want: 4, Terms: terms}))
			stored := func(c *jobrun.Claim) string { return h.rdb.HGet(ctx, s.Keys.Of("default", "progress"), c.ID).Val() }
			if len(reply.Claims) != 4 || stored(reply.Claims[3]) != "" {
				t.Fatalf("%d claims, want 4 and the last one without terms", len(reply.Claims))
			}
			for i, c := range reply.Claims[:3] {
				byClaim, l := stored(c), terms.Lessees[terms.Order[i]]
				own := &store.LeaseTerms{Silence: l.Silence, Deadline: reply.At.Add(c.Timeout + pull.LateStart)}
				testkit.Must(s.Report(ctx, "default", []store.Report{{ID: c.ID, Token: c.Token(), Worker: l.Worker, Terms: own}}))
				_, byReport, _ := strings.Cut(stored(c), ";")
				if want := fmt.Sprintf("%s %d;%s", c.Token(), reply.At.UnixMilli(), byReport); byClaim != want {
					t.Errorf("claim %d has stored %q, want %q", i, byClaim, want)
				}
			}
		})
	}
}

// reportCounter counts the calls of the script report.
type reportCounter struct{ calls atomic.Int64 }

func (*reportCounter) DialHook(next redis.DialHook) redis.DialHook { return next }

func (*reportCounter) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return next
}

func (c *reportCounter) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error {
		if slices.Contains(cmd.Args(), any(store.ReportScript.Lua().Hash())) {
			c.calls.Add(1)
		}
		return next(ctx, cmd)
	}
}

func TestADurableLeaseNeedsNoCallAfterItsClaim(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		h, reports := newSpace(t), &reportCounter{}
		r := h.runner("a", 0, nil)
		store.Of(r.env.Redis.Data).Redis.AddHook(reports)
		n := h.start(r)
		c := h.LeaseDurable(n.Gateway, time.Hour, queue.JobOptions{})
		if worker := h.job(c.ID).Worker; worker != "w1" || reports.calls.Load() != 0 {
			t.Errorf("the job has the worker %q after %d reports, want w1 and none", worker, reports.calls.Load())
		}
		if n.Beat(t, c); reports.calls.Load() != 1 {
			t.Errorf("a heartbeat counts as %d reports", reports.calls.Load())
		}
	})
}

func TestDurableLeasesOfManyPollsHaveTheirOwnWorkers(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		h := newSpace(t)
		n := h.gateway("a")
		const workers = store.MaxLessees + 4 // the last ones need a report
		var polls sync.WaitGroup
		defer polls.Wait()
		for i := range workers {
			polls.Go(func() {
				name := fmt.Sprint("w", i)
				c := n.Lease(t, func(r *pull.Request) { r.Worker, r.Durable = name, true })[0]
				last, _, err := store.Of(h.client).LastReports(t.Context(), c.Queue, []string{c.ID})
				if r := last[c.ID]; r.Worker != name || r.Terms == nil {
					t.Errorf("the lease of %s is stored as %+v: %v", name, r, err)
				}
			})
		}
		eventually(t, patience, "all polls are open", func() bool { return n.Current().pulls.board.Len() == workers })
		for _, r := range h.client.EnqueueMany(t.Context(), slices.Repeat([]queue.Request{{Kind: "thumb"}}, workers)) {
			testkit.Check(t, r.Err)
		}
	})
}

func TestALeaseLeavesNoOutputForAJobThatKeepsOnlyItsID(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		h := newSpace(t)
		n := h.gateway("a")
		testkit.Must(h.client.Enqueue(t.Context(), queue.Request{Kind: "thumb", JobOptions: queue.JobOptions{ID: "order-7"}}))
		ack := n.Settle(t, n.Lease(t, testpull.DurablePoll("", time.Hour))[0], nil)
		keys := store.Of(h.client).Keys
		if left := h.rdb.Exists(t.Context(), keys.Of("default", "progress"), keys.Of("default", "lines")).Val(); ack != store.AckSettled || left > 0 {
			t.Errorf("the answer is %c, and %d keys of output are left", ack, left)
		}
	})
}
