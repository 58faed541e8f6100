package session

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/features/pull"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/breakerstore"
	"github.com/kelpiehq/kelpie/internal/testkit/virtual"
	"github.com/kelpiehq/kelpie/queue"
)

func TestPullAJobWithOneAttemptReturnsIfNoWorkerBeganIt(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		h := newSpace(t)
		n := h.gateway("a")
		id := h.enqueue("thumb", "1", queue.JobOptions{MaxAttempts: 1})
		n.Current().endLease(pull.LeaseOf(n.Lease(t, nil)[0]), errUndelivered)
		if _, err := n.Leases().Settle(t.Context(), []pull.Settlement{{Lease: pull.LeaseOf(n.Lease(t, nil)[0]), Release: true}}); err != nil {
			t.Fatal(err)
		}
		if r := h.job(id); r.State != queue.Waiting || r.Attempts != 0 {
			t.Errorf("%+v, want it waiting with its attempt", r)
		}
	})
}

func TestPullAnOutageOfRedisIsNoSilenceOfTheWorker(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		h, server := newOwnSpace(t)
		n := h.gateway("a")
		id := h.enqueue("thumb", "1", queue.JobOptions{MaxAttempts: 1})
		const silence = 4 * time.Second
		began := time.Now()
		n.Lease(t, func(r *pull.Request) { r.Silence = silence })
		server.Pause()
		inTime := time.Since(began) < silence
		eventually(t, patience, "a heartbeat fails", func() bool { return n.Current().pulls.outage.Load() > 0 })
		failed := n.Current().born.Add(time.Duration(n.Current().pulls.outage.Load()))
		server.Resume()
		eventually(t, patience, "the worker is given up", func() bool { return h.job(id).State == queue.Dead })
		if after := time.Since(failed); inTime && after < silence {
			t.Errorf("the worker was given up %v after the outage, want %v", after, silence)
		}
	})
}

func TestPullAQueueIsRetiredOnlyWithoutWork(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		h := newSpace(t)
		n := h.gateway("a")
		h.enqueue("thumb", "1")
		c, s, later := n.Lease(t, nil)[0], n.Current(), time.Now().Add(time.Hour)
		p := s.allFetchers()[0].puller.Load()
		if p.retire(later) {
			t.Fatal("it was retired with a lease")
		}
		n.Settle(t, c, nil)
		eventually(t, patience, "it is retired", func() bool { return !p.retire(time.Now()) && p.retire(later) })
		if len(s.allFetchers()) > 0 {
			t.Error("its fetcher still counts")
		}
		s.pulls.all.Store(&[]*fetcher{p.fetcher}) // only watch stops its loop, so the drain must
	})
}

func TestPullALateStartGetsItsTimeAndALateFailureIsATimeout(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		h := newSpace(t)
		n := h.gateway("a")
		id := h.enqueue("thumb", "1", queue.JobOptions{Timeout: time.Millisecond, MaxAttempts: 1})
		c := n.Lease(t, nil)[0]
		if a := n.Current().attemptOf(pull.LeaseOf(c)); a != nil && a.ends.Sub(a.began) != c.Timeout+pull.LateStart {
			t.Errorf("the node waits %v for the result", a.ends.Sub(a.began))
		}
		<-time.After(c.Timeout)
		n.Settle(t, c, errors.New("the handler was too slow"))
		eventually(t, patience, "it is dead", func() bool { return h.job(id).State == queue.Dead })
		if f := h.job(id).Errors[0]; f.Reason != queue.ReasonTimeout {
			t.Errorf("failure %+v", f)
		}
	})
}

// A worker counts for breakers only for a short time after it was noted, and a poll can last longer.
func TestPullAnOpenPollKeepsItsWorkerKnown(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		h := newSpace(t)
		n := h.gateway("a")
		go func() {
			_, _ = n.Leases().Lease(t.Context(), pull.Request{Queues: []string{"default"}, Kinds: []string{"raw"}, Max: 1, Wait: time.Hour, Worker: "w1"})
		}()
		eventually(t, patience, "the poll is open", func() bool { return n.Current().pulls.board.Len() == 1 })
		var notes workerNotes
		notes.addPoll("w1", []string{"raw"})
		notes.addPoll("gone", []string{"raw"})
		notes.takeKinds()
		p, err := n.Current().pullerOf("default")
		if err != nil {
			t.Fatal(err)
		}
		notes.addPresent(p.polls.Workers(), nil)
		if got := notes.takeKinds(); len(got) != 1 || got[breakerstore.WorkerKind{Worker: "w1", Kind: "raw"}].IsZero() {
			t.Errorf("noted %v, want only w1", got)
		}
	})
}

func TestTheKindsOfAWorkerAreNotedAgainAfterAFailedWrite(t *testing.T) {
	t.Parallel()
	s := store.Of(newSpace(t).client)
	p := &puller{fetcher: &fetcher{queue: "default"}}
	p.notes.heldAt = time.Now()
	failing, cancel := context.WithCancel(t.Context())
	cancel()
	for _, ctx := range []context.Context{failing, t.Context()} {
		p.notes.addPoll("w1", []string{"raw"})
		p.storePolls(ctx, s)
	}
	if got, err := breakerstore.Of(s).WorkersOfKind(t.Context(), "default", "raw"); len(got) != 1 {
		t.Errorf("Redis lists %v (%v), want w1", got, err)
	}
}
