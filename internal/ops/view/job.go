package view

import (
	"bytes"
	"crypto/rand"
	"encoding/json"
	"errors"
	"unicode/utf8"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/rules/cronqueue"
	"github.com/kelpiehq/kelpie/queue"
)

// A job appears in JSON in two sizes. Job is the complete record, for a user who asks for one job. JobItem is an
// entry of a list, with only the start of the payload. Both begin with the fields of JobHead. The replies to an
// enqueue and to a reschedule, and the summary of dead jobs, are defined here too.

// JobHead holds the JSON fields that Job and JobItem share.
type JobHead struct {
	ID          string      `json:"id"`
	Kind        string      `json:"kind"`
	Queue       string      `json:"queue"`
	State       queue.State `json:"state"`
	Attempts    int         `json:"attempts" doc:"Attempts that failed. The one that completes the job does not count."`
	Failures    int         `json:"failures"`
	Stalls      int         `json:"stalls"`
	MaxAttempts int         `json:"max_attempts"`
	Priority    int         `json:"priority"`
	Timeout     string      `json:"timeout"`
	Retention   string      `json:"retention"`
	EnqueuedAt  Time        `json:"enqueued_at"`
	DueAt       Time        `json:"due_at"`
	Node        string      `json:"node"`
	Worker      string      `json:"worker,omitempty" doc:"The pull worker that holds an active job."`
	Session     string      `json:"session"`
	Fence       int64       `json:"fence"`
	StartedAt   Time        `json:"started_at"`
	FinishedAt  Time        `json:"finished_at"`
	Unique      string      `json:"unique,omitempty"`
	ExpiresAt   Time        `json:"expires_at,omitzero"`
	Flow        string      `json:"flow,omitempty" doc:"The id of its flow."`
	Step        string      `json:"step,omitempty" doc:"Its step in that flow."`
	Schedule    string      `json:"schedule,omitempty" doc:"The schedule that has started it."`
	Signal      string      `json:"signal,omitempty" doc:"The name of the signal that a delayed job waits for."`
	OnlyID      bool        `json:"only_id,omitempty" doc:"The job has ended and is not kept. It is listed while its id stays taken. The route of such a completed job answers 404."`
	Backoff
	Grouping
}

// HasOnlyID reports whether a job has ended without a retention, and is stored only to keep its chosen id or its
// idempotency key taken for 10 minutes. During that time the job is counted, and appears in the unfiltered list of
// its state. It has no payload, result or log. Displays for people mark it with the text NotKept.
func HasOnlyID(r queue.Record) bool { return r.Forgotten && r.Retention == 0 }

// These texts are shown for a job for which HasOnlyID is true.
const (
	NotKept    = "not kept"
	WhyNotKept = "only its id stays taken, for up to 10 minutes; a retention keeps the payload, the log and the output"
)

// Backoff is the wait between attempts, as users write it. It is empty for the default.
type Backoff struct {
	Growth string `json:"backoff,omitempty" enum:"quadratic,exponential,constant" doc:"How the wait between attempts grows. Default quadratic: 1s, 4s, 9s."`
	Base   string `json:"backoff_base,omitempty" doc:"The first wait. Default 1s."`
	Max    string `json:"backoff_max,omitempty" doc:"The longest wait. Default and at most 24h."`
}

// BackoffOf returns the backoff of a stored job or schedule.
func BackoffOf(b queue.Backoff) Backoff {
	for _, name := range jobdata.GrowthNames {
		if queue.Growth(name[:1]) == b.Growth {
			return Backoff{name, b.Base.String(), b.Max.String()}
		}
	}
	return Backoff{}
}

// Text describes the backoff for people, or is empty.
func (b Backoff) Text() string {
	if b.Growth == "" {
		return ""
	}
	return b.Growth + ", from " + b.Base + " up to " + b.Max
}

// Failure is one failed attempt.
type Failure struct {
	Attempt int    `json:"attempt"`
	At      Time   `json:"at"`
	Node    string `json:"node"`
	Reason  string `json:"reason"`
	Error   string `json:"error"`
	Worker  string `json:"worker,omitempty" doc:"The pull worker that ran the attempt."`
}

