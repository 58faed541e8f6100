package check

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/kelpiehq/kelpie/chaos/history"
	"github.com/kelpiehq/kelpie/chaos/life"
	"github.com/kelpiehq/kelpie/internal/jobdata"
)

// The jobs of a queue can belong to groups, such as one for each tenant. A group can have a limit of active jobs
// and a rate, can be paused or on hold, and can demand that its jobs run in order. Chaos runs change these settings
// while they kill nodes.
//
// The judge replays each queue's log with its own small model of groups. At each claim it checks that the group was
// allowed to start a job (rule "groups"), and that this job was the next in line (rule "order"). It also measures the
// opposite mistake: for how long a group could have started a job and did not.
//
// The verbs of results in the log are C (completed), R (retry), D (dead), S (snoozed) and E (expired).

// groupQueue replays the log of one queue, and tracks the state of its groups. Its times are µs of Redis's clock.
type groupQueue struct {
	*judge
	name     string
	step     history.Step // the log entry that is being replayed
	us       int64        // the time of that entry
	groups   map[string]*group
	jobs     map[string]*member
	bucket   bucket // for the rate of the whole queue
	limit    string // the default limit of groups, as written in the log
	rate     string // the default rate, likewise
	arrivals int
	ran      map[*attempt]*run
	killed   map[string]int64 // when each session was killed
}

// group is the state of a group.
type group struct {
	name        string
	limit, rate string // as written in the log; "-": the default applies
	paused      bool
	hold        int64 // until when the group is on hold
	bucket      bucket
	active      int
	waiting     []*member
	head        *member // the ordered job that the other jobs of the group must wait for
	since       int64   // since when mayStart has been true; 0: it is false
	killed      int64   // when a node was killed whose slots the group has not yet used again
}

// member is a job in a group.
type member struct {
	id       string
	group    *group
	order    jobdata.Order
	priority int
	arrival  int  // its number among the jobs that became waiting, from 1; 0: its order is not judged
	unplaced bool // its order is never judged: its priority is unknown, or it was replaced or rescheduled
	place    string
}

// bucket models a rate as a token bucket. The log does not show whether each claim took a token, or how many tokens
// a new rate began with. So the model keeps two estimates of the time at which the bucket is full again. The
// earliest proves that a job started too soon, and the latest proves that a job could have started.
type bucket struct {
	every, span      int64 // the time between two tokens, and from empty to full
	earliest, latest int64
}

func (b *bucket) setRate(text string) {
	var every, span int64
	if r := jobdata.DecodeRate(text); r.Jobs > 0 {
		every = (r.Per.Microseconds() + int64(r.Jobs) - 1) / int64(r.Jobs)
		span = every * int64(r.Burst)
	}
	if every != b.every || span != b.span {
		b.every, b.span, b.earliest = every, span, 0
	}
}

// tokenAt returns the time from which the bucket has a token, given the time at which it is full.
func (b *bucket) tokenAt(full int64) int64 {
	if b.every == 0 {
		return 0
	}
	return full - b.span + b.every
}

// checkGroups checks that no Redis key of groups is left at the end, and replays each queue by the rules of groups.
// It skips the replay if Redis has lost writes, because this model cannot undo steps.
func (j *judge) checkGroups() {
	if f := j.h.Final; f != nil && f.Settled {
		for _, name := range slices.Sorted(maps.Keys(f.Queues)) {
			if left := f.Queues[name].GroupKeys; len(left) > 0 {
				j.violated(groups, "queue %s still has the keys %s after all jobs have ended", name, strings.Join(left, ", "))
			}
		}
	}
	if j.h.Run.Settings.Work.Grouped == 0 || len(j.log.backs) > 0 {
		return
	}
	ran, killed := map[*attempt]*run{}, map[string]int64{}
	for _, r := range j.runs.all {
		ran[r.claim] = r
	}
	for _, e := range j.h.FaultEvents {
		if us, _, known := j.h.Clock.Redis(e.T); known && e.Signal == "KILL" {
			killed[e.Session] = us
		}
	}
	for _, name := range j.h.Run.Settings.Queues {
		q := &groupQueue{judge: j, name: name, groups: map[string]*group{}, jobs: map[string]*member{}, ran: ran, killed: killed}
		q.replaySteps(slices.DeleteFunc(slices.Clone(j.h.Steps), func(s history.Step) bool { return s.Queue != name }))
	}
}

func (q *groupQueue) replaySteps(steps []history.Step) {
	for _, s := range steps {
		for _, m := range s.Moves {
			if m.What == history.InGroup {
				q.identify(m)
			}
		}
	}
	for _, s := range steps {
		s = q.onOneClock(s)
		q.step, q.us = s, s.US
		for _, g := range q.groups {
			q.measureIdle(g)
		}
		for _, m := range s.Moves {
			q.apply(m)
		}
		for _, g := range q.groups {
			q.noteReady(g)
		}
	}
}

