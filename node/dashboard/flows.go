package dashboard

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/internal/basics/access"
	"github.com/kelpiehq/kelpie/internal/features/flows"
	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/ops/overview"
	"github.com/kelpiehq/kelpie/internal/ops/stuck"
	"github.com/kelpiehq/kelpie/internal/ops/view"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

// Three pages show flows: the list of all flows, one flow with its graph, and the jobs of one step. Their buttons
// retry, skip, cancel or remove, each after a confirmation. The pages update themselves, so they read flows through
// the Monitor's cache. An action reads its flow directly from Redis.

const (
	flowsPerPage  = 50
	failedSteps   = 5  // the page of a flow shows failed jobs for this many steps
	failedJobs    = 5  // and this many jobs for each of those steps
	searchedPages = 20 // how many pages of cancelled jobs are searched for failed jobs
)

var (
	listedFlowStates = []flows.State{flows.Failed, flows.Running, flows.Completed, flows.Cancelled}
	stepStates       = []flows.State{flows.Failed, flows.Running, flows.Blocked, flows.Completed, flows.Cancelled, flows.Skipped}
)

func flowRoutes() []route {
	return []route{
		{"GET /flows", access.Read, flowsPage},
		{"GET /flows/{id}", access.Read, withFlow(flowPage)},
		{"GET /flows/{id}/steps/{step}", access.Read, withFlow(stepPage)},
		{"POST /flows/{id}/retry", access.Operate, withFlow(retryFlow)},
		{"POST /flows/{id}/steps/{step}/skip", access.Operate, withFlow(skipInFlow)},
		{"POST /flows/{id}/retry-outdated", access.Operate, withFlow(retryOutdated)},
		{"POST /flows/{id}/cancel", access.Operate, withFlow(cancelFlow)},
		{"POST /flows/{id}/remove", access.Operate, withFlow(removeFlow)},
	}
}

// flowSummary is a flow with the sums of its steps.
type flowSummary struct {
	flows.Info
	Jobs, Completed, Failed, Cancelled int
	ByState                            []stepGroup // failed steps first
}

// stepGroup is the steps of a flow that have one state.
type stepGroup struct {
	State flows.State
	Steps []flows.StepInfo
}

func summaryOf(f *flows.Flow) flowSummary {
	sum := flowSummary{Info: view.CancelledApart(f.Info)}
	for _, s := range sum.Steps {
		sum.Jobs, sum.Completed = sum.Jobs+s.Jobs, sum.Completed+s.Completed
		sum.Failed, sum.Cancelled = sum.Failed+s.Failed, sum.Cancelled+s.Cancelled
	}
	for _, state := range stepStates {
		if steps := where(sum.Steps, func(s flows.StepInfo) bool { return s.State == state }); len(steps) > 0 {
			sum.ByState = append(sum.ByState, stepGroup{state, steps})
		}
	}
	return sum
}

// CanRetry reports whether the flow has failed jobs that a retry would run again.
func (s flowSummary) CanRetry() bool {
	allowsRetry := s.State == flows.Running || s.State == flows.Failed
	return s.Failed > 0 && allowsRetry && !s.Cancelling
}

// Current returns the first failed step, or else the first running step, or nil.
func (s flowSummary) Current() *flows.StepInfo {
	if len(s.ByState) == 0 || s.ByState[0].State != flows.Failed && s.ByState[0].State != flows.Running {
		return nil
	}
	return &s.ByState[0].Steps[0]
}

// flowList is one page of flows.
type flowList struct {
	flows []*flows.Flow
	next  string // the cursor of the next page, STATE~BEFORE, or "" at the end

	counts map[flows.State]int64 // for the tabs
}

// failing is not a real state. In a list of states it stands for the running flows that have a failed job.
const failing flows.State = "failing"

// listFlows reads one page of flows, state by state. before is the position at which the first state continues.
func listFlows(ctx context.Context, c *queue.Client, states []flows.State, before int64) (l flowList, _ error) {
	totals, err := flows.Survey(ctx, store.Of(c))
	if err != nil {
		return l, err
	}
	l.counts = totals.Flows
	l.counts[flows.Failed] += totals.Failing
	for _, state := range states {
		if len(l.flows) >= flowsPerPage {
			l.next = string(state) + "~0"
			break
		}
		found, next, err := listState(ctx, c, state, before, flowsPerPage-len(l.flows))
		if l.flows, before = append(l.flows, found...), 0; err != nil || next != 0 {
			l.next = fmt.Sprint(state, "~", next)
			return l, err
		}
	}
	return l, nil
}

func listState(ctx context.Context, c *queue.Client, state flows.State, before int64, limit int) ([]*flows.Flow, int64, error) {
	if state == failing {
		return flows.ListFailing(ctx, c, before, limit)
	}
	return flows.List(ctx, c, state, before, limit)
}

