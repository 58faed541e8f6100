package overview

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/internal/ops/stuck"
	"github.com/kelpiehq/kelpie/internal/store"
)

// A queue falls behind when its oldest job has waited for over a minute, and more jobs have arrived than ended in
// the last 5 minutes. More workers are not always the remedy: the cause can be a limit of the queue, a limit on the
// nodes, or one large group. So the rules here also work out why the jobs wait, and choose the advice from that.

// growth returns how many more jobs were enqueued than have ended in the last minutes.
func (q *Queue) growth(minutes int) int64 {
	recent := q.History.Hour.Last(minutes)
	return recent.Enqueued - recent.Ended()
}

// isHistoryStale reports that the history of a queue ends too long ago to say whether its backlog grows now.
func (s *Snapshot) isHistoryStale(q *Queue) bool {
	return s.At.Sub(q.History.Until)+q.Ahead > behindMinutes*time.Minute
}

// behind finds a backlog that grows. A paused queue has a problem of its own.
func (s *Snapshot) behind(q *Queue) *Problem {
	if q.OldestWaiting <= behindAfter || q.growth(behindMinutes) <= 0 || s.isHistoryStale(q) || q.LastMinute.Out > q.LastMinute.In {
		return nil
	}
	if s.isNextInLine(q) || waitsOnlyAsSuspects(q) || q.Paused {
		return nil
	}
	p := &Problem{Rule: RuleBehind, Action: ActionQueue, Jobs: q.Waiting, Title: "Queue " + q.Name + " falls behind."}
	// The minute in which the growth began shows only a part of the rate, and throttled jobs add to it.
	if rate := q.growth(1); rate > 0 && q.growth(2) > rate && q.Throttled == 0 {
		p.Title = fmt.Sprintf("Queue %s falls behind by %s a minute.", q.Name, count(rate, "job"))
	}
	s.explainBehind(p, q)
	return p
}

// isNextInLine reports that the workers are busy, and that all waiting jobs start when the active ones end.
func (s *Snapshot) isNextInLine(q *Queue) bool {
	isBusy, _ := stuck.Busy(s.Served, q.QueueInfo, q.oldestKind)
	return isBusy && q.Waiting <= q.Active
}

// throttledGrowth returns by how many jobs a throttled backlog has grown, if it has grown in each of the last three
// hours. Otherwise it returns 0, because one large enqueue is no problem, however long its jobs take at their rate.
func (q *Queue) throttledGrowth() (growth int64) {
	if q.Paused || q.OldestThrottled < stuck.After {
		return 0
	}
	// the last 1, 2 and 3 hours, plus the current, incomplete quarter of an hour
	for _, quarters := range []int{5, 9, 13} {
		c := q.History.Day.Last(quarters)
		if c.Enqueued-c.Ended() <= growth {
			return 0
		}
		growth = c.Enqueued - c.Ended()
	}
	if 2*q.Throttled < growth || q.History.Day.Last(13).Completed == 0 { // delayed jobs have grown, or it is stuck
		return 0
	}
	return growth
}

// outgrows finds a queue that gets more jobs than its rates and limits allow.
func (s *Snapshot) outgrows(q *Queue) *Problem {
	growth := q.throttledGrowth()
	if growth == 0 || s.isHistoryStale(q) {
		return nil
	}
	p := &Problem{
		Key: "behind:" + q.Name + ":throttled", Rule: RuleBehind, Action: ActionGroups, Queue: q.Name, Jobs: q.Throttled,
		Title:  "Queue " + q.Name + " has got more jobs than its rates and limits allow for over 2 hours.",
		Detail: fmt.Sprintf("Its backlog has grown by %s. The oldest throttled one has waited for %s.", count(growth, "job"), span(q.OldestThrottled)),
		Advice: "raise the rate or the limit, or slow its producers down; to see them: " + listLargest(q),
	}
	nameLargestGroup(p, q)
	return p
}

func (s *Snapshot) explainBehind(p *Problem, q *Queue) {
	if p.Action == ActionGroups {
		return
	}
	if why, advice := s.obstruction(q); why != "" {
		p.Detail, p.Advice = backlog(q)+" "+why, advice
		nameLargestGroup(p, q)
		return
	}
	why, advice := s.whyWaiting(q)
	p.Detail = backlog(q) + " " + why
	p.Advice = cmp.Or(advice, "add nodes or workers") + ", or look for slow jobs: kelpie jobs list -q " + q.Name + " --state active"
	if q.Limit > 0 && q.Active >= q.Limit {
		p.Advice = "raise the limit: kelpie queues limit " + q.Name + " N"
	}
	nameLargestGroup(p, q)
	blameBusiestGroup(p, q)
}

