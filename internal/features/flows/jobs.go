package flows

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/rules/flowrules"
	"github.com/kelpiehq/kelpie/internal/store"
)

// This file reads the jobs of a flow from its record: for users who list the jobs of a step, and for handlers
// that read their inputs. The inputs of a job are the jobs of the steps that its step names in "inputs".
//
// Example: the step "publish" has the input "resize", which has 1,200 jobs with small results. The handler of
// "publish" gets them in three pages of 500, 500 and 200. If a failover loses the start of "publish" between two
// pages, the record may also have lost results of "resize". The read then fails, and the job is snoozed and runs
// again later, so that a handler never takes a partial list for the whole.

// Job is a snapshot of one job of a flow.
type Job struct {
	Step   string // the name of the job's step
	Index  int    // the job's position within its step, starting at 0
	ID     string // the job's id in its queue
	State  State  // Open (unfinished), Completed or Failed
	Result []byte // the result, if the job has completed
	Error  string // why the job failed, if it has failed

	// Held means that the job counts as failed because it waits behind a dead job of the same flow in a strictly
	// ordered group.
	Held bool
	// Skipped means that a user has skipped the job (State is Failed), or that its whole step is skipped
	// (State is Open). A skipped job does not make its step fail.
	Skipped bool
}

// Jobs returns a page of the jobs of a step, beginning at the index from. With onlyFailed, it returns only the
// failed jobs that no user has skipped. next is the value of from for the next page, and 0 on the last page.
func (f *Flow) Jobs(ctx context.Context, step string, onlyFailed bool, from int) (page []Job, next int, err error) {
	r, at := f.record, f.record.Find(step)
	if at < 0 {
		return nil, 0, fmt.Errorf("flow %s: %w", f.ID, noStep(step))
	}
	from = min(max(from, 0), r.Status.Steps[at].Jobs)
	numbers := r.span(at, from)
	if onlyFailed {
		if numbers, err = r.failures(ctx, at, from); err != nil {
			return nil, 0, err
		}
	}
	jobs, _, err := r.readJobs(ctx, numbers[:min(len(numbers), flowrules.PageJobs)])
	if err == nil && len(jobs) == 0 && len(numbers) > 0 {
		err = store.WrapError("read flow "+f.ID, jobdata.ErrNoFlow)
	}
	if len(jobs) < len(numbers) {
		next = numbers[len(jobs)].Index()
	}
	return slices.DeleteFunc(r.describe(jobs), func(j Job) bool {
		countsAsFailed := j.State == Failed && !j.Skipped
		return onlyFailed && !countsAsFailed
	}), next, err
}

// noStep is the error for a step name that the flow does not have. errors.Is reports it as jobdata.ErrNoJob.
type noStep string

func (s noStep) Error() string { return fmt.Sprintf("no step %q", jobdata.Shorten(string(s), 120)) }
func (noStep) Unwrap() error   { return jobdata.ErrNoJob }

// span returns the numbers of a step's jobs, beginning at the index in "from". It returns at most a page and one
// more, so that the caller can tell whether another page follows and where it begins.
func (r *record) span(step, from int) (numbers []flowrules.Number) {
	for i := from; i < r.Status.Steps[step].Jobs && len(numbers) <= flowrules.PageJobs; i++ {
		numbers = append(numbers, flowrules.NumberOf(step, i))
	}
	return numbers
}

// failures is like span, but returns only the jobs that have failed since the flow's latest retry. It reads them
// from the key "failures".
func (r *record) failures(ctx context.Context, step, from int) (numbers []flowrules.Number, err error) {
	members, err := r.store.Redis.ZRangeByScore(ctx, r.store.Keys.Flow(r.UID, "failures"), &redis.ZRangeBy{
		Min: flowrules.NumberOf(step, from).String(), Max: "(" + flowrules.NumberOf(step+1, 0).String(), Count: flowrules.PageJobs + 1,
	}).Result()
	for _, m := range members {
		numbers = append(numbers, flowrules.Number(jobdata.ParseInt(m)))
	}
	return numbers, store.WrapError("read flow "+r.ID, err)
}

// describe converts jobs from the form in which the record stores them to the form that users see. The two
// differ for skipped jobs: the record counts a job that a user has skipped as completed, so that its step can
// complete, but users see it as failed.
func (r *record) describe(jobs []flowrules.Job) []Job {
	out, steps := make([]Job, len(jobs)), r.States()
	for i := range jobs {
		j := &jobs[i]
		out[i] = Job{Step: r.Plan.Steps[j.Number.Step()].Name, Index: j.Number.Index(), ID: r.jobID(j), State: r.StateOf(j)}
		switch {
		case r.Status.Steps[j.Number.Step()].Rerun != nil: // the step will run again, so old results do not count
			out[i].State = Open
		case steps[j.Number.Step()] == Skipped && !j.Completed: // the whole step does not run
			out[i].Skipped = true
		case j.Completed && j.Skipped(): // a user has given up this job
			out[i].State, out[i].Error, out[i].Skipped = Failed, j.Why(), true
		case out[i].State == Failed:
			out[i].Error, out[i].Held = j.Why(), j.WasHeld()
		case j.Completed && j.Data != "":
			out[i].Result = []byte(j.Data)
		}
	}
	return out
}

// ErrInputsLater means that the inputs of a job cannot be read now: Redis is unavailable, or has lost recent
// writes of the flow. If a handler returns such an error from Inputs, its job is snoozed.
var ErrInputsLater = errors.New("the inputs cannot be read now")

