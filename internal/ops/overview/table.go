package overview

import (
	"cmp"
	"slices"
	"time"

	"github.com/kelpiehq/kelpie/internal/features/scheduler"
	"github.com/kelpiehq/kelpie/internal/store"
)

// The overview finds problems with some forty rules, which are spread over the files of this package. The table
// here connects them: it says which function finds the problems of each rule, and how urgent they are. findProblems
// runs the table on a snapshot.

// rule is one kind of problem that "kelpie top" and the dashboard report.
type rule struct {
	name Rule

	// trouble is the short text for the row of the affected queue, or "" if the rule is not about a queue.
	trouble string

	// find returns the problems of this rule. Related rules may share a function: each row keeps only the
	// problems that carry its own name.
	find func(*judgement) []Problem
}

// table lists all rules, the most urgent first. Problems are shown in this order. To add a rule, add a row here
// and a row to "The rules" in docs/troubleshoot/top.md.
var table = []rule{
	{RuleSweeper, "", (*judgement).ofNodes},
	{RuleMaster, "", (*judgement).masterProblems},
	{RuleDataLoss, "", (*judgement).ofLosses},
	{RuleReserve, "", (*judgement).reserveProblems},
	{RuleMemory, "", (*judgement).ofRedis},
	{RuleWrites, "", (*judgement).ofRedis},
	{RuleMachine, "", (*judgement).reserveProblems},
	{RuleBroken, "cannot be read", eachQueue(mainReason)},
	{ruleOld, "", (*judgement).releaseProblems},
	{RuleOutbox, "", (*judgement).outboxProblems},
	{RuleFlowLag, "", (*judgement).ofFlows},
	{ruleUnreadable, "jobs unreadable", (*judgement).unreadableProblems},
	{RuleFailing, "kind fails", (*judgement).takerProblems},
	{RuleLong, "long jobs", (*judgement).takerProblems},
	{RuleMove, "unfinished move", eachQueue((*judgement).unfinishedMove)},
	{RuleUnserved, "not served", (*judgement).ofUnserved},
	{RuleStalled, "stands still", eachQueue((*judgement).stalled)},
	{RuleFull, "full", eachQueue((*judgement).full)},
	{RuleMissed, "", (*judgement).ofCrontabs},
	{RuleSchedule, "", (*judgement).ofSchedules},
	{RuleLine, "", (*judgement).ofCrontabs},
	{ruleAgent, "check its agent", (*judgement).ofAgents},
	{ruleScheduleLimit, "", (*judgement).scheduleLimitProblems},
	{RuleLimits, "check its limits", (*judgement).ofLimits},
	{RuleLanes, "no room for groups", eachQueue(ofQueueAlone(lanes))},
	{RuleBlocked, "group blocked", eachQueue(ofQueueAlone(blocked))},
	{ruleSuspects, "suspects wait", eachQueue(ofQueueAlone(suspects))},
	{RuleStuck, "jobs stuck", (*judgement).ofStuckJobs},
	{RuleFlow, "", (*judgement).ofFlows},
	{RuleFlowStuck, "", (*judgement).ofFlows},
	{RuleFlowOutdated, "", (*judgement).ofFlows},
	{RuleDead, "jobs died", (*judgement).ofDeadJobs},
	{RuleBehind, "falls behind", eachQueue(mainReason)},
	{ruleLeft, "left to others", eachQueue((*judgement).leftToOthers)},
	{RulePaused, "paused", eachQueue(mainReason, (*judgement).pausedGroups)},
	{RuleLost, "", (*judgement).ofNodes},
	{ruleName, "", (*judgement).nameProblems},
	{ruleToken, "", (*judgement).tokenProblems},
	{rulePlain, "", (*judgement).tokenProblems},
	{RuleEviction, "", (*judgement).ofRedis},
	{RulePersistence, "", (*judgement).ofRedis},
}

// Rules lists the names of all rules, the most urgent first.
var Rules = func() (names []Rule) {
	for _, r := range table {
		names = append(names, r.name)
	}
	return names
}()

// facts are what the rules need beside a snapshot.
type facts struct {
	info           map[string]string // the reply of Redis to INFO
	refusal        error             // why Redis refuses writes, or nil
	noSweeperSince time.Time
	silences       map[string]store.Silence
	schedules      []scheduler.Problem
	isGone         func(app string) bool
}

