package check

import (
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/chaos/history"
)

// pullStory is a history in which worker w1 is stopped, its lease expires, and w2 completes the
// job. Then w1 sends its result. The fields point into the history.
type pullStory struct {
	*history.History
	stop           *history.FaultEvent
	expiry, result *history.Move
	counted, late  *history.Mark // the answers
}

func newPullStory() (s pullStory) {
	w := newWorld()
	lease := func(session, worker string) history.Mark {
		w.grant("x", session)
		m := w.mark("x", "start", "")
		m.Worker = worker
		return *m
	}
	answer := func(m history.Mark, status string) {
		m.T, m.E = w.t, "end"
		w.h.Marks = append(w.h.Marks, m)
		m.E, m.Outcome, m.Via, m.Status = history.Answer, "completed", "n3", status
		w.h.Marks = append(w.h.Marks, m)
	}
	w.enqueue("x", 0)
	first := lease("n1-a", "w1")
	s.stop = w.strike("stop", "STOP", "", 4*time.Second)
	s.stop.Aim, s.stop.Target = "worker", "w1"
	w.pass(3 * time.Second)
	w.step("q", "exchange", "n1-a", w.stall("x", false))
	s.expiry = &w.last().Moves[0]
	s.expiry.What, s.expiry.Verb = history.Settle, "T"
	second := lease("n2-b", "w2")
	w.settle("x", "C")
	w.last().Who, w.last().Turn, s.result = "", 0, &w.last().Moves[0]
	answer(second, "ok")
	w.pass(time.Second)
	answer(first, "lost")
	s.History, s.counted, s.late = w.history(), &w.h.Marks[3], &w.h.Marks[5]
	s.Run.Needs = map[string]int{expiredLeases: 1, lostLeases: 1}
	return s
}

// timeOut removes the first run, and lets the fault hit no worker. Instead a poll of a node
// times out, so long after the first claim.
func (s pullStory) timeOut(node string, after time.Duration) {
	sent := s.Marks[0].T + (after - time.Second).Microseconds()
	timeout := history.Mark{E: "timeout", Node: node, Worker: "w1", Sent: sent, T: sent + time.Second.Microseconds()}
	s.Marks = append([]history.Mark{timeout}, s.Marks[1:4]...)
	s.stop.Aim = "node"
	delete(s.Run.Needs, lostLeases)
}

func TestAPollMayArriveAfterTheCutInWhichItTimedOut(t *testing.T) {
	t.Parallel()
	poll := history.Mark{Node: "n1", Sent: 10, T: 14}
	for name, tt := range map[string]struct {
		kind, target string
		end, want    int64
	}{
		"its machine was cut off": {"machine-cut", "n1", 15, 24},
		"another machine was":     {"machine-cut", "n2", 15, 14},
		"the cut had ended":       {"machine-cut", "n1", 9, 14},
		"its machine was killed":  {"machine-kill", "n1", 15, 14},
	} {
		b := &fault{kind: tt.kind, end: tt.end, hits: []history.FaultEvent{{Target: tt.target}}}
		if got := b.lastClaimOf(poll); got != tt.want {
			t.Errorf("%s: %d, want %d", name, got, tt.want)
		}
	}
}

func TestPullWorkersAreJudged(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		change func(pullStory)
		want   string // in the reasons; "": PASS
	}{
		"a late result is refused":          {func(pullStory) {}, ""},
		"a repeat gets lost":                {func(s pullStory) { s.counted.Status, s.counted.Again = "lost", true }, ""},
		"a first call counts and gets lost": {func(s pullStory) { s.counted.Status = "lost" }, "but the result counted"},
		"a late result gets ok":             {func(s pullStory) { s.late.Status = "ok" }, "no such result"},
		"a failure completes the job":       {func(s pullStory) { s.counted.Outcome = "failed" }, "has verb C"},
		"an old lease settles the job":      {func(s pullStory) { s.result.Shown = s.late.Fence }, "of a pull worker settled it"},
		"a healthy worker loses its lease":  {func(s pullStory) { s.stop.Target = "w2" }, "no fault had killed or stopped its worker"},
		"its poll has timed out":            {func(s pullStory) { s.timeOut("n1", time.Second/2) }, ""},
		"it timed out without a fault":      {func(s pullStory) { s.timeOut("n1", time.Second/2); s.FaultEvents = nil }, "no fault had killed or stopped its worker"},
		"a poll of another node timed out":  {func(s pullStory) { s.timeOut("n2", time.Second/2) }, "no fault had killed or stopped its worker"},
		"a later poll timed out":            {func(s pullStory) { s.timeOut("n1", 2*time.Second) }, "no fault had killed or stopped its worker"},
		"a durable lease expires":           {func(s pullStory) { s.Run.Settings.PullDurable = true }, ""},
		"a node hands a durable lease back": {func(s pullStory) { s.Run.Settings.PullDurable, s.expiry.Verb = true, "L" }, "lost it with its node"},
		"a first silence spends an attempt": {func(s pullStory) { s.expiry.Spent = 1 }, "a silent worker cost it an attempt"},
	} {
		s := newPullStory()
		tt.change(s)
		v := Judge(s.History)
		if (v.Verdict == Pass) != (tt.want == "") || !strings.Contains(strings.Join(v.Why, "\n"), tt.want) {
			t.Errorf("%s: the verdict is %s: %q, want %q", name, v.Verdict, v.Why, tt.want)
		}
	}
}
