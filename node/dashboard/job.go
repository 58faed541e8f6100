package dashboard

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/ops/admin"
	"github.com/kelpiehq/kelpie/internal/ops/overview"
	"github.com/kelpiehq/kelpie/internal/ops/stuck"
	"github.com/kelpiehq/kelpie/internal/ops/view"
	"github.com/kelpiehq/kelpie/internal/rules/cronqueue"
	"github.com/kelpiehq/kelpie/internal/rules/errorcause"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/nodestore"
	"github.com/kelpiehq/kelpie/queue"
)

// The page of a job tells an operator what has happened to it, and what can be done next. It shows the payload, the
// result, the output and each failed attempt, says what the job waits for, and draws a timeline of its waits and
// attempts. The page updates itself, so it must also cope with a job that ends and is deleted while the user is
// reading it.

// maxError is the most bytes of HTML that one error may take on a page.
const maxError = 8 << 10

type jobView struct {
	jobRow
	Gone            bool
	MovedTo         string // where a job that is gone has moved to, if the caller may use that queue
	NeedsEdit       bool   // it cannot run as it is
	HasExpired      bool   // it is dead, and too old for a retry
	KeepsOutput     bool   // the answer leaves out the output, so that an open page keeps showing it
	Stopping        bool   // it is active, and was cancelled
	HeldBack        string
	Wait            stuck.Wait
	nodes           []nodestore.NodeInfo
	starts          map[int64]time.Time // the starts of the failed attempts, by their ends in ms
	retries         []bool              // for each failure, whether the job died of it and was retried
	Input, Output   content
	Written         string              // the text that the job has written as its output
	Of              *queue.ScheduleInfo // the schedule that started the job, if it still exists
	Repeat          *queue.ScheduleRun  // for a dead run of a schedule: a later run for the same tick
	Values, Signals content
	Timeline        []phase
	Start, End      time.Time // the two ends of the timeline
	Deadline        time.Time // when the current attempt times out
}

// jobOfPath returns the queue and the id in the path, without the space that pathPart adds to some ids.
func (r *request) jobOfPath() (name, id string) {
	return r.PathValue("queue"), strings.TrimSpace(r.PathValue("id"))
}

func jobPage(r *request) error {
	name, id := r.jobOfPath()
	v, err := overview.Cached(r.ctx, r.monitor, jobURL(name, id), func(ctx context.Context, c *queue.Client) (jobView, error) {
		j, err := c.Job(ctx, name, id)
		v := jobView{Input: contentOf(j.Payload), Output: contentOf(j.Result)}
		saved := view.SavedOf(j)
		v.Values, v.Signals = contentOf(jsonObject(saved.Values)), contentOf(jsonObject(saved.Signals))
		j.Saved.Values, j.Saved.Signals = nil, nil
		j.Payload, j.Result, j.Log = nil, nil, view.Map(j.Log, func(line string) string { return excerpt(line, 2<<10) })
		for i := range j.Errors {
			j.Errors[i].Error = excerpt(j.Errors[i].Error, maxError)
		}
		v.Record = j
		if err == nil {
			var why stuck.Answer
			why, err = stuck.OfJob(ctx, c, j)
			v.Wait, v.HeldBack = why.Wait, why.HeldBack
		}
		if err == nil {
			v.Stopping, err = view.IsStopping(ctx, store.Of(c), j)
		}
		if err == nil {
			v.readPast(ctx, c)
		}
		if err == nil && j.State != queue.Active {
			v.Written, _ = readOutput(ctx, c, name, id) // the job may have gone meanwhile
		}
		return v, err
	})
	status := http.StatusOK
	switch {
	case errors.Is(err, queue.ErrNoJob):
		v.Queue, v.ID, v.Gone = name, id, true
		if moved, err := admin.ReadJob(r.ctx, r.client, name, id); err == nil && moved.Queue != name {
			v.MovedTo = moved.Queue
		}
		if !r.hasNotice() && !r.isRefresh() { // otherwise the user saw it end
			status = http.StatusNotFound
		}
	case err != nil:
		return err
	default:
		if v.Record.State == queue.Active { // the cache would let the text lag by seconds
			v.Written, _ = readOutput(r.ctx, r.client, name, id)
		}
		v.Of = scheduleOf(r.snapshot(), &v.Record)
		v.nodes = r.snapshot().Served.Live
		v.NeedsEdit = needsEdit(r.snapshot(), &v.Record)
		now := r.redisTime().Add(r.snapshot().Ahead(v.Record.Queue))
		v.HasExpired = isTooOldToRetry(v.Record, now)
		v.jobRow, v.Deadline = r.jobRow(v.Record, v.Stopping, now), v.StartedAt().Add(v.Timeout)
		if v.Timeline = timeline(&v.Record, v.starts, v.retries, now); v.Timeline != nil {
			v.Start, v.End = v.EnqueuedAt, v.Timeline[len(v.Timeline)-1].End
		}
	}
	// Redis deletes the output of a job without a retention a minute after the job's end. The script leaves a part
	// of an open page as it is if the answer lacks that part, so the user can go on reading the output.
	isOver := v.Gone || v.State == queue.Completed || v.State == queue.Cancelled
	v.KeepsOutput = r.isRefresh() && isOver && v.Written == ""
	return r.renderStatus(status, "job", strings.TrimSpace(v.Kind+" "+id), &v)
}

