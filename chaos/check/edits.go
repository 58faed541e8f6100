package check

import (
	"cmp"
	"slices"

	"github.com/kelpiehq/kelpie/chaos/history"
	"github.com/kelpiehq/kelpie/chaos/internal/evidence"
)

// In some chaos runs, "kelpie jobs edit" changes jobs and moves them between queues, and the run kills that command
// halfway. A move takes three steps: the job leaves its old queue, arrives in the new queue, and then "departs",
// which tells the old queue that the move is finished. A kill between these steps must neither lose the job nor
// leave it in both queues. Each queue has its own log, so the judge follows each job from one log to the next. It
// also checks that a job runs with the values of its last edit.

// edited is the name of the rule for edits and moves. The rule assumes that Redis loses no writes, that no two jobs
// share an id across queues, and that no dead job is retried.
const edited = "edits"

// jobEvent is one change of a job in the log, with the log entry that contains it.
type jobEvent struct {
	history.Move
	step history.Step
}

// journey follows one job from queue to queue. It does not need a common clock of the logs: after the job has left
// one queue, its next event in the target queue must be the arrival.
type journey struct {
	*judge
	id       string
	ahead    map[string][]jobEvent      // by queue: the events that are still to come
	killed   map[string]map[string]bool // killed clients, by the point of the kill; shared by all jobs
	hasMoved bool

	// What the last edits have set.
	last      *call
	kind, sum string
}

// checkEdits follows each job that was edited or moved.
func (j *judge) checkEdits() {
	if !j.h.Run.Settings.Work.Edited {
		return
	}
	byID := map[string]map[string][]jobEvent{}
	for _, s := range j.h.Steps {
		for _, m := range s.Moves {
			if slices.Contains([]string{history.Claim, evidence.Edit, evidence.Leave, evidence.Arrive, evidence.Depart}, m.What) {
				if byID[m.ID] == nil {
					byID[m.ID] = map[string][]jobEvent{}
				}
				byID[m.ID][s.Queue] = append(byID[m.ID][s.Queue], jobEvent{m, s})
			}
		}
	}
	killed := map[string]map[string]bool{evidence.KilledBeforeArrival: {}, evidence.KilledAfterArrival: {}}
	for _, k := range sorted(j.log.stored) {
		if j.log.stored[k].seen {
			y := &journey{judge: j, id: k.id, ahead: byID[k.id], killed: killed}
			y.follow(k.queue)
		}
	}
	for event, clients := range killed {
		j.events[event] = len(clients)
	}
}

// next returns the job's next event in a queue, or the zero value if there is none.
func (y *journey) next(queue string) (e jobEvent) {
	if list := y.ahead[queue]; len(list) > 0 {
		e, y.ahead[queue] = list[0], list[1:]
	}
	return e
}

// follow checks all events of the job, starting in the queue in which it was enqueued.
func (y *journey) follow(queue string) {
	for e := y.next(queue); e.What != ""; e = y.next(queue) {
		y.checked(edited, 1)
		switch e.What {
		case history.Claim:
			y.checkRun(e)
		case evidence.Edit:
			y.apply(e)
		case evidence.Leave:
			if y.apply(e); !y.move(e) {
				return
			}
			queue = y.last.Target
		default:
			y.violated(edited, "%s/%s: %s, although the job was in that queue", queue, y.id, e.What)
		}
	}
	for _, other := range y.h.Run.Settings.Queues {
		if e := y.next(other); e.What != "" {
			y.violated(edited, "%s is in two queues: %s in %s, while it was in %s", y.id, e.What, other, queue)
		}
	}
	y.checkEnd(key{queue, y.id})
}

// apply finds the edit command that caused an event, and remembers the values that the command set. That command is
// the last matching one that began before the event.
func (y *journey) apply(e jobEvent) {
	for _, c := range slices.Backward(y.calls.edits) {
		if c.Queue == e.step.Queue && c.Due <= e.step.US/1000 && (c.ID == "" || c.ID == y.id) {
			y.last, y.kind, y.sum = c, cmp.Or(c.Kind, y.kind), cmp.Or(c.Sum, y.sum)
			return
		}
	}
	y.violated(edited, "%s/%s was edited, and no command had asked for it", e.step.Queue, y.id)
	y.last = &call{}
}