// inputsPause is how long a job is snoozed if its inputs cannot be read now.
const inputsPause = 2 * time.Second

// inputCursor is a position in the inputs of a job. As text it is "<started>-<input>-<index>".
type inputCursor struct {
	// started is the time at which the reading job's own step started. If a failover loses that start, the step
	// starts again at another time, and its inputs may differ from the pages that were read before.
	started int64
	// input is a position in the list of input steps, and index is the index of a job in that step.
	input, index int
}

// Inputs returns a page of the inputs of a running job. These are the jobs of the given input step, or of all
// input steps if step is "". Pass "" as cursor for the first page, and then the returned next, which is "" on
// the last page. A handler can return the error unchanged: a temporary error snoozes the job, and a permanent
// one makes it dead.
func Inputs(ctx context.Context, a jobrun.Attempt, step, cursor string) (page []Job, next string, err error) {
	page, next, err = readInputs(ctx, a, step, cursor)
	switch {
	case err == nil:
		return page, next, nil
	case errors.Is(err, jobdata.ErrNoFlow), errors.Is(err, jobdata.ErrBadInput), errors.Is(err, jobdata.ErrFormat):
		return nil, "", jobrun.Discard(fmt.Errorf("read inputs: %w", err))
	case ctx.Err() != nil:
		return nil, "", fmt.Errorf("read inputs: %w", store.EndOf(ctx))
	}
	return nil, "", fmt.Errorf("%w: %v; %w", ErrInputsLater, err, jobrun.Snooze(inputsPause))
}

// errLostWrites means that a job is running although the record does not have the start of its step, or has
// another start than when the job began to read. The inputs may then be incomplete.
var errLostWrites = errors.New("the flow does not have this step as started")

// readInputs reads one page for Inputs, which decides whether an error is temporary or permanent. A page can
// span several input steps. readInputs returns errLostWrites unless the record shows the job's own step as
// started, at the same time as on the earlier pages, because only that start proves that all input steps have
// ended.
func readInputs(ctx context.Context, a jobrun.Attempt, step, cursor string) (page []Job, next string, err error) {
	s, uid := jobrun.SourceOf(a)
	if s == nil {
		return nil, "", badInput("this job belongs to no flow")
	}
	var at inputCursor
	_, err = fmt.Sscanf(cursor, "%d-%d-%d", &at.started, &at.input, &at.index)
	isMalformed := err != nil || at.input < 0 || at.index < 0
	if cursor != "" && isMalformed {
		return nil, "", badInput("cursor %q: must come from the previous page", jobdata.Shorten(cursor, 60))
	}
	r, err := readRecord(ctx, s, uid)
	if err != nil {
		return nil, "", err
	}
	own := r.Find(jobrun.MarkOf(a).Step)
	if own < 0 {
		return nil, "", r.damaged()
	}
	inputs, started := r.Plan.Steps[own].Inputs, r.Status.Steps[own].StartedAt
	if step != "" {
		if !slices.Contains(inputs, r.Find(step)) {
			return nil, "", badInput("step %s does not have %q in its inputs", r.Plan.Steps[own].Name, jobdata.Shorten(step, 120))
		}
		inputs = []int{r.Find(step)}
	}
	hasStartedAgain := cursor != "" && at.started != started
	if started == 0 || hasStartedAgain {
		return nil, "", errLostWrites
	}
	var numbers []flowrules.Number
	for i := at.input; i < len(inputs) && len(numbers) <= flowrules.PageJobs; i++ {
		numbers = append(numbers, r.span(inputs[i], at.index)...)
		at.index = 0 // each further input step is read from its first job
	}
	jobs, err := r.readStarted(ctx, own, numbers[:min(len(numbers), flowrules.PageJobs)])
	if len(jobs) < len(numbers) {
		first := numbers[len(jobs)]
		next = fmt.Sprintf("%d-%d-%d", started, slices.Index(inputs, first.Step()), first.Index())
	}
	return r.describe(jobs), next, err
}

// readStarted reads jobs like readJobs, for a handler of the given step. A running flow's record changes all the
// time, so a new revision alone is no reason to fail. In that case readStarted reads the record again, and
// returns errLostWrites only if the step's start time has changed or none of the jobs was found.
func (r *record) readStarted(ctx context.Context, step int, numbers []flowrules.Number) ([]flowrules.Job, error) {
	jobs, current, err := r.readJobs(ctx, numbers)
	if err != nil || current {
		return jobs, err
	}
	again, err := readRecord(ctx, r.store, r.UID)
	if err != nil {
		return jobs, err
	}
	if len(jobs) == 0 || again.Status.Steps[step].StartedAt != r.Status.Steps[step].StartedAt {
		return jobs, errLostWrites
	}
	return jobs, nil
}

// AllInputs returns an iterator over all inputs of a running job, which reads them page by page with Inputs. If
// a read fails, its error is the iterator's last value.
func AllInputs(ctx context.Context, a jobrun.Attempt, step string) iter.Seq2[Job, error] {
	return func(yield func(Job, error) bool) {
		for cursor := ""; ; {
			page, next, err := Inputs(ctx, a, step, cursor)
			if err != nil {
				yield(Job{}, err)
				return
			}
			for _, j := range page {
				if !yield(j, nil) {
					return
				}
			}
			if next == "" {
				return
			}
			cursor = next
		}
	}
}