func (q *groupQueue) group(name string) *group {
	if q.groups[name] == nil {
		q.groups[name] = &group{name: name, limit: "-", rate: "-"}
		q.setRates()
	}
	return q.groups[name]
}

// job returns the model of a job. It takes the group, the order and the priority from the call that enqueued the
// job. If there is not exactly one such call, identify takes group and order from the log instead.
func (q *groupQueue) job(id string) *member {
	if q.jobs[id] == nil {
		x := &member{id: id, group: q.group(jobdata.NoGroup), unplaced: true}
		if made := q.calls.made[key{q.name, id}]; len(made) == 1 {
			c := made[0]
			x = &member{id: id, group: q.group(cmp.Or(c.Group, jobdata.NoGroup)), order: jobdata.Order(c.Order), priority: c.Priority}
		}
		q.jobs[id] = x
	}
	return q.jobs[id]
}

// identify checks that the log shows the same group and order for a job as the call that enqueued it. The log
// writes S for the order strict, and K for skip-dead.
func (q *groupQueue) identify(m history.Move) {
	x, g := q.job(m.ID), q.group(cmp.Or(m.Key, jobdata.NoGroup))
	order := map[string]jobdata.Order{"S": jobdata.OrderStrict, "K": jobdata.OrderSkipDead}[m.Verb]
	if !x.unplaced && (x.group != g || x.order != order) {
		q.violated(groups, "%s/%s was enqueued in group %s with order %q, and claimed in group %s with order %q",
			q.name, m.ID, x.group.name, x.order, g.name, order)
	}
	x.group, x.order = g, order
}

// setting returns a group's own value, or the default.
func (g *group) setting(own, byDefault string) string {
	if own != "-" || g.name == jobdata.NoGroup {
		return own
	}
	return byDefault
}

func (q *groupQueue) limitOf(g *group) int {
	n, _ := strconv.Atoi(g.setting(g.limit, q.limit)) // 0 if it is not set
	return n
}

func (q *groupQueue) setRates() {
	for _, g := range q.groups {
		g.bucket.setRate(g.setting(g.rate, q.rate))
	}
}

func (q *groupQueue) apply(m history.Move) {
	switch values := append(strings.Split(m.Key, ","), "", "", ""); m.What {
	case history.Rates:
		q.bucket.setRate(values[0])
		q.limit, q.rate = values[1], values[2]
		q.setRates()
	case history.Configure:
		g := q.group(m.ID)
		g.limit, g.rate, g.paused = values[0], values[1], values[3] != "-"
		if m.Verb == "R" {
			g.hold = 0
		}
		q.setRates()
	case history.HoldGroup:
		g := q.group(m.Key)
		g.hold = max(g.hold, m.Until*1000)
		q.events[groupHolds]++
	case history.Claim, history.Later, history.SpentOut:
		q.take(q.job(m.ID), m)
		q.move(q.job(m.ID), m)
	case history.Settle, history.Reclaim:
		q.endAttempt(q.job(m.ID), m)
		q.move(q.job(m.ID), m)
	case history.Store, history.Promote, history.Expedite, history.Revive, history.Reschedule, history.Rewrite,
		history.Cancel, history.Remove, history.Forget, history.Drop:
		q.move(q.job(m.ID), m)
	}
}

// endAttempt handles the end of an attempt. If the job was reclaimed, it notes when the node was killed. If the
// handler's ledger says that it put its group on hold, it applies that hold, whether or not the log shows it.
func (q *groupQueue) endAttempt(x *member, m history.Move) {
	g, r := x.group, q.ran[q.attemptOf(m)]
	switch {
	case m.What == history.Reclaim:
		g.killed = cmp.Or(g.killed, q.killed[m.Session])
	case r != nil && r.Hold > 0 && g.name != jobdata.NoGroup && strings.Contains("CRDS", m.Verb):
		g.hold = max(g.hold, (q.us/1000+r.Hold.Milliseconds())*1000)
	}
}

func (q *groupQueue) attemptOf(m history.Move) *attempt {
	return q.log.byToken[token{key{q.name, m.ID}, m.Fence, m.Session}]
}

// move puts a job into its new place.
func (q *groupQueue) move(x *member, m history.Move) {
	g := x.group
	if x.place == life.Active {
		g.active--
	}
	g.waiting = slices.DeleteFunc(g.waiting, func(y *member) bool { return y == x })
	x.place, x.arrival = m.To, 0
	x.unplaced = x.unplaced || m.What == history.Rewrite || m.What == history.Reschedule
	switch {
	case m.To == life.Active:
		g.active++
	case m.To == life.Waiting:
		g.waiting = append(g.waiting, x)
		if q.arrivals++; !x.unplaced && (m.What == history.Store || m.What == history.Promote) {
			x.arrival = q.arrivals
		}
	case m.To == life.Delayed, g.head != x:
	case m.To == life.Dead && x.order == jobdata.OrderStrict:
		q.events[groupsBlocked]++
	default:
		g.head = nil
	}
}

