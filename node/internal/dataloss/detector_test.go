package dataloss

import (
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/rs/zerolog"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/node/internal/conns"
	"github.com/kelpiehq/kelpie/node/internal/loglimit"
)

func TestMain(m *testing.M) { redistest.Main(m) }

var noLog = new(zerolog.Nop())

// space is a Redis of one test.
type space struct {
	t *testing.T
	*conns.Set
}

func newSpace(t *testing.T) space {
	r := testkit.Must(conns.New(conns.Options{Address: redistest.Dedicated(t).URL(), Prefix: "kelpie", Log: *noLog, Limiter: loglimit.New()}))
	t.Cleanup(r.Close)
	return space{t, r}
}

// beat does with a detector what a heartbeat does.
func (s space) beat(d *Detector) {
	st, sent := store.Of(s.Control), time.Now()
	reply := testkit.Must(st.Mark(s.t.Context(), jobdata.SharedName, d.Marker(jobdata.SharedName)))
	d.Check(noLog, st, jobdata.SharedName, sent, reply)
	if reply.Lost {
		s.beat(d)
		return
	}
	d.Record(s.t.Context(), s.Set, testkit.Must(st.Now(s.t.Context())))
}

func (s space) loseAll() { testkit.Check(s.t, s.ControlClient.FlushAll(s.t.Context()).Err()) }

func (s space) losses() []store.Loss { return testkit.Must(store.Of(s.Control).Losses(s.t.Context())) }

func TestALossIsRecordedOnceForAllNodes(t *testing.T) {
	t.Parallel()
	s, a, b := newSpace(t), New("a"), New("b")
	for range 2 {
		s.beat(a)
		s.beat(b)
	}
	if got := s.losses(); len(got) != 0 {
		t.Fatalf("losses in a sound Redis: %+v", got)
	}
	s.loseAll()
	since := time.Now()
	s.beat(a)
	s.beat(b)
	if got := s.losses(); len(got) != 1 {
		t.Errorf("got %+v, want one loss", got)
	}
	for _, d := range []*Detector{a, b} {
		if d.confirmed[jobdata.SharedName].sent.Before(since) || len(d.unrecorded) > 0 {
			t.Error("a node has no new marker, or still has a loss to record")
		}
	}
}

func TestALossIsKeptUntilRedisAcceptsItsRecord(t *testing.T) {
	t.Parallel()
	s, closed, d := newSpace(t), newSpace(t), New("a")
	closed.Close()
	d.Check(noLog, store.Of(s.Control), jobdata.SharedName, time.Now(), store.MarkerReply{Value: 5000})
	d.Check(noLog, store.Of(s.Control), jobdata.SharedName, time.Now(), store.MarkerReply{Value: 3000, Lost: true})
	d.Record(t.Context(), closed.Set, time.Now())
	s.beat(d)
	if got := s.losses(); len(got) != 1 || got[0].Back != 2*time.Second {
		t.Errorf("got %+v, want one loss of 2s", got)
	}
}

func TestALossDuringARestartOfTheNodeIsNoticed(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		inode uint64
		lose  bool
		want  int
	}{
		"nothing was lost":                {1, false, 0},
		"the saved marker shows the loss": {1, true, 1},
		"a copied directory is not proof": {2, true, 0},
	} {
		t.Run(name, func(t *testing.T) {
			s, dir := newSpace(t), t.TempDir()
			live := func(d *Detector, inode uint64) {
				defer d.Watch(s.Set, NewFile(dir, inode, "redis://redis", "kelpie", "n1"), noLog)()
				s.beat(d)
			}
			live(New("first"), 1)
			if tt.lose {
				s.loseAll()
			}
			live(New("second"), tt.inode)
			if got := s.losses(); len(got) != tt.want {
				t.Errorf("got %+v, want %d losses", got, tt.want)
			}
		})
	}
}

func TestARestoreIsOneLossAlthoughMarkersAreAheadOfTheClock(t *testing.T) {
	t.Parallel()
	s, dirs := newSpace(t), map[string]string{"a": t.TempDir(), "b": t.TempDir(), "c": t.TempDir()}
	ahead := float64(time.Now().Add(time.Hour).UnixMilli())
	restore := func() {
		for name := range dirs {
			testkit.Check(t, s.ControlClient.ZAdd(t.Context(), store.Of(s.Control).Keys.Shared("markers"), redis.Z{Score: ahead, Member: name}).Err())
		}
	}
	runAll := func() {
		for name, dir := range dirs {
			d := New(name)
			stop := d.Watch(s.Set, NewFile(dir, 1, "redis://redis", "kelpie", name), noLog)
			s.beat(d)
			stop()
		}
	}
	restore()
	runAll()
	restore()
	runAll()
	if got := s.losses(); len(got) != 1 || got[0].Back != 0 {
		t.Fatalf("got %+v, want one loss of unknown length", got)
	}
	testkit.Check(t, store.Of(s.Control).Silence(t.Context(), store.LossRule, time.Hour))
	restore()
	runAll()
	if got := s.losses(); len(got) != 2 {
		t.Errorf("got %+v, want a second loss", got)
	}
}

func TestAChangeOfAFlowAScheduleOrAQueueCounts(t *testing.T) {
	t.Parallel()
	for script, want := range map[*store.Script]bool{
		store.EnqueueScript: true, store.FlowMarkScript: true, store.SyncScript: true, store.RetireScript: true,
		store.BeatScript: false, store.PageScript: false,
	} {
		cmd, got := redis.NewCmd(t.Context(), "evalsha", script.Lua().Hash()), false
		changeHook(func() { got = true }).see(cmd)
		if got != want {
			t.Errorf("%s counts as a change: %v", conns.CallName(cmd), got)
		}
	}
}

func TestOnlyAShortQuietFailoverMayBeHarmless(t *testing.T) {
	t.Parallel()
	sent := time.Now().Add(-time.Minute)
	for name, tt := range map[string]struct {
		back    time.Duration
		master  string
		changed time.Duration // the last change of a job, relative to the last marker
		want    bool
	}{
		"only heartbeats were lost":  {time.Second, "new", -time.Hour, true},
		"the master is the same":     {time.Second, "old", -time.Hour, false},
		"the marker is gone":         {0, "new", -time.Hour, false},
		"the data went far back":     {shortStepBack + 1, "new", -time.Hour, false},
		"a job changed in that time": {time.Second, "new", -time.Second / 2, false},
	} {
		j := failoverJudge{doubts: make(chan noticedLoss, 1)}
		j.seeMaster("old")
		j.seeMaster(tt.master)
		j.changed.Store(new(sent.Add(tt.changed)))
		if got := j.takes(noticedLoss{store.Loss{Back: tt.back}, confirmedMarker{sent: sent}}); got != tt.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}
