package features

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/logstore"
	"github.com/kelpiehq/kelpie/queue"
)

// job is an input, and what the log has said of it.
type job struct {
	number int
	queue.JobOptions
	before []*job // of its strict group, in the same batch or table
	flow   *flowRun
	step   string
	row    int64 // its seq while it is in the table
	badRow bool

	id        string
	state     queue.State // "" while Redis does not have it
	place     int         // rises with each job that begins to wait; 0 before that
	started   bool
	died      bool
	over      bool // it has completed or expired, or a person has given it up
	moved     bool // a person has changed its due time
	waitsFrom time.Time
	selection int // the last action that wanted to give it up with others
	gapOf     int // the action that did
}

func (j *job) String() string {
	return fmt.Sprintf("job %d (%s, %s, group %s/%s)", j.number, j.id, j.state, j.Queue, j.Group)
}

func (j *job) open() bool {
	return j.state == queue.Waiting || j.state == queue.Delayed || j.state == queue.Active
}

// flowRun is a flow of up to three steps: first, then next or undo.
type flowRun struct {
	id, uid     string
	jobs        []*job
	hints       []string
	cancelled   bool // a cancel or a remove was accepted
	closed      bool // it was seen as cancelled or gone after that
	skipped     bool // a person has given up failed jobs
	outdated    bool // a person has retried its outdated steps
	compensated bool // undo has started
	retried     bool // by a person, who thereby accepts work after the compensation
	movedAt     time.Time
}

// ledger is what the model knows.
type ledger struct {
	jobs        []*job // by number
	byID        map[string]*job
	moving      map[string]*job   // by the queue that they have left, and their id
	groups      map[string][]*job // by queue and group
	flows       []*flowRun
	logRead     map[string]int64
	places      int
	action      int // the number of the person's action that runs now, or 0
	actions     int
	calm        bool                 // no more faults
	allSucceed  bool                 // no handler fails
	movedAt     map[string]time.Time // by queue and group: its last start or completion
	lastStarted map[string]*job      // by the same
	paused      map[string]time.Time // by queue, or by queue and group
	dropped     map[string]bool      // by queue: the limit has dropped a dead job since the last check
}

func newLedger() ledger {
	return ledger{
		byID: map[string]*job{}, moving: map[string]*job{}, groups: map[string][]*job{}, logRead: map[string]int64{},
		lastStarted: map[string]*job{},
		movedAt:     map[string]time.Time{}, paused: map[string]time.Time{}, dropped: map[string]bool{},
	}
}

func (j *job) groupKey() string { return j.Queue + "/" + j.Group }

func (w *world) newJob(o queue.JobOptions, before []*job) *job {
	j := &job{number: len(w.jobs), JobOptions: o}
	for _, e := range before {
		if j.Order == queue.OrderStrict && e.groupKey() == j.groupKey() && e.Delay == j.Delay && !e.over {
			j.before = append(j.before, e)
		}
	}
	w.jobs, w.groups[j.groupKey()] = append(w.jobs, j), append(w.groups[j.groupKey()], j)
	return j
}

// follow reads the log of all queues.
func (w *world) follow() {
	for _, q := range queues {
		if _, changed := w.changed.LoadAndDelete(q); !changed {
			continue
		}
		entries, err := logstore.Of(w.client).ReadLog(ctx, q, w.logRead[q], 1<<20)
		w.ok(err)
		w.logRead[q] += int64(len(entries))
		for _, e := range entries {
			for _, m := range e.Moves {
				switch {
				case m.What == "leave":
					w.leave(q, m)
				case m.What == "arrive":
					w.arrive(q, e.Script, m)
				case m.What != "depart" && (m.From != "" || m.To != ""):
					w.apply(q, m)
				}
			}
		}
	}
}

// identify finds the job whose payload Redis has just stored.
func (w *world) identify(q string, m logstore.LogMove) *job {
	body, err := w.redis.HGet(ctx, store.Of(w.client).Keys.Of(q, "jobs"), m.ID).Result()
	w.ok(err)
	number, err := strconv.Atoi(body[strings.LastIndex(body, "\n")+1:])
	w.ok(err)
	j, old := w.jobs[number], w.byID[q+m.ID]
	if j.id, w.byID[q+m.ID] = m.ID, j; m.What == "replace" {
		j.place, j.started, j.waitsFrom, j.before = old.place, old.started, old.waitsFrom, nil
		old.state, old.over, old.place = "", true, 0
		if !j.started && m.To == queue.Delayed { // it joins its group again when it is due
			j.place = 0
		}
	} else if j.over { // a retry of its flow
		j.place, j.started, j.over, j.before, j.gapOf, j.selection = 0, false, false, nil, 0, 0
		for _, later := range w.groups[j.groupKey()] {
			later.before = slices.DeleteFunc(later.before, func(e *job) bool { return e == j })
		}
	}
	return j
}

