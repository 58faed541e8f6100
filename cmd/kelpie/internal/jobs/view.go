package jobs

import (
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/ops/stuck"
	"github.com/kelpiehq/kelpie/internal/ops/view"
	"github.com/kelpiehq/kelpie/internal/rules/errorcause"
	"github.com/kelpiehq/kelpie/queue"
)

// This file formats jobs for the terminal: as a table row for "kelpie jobs list", and with one field on each line
// for "kelpie jobs show". Payloads, errors and logs come from applications, so they can be huge or contain control
// characters. They are therefore made printable, and payloads and errors are shortened. But "show" prints the
// newest error in full, because an operator needs its stack trace.

func jobJSON(r queue.Record, why stuck.Answer) (json.RawMessage, error) {
	return stuck.JobView(r, why).JSON(cli.EncodeJSON)
}

var jobColumns = []string{"ID", "QUEUE", "KIND", "STATE", "PRIO", "ATTEMPTS", "WHEN", "SIZE", "LAST ERROR", "PAYLOAD"}

// activeColumns are the columns of a list that may include active jobs.
var activeColumns = slices.Insert(slices.Clone(jobColumns), 4, "NODE", "RUNNING")

func activeRow(r queue.Record, now time.Time) []string {
	running := ""
	if r.State == queue.Active {
		running = cli.FormatDuration(max(now.Sub(r.StartedAt()), 0))
	}
	return slices.Insert(jobRow(r), 4, withWorker(r.Node(), r.Worker), running)
}

// withWorker adds the name of a pull worker in brackets, if there is one.
func withWorker(text, worker string) string {
	if worker == "" {
		return text
	}
	return text + "[" + cli.Shorten(worker, 40) + "]"
}

func jobRow(r queue.Record) []string {
	last := ""
	if len(r.Errors) > 0 {
		f := r.Errors[0]
		last = withWorker(f.Reason, f.Worker) + cli.Shorten(": "+view.AfterReason(f.Reason, errorcause.Line(f.Error)), max(80-len(f.Reason), 40))
	}
	kind := r.Kind
	if r.Unique != "" {
		kind += "[" + cli.Shorten(r.Unique, 40) + "]"
	}
	state := string(r.State)
	if view.HasOnlyID(r) {
		state += "[" + strings.ReplaceAll(view.NotKept, " ", "-") + "]"
	}
	if r.WaitsFor != "" {
		state += "[signal:" + cli.Shorten(r.WaitsFor, 40) + "]"
	}
	return []string{
		r.ID, r.Queue, kind, state, strconv.Itoa(r.Priority),
		attemptsCell(r), cli.JSONTime(whenOf(r)).String(), strconv.Itoa(r.PayloadSize), last, cli.Shorten(view.PayloadStart(r), 60),
	}
}

// attemptsCell returns the table cell for the used and the allowed attempts, such as "2/5" or "2/5, 1 crash".
func attemptsCell(r queue.Record) string {
	if view.HidesAttempts(r) {
		return fmt.Sprintf("?/%d", r.MaxAttempts)
	}
	cell := fmt.Sprintf("%d/%d", view.AttemptsUsed(r), r.MaxAttempts)
	if r.Stalls == 0 {
		return cell
	}
	return cell + ", " + cli.Plural(r.Stalls, "crash", "crashes")
}

func attemptsText(r queue.Record) string {
	if view.HidesAttempts(r) {
		return view.NotKept + "; the job may have been running when it was cancelled"
	}
	caused := max(r.Attempts-r.Failures, 0)
	text := fmt.Sprintf("%d of %d", view.AttemptsUsed(r), r.MaxAttempts)
	if r.Attempts > 0 {
		text += fmt.Sprintf(" (%s, %s)", cli.Plural(r.Failures, "failure", "failures"), cli.Plural(caused, "crash", "crashes"))
	}
	if view.CancelledWhileRunning(r) {
		text += "; the last one was cancelled while it ran"
	}
	if free := r.Stalls - caused; free > 0 {
		text += fmt.Sprintf("; crashes of its node that spent none: %d", free)
	}
	return text
}

// whenOf returns the time that a list shows: when the job ended, is due, or was enqueued.
func whenOf(r queue.Record) time.Time {
	switch {
	case !r.FinishedAt.IsZero():
		return r.FinishedAt
	case r.State == queue.Delayed:
		return r.DueAt
	}
	return r.EnqueuedAt
}