// take checks a job that a claim took from its group: the group must have been allowed to start a job, and this job
// must have been the next in line.
func (q *groupQueue) take(x *member, m history.Move) {
	g := x.group
	q.checked(groups, 1)
	q.checked(order, 1)
	tell := func(rule, text string, args ...any) {
		q.violated(rule, "%s/%s of group %s was taken "+text, append([]any{q.name, x.id, g.name}, args...)...)
	}
	switch limit := q.limitOf(g); {
	case g.paused:
		tell(groups, "while the group was paused")
	case g.hold > q.us:
		tell(groups, "%d ms before the end of a hold", (g.hold-q.us)/1000)
	case limit > 0 && g.active >= limit:
		tell(groups, "beside %d active jobs, with a limit of %d", g.active, limit)
	case g.active+1 == limit:
		q.events[groupsFull]++
	}
	before := slices.IndexFunc(g.waiting, func(y *member) bool {
		isEarlier := x.arrival > 0 && y.arrival > 0 && cmp.Or(x.priority-y.priority, y.arrival-x.arrival) < 0
		return isEarlier && (y.order != "" || !q.mayLeave(q.step, y.id))
	})
	switch {
	case g.head == x:
		q.events[headsAgain]++
	case g.head != nil:
		tell(order, "while the head %s was %s", g.head.id, g.head.place)
	case x.order != "" && g.active > 0:
		tell(order, "as the head, beside %d active jobs", g.active)
	case before >= 0:
		tell(order, "before %s", g.waiting[before].id)
	}
	if x.order != "" {
		g.head = x
	}
	if m.What != history.Claim {
		return
	}
	for _, b := range []*bucket{&g.bucket, &q.bucket} {
		if early := q.spend(b, q.attemptOf(m)); early > 0 {
			tell(groups, "%d µs before a token, at one token in %d µs", early, b.every)
		}
	}
}

// spend takes a token from a bucket for an attempt. A positive result says by how many µs the claim came before a
// token. An attempt has certainly taken a token if its handler started, and certainly none if its job had expired.
func (q *groupQueue) spend(b *bucket, a *attempt) (early int64) {
	if b.every == 0 {
		return 0
	}
	if a.end == nil || a.end.verb != "E" {
		b.latest = max(b.latest, q.us) + b.every
	}
	if early = b.tokenAt(b.earliest) - q.us; early <= 0 && q.ran[a] != nil {
		if b.earliest = max(b.earliest, q.us) + b.every; b.tokenAt(b.earliest) > q.us {
			q.events[ratesUsed]++
		}
	}
	return early
}

// mayStart reports whether a group certainly has a job that can start, apart from holds and rates.
func (q *groupQueue) mayStart(g *group) bool {
	switch limit := q.limitOf(g); {
	case len(g.waiting) == 0, g.paused, limit > 0 && g.active >= limit:
		return false
	case g.head != nil:
		return g.head.place == life.Waiting
	}
	return g.active == 0 || !slices.ContainsFunc(g.waiting, func(x *member) bool { return x.order != "" })
}

// readyAt returns the time from which neither a hold nor a rate keeps the group's jobs from starting.
func (q *groupQueue) readyAt(g *group) int64 {
	return max(g.hold, g.bucket.tokenAt(g.bucket.latest), q.bucket.tokenAt(q.bucket.latest))
}

// measureIdle is called before each step, and measures for how long a group has had a job that could start. The
// start of one job does not end that time if a further job could start too, because a bug may have made the group
// lose some of its slots.
func (q *groupQueue) measureIdle(g *group) {
	if g.since == 0 {
		return
	}
	g.since = min(max(g.since, q.readyAt(g)), q.us) // this step may end a hold or a rate
	if q.slots.free(g.since, q.us) {
		q.v.Measures[GroupIdle] = max(q.v.Measures[GroupIdle], float64(q.us-g.since)/1000)
	}
}

// noteReady is called after each step, and notes whether the group can start a job. Once it cannot, the group has
// started all that it may, so its recovery from the kill of a node is over.
func (q *groupQueue) noteReady(g *group) {
	if q.mayStart(g) && q.readyAt(g) <= q.us {
		g.since = cmp.Or(g.since, q.us)
		return
	}
	if g.killed > 0 && q.slots.free(cmp.Or(g.since, q.us), q.us) {
		q.v.Measures[GroupRecovery] = max(q.v.Measures[GroupRecovery], float64(q.us-g.killed)/1000)
	}
	g.since, g.killed = 0, 0
	if q.mayStart(g) {
		g.since = q.us
	}
}
