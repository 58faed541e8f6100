package input

import (
	"slices"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/queue"
)

// An option of a job, such as its priority or its timeout, can be given as a flag, as a JSON field, or in a row of
// an outbox. One table defines the name, the rule and the help of each option, so that all these ways accept the
// same values. optiontypes.go contains the parser for each type of value.

// Scope says where an option is allowed: in a job, a step of a flow, a schedule, or several of these.
type Scope int

// The scopes. A row of an outbox has the options of a job.
const (
	InJob Scope = 1 << iota
	InStep
	InSchedule
	withKey // combined with InJob: the job may also contain keyField

	everywhere = InJob | InStep | InSchedule
)

// Option is an option of a job as users write it: as a flag, and as a field in JSON.
type Option struct {
	Name string // the JSON field; the flag is spelt with - in place of _
	In   Scope
	Help string // of the flag
	Doc  string // of the field in OpenAPI; default: Help as a sentence
	Value
}

// OptionsIn returns the options of a job, a step or a schedule.
func OptionsIn(s Scope) []Option {
	return slices.DeleteFunc(slices.Clone(Options), func(o Option) bool { return o.In&s == 0 })
}

// Options is the table from which the flags, the JSON fields, their schemas and the options column of an outbox are
// derived. An option has a second row if its rule or its help differs in a schedule. Kind, queue and payload are
// not in the table, because each interface takes them in its own way.
var Options = []Option{
	{Name: "delay", In: InJob | InStep, Value: duration(Duration, func(j *job) *time.Duration { return &j.Delay }),
		Help: "due that long from now, by Redis's clock, such as 90s, 1h30m or 2d",
		Doc:  "The job is due after this duration, such as 90s."},
	{Name: "at", In: InJob | InStep, Value: timestamp(func(j *job) *time.Time { return &j.At }),
		Help: "due at that time, such as 2027-01-31T08:30:00.250Z; at once if it has passed"},
	{Name: "id", In: InJob, Value: key("ID", jobID, func(j *job) *string { return &j.ID }),
		Help: "id; it is taken while its job is open, dead, or kept by its own --retention or --await, and for at least 10 minutes after the end. For recurring work use --unique (default: a new id)",
		Doc:  "An id is taken while its job is open, dead, or kept by its own retention or await. It is also taken for 10 minutes after the end, so that a repeated enqueue stores no second job."},
	{Name: "priority", In: everywhere, Value: integer(0, 9, queue.Priority, func(j *job) **int { return &j.Priority }),
		Help: "0 to 9, higher runs first (default 5)"},
	{Name: "max_attempts", In: everywhere, Value: integer(1, queue.MaxMaxAttempts, asInt, func(j *job) *int { return &j.MaxAttempts }),
		Help: "maximum attempts (default 3, for webhooks 10); with 1 the job is dead when its node dies or stops"},
	{Name: "timeout", In: everywhere, Value: duration(Positive, func(j *job) *time.Duration { return &j.Timeout }),
		Help: "time for one attempt (default 30m)"},
	{Name: "retention", In: InJob, Value: duration(Duration, func(j *job) *time.Duration { return &j.Retention }),
		Help: "how long the completed job is kept (default: the retention of its queue, else not at all)"},
	{Name: "retention", In: InSchedule, Value: duration(Positive, func(j *job) *time.Duration { return &j.Retention }),
		Help: "how long a completed job is kept (default 24h)"},
	{Name: "expires", In: InJob | InStep, Value: duration(Positive, func(j *job) *time.Duration { return &j.Expires }),
		Help: "cancel the job if an attempt would start that long after it was due (default: no expiry)"},
	{Name: "expires", In: InSchedule, Value: duration(Positive, func(j *job) *time.Duration { return &j.Expires }),
		Help: "cancel a job that has not started this long after its tick (default: no expiry)"},
	{Name: "unique", In: InJob, Value: key("KEY", uniqueKey, func(j *job) *string { return &j.Unique }),
		Help: "key that only one job of this kind and queue has at a time"},
	{Name: "unique_for", In: InJob, Value: duration(uniqueFor, func(j *job) *time.Duration { return &j.UniqueFor }),
		Help: "hold the key at least that long, even after the job has ended"},
	{Name: "unique_while", In: InJob, Value: choice("STATE", []string{"waiting"}, asName, func(j *job) *queue.State { return &j.UniqueWhile }),
		Help: "waiting: hold the key only until the job starts",
		Doc:  "Hold the key only until the job starts."},
	{Name: "on_duplicate", In: InJob, Value: choice("POLICY", []string{"refuse", "replace", "update"}, asName, func(j *job) *queue.Duplicate { return &j.OnDuplicate }),
		Help: "if the key is held: refuse the job (default), replace the waiting one, or update it and keep its due time"},
	{Name: "await", In: InJob, Value: toggle(func(j *job) *bool { return &j.Await }),
		Help: "announce the end of the job, and keep its state and result for --retention or 1h",
		Doc:  "Keep state and result for an hour after the end, for ?wait=."},
	{Name: "await", In: InSchedule, Value: toggle(func(j *job) *bool { return &j.Await }),
		Help: "announce the end of each job to those who wait for it",
		Doc:  "Announce the end of each job, for ?wait=."},
	{Name: "backoff", In: everywhere, Value: choice("GROWTH", jobdata.GrowthNames, asGrowth, func(j *job) *queue.Growth { return &j.Backoff.Growth }),
		Help: "how the wait between attempts grows: quadratic, exponential or constant (default quadratic: 1s, 4s, 9s)"},
	{Name: "backoff_base", In: everywhere, Value: duration(backoffDelay, func(j *job) *time.Duration { return &j.Backoff.Base }),
		Help: "first wait between attempts (default 1s)"},
	{Name: "backoff_max", In: everywhere, Value: duration(backoffDelay, func(j *job) *time.Duration { return &j.Backoff.Max }),
		Help: "longest wait between attempts, at most a day (default 24h)"},
	{Name: "wait_replicas", In: InJob, Value: integer(0, maxReplicas, asInt, func(j *job) *int { return &j.WaitReplicas }),
		Help: "fail unless that many replicas of Redis confirm the job; it is stored all the same (default 0)",
		Doc:  "The call fails with 504 unless this many replicas of Redis confirm the job."},
	{Name: "group", In: everywhere, Value: key("KEY", Group, func(j *job) *string { return &j.Group }),
		Help: "group of the job, such as a tenant; for a webhook, host: is the group of its receiver",
		Doc:  "A key such as a tenant. The groups of a queue share its workers fairly."},
	{Name: "order", In: everywhere, Value: choice("ORDER", []string{"strict", "skip-dead"}, asName, func(j *job) *queue.Order { return &j.Order }),
		Help: "run the jobs of the group one after the other: strict stops at a dead job, skip-dead goes on"},
	{Name: "meta", In: everywhere, Value: metadata(),
		Help: "metadata, such as a request id or a tenant; repeat it for up to 16 pairs",
		Doc:  "Up to 16 short pairs of text, such as a request id or a tenant. Handlers read them, and lists can be filtered by them."},
}
