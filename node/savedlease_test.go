package node

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/pull"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/node/command"
	"github.com/kelpiehq/kelpie/queue"
)

// savePage saves a new value of a leased job behind the back of its node.
func (h *testCluster) savePage(c *queue.Claim) {
	h.t.Helper()
	if isNew, _, err := h.client.Store().Save(h.t.Context(), c.Queue, c.ID, c.Token(), 1, "page", []byte("1")); !isNew {
		h.t.Fatalf("not saved: %v", err)
	}
}

func TestPullNoResultUndoesTheResetOfCrashes(t *testing.T) {
	t.Parallel()
	settle := func(s pull.Settlement) func(*started, *queue.Claim) {
		return func(n *started, c *queue.Claim) {
			s.Lease = pull.LeaseOf(c)
			testkit.Must(n.leases.Settle(context.Background(), []pull.Settlement{s}))
		}
	}
	for name, tt := range map[string]struct {
		end    func(*started, *queue.Claim)
		stalls int
	}{
		"a failure":       {settle(pull.Settlement{Err: errors.New("no")}), 0},
		"a crash":         {settle(pull.Settlement{Crash: errors.New("no")}), 1},
		"an interruption": {settle(pull.Settlement{Release: true, Interrupted: true}), 0},
		"a time-out":      {func(n *started, c *queue.Claim) { n.session.Load().endLease(pull.LeaseOf(c), queue.ErrTimeout) }, 0},
		"a stop":          {func(n *started, _ *queue.Claim) { _ = n.stop() }, 0},
		"a stop that does not wait for Redis": {func(n *started, _ *queue.Claim) {
			for _, f := range n.session.Load().allFetchers() {
				f.jobs.releaseAll()
			}
		}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			h := newTestCluster(t)
			n := h.gateway("a")
			id := h.crashed(n, "default", 1)
			c := n.lease(t, nil)[0]
			h.savePage(c)
			tt.end(n, c)
			eventually(t, patience, "the attempt ends", func() bool { return h.job(id).State != queue.Active })
			if r := h.job(id); r.Stalls != tt.stalls {
				t.Errorf("%d crashes, want %d: %+v", r.Stalls, tt.stalls, r)
			}
		})
	}
}

func TestAnInterruptionNamesTheNodeThatLeasedTheJob(t *testing.T) {
	t.Parallel()
	h := newTestCluster(t)
	a, b := h.gateway("vm-a"), h.gateway("vm-b")
	id := h.enqueue("thumb", "1")
	lease := pull.LeaseOf(a.lease(t, nil)[0])
	testkit.Must(b.leases.Settle(t.Context(), []pull.Settlement{{Lease: lease, Release: true, Interrupted: true}}))
	if got := h.job(id).Interruptions; len(got) != 1 || got[0].Node != "vm-a" {
		t.Errorf("got %+v, want one on vm-a", got)
	}
}

func TestDurableLeasesKeepTheResetOfCrashesAfterATakeover(t *testing.T) {
	t.Parallel()
	h := newTestCluster(t)
	n := h.gateway("a")
	id := h.crashed(n, "default", 2)
	c := h.orphan("gone-1", "default", time.Millisecond)
	s := n.session.Load()
	last, now, err := h.client.Store().LastReports(t.Context(), "default", []string{id})
	testkit.Check(t, err)
	h.savePage(c)
	result, _ := s.checkTaken(t.Context(), &takenLease{last[id], c, func() bool { return false }}, last[id], now.Add(time.Second), time.Hour, ever)
	s.endTaken(t.Context(), "default", []*store.Result{result})
	if r := h.job(id); r.State != queue.Waiting || r.Stalls != 1 {
		t.Errorf("%+v, want it waiting after one crash", r)
	}
}

func TestAProgramMovesAtItsNextSaveWhenItsNodeDrains(t *testing.T) {
	t.Parallel()
	h, dir := newTestCluster(t), t.TempDir()
	program := testkit.Must(command.New(command.Options{Program: "sh", Dir: dir, Args: []string{"-c", `
		grep page "$KELPIE_SAVED" >"$KELPIE_RESULT" && exit
		touch started; until [ -e drains ]; do sleep 0.01; done
		echo '{"save":{"page":18}}' >"$KELPIE_PROGRESS"; exec sleep 1000`}}))
	serve := func(n *Node) { Handle(n, command.Kind("export"), program.Run) }
	a := h.start(h.config("a"), serve)
	id := h.enqueue("export", "1", queue.JobOptions{Await: true})
	eventually(t, patience, "the program runs", func() bool { _, err := os.Stat(filepath.Join(dir, "started")); return err == nil })
	testkit.Check(t, h.client.DrainNodes(t.Context(), a.session.Load().id))
	eventually(t, patience, "the node drains", a.session.Load().draining)
	testkit.Check(t, os.WriteFile(filepath.Join(dir, "drains"), nil, 0o600))
	eventually(t, patience, "the job is released", func() bool { return h.job(id).State == queue.Waiting })
	if r := h.job(id); r.ErrorCount > 0 || r.Attempts > 0 || len(r.Interruptions) != 1 {
		t.Errorf("%+v, want an interruption and no error", r)
	}
	h.start(h.config("b"), serve)
	eventually(t, patience, "the job completes", func() bool { return h.job(id).State == queue.Completed })
	if got := string(h.job(id).Result); got != "{\"page\":18}\n" {
		t.Errorf("the next attempt has found %q", got)
	}
}
