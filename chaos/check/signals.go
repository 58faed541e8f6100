package check

import (
	"github.com/kelpiehq/kelpie/chaos/history"
	"github.com/kelpiehq/kelpie/chaos/life"
)

// A job can wait for a signal, such as an approval, and is delayed ("snoozed") until the signal comes or a deadline
// passes. Chaos runs send signals just when the wait begins or ends, and repeat or interrupt the calls. The rule
// "signals" checks that each wait keeps its first deadline and gets exactly one outcome, that handler and sender are
// both told that outcome, and that no job keeps sleeping after its signal has come.

// longestWake is how long, in µs, a job may stay delayed after its signal has come.
const longestWake = 2_000_000

// wait is what the log says about the wait of a job. Each job of a run waits for only one signal.
type wait struct {
	deadline int64  // ms; 0: the wait has not begun
	outcome  string // history.Came, history.TimedOut or ""
	snoozed  bool
	since    int64 // since when the job is delayed despite its signal, in µs of Redis's clock; otherwise 0
}

// checkSignals checks the waits in the log, and compares them with what handlers and senders were told.
func (j *judge) checkSignals() {
	if j.h.Run.Settings.Work.Resume == (history.ResumeWork{}) || j.h.Final == nil {
		return
	}
	waits := map[key]wait{}
	for _, s := range j.h.Steps {
		for _, m := range s.Moves {
			k := key{s.Queue, m.ID}
			waits[k] = j.followWait(k, waits[k], s, m)
		}
	}
	for _, k := range sorted(waits) {
		if waits[k].since > 0 {
			j.violated(signals, "%s has its signal, and stayed delayed", k)
		}
	}
	wentOn := map[key]bool{}
	for _, m := range j.h.Marks {
		if k := (key{m.Queue, m.ID}); m.E == history.Signalled {
			j.checked(signals, 1)
			if wentOn[k] = true; m.Status != waits[k].outcome {
				j.violated(signals, "%s went on with outcome %q, but the log has %q", k, m.Status, waits[k].outcome)
			}
		}
	}
	j.events[endedWaits] = len(wentOn)
	for _, c := range j.calls.all {
		if c.Verb == history.Signal {
			j.checkSender(c, waits[c.key()].outcome)
		}
	}
}

// followWait applies a move (a state change in the log) to the wait of its job. A result with the verb S is a
// snooze.
func (j *judge) followWait(k key, w wait, s history.Step, m history.Move) wait {
	switch {
	case m.What == history.Wait && w.deadline == 0:
		w.deadline = m.Due
	case m.What == history.Wait:
		if j.events[repeatedWaits]++; m.Due != w.deadline {
			j.violated(signals, "%s waited again, and its deadline moved by %d ms", k, m.Due-w.deadline)
		}
	case m.What == history.Signal:
		j.checkOutcome(k, w, s, m)
		w.outcome = m.Verb
	case m.To != "":
		w.snoozed = m.What == history.Settle && m.Verb == "S" && m.To == life.Delayed
		if w.since > 0 && s.US-w.since > longestWake && !j.machineFailedBefore(s, s.US-w.since) {
			j.violated(signals, "%s stayed delayed for %d ms with its signal", k, (s.US-w.since)/1000)
		}
		if w.since = 0; m.What == history.Settle && m.Verb == "S" && w.outcome == history.Came {
			j.events[racingSignals]++
		}
	}
	if w.snoozed && w.outcome == history.Came && w.since == 0 {
		w.since = s.US
	}
	return w
}

func (j *judge) checkOutcome(k key, w wait, s history.Step, m history.Move) {
	j.checked(signals, 1)
	switch {
	case w.outcome != "":
		j.violated(signals, "%s got outcome %s after %s", k, m.Verb, w.outcome)
	case m.Verb == history.TimedOut && (w.deadline == 0 || s.US/1000 < w.deadline):
		j.violated(signals, "the wait of %s timed out before its deadline", k)
	case m.Verb == history.Came && w.snoozed:
		j.events[wakingSignals]++
	}
}

// checkSender compares the reply that the sender of a signal got with the outcome of the wait. A success means that
// the signal came in time, and the error "exists" means that the wait had timed out.
func (j *judge) checkSender(c *call, outcome string) {
	j.checked(signals, 1)
	switch {
	case c.phase == history.OK && outcome != history.Came, c.err == exists && outcome != history.TimedOut:
		j.violated(signals, "the signal of %s for %s ended as %s %s, but the log has outcome %q", c, c.key(), c.phase, c.err, outcome)
	case c.err == exists:
		j.events[lateSignals]++
	}
}
