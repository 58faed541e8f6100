package session

import (
	"context"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/store/sweepstore"
	"github.com/kelpiehq/kelpie/internal/testkit/virtual"
	"github.com/kelpiehq/kelpie/queue"
)

func TestTrustCountsFromTheStartOfTheLastAnsweredBeat(t *testing.T) {
	t.Parallel()
	start := time.Now()
	at := func(s float64) time.Time { return start.Add(time.Duration(s * float64(time.Second))) }
	tests := map[string]struct {
		events      func(*leaseTracker)
		now         float64
		age, silent time.Duration
	}{
		"an answer counts from before its call":             {func(tr *leaseTracker) { tr.extend(at(1)) }, 4, 3 * time.Second, 3 * time.Second},
		"a later answer counts anew":                        {func(tr *leaseTracker) { tr.extend(at(1)); tr.extend(at(3)) }, 4, time.Second, time.Second},
		"while all peers lost Redis nothing is lost":        {func(tr *leaseTracker) { tr.extend(at(1)); tr.extendByPeers(at(60), time.Hour) }, 60, 0, 59 * time.Second},
		"it counts again from when a first peer is back":    {func(tr *leaseTracker) { tr.extend(at(1)); tr.extendByPeers(at(60), time.Hour) }, 65, 5 * time.Second, 64 * time.Second},
		"an answer after the excuse counts from itself":     {func(tr *leaseTracker) { tr.extend(at(0)); tr.extendByPeers(at(60), time.Hour); tr.extend(at(61)) }, 62, time.Second, time.Second},
		"an excuse that comes in doubt is too late":         {func(tr *leaseTracker) { tr.extend(at(1)); tr.extendByPeers(at(60), 10*time.Second) }, 60, 59 * time.Second, 59 * time.Second},
		"an answer from before the excuse does not undo it": {func(tr *leaseTracker) { tr.extend(at(0)); tr.extendByPeers(at(60), time.Hour); tr.extend(at(59)) }, 62, 2 * time.Second, 3 * time.Second},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			var tr leaseTracker
			tt.events(&tr)
			if got := tr.age(at(tt.now)); got != tt.age {
				t.Errorf("age %v, want %v", got, tt.age)
			}
			if got := tr.silentFor(at(tt.now)); got != tt.silent {
				t.Errorf("silent for %v, want %v", got, tt.silent)
			}
		})
	}
}

func TestTheQuickestCallTellsTheWay(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		took []time.Duration
		far  bool
	}{
		"one that nobody has measured is not far": {nil, false},
		"calls that all take long are a long way": {[]time.Duration{2 * time.Millisecond, remoteFrom}, true},
		"a quick one among slow ones shows that Redis was busy": {
			[]time.Duration{time.Second, 300 * time.Microsecond, 2 * time.Millisecond}, false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var w rttTracker
			for _, d := range c.took {
				w.observe(d)
			}
			if w.isRemote() != c.far {
				t.Errorf("far is %v after %v", w.isRemote(), c.took)
			}
		})
	}
}

// A lock may expire just before its dead holder is silent long enough to be
// condemned. Then nobody is left to condemn for it, and a candidate that waited
// for its own next try would add a second to the recovery.
func TestBeatThatShowsTheLockFreeMakesTheCandidateTryAtOnce(t *testing.T) {
	t.Parallel()
	h := newSpace(t)
	s := h.lone()
	tries := 0
	s.onLockFree = func() { tries++ }
	lock := h.prefix + ":{cluster}:sweeper"
	h.rdb.Set(context.Background(), lock, "0123456789012345678901other-1", time.Minute)
	if err := s.sendHeartbeat(); err != nil || tries != 0 {
		t.Errorf("held by another: %d tries, %v", tries, err)
	}
	h.rdb.Del(context.Background(), lock)
	if err := s.sendHeartbeat(); err != nil || tries != 1 {
		t.Errorf("free: %d tries, %v; want one", tries, err)
	}
}

func TestDoubtBeginsAfterTwoThirdsOfTheLeaseAndEndsWithAnAnswer(t *testing.T) {
	redistest.NotOnCluster(t, "there each queue has its own lease")
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		h := newSpace(t)
		s := h.lone()
		start := time.Now()
		s.lease.extend(start)
		for _, step := range []struct {
			after    time.Duration
			answered bool
			claiming bool
		}{
			{9 * time.Second, false, true},
			{10*time.Second + time.Millisecond, false, false},
			{60 * time.Second, false, false},
			{61 * time.Second, true, true},
			{70 * time.Second, false, true},
			{72 * time.Second, false, false},
		} {
			now := start.Add(step.after)
			if step.answered {
				s.lease.extend(now)
			}
			s.checkLease(now)
			if s.mayClaim() != step.claiming {
				t.Errorf("after %v: claiming %v, want %v", step.after, s.mayClaim(), step.claiming)
			}
		}
	})
}

func TestAnUncertainLeaseSparesAJobWithOneAttempt(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		h := newSpace(t)
		s, now := h.lone(), time.Now()
		running := map[int]*attempt{}
		for _, allowed := range []int{1, 2} {
			running[allowed] = newAttempt(t.Context(), &jobrun.Claim{Info: queue.Info{MaxAttempts: allowed, Timeout: time.Hour}}, nil, now)
			s.fetchers[0].jobs.attempts.add(running[allowed], now)
		}
		s.lease.extend(now)
		s.checkLease(now.Add(time.Minute))
		if running[1].cause() != nil || running[2].cause() != queue.ErrSessionLost {
			t.Errorf("cause with one attempt: %v, with two: %v; want only the second cancelled", running[1].cause(), running[2].cause())
		}
	})
}

// Nodes that start together on a busy machine have no quick beat for seconds. taken
// for a long way that halved all batches: three processes drained a quarter less.
func TestExchangesTellTheWayToo(t *testing.T) {
	t.Parallel()
	h := newSpace(t)
	n := h.start(h.runner("n1", 10, func(context.Context, *jobrun.Claim) error { return nil }))
	s := n.Current()
	s.rtt.shortest.Store(int64(time.Hour)) // no quick beat so far
	var jobs int64
	eventually(t, patience, "an exchange was timed", func() bool {
		h.enqueue("work", "")
		jobs++
		eventually(t, patience, "the job ran", func() bool { return h.totals().Completed == jobs })
		return s.rtt.shortest.Load() < int64(time.Hour)
	})
}

// The node is cut off from Redis, and the others lose it for a moment after each 6 s.
func TestStallsOfTheOthersDoNotExtendALeaseForEver(t *testing.T) {
	t.Parallel()
	const limit = 10 * time.Second
	var tr leaseTracker
	began := time.Now()
	tr.extend(began)
	for i := range 6 {
		tr.extendByPeers(began.Add(time.Duration(i)*6*time.Second), limit)
	}
	if age := tr.age(began.Add(sweepstore.SilentLeases * limit)); age <= limit {
		t.Errorf("age %v: the handlers would still run when the sweeper gives their jobs away", age)
	}
}
