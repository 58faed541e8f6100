package overview

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/internal/store/historystore"
	"github.com/kelpiehq/kelpie/internal/store/nodestore"
	"github.com/kelpiehq/kelpie/queue"
)

// An enqueue succeeds even if nobody will ever run the job, for example because its queue or kind is misspelt, or
// because its worker is not running. Such a job waits without an error. The rules here report three cases: no node
// serves the queue, no node or worker takes the kind, or all nodes of the queue are drained.

const (
	unservedPeriod = 5 * time.Second // between two counts of a queue
	namedKinds     = 5
)

// AdviceUnserved is the general advice for jobs that nobody takes, for callers that do not know the queue and the
// kind.
const AdviceUnserved = `start a node or a pull worker for them, or correct the name where they are enqueued; "kelpie jobs edit" corrects the stored jobs, and "kelpie jobs cancel" gives them up`

// doubtfulKinds returns the kinds that were lately seen in a queue, and that no node or worker takes. Nodes report
// most of these kinds. But pull workers never claim a kind that they do not know, so nobody reports it. Such a job
// soon becomes the oldest waiting job, so the kind of the oldest job is checked too.
func (s *Snapshot) doubtfulKinds(q *Queue) []string {
	if q.open() == 0 {
		return nil
	}
	kinds, oldest := s.Served.UnservedKinds(q.Name), q.oldestKind
	if i, found := slices.BinarySearch(kinds, oldest); !found && oldest != "" && !s.Served.Kind(q.Name, oldest) && s.isPulled(q.Name) {
		return slices.Insert(kinds, i, oldest)
	}
	return kinds
}

// readUnserved counts the jobs of the doubtful kinds in one queue. Other queues cost no command.
func (r *reader) readUnserved(ctx context.Context) (bool, error) {
	doubtful := filter(r.queues, func(q *queueState) bool { return !q.Away && len(r.known.doubtfulKinds(&q.Queue)) > 0 })
	period := max(unservedPeriod, time.Duration(len(doubtful))*time.Second)
	for _, q := range doubtful {
		kinds := r.known.doubtfulKinds(&q.Queue)
		hasNew := slices.ContainsFunc(kinds, func(kind string) bool { return !slices.Contains(q.unservedFor, kind) })
		if !hasNew && time.Since(q.unservedAt) < period {
			continue
		}
		q.unservedAt, q.unservedFor = time.Now(), kinds
		counts, err := historystore.Of(r.store).CountKinds(ctx, q.Name, kinds, q.openJobs)
		if err != nil {
			return true, err
		}
		// the oldest job exists, even if the partial count has not reached it
		if counts.IsPartial && slices.Contains(kinds, q.oldestKind) {
			counts.Jobs[q.oldestKind] = max(counts.Jobs[q.oldestKind], 1)
		}
		q.openJobs = counts
		return true, nil
	}
	return false, nil
}

func (s *Snapshot) unserved(q *Queue) *Problem {
	switch {
	case q.Paused:
		return nil
	case (q.Waiting > 0 || q.NextDue < 0) && !s.Served.Queue(q.Name):
		return s.unservedQueue(q)
	case len(q.Unserved) > 0:
		return s.unservedKinds(q)
	}
	return s.drained(q)
}

// drained reports a queue whose nodes were all drained and not resumed. It waits while a node is still finishing
// its jobs, because that node is probably about to be restarted.
func (s *Snapshot) drained(q *Queue) *Problem {
	if max(q.waited(), q.OldestThrottled) <= behindAfter {
		return nil
	}
	nodes := s.takersOf(q)
	if !areDrained(nodes) || slices.ContainsFunc(nodes, func(n Node) bool { return n.Active > n.Overrunning }) {
		return nil
	}
	return &Problem{
		Rule: RuleUnserved, Action: ActionNodes, Jobs: q.Waiting, Title: "Nobody can run the jobs in " + q.Name + ".",
		Detail: "All nodes that serve it are drained: " + firstNames(namesOf(nodes)) + ". " + backlog(q),
		Advice: "kelpie nodes resume " + strings.Join(first(namesOf(nodes), namedInLines), " "),
	}
}

func (s *Snapshot) unservedQueue(q *Queue) *Problem {
	p := &Problem{
		Rule: RuleUnserved, Action: ActionNodes, Jobs: q.Waiting, Advice: AdviceNoNode(q.QueueInfo, s.Served.Served),
		Title: "Nobody can run the jobs in " + q.Name + ".", Detail: "No node serves this queue.",
	}
	if q.Waiting > 0 {
		p.Detail += " " + backlog(q)
	}
	if mayBeMisspelt(q.QueueInfo, s.Served.Served) {
		p.Action = ActionSetQueue
	}
	if s.Served.Nodes() > 0 {
		p.Advice += "; to move the jobs: kelpie jobs edit -q " + q.Name + " --all --set-queue NEW"
	}
	if lost := filter(s.Nodes, func(n Node) bool { return n.State == Dead }); len(lost) > 0 {
		p.Detail += " Lost nodes: " + strings.Join(namesOf(first(lost, 5)), ", ") + "."
		p.Advice = "start the lost node that served it; otherwise " + p.Advice
	}
	return p
}

// mayBeMisspelt reports whether a queue that no node serves may have a misspelt name. That is unlikely if jobs have
// ever run in the queue.
func mayBeMisspelt(q queue.QueueInfo, served nodestore.Served) bool {
	return q.Totals.Claimed == 0 && served.Nodes() > 0
}

// AdviceNoNode says what to do about a queue that no node serves.
func AdviceNoNode(q queue.QueueInfo, served nodestore.Served) string {
	if mayBeMisspelt(q, served) {
		return "correct the name where these jobs are enqueued, or start a node or a pull worker for them"
	}
	return "start a node or a pull worker for this queue"
}

func (s *Snapshot) unservedKinds(q *Queue) *Problem {
	p := &Problem{Rule: RuleUnserved, Action: ActionSetKind, Kinds: first(q.Unserved, namedKinds)}
	var parts []string
	for _, kind := range p.Kinds {
		p.Jobs += q.openJobs.Jobs[kind]
		parts = append(parts, jobsOfKind(q.openJobs, kind))
	}
	p.Title = fmt.Sprintf("Nobody can run the jobs of kind %s in %s.", strings.Join(p.Kinds, ", "), q.Name)
	p.Detail = "It has " + strings.Join(parts, ", ") + ". No node of this queue has a handler for them."
	if s.isPulled(q.Name) {
		p.Detail += " No pull worker asks for them."
	}
	p.Detail += s.obstacle(q)
	selection := "-q " + q.Name + " -k " + p.Kinds[0]
	p.Advice = "start a node or a pull worker for them; if the kind is wrong, correct it where they are enqueued, and: kelpie jobs edit " +
		selection + " --set-kind NEW; to give them up: kelpie jobs cancel " + selection
	return p
}

func jobsOfKind(counts historystore.KindCounts, kind string) string {
	text := count(counts.Jobs[kind], "job") + " of kind " + kind
	if counts.IsPartial {
		return "at least " + text
	}
	return text
}
