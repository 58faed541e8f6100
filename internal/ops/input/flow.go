package input

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/kelpiehq/kelpie/internal/features/flows"
	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/node/webhook"
	"github.com/kelpiehq/kelpie/queue"
)

// Users can describe a flow in a file or an upload, with one JSON object on each line. The first line that names a
// step defines that step. If the step is a batch, each further line with its name adds one job. The lines go into a
// flows.Draft, and the flow starts only after the last line, so that a mistake in any line starts nothing.

// stepFields are the fields that a line of a flow may contain in addition to the fields of a job.
var stepFields = []string{"step", "batch", "after", "inputs", "when", "adds_to"}

// LineError is the fault of one line of a flow. It is an ErrBadInput.
type LineError struct {
	Place Place
	Err   error
}

func (e *LineError) Error() string { return e.Place.To(e.Place) + ": " + e.Err.Error() }

func (e *LineError) Unwrap() []error { return []error{e.Err, queue.ErrBadInput} }

// ReadFlow reads all lines of a flow file into d, and starts the flow. It stops at the first invalid line, and
// returns a *LineError. allow, which may be nil, is called with the queue and the group of each step. Errors from
// allow, from r and from Redis are returned unchanged. After an error, the caller must abandon d.
func ReadFlow(ctx context.Context, r io.Reader, d *flows.Draft, allow func(queue, group string) error) (*flows.Flow, error) {
	return readFlowLines(ctx, newWholeInput(r), d, allow)
}

// ReadFlowUpload is ReadFlow for a reader that itself fails if a line never ends. It reads an overlong line to its
// end, so that the caller can tell an overlong line from an endless line.
func ReadFlowUpload(ctx context.Context, r io.Reader, d *flows.Draft, allow func(queue, group string) error) (*flows.Flow, error) {
	return readFlowLines(ctx, NewJobs(r), d, allow)
}

func readFlowLines(ctx context.Context, lines *Jobs, d *flows.Draft, allow func(queue, group string) error) (*flows.Flow, error) {
	f := flowReader{lines: lines, draft: d, allow: allow, steps: map[string]definedStep{}}
	for {
		text, err := f.lines.next()
		switch {
		case err == io.EOF:
			return f.start(ctx)
		case errors.Is(err, ErrEndlessLine):
			err = fmt.Errorf("%w%w", err, jobdata.BadInput)
		case errors.Is(err, ErrLongLine), errors.Is(err, errOpenArray):
			err = f.bad(err)
		case err == nil:
			err = f.line(ctx, text)
		}
		if err != nil {
			return nil, err
		}
	}
}

type flowReader struct {
	lines *Jobs
	draft *flows.Draft
	allow func(queue, group string) error
	steps map[string]definedStep
	last  flows.Definition // reused for each line, because a local variable would be allocated each time
}

type definedStep struct {
	place Place
	kind  string
	batch bool
}

// bad returns err as a LineError for the current line.
func (f *flowReader) bad(err error) error { return &LineError{f.lines.place, err} }

// blame attributes an error of the draft to the current line if the input has caused it. Other errors, such as a
// failure of Redis, are returned unchanged.
func (f *flowReader) blame(err error) error {
	if errors.Is(err, queue.ErrBadInput) || errors.Is(err, queue.ErrTooLarge) {
		return f.bad(err)
	}
	return err
}

// line defines a step, or adds a job to a batch.
func (f *flowReader) line(ctx context.Context, text []byte) error {
	if err := checkText(text); err != nil {
		return f.bad(f.lines.locate(text, err))
	}
	f.last = flows.Definition{}
	d := &f.last
	fields, faults := make(fieldValues, 0, 8).read(text, InStep)
	fill(&d.Request, fields, &faults)
	if fillStep(d, fields, &faults); faults != nil {
		return f.bad(faults)
	}
	step, defined := f.steps[d.Name]
	if !defined {
		if fields.get("retention") != nil && d.Request.Retention == 0 { // the draft refuses any other retention
			f.draft.Warn(fmt.Sprintf("step %s: its retention of 0 has no effect: a job is kept as long as its flow", d.Name))
		}
		return f.define(ctx, *d)
	}
	d.Request.Kind = step.kind
	if err := cmp.Or(step.checkJob(d.Name, fields), prepareJob(&d.Request)); err != nil {
		return f.bad(err)
	}
	return f.blame(f.draft.Job(ctx, d.Name, d.Request.Payload))
}