func (w *world) apply(q string, m logstore.LogMove) {
	j := w.byID[q+m.ID]
	if m.What == "store" || m.What == "replace" {
		j = w.identify(q, m)
	} else if j == nil {
		return // a reserved id
	}
	w.log("  %s %v -> %s %s", m.What, j, m.To, m.Verb)
	switch {
	case m.What == "claim":
		w.checkStart(j)
		j.started, w.movedAt[j.groupKey()], w.lastStarted[j.groupKey()] = true, w.time(), j
	case m.What == "edit": // the job neither ends nor loses its place in an order
	case m.What == "reschedule":
		if j.moved = true; !j.started && m.To == queue.Delayed {
			j.place = 0
		}
	case m.What == "defer": // a job of an undo step loses its place
		j.place = 0
		w.endsAsHead(j)
	case m.What == "revive" && j.flow != nil:
		w.obey(!j.flow.cancelled, "order: %v is retried, and its flow is cancelled", j)
		j.flow.retried = true
	case m.What == "drop":
		w.obey(j.Order != queue.OrderStrict || j.over || w.isGivenUp(j), "order: the limit of dead jobs has dropped %v", j)
		w.dropped[q] = true
	case m.To == queue.Dead:
		j.died = true
	case m.What == "expire", m.What == "settle" && m.Verb == "E": // no action has made this gap
		w.obey(j.Expires > 0, "drop: %v expires", j)
		j.over = true
	case m.To == queue.Completed:
		j.over = true
		w.endsAsHead(j)
	case m.What == "cancel", m.What == "remove", m.What == "settle" && m.To == queue.Cancelled, m.What == "reclaim" && m.To == queue.Cancelled:
		outlived := j.flow != nil && j.Order == "" && m.From == queue.Dead // the retention of its flow is over
		w.obey(j.over || outlived || w.action > 0 || m.From == queue.Active || w.isGivenUp(j), "drop: %s of %v, which nobody has asked for", m.What, j)
		if !j.over {
			j.over, j.gapOf = true, j.selection
		}
	}
	if m.To == queue.Waiting && j.place == 0 {
		w.places++
		j.place = w.places
	}
	if j.state = m.To; m.To == queue.Waiting {
		j.waitsFrom = w.time()
	}
	if j.flow != nil {
		j.flow.movedAt = w.time()
		if !j.open() && w.chance(80) { // hints can be lost
			j.flow.hints = append(j.flow.hints, j.id)
		}
	}
}

// isGivenUp reports whether a person has given up a job through its flow: by a cancel, by
// giving up the dead job that held it, or by a retry that removes the old job of an outdated undo step.
func (w *world) isGivenUp(j *job) bool {
	if j.step == "undo" && j.flow.outdated {
		return true
	}
	return j.flow != nil && (j.flow.cancelled || j.flow.skipped && j.state == queue.Dead || slices.ContainsFunc(j.flow.jobs, func(e *job) bool {
		return e.groupKey() == j.groupKey() && e.over && e.started && e.state != queue.Completed
	}))
}

func (w *world) endsAsHead(j *job) {
	if w.lastStarted[j.groupKey()] == j {
		delete(w.lastStarted, j.groupKey())
	}
}

// checkStart is the rule of order.
func (w *world) checkStart(j *job) {
	if f := j.flow; f != nil {
		w.obey(!f.closed, "order: %v starts, and its flow is cancelled", j)
		w.obey(!f.compensated || f.retried || j.step != "first", "order: %v starts after its compensation", j)
		f.compensated = f.compensated || j.step == "undo"
	}
	if j.Order != queue.OrderStrict {
		return
	}
	group := w.groups[j.groupKey()]
	mayPass := j.step == "undo" && slices.ContainsFunc(group, func(e *job) bool { return e.flow == j.flow && e.died })
	isStillHead := j.flow != nil && w.lastStarted[j.groupKey()] == j // also if its flow has stored it anew
	for _, e := range group {
		if e == j {
			continue
		}
		w.obey(e.state != queue.Active, "order: %v starts beside %v", j, e)
		if mayPass || isStillHead || e.place == 0 || e.place > j.place {
			continue
		}
		w.obey(e.over || e.flow != nil && e.flow.cancelled && !e.open(), "order: %v overtakes %v", j, e)
		w.obey(e.gapOf == 0 || e.gapOf != j.selection || j.started, "order: %v starts behind the gap of %v, although one action has selected both", j, e)
	}
	for _, e := range j.before {
		w.obey(e.over || e.moved || j.moved || mayPass || e.flow != nil && e.flow.cancelled, "order: %v overtakes %v, which was sent before it", j, e)
	}
}