func flowsPage(r *request) (err error) {
	states := listedFlowStates
	if state := flows.State(r.value("state")); state == flows.Failed {
		states = []flows.State{flows.Failed, failing}
	} else if slices.Contains(states, state) {
		states = []flows.State{state}
	} else if state != "" {
		return fail(http.StatusBadRequest, "State %.40q must be one of %v.", state, states)
	}
	state, before, _ := strings.Cut(cmp.Or(r.value("cursor"), string(states[0])), "~")
	start := slices.Index(states, flows.State(state))
	if start < 0 {
		return fail(http.StatusBadRequest, "Cursor %.40q must come from the previous page.", r.value("cursor"))
	}
	var l flowList
	if r.awaitSnapshot(); r.snapshot().Flows.Used {
		l, err = overview.Cached(r.ctx, r.monitor, fmt.Sprint("flows ", states[start:], before), func(ctx context.Context, c *queue.Client) (flowList, error) {
			return listFlows(ctx, c, states[start:], jobdata.ParseInt(before))
		})
		if err != nil {
			return err
		}
	}
	if r.snapshot().Flows.Counts == nil { // the counts may include flows that the caller may not see
		l.counts = nil
	}
	var rows []flowSummary
	for _, f := range where(l.flows, r.mayUseFlow) {
		rows = append(rows, summaryOf(f))
	}
	problems := where(r.snapshot().Problems, func(p overview.Problem) bool {
		return p.Rule == overview.RuleFlowLag || p.Rule == overview.RuleFlowStuck || r.snapshot().Flows.StillRuns(p)
	})
	return r.render("flows", "Flows", struct {
		Rows     []flowSummary
		Next     string
		States   []flows.State
		Counts   map[flows.State]int64
		Problems []overview.Problem
	}{rows, l.next, listedFlowStates, l.counts, problems})
}

func (r *request) mayUseFlow(f *flows.Flow) bool { return overview.MayUseFlow(r.caller, f.Queues()) }

// flow reads a flow. For a GET it comes from the cache, and the flow's methods then use the cache's client. A flow
// with a queue that the caller may not use is reported as missing.
func (r *request) flow(id string) (f *flows.Flow, err error) {
	read := func(ctx context.Context, c *queue.Client) (*flows.Flow, error) { return flows.Get(ctx, c, id) }
	if r.Method == http.MethodPost {
		f, err = read(r.ctx, r.client)
	} else {
		f, err = overview.Cached(r.ctx, r.monitor, flowURL(id), read)
	}
	if err == nil && !r.mayUseFlow(f) {
		return nil, jobdata.ErrNoFlow
	}
	return f, err
}

func withFlow(serve func(*request, *flows.Flow) error) func(*request) error {
	return func(r *request) error {
		id := strings.TrimSpace(r.PathValue("id")) // see pathPart
		f, err := r.flow(id)
		if errors.Is(err, jobdata.ErrNoFlow) {
			return fail(http.StatusNotFound, "There is no flow %.200s. A flow is deleted when its retention ends.", id)
		} else if err != nil {
			return err
		}
		return serve(r, f)
	}
}

// stepProgress says for how long the steps of a flow have run, and what they wait for.
type stepProgress struct {
	Waits map[string]stuck.Wait
	now   time.Time
}

func (r *request) progressOf(f *flows.Flow) (p stepProgress, err error) {
	if p.now = r.redisTime(); f.State == flows.Running {
		p.Waits, err = overview.Cached(r.ctx, r.monitor, flowURL(f.ID)+" waits", func(ctx context.Context, c *queue.Client) (map[string]stuck.Wait, error) {
			return stuck.OfFlow(ctx, c, f)
		})
	}
	return p, err
}

// Took returns the duration of a step, or "" if it is not known.
func (p stepProgress) Took(s flows.StepInfo) string {
	switch {
	case s.State == flows.Running:
		return duration(max(p.now.Sub(s.StartedAt), 0))
	case s.FinishedAt.IsZero():
		return ""
	}
	return duration(s.FinishedAt.Sub(s.StartedAt))
}

func flowPage(r *request, f *flows.Flow) (err error) {
	sum := summaryOf(f)
	steps := where(sum.Steps, func(s flows.StepInfo) bool { return s.Failed > 0 })
	var failed []stepJobs
	if sum.Failed > 0 { // cached separately, so that this read does not slow the updates of the graph
		failed, err = overview.Cached(r.ctx, r.monitor, fmt.Sprint(flowURL(f.ID), " ", len(steps)), func(ctx context.Context, _ *queue.Client) (all []stepJobs, _ error) {
			for _, s := range firstOf(steps, failedSteps) {
				page, err := readStepJobs(ctx, f, s, true, 0, failedJobs)
				if all = append(all, page); err != nil {
					return nil, err
				}
			}
			return all, nil
		})
	}
	if err != nil {
		return err
	}
	progress, err := r.progressOf(f)
	if err != nil {
		return err
	}
	return r.render("flow", f.ID, struct {
		flowSummary
		stepProgress
		Graph      graph
		FailedJobs []stepJobs
		MoreSteps  int
	}{sum, progress, graphOf(sum.Steps), failed, len(steps) - len(failed)})
}

