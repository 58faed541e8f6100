package flowrules

import (
	"encoding/json"
	"slices"
	"strconv"
	"strings"
)

// This file reads the record of a flow, and applies the requests that clients have left in the record.
//
// A client never writes the status of a flow, because it would keep losing the race against a busy sweeper. It
// writes its request into separate fields instead (flowmark.lua). For example, a retry sets the field "round"
// to the current time and the field "mark" to a random token. Load sees that this mark differs from the mark in
// the status, and resets the counts of failed jobs. So every reader sees the effect of the retry at once,
// although only the next pass saves it.

// Fields lists the fields of the record that Load needs. Callers read them from Redis in this order.
var Fields = []string{"revision", "state", "plan", "status", "mark", "round", "cancel", "closing", "rerun_round", "retried", "id"}

// The field "retried" lists the steps in which users have retried dead jobs. Each item has the form
// <letter><step>=<time>, with one of these letters.
const (
	revivedItem  = "r"
	deferredItem = "d"
)

// RevivedItem returns the argument that tells flowmark.lua that a dead job of a step was revived, that is,
// retried in its queue.
func RevivedItem(step int) string { return revivedItem + strconv.Itoa(step) }

// DeferredItem returns the argument that tells flowmark.lua that an undo step, such as a refund, must be
// deferred. The start of that step is then taken back, so that it does not run together with the retried work
// that it undoes (undo.go).
func DeferredItem(step int) string { return deferredItem + strconv.Itoa(step) }

// requests contains what clients have written into the record.
type requests struct {
	mark              string        // the token of the last request
	round, rerunRound int64         // the time of the last retry, and of the last retry that includes outdated steps
	revived, deferred map[int]int64 // by step: the time of the last such request
}

// Load fills f from the record, and applies the requests that no pass has saved yet. value returns the value of
// one of Fields. Load returns false if the record is damaged. If the flow does not exist, Load returns true and
// leaves Revision empty.
func (f *Flow) Load(value func(field string) string) bool {
	f.ID, f.Revision, f.State = value("id"), value("revision"), State(value("state"))
	f.Cancelling, f.Closing = value("cancel") != "", value("closing") != ""
	if f.Revision == "" {
		return true
	}
	if json.Unmarshal([]byte(value("plan")), &f.Plan) != nil || json.Unmarshal([]byte(value("status")), &f.Status) != nil || len(f.Plan.Steps) != len(f.Status.Steps) {
		return false
	}
	f.requests = requests{
		mark: value("mark"), round: number(value("round")), rerunRound: number(value("rerun_round")),
		revived: timesOf(value("retried"), revivedItem), deferred: timesOf(value("retried"), deferredItem),
	}
	f.Saved = slices.Clone(f.Status.Steps)
	f.MarkOutdated(f.Saved) // a record of release 1.4 lacks these marks
	if f.requests.mark != f.Mark {
		f.includeRequests()
	}
	return true
}

// includeRequests applies the new requests of clients to the status. It begins a new round after a retry,
// starts a rerun of the outdated steps if a user has asked for one, and defers the undo steps that must wait
// for their work.
func (f *Flow) includeRequests() {
	r := f.requests
	// These two decisions depend on the counts of failed jobs, so they come before Note resets the counts.
	reruns := r.rerunRound > f.Round && f.CheckRerun() == ""
	waits := make([]bool, len(f.Status.Steps))
	if r.round != f.Round {
		waits = f.DeferredByRetry()
	}
	f.Note(r.mark, r.round)
	f.Sleep = Sleep{} // the scan begins anew
	f.MarkOutdated(f.Saved)
	if reruns {
		f.StartRerun()
	}
	for i, p := range f.Status.Steps {
		// A request to defer the step is obsolete if the step has started, or one of its jobs was revived, since then.
		isAsked := r.deferred[i] > p.StartedAt && r.deferred[i] >= r.revived[i]
		mustDefer := waits[i] || isAsked
		if p.isStartedAndIncomplete() && !f.Cancelling && mustDefer {
			f.deferStep(i)
		}
	}
}

// Started returns how many steps had started when the record was read. A client sends this number with a retry,
// so that flowmark.lua can refuse the retry if another step, such as an undo step, has started since the
// client's check.
func (f *Flow) Started() (steps int) {
	for _, p := range f.Saved {
		if p.StartedAt != 0 {
			steps++
		}
	}
	return steps
}

// timesOf parses the field "retried", and returns the times of the items with the given letter, by step. For the
// items "r2=1000 d3=2000" and the letter "r", it returns {2: 1000}.
func timesOf(items, letter string) (times map[int]int64) {
	for item := range strings.FieldsSeq(items) {
		if rest, ok := strings.CutPrefix(item, letter); ok {
			if times == nil {
				times = map[int]int64{}
			}
			step, at, _ := strings.Cut(rest, "=")
			times[int(number(step))] = number(at)
		}
	}
	return times
}

// number parses a decimal number. It returns 0 for a text that is not a number, such as a field that is not
// set.
func number(text string) int64 {
	n, _ := strconv.ParseInt(text, 10, 64)
	return n
}