// readPast adds what Redis stores about the job's past attempts outside its record. It ignores errors, which only
// make the page less exact.
func (v *jobView) readPast(ctx context.Context, c *queue.Client) {
	read := func(key string) string {
		return store.Of(c).Redis.HGet(ctx, store.Of(c).Keys.Of(v.Queue, key), v.ID).Val()
	}
	if len(v.Errors) > 0 {
		history := jobdata.ParseHistory(read("tries"))
		v.starts, v.retries = history.Starts(), history.Retries()
	}
	if v.LastNode != "" {
		last := jobdata.ParseLastAttemptNote(read("lines"))
		if last.IsPulled {
			v.Worker = cmp.Or(last.Worker, "a pull worker")
		}
		if v.State == queue.Dead {
			v.Progress = last.Progress
		}
	}
	if v.State == queue.Dead && v.Schedule != "" {
		schedule, _ := c.Schedule(ctx, v.Schedule) // the snapshot has only the last run; the schedule may be gone
		if run, found := repeatOf(&schedule, &v.Record); found {
			v.Repeat = &run
		}
	}
}

// isTooOldToRetry reports whether a dead job can no longer be retried. now is by the clock of the job's Redis.
func isTooOldToRetry(j queue.Record, now time.Time) bool {
	return j.State == queue.Dead && !j.ExpiresAt.IsZero() && j.ExpiresAt.Before(now)
}

// CanRetry reports whether the state and the expiry of the job allow a retry.
func (v *jobView) CanRetry() bool { return v.State == queue.Dead && !v.HasExpired }

// IsOfCrontab reports whether the job is a run of a crontab entry. Its host would refuse a copy.
func (v *jobView) IsOfCrontab() bool { return cronqueue.Is(v.Queue) }

func scheduleOf(s *overview.Snapshot, j *queue.Record) *queue.ScheduleInfo {
	if i := slices.IndexFunc(s.Schedules, func(s queue.ScheduleInfo) bool { return s.Name == j.Schedule && s.Job.Queue == j.Queue }); i >= 0 {
		return &s.Schedules[i]
	}
	return nil
}

// ShowsOutput reports whether a caller with or without the role payload may see the output.
func (v *jobView) ShowsOutput(hasPayload bool) bool { return view.MaySeeOutput(v.Queue, hasPayload) }

// RunsAgain reports whether the job is an ended run of a schedule. The page then offers "Run again", which starts a
// new run for the same tick.
func (v *jobView) RunsAgain() bool { return v.Of != nil && !v.FinishedAt.IsZero() }

