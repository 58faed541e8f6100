package queue

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/jobstore"
)

// A job has two public forms. JobOptions is what a producer chooses when it enqueues the job, such as the queue,
// the due time and the number of attempts. Record is what a program gets when it reads the stored job later, with
// the job's state, errors and result. This file merges and validates the options, and builds a Record from the data
// in Redis.

// The values that a job gets for the JobOptions that are not set.
const (
	// DefaultQueue is the queue named "default".
	DefaultQueue = jobdata.DefaultQueue

	// DefaultPriority is 5, on a scale from 0 (runs last) to 9 (runs first).
	DefaultPriority = jobdata.DefaultPriority

	// DefaultMaxAttempts is 3: the first attempt and two retries.
	DefaultMaxAttempts = jobdata.DefaultMaxAttempts

	// DefaultTimeout is 30 minutes for each attempt.
	DefaultTimeout = jobdata.DefaultTimeout
)

// MaxMaxAttempts is the upper limit of JobOptions.MaxAttempts.
const MaxMaxAttempts = 1_000_000

// MaxDue is the latest time that JobOptions.At accepts: the end of the year 9999.
var MaxDue = jobdata.MaxDue

// JobOptions control where, when and how often a job runs. The zero value suits most jobs.
//
// You can pass options to [Define] and to [Kind.Enqueue]. They are merged field by field: a later value overrides
// an earlier value, and a field with its zero value overrides nothing.
type JobOptions struct {
	// Queue is the name of the queue that stores the job. The default is "default".
	Queue string

	// ID is your own id for the job: 1 to 100 printable ASCII characters without a space. The default is a new
	// UUIDv7.
	//
	// Enqueue rejects an id that is taken in the queue. An id is taken while its job is unfinished, dead, or kept
	// by its own Retention or Await. It is also taken for 10 minutes after the job has ended, so that a repeated
	// Enqueue stores no second job. To deduplicate recurring work, use Unique instead.
	ID string

	// Delay makes the job due this long after Redis has stored it. A negative delay counts as 0. By default the
	// job is due at once. Set either Delay or At, not both.
	Delay time.Duration

	// At makes the job due at this time, by Redis's clock. By default the job is due at once.
	At time.Time

	// Priority orders the waiting jobs of a queue, from 0 (runs last) to 9 (runs first). Write queue.Priority(3)
	// to set it. The default is 5.
	Priority *int

	// MaxAttempts is how many attempts the job gets, including the first. When all of them have failed, the job
	// is dead: it has failed for good, and is kept so that you can retry it by hand. The default is the
	// value in the worker's definition of the kind, or else 3.
	//
	// If a node crashes, only the job that caused the crash loses an attempt, as far as Kelpie can tell. A job
	// that was running during MaxAttempts + 5 crashes is dead in any case. With MaxAttempts 1, the job is dead
	// whenever its node crashes or stops before the handler is done.
	MaxAttempts int

	// Backoff is the wait before each retry. The default is the value in the worker's definition of the kind.
	// Without such a value the job waits 1, 4, 9, ... seconds, which is the square of its used attempts.
	Backoff Backoff

	// Timeout limits how long one attempt may run. After that time the handler's context ends with the cause
	// ErrTimeout. The default is the value in the worker's definition of the kind, or else 30 minutes.
	Timeout time.Duration

	// Retention is how long the job is kept after it was completed or cancelled, so that you can still look it up.
	// If the job has an ID, it is kept for at least 10 minutes. The default is the retention of the queue. If
	// neither is set, a completed job is deleted at once, unless it has Await or has written output.
	Retention time.Duration

	// WaitReplicas is how many Redis replicas must have received the job before Enqueue returns. If fewer confirm
	// it in time, Enqueue returns ErrUnconfirmed. By default Enqueue waits for no replica.
	WaitReplicas int

	// Await declares that a caller will wait for the job, with the function [Await] or with [Client.Wait]. Redis
	// then notifies that caller as soon as the job ends. If Retention is not set, the job's state and result are
	// kept for an hour, but its payload is not. The default is false.
	Await bool

	// Expires cancels the job if an attempt would start more than this long after the job was first due. For
	// example, a job that is due at 09:00 and expires after 5 minutes starts no attempt after 09:05. A handler
	// that is already running is not stopped. By default a job never expires.
	Expires time.Duration

	// Meta is metadata: a few short key-value pairs, such as a request id. If several JobOptions set Meta, the
	// pairs are merged key by key. The default is no metadata. See also [Client.OnEnqueue].
	Meta Meta

	// Group is a key that related jobs share, such as a tenant: 1 to 100 printable ASCII characters without a
	// space. The groups of a queue share its workers fairly, and each group can have a concurrency limit and a
	// rate limit: see [Client.Groups]. By default the job has no group.
	Group string

	// Order makes the jobs of the group run one after the other, and requires Group. Set it to OrderStrict or
	// OrderSkipDead. By default the jobs of a group can run at the same time.
	Order Order

	// Unique is a key of up to 512 bytes that deduplicates jobs. Among the jobs of one kind in one queue, only
	// one job owns the key, until that job is completed, dead or cancelled. OnDuplicate decides what happens to
	// another job with the same key. A unique job cannot have an ID. By default jobs are not deduplicated.
	Unique string

	// UniqueFor keeps the Unique key taken for at least this long after the enqueue, even if the job ends sooner.
	// Use it to throttle: with 24 hours, the key gets at most one job a day. The maximum is a year, and the
	// default is 0.
	UniqueFor time.Duration

	// UniqueWhile can be set to Waiting, so that the job gives up its Unique key when its first attempt starts.
	// By default the job owns the key until it has ended.
	UniqueWhile State

	// OnDuplicate decides what Enqueue does if another job owns the Unique key. The default is DuplicateRefuse,
	// which stores nothing and returns ErrDuplicate. DuplicateReplace and DuplicateUpdate change the waiting job
	// instead (debounce).
	OnDuplicate Duplicate
}

