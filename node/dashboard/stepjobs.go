package dashboard

import (
	"context"
	"slices"

	"github.com/kelpiehq/kelpie/internal/features/flows"
	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/ops/view"
	"github.com/kelpiehq/kelpie/internal/rules/errorcause"
)

// The page of a flow shows the first failed jobs of its steps, and the page of a step lists all its jobs. A flow's
// record counts cancelled jobs as failed. After a cancel, the few real failures could therefore be hidden among
// thousands of cancelled jobs. So the reading here skips cancelled jobs when it looks for failures, through up to
// 20 pages of them.

// stepJobs is a page of the jobs of a step.
type stepJobs struct {
	Flow string
	Step flows.StepInfo
	Jobs []stepJob
	Next int

	MaySkip  bool // the page offers to skip failed jobs
	MayRetry bool // the page offers to retry the flow
}

// stepJob is one job in stepJobs. Its Error is empty unless it says more than Cause.
type stepJob struct {
	flows.Job
	Cause string // the most telling line of the error
}

// readStepJobs reads up to most jobs of a step, starting at the index from. It keeps only what the pages show of
// each job, because the result is cached. step must come from view.CancelledApart.
func readStepJobs(ctx context.Context, f *flows.Flow, step flows.StepInfo, onlyFailed bool, from, most int) (stepJobs, error) {
	page := stepJobs{Flow: f.ID, Step: step}
	if onlyFailed && step.Failed == 0 {
		return page, nil
	}
	var jobs []flows.Job
	for range searchedPages {
		found, next, err := f.Jobs(ctx, step.Name, onlyFailed, from)
		if err != nil {
			return page, err
		}
		jobs = append(jobs, slices.DeleteFunc(found, func(j flows.Job) bool { return onlyFailed && view.WasCancelled(step, j) })...)
		page.Next, from = next, next
		searchesOn := onlyFailed && step.Cancelled > 0 && len(jobs) < min(most, step.Failed)
		if next == 0 || !searchesOn {
			break
		}
	}
	if len(jobs) > most {
		jobs, page.Next = jobs[:most], jobs[most].Index
	}
	page.Jobs = view.Map(jobs, func(j flows.Job) stepJob { return stepJobOf(step, j) })
	return page, nil
}

func stepJobOf(step flows.StepInfo, j flows.Job) stepJob {
	if view.WasCancelled(step, j) {
		j.State, j.Error = flows.Cancelled, ""
	}
	row := stepJob{Job: j, Cause: causeLine(j.Error)}
	row.Result, row.Error = nil, excerpt(j.Error, 2<<10)
	if row.Error == row.Cause {
		row.Error = ""
	}
	return row
}

// causeLine shortens an error to one line for a list. It keeps both ends of a long line, because a wrapped Go error
// names its cause last.
func causeLine(text string) string { return excerpt(jobdata.CutError(errorcause.Line(text), 300), 450) }
