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
	"strings"
	"time"

	"github.com/google/uuid"
	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/basics/tracing"
	"github.com/kelpiehq/kelpie/internal/rules/flowrules"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/bulkstore"
	"github.com/kelpiehq/kelpie/queue"
)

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

// chunkJobs is how many jobs one call of a Draft sends.
const chunkJobs = 1000

// Draft is a flow before its start. It sends the jobs in chunks, so its memory is bounded. Nothing
// runs before Start.
type Draft struct {
	client  *queue.Client
	flow    record
	addsTo  [][]string // by step
	jobs    int
	chunk   []any    // number entry ...
	bytes   int      // in chunk
	written bool     // Redis may have a chunk
	started bool     // or may have
	ignored []string // warnings about input that the plan does not have
}

// CheckID returns an error if a flow cannot have this id.
func CheckID(id string) error {
	if id == "." || id == ".." { // they cannot be part of a URL
		return badInput("id %q: must be neither . nor ..", id)
	}
	return store.CheckID(id)
}

func badInput(format string, args ...any) error {
	return fmt.Errorf("%s%w", fmt.Sprintf(format, args...), store.BadInput)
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
	if retention < 0 || retention > store.MaxDelay {
		return nil, badInput("retention %v: must be 0 to 100 years", retention)
	}
	var uid [12]byte
	_, _ = rand.Read(uid[:]) // never fails
	d := &Draft{client: c, flow: record{store: c.Store()}}
	d.flow.UID, d.flow.ID = hex.EncodeToString(uid[:]), id
	d.flow.Retention = store.Millis(max(cmp.Or(retention, flowrules.DefaultRetention), flowrules.MinRetention))
	return d, nil
}

// ID returns the id of the flow.
func (d *Draft) ID() string { return d.flow.ID }

// Size counts the steps and jobs so far.
func (d *Draft) Size() int { return len(d.addsTo) + d.jobs }

// Step defines the next step. Its jobs get the trace of ctx, and the metadata of the client's hooks. It does no I/O.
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
	d.client.RunHooks(ctx, &def.Request)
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
		step.Terms += " p" + parent
	}
	d.flow.Plan.Steps, d.flow.Status.Steps = append(d.flow.Plan.Steps, step), append(d.flow.Status.Steps, flowrules.Progress{})
	d.addsTo = append(d.addsTo, def.AddsTo)
	return nil
}

func checkStepName(name string) error {
	if name == store.SharedName { // reserved only as a part of keys
		return nil
	}
	return store.CheckName("step", name)
}

// distinctSteps returns the names of adds_to, each once. Check compares them with the steps at the
// end, so this limits what a draft keeps until then.
func distinctSteps(names []string) (distinct []string, err error) {
	for _, name := range names {
		if slices.Contains(distinct, name) {
			continue
		}
		if err := checkStepName(name); err != nil {
			return nil, fmt.Errorf("adds_to: %w", err)
		}
		if distinct = append(distinct, name); len(distinct) > flowrules.MaxSteps {
			return nil, badInput("adds_to: names over %d steps, which is more than a flow can have", flowrules.MaxSteps)
		}
	}
	return distinct, nil
}

// termsOf refuses the options that the flow sets itself, and encodes the others.
func termsOf(r queue.Request) (name, terms string, err error) {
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
		return r.Terms()
	}
	return "", "", err
}

// link sets the steps that a step waits for.
func (d *Draft) link(step *flowrules.Step, def Definition) error {
	for i, name := range slices.Concat(def.After, def.Inputs) {
		before, field := d.flow.Find(name), "after"
		if i >= len(def.After) {
			field, step.Inputs = "inputs", appendNew(step.Inputs, before)
		}
		if before < 0 {
			return badInput("%s %q: no step with this name is defined before this one", field, store.Shorten(name, 120))
		}
		step.After = appendNew(step.After, before)
	}
	switch {
	case step.When != Completed && step.When != Ended && step.When != Failed:
		return badInput("when %q: must be completed, ended or failed", store.Shorten(string(step.When), 20))
	case step.When != Completed && len(step.After) == 0:
		return badInput("when %s: needs steps in after or inputs", step.When)
	}
	return nil
}

func appendNew(list []int, n int) []int {
	if slices.Contains(list, n) {
		return list
	}
	return append(list, n)
}