// Priority returns a pointer to p, for JobOptions.Priority. That field is a pointer because nil means the
// default, while 0 is the lowest priority:
//
//	queue.JobOptions{Priority: queue.Priority(3)}
func Priority(p int) *int { return &p }

// merge combines options field by field. A later value overrides an earlier value.
func merge(all []JobOptions) (m JobOptions) {
	for i := range all {
		m.apply(&all[i])
	}
	return m
}

// apply copies each field that is set in over into o. Delay and At exclude each other, so if over sets only one
// of the two, apply clears the other in o.
func (o *JobOptions) apply(over *JobOptions) {
	override(&o.Queue, over.Queue)
	override(&o.ID, over.ID)
	override(&o.Delay, over.Delay)
	override(&o.At, over.At)
	override(&o.Priority, over.Priority)
	override(&o.MaxAttempts, over.MaxAttempts)
	override(&o.Backoff, over.Backoff)
	override(&o.Timeout, over.Timeout)
	override(&o.Retention, over.Retention)
	override(&o.WaitReplicas, over.WaitReplicas)
	override(&o.Await, over.Await)
	override(&o.Expires, over.Expires)
	override(&o.Group, over.Group)
	override(&o.Order, over.Order)
	o.Meta = jobdata.MergeMeta(o.Meta, over.Meta)
	override(&o.Unique, over.Unique)
	override(&o.UniqueFor, over.UniqueFor)
	override(&o.UniqueWhile, over.UniqueWhile)
	override(&o.OnDuplicate, over.OnDuplicate)
	if over.Delay != 0 && over.At.IsZero() {
		o.At = time.Time{}
	}
	if !over.At.IsZero() && over.Delay == 0 {
		o.Delay = 0
	}
}

func override[T comparable](to *T, from T) {
	var zero T
	if from != zero {
		*to = from
	}
}

// priorities is read-only. Validated options point into it, so that a caller cannot change a
// priority after the check.
var priorities = [...]int{0, 1, 2, 3, 4, 5, 6, 7, 8, 9}

