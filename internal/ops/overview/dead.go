package overview

import (
	"cmp"
	"context"
	"fmt"
	"hash/maphash"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/internal/ops/view"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/historystore"
	"github.com/kelpiehq/kelpie/queue"
)

const (
	maxGroups     = 200 // of a queue in a snapshot
	deadPerCall   = 40  // queues
	maxExample    = 200 // characters
	regroupPeriod = time.Minute
	largeIndex    = 100_000 // dead jobs, above which a pass over a deadIndex takes noticeable time
)

// deadIndex mirrors the sorted set dead of a queue, with the cause of each job. New jobs come at
// its end. After a removal it reads the ids again, but no errors that it knows.
type deadIndex struct {
	jobs    []deadJob
	lastID  string
	earlier map[deadKey]*cause // the jobs before a removal, until the index is complete again
	idsOnly bool               // the next jobs are probably in earlier
	causes  map[string]*cause
	crashes map[deadKey]crash // the few jobs that have probably crashed nodes or workers
	readFor [2]int64          // deadVersion when the index was last complete
	partial bool
	readAt  time.Time
	edits   string // deadEdits of the queue when the index began

	groups    []DeadGroup
	groupedAt time.Time
	works     map[string]historystore.Worked // by kind
	worksAt   time.Time
}

type deadKey struct {
	id uint64 // a hash
	ms int64
}

type deadJob struct {
	deadKey
	cause *cause
}

type cause struct {
	code, kind, text, example string
	newest                    string // the id of its last job
	hasSaved, hasStalled      bool   // one of its jobs
	hasFlowJob                bool
	run                       scheduledRun // of its last job
}

// scheduledRun is zero for a job that no schedule has started.
type scheduledRun struct {
	schedule string
	tick     int64 // ms
}

type crash struct {
	job      string
	failures []queue.Failure
}

var seed = maphash.MakeSeed()

func keyAt(list store.Reply, i int) deadKey {
	return deadKey{maphash.String(seed, list.Str(i)), int64(parseScore(list.Str(i + 1)))}
}

func (q *queueState) deadVersion() [2]int64 { return [2]int64{q.Dead, q.Totals.Dead} }

func (d *deadIndex) counting(size int64) bool { return d.partial || size != d.readFor[0] }

func (r *reader) readDead(ctx context.Context) (bool, error) {
	var behind []*queueState
	for _, q := range r.queues {
		switch {
		case q.Away:
		case q.Dead == 0 && (q.dead.causes != nil || q.dead.partial):
			q.dead, r.dead = deadIndex{}, nil
			q.OtherDead, q.otherInHour = 0, 0
		case q.Dead > 0 && q.dead.edits != q.deadEdits: // the kind is a part of the cause
			q.dead = deadIndex{edits: q.deadEdits, partial: true, groups: q.dead.groups}
			behind = append(behind, q)
		case q.Dead > 0 && (q.dead.partial || q.dead.readFor != q.deadVersion()):
			behind = append(behind, q)
		case q.Dead > 0 && time.Since(q.dead.groupedAt) > regroupPeriod: // the last hour moves
			r.group(q)
		}
	}
	if len(behind) == 0 {
		return false, nil
	}
	now := time.Now()
	urgency := func(q *queueState) float64 { // large queues get more turns
		return min(now.Sub(q.dead.readAt), time.Minute).Seconds() * float64(max(q.Dead-int64(len(q.dead.jobs)), 100))
	}
	slices.SortFunc(behind, func(a, b *queueState) int {
		return cmp.Or(trueFirst(a.shown, b.shown), cmp.Compare(urgency(b), urgency(a)))
	})
	behind = first(behind, deadPerCall)
	var args []any
	for _, q := range behind {
		var ms int64
		if n := len(q.dead.jobs); n > 0 {
			ms = q.dead.jobs[n-1].ms
		}
		args = append(args, q.dead.lastID, ms, store.Flag(!q.dead.idsOnly))
	}
	replies, err := survey(ctx, r.store, "dead", behind, []string{"dead", "jobs", "tries", "meta", "saved"}, args...)
	for i, q := range behind[:len(replies)] {
		if q.Away {
			continue
		}
		d := &q.dead
		d.apply(replies.List(i))
		if d.readAt = time.Now(); !d.partial {
			d.readFor, d.earlier, d.idsOnly = q.deadVersion(), nil, false
		}
		isSlow := len(d.jobs) > largeIndex || len(d.causes) > maxGroups // grouping reads all jobs, and sorts all causes
		tooSoon := d.partial && isSlow && time.Since(d.groupedAt) < time.Second
		if d.earlier == nil && !tooSoon { // until then the old groups are closer to the truth
			r.group(q)
		}
	}
	return true, err
}

