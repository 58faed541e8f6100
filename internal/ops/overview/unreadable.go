package overview

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/kelpiehq/kelpie/internal/ops/view"
	"github.com/kelpiehq/kelpie/internal/store/nodestore"
)

// After a deploy, a handler may be unable to decode the payloads that another release has enqueued. Such a job is
// put off for a while, in case a release that can read it arrives, and is then dead. The nodes list these jobs in
// their descriptions, and the rule here reports them while there is still time for a fix.

const ruleUnreadable Rule = "unreadable"

// unreadableJobs sums up what the nodes report of one kind in a queue.
type unreadableJobs struct {
	example        nodestore.UnreadableJobsInfo
	nodes          []string
	putOff, stored int64
	isPartial      bool
}

// unreadableProblems returns one problem for each queue and kind with jobs that a worker cannot read. Jobs that
// only lack a handler in a new release are left to the rule RuleUnserved, which reports them once the old release
// has gone.
func (j *judgement) unreadableProblems() (all []Problem) {
	byKey := map[string]*unreadableJobs{}
	for _, n := range j.Nodes {
		for _, u := range n.Unreadable {
			if u.LacksHandler || n.State == Dead || j.openJobs(u.Queue) == 0 {
				continue
			}
			key := fmt.Sprintf("%s:%s:%s", ruleUnreadable, u.Queue, u.Kind)
			if byKey[key] == nil {
				byKey[key] = &unreadableJobs{example: u}
			}
			byKey[key].add(n.Name, u)
		}
	}
	for _, key := range slices.Sorted(maps.Keys(byKey)) {
		p := byKey[key].describe()
		p.Key = key
		all = append(all, p)
	}
	return all
}

// add adds up the jobs that the nodes have put off, since each node counts other jobs. Samples of the stored jobs
// contain the same jobs, so the largest sample counts.
func (sum *unreadableJobs) add(node string, u nodestore.UnreadableJobsInfo) {
	if !slices.Contains(sum.nodes, node) {
		sum.nodes = append(sum.nodes, node)
	}
	if u.IsPutOff {
		sum.putOff += int64(u.Jobs)
	} else {
		sum.stored, sum.isPartial = max(sum.stored, int64(u.Jobs)), sum.isPartial || u.IsPartial
	}
}

func (sum *unreadableJobs) describe() Problem {
	u, jobs := sum.example, max(sum.putOff, sum.stored, 1)
	amount := count(jobs, "job")
	if sum.isPartial {
		amount = "At least " + amount
	}
	selection := "-q " + u.Queue + " " + view.LastArgument(u.Job)
	return Problem{
		Rule: ruleUnreadable, Action: ActionJob, Queue: u.Queue, Job: u.Job, Jobs: jobs,
		Title:  fmt.Sprintf("%s of kind %s in %s cannot be read on %s.", amount, u.Kind, u.Queue, joinFirst(sum.nodes)),
		Detail: "One error is “" + u.Error + "”. Such a job waits while another release may come for it, and is then dead.",
		Advice: "deploy a release that reads both the old and the new payloads; to see one of the jobs: kelpie jobs show " + selection,
	}
}

// joinFirst names up to three nodes.
func joinFirst(nodes []string) string {
	if len(nodes) > 3 {
		return strings.Join(nodes[:3], ", ") + " and others"
	}
	return strings.Join(nodes, ", ")
}
