package dashboard

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"time"

	"github.com/kelpiehq/kelpie/internal/basics/access"
	"github.com/kelpiehq/kelpie/internal/ops/admin"
	"github.com/kelpiehq/kelpie/internal/ops/overview"
	"github.com/kelpiehq/kelpie/internal/ops/view"
	"github.com/kelpiehq/kelpie/internal/rules/cronqueue"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

func scheduleRoutes() []route {
	return []route{
		{"GET /schedules", access.Read, schedulesPage},
		{"GET /schedules/{name}", access.Read, withSchedule(schedulePage)},
		{"POST /schedules/{name}/run", access.Retry, withSchedule(runSchedule)},
		{"POST /schedules/{name}/pause", access.Operate, withSchedule(pauseSchedule)},
		{"POST /schedules/{name}/resume", access.Operate, withSchedule(resumeSchedule)},
		{"POST /schedules/{name}/remove", access.Operate, withSchedule(removeSchedule)},
	}
}

// withSchedule reads the schedule of the path. One of a hidden queue does not exist.
func withSchedule(serve func(*request, queue.ScheduleInfo) error) func(*request) error {
	return func(r *request) (err error) {
		var s queue.ScheduleInfo
		name := r.PathValue("name")
		read := func(ctx context.Context, c *queue.Client) (queue.ScheduleInfo, error) { return c.Schedule(ctx, name) }
		if r.Method == http.MethodPost {
			s, err = read(r.ctx, r.client)
		} else {
			s, err = overview.Cached(r.ctx, r.monitor, "schedule "+name, read)
		}
		if errors.Is(err, queue.ErrNoSchedule) || err == nil && !r.caller.MayUse(s.Job.Queue) || err != nil && store.OnlyAway(err, r.caller.MayUse) == nil {
			return fail(http.StatusNotFound, "There is no schedule %.100s.", name)
		} else if err != nil {
			return err
		}
		return serve(r, s)
	}
}

func schedulePage(r *request, s queue.ScheduleInfo) error {
	return r.render("schedule", s.Name, struct {
		queue.ScheduleInfo
		Payload string
		View    view.Schedule
		History []view.RunOrGap
		Printed []string
	}{s, string(firstOf(s.Job.Payload, 16<<10)), view.ScheduleOf(s, ""), view.RunsAndGaps(s.Runs, s.Gaps), r.lastLinesOfFailure(s)})
}

// lastLinesOfFailure returns the end of what the failed run of a crontab entry has printed, if the caller may read it.
// The error of such a run has only its exit code, because the output can contain secrets.
func (r *request) lastLinesOfFailure(s queue.ScheduleInfo) []string {
	if s.Failed.State != queue.Dead || !cronqueue.Is(s.Job.Queue) || !view.MaySeeOutput(s.Job.Queue, r.caller.Has(access.Payload)) {
		return nil
	}
	lines, _ := overview.Cached(r.ctx, r.monitor, "last lines "+s.Job.Queue+" "+s.Failed.JobID, func(ctx context.Context, c *queue.Client) ([]string, error) {
		text, err := readOutput(ctx, c, s.Job.Queue, s.Failed.JobID)
		return view.LastLines(text), err
	}) // the page is useful without them
	return lines
}

// retryOverlaps reports whether a retry can break the overlap policy of a schedule. An order makes it wait.
func retryOverlaps(s queue.ScheduleInfo) bool {
	return s.Overlap != queue.OverlapAllow && s.Job.Order == ""
}

// runSchedule starts a run now, or for the past tick (ms) in the field tick.
func runSchedule(r *request, s queue.ScheduleInfo) error {
	q := question{Title: "Run " + s.Name + " now?", Text: "This enqueues one job of kind " + s.Job.Kind + " in " + s.Job.Queue + ". The next runs stay as planned.", Button: "Run now"}
	var tick time.Time
	if text := r.value("tick"); text != "" {
		tick = time.UnixMilli(store.ParseInt(text))
		q.Title, q.Button = "Run "+s.Name+" again?", "Run again"
		q.Text += " The job is due at " + view.FormatTick(tick.UTC()) + ", as the first one was."
	}
	if !admin.IsNowOrListed(s, tick) {
		if err := r.need(access.Operate); err != nil {
			return err
		}
	}
	if !r.confirmed() {
		return r.ask(q)
	}
	id, err := r.operator().RunSchedule(r.ctx, s.Schedule, tick, nil)
	return r.finishAction(err, jobURL(s.Job.Queue, id))
}

func pauseSchedule(r *request, s queue.ScheduleInfo) error {
	if !r.confirmed() {
		return r.ask(question{Title: "Pause " + s.Name + "?", Text: "It starts no jobs until somebody resumes it.", Button: "Pause"})
	}
	return r.finishAction(r.operator().PauseSchedule(r.ctx, s.Schedule), r.back())
}

func resumeSchedule(r *request, s queue.ScheduleInfo) error {
	return r.finishAction(r.operator().ResumeSchedule(r.ctx, s.Schedule), r.back())
}

func removeSchedule(r *request, s queue.ScheduleInfo) error {
	if !r.confirmed() {
		text := "This deletes the schedule and its list of runs. Its jobs stay."
		if s.SyncedBy != "" {
			text += " The next sync of app " + s.SyncedBy + " brings it back. To stop it, pause it or delete it from the code."
		}
		return r.ask(question{Title: "Remove " + s.Name + "?", Text: text, Button: "Remove", Harm: true})
	}
	return r.finishAction(r.operator().RemoveSchedule(r.ctx, s.Schedule), "/schedules")
}

// repeatOf returns the newest run that was started for the same tick as the job j, and after j. An operator who
// sees a dead run must learn of it, or she runs the tick once more.
//
// s should come from Client.Schedule, which lists 20 runs. A schedule of the snapshot has only its last run, so
// with such a schedule only a repeat of the latest tick is found. s may be nil.
func repeatOf(s *queue.ScheduleInfo, j *queue.Record) (queue.ScheduleRun, bool) {
	if s == nil {
		return queue.ScheduleRun{}, false
	}
	tick, newer := j.DueAt, s.Runs // a job that has left the list is older than all listed runs
	if at := slices.IndexFunc(s.Runs, func(run queue.ScheduleRun) bool { return run.JobID == j.ID }); at >= 0 {
		tick, newer = s.Runs[at].Tick, s.Runs[:at]
	}
	for _, run := range newer {
		if run.Tick.Equal(tick) && !run.StartedByHost { // a host only reports the first run
			return run, true
		}
	}
	return queue.ScheduleRun{}, false
}