// apply adds a reply of the function dead of survey.lua.
func (d *deadIndex) apply(r store.Reply) {
	size, start, list, details := int(r.Int(0)), int(r.Int(1)), r.List(3), r.List(4)
	if d.causes == nil {
		d.causes, d.crashes = map[string]*cause{}, map[deadKey]crash{}
	}
	switch gone, edge, heads := len(d.jobs)-start, r.List(2), int(r.Int(5)); {
	case gone == 0:
	case gone > 0 && start > heads && d.jobs[heads+gone].deadKey == keyAt(edge, len(edge)-2) &&
		(heads == 0 || d.jobs[heads-1].deadKey == keyAt(edge, 0)): // only the oldest behind the heads are gone
		copy(d.jobs[gone:], d.jobs[:heads])
		d.jobs = d.jobs[gone:]
	default:
		if d.restart(size); start > 0 {
			return
		}
	}
	byText := map[string]*errorText{}
	for i := 0; i < len(list); i += 2 {
		key := keyAt(list, i)
		c := d.earlier[key]
		if d.idsOnly = c != nil; c == nil && i >= len(details) {
			break
		} else if c == nil {
			failures := store.ParseHistory(details.Str(i + 1)).Failures()
			kind, run, _ := strings.Cut(details.Str(i), "\n")
			kind, hasSaved := strings.CutSuffix(kind, " +")
			c = d.causeOf(kind, failures, byText)
			schedule, tick, _ := strings.Cut(run, " ")
			c.run = scheduledRun{schedule, store.ParseInt(tick)}
			c.hasSaved = c.hasSaved || hasSaved
			c.hasFlowJob = c.hasFlowJob || strings.HasPrefix(list.Str(i), store.FlowJobPrefix)
			c.hasStalled = c.hasStalled || len(failures) > 0 && failures[0].Reason == queue.ReasonStalled
			if view.Crashed(failures, nil) != "" {
				d.crashes[key] = crash{list.Str(i), failures}
			}
		}
		d.jobs, d.lastID = append(d.jobs, deadJob{key, c}), list.Str(i)
		c.newest = d.lastID
	}
	d.partial = len(d.jobs) < size
}

func (d *deadIndex) restart(size int) {
	if d.earlier == nil || len(d.earlier) > 2*max(size, largeIndex) {
		d.earlier = make(map[deadKey]*cause, len(d.jobs))
	}
	for _, job := range d.jobs {
		d.earlier[job.deadKey] = job.cause
	}
	d.jobs, d.lastID, d.idsOnly, d.partial = nil, "", true, true
}

// errorText is what equal errors share, in jobs of any kind.
type errorText struct {
	text, example string
	causes        map[string]*cause // by kind
}

