package node

import (
	"slices"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/features/pull"
	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/breakerstore"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/internal/testkit/testpull"
	"github.com/kelpiehq/kelpie/internal/testkit/virtual"
	"github.com/kelpiehq/kelpie/queue"
)

func TestPullAWorkerHoldsOneSuspectOverAllQueuesAndNodes(t *testing.T) {
	testkit.Gate(t)
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		h, server := newOwnTestCluster(t)
		a, b := h.gateway("a"), h.gateway("b")
		ids := []string{h.Crashed(a.Gateway, "q0", 2), h.Crashed(a.Gateway, "q1", 2), h.Crashed(a.Gateway, "q2", 2)}
		fresh := h.enqueue("thumb", "1", queue.JobOptions{Queue: "q1"})
		wantNone := func(n *started, name string, change func(*pull.Request)) {
			t.Helper()
			if got := n.Lease(t, func(r *pull.Request) {
				testpull.PollOf("w", name, time.Hour)(r)
				r.Wait = 100 * time.Millisecond
				change(r)
			}); len(got) > 0 {
				t.Fatalf("the worker got %+v", got[0].Info)
			}
		}
		wantOnly := func(n *started, worker, name, id string) *jobrun.Claim {
			t.Helper()
			got := n.Lease(t, testpull.PollOf(worker, name, time.Hour))
			if len(got) != 1 || got[0].ID != id {
				t.Fatalf("%s got %d jobs, first %s, want only %s", worker, len(got), got[0].ID, id)
			}
			return got[0]
		}
		wantNone(a, "q0", func(r *pull.Request) { r.NoSuspects = true })
		server.Config("maxmemory", "1")
		first := wantOnly(a, "w", "q0", ids[0])
		wantOnly(b, "w", "q1", fresh)
		wantNone(a, "q1", func(*pull.Request) {})
		wantNone(b, "q2", func(*pull.Request) {})
		wantOnly(b, "other", "q2", ids[2])
		b.Settle(t, first, nil)
		wantOnly(b, "w", "q1", ids[1])
	})
}

// The job beside the suspect may be the cause, also if it has never been in a crash.
func TestPullASuspectIsNotBlamedBesideAnotherJob(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		h := newTestCluster(t)
		n := h.gateway("a")
		suspect := h.Crashed(n.Gateway, "q0", 2)
		h.enqueue("thumb", "1", queue.JobOptions{Queue: "q1", Timeout: time.Hour})
		n.Lease(t, testpull.PollOf("w", "q1", time.Hour))
		for crash := 3; crash < 8; crash++ {
			if r := h.Crash(n.Gateway, "w", "q0", suspect, crash); r.Attempts != 0 || r.State == queue.Dead {
				t.Fatalf("after crash %d it is %s with %d attempts spent, want none", crash, r.State, r.Attempts)
			}
			if _, err := h.client.Reschedule(t.Context(), "q0", suspect, 0, time.Time{}); err != nil {
				t.Fatal(err)
			}
		}
		if r := h.Crash(n.Gateway, "w", "q0", suspect, 8); r.State != queue.Dead {
			t.Errorf("it is %s after five more crashes than it has attempts", r.State)
		}
	})
}

func TestPullASuspectThatCrashesAloneIsDead(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		h := newTestCluster(t)
		n := h.gateway("a")
		suspect := h.Crashed(n.Gateway, "q0", 2)
		h.enqueue("thumb", "1", queue.JobOptions{Queue: "q1"})
		n.Lease(t, testpull.PollOf("another worker", "q1", time.Hour))
		if r := h.Crash(n.Gateway, "w", "q0", suspect, 3); r.State != queue.Dead {
			t.Errorf("it is %s with %d attempts spent", r.State, r.Attempts)
		}
	})
}

