package check

import (
	"cmp"

	"github.com/kelpiehq/kelpie/chaos/history"
	"github.com/kelpiehq/kelpie/chaos/internal/evidence"
	"github.com/kelpiehq/kelpie/chaos/life"
)

// The judge of a chaos run begins by reading the logs in which Redis recorded every state change. It passes each
// log entry (a "step") to the model in package life, which reports forbidden changes (or "moves"). In the same pass
// it builds the indexes that the other checks use: each attempt of each job and how it ended, when each session
// began and ended, and so on.
//
// A fault can make Redis lose the end of a log. The replay then keeps the lost attempts and marks them as lost,
// because their handlers have really run.
//
// Times are in µs. T is a time by the clock of the test machine, and US a time by Redis's clock.

// key identifies a job across all queues.
type key struct{ queue, id string }

func (k key) String() string { return k.queue + "/" + k.id }

// attempt is a claim in the log, and how it ended.
type attempt struct {
	key
	n       int // its position among all claims, including those that Redis lost
	fence   int64
	session string
	us      int64   // the time of the claim, by Redis's clock
	spent   int     // attempts that were spent before this one
	max     int     // attempts allowed; 0 if the log lacks the enqueue
	due     int64   // the job's due time in ms, if it was promoted before this claim
	ready   int64   // US since which the job was due or waiting; 0: unknown
	lost    bool    // Redis lost the claim
	marked  bool    // the job was cancelled during this attempt
	end     *ending // nil if the log has no end, or Redis lost it
	undone  *ending // an end that Redis lost
}

// ending is how an attempt ended. The field verb is "" if the job was reclaimed from a dead session. Otherwise it
// is the letter of the result, such as C (completed), E (expired), or T and K (a lease expired). history.Move lists
// all letters.
type ending struct {
	verb, to string
	us       int64
	spends   bool // a reclaim that counted as a crash of the job
	pulled   bool // it is the result of a pull worker
}

// stored summarizes the enqueues of a job in the log.
type stored struct {
	us   int64 // the time of the last enqueue
	seen bool  // the log showed an enqueue, even if Redis lost it later
	bare bool  // a script found the id without a stored job

	hasArrived bool // the job was moved here from another queue
}

// token identifies a claim by job, fence and session. A Redis that has lost writes may give out the same token
// twice.
type token struct {
	key
	fence   int64
	session string
}

// claimKey finds the claims that may belong to a run of a handler. It has the node instead of the session, because
// a ledger records only the node.
type claimKey struct {
	key
	fence int64
	node  string
}

// replay holds the facts that the judge extracts from the log.
type replay struct {
	space       *life.Space
	holes       []string
	attempts    []*attempt
	byToken     map[token]*attempt      // the last attempt with each token
	byClaim     map[claimKey][]*attempt // in the order of the log
	byJob       map[key][]*attempt
	stored      map[key]*stored
	changes     map[string]map[key]int     // kind of move -> job -> moves in the surviving log
	when        map[string]map[key][]int64 // like changes, but T of each move, even if lost
	holds       map[string][]hold          // queue -> pauses and limits, even if lost
	born        map[string]int64           // session -> T, first seen
	over        map[string]int64           // session -> US of its end
	condemned   []condemnation
	gone        []condemnation // sessions that the sweeper marked gone in a queue
	reclaims    []*attempt
	slotChanges []slotChange
	last        map[string][]record // queue -> its last steps, so that they can be undone
	backs       map[string]int      // queue -> how often Redis lost the end of its log
	whole       map[string]int64    // queue -> T from which its log is complete again after Redis was emptied
	reserved    map[key]bool        // ids that a cancelled flow has blocked
	promoted    map[key]int64       // the due time in ms of each promoted job
	ready       map[key]int64       // US at which the job last became waiting
	removed     map[key]bool        // by an operator
	n           map[string]int      // counts of moves by What, and of results by "settle "+verb
	raised      map[string]bool     // sessions that became sweeper
	terms       []term
	epochs      map[int64]int64        // epoch -> US at which it was issued
	obeyed      map[int64]history.Step // epoch -> the first step of a queue with it
	longest     float64                // the most ms that a due job waited for its promotion
	first, to   int64                  // US of the first store and of the last final result
	ends        int                    // how many results ended their job
	timeline    []int64                // US of every result
	keys        map[key]keyUse
	ticks       map[key]tick // by the job that the tick made, even if lost
}

// Further keys of replay.n. The first three count refused results by their reason: the result was late, it had
// already counted and was sent again, or its job was removed. The last counts active jobs that ended as cancelled.
const (
	refused  = "stale, late"
	repeated = "stale, repeated"
	orphaned = "stale, removed"
	obeyed   = "cancelled by a mark"
)

// condemnation is a session that was declared dead, or marked gone in a queue.
type condemnation struct {
	session string
	us, t   int64
	queue   string
}

