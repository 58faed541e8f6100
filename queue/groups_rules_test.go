package queue

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/kelpiehq/kelpie/internal/store/logstore"
)

// groupRules says which job may start, by the rules of docs/reference/group-rules.md. It learns from the log where
// the jobs are, and judges each claim. It knows nothing of lanes, turns, timers and slots.
type groupRules struct {
	mode   groupMode
	at     time.Time
	jobs   []*groupedJob // that have not ended, and dead ones
	groups []*ruledGroup // the first one is NoGroup
	events int           // numbers the arrivals and the turns

	lastFence int64

	queuePaused  bool
	queueLimit   int
	queueBucket  tokenBucket
	defaultLimit int
}

// groupMode says under which conditions the model runs.
type groupMode string

const (
	modeExact  groupMode = "exact"  // all rules hold
	modeTight  groupMode = "tight"  // with three lanes jobs wait in the inbox, so only limits and order hold
	modeBeside groupMode = "beside" // the same, and one node sorts only up to the first job without a lane
	modeMixed  groupMode = "mixed"  // a node ignores groups and keys get lost: each job still runs once
)

type groupedJob struct {
	id, kind string
	group    *ruledGroup
	order    Order
	priority int
	unique   string // its key

	mayExpire bool

	state    State
	class    int   // a postponed suspect returns with class 0
	arrival  int   // when it last became waiting
	returned bool  // it was released or reclaimed, and stands before the others of its class
	repeated bool  // it has become waiting more than once
	fence    int64 // of its last claim
}

type ruledGroup struct {
	name    string
	orders  []Order // its jobs get one of these
	limit   *int    // nil: the default
	weight  int
	ownRate bool
	bucket  tokenBucket
	paused  bool
	hold    time.Time
	head    *groupedJob
	turn    int // of its last start; 0 if that does not tell its place
}

// tokenBucket counts its tokens as time: one token is every.
type tokenBucket struct {
	every, size, level time.Duration
	filled             time.Time
	starts             map[int64]time.Time // by fence, without the claims that were handed back unstarted
}

func newTokenBucket(r Rate) tokenBucket {
	if r.Jobs == 0 {
		return tokenBucket{}
	}
	every := time.Second / time.Duration(r.Jobs)
	size := every * time.Duration(r.Burst)
	return tokenBucket{every, size, size, noon, map[int64]time.Time{}}
}

func (b *tokenBucket) hasToken(now time.Time) bool {
	if b.every > 0 {
		b.level, b.filled = min(b.level+now.Sub(b.filled), b.size), now
	}
	return b.level >= b.every
}

// brokenRule is the panic that ends a run of the model.
type brokenRule string

func obey(holds bool, format string, args ...any) {
	if !holds {
		panic(brokenRule(fmt.Sprintf(format, args...)))
	}
}

func (j *groupedJob) String() string {
	if j == nil {
		return "no job"
	}
	return fmt.Sprintf("%s (group %s, order %q, class %d, %s)", j.id, j.group.name, j.order, j.class, j.state)
}

func (r *groupRules) job(id string) *groupedJob {
	if i := slices.IndexFunc(r.jobs, func(j *groupedJob) bool { return j.id == id }); i >= 0 {
		return r.jobs[i]
	}
	return nil
}

// in returns the jobs of a group in some states. nil stands for all groups.
func (r *groupRules) in(g *ruledGroup, states ...State) (found []*groupedJob) {
	for _, j := range r.jobs {
		if (g == nil || j.group == g) && slices.Contains(states, j.state) {
			found = append(found, j)
		}
	}
	return found
}

func (r *groupRules) active(g *ruledGroup) int { return len(r.in(g, Active)) }

func (r *groupRules) atLimit(g *ruledGroup) bool {
	limit := r.defaultLimit
	if g.limit != nil {
		limit = *g.limit
	} else if g.name == NoGroup {
		limit = 0
	}
	return limit > 0 && r.active(g) >= limit
}

// compareJobs is the order within a group. Returned jobs have none among each other.
func compareJobs(a, b *groupedJob) int {
	place := func(j *groupedJob) int {
		if j.returned {
			return 0
		}
		return j.arrival
	}
	return cmp.Or(cmp.Compare(a.class, b.class), cmp.Compare(place(a), place(b)))
}

// next returns the head of a group, or else its first waiting job.
func (r *groupRules) next(g *ruledGroup) *groupedJob {
	if waiting := r.in(g, Waiting); g.head == nil && len(waiting) > 0 {
		return slices.MinFunc(waiting, compareJobs)
	}
	return g.head
}

func (r *groupRules) groupState(g *ruledGroup) GroupState {
	switch j := r.next(g); {
	case j != nil && j.state == Dead:
		return GroupBlocked
	case g.paused:
		return GroupPaused
	case j != nil && (j.state != Waiting || j.order != "" && r.active(g) > 0):
		return GroupInOrder
	case r.atLimit(g):
		return GroupAtLimit
	case g.hold.After(r.at):
		return GroupHeld
	case !g.bucket.hasToken(r.at):
		return GroupAtRate
	case j != nil:
		return GroupReady
	}
	return GroupIdle
}