// jobText prints one job for "kelpie jobs show". The lines are named like the fields of the JSON. Most lines that
// do not apply to the job are left out.
func jobText(w io.Writer, r queue.Record, held string, isStopping bool, wait stuck.Wait) {
	line := func(name, value string) { fmt.Fprintf(w, "%-13s%s\n", name, cli.OneLine(value)) }
	some := func(name, value string) {
		if value != "" {
			line(name, value)
		}
	}
	line("id", r.ID)
	line("kind", r.Kind)
	line("queue", r.Queue)
	some("schedule", r.Schedule)
	some("flow", r.Flow)
	some("step", r.Step)
	some("group", r.Group)
	some("order", string(r.Order))
	some("unique", r.Unique)
	line("state", stateText(r, isStopping))
	some("waits for", wait.For)
	some("held back", held)
	some("since", SinceText(wait))
	some("advice", wait.Advice)
	line("attempts", attemptsText(r))
	some("backoff", view.BackoffOf(r.Backoff).Text())
	line("priority", strconv.Itoa(r.Priority))
	line("timeout", r.Timeout.String())
	line("retention", r.Retention.String())
	line("enqueued at", cli.JSONTime(r.EnqueuedAt).String())
	line("due at", cli.JSONTime(r.DueAt).String())
	some("expires at", cli.JSONTime(r.ExpiresAt).String())
	some("node", r.Node())
	some("worker", r.Worker)
	some("session", r.Holder)
	if r.State == queue.Active {
		line("fence", strconv.FormatInt(r.Fence, 10))
	}
	some("started at", cli.JSONTime(r.StartedAt()).String())
	line("finished at", cli.JSONTime(r.FinishedAt).String())
	line("payload", payloadText(r))
	if p := r.Progress; p != nil {
		line("progress", strings.TrimSpace(fmt.Sprintf("%.4g%% %s", p.Percent, p.Text)))
	}
	some("result", strings.TrimSpace(cli.Preview(r.Result)))
	jobLists(r, line)
}

// jobLists prints the parts of a job that can take several lines, such as its log. Only the first line of a part
// shows the part's name.
func jobLists(r queue.Record, line func(name, value string)) {
	list := func(name string, values []string) {
		for _, value := range values {
			line(name, value)
			name = ""
		}
	}
	var pairs []string
	for _, key := range slices.Sorted(maps.Keys(r.Meta.Map())) {
		pairs = append(pairs, view.Visible(key+"="+r.Meta.Get(key)))
	}
	list("meta", pairs)
	list("saved", byName(r.Saved.Values, func(v json.RawMessage) string { return "= " + cli.Preview(v) }))
	list("signals", byName(r.Saved.Signals, func(v json.RawMessage) string {
		if string(v) == "null" {
			return "= null (the wait has timed out)"
		}
		return "= " + cli.Preview(v)
	}))
	list("open waits", byName(r.Saved.Waits, func(deadline time.Time) string { return "until " + cli.JSONTime(deadline).String() }))
	list("log", logLines(r))
	list("interrupted", cli.Map(r.Interruptions, func(f queue.Failure) string {
		return fmt.Sprintf("%s attempt %d on %s: %s", cli.JSONTime(f.At), f.Attempt, withWorker(f.Node, f.Worker), jobdata.CutError(f.Error, 500))
	}))
	list(fmt.Sprintf("errors (%d)", r.ErrorCount), errorLines(r.Errors))
}

// indent begins a line that continues the line above it.
const indent = "  "

// logLines returns the log, with a title for each attempt.
func logLines(r queue.Record) (lines []string) {
	for _, part := range view.LogParts(r) {
		lines = append(lines, strings.TrimSpace(cli.JSONTime(part.StartedAt).String()+" "+part.Title()))
		for _, line := range part.Lines {
			lines = append(lines, indent+line)
		}
	}
	return lines
}

// errorLines returns one summary line for each error, the newest first. If the newest error is longer than its
// summary, its full text follows on indented lines.
func errorLines(errors []queue.Failure) (lines []string) {
	for i, f := range errors {
		whole := strings.ReplaceAll(strings.TrimSpace(view.AfterReason(f.Reason, f.Error)), "\r\n", "\n")
		text := whole
		if i > 0 || strings.Contains(whole, "\n") {
			text = jobdata.CutError(view.AfterReason(f.Reason, errorcause.Line(f.Error)), 500)
		}
		lines = append(lines, fmt.Sprintf("%s attempt %d on %s, %s: %s", cli.JSONTime(f.At), f.Attempt, withWorker(f.Node, f.Worker), f.Reason, text))
		if i > 0 || text == whole {
			continue
		}
		for line := range strings.Lines(strings.TrimPrefix(whole, text+"\n")) {
			lines = append(lines, indent+strings.ReplaceAll(strings.TrimRight(line, "\r\n"), "\t", indent+indent))
		}
	}
	return lines
}

// byName returns a line for each entry, sorted by name.
func byName[T any](entries map[string]T, text func(T) string) []string {
	return cli.Map(slices.Sorted(maps.Keys(entries)), func(name string) string { return name + " " + text(entries[name]) })
}

// SinceText says since when a job has waited, and whether it is stuck. It returns "" for a job that does not wait.
func SinceText(w stuck.Wait) string {
	if w.Cause == "" {
		return ""
	}
	text := fmt.Sprintf("%s (%s ago)", cli.JSONTime(w.Since), cli.FormatDuration(w.Age))
	if w.Stuck {
		text += "; it is stuck"
	}
	return text
}

func stateText(r queue.Record, isStopping bool) string {
	if isStopping {
		return string(r.State) + "; " + view.Stopping
	}
	if view.HasOnlyID(r) {
		return string(r.State) + ", and " + view.NotKept + ": " + view.WhyNotKept
	}
	if r.Broken != "" {
		return string(r.State) + ", and its body cannot be read: " + r.Broken
	}
	return string(r.State)
}

func payloadText(r queue.Record) string {
	switch {
	case r.Forgotten:
		return "(gone: the job has ended)"
	case len(r.Payload) == 0:
		return "(empty)"
	}
	return cli.Preview(r.Payload)
}
