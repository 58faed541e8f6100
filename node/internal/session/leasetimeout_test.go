package session

import (
	"errors"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/features/pull"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/internal/testkit/virtual"
	"github.com/kelpiehq/kelpie/queue"
)

func TestATimeoutWaitsOneLeaseAfterAnOutage(t *testing.T) {
	t.Parallel()
	const timeout, lease = 5 * time.Second, 10 * time.Second
	for name, tt := range map[string]struct {
		takenOver    bool
		from, outage time.Duration
	}{
		"the timeout falls in the outage": {false, 0, 12 * time.Second},
		"no heartbeat has failed yet":     {false, timeout + 700*time.Millisecond, 4 * time.Second},
		"the outage lasts many leases":    {false, 0, 122 * time.Second},
		"the same after a takeover":       {true, 0, 122 * time.Second},
		"the leases were taken over":      {true, 0, 12 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			virtual.Only(t, func(t *testing.T) {
				h, server := newOwnSpace(t)
				n, o := h.gateway("a"), queue.JobOptions{Timeout: timeout, MaxAttempts: 1}
				next := func() *jobrun.Claim { return h.leaseAt(n, tt.takenOver, lease, o) }
				done, failed, hung := next(), next(), next()
				if tt.takenOver {
					h.EndSession("gone-1")
					n.awaitTakeover(t, hung)
				}
				pass(tt.from)
				server.Pause()
				pass(tt.outage)
				server.Resume()
				pass(lease / 2)
				if got := []store.Ack{n.Settle(t, done, nil), n.Settle(t, failed, errors.New("no")), n.Beat(t, hung)}; string(got) != "OOO" {
					t.Fatalf("answers %s, want OOO", got)
				}
				if f := h.job(failed.ID).Errors[0]; f.Reason == queue.ReasonTimeout {
					t.Errorf("the delayed failure is a timeout: %+v", f)
				}
				pass(lease/2 + time.Second)
				if r := h.job(hung.ID); r.State != queue.Dead || r.Errors[0].Reason != queue.ReasonTimeout {
					t.Errorf("the job without a result is %s: %+v", r.State, r.Errors)
				}
			})
		})
	}
}

func TestATimeoutIgnoresAnOutageBeforeItsLease(t *testing.T) {
	t.Parallel()
	virtual.Only(t, func(t *testing.T) {
		h, server := newOwnSpace(t)
		n := h.gateway("a")
		server.Pause()
		pass(3 * time.Second)
		server.Resume()
		pass(healed)
		c := h.LeaseDurable(n.Gateway, time.Hour, queue.JobOptions{Timeout: time.Second, MaxAttempts: 1})
		pass(c.Timeout + pull.LateStart + 100*time.Millisecond)
		if r := h.job(c.ID); r.State != queue.Dead {
			t.Errorf("the job is %s", r.State)
		}
	})
}

func TestANewValueAfterHalfTimeStartsTheTimeoutOfALeaseAgain(t *testing.T) {
	t.Parallel()
	const timeout = 20 * time.Second
	for _, holder := range []string{"a", "b", "gone-1"} {
		t.Run(holder, func(t *testing.T) {
			t.Parallel()
			virtual.Only(t, func(t *testing.T) {
				h := newSpace(t)
				nodes, o := map[string]*started{"a": h.gateway("a")}, queue.JobOptions{Timeout: timeout, Backoff: queue.Backoff{Base: time.Hour}}
				var c *jobrun.Claim
				if holder == "gone-1" {
					h.enqueue("thumb", "1", o)
					c = h.Orphan(holder, queue.DefaultQueue, time.Hour)
					h.EndSession(holder)
				} else {
					nodes["b"] = h.gateway("b")
					c = h.LeaseDurable(nodes[holder].Gateway, time.Hour, o)
				}
				service, number := nodes["a"].Leases(), int64(0)
				save := func(after time.Duration, value string) (deadline time.Time) {
					pass(after)
					number++
					isNew, ack, err := service.Save(t.Context(), pull.LeaseOf(c), number, "page", []byte(value))
					if err != nil || ack != store.AckSettled {
						t.Fatalf("save %d: %c, %v", number, ack, err)
					}
					if isNew {
						deadline = testkit.Must(service.Deadline(t.Context(), pull.LeaseOf(c)))
					}
					return deadline
				}
				if deadline := save(9*time.Second, "1"); !deadline.IsZero() {
					t.Errorf("an early save has the deadline %v", deadline)
				}
				if left := time.Until(save(6*time.Second, "2")); left.Round(time.Second) != timeout {
					t.Errorf("a late save leaves %v", left)
				}
				save(time.Second, "2")
				save(18*time.Second, "2") // an old value gives no more time
				pass(4*time.Second + 500*time.Millisecond)
				if r := h.job(c.ID); r.State != queue.Delayed || r.Errors[0].Reason != queue.ReasonTimeout {
					t.Errorf("after the extra time the job is %s: %+v", r.State, r.Errors)
				}
			})
		})
	}
}