// check fills in the defaults and returns an error for the first invalid field.
func (o *JobOptions) check() error {
	o.Queue = cmp.Or(o.Queue, DefaultQueue)
	o.MaxAttempts = cmp.Or(o.MaxAttempts, DefaultMaxAttempts)
	o.Timeout = cmp.Or(o.Timeout, DefaultTimeout)
	if o.Priority == nil {
		o.Priority = &priorities[DefaultPriority]
	}
	if err := jobdata.CheckName("queue", o.Queue); err != nil {
		return err
	}
	if o.ID != "" {
		if err := jobdata.CheckID(o.ID); err != nil {
			return err
		}
	}
	if err := cmp.Or(jobdata.CheckDue(o.Delay, o.At), jobdata.CheckPriority(o.Priority)); err != nil {
		return err
	}
	switch {
	case o.MaxAttempts < 1 || o.MaxAttempts > MaxMaxAttempts:
		return fmt.Errorf("max attempts %d: must be 1 to %d%w", o.MaxAttempts, MaxMaxAttempts, jobdata.BadInput)
	case o.Timeout < time.Millisecond || o.Timeout > jobdata.MaxDelay:
		return fmt.Errorf("timeout %v: must be 1ms to 100 years%w", o.Timeout, jobdata.BadInput)
	case o.Retention < 0 || o.Retention > jobdata.MaxDelay:
		return fmt.Errorf("retention %v: must be 0 to 100 years%w", o.Retention, jobdata.BadInput)
	case o.Expires < 0 || o.Expires > jobdata.MaxDelay:
		return fmt.Errorf("expires %v: must be 0 to 100 years%w", o.Expires, jobdata.BadInput)
	case o.WaitReplicas < 0 || o.WaitReplicas > math.MaxInt16:
		return fmt.Errorf("wait replicas %d: must be 0 to %d%w", o.WaitReplicas, math.MaxInt16, jobdata.BadInput)
	}
	o.Delay, o.Priority = max(o.Delay, 0), &priorities[*o.Priority]
	return cmp.Or(o.checkUnique(), o.checkGroup(), jobdata.CheckBackoff(o.Backoff), jobdata.CheckMeta(o.Meta))
}

