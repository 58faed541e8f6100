package view

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strings"

	"github.com/kelpiehq/kelpie/queue"
)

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

// readable makes each value valid JSON in UTF-8, so that a damaged one cannot hide its job.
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

// WaitWarning says that a new due time does not end the wait of a job. It is "" for a job that
// waits for no signal.
func WaitWarning(r queue.Record) string {
	if r.WaitsFor == "" {
		return ""
	}
	return fmt.Sprintf("Job %s waits for the signal %s. If it runs without that signal, it waits again until %s. To send the signal: %s",
		r.ID, r.WaitsFor, Time(r.Saved.Waits[r.WaitsFor]), SignalCommand(r.Queue, r.ID, r.WaitsFor))
}
