package flows

import (
	"context"
	"strconv"

	"github.com/kelpiehq/kelpie/internal/rules/flowrules"
	"github.com/kelpiehq/kelpie/internal/store"
)

// This file has what a pass does for steps with a group.

// flagsOf returns the flags that flowlook.lua takes for each job.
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

// isRetried reports whether a job has failed in an earlier round.
func (p *pass) isRetried(j *flowrules.Job) bool {
	return j.Error != "" && j.Round != p.Round && !j.Skipped()
}

func (p *pass) flagsOfStep(step int) string {
	s := &p.Plan.Steps[step]
	flags, group := letterIf(s.Expires(), "x")+letterIf(s.IsDueAt(), "a"), s.Group()
	if group == "" {
		return flags + " "
	}
	open, holds := p.OpenInGroup(step)
	flags += letterIf(s.Passes(), "w") + letterIf(!holds, "e") + " " + group + " ,"
	for _, other := range open {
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

// isStored reports whether a job has reached its queue, or need not. If that cannot be read, it says no.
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