// Record describes a stored job at the moment when it was read. [Client.Job], [Client.Find] and [Client.Wait]
// return the whole record. Listings, such as [Client.Jobs] and [Client.Search], leave out the large fields.
type Record struct {
	// ID, Kind and Queue are the job's id, the name of its kind, and the name of its queue.
	ID, Kind, Queue string

	// State is the job's current state.
	State State

	// Attempts counts the attempts that the job has used: its failures, and the crashes of nodes that the job has
	// caused.
	Attempts int

	// Failures counts the attempts that have failed for another reason than a crash.
	Failures int

	// Stalls counts the crashes of nodes while they ran the job, whether or not the job caused them.
	Stalls int

	// MaxAttempts is how many attempts the job may use.
	MaxAttempts int

	// Priority is the job's priority, from 0 (runs last) to 9 (runs first).
	Priority int

	// EnqueuedAt is when the job was stored, by Redis's clock.
	EnqueuedAt time.Time

	// DueAt is when the next attempt is due, if the job is delayed. In all other states it is when the first
	// attempt was due.
	DueAt time.Time

	// FinishedAt is when the job became completed, dead or cancelled. It is zero for an unfinished job.
	FinishedAt time.Time

	// Timeout is how long one attempt may run.
	Timeout time.Duration

	// Retention is how long the job is kept after it was completed or cancelled.
	Retention time.Duration

	// Backoff is the wait before each retry. The zero value stands for the default.
	Backoff Backoff

	// Payload is the job's encoded input, which [Kind.Decode] decodes. It is nil in listings.
	Payload []byte

	// PayloadSize is the size of the payload in bytes. It is also set in listings.
	PayloadSize int

	// PayloadStart contains the first 120 bytes of the payload. It is set only in listings.
	PayloadStart string

	// Forgotten is true if the payload was deleted when the job ended. The rest of the job is kept only to
	// reserve its JobOptions.ID, or for a caller that awaits its result.
	Forgotten bool

	// Errors lists the job's last 10 errors at most, newest first.
	Errors []Failure

	// ErrorCount counts all errors of the job, including the older errors that Errors leaves out.
	ErrorCount int

	// Interruptions lists the last 10 attempts at most that were cut short because a node stopped or drained,
	// newest first. They do not count as errors.
	Interruptions []Failure

	// Holder is the session of the node that runs an active job. A session is the identity under which a node
	// owns its jobs, and changes when the node restarts. [Record.Node] returns the node's name.
	Holder string

	// Worker is the name of the pull worker that runs an active job, or "". A pull worker is a program that gets
	// its jobs from a node over HTTP.
	Worker string

	// Fence is the fencing token of the current attempt, or 0 if the job is not active.
	Fence int64

	// Broken explains why the stored job cannot be parsed, and is "" for an intact job. For a broken job, Payload
	// contains the raw stored bytes.
	Broken string

	// Unique is the JobOptions.Unique key with which the job was enqueued, or "".
	Unique string

	// ExpiresAt is the time after which no attempt starts. It is zero if the job never expires.
	ExpiresAt time.Time

	// Await is true if the job was enqueued with JobOptions.Await.
	Await bool

	// Group is the job's group key, or "".
	Group string

	// Order is the job's JobOptions.Order, or "" if the job is not ordered.
	Order Order

	// Meta is the job's metadata.
	Meta Meta

	// Flow and Step are the id of the job's workflow and the name of its step (see package flow). Both are "" if
	// the job belongs to no flow.
	Flow, Step string

	// Schedule is the name of the schedule that started the job, or "".
	Schedule string

	// Saved contains the values that the job has saved, the signals that it has received, and the deadlines of
	// its waits for signals. It is empty in listings.
	Saved Saved

	// WaitsFor is the name of the signal for which a delayed job waits, or "". The wait times out at DueAt.
	WaitsFor string

	// SnoozedForTurn is true if the job was postponed because it did not get a turn in a handler that takes many
	// jobs in one call (node.HandleMany). That attempt did not count.
	SnoozedForTurn bool

	// LastNode is the name of the node that ran the last attempt. It is set only for a job that has ended and is
	// kept. [Record.Node] also covers active jobs.
	LastNode string

	// LastStart is when the last attempt started. It is set only for a job that has ended and is kept.
	// [Record.StartedAt] also covers active jobs.
	LastStart time.Time

	// Result is the value that the handler of a completed job passed to [Job.Result], encoded. It is nil in
	// listings.
	Result []byte

	// Progress is the last report of an active job's handler to [Job.Progress]. It is nil if there is no report,
	// and in listings.
	Progress *JobProgress

	// Log contains the last 20 lines that the job's attempts passed to [Job.Log], oldest first. It is nil in
	// listings.
	Log []string

	// LogStarts contains, for each line of Log, the start time of the attempt that wrote the line. An entry is
	// the zero time if a node of release 1.6 ran the next attempt.
	LogStarts []time.Time
}

// onlyID reports whether the job has ended or was removed, and is stored only to keep its id reserved.
func (r *Record) onlyID() bool { return r.Forgotten && r.Retention == 0 }

// Job returns the job with this id in a queue. Use [Client.Find] if you do not know the queue.
//
// It returns ErrNoJob if the job never existed, was removed, or has completed and is not kept. A completed job is
// kept for its Retention.
func (c *Client) Job(ctx context.Context, queue, id string) (Record, error) {
	if err := jobdata.CheckName("queue", queue); err != nil {
		return Record{}, err
	}
	if err := jobdata.CheckID(id); err != nil {
		return Record{}, err
	}
	return c.read(ctx, queue, id)
}

