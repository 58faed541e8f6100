package check

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/chaos/history"
)

// allow sets the attempts of the job that was just enqueued.
func (w *world) allow(id string, attempts int) {
	w.jobs[id].Max, w.last().Moves[0].Max = attempts, attempts
}

// failOn lets an attempt fail, and waits until the job is waiting again.
func (w *world) failOn(id, session string) {
	w.claim(id, session)
	w.finish(id, "R")
	w.pass(time.Second)
	w.promote(id)
}

// failMany gives n2 some failures in a row.
func (w *world) failMany(n int) {
	for i := range n {
		id := fmt.Sprint("bad", i)
		w.enqueue(id, 0)
		w.claim(id, "n2-b")
		w.finish(id, "D")
	}
}

func TestANodeMayPassOverOnlyAJobThatItLeavesToOthers(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		attempts, row  int
		failedOn, want string
	}{
		"its last attempt, after a failure there":     {2, 0, "n2-b", Pass},
		"its last attempt, after a failure elsewhere": {2, 2, "n3-c", Fail},
		"the same on a failing node":                  {2, 3, "n3-c", Pass},
		"it has two attempts left":                    {3, 10, "n2-b", Fail},
	} {
		w := newWorld()
		w.failMany(c.row)
		w.member("x", "")
		w.allow("x", c.attempts)
		w.failOn("x", c.failedOn)
		w.member("y", "")
		w.play("start:y C:y run:x")
		if got := ruled(t, Judge(w.history()), order); got.Verdict != c.want {
			t.Errorf("%s: the rule is %s, want %s: %v", name, got.Verdict, c.want, got.Details)
		}
	}
}

func TestFailuresCountInTheOrderOfTheHandlers(t *testing.T) {
	t.Parallel()
	w := newWorld()
	w.enqueue("good", 0)
	w.claim("good", "n2-b")
	w.mark("good", "end", "ok")
	w.pass(time.Millisecond)
	w.failMany(3)
	w.settle("good", "C") // Redis hears of it after the three failures
	w.member("x", "")
	w.failOn("x", "n3-c")
	w.member("y", "")
	w.play("start:y C:y run:x")
	if got := ruled(t, Judge(w.history()), order); got.Verdict != Pass {
		t.Errorf("a node with three failures in a row may leave a last attempt, but the judge says %v", got.Details)
	}
}

func TestANodeLeavesJobsByWhatItKnewWhenItAsked(t *testing.T) {
	t.Parallel()
	for before, want := range map[time.Duration]string{time.Millisecond: Pass, time.Second: Fail} {
		w := newWorld()
		w.member("x", "")
		w.failOn("x", "n3-c")
		w.member("y", "")
		w.enqueue("good", 0)
		w.claim("good", "n2-b")
		w.failMany(3)
		w.finish("good", "C")
		w.pass(before)
		w.claim("y", "n2-b")
		if got := ruled(t, Judge(w.history()), order); got.Verdict != want {
			t.Errorf("%v after a completion the rule is %s, want %s: %v", before, got.Verdict, want, got.Details)
		}
	}
}

func TestANewProcessMustKnowTheMissesOfItsNode(t *testing.T) {
	t.Parallel()
	for session, want := range map[string]bool{"n2-b": false, "n2-new": true} {
		w := newWorld()
		w.strike("crash-loop", "", "n2-b", time.Minute)
		w.enqueue("x", 0)
		w.failOn("x", "n3-c")
		w.failMany(10)
		w.pass(time.Second)
		w.join("n2-new")
		w.claim("x", session)
		why := strings.Join(ruled(t, Judge(w.history()), breaker).Details, "; ")
		if strings.Contains(why, "other nodes did better") != want {
			t.Errorf("%s takes a last attempt a second after ten failures, and the judge says %q", session, why)
		}
	}
}

func TestRulesOfACrashLoop(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		row                          int
		failedOn, steps, named, want string
	}{
		"a healthy job completes":      {0, "", "run:x", "n2", ""},
		"a healthy job is dead":        {0, "", "start:x D:x", "n2", "is healthy, but is dead"},
		"a bad job is dead":            {0, "n3-c n3-c", "start:x D:x", "n2", ""},
		"a bad job still waits":        {0, "n3-c", "", "n2", "is waiting at the end"},
		"the node takes its own job":   {0, "n2-b n2-b", "start:x D:x", "n2", "mostly failed or crashed there"},
		"a doubtful node takes a risk": {10, "n3-c n3-c", "1s start:x D:x", "n2", "other nodes did better"},
		"nobody is named":              {0, "", "run:x", "", "never named"},
		"a healthy node is named":      {0, "", "run:x", "n2 n3", "n3 was named"},
	} {
		w := newWorld()
		w.strike("crash-loop", "", "n2-b", time.Minute)
		w.failMany(c.row)
		w.enqueue("x", 0)
		w.allow("x", 3)
		for _, session := range strings.Fields(c.failedOn) {
			w.failOn("x", session)
		}
		w.play(c.steps)
		h := w.history()
		h.Samples = append(h.Samples, history.Sample{T: w.t, Blamed: strings.Fields(c.named)})
		why := strings.Join(ruled(t, Judge(h), breaker).Details, "; ")
		if !strings.Contains(why, c.want) || c.want == "" && why != "" {
			t.Errorf("%s: the judge says %q, want %q", name, why, c.want)
		}
	}
}

func TestANodeCountsItsFailuresForEachKind(t *testing.T) {
	t.Parallel()
	for call, want := range map[int]string{0: Fail, 1: Pass} {
		w := newWorld()
		w.member("x", "")
		w.failOn("x", "n3-c")
		w.member("y", "")
		w.failMany(3)
		w.enqueue("good", 0)
		w.claim("good", "n2-b")
		w.h.Marks[len(w.h.Marks)-1].Call = call // only the other kind runs in calls of many jobs
		w.finish("good", "C")
		w.pass(time.Second)
		w.claim("y", "n2-b")
		if got := ruled(t, Judge(w.history()), order); got.Verdict != want {
			t.Errorf("after a completion in a call of %d jobs the rule is %s, want %s: %v", call, got.Verdict, want, got.Details)
		}
	}
}