func stepPage(r *request, f *flows.Flow) error {
	name, onlyFailed, from := r.PathValue("step"), r.value("failed") != "", int(max(jobdata.ParseInt(r.value("from")), 0))
	i := slices.IndexFunc(f.Steps, func(s flows.StepInfo) bool { return s.Name == name })
	if i < 0 {
		return fail(http.StatusNotFound, "Flow %s has no step %.100s.", f.ID, name)
	}
	step := view.CancelledApart(f.Info).Steps[i]
	page, err := overview.Cached(r.ctx, r.monitor, fmt.Sprint(stepURL(f.ID, name), " ", onlyFailed, from), func(ctx context.Context, _ *queue.Client) (stepJobs, error) {
		return readStepJobs(ctx, f, step, onlyFailed, from, rowsPerPage)
	})
	if err != nil {
		return err
	}
	page.Step = step
	page.MaySkip = r.caller.Has(access.Operate) && page.Step.Failed > page.Step.Held && !f.Cancelling && f.State != flows.Cancelled
	page.MayRetry = r.caller.Has(access.Operate) && step.Failed > 0 && summaryOf(f).CanRetry()
	return r.render("step", name+" of "+f.ID, page)
}

func retryFlow(r *request, f *flows.Flow) error {
	if !r.confirmed() {
		return r.ask(question{Title: "Retry flow " + f.ID + "?", Button: "Retry", Text: retryText(f)})
	}
	return r.finishAction(r.operator().RetryFlow(r.ctx, f), flowURL(f.ID))
}

// retryText says what a retry of a flow does.
func retryText(f *flows.Flow) string {
	deferred, jobs := f.DeferredByRetry(), 0
	for _, s := range f.Steps {
		if !slices.Contains(deferred, s.Name) {
			jobs += s.Failed
		}
	}
	text := plural(jobs, "failed job runs", "failed jobs run") + " again, and skipped steps are decided again. Completed jobs do not run again."
	if len(deferred) > 0 {
		text += " These steps undo work, and run only if it fails again: " + strings.Join(deferred, ", ") + "."
	}
	return text
}

func skipInFlow(r *request, f *flows.Flow) error {
	step, jobs := r.PathValue("step"), "the failed jobs"
	var index *int
	if r.Form.Has("index") {
		n, err := strconv.Atoi(r.value("index"))
		if err != nil {
			return fail(http.StatusBadRequest, "Index %.40q must be a whole number.", r.value("index"))
		}
		index, jobs = &n, fmt.Sprint("job #", n)
	}
	if !r.confirmed() {
		return r.ask(question{
			Title: "Skip " + jobs + " of step " + step + "?", Button: "Skip", Harm: true,
			Text: "A skipped job never runs again, and the flow goes on as if it had completed. Jobs that are held behind it run. You cannot undo this.",
		})
	}
	_, err := r.operator().SkipInFlow(r.ctx, f, step, index)
	return r.finishAction(err, flowURL(f.ID))
}

func retryOutdated(r *request, f *flows.Flow) error {
	if !r.confirmed() {
		return r.ask(question{
			Title: "Run the outdated steps of flow " + f.ID + " again?", Button: "Run them again",
			Text: "Failed jobs are retried. Then these steps are decided again, and run with all their jobs: " + strings.Join(f.StepsAfterFailure(), ", ") + ".",
		})
	}
	return r.finishAction(r.operator().RetryOutdatedFlow(r.ctx, f), flowURL(f.ID))
}

func cancelFlow(r *request, f *flows.Flow) error {
	if !r.confirmed() {
		return r.ask(question{
			Title: "Cancel flow " + f.ID + "?", Button: "Cancel the flow", Harm: true,
			Text: "Its jobs are cancelled, and no further step starts. A cancelled flow cannot be retried.",
		})
	}
	return r.finishAction(r.operator().CancelFlow(r.ctx, f), flowURL(f.ID))
}

func removeFlow(r *request, f *flows.Flow) error {
	if !r.confirmed() {
		return r.ask(question{Title: "Remove flow " + f.ID + "?", Text: "This deletes the flow with its jobs and their results. You cannot undo this.", Button: "Remove", Harm: true})
	}
	return r.finishAction(r.operator().RemoveFlow(r.ctx, f), "/flows")
}
