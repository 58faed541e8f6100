package view

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strings"

	"github.com/kelpiehq/kelpie/queue"
)

// A long job can save values and wait for signals, so that it can continue in a later attempt. An operator who
// looks at such a job needs to see these values, what the job is waiting for, and the command that sends the
// missing signal.

// Saved is what a job keeps between its attempts, by name.
type Saved struct {
	Values    map[string]json.RawMessage `json:"saved,omitempty" doc:"The values that it has saved, by name. Only with the role payload."`
	Signals   map[string]json.RawMessage `json:"signals,omitempty" doc:"Its signals, by name. null: the wait has timed out. Only with the role payload."`
	OpenWaits map[string]Time            `json:"open_waits,omitempty" doc:"The deadline of each wait that has no signal yet, by name."`
}

// SavedOf returns the saved values, signals and open waits of a job.
func SavedOf(r queue.Record) Saved {
	s := Saved{readable(r.Saved.Values), readable(r.Saved.Signals), map[string]Time{}}
	for name, deadline := range r.Saved.Waits {
		s.OpenWaits[name] = Time(deadline)
	}
	return s
}

// readable turns each value into valid JSON in UTF-8. Otherwise one damaged value would make the encoding of the
// whole job fail.
func readable(values map[string]json.RawMessage) map[string]json.RawMessage {
	out := make(map[string]json.RawMessage, len(values))
	for name, v := range values {
		if v = bytes.ToValidUTF8(v, []byte("\uFFFD")); !json.Valid(v) {
			v, _ = json.Marshal(string(v)) // cannot fail for a string
		}
		out[name] = v
	}
	return out
}

// SignalCommand returns the command that sends a signal to a job.
func SignalCommand(queue, id, name string) string {
	job := LastArgument(id)
	if strings.HasPrefix(name, "-") {
		job = "-- " + ShellQuote(id)
	}
	return strings.Join([]string{"kelpie jobs signal -q", queue, job, ShellQuote(name)}, " ")
}

// WaitWarning returns the warning for an operator who reschedules a job that waits for a signal: the new due time
// does not end that wait. For other jobs it returns "".
func WaitWarning(r queue.Record) string {
	if r.WaitsFor == "" {
		return ""
	}
	return fmt.Sprintf("Job %s waits for the signal %s. If it runs without that signal, it waits again until %s. To send the signal: %s",
		r.ID, r.WaitsFor, Time(r.Saved.Waits[r.WaitsFor]), SignalCommand(r.Queue, r.ID, r.WaitsFor))
}
