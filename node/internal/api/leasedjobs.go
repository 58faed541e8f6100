package api

import (
	"bytes"
	"encoding/json"
	"fmt"
	"reflect"
	"strconv"
	"time"
	"unicode/utf8"

	"github.com/kelpiehq/kelpie/internal/features/pull"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/ops/view"
	"github.com/kelpiehq/kelpie/queue"
)

// A node encodes every job that it hands to a pull worker, so this JSON is on the hot path. With encoding/json,
// reflection over the fixed fields would be a tenth of the node's work for a job. So appendLeased writes those
// fields by hand, and uses encoding/json only for the fields that most jobs lack.

// leasedJob describes what appendLeased writes, for the OpenAPI schema. Add a new optional field to leasedExtras.
type leasedJob struct {
	ID          string        `json:"id"`
	Queue       string        `json:"queue"`
	Kind        string        `json:"kind"`
	Attempt     int           `json:"attempt"`
	MaxAttempts int           `json:"max_attempts"`
	Options     leasedOptions `json:"options" doc:"The timeout and the backoff of the job, unless they are the default."`
	DueAt       time.Time     `json:"due_at" doc:"The first due time, such as the tick of a schedule."`
	Deadline    time.Time     `json:"deadline" doc:"The timeout of an attempt that starts at once. The node waits 2 s longer for the result. Heartbeats do not extend it."`
	Lease       string        `json:"lease" doc:"Names this attempt at any node."`
	Fence       int64         `json:"fence" doc:"Rises with each attempt. Use it to protect side effects."`
	leasedExtras
}

// leasedExtras holds the fields that most jobs lack, and the payload.
type leasedExtras struct {
	Suspect       bool              `json:"suspect,omitempty" doc:"The job has seen two crashes. If the worker goes silent again, it counts as the cause."`
	Awaited       bool              `json:"awaited,omitempty" doc:"A caller waits for the result, so send it with the completion."`
	ExpiresIn     string            `json:"expires_in,omitempty" doc:"The time until the job expires, such as 2500ms. A worker that holds the job back must start it before then."`
	Traceparent   string            `json:"traceparent,omitempty" doc:"W3C trace context: the parent for the spans of the worker."`
	Schedule      string            `json:"schedule,omitempty" doc:"The schedule that has started the job. No enqueue can set it."`
	Again         bool              `json:"again,omitempty" doc:"Only for the line of a crontab: a person has retried the job, or has asked for a past tick."`
	Meta          map[string]string `json:"meta,omitempty" doc:"The metadata of the job."`
	Payload       json.RawMessage   `json:"payload,omitempty" doc:"The payload, if it is JSON."`
	PayloadBase64 []byte            `json:"payload_base64,omitzero" doc:"The payload, if it is not JSON or has white space around it."`
	view.Grouping
	leasedStep
}

// leasedOptions holds the job's timeout and backoff. Durations are in milliseconds, such as "1500ms".
type leasedOptions struct {
	Timeout string `json:"timeout,omitempty" doc:"Of one attempt. Default 30m."`
	view.Backoff
}

func optionsOf(c *jobrun.Claim) (o leasedOptions) {
	ms := func(d time.Duration) string { return fmt.Sprint(d.Milliseconds(), "ms") }
	if c.Timeout != queue.DefaultTimeout {
		o.Timeout = ms(c.Timeout)
	}
	if b := c.Backoff(); b != (queue.Backoff{}) {
		o.Backoff = view.Backoff{Growth: view.BackoffOf(b).Growth, Base: ms(b.Base), Max: ms(b.Max)}
	}
	return o
}

// appendLeased appends the JSON of a leased job. It copies a JSON payload byte for byte, while an encoder would
// remove its white space.
func appendLeased(out []byte, c *jobrun.Claim, now time.Time) []byte {
	out = appendString(append(out, `{"id":`...), c.ID)
	out = appendString(append(out, `,"queue":`...), c.Queue)
	out = appendString(append(out, `,"kind":`...), c.Kind)
	out = strconv.AppendInt(append(out, `,"attempt":`...), int64(c.Attempt), 10)
	out = strconv.AppendInt(append(out, `,"max_attempts":`...), int64(c.MaxAttempts), 10)
	out = append(out, `,"options":{`...)
	if options := optionsOf(c); options != (leasedOptions{}) {
		out = appendFields(out, options)
	}
	out = c.DueAt.AppendFormat(append(out, `},"due_at":"`...), time.RFC3339Nano)
	out = now.Add(c.Timeout).UTC().Truncate(time.Millisecond).AppendFormat(append(out, `","deadline":"`...), time.RFC3339Nano)
	out = pull.LeaseOf(c).AppendTo(append(out, `","lease":"`...))
	out = strconv.AppendInt(append(out, `","fence":`...), c.Fence, 10)

	extras := extrasOf(c)
	isJSON := utf8.Valid(c.Payload) && json.Valid(c.Payload)
	if !isJSON || len(bytes.TrimSpace(c.Payload)) < len(c.Payload) {
		extras.PayloadBase64 = append([]byte{}, c.Payload...)
	}
	if !reflect.ValueOf(&extras).Elem().IsZero() {
		out = appendFields(append(out, ','), extras)
	}
	if isJSON {
		out = append(append(out, `,"payload":`...), c.Payload...)
	}
	return append(out, '}')
}

// extrasOf returns the optional fields of a leased job, without the payload.
func extrasOf(c *jobrun.Claim) leasedExtras {
	mark := jobrun.MarkOf(c)
	extras := leasedExtras{
		Suspect: c.IsSuspect(), Traceparent: c.Traceparent(), Schedule: jobrun.ScheduleOf(c), Again: jobrun.IsAgain(c),
		Awaited:    jobrun.IsAwaited(c),
		Grouping:   view.Grouping{Group: c.Group, Order: c.Order},
		leasedStep: leasedStep{Flow: mark.Flow, Step: mark.Step, Inputs: mark.Inputs},
	}
	if meta := c.Meta.Map(); len(meta) > 0 { // an empty map would make extras non-zero without adding a field
		extras.Meta = meta
	}
	if left, expires := jobrun.ExpiresIn(c); expires {
		extras.ExpiresIn = fmt.Sprint(left.Milliseconds(), "ms")
	}
	if len(mark.AddsTo) > 0 {
		extras.AddsTo = mark.AddsTo
	}
	return extras
}

// appendFields appends the JSON of a struct without its braces.
func appendFields(out []byte, v any) []byte {
	text, _ := json.Marshal(v) // plain fields
	return append(out, text[1:len(text)-1]...)
}

func appendString(out []byte, s string) []byte {
	for i := range len(s) {
		if c := s[i]; c < ' ' || c > '~' || c == '"' || c == '\\' || c == '<' || c == '>' || c == '&' {
			text, _ := json.Marshal(s) // cannot fail for a string
			return append(out, text...)
		}
	}
	return append(append(append(out, '"'), s...), '"')
}