// ready returns the groups with a job that is not throttled.
func (r *groupRules) ready() []*ruledGroup {
	return slices.DeleteFunc(slices.Clone(r.groups), func(g *ruledGroup) bool {
		return r.groupState(g) != GroupReady || !r.queueBucket.hasToken(r.at)
	})
}

func (r *groupRules) queueIsOpen() bool {
	return !r.queuePaused && (r.queueLimit == 0 || len(r.in(nil, Active)) < r.queueLimit)
}

// checkLimits judges the start of a job, and spends its tokens.
func (r *groupRules) checkLimits(j *groupedJob, expired bool) {
	g := j.group
	obey(r.queueIsOpen(), "queue: %v starts in a queue that is paused or at its limit", j)
	obey(!r.atLimit(g), "limit: %v starts beside %d others", j, r.active(g))
	obey(!g.paused, "pause: %v starts", j)
	obey(!g.hold.After(r.at), "hold: %v starts %v too early", j, g.hold.Sub(r.at))
	for _, b := range []*tokenBucket{&g.bucket, &r.queueBucket} {
		if !expired {
			obey(b.hasToken(r.at), "rate: %v starts without a token of %v", j, b.every)
			if b.level -= b.every; b.every > 0 {
				b.starts[j.fence] = r.at
			}
		}
	}
}

// returnTokens follows a claim that is handed back unstarted. The time until the last claim is lost.
func (r *groupRules) returnTokens(j *groupedJob) {
	for _, b := range []*tokenBucket{&j.group.bucket, &r.queueBucket} {
		if _, spent := b.starts[j.fence]; spent {
			delete(b.starts, j.fence)
			b.hasToken(r.at)
			b.level += max(b.every-time.Duration(r.lastFence-j.fence)*time.Microsecond, 0)
		}
	}
}

// checkStarts judges the attempts that have really started, as if no other had been claimed.
func (r *groupRules) checkStarts() {
	all := []tokenBucket{r.queueBucket}
	for _, g := range r.groups {
		all = append(all, g.bucket)
	}
	for _, b := range all {
		b.level, b.filled = b.size, noon
		for _, fence := range slices.Sorted(maps.Keys(b.starts)) {
			obey(b.hasToken(b.starts[fence]), "rate: the attempt with fence %d passes the rate of one in %v", fence, b.every)
			b.level -= b.every
		}
	}
}

// checkOrder judges a job that leaves its group's line. passes says which kinds the node does not want.
func (r *groupRules) checkOrder(j *groupedJob, passes func(kind string) bool) {
	g := j.group
	obey(g.head == nil || g.head == j, "order: %v overtakes the head %v", j, g.head)
	obey(j.order == "" || r.active(g) == 0, "order: %v starts beside %d others", j, r.active(g))
	for _, other := range r.in(g, Waiting) {
		known := r.mode == modeExact || other.class == j.class && !other.repeated && !j.repeated
		if g.head == nil && known && compareJobs(other, j) < 0 {
			obey(passes(other.kind) && other.order == "" && j.order == "", "order: %v overtakes %v", j, other)
		}
	}
}

// checkFairness judges the choice of a group by a node that wants all kinds.
func (r *groupRules) checkFairness(j *groupedJob) {
	g := j.group
	for _, other := range r.ready() {
		better := cmp.Or(cmp.Compare(r.next(other).class, j.class), cmp.Compare(r.active(other)/other.weight, r.active(g)/g.weight))
		obey(better >= 0, "fairness: %v starts beside %d others, before %v beside %d", j, r.active(g), r.next(other), r.active(other))
		obey(better > 0 || other.turn == 0 || other.turn >= g.turn, "turns: %v starts before %v", j, r.next(other))
	}
}

// take notes that a job leaves its group's line, to run or to be postponed.
func (r *groupRules) take(j *groupedJob) {
	g := j.group
	if j.order != "" {
		g.head = j
	}
	if r.events++; g.weight == 1 {
		g.turn = r.events
	}
}

// move follows a job to its next state.
func (r *groupRules) move(j *groupedJob, m logstore.LogMove) {
	g, from := j.group, j.state
	j.state = m.To
	switch {
	case m.What == "later":
		j.class = 0
	case m.What != "promote" && (from != Waiting || m.To != Waiting):
		j.class = 9 - j.priority
	}
	if m.To == Waiting && from != Waiting {
		r.events++
		j.returned, j.repeated, j.arrival = from == Active, j.arrival > 0, r.events
	}
	ended := !slices.Contains([]State{Waiting, Delayed, Active, Dead}, m.To)
	if g.head == j && (ended || m.To == Dead && j.order == OrderSkipDead) {
		g.head = nil
	}
	if ended {
		r.jobs = slices.DeleteFunc(r.jobs, func(other *groupedJob) bool { return other == j })
	}
	if len(r.in(g, Waiting)) == 0 {
		g.turn = 0 // it may lose its record, and come back behind all others
	}
}
