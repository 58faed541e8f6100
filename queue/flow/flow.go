// Package flow runs graphs of jobs: chains, batches with a callback, and any other graph over any
// queues.
//
// A flow has named steps. A step is one job, or a batch of jobs that differ only in their payloads.
// It starts when the steps before it have completed.
//
//	id, err := flow.Start(ctx, c, flow.Flow{ID: "album-17", Steps: []flow.Step{
//		flow.Job("scan", scan, album).AddsTo("resize"),
//		flow.Batch("resize", resize, nil).After("scan"),
//		flow.Job("publish", publish, album).Inputs("resize"),
//		flow.Job("alarm", mail, toOps).After("publish").When(flow.Failed),
//	}})
//
// The sweeper advances flows, so at least one node must run. Jobs of a flow run at least once like
// all others, and each counts once. docs/reference/flow-rules.md has the rules and limits.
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
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

// Flow is a flow to start.
type Flow struct {
	ID        string        // taken until the flow is deleted; default: a UUIDv7
	Retention time.Duration // from its end until it is deleted; default 1 h, at least 10 min, and 7 days if it has failed
	Steps     []Step        // a step can wait only for those before it
}

// Step is a step of a Flow. Job and Batch make one, and its methods return a changed copy.
type Step struct {
	def      flows.Definition
	payloads iter.Seq2[[]byte, error]
	err      error
}

// Job returns a step with one job. A name has 1 to 100 of A-Z a-z 0-9 . _ -. The options ID, Unique,
// Await, Retention and WaitReplicas are refused. Delay and Expires count from the enqueue of the job.
func Job[In any](name string, kind queue.Kind[In], in In, o ...queue.JobOptions) Step {
	r, err := kind.Request(in, o...)
	return Step{flows.Definition{Name: name, Request: r}, func(yield func([]byte, error) bool) { yield(r.Payload, nil) }, err}
}

// Batch returns a step with one job for each input. An empty batch completes when it starts.
// Start reads and encodes the inputs.
func Batch[In any](name string, kind queue.Kind[In], ins []In, o ...queue.JobOptions) Step {
	var first In // gives the options their group, if that is the host of a webhook
	if len(ins) > 0 {
		first = ins[0]
	}
	r, err := kind.Request(first, o...)
	return Step{flows.Definition{Name: name, Request: r, Batch: true}, func(yield func([]byte, error) bool) {
		for _, in := range ins {
			one, err := kind.Request(in, o...)
			if err == nil && one.Group != r.Group {
				err = fmt.Errorf("groups %s and %s: the jobs of a batch must have the same group%w", r.Group, one.Group, store.BadInput)
			}
			if !yield(one.Payload, err) {
				return
			}
		}
	}, err}
}

// After makes the step wait for other steps.
func (s Step) After(steps ...string) Step {
	s.def.After = slices.Concat(s.def.After, steps)
	return s
}

// Inputs is After, and lets the jobs of this step read the results of those steps: see Results.
func (s Step) Inputs(steps ...string) Step {
	s.def.Inputs = slices.Concat(s.def.Inputs, steps)
	return s
}

// AddsTo lets the jobs of this step add jobs: see Add. They can add to their own step, and to
// batches that wait directly for it to complete.
func (s Step) AddsTo(steps ...string) Step {
	s.def.AddsTo = slices.Concat(s.def.AddsTo, steps)
	return s
}

// When says how the steps that it waits for must end. Otherwise the step is skipped.
//
//   - Completed, the default: all of them have completed.
//   - Ended: they have completed, failed or were skipped.
//   - Failed: they have ended, and one of them or of the steps before them has failed.
func (s Step) When(w State) Step {
	s.def.When = w
	return s
}

// Errors of this package. The others are those of package queue.
var (
	ErrExists = store.ErrFlowExists // another flow has this id; nothing has started
	ErrNoFlow = store.ErrNoFlow     // the flow was deleted or removed, or never existed
)

// Start starts a flow and returns its id. It starts completely or not at all.
//
// After queue.ErrUnknown the flow may have started. If you gave it an ID you can call Start again,
// and take ErrExists as a success. After any other error nothing has started.
//
// A flow with a step that is always skipped starts too. Info.Warnings names that step, and so does a
// warning in the default logger of package slog, once for each process.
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

// warnings has the texts that Start has logged, up to a limit.
type warnings struct {
	mu    sync.Mutex
	texts []string
}

var warned warnings

func (w *warnings) isNew(text string) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if slices.Contains(w.texts, text) {
		return false
	}
	w.texts = append(w.texts[max(len(w.texts)-99, 0):], text)
	return true
}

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