// causeOf returns the cause of a job. byText saves the slow search for numbers in equal errors.
func (d *deadIndex) causeOf(kind string, failures []store.Failure, byText map[string]*errorText) *cause {
	last := ""
	if len(failures) > 0 {
		last = failures[0].Error
	}
	e := byText[last]
	if e == nil {
		_, text := queue.CauseOf(kind, last)
		e = &errorText{text, exampleOf(last), map[string]*cause{}}
		byText[last] = e
	}
	if e.causes[kind] == nil {
		code := store.CauseCode(kind, e.text)
		if d.causes[code] == nil {
			d.causes[code] = &cause{code: code, kind: kind, text: e.text, example: e.example}
		}
		e.causes[kind] = d.causes[code]
	}
	return e.causes[kind]
}

// exampleOf returns the start of an error, in one line.
func exampleOf(text string) string {
	line := fmt.Sprintf("%.*s", maxExample, queue.ErrorLine(text))
	return strings.Join(strings.Fields(strings.ToValidUTF8(line, "")), " ")
}

// group computes the groups of a queue from its index, and forgets causes and crashes without jobs.
func (r *reader) group(q *queueState) {
	d, hourAgo := &q.dead, r.known.At.Add(q.Ahead-time.Hour).UnixMilli()
	var groups []DeadGroup
	index, crashes := map[*cause]int{}, d.crashes
	clear(d.causes)
	d.crashes = map[deadKey]crash{}
	for _, job := range d.jobs {
		at := time.UnixMilli(job.ms).UTC()
		i, ok := index[job.cause]
		if c := job.cause; !ok {
			i, index[c], d.causes[c.code] = len(groups), len(groups), c
			groups = append(groups, DeadGroup{
				DeadGroup: queue.DeadGroup{Cause: c.code, Queue: q.Name, Kind: c.kind, Error: c.text, First: at},
				Example:   c.example, Newest: c.newest, hasSaved: c.hasSaved, hasStalled: c.hasStalled, hasFlowJob: c.hasFlowJob, run: c.run,
			})
		}
		g := &groups[i]
		if c, ok := crashes[job.deadKey]; ok {
			d.crashes[job.deadKey] = c
			g.crashes = append(g.crashes, c)
		}
		if g.Jobs, g.Last = g.Jobs+1, at; job.ms > hourAgo {
			g.LastHour++
			g.Hour[min(int((job.ms-hourAgo)/180_000), len(g.Hour)-1)]++
		}
	}
	slices.SortFunc(groups, func(a, b DeadGroup) int { return largestFirst(&a, &b) })
	d.groups, d.groupedAt, r.dead = slices.Clone(first(groups, maxGroups)), time.Now(), nil
	q.OtherDead, q.otherInHour = 0, 0
	for _, g := range groups[len(d.groups):] {
		q.OtherDead += g.Jobs
		q.otherInHour += g.LastHour
	}
}

func largestFirst(a, b *DeadGroup) int {
	if order := cmp.Or(cmp.Compare(b.Jobs, a.Jobs), b.Last.Compare(a.Last)); order != 0 {
		return order
	}
	return cmp.Or(cmp.Compare(a.Queue, b.Queue), cmp.Compare(a.Cause, b.Cause))
}

// readWorks reads when the kinds of dead jobs have completed.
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
			if at, works := q.dead.works[g.Kind].Since(g.Last); works && !q.dead.partial {
				g.WorksSince = at
			}
			all = append(all, g)
		}
	}
	slices.SortFunc(all, largestFirst)
	r.dead = view.Map(all, func(g *DeadGroup) DeadGroup { return *g })
	return r.dead
}

// withCulprits sets Job and Crashed, which depend on the nodes that are failing now. It does not change groups.
func withCulprits(groups []DeadGroup, live []queue.NodeInfo) []DeadGroup {
	if !slices.ContainsFunc(groups, func(g DeadGroup) bool { return g.crashes != nil }) {
		return groups
	}
	return view.Map(groups, func(g DeadGroup) DeadGroup {
		for _, c := range slices.Backward(g.crashes) {
			if g.Crashed = view.Crashed(c.failures, live); g.Crashed != "" {
				g.Job = c.job
				break
			}
		}
		return g
	})
}
