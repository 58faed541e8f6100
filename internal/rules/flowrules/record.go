package flowrules

import (
	"encoding/json"
	"slices"
	"strconv"
	"strings"
)

// Fields are those of a record that Load takes, in this order.
var Fields = []string{"revision", "state", "plan", "status", "mark", "round", "cancel", "closing", "rerun_round", "retried", "id"}

// The letters of the items in the field "retried". An item is <letter><step>=<time>.
const (
	revivedItem  = "r"
	deferredItem = "d"
)

// RevivedItem tells flowmark.lua that a dead job of a step was revived.
func RevivedItem(step int) string { return revivedItem + strconv.Itoa(step) }

// DeferredItem tells flowmark.lua that a step must be deferred.
func DeferredItem(step int) string { return deferredItem + strconv.Itoa(step) }

// requests is what clients have written into a record.
type requests struct {
	mark              string
	round, rerunRound int64
	revived, deferred map[int]int64 // by step: the time of the last such request
}

// Load reads the values of Fields, and includes the requests that no pass has seen yet. It returns false
// if they are damaged.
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

func (f *Flow) includeRequests() {
	r := f.requests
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
		isAsked := r.deferred[i] > p.StartedAt && r.deferred[i] >= r.revived[i]
		if p.StartedAt != 0 && p.Completed < p.Jobs && !f.Cancelling && (waits[i] || isAsked) {
			f.deferStep(i)
		}
	}
}

// Started returns how many steps have started, as Redis has it.
func (f *Flow) Started() (steps int) {
	for _, p := range f.Saved {
		if p.StartedAt != 0 {
			steps++
		}
	}
	return steps
}

// timesOf returns the times of the items with a letter, by step.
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

// number returns 0 for a text that is no number.
func number(text string) int64 {
	n, _ := strconv.ParseInt(text, 10, 64)
	return n
}