// move checks that a job which has left its queue arrives in the target queue, and departs from the old queue. It
// returns false if the job never arrived. If two of these steps came from different clients, the first client was
// killed between them, which counts for Coverage.
func (y *journey) move(left jobEvent) bool {
	k := key{left.step.Queue, y.id}
	arrived, departed := y.next(y.last.Target), y.next(k.queue)
	switch {
	case arrived.What != evidence.Arrive && y.h.Final == nil:
		return false
	case arrived.What != evidence.Arrive:
		y.lost(k)
		y.violated(Lost, "%s left its queue for call %s, and never arrived in %s", k, y.last, y.last.Target)
		return false
	case y.later(y.onOneClock(left.step).US, y.onOneClock(arrived.step).US):
		y.violated(edited, "%s is in two queues: it arrived in %s before it had left", k, y.last.Target)
	case departed.What == evidence.Arrive:
		y.violated(edited, "%s is in two queues: it arrived in %s, and also returned", k, y.last.Target)
	case departed.What != evidence.Depart && y.h.Final != nil:
		y.violated(edited, "the move of %s was never finished", k)
	}
	y.hasMoved = true
	y.events[evidence.MovedJobs]++
	if left.step.Who != arrived.step.Who {
		y.killed[evidence.KilledBeforeArrival][left.step.Who] = true
	}
	if arrived.step.Who != departed.step.Who {
		y.killed[evidence.KilledAfterArrival][arrived.step.Who] = true
	}
	return true
}

// checkRun checks that the handler of a claim got the job with the values of its last edits. A claim need not have
// a run.
func (y *journey) checkRun(claim jobEvent) {
	k := key{claim.step.Queue, y.id}
	for _, r := range y.runs.byJob[k] {
		if r.Fence != claim.Fence || y.last == nil {
			continue
		}
		y.events[evidence.EditedRuns]++
		if y.sum != "" {
			y.events[evidence.EditedPayloads]++
		}
		switch {
		case y.kind == evidence.UnknownKind:
			y.violated(edited, "%s ran on %s, although its new kind has no handler", k, r.Node)
		case r.Priority != y.last.Priority:
			y.violated(edited, "%s ran with priority %d, but call %s had set %d", k, r.Priority, y.last, y.last.Priority)
		case y.sum != "" && r.Sum != y.sum:
			y.violated(edited, "%s ran with checksum %s, but an edit had set %s", k, r.Sum, y.sum)
		}
	}
}

// checkEnd checks that a moved job has ended in its last queue, and started at most once if it has one attempt.
func (y *journey) checkEnd(k key) {
	if !y.hasMoved {
		return
	}
	if now := y.log.space.Queue(k.queue).Job(k.id); y.h.Final != nil && y.h.Final.Settled && !now.Over() && now.Place != "" {
		y.lost(k)
		y.violated(Lost, "%s was moved there and never ended: in the log it is %s, but at the end no job was left", k, now.Place)
	}
	var starts []*run
	for _, queue := range y.h.Run.Settings.Queues {
		starts = append(starts, y.runs.byJob[key{queue, k.id}]...)
	}
	if slices.ContainsFunc(starts, func(r *run) bool { return r.claim != nil && r.claim.max == 1 }) {
		y.events[evidence.MovedOnlyAttempts]++
		if len(starts) > 1 {
			y.violated(once, "%s has one attempt, and started in %s and again in %s", k.id, starts[0].Queue, starts[1].Queue)
		}
	}
}

// setsPayload reports whether an edit may have given a job the payload with this checksum.
func (c *calls) setsPayload(id, sum string) bool {
	return slices.ContainsFunc(c.edits, func(e *call) bool { return e.ID == id && e.Sum == sum })
}