func TestASaveWithoutRenewalKeepsItsValueAndGivesNoTime(t *testing.T) {
	t.Parallel()
	for name, savesEarly := range map[string]bool{"it is the first save": false, "it follows an early save": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			virtual.Only(t, func(t *testing.T) {
				h := newSpace(t)
				service, o := h.gateway("a").Leases(), queue.JobOptions{Timeout: 20 * time.Second, Backoff: queue.Backoff{Base: time.Hour}}
				c := h.LeaseDurable(h.gateway("b").Gateway, time.Hour, o)
				if savesEarly {
					_, _, err := service.Save(t.Context(), pull.LeaseOf(c), 1, "page", []byte("1"))
					testkit.Check(t, err)
				}
				pass(15 * time.Second)
				_, _, err := service.SaveWithoutRenewal(t.Context(), pull.LeaseOf(c), 2, "page", []byte("2"))
				testkit.Check(t, err)
				pass(7*time.Second + 500*time.Millisecond)
				if r := h.job(c.ID); r.State != queue.Delayed || r.Errors[0].Reason != queue.ReasonTimeout {
					t.Fatalf("after its timeout the job is %s: %+v", r.State, r.Errors)
				}
				if values := h.job(c.ID).Saved.Values; string(values["page"]) != "2" {
					t.Errorf("the job has the values %s", values)
				}
			})
		})
	}
}

// Redis stalls for 2.5 s after each 6 s, so it never works for a whole lease in one piece.
func TestLeasesEndHoweverOftenRedisStalls(t *testing.T) {
	t.Parallel()
	const lease = 10 * time.Second
	for _, holder := range []string{"a", "gone-1"} {
		t.Run(holder, func(t *testing.T) {
			t.Parallel()
			virtual.Only(t, func(t *testing.T) {
				h, server := newOwnSpace(t)
				n := h.gateway("a")
				next := func(timeout time.Duration) *jobrun.Claim {
					return h.leaseAt(n, holder != "a", lease, queue.JobOptions{Timeout: timeout, MaxAttempts: 1})
				}
				hung, silent, healthy := next(5*time.Second), next(time.Hour), next(time.Hour)
				if holder != "a" {
					h.EndSession(holder)
					n.awaitTakeover(t, healthy)
				}
				began := time.Now()
				for round := range 12 {
					server.Pause()
					pass(2500 * time.Millisecond)
					server.Resume()
					pass(6 * time.Second)
					n.Beat(t, hung)
					if round%3 == 0 { // its other heartbeats meet the stalls
						n.Beat(t, healthy)
					}
				}
				// At least 4 s of each round count as uptime. So three leases take 8 rounds, and a node looks once a lease.
				within := map[*jobrun.Claim]time.Duration{hung: time.Minute, silent: 8*8500*time.Millisecond + 2*lease}
				for c, reason := range map[*jobrun.Claim]string{hung: queue.ReasonTimeout, silent: queue.ReasonStalled} {
					r := h.job(c.ID)
					if r.State != queue.Dead || r.Errors[0].Reason != reason || r.Errors[0].At.Sub(began) > within[c] {
						t.Fatalf("want %s within %v of %v; the job is %s: %+v", reason, within[c], began, r.State, r.Errors)
					}
					t.Logf("%s after %v", reason, r.Errors[0].At.Sub(began))
				}
				if ack := n.Settle(t, healthy, nil); ack != store.AckSettled {
					t.Errorf("the result of the healthy worker got %c", ack)
				}
			})
		})
	}
}

func TestAJobTimesOutIfRedisStallsMostOfTheTime(t *testing.T) {
	t.Parallel()
	virtual.Only(t, func(t *testing.T) {
		h, server := newOwnSpace(t)
		n := h.gateway("a")
		c := h.LeaseDurable(n.Gateway, 10*time.Second, queue.JobOptions{Timeout: 5 * time.Second, MaxAttempts: 1})
		for range 15 {
			server.Pause()
			pass(2500 * time.Millisecond)
			server.Resume()
			pass(1500 * time.Millisecond)
			n.Beat(t, c)
		}
		if r := h.job(c.ID); r.State != queue.Dead || r.Errors[0].Reason != queue.ReasonTimeout {
			t.Errorf("after a minute the job is %s: %+v", r.State, r.Errors)
		}
	})
}

// Such a Redis answers each read at once, but takes neither heartbeats nor results.
func TestAResultCountsAfterRedisHasRefusedWritesForLong(t *testing.T) {
	t.Parallel()
	virtual.Only(t, func(t *testing.T) {
		h, server := newOwnSpace(t)
		n := h.gateway("a")
		c := h.LeaseDurable(n.Gateway, 10*time.Second, queue.JobOptions{Timeout: 5 * time.Second, MaxAttempts: 1})
		server.Config("min-replicas-to-write", "1")
		pass(2 * time.Minute)
		server.Config("min-replicas-to-write", "0")
		pass(resendWithin)
		if ack := n.Settle(t, c, nil); ack != store.AckSettled {
			t.Errorf("the result got %c", ack)
		}
	})
}

// leaseAt leases a new job at n, or for a later takeover at the session gone-1.
func (h *space) leaseAt(n *started, takenOver bool, lease time.Duration, o queue.JobOptions) *jobrun.Claim {
	if !takenOver {
		return h.LeaseDurable(n.Gateway, lease, o)
	}
	h.enqueue("thumb", "1", o)
	pass(time.Millisecond) // orphan numbers its request by the clock
	return h.Orphan("gone-1", queue.DefaultQueue, lease)
}
