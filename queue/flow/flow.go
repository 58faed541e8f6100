// Package flow runs graphs of jobs: chains, batches with a callback, and any other graph over any
// queues.
//
// A flow has named steps. A step is one job, or a batch of jobs that differ only in their payloads.
// A step starts when the steps that it waits for have completed. In this example, "scan" adds one job for each
// image to the batch "resize", "publish" reads the results of these jobs, and "alarm" runs only after a failure:
//
//	id, err := flow.Start(ctx, c, flow.Flow{ID: "album-17", Steps: []flow.Step{
//		flow.Job("scan", scan, album).AddsTo("resize"),
//		flow.Batch("resize", resize, nil).After("scan"),
//		flow.Job("publish", publish, album).Inputs("resize"),
//		flow.Job("alarm", mail, toOps).After("publish").When(flow.Failed),
//	}})
//
// At least one Kelpie node must be running, because the leader among the nodes starts the steps. Like any job,
// a job of a flow can run more than once, for example after a crash, but the flow counts only one completion.
// docs/reference/flow-rules.md lists the rules and limits.
package flow

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/kelpiehq/kelpie/internal/features/flows"
	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/queue"
)

// Flow is the definition of a flow, which you pass to Start.
type Flow struct {
	// ID identifies the flow. No other flow can start with the same ID until this flow is deleted or removed.
	// The default is a new UUIDv7.
	ID string

	// Retention is how long the flow and its results are kept after the flow has ended. The default is an hour,
	// and the minimum is 10 minutes. Without a Retention, a failed flow is kept until you retry or remove it. With a
	// Retention, a failed flow is kept for at least 7 days.
	Retention time.Duration

	// Steps lists the steps. A step can wait only for steps that come before it in this list.
	Steps []Step
}

// Step is a step of a Flow. Create a step with Job or Batch. The methods of a Step return a changed copy, so
// that you can chain them.
type Step struct {
	def      flows.Definition
	payloads iter.Seq2[[]byte, error]
	err      error
}

// Job returns a step that runs one job of the given kind, with the input in. The name of a step consists of 1
// to 100 of the characters A-Z a-z 0-9 . _ -.
//
// Start refuses a step with the options ID, Unique, Await, Retention or WaitReplicas. Delay and Expires count
// from when the step starts and enqueues its job, not from the start of the flow.
func Job[In any](name string, kind queue.Kind[In], in In, o ...queue.JobOptions) Step {
	r, err := kind.Request(in, o...)
	return Step{flows.Definition{Name: name, Request: r}, func(yield func([]byte, error) bool) { yield(r.Payload, nil) }, err}
}

// Batch returns a step that runs one job for each element of ins. The name and the options are as for Job, and
// all jobs must be in the same group. The step completes when all its jobs have completed, so an empty batch
// completes as soon as it starts. Earlier steps can add jobs to a batch: see Step.AddsTo.
//
// The elements are not encoded until you call Start, so do not change them before then.
func Batch[In any](name string, kind queue.Kind[In], ins []In, o ...queue.JobOptions) Step {
	var first In // the group of a webhook job can depend on its input, so the options come from a real input
	if len(ins) > 0 {
		first = ins[0]
	}
	r, err := kind.Request(first, o...)
	return Step{flows.Definition{Name: name, Request: r, Batch: true}, func(yield func([]byte, error) bool) {
		for _, in := range ins {
			one, err := kind.Request(in, o...)
			if err == nil && one.Group != r.Group {
				err = fmt.Errorf("groups %s and %s: the jobs of a batch must have the same group%w", r.Group, one.Group, jobdata.BadInput)
			}
			if !yield(one.Payload, err) {
				return
			}
		}
	}, err}
}

// After makes the step wait until the named steps have ended. By default the step then runs only if all of them
// have completed: see Step.When.
func (s Step) After(steps ...string) Step {
	s.def.After = slices.Concat(s.def.After, steps)
	return s
}

// Inputs makes the step wait for the named steps, like After, and also lets its handler read their results with
// Result or Results.
func (s Step) Inputs(steps ...string) Step {
	s.def.Inputs = slices.Concat(s.def.Inputs, steps)
	return s
}

// AddsTo allows the handler of this step to add jobs to the named steps with Add. You can name this step
// itself, and batches that wait directly for this step to complete.
func (s Step) AddsTo(steps ...string) Step {
	s.def.AddsTo = slices.Concat(s.def.AddsTo, steps)
	return s
}

// When sets the condition under which the step runs, after the steps that it waits for have ended. If the
// condition is not met, the step is skipped.
//
//   - Completed, the default: all of these steps have completed.
//   - Ended: always, whether these steps have completed, failed or were skipped.
//   - Failed: one of these steps, or a step that they wait for directly or indirectly, has failed.
func (s Step) When(w State) Step {
	s.def.When = w
	return s
}

// Errors about flows. The functions of this package also return the errors of package queue.
var (
	ErrExists = jobdata.ErrFlowExists // another flow has this id; nothing has started
	ErrNoFlow = jobdata.ErrNoFlow     // the flow was deleted or removed, or never existed
)

// Start stores a flow in Redis and returns its id, without waiting for any job. The flow starts completely or
// not at all.
//
// If the error is queue.ErrUnknown, the reply of Redis was lost, and the flow may have started. If you gave the
// flow an ID, you can call Start again and treat ErrExists as a success. After any other error, nothing has
// started.
//
// A flow also starts if one of its steps can never run. Info.Warnings then names that step, and Start logs the
// warning to the default logger of package slog, once in each process.
func Start(ctx context.Context, c *queue.Client, f Flow) (string, error) {
	d, err := flows.NewDraft(c, f.ID, f.Retention)
	if err != nil {
		return "", err
	}
	defer d.Abandon(ctx)
	for _, s := range f.Steps {
		if s.err != nil {
			return "", fmt.Errorf("step %s: %w", s.def.Name, s.err)
		}
		if err := d.Step(ctx, s.def); err != nil {
			return "", err
		}
	}
	if err = d.Check(); err == nil {
		err = addJobs(ctx, d, f.Steps)
	}
	if err == nil {
		err = d.Commit(ctx)
	}
	if errors.Is(err, queue.ErrBadInput) {
		return "", err
	}
	for _, text := range d.Warnings() {
		if err == nil && warned.isNew(text) {
			slog.WarnContext(ctx, "kelpie: "+text, "flow", d.ID())
		}
	}
	return d.ID(), err
}

// warnings remembers the last 100 texts that Start has logged, so that a program that starts the same flow many
// times logs each warning only once.
type warnings struct {
	mu    sync.Mutex
	texts []string
}

var warned warnings

// isNew reports whether text has not been logged yet, and remembers it.
func (w *warnings) isNew(text string) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if slices.Contains(w.texts, text) {
		return false
	}
	w.texts = append(w.texts[max(len(w.texts)-99, 0):], text)
	return true
}

// addJobs encodes the payloads of all steps, one at a time, and adds them to the draft of the flow.
func addJobs(ctx context.Context, d *flows.Draft, steps []Step) error {
	for _, s := range steps {
		for payload, err := range s.payloads {
			if err != nil {
				return fmt.Errorf("step %s: %w", s.def.Name, err)
			}
			if err := d.Job(ctx, s.def.Name, payload); err != nil {
				return err
			}
		}
	}
	return nil
}
