package flows

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/google/uuid"
	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/basics/tracing"
	"github.com/kelpiehq/kelpie/internal/features/queuecontrol"
	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/rules/flowrules"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/bulkstore"
	"github.com/kelpiehq/kelpie/queue"
)

// This file builds and starts a flow. A flow must start completely or not at all, but may have a million jobs,
// which fit neither into one call to Redis nor into bounded memory. So a Draft uploads the jobs in chunks, and
// only the last call creates the flow's record, which lets the sweeper run the flow.
//
// Example: a flow has 2,500 small jobs. Job sends two chunks of 1,000 jobs. Commit sends the last 500 together
// with the steps and the total of 2,500. Redis starts the flow only if it has exactly that many jobs, so a chunk
// that a failover has lost is noticed. If the client crashes before Commit, nothing runs, and the sweeper
// deletes the uploaded jobs after an hour.

// Definition is a step as a user gives it.
type Definition struct {
	Name                  string
	Request               queue.Request // kind and options; the payload is ignored
	Batch                 bool
	After, Inputs, AddsTo []string
	When                  When
}

// StepError is an error in a step's definition that can be detected only when all steps are known.
type StepError struct {
	Step string
	Err  error
}

func (e *StepError) Error() string { return "step " + e.Step + ": " + e.Err.Error() }
func (e *StepError) Unwrap() error { return e.Err }

// chunkJobs is the largest number of jobs that one call of a Draft sends.
const chunkJobs = 1000

// Draft is a flow before its start. It sends the jobs in chunks, so its memory is bounded. Nothing runs before
// Start or Commit.
type Draft struct {
	client  *queue.Client
	flow    record
	addsTo  [][]string // for each step, the names in its adds_to; Check resolves them once all steps are known
	jobs    int        // the number of jobs in all steps
	chunk   []any      // the jobs that are not sent yet, each as two values: its number and its entry
	bytes   int        // the size of the payloads in chunk
	written bool       // a chunk may have reached Redis
	started bool       // the flow has started, or may have started
	ignored []string   // the warnings from Warn, about parts of the user's input that had no effect
}

// CheckID returns an error if a flow cannot have this id.
func CheckID(id string) error {
	if id == "." || id == ".." { // they cannot be part of a URL
		return badInput("id %q: must be neither . nor ..", id)
	}
	return jobdata.CheckID(id)
}

// badInput returns an error with the formatted text, for which errors.Is reports jobdata.ErrBadInput.
func badInput(format string, args ...any) error {
	return fmt.Errorf("%s%w", fmt.Sprintf(format, args...), jobdata.BadInput)
}

// NewDraft returns an empty draft. It generates an id if id is "", and uses the default retention if
// retention is 0. It does no I/O.
func NewDraft(c *queue.Client, id string, retention time.Duration) (*Draft, error) {
	if id == "" {
		id = uuid.Must(uuid.NewV7()).String()
	}
	if err := CheckID(id); err != nil {
		return nil, err
	}
	if retention < 0 || retention > jobdata.MaxDelay {
		return nil, badInput("retention %v: must be 0 to 100 years", retention)
	}
	var uid [12]byte
	_, _ = rand.Read(uid[:]) // never fails
	d := &Draft{client: c, flow: record{store: store.Of(c)}}
	d.flow.UID, d.flow.ID = hex.EncodeToString(uid[:]), id
	d.flow.Retention = jobdata.Millis(max(cmp.Or(retention, flowrules.DefaultRetention), flowrules.MinRetention))
	d.flow.ChoseRetention = retention != 0
	return d, nil
}

// ID returns the id of the flow.
func (d *Draft) ID() string { return d.flow.ID }

// Size returns the number of steps plus the number of jobs that have been added so far.
func (d *Draft) Size() int { return len(d.addsTo) + d.jobs }