// record holds the data needed to undo a step.
type record struct {
	index   int64
	attempt *attempt
	end     *ending
	key     key
	verb    string // the kind of move, if it is counted in replay.changes
}

// at returns when a step happened, by this machine's clock. If the clocks cannot be
// compared it returns when the step was read, which is later.
func (j *judge) at(s history.Step) int64 {
	if t, _, ok := j.h.Clock.Local(s.US); ok {
		return t
	}
	return s.T
}

func (j *judge) replay() *replay {
	r := &replay{
		space: life.New(mostClaims(j.h.Run.Settings)), byToken: map[token]*attempt{}, byClaim: map[claimKey][]*attempt{}, byJob: map[key][]*attempt{},
		stored: map[key]*stored{}, born: map[string]int64{}, over: map[string]int64{},
		last: map[string][]record{}, backs: map[string]int{}, whole: map[string]int64{}, ready: map[key]int64{}, promoted: map[key]int64{}, removed: map[key]bool{},
		reserved: map[key]bool{},
		n:        map[string]int{}, raised: map[string]bool{}, epochs: map[int64]int64{}, obeyed: map[int64]history.Step{},
		changes: map[string]map[key]int{}, when: map[string]map[key][]int64{}, holds: map[string][]hold{},
		keys: map[key]keyUse{}, ticks: map[key]tick{},
	}
	for _, what := range changing {
		r.changes[what], r.when[what] = map[key]int{}, map[key][]int64{}
	}
	j.log = r
	if len(j.h.Steps) == 0 && len(j.h.Ops) > 0 {
		r.holes = append(r.holes, "there is none at all")
	}
	for _, s := range j.h.Steps {
		violations := r.space.Apply(s)
		s = j.onOneClock(s)
		for _, w := range violations {
			j.violation(w, s)
		}
		if s.Back {
			r.takeBack(s, j.h.Clock)
			continue
		}
		t := j.at(s)
		if _, known := r.whole[s.Queue]; !known && r.space.Queue(s.Queue).Blind() {
			r.whole[s.Queue] = s.T
		}
		for _, m := range s.Moves {
			j.countChance(key{s.Queue, m.ID}, m)
			r.apply(s, m, t)
		}
		j.sweeps(s, t)
	}
	j.checkEpochs()
	j.countChecks()
	return r
}

// violation records a violation that the model found in a step.
func (j *judge) violation(w life.Violation, s history.Step) {
	switch {
	case w.Rule == life.Hole:
		j.log.holes = append(j.log.holes, w.String())
	case w.Rule == life.Repair && j.faults.lossBefore(j.at(s)):
	case w.Rule == life.Repair:
		j.violated(Place, "%s", w)
	default:
		j.violated(w.Rule, "%s", w)
	}
}

// apply records a move.
func (r *replay) apply(s history.Step, m history.Move, t int64) {
	k := key{s.Queue, m.ID}
	r.n[m.What]++
	if m.To == life.Waiting {
		r.ready[k] = s.US
	}
	switch m.What {
	case history.Join:
		if _, known := r.born[m.ID]; !known {
			r.born[m.ID] = t
		}
	case history.Store:
		r.store(s, k)
	case history.Claim:
		r.claim(s, m, k)
	case history.Settle, history.Reclaim:
		r.ended(s, m, k)
	case history.Promote:
		r.promoted[k] = m.Due
	case history.Revive, history.Reschedule, history.Cancel, history.Redo:
		delete(r.promoted, k)
		r.change(s, m.What, k, t)
	case history.ToCancel:
		r.change(s, history.Cancel, k, t)
		r.mark(k)
	case history.Stale:
		r.n[r.whyStale(m, k)]++
	case history.Remove:
		r.change(s, m.What, k, t)
		r.remove(s, m, k)
	case history.Pause, history.Resume, history.Limit:
		r.holds[s.Queue] = append(r.holds[s.Queue], hold{t, s.US, m.What, m.Max})
	case history.TakeKey, history.Duplicate:
		r.useKey(m, k)
	case evidence.Arrive:
		r.of(k).hasArrived = true
	case history.Rewrite, history.Expedite, history.Wake, evidence.Leave:
		delete(r.promoted, k)
	case history.Fire:
		if m.ID != history.NoJob {
			r.ticks[k] = tick{m.Key, m.Due}
		}
	case history.Reserve:
		r.reserved[k] = true
	case history.Orphan:
		r.of(k).bare = true
	case history.Bye, history.Condemn, history.Gone, history.Raise:
		r.session(s, m, t)
	}
}

// change records a move that Kelpie makes only on request, such as a cancel or a retry.
func (r *replay) change(s history.Step, what string, k key, t int64) {
	r.changes[what][k]++
	r.when[what][k] = append(r.when[what][k], t)
	r.note(s, record{key: k, verb: what})
}

// mark records the cancel of an active job.
func (r *replay) mark(k key) {
	if list := r.byJob[k]; len(list) > 0 {
		list[len(list)-1].marked = true
	}
}