// newRecord builds a Record from a job as Redis stores it.
func newRecord(j *jobstore.Job) Record {
	h := &j.Header
	r := Record{
		ID: j.ID, Queue: j.Queue, Kind: h.Kind, MaxAttempts: h.MaxAttempts, Priority: h.Priority,
		Timeout: h.Timeout, Retention: h.Retention, Backoff: h.Backoff,
		Payload: j.Payload, PayloadSize: len(j.Payload), Unique: h.Unique.Text(), Await: h.Await, Group: h.Group, Order: h.Order, Meta: h.Meta,
		Schedule: h.Schedule,
	}
	if j.Broken != nil {
		r.Broken = j.Broken.Error()
	} else {
		r.EnqueuedAt, r.DueAt = time.UnixMilli(h.Enqueued).UTC(), time.UnixMilli(h.DueAt()).UTC()
	}
	if h.Flow != nil {
		r.Flow, r.Step = h.Flow.Flow, h.Flow.Step
	}
	if j.Broken == nil && h.Expires > 0 {
		r.ExpiresAt = r.DueAt.Add(h.Expires)
	}
	if j.History != "" {
		t := jobdata.ParseHistory(j.History)
		r.Attempts, r.Stalls, r.Failures = t.Spent, t.Stalls, max(t.Spent-t.Stalls+t.FreeStalls(), 0)
		r.SnoozedForTurn = t.ForTurn
		r.Errors, r.ErrorCount, r.Interruptions = t.Failures(), t.Errors, t.Interruptions()
	}
	r.place(j.Place, h)
	if !r.FinishedAt.IsZero() && !r.onlyID() { // only a job that has ended has a last attempt
		r.LastNode, r.LastStart = h.ParseLastAttempt(j.Lines)
	}
	return r
}

// place sets the state of the record, and the fields that follow from the job's entry in the key of that state. The
// score of the entry is the due time of a delayed job, the time of death of a dead job, and the time at which a
// completed or cancelled job will be deleted.
func (r *Record) place(at store.Place, h *jobdata.Header) {
	r.State = at.State
	switch at.State {
	case Delayed:
		r.DueAt = time.UnixMilli(int64(at.Score)).UTC()
	case Dead:
		r.FinishedAt = time.UnixMilli(int64(at.Score)).UTC()
	case Completed, Cancelled:
		kept, headerOnly := h.KeepFor()
		r.FinishedAt, r.Forgotten = time.UnixMilli(int64(at.Score)-kept).UTC(), headerOnly
	case Active:
		fence, session := jobdata.SplitToken(at.Token)
		r.Fence, r.Holder = jobdata.ParseInt(fence), session
	}
}

// read is Job without validation of the arguments.
func (c *Client) read(ctx context.Context, queue, id string) (Record, error) {
	return wholeRecord(c.jobs.Read(ctx, queue, id))
}

// wholeRecord builds the Record of a job that was read completely. To the fields of newRecord it adds those that
// listings leave out: the progress, the result, the log and the saved values. If err is not nil, it returns only
// err.
func wholeRecord(j *jobstore.Job, err error) (Record, error) {
	if err != nil {
		return Record{}, err
	}
	r := newRecord(j)
	r.Progress, r.Worker, _ = jobdata.ParseProgress(j.Progress, j.Place.Token)
	if !r.onlyID() {
		r.Result = j.Header.ParseResult(j.Result)
		r.Log, r.LogStarts = j.Header.ParseLog(j.Lines)
	}
	r.Saved = j.Saved
	if r.State == Delayed {
		r.WaitsFor = jobdata.WaitUntil(r.Saved, r.DueAt)
	}
	return r, nil
}

// Node returns the name of the node that runs an active job. For a job that has ended, it returns the node that
// ran the last attempt. Otherwise it returns "".
func (r *Record) Node() string { return cmp.Or(jobdata.NodeName(r.Holder), r.LastNode) }

// StartedAt returns when the current attempt of an active job started, by Redis's clock. For a job that has
// ended, it returns when the last attempt started. Otherwise it returns the zero time.
//
// For an active job the time is derived from the fencing token, which never decreases. So if Redis's clock was
// set back, the result is too late until the clock has caught up.
func (r *Record) StartedAt() time.Time {
	if r.State != Active || r.Fence == 0 {
		return r.LastStart
	}
	return time.UnixMicro(r.Fence).UTC().Truncate(time.Millisecond)
}
