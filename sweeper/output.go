package sweeper

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/kelpiehq/kelpie/internal/store"
)

// Jobs can write output, which stays in Redis while a completed job is kept. That old output must not take the room
// of new jobs, so the audit deletes it when Redis uses over half of its memory. Suppose that Redis uses 60 %, and
// that the completed jobs of queue a expire tomorrow, and the jobs of queue b next week. The sweeper then deletes
// output in queue a, and goes on with queue b only if that was not enough to get down to 50 %.

// outputTask is what the auditor knows of the output in one queue.
type outputTask struct {
	isDue   bool  // the queue needs a call of TrimOutput
	isShort bool  // at the last call, the server of the queue used over half of its memory
	first   int64 // when (ms) the job expires whose output would be deleted next; 0 if there is none
}

func (t *outputTask) noteTrim(hasOutput bool) {
	if !hasOutput {
		*t = outputTask{}
	}
	t.isDue = hasOutput
}

const (
	// sameExpiry is the distance at which two jobs count as expiring together. Without it, two queues that
	// have worked side by side would need a call for each single job.
	sameExpiry = time.Minute

	anyExpiry = 1 << 48 // ms; later than the end of any retention
)

// trimOutput makes a bounded number of calls that delete output, and reports whether more is left to do.
func (a *auditor) trimOutput(ctx context.Context) (more bool) {
	for _, q := range a.queues {
		if a.tasks[q].output.isDue {
			a.callTrimOutput(ctx, q, 0)
		}
	}
	for _, server := range a.serversShortOfMemory() {
		more = a.makeRoom(ctx, server) || more
	}
	return more || slices.ContainsFunc(a.queues, func(q string) bool { return a.tasks[q].output.isDue })
}

func (a *auditor) serversShortOfMemory() (servers []string) {
	for _, q := range a.queues {
		if a.tasks[q].output.isShort && !slices.Contains(servers, a.serverOf(q)) {
			servers = append(servers, a.serverOf(q))
		}
	}
	return servers
}

func (a *auditor) serverOf(q string) string { return a.s.store.MasterOf(q) }

// makeRoom deletes a batch of the output that expires first on one server. It reports whether that server
// may need another batch.
func (a *auditor) makeRoom(ctx context.Context, server string) (more bool) {
	queues := slices.DeleteFunc(slices.Clone(a.queues), func(q string) bool { return a.serverOf(q) != server })
	if slices.ContainsFunc(queues, func(q string) bool { return a.tasks[q].output.isDue }) {
		return true // TrimOutput has not finished with that queue, whose output may expire first
	}
	candidates := slices.DeleteFunc(slices.Clone(queues), func(q string) bool { return a.tasks[q].output.first == 0 })
	slices.SortFunc(candidates, func(p, q string) int { return cmp.Compare(a.tasks[p].output.first, a.tasks[q].output.first) })
	if len(candidates) > 0 {
		expiringBy := int64(anyExpiry)
		if len(candidates) > 1 {
			expiringBy = a.tasks[candidates[1]].output.first + sameExpiry.Milliseconds()
		}
		more = a.callTrimOutput(ctx, candidates[0], expiringBy).IsShort
	}
	for _, q := range queues {
		a.tasks[q].output.isShort = more
	}
	return more
}

// callTrimOutput calls TrimOutput, and stores the answer in the queue's outputTask. After an error, the queue waits
// for its next audit.
func (a *auditor) callTrimOutput(ctx context.Context, q string, expiringBy int64) store.TrimmedOutput {
	var got store.TrimmedOutput
	if a.isCurrent(ctx, auditing) {
		var err error
		got, err = a.s.store.TrimOutput(ctx, q, expiringBy)
		a.s.recordIn(ctx, "trim output", q, err)
	}
	a.s.count.outputsDeleted.Add(int64(got.Deleted))
	a.tasks[q].output = outputTask{isDue: got.More, isShort: got.IsShort, first: got.First}
	return got
}