// RetryOverlaps reports whether a retry could run beside another job of the same schedule, although the schedule's
// overlap policy forbids that.
func (v *jobView) RetryOverlaps() bool { return v.Of != nil && retryOverlaps(*v.Of) }

// needsEdit reports whether a job cannot run without an edit: no node handles its kind, or it has died of an
// invalid payload.
func needsEdit(s *overview.Snapshot, j *queue.Record) bool {
	if j.State == queue.Dead {
		return len(j.Errors) > 0 && view.IsBadPayload(j.Errors[0].Error) && j.Flow == ""
	}
	return obstacle(s, j) == noHandler && isEditable(j.State) && j.Flow == ""
}

// LogParts returns the log by attempts.
func (v *jobView) LogParts() []view.LogPart { return view.LogParts(v.Record) }

// ExplainsWait reports whether Wait is worth showing. It is not if the job only waits for its due time, which the
// status already shows.
func (v *jobView) ExplainsWait() bool {
	return v.Wait.Cause != "" && (v.Wait.Cause != stuck.Time || v.Wait.Stuck)
}

// IsEditable reports whether the state of the job allows an edit.
func (v *jobView) IsEditable() bool { return isEditable(v.State) }

// LastError returns the error that the page shows beside the payload, or nil.
func (v *jobView) LastError() *queue.Failure {
	if len(v.Errors) == 0 || v.State == queue.Completed {
		return nil
	}
	return &v.Errors[0]
}

// failureRow is a failed attempt in the list of a job.
type failureRow struct {
	queue.Failure
	Line   string // the most telling line of the error
	Folded bool   // the row can be unfolded to show the whole error

	IsSameAsAbove bool // the next attempt had the same error
	WasRetried    bool // the job has died of this error, and was retried
}

// Failures returns the rows for the failed attempts. A stack trace that occurs several times is shown only once on
// the page.
func (v *jobView) Failures() (rows []failureRow) {
	for i, f := range v.Errors {
		row := failureRow{Failure: f, Line: view.AfterReason(f.Reason, errorcause.Line(f.Error))}
		row.Folded = strings.Contains(strings.TrimSpace(f.Error), "\n") && (i > 0 || v.LastError() == nil)
		if slices.ContainsFunc(v.Errors[:i], func(later queue.Failure) bool { return later.Error == f.Error }) {
			row.Folded = false
		}
		row.WasRetried = wasRetried(v.retries, i)
		row.IsSameAsAbove = i > 0 && v.Errors[i-1].Error == f.Error && !row.WasRetried
		rows = append(rows, row)
	}
	return rows
}

// wasRetried reports whether a job was retried after its failure i. retries was read later than the job, so its
// length can differ from the number of failures.
func wasRetried(retries []bool, i int) bool { return i < len(retries) && retries[i] }

// Crashed says what a dead job has probably crashed, or "".
func (v *jobView) Crashed() string {
	if v.State != queue.Dead {
		return ""
	}
	return view.Crashed(v.Errors, v.nodes)
}

// SignalCommand returns the command that ends the wait of the job.
func (v *jobView) SignalCommand() string { return view.SignalCommand(v.Queue, v.ID, v.WaitsFor) }

// HasSaved reports whether a retry from the start would delete something.
func (v *jobView) HasSaved() bool { return v.Values.Size+v.Signals.Size+len(v.Saved.Waits) > 0 }

// download returns a handler that sends the exact bytes of a part of a job, such as its payload. They are sent as a
// file, so that a browser never interprets them.
func download(what string, bytesOf func(queue.Record) []byte) func(*request) error {
	return func(r *request) error {
		name, id := r.jobOfPath()
		j, err := r.client.Job(r.ctx, name, id)
		if err != nil {
			return err
		}
		if len(bytesOf(j)) == 0 {
			return fail(http.StatusNotFound, "Job %s has no %s.", id, strings.Replace(what, "saved", "saved values", 1))
		}
		r.w.Header().Set("Content-Disposition", "attachment; filename="+what)
		r.send(http.StatusOK, "application/octet-stream", bytesOf(j))
		return nil
	}
}

