package queue

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"time"

	"github.com/kelpiehq/kelpie/internal/store"
)

// Defaults of a job.
const (
	DefaultQueue       = store.DefaultQueue
	DefaultPriority    = store.DefaultPriority
	DefaultMaxAttempts = store.DefaultMaxAttempts
	DefaultTimeout     = store.DefaultTimeout
)

// MaxMaxAttempts is the upper limit of JobOptions.MaxAttempts.
const MaxMaxAttempts = 1_000_000

// MaxDue is the latest due time of a job.
var MaxDue = time.Date(9999, 12, 31, 23, 59, 59, 999_000_000, time.UTC)

// JobOptions say how a job runs. The zero value suits most jobs.
//
// A failure uses one attempt. If a node dies, only the job that caused it loses an
// attempt, as far as Kelpie can tell. After MaxAttempts + 5 such deaths a job is dead in
// any case.
//
// An ID is taken while its job is open, dead, or kept by its own Retention or Await. It is also
// taken for 10 minutes after the end, so that a repeated Enqueue stores no second job.
type JobOptions struct {
	Queue        string        // default "default"
	ID           string        // refused while it is taken, see above. For recurring work use Unique. Default: a UUIDv7
	Delay        time.Duration // how long after it is stored the job is due; a negative one counts as 0
	At           time.Time     // when the job is due, by Redis's clock; not with Delay
	Priority     *int          // 0 to 9, 9 runs first; write queue.Priority(3); default 5
	MaxAttempts  int           // default 3; with 1 the job is dead if its node dies or stops before the handler is done
	Backoff      Backoff       // wait between attempts; default attempts² seconds
	Timeout      time.Duration // of one attempt; default 30 min
	Retention    time.Duration // how long a completed or cancelled job is kept, at least 10 min with an ID; default: that of the queue
	WaitReplicas int           // replicas that must have the job before Enqueue returns; default none

	// Await says that somebody will wait for the job, with Await or Client.Wait. Its end is announced
	// at once. Without a Retention, its state and result are kept for an hour, but not its payload.
	Await bool

	// Expires cancels the job if an attempt would start more than this long after its first
	// due time. It does not stop a handler that runs. Default: never.
	Expires time.Duration

	// Meta is a few short pairs of text, such as a request id. Several JobOptions are combined
	// key by key. See also Client.OnEnqueue.
	Meta Meta

	// Group is a key such as a tenant: 1 to 100 printable ASCII characters without space. The groups
	// of a queue share its workers fairly, and each can have a limit and a rate: see Client.Groups.
	Group string
	Order Order // needs a Group; default: its jobs run side by side

	// Unique is a key of up to 512 bytes. One job of a kind and queue holds it, until that job
	// completes, is dead or is cancelled. OnDuplicate says what happens to the next job with
	// this key. A unique job cannot have an ID.
	Unique      string
	UniqueFor   time.Duration // holds the key at least so long after the enqueue (throttle); at most a year
	UniqueWhile State         // Waiting: the job holds the key only until its first attempt starts
	OnDuplicate Duplicate     // default DuplicateRefuse
}

// Priority returns p for JobOptions.Priority, where nil is the default and 0 the
// lowest priority:
//
//	queue.JobOptions{Priority: queue.Priority(3)}
func Priority(p int) *int { return &p }

// merge combines options field by field. Later ones override earlier ones.
func merge(all []JobOptions) (m JobOptions) {
	for i := range all {
		m.apply(&all[i])
	}
	return m
}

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
	o.Meta = store.MergeMeta(o.Meta, over.Meta)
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
	if err := CheckName("queue", o.Queue); err != nil {
		return err
	}
	if o.ID != "" {
		if err := CheckID(o.ID); err != nil {
			return err
		}
	}
	switch {
	case o.Delay != 0 && !o.At.IsZero():
		return fmt.Errorf("delay %v and at %v: give one of them%w", o.Delay, o.At, store.BadInput)
	case o.Delay > store.MaxDelay:
		return fmt.Errorf("delay %v: must be at most 100 years%w", o.Delay, store.BadInput)
	case !o.At.IsZero() && o.At.Before(time.UnixMilli(0)):
		return fmt.Errorf("at %v: must not be before 1970%w", o.At.UTC().Format(time.RFC3339), store.BadInput)
	case o.At.After(MaxDue):
		return fmt.Errorf("at %v: must not be after %v%w", o.At, MaxDue.Format(time.RFC3339), store.BadInput)
	case *o.Priority < 0 || *o.Priority > 9:
		return fmt.Errorf("priority %d: must be 0 to 9%w", *o.Priority, store.BadInput)
	case o.MaxAttempts < 1 || o.MaxAttempts > MaxMaxAttempts:
		return fmt.Errorf("max attempts %d: must be 1 to %d%w", o.MaxAttempts, MaxMaxAttempts, store.BadInput)
	case o.Timeout < time.Millisecond || o.Timeout > store.MaxDelay:
		return fmt.Errorf("timeout %v: must be 1ms to 100 years%w", o.Timeout, store.BadInput)
	case o.Retention < 0 || o.Retention > store.MaxDelay:
		return fmt.Errorf("retention %v: must be 0 to 100 years%w", o.Retention, store.BadInput)
	case o.Expires < 0 || o.Expires > store.MaxDelay:
		return fmt.Errorf("expires %v: must be 0 to 100 years%w", o.Expires, store.BadInput)
	case o.WaitReplicas < 0 || o.WaitReplicas > math.MaxInt16:
		return fmt.Errorf("wait replicas %d: must be 0 to %d%w", o.WaitReplicas, math.MaxInt16, store.BadInput)
	}
	o.Delay, o.Priority = max(o.Delay, 0), &priorities[*o.Priority]
	return cmp.Or(o.checkUnique(), o.checkGroup(), store.CheckBackoff(o.Backoff), store.CheckMeta(o.Meta))
}

