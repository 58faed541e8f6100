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
	"github.com/kelpiehq/kelpie/internal/store/queuestore"
	"github.com/kelpiehq/kelpie/queue"
)

// A queue can look healthy as a whole while one of its groups stands still, because the group is blocked by a dead
// job or was paused and forgotten. One group can also cause the whole backlog of a queue. A queue may have very
// many groups, so the reader looks at them only when the queue's counts suggest such a case. The rules here then
// name the group.

const (
	stoppedGroups = 100 // how many blocked groups of a queue are read, and how many paused groups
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

// groupVersion says which groupFacts a queue needs, and changes when those facts have probably changed. It is zero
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

// readGroups reads the groupFacts of the queue that has waited longest for them.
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
		var sampled []queuestore.RankedGroup
		if sampled, err = queuestore.Of(r.store).RankGroups(ctx, next.Name, "", nil); len(sampled) > 0 {
			f.largest, f.largestWaiting = sampled[0].Name, sampled[0].Backlog()
		}
	}
	if next.groupsFor, next.groupsAt = v, time.Now(); err == nil {
		next.groups = f
	}
	return true, err
}

// blocked reports the strict groups that wait behind a dead first job (head). The problem points to the head of the
// group with the most waiting jobs.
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

// pausedGroups reports groups that have been paused for over an hour and hold jobs back. The problem has its own
// key, so that silencing it does not hide a pause of the whole queue.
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

// nameLargestGroup adds a sentence to a problem of RuleBehind if one group holds more than half of the waiting
// jobs. It says nothing about a group with fewer than 10 jobs.
func nameLargestGroup(p *Problem, q *Queue) {
	const fewest = 10
	name, waiting := q.groups.largest, min(q.groups.largestWaiting, q.Waiting)
	if name == queue.NoGroup || waiting < fewest || 2*waiting <= q.Waiting {
		return
	}
	p.Detail += fmt.Sprintf(" Group %s has about %d %% of the waiting jobs.", name, 100*waiting/q.Waiting)
}

func listLargest(q *Queue) string { return "kelpie groups list " + q.Name + " --largest 10" }

// Marks returns a few words for the queue's row in a table: its Trouble and its number of paused groups, or "" if
// there is neither. A paused group is no problem during its first hour, but an operator must still be able to see
// it.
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

// blameBusiestGroup adds a sentence and advice to a problem of RuleBehind if one group runs at least 90 % of the
// active jobs.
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