// Step checks the definition of the next step, and adds that step to the draft. It runs the client's hooks once
// for the step, so all its jobs get the same metadata, and also the trace of ctx. It does no I/O.
func (d *Draft) Step(ctx context.Context, def Definition) (err error) {
	step := flowrules.Step{Name: def.Name, Kind: def.Request.Kind, Batch: def.Batch, When: cmp.Or(def.When, Completed)}
	switch err = checkStepName(def.Name); {
	case err != nil:
		return err
	case d.flow.Find(def.Name) >= 0:
		return badInput("step %s: there is a step with this name already", def.Name)
	case len(d.addsTo) == flowrules.MaxSteps:
		return badInput("step %s: a flow can have %d steps; use a batch for jobs that differ only in their payloads", def.Name, flowrules.MaxSteps)
	}
	queuecontrol.Private.RunHooks(ctx, d.client, &def.Request)
	if step.Queue, step.Terms, err = termsOf(def.Request); err == nil {
		err = d.link(&step, def)
	}
	if err == nil {
		def.AddsTo, err = distinctSteps(def.AddsTo)
	}
	if err != nil {
		return fmt.Errorf("step %s: %w", def.Name, err)
	}
	if parent := tracing.Traceparent(ctx); parent != "" {
		step.Terms = step.Terms.WithTraceparent(parent)
	}
	d.flow.Plan.Steps = append(d.flow.Plan.Steps, step)
	d.flow.Status.Steps = append(d.flow.Status.Steps, flowrules.Progress{})
	d.addsTo = append(d.addsTo, def.AddsTo)
	return nil
}

// checkStepName applies the usual rules for names to the name of a step, but also allows jobdata.SharedName. That
// name is reserved only because of its use in Redis keys, and no key contains the name of a step.
func checkStepName(name string) error {
	if name == jobdata.SharedName {
		return nil
	}
	return jobdata.CheckName("step", name)
}

// distinctSteps returns the names of a step's adds_to without duplicates, or an error if a name is invalid or
// there are too many. The names may refer to later steps, so the draft must keep them until Check. These checks
// limit the memory that they take until then.
func distinctSteps(names []string) (distinct []string, err error) {
	for _, name := range names {
		if slices.Contains(distinct, name) {
			continue
		}
		if err := checkStepName(name); err != nil {
			return nil, fmt.Errorf("adds_to: %w", err)
		}
		distinct = append(distinct, name)
		if len(distinct) > flowrules.MaxSteps {
			return nil, badInput("adds_to: names over %d steps, which is more than a flow can have", flowrules.MaxSteps)
		}
	}
	return distinct, nil
}

// termsOf returns the name of a step's queue, and the options of its jobs in the form that enqueue.lua takes. It
// rejects the options that a job of a flow cannot have, because the flow sets or replaces them itself.
func termsOf(r queue.Request) (name string, terms jobdata.StepTerms, err error) {
	switch {
	case r.ID != "":
		err = badInput("id: a flow makes the ids of its jobs")
	case r.Unique != "":
		err = badInput("unique: a job of a flow cannot be unique; give the flow an id")
	case r.Await:
		err = badInput("await: a job of a flow cannot have it; wait for the flow")
	case r.Retention != 0:
		err = badInput("retention: a job is kept as long as its flow; give the flow a retention")
	case r.WaitReplicas != 0:
		err = badInput("wait replicas: a job of a flow cannot have it, since the sweeper enqueues it")
	default:
		name, text, err := queuecontrol.Private.Terms(r)
		return name, jobdata.StepTerms(text), err
	}
	return "", "", err
}

// link resolves the names in def.After and def.Inputs, and stores them in step as indexes. An input also goes
// into step.After, because a step must wait for its inputs. Each name must belong to an earlier step, so a flow
// cannot contain a cycle. link also checks step.When, which is meaningless without earlier steps.
func (d *Draft) link(step *flowrules.Step, def Definition) error {
	for i, name := range slices.Concat(def.After, def.Inputs) {
		before, field := d.flow.Find(name), "after"
		if i >= len(def.After) {
			field = "inputs"
			step.Inputs = appendNew(step.Inputs, before)
		}
		if before < 0 {
			return badInput("%s %q: no step with this name is defined before this one", field, jobdata.Shorten(name, 120))
		}
		step.After = appendNew(step.After, before)
	}
	switch {
	case step.When != Completed && step.When != Ended && step.When != Failed:
		return badInput("when %q: must be completed, ended or failed", jobdata.Shorten(string(step.When), 20))
	case step.When != Completed && len(step.After) == 0:
		return badInput("when %s: needs steps in after or inputs", step.When)
	}
	return nil
}

// appendNew appends n to list, unless list contains it already.
func appendNew(list []int, n int) []int {
	if slices.Contains(list, n) {
		return list
	}
	return append(list, n)
}

