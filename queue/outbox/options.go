package outbox

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/internal/input"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

var errWaitReplicas = errors.New("a row cannot wait for replicas; set the replicas of the relay")

// options is the column of that name. It has the fields of a job file, so a new option of jobs needs
// no new column.
type options struct {
	PayloadBase64 []byte          `json:"payload_base64,omitempty"`
	ID            string          `json:"id,omitempty"`
	Delay         duration        `json:"delay,omitempty"`
	At            time.Time       `json:"at,omitzero"`
	Priority      *int            `json:"priority,omitempty"`
	MaxAttempts   int             `json:"max_attempts,omitempty"`
	Backoff       string          `json:"backoff,omitempty"`
	BackoffBase   duration        `json:"backoff_base,omitempty"`
	BackoffMax    duration        `json:"backoff_max,omitempty"`
	Timeout       duration        `json:"timeout,omitempty"`
	Retention     duration        `json:"retention,omitempty"`
	Await         bool            `json:"await,omitempty"`
	Expires       duration        `json:"expires,omitempty"`
	Group         string          `json:"group,omitempty"`
	Order         queue.Order     `json:"order,omitempty"`
	Unique        string          `json:"unique,omitempty"`
	UniqueFor     duration        `json:"unique_for,omitempty"`
	UniqueWhile   queue.State     `json:"unique_while,omitempty"`
	OnDuplicate   queue.Duplicate `json:"on_duplicate,omitempty"`
	Traceparent   string          `json:"traceparent,omitempty"`
}

// duration is written in whole milliseconds, as Redis stores it.
type duration time.Duration

func (d duration) MarshalText() ([]byte, error) {
	return []byte((time.Duration(store.Millis(time.Duration(d))) * time.Millisecond).String()), nil
}

func optionsOf(j queue.JobOptions) options {
	o := options{
		ID: j.ID, Delay: duration(max(j.Delay, 0)), At: j.At.UTC(), Priority: j.Priority, MaxAttempts: j.MaxAttempts,
		BackoffBase: duration(j.Backoff.Base), BackoffMax: duration(j.Backoff.Max),
		Timeout: duration(j.Timeout), Retention: duration(j.Retention), Await: j.Await, Expires: duration(j.Expires),
		Group: j.Group, Order: j.Order,
		Unique: j.Unique, UniqueFor: duration(j.UniqueFor), UniqueWhile: j.UniqueWhile, OnDuplicate: j.OnDuplicate,
	}
	for _, name := range store.GrowthNames {
		if j.Backoff.Growth != "" && strings.HasPrefix(name, string(j.Backoff.Growth)) {
			o.Backoff = name
		}
	}
	return o
}

// text returns the JSON, or "" if no option is set.
func (o options) text() (string, error) {
	b, err := json.Marshal(o)
	if len(b) <= len("{}") {
		return "", err
	}
	return string(b), err
}

// readOptions adds the column options to a request, and returns its traceparent.
func readOptions(text []byte, r *queue.Request) (traceparent string, err error) {
	text = bytes.TrimSpace(bytes.TrimPrefix(text, []byte("\ufeff")))
	switch {
	case len(text) == 0, string(text) == "null", string(text) == "[]": // PHP writes an empty object so
		return "", nil
	case text[0] != '{':
		return "", errors.New(`must be a JSON object such as {"delay":"90s"}`)
	case json.Valid(text): // input.Job explains broken JSON
		if text, traceparent, err = jobFields(text, r.Payload != nil); err != nil {
			return "", err
		}
	}
	if *r, err = input.Job(text, *r); err == nil && r.WaitReplicas != 0 {
		err = fmt.Errorf("wait_replicas: %w", errWaitReplicas)
	}
	return traceparent, err
}

// jobFields takes the traceparent out of an object, and refuses the fields that have a column.
func jobFields(object []byte, hasPayload bool) (rest []byte, traceparent string, err error) {
	var fields [][]byte
	for name, value := range input.Fields(object) {
		switch {
		case name == "kind", name == "queue", name == "payload":
			return nil, "", fmt.Errorf("%s belongs in the column %[1]s", name)
		case name == "payload_base64" && hasPayload && string(value) != "null":
			return nil, "", errors.New("payload_base64 and the column payload: give one of them")
		case name == "traceparent":
			_ = json.Unmarshal(value, &traceparent) // an invalid one is ignored, as in HTTP
		default:
			quoted, _ := json.Marshal(name)
			fields = append(fields, append(append(quoted, ':'), value...))
		}
	}
	return fmt.Appendf(nil, "{%s}", bytes.Join(fields, []byte(","))), traceparent, nil
}