// judgement is one run of all rules on a snapshot. It keeps the findings that several rules share.
type judgement struct {
	*Snapshot
	facts
	queueByName map[string]*Queue
	reasons     map[*Queue]*Problem // see mainReason
	plain       []Problem           // the problems of the schedules that are no crontab entries
	crontabs    []Problem           // the problems of crontab entries, and of missed ticks
	found       []Problem           // by the rules that have run so far
}

// findProblems runs all rules, and returns their problems in the order of the table.
func (s *Snapshot) findProblems(f facts, queueByName map[string]*Queue) []Problem {
	s.findSymptoms(f.silences)
	j := &judgement{Snapshot: s, facts: f, queueByName: queueByName, reasons: map[*Queue]*Problem{}}
	j.plain = s.findSickLines(scheduleProblems(f.schedules), f.silences)
	j.crontabs = s.lineProblems()
	for _, q := range s.Queues {
		if !q.Away {
			j.reasons[q] = cmp.Or(broken(q), s.paused(q), s.unserved(q), s.behind(q), s.outgrows(q))
		}
	}
	// A stalled queue and a stuck job are reported only if no other problem explains them, so their rules run last.
	lastRules := []Rule{RuleStalled, RuleStuck}
	inTurn := func(a, b rule) int { return slices.Index(lastRules, a.name) - slices.Index(lastRules, b.name) }
	for _, r := range slices.SortedStableFunc(slices.Values(table), inTurn) {
		for _, p := range r.find(j) {
			if p.Rule == r.name {
				j.found = append(j.found, p)
			}
		}
	}
	// A stalled queue also falls behind, but the advice to add workers would be wrong.
	stalled := filter(j.found, func(p Problem) bool { return p.Rule == RuleStalled })
	j.found = slices.DeleteFunc(j.found, func(p Problem) bool {
		return p.Rule == RuleBehind && slices.ContainsFunc(stalled, func(other Problem) bool { return other.Queue == p.Queue })
	})
	slices.SortStableFunc(j.found, mostUrgentFirst)
	return j.found
}

func mostUrgentFirst(a, b Problem) int {
	return slices.Index(Rules, a.Rule) - slices.Index(Rules, b.Rule)
}

// queueCheck returns the problem of one queue, or nil.
type queueCheck = func(*judgement, *Queue) *Problem

// eachQueue returns a function for the table that applies checks to each queue whose Redis master answers.
func eachQueue(checks ...queueCheck) func(*judgement) []Problem {
	return func(j *judgement) (all []Problem) {
		for _, q := range j.Queues {
			if q.Away {
				continue
			}
			for _, check := range checks {
				if p := check(j, q); p != nil {
					p.Queue = q.Name
					all = append(all, *p)
				}
			}
		}
		return exceptLines(all)
	}
}

// ofQueueAlone adapts a check that needs nothing but the queue.
func ofQueueAlone(check func(*Queue) *Problem) queueCheck {
	return func(_ *judgement, q *Queue) *Problem { return check(q) }
}

// mainReason returns the first reason why the jobs of a whole queue wait: it is broken, paused, not served, or
// falls behind. One reason is enough. For example, a paused queue also falls behind, but that tells nothing new.
func mainReason(j *judgement, q *Queue) *Problem { return j.reasons[q] }

func (j *judgement) ofNodes() []Problem  { return j.nodeProblems(j.facts.noSweeperSince) }
func (j *judgement) ofLosses() []Problem { return j.lossProblems(j.facts.silences) }
func (j *judgement) ofRedis() []Problem {
	return append(refusalProblems(j.facts.refusal, j.facts.info), redisProblems(j.facts.info)...)
}
func (j *judgement) ofFlows() []Problem     { return j.Flows.problems() }
func (j *judgement) ofSchedules() []Problem { return j.plain }
func (j *judgement) ofCrontabs() []Problem  { return j.crontabs }
func (j *judgement) ofAgents() []Problem    { return agentProblems(j.Served.Live) }
func (j *judgement) ofLimits() []Problem    { return j.limitProblems(j.facts.isGone) }
func (j *judgement) ofStuckJobs() []Problem { return exceptLines(j.stuckProblems(j.found)) }

func (j *judgement) ofDeadJobs() []Problem {
	return exceptLines(j.deadProblems(j.queueByName, j.facts.silences))
}

// ofUnserved covers the queues that no worker serves, and the hosts whose agent does not take its crontab entries.
func (j *judgement) ofUnserved() []Problem {
	return append(eachQueue(mainReason)(j), j.crontabs...)
}