// whyStale returns the reason for which a result was refused.
func (r *replay) whyStale(m history.Move, k key) string {
	a := r.byToken[token{k, m.Fence, m.Session}]
	switch {
	case a != nil && a.end != nil && a.end.verb == removal:
		return orphaned
	case m.Again && a != nil && a.end != nil && a.end.verb != "":
		return repeated
	}
	return refused
}

func (r *replay) of(k key) *stored {
	if r.stored[k] == nil {
		r.stored[k] = &stored{}
	}
	return r.stored[k]
}

func (r *replay) note(s history.Step, rec record) {
	rec.index = s.Index
	r.last[s.Queue] = append(r.last[s.Queue], rec)
}

func (r *replay) store(s history.Step, k key) {
	st := r.of(k)
	st.us, st.seen, st.bare = s.US, true, false
	if r.first == 0 || s.US < r.first {
		r.first = s.US
	}
	r.changes[history.Store][k]++
	r.note(s, record{key: k, verb: history.Store})
}

func (r *replay) claim(s history.Step, m history.Move, k key) {
	a := &attempt{key: k, n: len(r.attempts), fence: m.Fence, session: m.Session, us: s.US, spent: m.Spent, due: r.promoted[k]}
	a.ready = cmp.Or(a.due*1000, r.ready[k])
	delete(r.ready, k)
	a.max = r.space.Queue(k.queue).Job(k.id).Max
	delete(r.promoted, k)
	r.attempts = append(r.attempts, a)
	r.byToken[token{k, m.Fence, m.Session}] = a
	ticket := claimKey{k, m.Fence, nodeOf(m.Session)}
	r.byClaim[ticket] = append(r.byClaim[ticket], a)
	r.byJob[k] = append(r.byJob[k], a)
	r.slotChanges = append(r.slotChanges, slotChange{s.US, a.session, claims})
	r.note(s, record{attempt: a, key: k})
}

func (r *replay) ended(s history.Step, m history.Move, k key) {
	e := &ending{verb: m.Verb, to: m.To, us: s.US, pulled: m.What == history.Settle && s.Who == ""}
	if m.Verb == "T" || m.Verb == "K" { // a node that has taken over a lease also ends it without a session
		e.pulled = false
	}
	e.spends = m.What == history.Reclaim && (m.To == life.Waiting || m.To == life.Delayed || m.To == life.Dead)
	if m.What == history.Settle {
		r.n["settle "+m.Verb]++
		r.timeline = append(r.timeline, s.US)
	}
	if m.To == life.Cancelled && m.Verb != "E" {
		r.n[obeyed]++
	}
	if m.What == history.Reclaim && m.To == life.Nowhere {
		r.of(k).bare = true
	}
	if m.To != life.Waiting && m.To != life.Delayed {
		r.ends++
		r.to = max(r.to, s.US)
	}
	if m.To == life.Dead {
		r.n["dead"]++
	}
	r.slotChanges = append(r.slotChanges, slotChange{s.US, m.Session, frees})
	a := r.byToken[token{k, m.Fence, m.Session}]
	if a == nil {
		return
	}
	a.end = e
	if m.What == history.Reclaim {
		r.reclaims = append(r.reclaims, a)
	}
	r.note(s, record{attempt: a, end: e, key: k})
}

// removal is the verb of an attempt that ended because an operator removed its job.
const removal = "removed"

func (r *replay) remove(s history.Step, m history.Move, k key) {
	r.removed[k] = true
	delete(r.promoted, k)
	if m.From != life.Active || len(r.byJob[k]) == 0 {
		return
	}
	list := r.byJob[k]
	a := list[len(list)-1]
	a.end = &ending{verb: removal, to: m.To, us: s.US}
	r.slotChanges = append(r.slotChanges, slotChange{s.US, a.session, frees})
	r.note(s, record{attempt: a, end: a.end, key: k})
}

// takeBack undoes the steps that Redis has lost.
func (r *replay) takeBack(s history.Step, clock *history.Clock) {
	r.backs[s.Queue]++
	delete(r.whole, s.Queue)
	us, _, known := clock.Redis(s.T)
	records := r.last[s.Queue]
	n := len(records)
	for ; n > 0 && records[n-1].index >= s.Index; n-- {
		switch rec := records[n-1]; {
		case rec.verb != "":
			r.changes[rec.verb][rec.key]--
		case rec.end != nil:
			rec.attempt.undone = rec.end
			if rec.attempt.end == rec.end {
				rec.attempt.end = nil
			}
			if known && !rec.attempt.lost {
				r.slotChanges = append(r.slotChanges, slotChange{us, rec.attempt.session, claims})
			}
		default:
			rec.attempt.lost = true
			if known && rec.attempt.end == nil {
				r.slotChanges = append(r.slotChanges, slotChange{us, rec.attempt.session, frees})
			}
		}
	}
	r.last[s.Queue] = records[:n]
}