// phase is a part of a job's timeline.
type phase struct {
	Class, Label, Node string
	End                time.Time
	Length             time.Duration
	X, Width           float64 // percent
}

// shortWait is the shortest wait before a failed attempt that gets a phase of its own.
const shortWait = 50 * time.Millisecond

// HidesWaits reports whether the start of a past attempt is unknown, so that the timeline cannot show the wait
// before that attempt.
func (v *jobView) HidesWaits() bool {
	return len(v.starts) < len(v.Errors) || v.State == queue.Completed && v.LastNode == ""
}

// timeline divides the life of a job into phases. starts maps the end of each failed attempt, in ms, to its start.
// If a start is unknown, the phase of that attempt includes the wait before it.
func timeline(j *queue.Record, starts map[int64]time.Time, retries []bool, now time.Time) (all []phase) {
	if j.EnqueuedAt.IsZero() {
		return nil
	}
	last, waited := j.EnqueuedAt, "waited"
	add := func(class, label, node string, end time.Time) {
		length := max(end.Sub(last), 0)
		last = last.Add(length)
		all = append(all, phase{Class: class, Label: label, Node: node, End: last, Length: length})
	}
	first := now // a job that was rescheduled or cancelled did not wait for its due time
	for _, t := range append(view.Map(j.Errors, func(f queue.Failure) time.Time { return f.At }), j.StartedAt(), j.FinishedAt) {
		if !t.IsZero() && t.Before(first) {
			first = t
		}
	}
	if j.State != queue.Delayed && j.DueAt.After(last) && !j.DueAt.After(first) {
		add("wait", "delayed", "", j.DueAt)
	}
	for i, f := range slices.Backward(j.Errors) {
		class := "failed"
		if f.Reason == queue.ReasonStalled {
			class = "stalled"
		}
		if start := starts[f.At.UnixMilli()]; start.Sub(last) >= shortWait {
			add("wait", waited, "", start)
		}
		add(class, fmt.Sprint(f.Attempt, ": ", f.Reason), cmp.Or(f.Worker, f.Node), f.At)
		waited = "waited"
		if wasRetried(retries, i) {
			waited = "dead, retried"
		}
	}
	switch j.State {
	case queue.Waiting:
		if at := jobdata.ResumedAt(j.Saved, now); at.After(last) {
			add("wait", "ran or waited", "", at)
		}
		add("wait", "waiting", "", now)
	case queue.Delayed:
		add("wait", "delayed", "", j.DueAt)
	case queue.Active:
		add("wait", waited, "", j.StartedAt())
		add("active", fmt.Sprint(j.Attempts+1, ": active"), cmp.Or(j.Worker, j.Node()), now)
	case queue.Completed:
		if j.LastNode != "" {
			add("wait", waited, "", j.LastStart)
		}
		add("completed", fmt.Sprint(j.Attempts+1, ": completed"), cmp.Or(j.Worker, j.LastNode), j.FinishedAt)
	case queue.Cancelled:
		if view.CancelledWhileRunning(*j) {
			add("wait", waited, "", j.LastStart)
			add("stalled", fmt.Sprint(j.Attempts+1, ": cancelled"), cmp.Or(j.Worker, j.LastNode), j.FinishedAt)
		} else {
			add("wait", "cancelled", "", j.FinishedAt)
		}
	}
	layOutPhases(all)
	return all
}

// layOutPhases gives each phase a minimum width for its label, and divides the remaining width by duration. That
// way a long wait cannot hide a short attempt.
func layOutPhases(all []phase) {
	const gap = 0.3
	n, total, x := float64(len(all)), 0.0, 0.0
	least := min(11, 100/n)
	for _, p := range all {
		total += float64(p.Length) + 1
	}
	for i, p := range all {
		width := least + (100-n*least)*(float64(p.Length)+1)/total
		all[i].X, all[i].Width = x, width-gap
		x += width
	}
}
