package store

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
)

// This file has what jobs and queues know of flows. Package internal/features/flows has the rest.

// FlowsName is the hash tag of the keys of all flows. No queue can have this name.
const FlowsName = ":flows"

// FlowJobPrefix begins the id of each job of a flow. The uid of the flow and a colon follow.
const FlowJobPrefix = "flow:"

// Errors about flows.
var (
	// ErrNoFlow means that the flow was deleted or removed, or never existed. errors.Is also matches ErrNoJob.
	ErrNoFlow = fmt.Errorf("no such flow%w", silent{ErrNoJob})
	// ErrFlowExists means that another flow already has the id. errors.Is also matches ErrExists.
	ErrFlowExists = fmt.Errorf("a flow with this id exists%w", silent{ErrExists})
)

// keysOfOneFlow exist for each flow. The other keys under FlowsName are shared by all flows.
var keysOfOneFlow = []string{"record", "entries", "open", "errors", "failures", "retrying"}

// Flow returns the Redis key with the name what for the flow uid. If all flows share that key, uid is
// ignored. Every such key has the hash tag FlowsName.
func (k Keys) Flow(uid, what string) string {
	if slices.Contains(keysOfOneFlow, what) {
		what = uid + ":" + what
	}
	return k.Of(FlowsName, what)
}

// OfFlow is Flow for several names.
func (k Keys) OfFlow(uid string, names []string) []string {
	keys := make([]string, len(names))
	for i, name := range names {
		keys[i] = k.Flow(uid, name)
	}
	return keys
}

// RunOnFlow runs a script on the keys of a flow.
func (c *Store) RunOnFlow(ctx context.Context, s *Script, uid string, args ...any) (Reply, error) {
	r, err := s.Run(ctx, c.Redis, c.Keys.OfFlow(uid, s.Keys), args)
	c.ClockOf(FlowsName).Saw(r.Int(1))
	return r, err
}

// PrepareFlow must succeed before a client writes a new flow. It checks the format of the data, and returns the time of
// the Redis that stores the flows. It also makes sure that the shared key "meta" has the field "flows", because the
// sweeper does no work on flows until it sees that field. All this usually takes one round trip.
func (c *Store) PrepareFlow(ctx context.Context) (time.Time, error) {
	pipe, meta := c.Pipeline(), c.Keys.Shared("meta")
	format, known := pipe.Get(ctx, c.Keys.Shared("format")), pipe.HExists(ctx, meta, "flows")
	if c.Cluster != nil {
		pipe.HLen(ctx, c.Keys.Flow("", "meta")) // leads TIME to the master of the flows
	}
	now, sent := pipe.Time(ctx), time.Now()
	SendPipeline(ctx, pipe)
	err := cmp.Or(checkFormat(format.Result()), known.Err(), now.Err())
	if err != nil {
		return time.Time{}, err
	}
	c.ClockOf(FlowsName).Saw(now.Val().UnixMilli())
	if !known.Val() {
		err = c.Redis.HSet(ctx, meta, "flows", "1").Err()
	}
	if err == nil {
		c.prepared.Store(&flowPreparation{sent, time.Since(sent)})
	}
	return now.Val(), err
}

// flowPreparation is a successful call of PrepareFlow.
type flowPreparation struct {
	sent time.Time
	took time.Duration
}

// GuessFlowTime spares the round trip of PrepareFlow if that has succeeded within the last second. It returns
// Redis's time as far as the client can tell, and by how much Redis's time may have passed this guess when a call
// arrives there. flowstart.lua checks the guess, so it is about as exact as the time from PrepareFlow.
func (c *Store) GuessFlowTime() (now time.Time, tolerance time.Duration, ok bool) {
	last := c.prepared.Load()
	if last == nil || time.Since(last.sent) > time.Second {
		return time.Time{}, 0, false
	}
	return c.ClockOf(FlowsName).Estimate(), last.took + 5*time.Millisecond, true
}

// FlowOfJob returns the uid of a job's flow, and the rest of the job's id.
func FlowOfJob(id string) (uid, rest string, ok bool) {
	if rest, ok = strings.CutPrefix(id, FlowJobPrefix); !ok {
		return "", "", false
	}
	return strings.Cut(rest, ":")
}

// FlowMark says to which flow and step a job belongs. The job's header stores it as the option f:
//
//	f<round>/<step>/[i]/<steps to which it may add, with commas>/<flow id>
//
// i stands for Inputs: the job reads the results of earlier steps. A job that has i or may add jobs needs a
// node that supports flows. That node writes the hash "adds" when the job completes, even if the job has
// added nothing:
//
//	adds  <enqueued ms> <fence>, then for each added job: a newline, <step> <size>, a newline and the payload
type FlowMark struct {
	Flow, Step string
	Round      int64 // the time of the flow's last retry before this job was enqueued
	Inputs     bool
	AddsTo     []string
}

// keepFlowJobs is how long a queue keeps a job of a flow, unless the flow is deleted earlier.
const keepFlowJobs = 30 * 24 * time.Hour