func headOf(r queue.Record) JobHead {
	return JobHead{
		ID: r.ID, Kind: r.Kind, Queue: r.Queue, State: r.State,
		Attempts: r.Attempts, Failures: r.Failures, Stalls: r.Stalls,
		MaxAttempts: r.MaxAttempts, Priority: r.Priority,
		Timeout: r.Timeout.String(), Retention: r.Retention.String(),
		EnqueuedAt: Time(r.EnqueuedAt), DueAt: Time(r.DueAt), FinishedAt: Time(r.FinishedAt),
		Node: r.Node(), Worker: r.Worker, Session: r.Holder, Fence: r.Fence, StartedAt: Time(r.StartedAt()),
		Unique: r.Unique, ExpiresAt: Time(r.ExpiresAt), Backoff: BackoffOf(r.Backoff), Grouping: Grouping{r.Group, r.Order},
		Flow: r.Flow, Step: r.Step, Schedule: r.Schedule, Signal: r.WaitsFor, OnlyID: HasOnlyID(r),
	}
}

func failuresOf(all []queue.Failure) []Failure {
	return Map(all, func(f queue.Failure) Failure {
		return Failure{f.Attempt, Time(f.At), f.Node, f.Reason, f.Error, f.Worker}
	})
}

// Job is a complete job.
type Job struct {
	JobHead
	WaitsFor      string            `json:"waits_for" doc:"What a waiting or delayed job waits for: time, signal, handler, node, resume, limit, group, breaker, suspect, turn or worker."`
	HeldBack      string            `json:"held_back,omitempty" doc:"Says for people how its group or the rate of its queue holds a waiting job back."`
	Wait          *Wait             `json:"wait,omitempty" doc:"What a job waits for and since when, unless it has ended or runs within its timeout."`
	ErrorCount    int               `json:"error_count"`
	Payload       json.RawMessage   `json:"payload,omitempty" doc:"The payload, if it is JSON. Only with the role payload."`
	PayloadBase64 []byte            `json:"payload_base64,omitzero" doc:"Any other payload."`
	Meta          map[string]string `json:"meta,omitempty" doc:"Its metadata. Only with the role payload."`
	Errors        []Failure         `json:"errors" doc:"The last 10 failed attempts, newest first."`
	Interruptions []Failure         `json:"interruptions,omitempty" doc:"The last times that a stop of its node or worker has interrupted it, newest first. They spend no attempt."`
	Output
	Saved
}

// Output is the result, the progress and the log of a job.
type Output struct {
	Result        json.RawMessage `json:"result,omitempty" doc:"The result of a completed job, if it is JSON."`
	ResultBase64  []byte          `json:"result_base64,omitempty" doc:"Any other result."`
	ResultNotKept string          `json:"result_not_kept,omitempty" doc:"Why a completed job has no result although its handler returned one."`
	Progress      *JobProgress    `json:"progress,omitempty" doc:"The last report of an active job."`
	Log           []string        `json:"log,omitempty" doc:"The last 20 log lines, oldest first."`
}

// JobProgress says how far an attempt has come.
type JobProgress struct {
	Percent float64 `json:"percent"`
	Text    string  `json:"text"`
}

// OutputOf returns the output of a job.
func OutputOf(r queue.Record) Output {
	o := Output{Progress: (*JobProgress)(r.Progress), Log: r.Log}
	if utf8.Valid(r.Result) && json.Valid(r.Result) {
		o.Result = r.Result
	} else {
		o.ResultBase64 = r.Result
	}
	if r.State == queue.Completed && len(r.Result) == 0 {
		o.ResultNotKept = jobdata.WhyNotKept(r.Log)
	}
	return o
}

// JobOf returns a complete job, except for the fields that say why it waits. stuck.JobView adds these.
func JobOf(r queue.Record) Job {
	j := Job{JobHead: headOf(r), ErrorCount: r.ErrorCount, Errors: failuresOf(r.Errors), Output: OutputOf(r)}
	j.Interruptions, j.Saved, j.Meta = failuresOf(r.Interruptions), SavedOf(r), r.Meta.Map()
	if r.Broken == "" && utf8.Valid(r.Payload) && json.Valid(r.Payload) {
		j.Payload = r.Payload
	} else {
		j.PayloadBase64 = append([]byte{}, r.Payload...)
	}
	return j
}

// JSON encodes the job with encode, but keeps the exact bytes of the payload and the result. An encoder would
// remove their white space, so they are replaced by placeholders during the encoding.
func (j Job) JSON(encode func(any) ([]byte, error)) (json.RawMessage, error) {
	originals := map[string][]byte{} // by placeholder
	for _, field := range []*json.RawMessage{&j.Payload, &j.Result} {
		if *field != nil {
			placeholder := `"` + rand.Text() + `"`
			originals[placeholder], *field = *field, []byte(placeholder)
		}
	}
	b, err := encode(j)
	for placeholder, original := range originals {
		b = bytes.Replace(b, []byte(placeholder), original, 1)
	}
	return b, err
}

