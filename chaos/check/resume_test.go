package check

import (
	"crypto/sha1"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/chaos/history"
	"github.com/kelpiehq/kelpie/chaos/life"
)

// startResumable starts job x, in a run whose jobs save and wait.
func (w *world) startResumable() {
	w.h.Run.Settings.Work.Resume.Items = 2
	w.enqueue("x", 0)
	w.claim("x", "n2-b")
}

// load notes that job x of two items goes on at a cursor.
func (w *world) load(cursor int) {
	m := w.mark("x", history.Loaded, "")
	m.Item, m.Items = cursor, 2
}

func (w *world) doItem(item int) { w.mark("x", history.ItemDone, "").Item = item }

// save stores a new cursor of job x, and returns the move.
func (w *world) save(number int64, cursor int) *history.Move {
	j := w.jobs["x"]
	j.Stalls, j.Free = 0, 0
	w.step("q", "save", "", history.Move{
		What: history.SaveValue, ID: "x", Fence: j.Fence, Session: j.Session, Number: number, Verb: history.NewValue,
		Sum: fmt.Sprintf("%x", sha1.Sum([]byte(strconv.Itoa(cursor)))),
	})
	return &w.last().Moves[0]
}

// judgeResume runs job x from its first claim on, and checks the verdict. want is a part of its
// reasons, or "" for PASS.
func judgeResume(t *testing.T, do func(*world), atRest func(*history.QueueFinal), want string) {
	t.Helper()
	w := newWorld()
	w.startResumable()
	do(w)
	h := w.history()
	if q := h.Final.Queues["q"]; atRest != nil {
		atRest(&q)
		h.Final.Queues["q"] = q
	}
	v := Judge(h)
	if (v.Verdict == Pass) != (want == "") || !strings.Contains(strings.Join(v.Why, "\n"), want) {
		t.Errorf("the verdict is %s: %q, want %q", v.Verdict, v.Why, want)
	}
}

func TestSavesAreJudged(t *testing.T) {
	t.Parallel()
	crash := func(w *world) { w.die("n2-b"); w.claim("x", "n3-c") }
	rest := func(w *world) { w.doItem(1); w.save(9, 2); w.finish("x", "C") }
	discarded := func(w *world) { crash(w); w.load(1); w.doItem(1); w.save(1, 2); w.finish("x", "D") }
	for name, tt := range map[string]struct {
		do     func(*world) // after the first item and its save
		atRest func(*history.QueueFinal)
		want   string
	}{
		"a kill repeats an item":    {do: func(w *world) { w.doItem(1); crash(w); w.load(1); rest(w) }},
		"it starts from zero":       {do: func(w *world) { crash(w); w.load(0); rest(w) }, want: "not its last saved one"},
		"it skips an item":          {do: func(w *world) { w.finish("x", "C") }, want: "never did item 1"},
		"a move repeats an item":    {do: func(w *world) { w.doItem(1); w.finish("x", "L"); w.claim("x", "n3-c"); w.load(1); rest(w) }, want: "did not save"},
		"a kill repeats two items":  {do: func(w *world) { w.doItem(1); w.doItem(2); crash(w); w.load(1); rest(w) }, want: "did 2 items"},
		"a replaced attempt saves":  {do: func(w *world) { crash(w); w.save(2, 7).Fence--; rest(w) }, want: "saved a value while"},
		"a late copy is stored":     {do: func(w *world) { w.save(3, 2); w.save(2, 1); rest(w) }, want: "after save 3"},
		"the same value is new":     {do: func(w *world) { w.save(2, 1); rest(w) }, want: "counted as NEW"},
		"an answer has no save":     {do: func(w *world) { w.mark("x", history.Saved, "").Item = 7; rest(w) }, want: "no such save"},
		"values are left":           {rest, func(q *history.QueueFinal) { q.Saved = []string{"x"} }, "values are left"},
		"a dead job keeps values":   {discarded, func(q *history.QueueFinal) { q.Saved = []string{"x"} }, ""},
		"the crashes are not reset": {discarded, func(q *history.QueueFinal) { q.Tries["x"] = "1 1 0 2" }, "counts 1 crashes"},
	} {
		t.Run(name, func(t *testing.T) {
			judgeResume(t, func(w *world) { w.load(0); w.doItem(0); w.save(1, 1); tt.do(w) }, tt.atRest, tt.want)
		})
	}
}

func TestSignalsAreJudged(t *testing.T) {
	t.Parallel()
	wait := func(w *world) {
		w.finish("x", "S") // for 100 ms
		w.last().Moves = append(w.last().Moves, history.Move{What: history.Wait, ID: "x", Due: w.jobs["x"].Due})
	}
	outcome := func(w *world, verb string) {
		w.step("q", "signal", "", history.Move{What: history.Signal, ID: "x", Verb: verb})
	}
	again := func(w *world, after time.Duration) { w.pass(after); w.promote("x"); w.claim("x", "n2-b") }
	goOn := func(w *world, got string) { w.mark("x", history.Signalled, "").Status = got; w.finish("x", "C") }
	woken := func(w *world) {
		wait(w)
		outcome(w, history.Came)
		w.last().Moves = append(w.last().Moves, history.Move{What: history.Wake, ID: "x", From: life.Delayed, To: life.Waiting})
		w.claim("x", "n2-b")
	}
	timedOut := func(w *world) { wait(w); again(w, time.Second); outcome(w, history.TimedOut) }
	for name, tt := range map[string]struct {
		do   func(*world)
		want string
	}{
		"a signal wakes the job":   {func(w *world) { woken(w); goOn(w, history.Came) }, ""},
		"the wait times out":       {func(w *world) { timedOut(w); goOn(w, history.TimedOut) }, ""},
		"the handler misses it":    {func(w *world) { woken(w); goOn(w, history.TimedOut) }, "went on with outcome"},
		"an early signal is late":  {func(w *world) { outcome(w, history.Came); wait(w); again(w, 3*time.Second); goOn(w, history.Came) }, "stayed delayed for"},
		"the job never wakes":      {func(w *world) { outcome(w, history.Came); wait(w) }, "and stayed delayed"},
		"a signal overwrites null": {func(w *world) { timedOut(w); outcome(w, history.Came); goOn(w, history.Came) }, "got outcome CAME after NULL"},
		"the deadline moves":       {func(w *world) { wait(w); again(w, time.Second); wait(w); again(w, time.Second); w.finish("x", "C") }, "deadline moved"},
		"it times out at once":     {func(w *world) { outcome(w, history.TimedOut); goOn(w, history.TimedOut) }, "before its deadline"},
		"a sent signal is missing": {func(w *world) { w.call(history.Signal, "x", history.OK, nil); w.finish("x", "C") }, "but the log has outcome"},
	} {
		t.Run(name, func(t *testing.T) { judgeResume(t, tt.do, nil, tt.want) })
	}
}
