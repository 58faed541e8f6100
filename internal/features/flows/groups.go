package flows

import (
	"context"
	"strconv"

	"github.com/kelpiehq/kelpie/internal/rules/flowrules"
	"github.com/kelpiehq/kelpie/internal/store"
)

// This file prepares the flags of a "look": the call of flowlook.lua with which a pass (pass.go) asks a queue
// about some jobs. The script cannot read the flow's record, which may be on another master. So the pass sends
// flags with each job that tell the script what the record says and what the script should do. Most flags
// concern groups, in which a dead job of the flow can block the jobs behind it.
//
// Example: the steps 1 and 3 have unfinished jobs in the strict group "order". Step 3 has "when: failed", so its
// jobs may overtake a dead job. The flags of a job of step 3 are "w order ,1,3,", and begin with a further "p"
// when it is that job's turn to overtake.
//
// A step is "deferred" if it undoes other steps and a retry has taken back its start (undo.go).

// flagsOf returns the flags that flowlook.lua takes for each job. The flags of the job come first, followed by
// the flags of its step (see flagsOfStep). A job can have these flags:
//
//   - u and a time: its step is deferred, so take it out of the queue, unless it is active or was enqueued later.
//   - 1: it failed before the last retry of the flow, so it must run again.
//   - d: it was cancelled only because its step was deferred, and may run now.
//   - h: it was counted as failed because it waited behind a dead job.
//   - s: a user has skipped it, so remove it if it is dead.
//   - p: it is this job's turn to overtake the dead job that blocks its group.
func (p *pass) flagsOf(jobs []flowrules.Job) []string {
	all, bySteps := make([]string, len(jobs)), map[int]string{}
	for i := range jobs {
		j, step := &jobs[i], jobs[i].Number.Step()
		if bySteps[step] == "" {
			bySteps[step] = p.flagsOfStep(step)
		}
		if p.Status.Steps[step].Deferred {
			all[i] = "u" + strconv.FormatInt(p.withdrawsUntil, 10) + bySteps[step]
			continue
		}
		all[i] = letterIf(p.isRetried(j), "1") + letterIf(j.IsDeferred(), "d") + letterIf(j.WasHeld(), "h") + letterIf(j.Skipped(), "s") +
			letterIf(p.MayPass(j.Number), "p") + bySteps[step]
	}
	return all
}

// isRetried reports whether a job must run again: it failed before the latest retry of the flow (in an earlier
// "round"), and no user has skipped it.
func (p *pass) isRetried(j *flowrules.Job) bool {
	return j.Error != "" && j.Round != p.Round && !j.Skipped()
}

// flagsOfStep returns the part of the flags that is the same for all jobs of a step. It begins with these
// letters:
//
//   - x: the jobs can expire.
//   - a: the jobs have a fixed due time.
//   - w: the jobs may overtake a dead job of another step in their group.
//   - e: the group contains no more jobs of the flow that would have to be cancelled if its dead job is removed.
//
// For a step with a group, the letters are followed by the group key and by the steps that still have unfinished
// jobs in that group. The script needs this list to know when a group whose dead job was removed may go on.
func (p *pass) flagsOfStep(step int) string {
	s := &p.Plan.Steps[step]
	flags, group := letterIf(s.Expires(), "x")+letterIf(s.IsDueAt(), "a"), s.Group()
	if group == "" {
		return flags + " "
	}
	unfinishedSteps, hasJobsToCancel := p.OpenInGroup(step)
	flags += letterIf(s.Passes(), "w") + letterIf(!hasJobsToCancel, "e") + " " + group + " ,"
	for _, other := range unfinishedSteps {
		flags += strconv.Itoa(other) + ","
	}
	return flags
}

func letterIf(on bool, letter string) string {
	if on {
		return letter
	}
	return ""
}

// isStored reports whether a job is in its queue, or need not be because it has ended. Before a pass enqueues
// jobs of an ordered step, it asks this about the job before them, so that they do not overtake a job whose
// enqueue was lost. If the record or the queue cannot be read, isStored returns false, so the later jobs wait.
func (p *pass) isStored(ctx context.Context, n flowrules.Number) (stored bool) {
	jobs, current, _ := p.readJobs(ctx, []flowrules.Number{n})
	if !current {
		return false
	}
	if p.StateOf(&jobs[0]) != Open {
		return true
	}
	name := p.Plan.Steps[n.Step()].Queue
	p.onQueue(ctx, name, func(ctx context.Context) (err error) {
		stored, err = p.store.Redis.HExists(ctx, p.store.Keys.Of(name, "jobs"), p.jobID(&jobs[0])).Result()
		return store.Wrap("look at the jobs of a flow", name, "", err)
	})
	return stored
}
