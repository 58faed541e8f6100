package rollout

import (
	"fmt"
	"slices"
	"strings"
)

// A new release of an application may be unable to run jobs that are already stored, because it cannot decode their
// payloads or has dropped a handler. A delayed job would show that only long after the rollout. So one node of each
// release tries a sample of the stored jobs, and the rollout waits for its result. It stops if the former release
// could run jobs that the new one cannot.

// Unreadable is a kind with jobs that a node cannot run. nodestore.UnreadableJobsInfo explains the fields.
type Unreadable struct {
	Queue        string `json:"queue"`
	Kind         string `json:"kind"`
	Jobs         int    `json:"jobs"`
	Job          string `json:"job"`
	Error        string `json:"error"`
	IsNew        bool   `json:"is_new"`
	LacksHandler bool   `json:"lacks_handler"`
}

// findUnreadable describes the jobs that the release of the named node has made unreadable, or returns "". Any node
// of that release may report such jobs, and one of them checks the stored jobs. isChecked is false until that check
// has ended. A node of the command kelpie reports no release, and needs no check.
func (w Watch) findUnreadable(name string, nodes []Node) (fault string, isChecked bool) {
	self := slices.IndexFunc(nodes, func(n Node) bool { return n.Name == name && n.Release != "" })
	if w.IsWorker || self < 0 {
		return "", true
	}
	var found []Unreadable
	for _, n := range nodes {
		if n.Release == nodes[self].Release {
			found, isChecked = append(found, n.Unreadable...), isChecked || n.HasCheckedJobs
		}
	}
	slices.SortStableFunc(found, func(a, b Unreadable) int { return b.Jobs - a.Jobs }) // the largest count of a kind is shown
	var lines []string
	isListed := map[[2]string]bool{}
	for _, u := range found {
		if key := [2]string{u.Queue, u.Kind}; u.IsNew && !isListed[key] {
			isListed[key] = true
			lines = append(lines, u.describe())
		}
	}
	if lines == nil {
		return "", isChecked
	}
	return name + ": the new release cannot run jobs that the former release could run:\n" + strings.Join(lines, "\n") +
		"\nThis host needs a rollback. Afterwards, jobs that the new release has enqueued may be unreadable in turn, and \"kelpie top\" names them." +
		"\nThey wait for an hour, so deploy a release that runs both the old and the new jobs soon: see docs/guides/changing-jobs.md", isChecked
}

func (u Unreadable) describe() string {
	why := u.Error
	if u.LacksHandler {
		why = "the new release has no handler for them"
	}
	return fmt.Sprintf("  kind %s in queue %s, %d or more, such as job %s: %s", u.Kind, u.Queue, max(u.Jobs, 1), u.Job, why)
}
