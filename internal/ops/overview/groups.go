package overview

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/ops/view"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

const (
	stoppedGroups = 100 // that are read of the blocked, and of the paused groups of a queue
	groupsPeriod  = 10 * time.Second

	troubleGroupPaused = "group paused"
)

// groupFacts are what the rules know about the groups of a queue.
type groupFacts struct {
	blocked, paused []queue.GroupInfo
	busiest         string // the group with most active jobs; only while jobs wait long
	busiestActive   int64
	largest         string // the group with most waiting jobs, if it has a large share; only while jobs pile up
	largestWaiting  int64
}

// groupVersion says which groupFacts a queue needs, and changes when they probably do. It is zero
// if the queue needs none.
type groupVersion struct {
	blocked, paused, dead int64
	waitsLong, outgrows   bool
}

func (q *Queue) groupVersion() groupVersion {
	return groupVersion{
		blocked: q.BlockedGroups, paused: q.PausedGroups, dead: min(q.BlockedGroups, 1) * q.Dead,
		waitsLong: q.Grouped && !q.Paused && q.OldestWaiting > behindAfter, outgrows: q.throttledGrowth() > 0,
	}
}

// readGroups reads the groupFacts of one queue.
func (r *reader) readGroups(ctx context.Context) (bool, error) {
	var next *queueState
	for _, q := range r.queues {
		switch v := q.groupVersion(); {
		case v == groupVersion{}:
			q.groups, q.groupsFor = groupFacts{}, v
		case q.Away || v == q.groupsFor && time.Since(q.groupsAt) < groupsPeriod:
		case next == nil || q.groupsAt.Before(next.groupsAt):
			next = q
		}
	}
	if next == nil {
		return false, nil
	}
	var f groupFacts
	var err error
	v := next.groupVersion()
	if v.blocked > 0 {
		f.blocked, err = r.store.StoppedGroups(ctx, next.Name, queue.GroupBlocked, stoppedGroups)
	}
	if v.paused > 0 && err == nil {
		f.paused, err = r.store.StoppedGroups(ctx, next.Name, queue.GroupPaused, stoppedGroups)
	}
	if v.waitsLong && next.Active > 1 && err == nil {
		f.busiest, f.busiestActive, err = r.store.BusiestGroup(ctx, next.Name)
	}
	if pilesUp := v.waitsLong || v.outgrows; pilesUp && err == nil {
		var sampled []store.RankedGroup
		if sampled, err = r.store.RankGroups(ctx, next.Name, "", nil); len(sampled) > 0 {
			f.largest, f.largestWaiting = sampled[0].Name, sampled[0].Backlog()
		}
	}
	if next.groupsFor, next.groupsAt = v, time.Now(); err == nil {
		next.groups = f
	}
	return true, err
}

// blocked leads to the dead head of the blocked group with most waiting jobs.
func blocked(q *Queue) *Problem {
	all := mostWaitingFirst(q.groups.blocked)
	if len(all) == 0 || q.BlockedGroups == 0 {
		return nil
	}
	g := all[0]
	job := "-q " + q.Name + " " + view.LastArgument(g.Head)
	p := &Problem{
		Rule: RuleBlocked, Action: ActionJob, Job: g.Head, Jobs: waitingIn(all),
		Title:  fmt.Sprintf("Group %s in %s is blocked.", g.Name, q.Name),
		Detail: fmt.Sprintf("Its job %s is dead, and the order is strict.", g.Head),
		Advice: "kelpie jobs retry " + job + "; to go on without it: kelpie jobs remove " + job,
	}
	if len(all) > 1 {
		p.Title = fmt.Sprintf("%s in %s are blocked: %s.", count(max(q.BlockedGroups, int64(len(all))), "group"), q.Name, someNames(all))
		p.Detail = fmt.Sprintf("Job %s of group %s is dead, and the order is strict.", g.Head, g.Name)
	}
	if g.Waiting > 0 {
		p.Detail += " It holds back " + count(g.Waiting, "job") + "."
	}
	if g.NoRetry != "" {
		p.Detail += " It cannot be retried, since " + g.NoRetry + "."
		p.Advice = "to go on without it: kelpie jobs remove " + job
	}
	if _, _, ofFlow := jobdata.FlowOfJob(g.Head); ofFlow {
		p.Detail += ` Its removal cancels the jobs of its flow behind it; "kelpie flows skip" lets them run.`
	}
	return p
}