func (f *flowReader) define(ctx context.Context, d flows.Definition) error {
	var err error
	switch r := &d.Request; {
	case r.Kind == "":
		err = fmt.Errorf("kind is missing: this is the first line of step %q, which defines it", clip(d.Name))
	case !d.Batch:
		err = prepareJob(r)
	case r.Payload != nil && string(r.Payload) != "null":
		err = errors.New("the line that defines a batch has no payload: write each job on a line of its own")
	case r.Kind == webhook.Kind.Name() && r.Group == jobdata.HostGroup:
		err = fmt.Errorf("group %q: the jobs of a batch share one group, so write its name", r.Group)
	default:
		_ = PrepareWebhook(r) // only sets the default attempts; there is no payload to check
	}
	if err != nil {
		return f.bad(err)
	}
	if f.allow != nil {
		if err := f.allow(cmp.Or(d.Request.Queue, queue.DefaultQueue), d.Request.Group); err != nil {
			return err
		}
	}
	f.steps[d.Name] = definedStep{f.lines.place, d.Request.Kind, d.Batch}
	payload := d.Request.Payload
	d.Request.Payload = nil
	if err = f.draft.Step(ctx, d); err == nil && !d.Batch {
		err = f.draft.Job(ctx, d.Name, payload)
	}
	return f.blame(err)
}

// prepareJob refuses a webhook that cannot be sent, because the flow would otherwise fail halfway.
func prepareJob(r *queue.Request) error {
	if err := PrepareWebhook(r); err != nil {
		return fmt.Errorf("payload of the webhook: %w", err)
	}
	return nil
}

// checkJob checks a line that names a step which is already defined. Such a line may only add a job to a batch.
func (s definedStep) checkJob(name string, fields fieldValues) error {
	if !s.batch {
		return fmt.Errorf(`step %q is defined in %s: for more jobs it needs "batch":true there`, name, s.place.To(s.place))
	}
	for _, f := range fields {
		if f.raw != nil && f.name != "step" && f.name != "payload" && f.name != "payload_base64" {
			return fmt.Errorf("%s: step %q is defined in %s, and its jobs have only step and payload", f.name, name, s.place.To(s.place))
		}
	}
	return nil
}

func (f *flowReader) start(ctx context.Context) (*flows.Flow, error) {
	if len(f.steps) == 0 {
		return nil, fmt.Errorf("the input is empty: a flow needs a step%w", jobdata.BadInput)
	}
	flow, err := f.draft.Start(ctx)
	if bad, ok := errors.AsType[*flows.StepError](err); ok {
		return nil, &LineError{f.steps[bad.Step].place, bad.Err}
	}
	return flow, err
}

// fillStep puts the stepFields into a definition. The draft checks their values.
func fillStep(d *flows.Definition, fields fieldValues, faults *FieldErrors) {
	for i := range fields {
		if f := &fields[i]; f.raw != nil && slices.Contains(stepFields, f.name) {
			faults.check(f, fillStepField(d, f.name, f.raw))
		}
	}
	if fields.get("step") == nil {
		faults.add("step", "step is missing: each line of a flow names its step")
	}
}

func fillStepField(d *flows.Definition, name string, raw json.RawMessage) (err error) {
	switch {
	case name == "batch":
		d.Batch, err = boolean(raw)
	case name == "after":
		d.After, err = stepNames(raw)
	case name == "inputs":
		d.Inputs, err = stepNames(raw)
	case name == "adds_to":
		d.AddsTo, err = stepNames(raw)
	case raw[0] != '"':
		err = errors.New("must be a string")
	case name == "when":
		d.When = flows.When(Unquote(raw))
	default:
		d.Name = Unquote(raw)
	}
	return err
}

func stepNames(raw json.RawMessage) (names []string, err error) {
	if json.Unmarshal(raw, &names) != nil {
		return nil, errors.New(`must be an array of steps, such as ["resize"]`)
	}
	return names, nil
}
