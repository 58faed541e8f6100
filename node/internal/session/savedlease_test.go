package session

import (
	"context"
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

// savePage saves a new value of a leased job behind the back of its node.
func (h *space) savePage(c *jobrun.Claim) {
	h.t.Helper()
	if isNew, _, err := store.Of(h.client).Save(h.t.Context(), c.Queue, c.ID, c.Token(), 1, "page", []byte("1")); !isNew {
		h.t.Fatalf("not saved: %v", err)
	}
}

func TestPullNoResultUndoesTheResetOfCrashes(t *testing.T) {
	t.Parallel()
	settle := func(s pull.Settlement) func(*started, *jobrun.Claim) {
		return func(n *started, c *jobrun.Claim) {
			s.Lease = pull.LeaseOf(c)
			testkit.Must(n.Leases().Settle(context.Background(), []pull.Settlement{s}))
		}
	}
	for name, tt := range map[string]struct {
		end    func(*started, *jobrun.Claim)
		stalls int
	}{
		"a failure":       {settle(pull.Settlement{Err: errors.New("no")}), 0},
		"a crash":         {settle(pull.Settlement{Crash: errors.New("no")}), 1},
		"an interruption": {settle(pull.Settlement{Release: true, Interrupted: true}), 0},
		"a time-out":      {func(n *started, c *jobrun.Claim) { n.Current().endLease(pull.LeaseOf(c), queue.ErrTimeout) }, 0},
		"a stop":          {func(n *started, _ *jobrun.Claim) { _ = n.stop() }, 0},
		"a stop that does not wait for Redis": {func(n *started, _ *jobrun.Claim) {
			for _, f := range n.Current().allFetchers() {
				f.jobs.releaseAll()
			}
		}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			h := newSpace(t)
			n := h.gateway("a")
			id := h.Crashed(n.Gateway, "default", 1)
			c := n.Lease(t, nil)[0]
			h.savePage(c)
			tt.end(n, c)
			eventually(t, patience, "the attempt ends", func() bool { return h.job(id).State != queue.Active })
			if r := h.job(id); r.Stalls != tt.stalls {
				t.Errorf("%d crashes, want %d: %+v", r.Stalls, tt.stalls, r)
			}
		})
	}
}

func TestDurableLeasesKeepTheResetOfCrashesAfterATakeover(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		h := newSpace(t)
		n := h.gateway("a")
		id := h.Crashed(n.Gateway, "default", 2)
		c := h.Orphan("gone-1", "default", time.Millisecond)
		s := n.Current()
		last, now, err := store.Of(h.client).LastReports(t.Context(), "default", []string{id})
		testkit.Check(t, err)
		h.savePage(c)
		result, _ := s.checkTaken(t.Context(), &takenLease{Reported: last[id], claim: c, uptime: new(uptime), shared: func() bool { return false }}, last[id], now.Add(time.Second), time.Hour, ever)
		s.endTaken(t.Context(), "default", []*jobrun.Result{result})
		if r := h.job(id); r.State != queue.Waiting || r.Stalls != 1 {
			t.Errorf("%+v, want it waiting after one crash", r)
		}
	})
}