// pausedGroups has its own key, so that a silence for a paused group does not hide a paused queue.
func (s *Snapshot) pausedGroups(q *Queue) *Problem {
	since := func(g queue.GroupInfo) time.Duration { return s.At.Sub(g.PausedAt) + q.Ahead }
	all := mostWaitingFirst(filter(q.groups.paused, func(g queue.GroupInfo) bool { return g.Waiting > 0 && since(g) > pausedFor }))
	if len(all) == 0 || q.PausedGroups == 0 {
		return nil
	}
	g := all[0]
	p := &Problem{
		Key: "paused:" + q.Name + ":groups", Rule: RulePaused, Action: ActionGroups, Jobs: waitingIn(all),
		Title:  fmt.Sprintf("Group %s in %s has been paused for %s.", g.Name, q.Name, span(since(g))),
		Advice: "kelpie groups resume " + q.Name + " " + view.LastArgument(g.Name),
	}
	if p.Detail = "The pause holds back " + count(p.Jobs, "job") + "."; len(all) > 1 {
		p.Title = fmt.Sprintf("%s in %s have been paused for over an hour: %s.", count(int64(len(all)), "group"), q.Name, someNames(all))
	}
	return p
}

// nameLargestGroup adds to the problem behind that one group has most of the waiting jobs. A few jobs are no flood.
func nameLargestGroup(p *Problem, q *Queue) {
	const fewest = 10
	name, waiting := q.groups.largest, min(q.groups.largestWaiting, q.Waiting)
	if name == queue.NoGroup || waiting < fewest || 2*waiting <= q.Waiting {
		return
	}
	p.Detail += fmt.Sprintf(" Group %s has about %d %% of the waiting jobs.", name, 100*waiting/q.Waiting)
}

func listLargest(q *Queue) string { return "kelpie groups list " + q.Name + " --largest 10" }

// Marks returns the few words for the row of a queue: its trouble, and its paused groups. A pause is no trouble
// in its first hour, but an operator must see it. Marks is "" if the queue has neither.
func (q *Queue) Marks() string {
	if q.PausedGroups == 0 {
		return q.Trouble
	}
	paused := count(q.PausedGroups, "group") + " paused"
	if q.Trouble == "" || q.Trouble == troubleGroupPaused {
		return paused
	}
	return q.Trouble + ", " + paused
}

// blameBusiestGroup adds to the problem behind that one group has nearly all active jobs.
func blameBusiestGroup(p *Problem, q *Queue) {
	name, active := q.groups.busiest, min(q.groups.busiestActive, q.Active)
	if name == queue.NoGroup || active < 2 || active*10 < q.Active*9 {
		return
	}
	p.Detail += fmt.Sprintf(" Group %s has %d %% of the active jobs.", name, 100*active/q.Active)
	p.Advice = "if other groups wait: kelpie queues limit " + q.Name + " --group-active N; otherwise " + p.Advice
}

func mostWaitingFirst(groups []queue.GroupInfo) []queue.GroupInfo {
	return slices.SortedStableFunc(slices.Values(groups), func(a, b queue.GroupInfo) int { return cmp.Compare(b.Waiting, a.Waiting) })
}

func waitingIn(groups []queue.GroupInfo) (n int64) {
	for _, g := range groups {
		n += g.Waiting
	}
	return n
}

func someNames(groups []queue.GroupInfo) string {
	const most = 3
	names := strings.Join(view.Map(first(groups, most), func(g queue.GroupInfo) string { return g.Name }), ", ")
	if len(groups) > most {
		names += " and others"
	}
	return names
}