// capacity describes the running nodes of a queue.
type capacity struct {
	nodes, workers, busy int64
	allowed              int64            // workers that the queue may use
	kinds                map[string]int64 // workers that each limited kind may use
}

func (s *Snapshot) capacityOf(queue string) capacity {
	c := capacity{kinds: map[string]int64{}}
	nodes := filter(s.Nodes, func(n Node) bool {
		_, serves := n.Queues[queue]
		return serves && n.State == Running && n.Workers > 0
	})
	for _, n := range nodes {
		c.nodes, c.workers, c.busy = c.nodes+1, c.workers+int64(n.Workers), c.busy+int64(n.Busy())
		c.allowed += int64(cmp.Or(n.QueueMax[queue], n.Workers))
		for kind := range n.KindMax {
			c.kinds[kind] = 0
		}
	}
	for kind := range c.kinds {
		for _, n := range nodes {
			if slices.Contains(n.Kinds, kind) {
				c.kinds[kind] += int64(cmp.Or(n.KindMax[kind], n.Workers))
			}
		}
	}
	return c
}

// WhyWaiting says why the waiting jobs of a queue do not run yet.
func (s *Snapshot) WhyWaiting(q *Queue) string {
	why, _ := s.whyWaiting(q)
	return why
}

// whyWaiting is WhyWaiting with advice. The advice is empty unless something other than more workers is needed.
func (s *Snapshot) whyWaiting(q *Queue) (why, advice string) {
	if why, advice = s.obstruction(q); why == "" {
		why, advice = s.lackOfWorkers(q)
	}
	return why + s.obstacle(q), advice
}

// obstacle returns a sentence, with a leading space, if jobs wait behind jobs of another kind although a worker is
// free. Otherwise it returns "".
func (s *Snapshot) obstacle(q *Queue) string {
	if o, found := store.ObstacleOf(q.QueueInfo, s.At.Add(q.Ahead)); found && q.Waiting > 1 {
		return " Jobs wait behind " + o.String() + "."
	}
	return ""
}

func (s *Snapshot) lackOfWorkers(q *Queue) (why, advice string) {
	switch {
	case q.Paused:
		return "The queue is paused.", ""
	case q.Nodes == 0:
		return "No node serves this queue.", ""
	case q.Limit > 0 && q.Active >= q.Limit:
		return "The queue is at its limit of " + count(q.Limit, "active job") + ".", ""
	case q.Unsorted > 0 && q.Unsorted+q.Throttled >= q.Waiting:
		return "Jobs find no room in the lanes of groups.", ""
	case s.isPulled(q.Name) && len(q.Unserved) > 0:
		return "No node or pull worker takes the kind " + strings.Join(first(q.Unserved, 5), ", ") + ".", ""
	case s.isPulled(q.Name):
		return "Its pull workers take too few jobs.", ""
	}
	return s.capacityOf(q.Name).explain(q.Active)
}

func (s *Snapshot) isPulled(queue string) bool {
	return slices.ContainsFunc(s.Nodes, func(n Node) bool { return n.Pulled[queue] != nil })
}

func (c capacity) explain(active int64) (why, advice string) {
	workers, limit := count(c.workers, "worker"), ""
	if c.allowed < c.workers {
		limit = fmt.Sprintf("Its nodes limit this queue to %d of their %s (--queue-max).", c.allowed, workers)
	}
	full := max(c.busy, active)*10 >= c.workers*9
	switch why = fmt.Sprintf("Its nodes use %d of %s.", c.busy, workers); {
	case c.nodes == 0:
		return "Its nodes are draining, are silent or have no workers.", ""
	case limit != "" && (active*10 >= c.allowed*9 || !full && len(c.kinds) == 0):
		return limit, "raise --queue-max on its nodes (in Go: Queue.Max)"
	case full:
		why = fmt.Sprintf("All workers are busy: %d on %s.", c.workers, count(c.nodes, "node"))
	case len(c.kinds) > 0:
		var limits []string
		for _, kind := range first(slices.Sorted(maps.Keys(c.kinds)), 5) {
			limits = append(limits, kind+" to "+count(c.kinds[kind], "worker"))
		}
		why, advice = why+" They limit the kind "+strings.Join(limits, ", ")+" (--kind-max).", "raise --kind-max on its nodes (in Go: Config.KindMax)"
	}
	return strings.TrimSpace(why + " " + limit), advice
}