// Record is all that Redis knows about a job.
type Record struct {
	ID, Kind, Queue string
	State           State
	Attempts        int // used: failures, and deaths of nodes that the job caused
	Failures        int
	Stalls          int // nodes that died while they ran it
	MaxAttempts     int
	Priority        int
	EnqueuedAt      time.Time // by Redis's clock
	DueAt           time.Time // of the next attempt while delayed, otherwise of the first one
	FinishedAt      time.Time // zero unless the state is final
	Timeout         time.Duration
	Retention       time.Duration
	Backoff         Backoff
	Payload         []byte    // nil in lists
	PayloadSize     int       // bytes
	PayloadStart    string    // in lists: its first 120 bytes
	Forgotten       bool      // the payload is deleted: the job is kept only for its chosen id or for Await
	Errors          []Failure // newest first, at most 10
	ErrorCount      int       // of all errors, also those that are not in Errors
	Interruptions   []Failure // by a stop or a drain, newest first, at most 10. They are no errors
	Holder          string    // session that runs it, while active
	Worker          string    // name of the pull worker that runs it, while active
	Fence           int64     // of the current attempt
	Broken          string    // why the stored body cannot be read
	Unique          string    // the key that it was enqueued with
	ExpiresAt       time.Time // no attempt starts after it; zero: never
	Await           bool      // as it was enqueued
	Group           string    // "" if it has none
	Order           Order
	Meta            Meta
	Flow, Step      string // the id of its flow and the name of its step; "" if it has none
	Schedule        string // the name of the schedule that has started it, or ""

	Saved    Saved  // its values, signals and open waits; empty in lists
	WaitsFor string // the signal that a delayed job waits for, until DueAt

	SnoozedForTurn bool // its last attempt has found no turn in a handler of many jobs, and did not count

	// The last attempt of a job that has ended and is kept. See Node and StartedAt.
	LastNode  string
	LastStart time.Time

	// The output of the handler; nil in lists.
	Result   []byte       // of a completed job
	Progress *JobProgress // of an active job
	Log      []string     // the last 20 lines of all attempts, oldest first

	// LogStarts says for each line of Log when its attempt started. It is the zero time if a node of
	// release 1.6 ran the next attempt.
	LogStarts []time.Time
}

// onlyID reports that the job has ended or was removed, and that only its id stays reserved.
func (r *Record) onlyID() bool { return r.Forgotten && r.Retention == 0 }

// Job returns one job of a queue. ErrNoJob: it has completed, was removed or never
// existed. A completed job is found as long as its Retention keeps it.
func (c *Client) Job(ctx context.Context, queue, id string) (Record, error) {
	if err := CheckName("queue", queue); err != nil {
		return Record{}, err
	}
	if err := CheckID(id); err != nil {
		return Record{}, err
	}
	return c.read(ctx, queue, id)
}

func newRecord(queue, id string, body []byte, tried string) (Record, store.Header) {
	h, payload, err := store.ParseBody(body)
	r := Record{
		ID: id, Queue: queue, Kind: h.Kind, MaxAttempts: h.MaxAttempts, Priority: h.Priority,
		Timeout: h.Timeout, Retention: h.Retention, Backoff: h.Backoff,
		Payload: payload, PayloadSize: len(payload), Unique: h.Unique.Text(), Await: h.Await, Group: h.Group, Order: h.Order, Meta: h.Meta,
		Schedule: h.Schedule,
	}
	if err != nil {
		r.Broken, r.Payload, r.PayloadSize = err.Error(), body, len(body)
	} else {
		r.EnqueuedAt, r.DueAt = time.UnixMilli(h.Enqueued).UTC(), time.UnixMilli(h.DueAt()).UTC()
	}
	if h.Flow != nil {
		r.Flow, r.Step = h.Flow.Flow, h.Flow.Step
	}
	if err == nil && h.Expires > 0 {
		r.ExpiresAt = r.DueAt.Add(h.Expires)
	}
	if tried != "" {
		t := store.ParseHistory(tried)
		r.Attempts, r.Stalls, r.Failures = t.Spent, t.Stalls, max(t.Spent-t.Stalls+t.FreeStalls(), 0)
		r.SnoozedForTurn = t.ForTurn
		r.Errors, r.ErrorCount, r.Interruptions = t.Failures(), t.Errors, t.Interruptions()
	}
	return r, h
}

