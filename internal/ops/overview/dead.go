package overview

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/kelpiehq/kelpie/internal/ops/view"
	"github.com/kelpiehq/kelpie/internal/store/deadstore"
	"github.com/kelpiehq/kelpie/internal/store/historystore"
	"github.com/kelpiehq/kelpie/internal/store/nodestore"
	"github.com/kelpiehq/kelpie/queue"
)

// An operator cannot read through thousands of dead jobs, so the overview groups them by cause, which is a kind
// together with a similar error. Reading all dead jobs of a queue at once would block Redis. So a deadstore.Counter
// goes through them in short steps, and one round through them is a "pass". A new pass begins when the dead jobs
// have changed. deadproblems.go turns the groups into problems.

const (
	maxGroups    = 200 // the most groups of one queue in a snapshot
	deadPerCall  = 40  // the most queues in one script call
	stepsPerTurn = 5   // the most steps in one call of readDead; a deadstore.Counter needs that many for a few new jobs

	regroupPeriod = time.Minute
)

// deadIndex is what the reader knows of the dead jobs of a queue.
type deadIndex struct {
	counter  deadstore.Counter
	countFor deadVersion // the version at which the present or last pass began
	isWhole  bool        // a pass has ended, so that groups counts all jobs of some moment
	readAt   time.Time

	groups    []DeadGroup
	groupedAt time.Time
	works     map[string]historystore.Worked // by kind, when its jobs have completed
	worksAt   time.Time
}

// deadVersion changes with the dead jobs of a queue.
type deadVersion struct {
	size, deaths int64
	edits        string
}

// scheduledRun is zero for a job that no schedule has started.
type scheduledRun struct {
	schedule string
	tick     int64 // ms
}

func (q *queueState) deadVersion() deadVersion {
	return deadVersion{q.Dead, q.Totals.Dead, q.deadEdits}
}

func (d *deadIndex) counting(size int64) bool { return !d.counter.IsDone() || size != d.countFor.size }

// readDead begins a pass for each queue whose dead jobs have changed, and takes the passes some steps further.
func (r *reader) readDead(ctx context.Context) (bool, error) {
	var behind []*queueState
	for _, q := range r.queues {
		d := &q.dead
		switch {
		case q.Away:
		case q.Dead == 0 && d.countFor.size > 0:
			*d, r.dead = deadIndex{}, nil
			q.OtherDead, q.otherInHour = 0, 0
		case q.Dead == 0:
		case !d.counter.IsDone():
			behind = append(behind, q)
		case d.countFor != q.deadVersion() && time.Since(d.readAt) >= d.counter.Pause():
			d.countFor = q.deadVersion()
			d.counter.Begin()
			behind = append(behind, q)
		case time.Since(d.groupedAt) > regroupPeriod: // older deaths drop out of the count for the last hour
			r.group(q)
		}
	}
	if len(behind) == 0 {
		return false, nil
	}
	now := time.Now()
	urgency := func(q *queueState) float64 { // large queues get more turns
		return min(now.Sub(q.dead.readAt), time.Minute).Seconds() * float64(max(q.Dead-int64(q.dead.counter.Jobs()), 100))
	}
	slices.SortFunc(behind, func(a, b *queueState) int {
		return cmp.Or(trueFirst(a.shown, b.shown), cmp.Compare(urgency(b), urgency(a)))
	})
	behind = first(behind, deadPerCall)
	var err error
	for step := 0; step < stepsPerTurn && len(behind) > 0 && err == nil; step++ {
		err = r.stepDead(ctx, behind)
		behind = filter(behind, func(q *queueState) bool { return !q.Away && !q.dead.counter.IsDone() })
	}
	for _, q := range behind {
		// The first count shows its progress. After that, the old groups are closer to the truth than a part of the new.
		if d := &q.dead; !d.isWhole && (len(d.groups) == 0 || time.Since(d.groupedAt) > time.Second) {
			r.group(q)
		}
	}
	return true, err
}

// stepDead does one step for the first of these queues.
func (r *reader) stepDead(ctx context.Context, queues []*queueState) error {
	var args []any
	for _, q := range queues {
		args = append(args, q.dead.counter.Request()...)
	}
	replies, err := survey(ctx, r.store, "dead", queues, deadstore.Keys, args...)
	for i, q := range queues[:len(replies)] {
		d := &q.dead
		d.readAt = time.Now()
		switch {
		case q.Away:
			continue
		case replies[i] == nil: // a key has the wrong type, which is a problem of its own
			d.counter = deadstore.Counter{}
		default:
			d.counter.Apply(replies.List(i))
		}
		if d.counter.IsDone() {
			d.isWhole = true
			r.group(q)
		}
	}
	return err
}