// Job adds a job to a step. A step that is not a batch needs exactly one job. If the current chunk is full, Job
// first uploads that chunk, so it can also return an error of Redis.
func (d *Draft) Job(ctx context.Context, step string, payload []byte) error {
	at := d.flow.Find(step)
	switch limit := d.flow.store.MaxPayload; {
	case at < 0:
		return badInput("step %q: is not defined", jobdata.Shorten(step, 120))
	case !d.flow.Plan.Steps[at].Batch && d.flow.Status.Steps[at].Jobs > 0:
		return badInput("step %s: has its job already; only a batch can have more", step)
	case len(payload) > limit:
		return fmt.Errorf("step %s: payload of %d bytes: %w of %d bytes%w", step, len(payload), jobdata.ErrTooLarge, limit, jobdata.BadInput)
	case d.jobs == flowrules.MaxJobs || d.flow.Bytes+len(payload) > flowrules.MaxBytes:
		return badInput("step %s: a flow can have %d jobs and %d MiB of payloads", step, flowrules.MaxJobs, flowrules.MaxBytes>>20)
	}
	hasAllJobs := len(d.chunk) == 2*chunkJobs
	// A payload cannot be split, so a chunk without any payload bytes accepts even a payload above the limit.
	wouldBeTooLarge := d.bytes > 0 && d.bytes+len(payload) > store.MaxBatchBytes
	if hasAllJobs || wouldBeTooLarge {
		if err := d.send(ctx, lastCall{}); err != nil {
			return err
		}
	}
	progress := &d.flow.Status.Steps[at]
	d.chunk = append(d.chunk, int(flowrules.NumberOf(at, progress.Jobs)), encodeEntry(&flowrules.Job{Data: string(payload)}))
	progress.Jobs++
	d.jobs++
	d.bytes += len(payload)
	d.flow.Bytes += len(payload)
	return nil
}

// Check returns an error if the steps so far do not form a complete flow. It also resolves the names in each
// step's adds_to, which Step cannot do because they may refer to later steps. It does no I/O.
func (d *Draft) Check() error {
	steps := d.flow.Plan.Steps
	if len(steps) == 0 {
		return badInput("a flow needs at least one step")
	}
	for i, names := range d.addsTo {
		for _, name := range names {
			to := d.flow.Find(name)
			// A step may add jobs to itself, or to a batch that starts only after this step has completed. Such a
			// batch cannot start before all its jobs have been added.
			isWaitingBatch := to >= 0 && steps[to].Batch && steps[to].When == Completed && slices.Contains(steps[to].After, i)
			if to != i && !isWaitingBatch {
				return &StepError{steps[i].Name, badInput(`adds_to %q: must be this step, or a batch that has it in after or inputs and starts when it has completed`, jobdata.Shorten(name, 120))}
			}
			steps[i].AddsTo = appendNew(steps[i].AddsTo, to)
		}
	}
	return nil
}

// Warn adds a warning about the user's definition of the flow. Warnings returns it.
func (d *Draft) Warn(text string) { d.ignored = append(d.ignored, text) }

// Warnings describes the parts of the definition that are probably mistakes, but do not prevent the start.
func (d *Draft) Warnings() []string { return append(d.flow.Plan.Warnings(), d.ignored...) }

// Start calls Commit, and returns the started flow.
func (d *Draft) Start(ctx context.Context) (*Flow, error) {
	if err := d.Commit(ctx); err != nil {
		return nil, err
	}
	f := &Flow{Info: d.flow.info(), client: d.client, record: &d.flow}
	f.Warnings = d.Warnings()
	return f, nil
}

// Commit starts the flow: it marks the first steps as started, and sends the last chunk together with the flow's
// definition. The sweeper enqueues the jobs afterwards. If the error is ErrUnknown, the flow may have started.
func (d *Draft) Commit(ctx context.Context) error {
	if err := d.Check(); err != nil {
		return err
	}
	// If flows start in quick succession, a guess of Redis's time saves each of them a round trip.
	if now, tolerance, ok := d.flow.store.GuessFlowTime(); ok && !d.written {
		d.written = true
		if err := d.commitAt(ctx, now, tolerance); !errors.Is(err, errWrongGuess) {
			return err
		}
	}
	now, err := d.prepare(ctx)
	if err != nil {
		return err
	}
	return d.commitAt(ctx, now, 0)
}

// errWrongGuess means that flowstart.lua has stored nothing, because the start must be prepared first.
var errWrongGuess = errors.New("the guess of Redis's time is wrong")