// Job adds a job to a step. A step that is no batch needs exactly one.
func (d *Draft) Job(ctx context.Context, step string, payload []byte) error {
	at := d.flow.Find(step)
	switch limit := d.flow.store.MaxPayload; {
	case at < 0:
		return badInput("step %q: is not defined", store.Shorten(step, 120))
	case !d.flow.Plan.Steps[at].Batch && d.flow.Status.Steps[at].Jobs > 0:
		return badInput("step %s: has its job already; only a batch can have more", step)
	case len(payload) > limit:
		return fmt.Errorf("step %s: payload of %d bytes: %w of %d bytes%w", step, len(payload), store.ErrTooLarge, limit, store.BadInput)
	case d.jobs == flowrules.MaxJobs || d.flow.Bytes+len(payload) > flowrules.MaxBytes:
		return badInput("step %s: a flow can have %d jobs and %d MiB of payloads", step, flowrules.MaxJobs, flowrules.MaxBytes>>20)
	}
	if len(d.chunk) == 2*chunkJobs || d.bytes > 0 && d.bytes+len(payload) > store.MaxBatchBytes {
		if err := d.send(ctx, "", "", "", ""); err != nil {
			return err
		}
	}
	progress := &d.flow.Status.Steps[at]
	d.chunk = append(d.chunk, int(flowrules.NumberOf(at, progress.Jobs)), encodeEntry(&flowrules.Job{Data: string(payload)}))
	progress.Jobs, d.jobs, d.bytes, d.flow.Bytes = progress.Jobs+1, d.jobs+1, d.bytes+len(payload), d.flow.Bytes+len(payload)
	return nil
}

// Check returns an error if the steps so far are no complete flow. It does no I/O.
func (d *Draft) Check() error {
	steps := d.flow.Plan.Steps
	if len(steps) == 0 {
		return badInput("a flow needs at least one step")
	}
	for i, names := range d.addsTo {
		for _, name := range names {
			to := d.flow.Find(name)
			if to != i && (to < 0 || !steps[to].Batch || steps[to].When != Completed || !slices.Contains(steps[to].After, i)) {
				return &StepError{steps[i].Name, badInput(`adds_to %q: must be this step, or a batch that has it in after or inputs and starts when it has completed`, store.Shorten(name, 120))}
			}
			steps[i].AddsTo = appendNew(steps[i].AddsTo, to)
		}
	}
	return nil
}

// Warn adds a warning about the user's definition of the flow. Warnings returns it.
func (d *Draft) Warn(text string) { d.ignored = append(d.ignored, text) }

// Warnings returns what is probably a mistake, but does not prevent the start.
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

// Commit starts the flow. After ErrUnknown it may have started.
func (d *Draft) Commit(ctx context.Context) error {
	if err := d.Check(); err != nil {
		return err
	}
	f := &d.flow
	now, err := store.RepeatRead(ctx, f.store, func() (time.Time, error) { return f.store.NowOf(ctx, store.FlowsName) })
	if err != nil {
		return store.WrapError("start flow", store.NotSent(err))
	}
	f.StartedAt = now.UnixMilli()
	f.Advance(f.StartedAt)
	f.State, f.FinishedAt, f.Scan.At = Running, 0, f.StartedAt+1000 // only a pass ends a flow
	plan, _ := json.Marshal(f.Plan)                                 // cannot fail for numbers and strings
	status, _ := json.Marshal(f.Status)
	err = d.send(ctx, d.jobs, plan, status, strings.Join(f.queues(), " "))
	d.started = err == nil || store.IsUnknown(err)
	return err
}

func (r *record) queues() []string {
	names := map[string]bool{}
	for i := range r.Plan.Steps {
		names[r.Plan.Steps[i].Queue] = true
	}
	return slices.Sorted(maps.Keys(names))
}

// send sends the chunk. The other arguments are those of flowstart.lua, and empty before the last call.
func (d *Draft) send(ctx context.Context, total, plan, status any, queues string) error {
	s := d.flow.store
	if !d.written {
		_, err := store.RepeatRead(ctx, s, func() (int64, error) {
			if err := s.CheckFormat(ctx); err != nil {
				return 0, err
			}
			return s.Redis.HSet(ctx, s.Keys.Shared("meta"), "flows", "1").Result()
		})
		if err != nil {
			return store.WrapError("start flow", store.NotSent(err))
		}
		d.written = true
	}
	reply, err := bulkstore.Of(s).RequestOnFlow(ctx, store.FlowStartScript, d.flow.UID, append([]any{d.flow.ID, total, plan, status, queues}, d.chunk...)...)
	switch {
	case reply.Status() == "TAKEN":
		err = store.ErrFlowExists
	case reply.Status() == "SHORT":
		err = store.NotSent(errors.New("it has lost jobs of the flow, so nothing has started"))
	case err != nil && strings.Contains(err.Error(), "permissions to access"):
		err = fmt.Errorf("%w: its user lacks the keys of flows: ACL SETUSER with ~%s", store.ErrRefused, s.Keys.Of(store.FlowsName, "*"))
	case err != nil && total == "":
		err = store.NotSent(err) // whatever became of this chunk, the flow has not started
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
		_ = s.Force(ctx, func(pipe redis.Pipeliner) {
			pipe.ZAddXX(ctx, s.Keys.Flow("", "due"), redis.Z{Score: float64(now), Member: d.flow.UID})
		})
	}
}