// JobItem is a job in a list. It contains only the start of the payload, because whole payloads would make the list
// as large as the queue.
type JobItem struct {
	JobHead
	PayloadSize  int               `json:"payload_size"`
	PayloadStart string            `json:"payload_start,omitempty" doc:"Its first 120 bytes as text for people, with escapes such as \\x1b, and … if there is more. Only with the role payload."`
	Meta         map[string]string `json:"meta,omitempty" doc:"Its metadata. Only with the role payload."`
	Errors       []Failure         `json:"errors"`
}

// JobItemOf returns a job for a list.
func JobItemOf(r queue.Record) JobItem {
	return JobItem{headOf(r), r.PayloadSize, PayloadStart(r), r.Meta.Map(), failuresOf(r.Errors)}
}

// Stored is the JSON result of enqueueing one job.
type Stored struct {
	ID      string `json:"id"`
	Existed bool   `json:"existed,omitempty"` // a job with this id existed, so nothing was stored
	KeyHeld
}

// Line is the JSON result for one job of a bulk enqueue from a file or an upload.
type Line struct {
	Line    int    `json:"line"`
	Element int    `json:"element,omitempty"` // the job's position in a JSON array
	ID      string `json:"id,omitempty"`
	Existed bool   `json:"existed,omitempty"` // a job with this id existed, so nothing was stored
	KeyHeld
	Error     string `json:"error,omitempty"`
	QueueFull bool   `json:"queue_full,omitempty"` // the error is that the queue is at its capacity

	StopsGroup bool `json:"stops_group,omitempty" doc:"The job is missing in its group. If the order is strict, send no later job of that group before this one."`

	Replayed bool        `json:"replayed,omitempty" doc:"The idempotency_key of the line belongs to the job with this id."`
	Differs  bool        `json:"differs,omitempty" doc:"That job has another payload, group or order. The new job is not stored."`
	Warning  string      `json:"warning,omitempty" doc:"With an idempotency_key: why the job will probably fail."`
	Status   int         `json:"status,omitempty" doc:"With an error, if the request has a line with an idempotency_key: the status of the problem."`
	Type     string      `json:"type,omitempty" doc:"The type of that problem."`
	State    queue.State `json:"state,omitempty" doc:"The present state of the job that has the id."`
}

// KeyHeld holds the JSON fields that say what an enqueue did when another job held its unique key.
type KeyHeld struct {
	Duplicate bool `json:"duplicate,omitempty"` // no new job was stored
	Replaced  bool `json:"replaced,omitempty"`  // the job with the key got the new content
	NotKept   bool `json:"not_kept,omitempty"`  // that job has started without await, so its result will not be kept
}

// KeyHeldOf says whether another job had the unique key.
func KeyHeldOf(r queue.Result) KeyHeld {
	return KeyHeld{r.Replaced || errors.Is(r.Err, queue.ErrDuplicate), r.Replaced, errors.Is(r.Err, queue.ErrNotKept)}
}

// Due is the JSON of a job with a new due time.
type Due struct {
	ID    string `json:"id"`
	Queue string `json:"queue"`
	DueAt Time   `json:"due_at"`

	Warning string `json:"warning,omitempty" doc:"The job waits for a signal, and a new due time does not end that wait."`
}

// DeadGroup is the JSON of a group of dead jobs.
type DeadGroup struct {
	Cause   string `json:"cause"`
	Queue   string `json:"queue"`
	Kind    string `json:"kind"`
	Error   string `json:"error"`
	Jobs    int64  `json:"jobs"`
	FirstAt Time   `json:"first_at"`
	LastAt  Time   `json:"last_at"`
}

// DeadGroupOf returns a group of dead jobs.
func DeadGroupOf(g queue.DeadGroup) DeadGroup {
	return DeadGroup{g.Cause, g.Queue, g.Kind, g.Error, g.Jobs, Time(g.First), Time(g.Last)}
}

// MaySeeOutput reports whether a caller that may read a job may also read its output. The output of a crontab entry
// often shows the command and its secrets, so it needs the role payload.
func MaySeeOutput(queue string, hasPayload bool) bool { return hasPayload || !cronqueue.Is(queue) }
