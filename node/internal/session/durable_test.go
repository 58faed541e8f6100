package session

import (
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/chaos/redisserver"
	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/pull"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/internal/testkit/virtual"
	"github.com/kelpiehq/kelpie/queue"
)

func (s *started) awaitTakeover(t *testing.T, c *queue.Claim) {
	t.Helper()
	eventually(t, patience, "the lease is taken over", func() bool {
		_, taken := s.Current().pulls.taken.Load(claimOf(c))
		return taken
	})
}

func TestDurableLeasesWorkWithoutTheirNode(t *testing.T) {
	t.Parallel()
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
	if _, err := b.Leases().Heartbeat(t.Context(), []pull.Heartbeat{{Lease: pull.LeaseOf(kept), Progress: &store.Progress{Text: "page;4;5;6"}}}); err != nil {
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
}

func TestDurableLeasesOutliveALostSession(t *testing.T) {
	t.Parallel()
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
	testkit.Slow(t)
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