// place sets the state and the fields that depend on it.
func (r *Record) place(s State, score float64, token string, h store.Header) {
	r.State = s
	switch s {
	case Delayed:
		r.DueAt = time.UnixMilli(int64(score)).UTC()
	case Dead:
		r.FinishedAt = time.UnixMilli(int64(score)).UTC()
	case Completed, Cancelled:
		kept, headerOnly := h.KeepFor()
		r.FinishedAt, r.Forgotten = time.UnixMilli(int64(score)-kept).UTC(), headerOnly
	case Active:
		fence, session := store.SplitToken(token)
		r.Fence, r.Holder = store.ParseInt(fence), session
	}
}

// setLastAttempt reads a value of lines. It follows place.
func (r *Record) setLastAttempt(lines string, h store.Header) {
	if !r.FinishedAt.IsZero() && !r.onlyID() {
		r.LastNode, r.LastStart = h.ParseLastAttempt(lines)
	}
}

// read is Job without validation of the arguments.
func (c *Client) read(ctx context.Context, queue, id string) (Record, error) {
	return store.RepeatRead(ctx, c.store, func() (Record, error) { return c.readNow(ctx, queue, id) })
}

func (c *Client) readNow(ctx context.Context, queue, id string) (Record, error) {
	for look := 1; ; look++ {
		pipe := c.store.Redis.Pipeline()
		before := c.store.Lookup(ctx, pipe, queue, id)
		body := pipe.HGet(ctx, c.store.Keys.Of(queue, "jobs"), id)
		tried := pipe.HGet(ctx, c.store.Keys.Of(queue, "tries"), id)
		result := pipe.HGet(ctx, c.store.Keys.Of(queue, "results"), id)
		progress := pipe.HGet(ctx, c.store.Keys.Of(queue, "progress"), id)
		log := pipe.HGet(ctx, c.store.Keys.Of(queue, "lines"), id)
		after := c.store.Lookup(ctx, pipe, queue, id)
		if err := store.PipelineError(pipe.Exec(ctx)); err != nil {
			return Record{}, store.Wrap("read", queue, id, err)
		}
		where := after.Place()
		if before.Place() != where && look < store.MaxLookups {
			continue // the job moved, so the replies may be inconsistent
		}
		if body.Err() != nil {
			return Record{}, store.Wrap("read", queue, id, errNowhere)
		}
		r, h := newRecord(queue, id, []byte(body.Val()), tried.Val())
		if h.MovedTo != "" {
			return Record{}, store.Wrap("read", queue, id, &store.MovedError{Queue: h.MovedTo})
		} else if h.Removed {
			return Record{}, store.Wrap("read", queue, id, errRemoved)
		}
		r.place(where.State, where.Score, where.Token, h)
		r.setLastAttempt(log.Val(), h)
		r.Progress, r.Worker, _ = store.ParseProgress(progress.Val(), where.Token)
		if !r.onlyID() {
			r.Result = h.ParseResult(result.Val())
			r.Log, r.LogStarts = h.ParseLog(log.Val())
		}
		if h.Saved {
			err := c.readSaved(ctx, &r)
			return r, err
		}
		return r, nil
	}
}

// Node returns the name of the node that runs an active job, or that ran the last attempt of a
// job that has ended; else "".
func (r *Record) Node() string { return cmp.Or(store.NodeName(r.Holder), r.LastNode) }

// StartedAt returns when that attempt started, by Redis's clock,
// or the zero time. After that clock was set back, the result is too late until the clock
// has caught up: it is read from the fence, which never decreases.
func (r *Record) StartedAt() time.Time {
	if r.State != Active || r.Fence == 0 {
		return r.LastStart
	}
	return time.UnixMicro(r.Fence).UTC().Truncate(time.Millisecond)
}

// CheckName returns an error if name is not valid for a queue, kind or node. what labels the
// name in the error, for example "queue".
func CheckName(what, name string) error { return store.CheckName(what, name) }

// CheckID returns an error if a job cannot have this id.
func CheckID(id string) error { return store.CheckID(id) }