// Options returns the header options of a job with this mark. Beside f they include a retention (r) and the
// option e, which make nodes of older releases keep the job's result and announce its end.
func (m FlowMark) Options() string {
	inputs := ""
	if m.Inputs {
		inputs = "i"
	}
	return fmt.Sprintf(" r%d eh f%d/%s/%s/%s/%s", keepFlowJobs.Milliseconds(), m.Round, m.Step, inputs, strings.Join(m.AddsTo, ","), m.Flow)
}

func parseFlowMark(value string) *FlowMark {
	parts := strings.SplitN(value, "/", 5)
	if len(parts) < 5 {
		return nil
	}
	m := &FlowMark{Round: ParseInt(parts[0]), Step: parts[1], Inputs: parts[2] != "", Flow: parts[4]}
	if parts[3] != "" {
		m.AddsTo = strings.Split(parts[3], ",")
	}
	return m
}

// Attempt is the job that a handler receives: an *Info, or a pointer to a struct that embeds Info, such as
// queue.Job. A function that takes an Attempt therefore accepts jobs with any type of input.
type Attempt interface{ info() *Info }

func (i *Info) info() *Info { return i }

// MarkOf returns the mark of a job, or the zero value if it belongs to no flow.
func MarkOf(a Attempt) FlowMark {
	if c := a.info().claim; c != nil && c.header.Flow != nil {
		return *c.header.Flow
	}
	return FlowMark{}
}

// InputOption is the header option of a job whose result a step reads.
const InputOption = " i"

// IsInput reports whether a step of the job's flow reads its result.
func IsInput(a Attempt) bool {
	c := a.info().claim
	return c != nil && c.header.IsInput
}

// IsAwaited reports whether the caller of the enqueue has asked for the job's end and result.
func IsAwaited(a Attempt) bool {
	c := a.info().claim
	return c != nil && c.header.Await && c.header.Flow == nil
}

// SourceOf returns the Store from which a job was claimed, and the uid of its flow. The Store is nil if the
// job belongs to no flow.
func SourceOf(a Attempt) (*Store, string) {
	c := a.info().claim
	if c == nil || c.header.Flow == nil {
		return nil, ""
	}
	uid, _, _ := FlowOfJob(c.ID)
	return c.store, uid
}

// Limits of the jobs that one attempt adds.
const (
	MaxAdded      = 10_000
	MaxAddedBytes = 1 << 20
)

// AddedJob is a job that a handler has added to a step of its flow.
type AddedJob struct {
	Step    string // the name of the step to which the job was added
	Payload []byte // the encoded input of the job
}

// AddJob adds a job to a step of the attempt's flow. The job is created only if the attempt completes.
// An error is wrapped with Discard, so a handler that returns it is not retried.
func AddJob(a Attempt, step string, payload []byte) (err error) {
	mark := MarkOf(a)
	switch {
	case mark.Flow == "":
		err = errors.New("this job belongs to no flow")
	case !slices.Contains(mark.AddsTo, step):
		err = fmt.Errorf("step %s does not have it in adds_to", mark.Step)
	default:
		a.info().change(func(o *output) {
			if len(o.added) == MaxAdded || o.addedBytes+len(payload) > MaxAddedBytes {
				err = fmt.Errorf("one attempt can add %d jobs and %d MiB; add a job for the rest to its own step%w", MaxAdded, MaxAddedBytes>>20, silent{ErrTooLarge})
				return
			}
			o.added, o.addedBytes = append(o.added, AddedJob{step, slices.Clone(payload)}), o.addedBytes+len(payload)
		})
	}
	if err != nil {
		return Discard(fmt.Errorf("add a job to step %q: %w%w", Shorten(step, 120), err, BadInput))
	}
	return nil
}

// AddedBy returns the jobs that an attempt has added.
func AddedBy(a Attempt) (added []AddedJob) {
	a.info().change(func(o *output) { added = slices.Clone(o.added) })
	return added
}

// writesAdds reports whether the result must write the hash adds.
func (s *Result) writesAdds() bool {
	m := s.claim.header.Flow
	return m != nil && s.Verb == OutcomeComplete && (m.Inputs || m.AddsTo != nil)
}

// encodeAdds returns a value of adds without its first word, behind its size and a space.
func encodeAdds(fence int64, added []AddedJob) string {
	b := strconv.AppendInt(nil, fence, 10)
	for _, job := range added {
		b = append(fmt.Appendf(b, "\n%s %d\n", job.Step, len(job.Payload)), job.Payload...)
	}
	return strconv.Itoa(len(b)) + " " + string(b)
}

// ParseAdds parses a value of the hash "adds" (see FlowMark). The caller has removed its first word, the
// time of the enqueue.
func ParseAdds(value string) (fence string, added []AddedJob, ok bool) {
	fence, rest, more := strings.Cut(value, "\n")
	for more {
		head, tail, _ := strings.Cut(rest, "\n")
		step, digits, _ := strings.Cut(head, " ")
		size, err := strconv.Atoi(digits)
		if err != nil || size < 0 || size > len(tail) {
			return "", nil, false
		}
		added = append(added, AddedJob{step, []byte(tail[:size])})
		rest, more = strings.CutPrefix(tail[size:], "\n")
	}
	return fence, added, true
}