// commitAt starts the flow with the given time of Redis. tolerance is 0 unless that time is a guess. After
// errWrongGuess the draft is unchanged.
func (d *Draft) commitAt(ctx context.Context, now time.Time, tolerance time.Duration) error {
	f := d.flow
	f.Status.Steps = slices.Clone(f.Status.Steps)
	f.StartedAt = now.UnixMilli()
	f.Advance(f.StartedAt)
	// Advance ends a flow that consists of empty batches at once. But flowstart.lua stores every flow as running,
	// and only a pass of the sweeper ends a flow.
	f.State, f.FinishedAt = Running, 0
	f.Scan.At = f.StartedAt + 1000  // a sweeper of release 1.9 scans then; later ones replan in PlanFirstScan
	plan, _ := json.Marshal(f.Plan) // cannot fail for numbers and strings
	status, _ := json.Marshal(f.Status)
	last := lastCall{total: strconv.Itoa(d.jobs), plan: string(plan), status: string(status), queues: strings.Join(f.queues(), " ")}
	if tolerance > 0 {
		last.from, last.until = strconv.FormatInt(f.StartedAt, 10), strconv.FormatInt(now.Add(tolerance).UnixMilli(), 10)
	}
	err := d.send(ctx, last)
	if !errors.Is(err, errWrongGuess) {
		d.flow, d.started = f, err == nil || store.IsUnknown(err)
	}
	return err
}

// queues returns the names of the queues of all steps, sorted and without duplicates.
func (r *record) queues() []string {
	names := map[string]bool{}
	for i := range r.Plan.Steps {
		names[r.Plan.Steps[i].Queue] = true
	}
	return slices.Sorted(maps.Keys(names))
}

// prepare returns Redis's time. It runs before the first chunk, because the sweeper must also learn of an upload
// that is never completed. Commit calls it before the last chunk too, unless Commit has guessed Redis's time
// correctly.
func (d *Draft) prepare(ctx context.Context) (time.Time, error) {
	s := d.flow.store
	now, err := store.RepeatRead(ctx, s, func() (time.Time, error) { return s.PrepareFlow(ctx) })
	if err != nil {
		return now, store.WrapError("start flow", store.NotSent(err))
	}
	d.written = true
	return now, nil
}

// lastCall has the arguments of flowstart.lua that are empty except in the last call, which starts the flow.
type lastCall struct {
	total        string // the number of all jobs
	plan, status string // as JSON
	queues       string // the names, with spaces between them
	from, until  string // the range in which Redis's time must be, if the client has guessed that time
}

// send uploads the current chunk with flowstart.lua, and empties the chunk.
func (d *Draft) send(ctx context.Context, last lastCall) error {
	s := d.flow.store
	if !d.written {
		if _, err := d.prepare(ctx); err != nil {
			return err
		}
	}
	args := append([]any{d.flow.ID, last.total, last.plan, last.status, last.queues, last.from, last.until}, d.chunk...)
	began := time.Now().Round(0) // by the wall clock, which also runs while the machine is suspended
	reply, err := bulkstore.Of(s).RequestOnFlow(ctx, store.FlowStartScript, d.flow.UID, args...)
	switch {
	case reply.Status() == "ASK" && time.Since(began) > flowrules.MinRetention/2:
		// An earlier transmission of this call may have started the flow, and the flow may be deleted by now.
		err = fmt.Errorf("%w: the command was more than 5 min old when Redis got it", jobdata.ErrUnknown)
	case reply.Status() == "ASK":
		return errWrongGuess
	case reply.Status() == "TAKEN":
		err = jobdata.ErrFlowExists
	case reply.Status() == "SHORT":
		err = store.NotSent(errors.New("it has lost jobs of the flow, so nothing has started"))
	case err != nil && strings.Contains(err.Error(), "permissions to access"):
		err = fmt.Errorf("%w: its user lacks the keys of flows: ACL SETUSER with ~%s", jobdata.ErrRefused, s.Keys.Of(store.FlowsName, "*"))
	case err != nil && last.total == "":
		err = store.NotSent(err) // this was not the last call, so the flow has certainly not started
	}
	d.chunk, d.bytes = d.chunk[:0], 0
	return store.WrapError("start flow "+d.flow.ID, err)
}

// Abandon asks the sweeper to delete the uploaded jobs of a draft that has not started. Without this call,
// the sweeper deletes them after an hour.
func (d *Draft) Abandon(ctx context.Context) {
	if d.started || !d.written {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
	defer cancel()
	s := d.flow.store
	if now, err := s.ServerTime(ctx, store.FlowsName); err == nil {
		_ = s.Force(ctx, func(pipe store.Pipe) {
			pipe.ZAddXX(ctx, s.Keys.Flow("", "due"), redis.Z{Score: float64(now), Member: d.flow.UID})
		})
	}
}