// group computes the groups of a queue from its counter.
func (r *reader) group(q *queueState) {
	d, hourAgo := &q.dead, r.known.At.Add(q.Ahead-time.Hour).UnixMilli()
	d.groups, d.groupedAt, r.dead = nil, time.Now(), nil
	q.OtherDead, q.otherInHour = 0, 0
	for _, c := range d.counter.Tally().LargestFirst() {
		g := DeadGroup{
			DeadGroup: queue.DeadGroup{
				Cause: c.Code, Queue: q.Name, Kind: c.Kind, Error: c.Text, Jobs: c.Jobs,
				First: time.UnixMilli(c.First).UTC(), Last: time.UnixMilli(c.Last).UTC(),
			},
			Example: c.Example, Newest: c.Newest, run: scheduledRun{c.Schedule, c.Tick}, crashes: c.Crashes,
			hasSaved: c.HasSaved, hasStalled: c.HasStalled, hasFlowJob: c.HasFlowJob,
		}
		for _, second := range c.Recent {
			if second.Last > hourAgo {
				g.LastHour += second.Jobs
				g.Hour[min(int((second.Last-hourAgo)/180_000), len(g.Hour)-1)] += int32(second.Jobs)
			}
		}
		if len(d.groups) < maxGroups {
			d.groups = append(d.groups, g)
		} else {
			q.OtherDead += g.Jobs
			q.otherInHour += g.LastHour
		}
	}
}

func largestFirst(a, b *DeadGroup) int {
	if order := cmp.Or(cmp.Compare(b.Jobs, a.Jobs), b.Last.Compare(a.Last)); order != 0 {
		return order
	}
	return cmp.Or(cmp.Compare(a.Queue, b.Queue), cmp.Compare(a.Cause, b.Cause))
}

// readWorks reads when jobs of each kind have completed, for the queues with dead jobs. A completion after the last
// death suggests that the cause is gone.
func (r *reader) readWorks(ctx context.Context) (bool, error) {
	period := time.Now().Truncate(10 * time.Second) // so that the queues share calls
	old := first(filter(r.queues, func(q *queueState) bool {
		return !q.Away && q.Dead > 0 && q.Totals.Completed > 0 && !q.dead.worksAt.Equal(period)
	}), commandsPerCall)
	if len(old) == 0 {
		return false, nil
	}
	lists, err := survey(ctx, r.store, "command", old, []string{"worked"}, slices.Repeat([]any{"zrange", 3, -historystore.MaxWorked, -1, "withscores"}, len(old))...)
	for i, q := range old[:len(lists)] {
		works := historystore.WorkedOf(parseSortedSet(lists.List(i)))
		if q.dead.worksAt = period; !maps.Equal(works, q.dead.works) {
			q.dead.works, r.dead = works, nil
		}
	}
	return true, err
}

// deadGroups returns the groups of all queues.
func (r *reader) deadGroups() []DeadGroup {
	if r.dead != nil {
		return r.dead
	}
	var all []*DeadGroup
	for _, q := range r.queues {
		for i := range q.dead.groups {
			g := &q.dead.groups[i]
			if at, works := q.dead.works[g.Kind].Since(g.Last); works && q.dead.counter.IsDone() {
				g.WorksSince = at
			}
			all = append(all, g)
		}
	}
	slices.SortFunc(all, largestFirst)
	r.dead = view.Map(all, func(g *DeadGroup) DeadGroup { return *g })
	return r.dead
}

// withCulprits returns the groups with the fields Job and Crashed set, which depend on the nodes that are failing
// now. It does not modify the slice that it gets.
func withCulprits(groups []DeadGroup, live []nodestore.NodeInfo) []DeadGroup {
	if !slices.ContainsFunc(groups, func(g DeadGroup) bool { return g.crashes != nil }) {
		return groups
	}
	return view.Map(groups, func(g DeadGroup) DeadGroup {
		for _, c := range slices.Backward(g.crashes) {
			if g.Crashed = view.Crashed(c.Failures, live); g.Crashed != "" {
				g.Job = c.Job
				break
			}
		}
		return g
	})
}