// One worker polls again and again, at two nodes, while its first job runs.
func TestPullEachLeaseOfAWorkerHasItsOwnFate(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		h := newTestCluster(t)
		a, b := h.gateway("a"), h.gateway("b")
		next := func(n *started, o queue.JobOptions, silence time.Duration) *jobrun.Claim {
			h.enqueue("thumb", "1", o)
			return n.Lease(t, testpull.PollOf("w", "default", silence))[0]
		}
		first := next(a, queue.JobOptions{}, time.Hour)

		silent := next(a, queue.JobOptions{}, 20*time.Millisecond)
		again := b.Lease(t, testpull.PollOf("w", "default", time.Hour))[0] // the open poll does not keep the lease
		if again.ID != silent.ID || again.Fence <= silent.Fence || again.Attempt != 1 {
			t.Fatalf("%+v, want the silent job with a higher fence", again.Info)
		}
		cancelled := next(b, queue.JobOptions{}, time.Hour)
		if _, err := h.client.Cancel(t.Context(), "default", cancelled.ID); err != nil {
			t.Fatal(err)
		}
		late := next(a, queue.JobOptions{Timeout: 20 * time.Millisecond, MaxAttempts: 1}, time.Hour)
		eventually(t, patience, "the attempt times out", func() bool { return h.job(late.ID).State == queue.Dead })

		var beats []pull.Heartbeat
		for _, c := range []*jobrun.Claim{first, silent, again, cancelled, late} {
			beats = append(beats, pull.Heartbeat{Lease: pull.LeaseOf(c)})
		}
		if acks, err := b.sessions.Leases().Heartbeat(t.Context(), beats); string(acks) != "OSOXS" {
			t.Errorf("heartbeats got %s, %v; want OSOXS", acks, err)
		}
		if got := []store.Ack{a.Settle(t, silent, nil), a.Settle(t, cancelled, nil)}; string(got) != "SX" {
			t.Errorf("results got %s, want SX", got)
		}

		if err := h.client.Limit(t.Context(), "default", 2); err != nil {
			t.Fatal(err)
		}
		h.enqueue("thumb", "1")
		if got := a.Lease(t, func(r *pull.Request) { r.Worker, r.Wait = "w", 0 }); len(got) > 0 {
			t.Error("a further poll got a job beyond the limit of the queue")
		}
		if err := b.stop(); err != nil {
			t.Fatal(err)
		}
		if got := []store.Ack{a.Settle(t, again, nil), a.Settle(t, first, nil)}; string(got) != "SO" || h.job(again.ID).Attempts > 0 {
			t.Errorf("after the stop of one node results got %s, want SO and no attempt spent", got)
		}
	})
}

func TestPullWorkersAreShownWithTheirJobs(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		h := newTestCluster(t)
		a, b := h.gateway("a"), h.gateway("b")
		const name = "web 1:4711;ü"
		b.Lease(t, func(r *pull.Request) { r.Worker, r.Wait = "idle", 0 })
		id := h.enqueue("thumb", "1")
		c := a.Lease(t, testpull.PollOf(name, "default", time.Hour))[0]
		eventually(t, patience, "the job names its worker", func() bool { return h.job(id).Worker == name })
		if _, err := b.sessions.Leases().Heartbeat(t.Context(), []pull.Heartbeat{{Lease: pull.LeaseOf(c), Progress: &jobdata.Progress{Percent: 40, Text: "page 4"}}}); err != nil {
			t.Fatal(err)
		}
		b.Beat(t, c)
		listed, _, err := h.client.JobPage(t.Context(), "default", queue.Filter{}, "", queue.Active)
		if r := h.job(id); err != nil || len(listed) != 1 || listed[0].Worker != name || r.Worker != name || r.Progress.Text != "page 4" {
			t.Errorf("after heartbeats: %+v, listed as %+v, %v", r, listed, err)
		}
		shows := func(jobs int) func() bool {
			return func() bool {
				got, _ := breakerstore.Of(h.client).Workers(t.Context(), "default")
				return slices.EqualFunc(got, []breakerstore.Worker{{Name: "idle"}, {Name: name, Jobs: jobs}}, func(got, want breakerstore.Worker) bool {
					return got.Name == want.Name && got.Jobs == want.Jobs && time.Since(got.LastCall).Abs() < time.Hour
				})
			}
		}
		eventually(t, patience, "the queue lists both workers", shows(1))
		eventually(t, patience, "the node counts the lease", func() bool { return h.told("a").Leased == 1 })
		b.Settle(t, c, queue.Snooze(time.Hour))
		eventually(t, patience, "the worker has no job", shows(0))
		if r := h.job(id); r.Worker != "" {
			t.Errorf("the delayed job names the worker %s", r.Worker)
		}
	})
}
