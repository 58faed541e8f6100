package check

import (
	"cmp"
	"slices"
	"strings"
	"testing"

	"github.com/kelpiehq/kelpie/chaos/history"
	"github.com/kelpiehq/kelpie/chaos/internal/evidence"
	"github.com/kelpiehq/kelpie/chaos/life"
)

// mover writes the steps that move the job x, which has one attempt, from queue q to queue r.
type mover struct{ *world }

func startMove(w *world) mover {
	w.h.Run.Settings.Queues, w.h.Run.Settings.Work.Edited = []string{"q", "r"}, true
	w.enqueue("x", 0)
	w.last().Moves[0].Max = 1
	w.call(evidence.EditVerb, "", history.Unknown, func(op *history.Op) { op.Due, op.Target, op.Priority, op.Sum = w.ms(), "r", 7, "" })
	return mover{w}
}

// take writes some steps, whose names have commas between them.
func (w mover) take(names string) {
	for name := range strings.SplitSeq(names, ", ") {
		w.takeOne(name)
	}
}

// takeOne writes a step. A name such as "arrive:second" also has the client, which is "first" otherwise.
func (w mover) takeOne(name string) {
	what, who, _ := strings.Cut(name, ":")
	who = cmp.Or(who, "first")
	switch what {
	case "leave":
		w.step("q", "edit", who, history.Move{What: evidence.Leave, ID: "x", From: life.Waiting, To: life.Cancelled, Until: 1 << 47})
		w.jobs["x"].Place = life.Nowhere
	case "arrive":
		w.step("r", "arrive", who, history.Move{What: evidence.Arrive, ID: "x", To: life.Waiting, Max: 1})
	case "return":
		w.step("q", "depart", who, history.Move{What: evidence.Arrive, ID: "x", From: life.Cancelled, To: life.Waiting, Max: 1})
	case "depart":
		w.step("q", "depart", who, history.Move{What: evidence.Depart, ID: "x", From: life.Cancelled})
	case "run", "run unedited":
		j := w.jobs["x"]
		w.fence++
		j.Fence, j.Session = w.fence, "n1-a"
		w.step("r", "exchange", j.Session, w.claimMove("x"))
		start := w.mark("x", "start", "")
		start.Queue, start.Priority = "r", map[string]int{"run": 7}[what]
		w.mark("x", "end", "ok").Queue = "r"
		w.step("r", "exchange", j.Session, history.Move{What: history.Settle, ID: "x", To: life.Completed, Fence: j.Fence, Session: j.Session, Verb: "C"})
	}
}

func TestAMovedJobIsFollowedFromQueueToQueue(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		steps  string
		broken string // a rule, or "" for a run that passes
		event  string
	}{
		"it moves and runs":              {"leave, arrive, depart, run", "", evidence.MovedOnlyAttempts},
		"a repeat lets it arrive":        {"leave, arrive:second, depart:second, run", "", evidence.KilledBeforeArrival},
		"a repeat comes after its run":   {"leave, arrive, run, depart:second", "", evidence.KilledAfterArrival},
		"it never arrives":               {"leave, depart", Lost, ""},
		"it arrives and never runs":      {"leave, arrive, depart", Lost, ""},
		"it arrives before it has left":  {"arrive, leave, depart, run", edited, ""},
		"it arrives and also returns":    {"leave, arrive, return:second, run", edited, ""},
		"nobody finishes its move":       {"leave, arrive, run", edited, ""},
		"it arrives again after its end": {"leave, arrive, run, arrive:second, depart:second", edited, ""},
		"it runs again after that":       {"leave, arrive, run, arrive:second, depart:second, run", once, ""},
		"it runs with its old priority":  {"leave, arrive, depart, run unedited", edited, ""},
	} {
		w := newWorld()
		startMove(w).take(tt.steps)
		v := Judge(w.history())
		if tt.broken != "" {
			if ruled(t, v, tt.broken).Verdict != Fail {
				t.Errorf("%s: the rule %s holds: %q", name, tt.broken, v.Why)
			}
		} else if v.Verdict != Pass || !slices.Contains(v.Coverage, Coverage{Name: tt.event, Have: 1}) {
			t.Errorf("%s: the verdict is %s: %q, want a pass with the event %q", name, v.Verdict, v.Why, tt.event)
		}
	}
}
