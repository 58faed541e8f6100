package dashboard

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/kelpiehq/kelpie/internal/basics/access"
	"github.com/kelpiehq/kelpie/internal/features/queuecontrol"
	"github.com/kelpiehq/kelpie/internal/features/scheduler"
	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/ops/admin"
	"github.com/kelpiehq/kelpie/internal/ops/overview"
	"github.com/kelpiehq/kelpie/internal/ops/view"
	"github.com/kelpiehq/kelpie/internal/rules/cronqueue"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/nodestore"
	"github.com/kelpiehq/kelpie/queue"
)

// The page of one schedule shows its runs, and its gaps, which are the ticks that got no run. From there an
// operator repairs a bad night: she runs a failed tick again, or makes up for missed ticks. She can also pause,
// resume or remove the schedule. A crontab entry is stored as one schedule for each of its hosts, so the routes
// below /entries pause and resume all of these at once.

func scheduleRoutes() []route {
	return []route{
		{"GET /schedules", access.Read, schedulesPage},
		{"GET /schedules/{name}", access.Read, withSchedule(schedulePage)},
		{"POST /schedules/{name}/run", access.Retry, withSchedule(runSchedule)},
		{"POST /schedules/{name}/run-missed", access.Operate, withSchedule(runMissedTicks)},
		{"POST /schedules/{name}/pause", access.Operate, withSchedule(pauseSchedule)},
		{"POST /schedules/{name}/resume", access.Operate, withSchedule(resumeSchedule)},
		{"POST /schedules/{name}/remove", access.Operate, withSchedule(removeSchedule)},
		{"POST /entries/{name}/pause", access.Operate, pauseEntry},
		{"POST /entries/{name}/resume", access.Operate, resumeEntry},
	}
}

// withSchedule reads the schedule that the path names. A schedule in a queue that the caller may not use is
// reported as missing.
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

type scheduleView struct {
	queue.ScheduleInfo
	Payload    string
	View       view.Schedule
	History    []view.RunOrGap
	Printed    []string
	DeclaredBy string // a running node that declares the schedule, so that it cannot be removed
	GapsWait   error  // why its missed ticks cannot be run now
}

// RepeatOf returns the run that has repeated a dead run, or nil.
func (v scheduleView) RepeatOf(run *queue.ScheduleRun) *queue.ScheduleRun {
	return repeatOfDead(v.Runs, run)
}

// MissedURL returns the address that runs the ticks of a gap.
func (v scheduleView) MissedURL(gap *queue.ScheduleGap) string { return missedURL(v.Name, *gap) }

func schedulePage(r *request, s queue.ScheduleInfo) error {
	return r.render("schedule", s.Name, scheduleView{
		ScheduleInfo: s, Payload: string(firstOf(s.Job.Payload, 16<<10)), View: view.ScheduleOf(s, ""), History: view.RunsAndGaps(s.Runs, s.Gaps),
		Printed: r.lastLinesOfFailure(s), DeclaredBy: r.declaringNode(s), GapsWait: scheduler.CheckCatchUp(&s, r.snapshot().Served.Live),
	})
}

// declaringNode returns the name of a running node that declares a schedule, or "".
func (r *request) declaringNode(s queue.ScheduleInfo) string {
	if s.App == "" {
		return ""
	}
	nodes := where(r.snapshot().Served.Live, func(n nodestore.NodeInfo) bool { return n.App == s.App })
	name, _ := overview.Cached(r.ctx, r.monitor, "declarer "+s.Name, func(ctx context.Context, c *queue.Client) (string, error) {
		var sets scheduler.Checker
		err := sets.Load(ctx, store.Of(c), nodes, nil)
		if at := slices.IndexFunc(nodes, func(n nodestore.NodeInfo) bool { return sets.Declares(n, s.Name) }); at >= 0 {
			return nodes[at].Name, nil
		}
		return "", err
	}) // after an error the page offers Remove, which checks again
	return name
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

// retryOverlaps reports whether a retry can break the overlap policy of a schedule. It cannot if the schedule's
// jobs are ordered, because the retried job then waits for the other jobs of its group.
func retryOverlaps(s queue.ScheduleInfo) bool {
	return s.Overlap != queue.OverlapAllow && s.Job.Order == ""
}

// runSchedule starts a run now, or for the past tick (ms) in the form's field "tick".
func runSchedule(r *request, s queue.ScheduleInfo) error {
	q := question{Title: "Run " + s.Name + " now?", Text: "This enqueues one job of kind " + s.Job.Kind + " in " + s.Job.Queue + ". The next runs stay as planned.", Button: "Run now"}
	var tick time.Time
	if text := r.value("tick"); text != "" {
		tick = time.UnixMilli(jobdata.ParseInt(text))
		q.Title, q.Button = "Run "+s.Name+" again?", "Run again"
		q.Text += " The job is due at " + r.zone.dated(tick) + ", as the first one was."
		if at := slices.IndexFunc(s.Runs, func(run queue.ScheduleRun) bool { return run.Tick.Equal(tick) }); at >= 0 && s.Runs[at].State != queue.Dead {
			q.Text += " The newest run of this tick is " + runOutcome(s.Runs[at]) + "."
		}
	} else if queuecontrol.Private.Watch(&s).Missed.Ticks > 0 {
		q.Text += " The job is due now, so it makes up for no missed tick."
	}
	if !admin.IsNowOrListed(s, tick) {
		if err := r.need(access.Operate); err != nil {
			return err
		}
	}
	if !r.confirmed() {
		return r.ask(q)
	}
	id, err := r.operator().RunSchedule(r.ctx, s.Schedule, tick, r.idempotencyKey(r.value("tick")))
	if errors.Is(err, queue.ErrExists) { // the form was sent before, and the answer of Redis was lost
		return r.done(jobURL(s.Job.Queue, id), "Ran schedule %s.", s.Name)
	}
	return r.finishAction(err, jobURL(s.Job.Queue, id))
}

// missedURL returns the address of the action that runs the ticks of a gap.
func missedURL(name string, gap queue.ScheduleGap) string {
	return link("/schedules/"+name+"/run-missed", "first", gap.First.UnixMilli(), "last", gap.Last.UnixMilli())
}

// runMissedTicks runs the missed ticks between the form's fields "first" and "last" (ms). The range keeps the
// action to the ticks that the page has shown.
func runMissedTicks(r *request, s queue.ScheduleInfo) error {
	within := scheduler.TickRange{First: time.UnixMilli(jobdata.ParseInt(r.value("first"))), Last: time.UnixMilli(jobdata.ParseInt(r.value("last")))}
	if r.value("only_last") != "" {
		within.First = within.Last
	}
	act, page := r.operator().RunMissedTicks, "/schedules/"+s.Name
	if !r.confirmed() {
		act = func(ctx context.Context, name string, within scheduler.TickRange) (scheduler.CatchUp, error) {
			return scheduler.PlanMissed(ctx, r.client, name, within)
		}
	}
	c, err := act(r.ctx, s.Name, within)
	switch ticks := plural(len(c.Runs), "missed tick"); {
	case err != nil:
		return err
	case len(c.Runs) == 0:
		return r.warn(page, "No job was started, because these ticks of %s are no longer missed. Look at its last runs.", s.Name)
	case !r.confirmed():
		return r.ask(r.missedQuestion(s, c, within.Last))
	case c.Left > 0:
		return r.warn(page, "Enqueued the jobs for %s of %s, and left %s. Run the rest when these jobs have ended.", ticks, s.Name, number(c.Left))
	default:
		return r.done(page, "Enqueued %s for %s of %s.", plural(len(c.Runs), "job"), ticks, s.Name)
	}
}

func (r *request) missedQuestion(s queue.ScheduleInfo, c scheduler.CatchUp, latest time.Time) question {
	first, last := r.zone.dated(c.Runs[0].Tick), r.zone.dated(c.Runs[len(c.Runs)-1].Tick)
	q := question{Title: "Run " + plural(len(c.Runs), "missed tick") + " of " + s.Name + "?", Button: "Run"}
	if len(c.Runs) == 1 {
		q.Text = fmt.Sprintf("This enqueues one job of kind %s in %s, which is due at %s.", s.Job.Kind, s.Job.Queue, first)
		return q
	}
	q.Text = fmt.Sprintf("This enqueues a job of kind %s in %s for each missed tick from %s to %s. The jobs run one after another, the oldest tick first.", s.Job.Kind, s.Job.Queue, first, last)
	if c.Left > 0 {
		q.Text += " When they have ended, you can run the other " + number(c.Left) + "."
	}
	q.Boxes = []field{{Label: "Only the latest tick", Name: "only_last", After: "One job is due at " + r.zone.dated(latest) + ". The other ticks stay missed."}}
	return q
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

// pauseEntry pauses a crontab entry on all its hosts that the caller may use.
func pauseEntry(r *request) error {
	if !r.confirmed() {
		text := "It starts no jobs until somebody resumes it. A host that is cut off from the nodes keeps running it until that host is back."
		return r.ask(question{Title: fmt.Sprintf("Pause %.100s on all its hosts?", r.PathValue("name")), Text: text, Button: "Pause"})
	}
	return r.switchEntry(true, "Paused")
}

func resumeEntry(r *request) error { return r.switchEntry(false, "Resumed") }

func (r *request) switchEntry(paused bool, verb string) error {
	entry := r.PathValue("name")
	done, err := r.operator().SetEntryPaused(r.ctx, entry, paused, r.caller.MayUse)
	switch {
	case errors.Is(err, queue.ErrNoSchedule):
		return fail(http.StatusNotFound, "No host has the crontab entry %.100s.", entry)
	case err != nil && len(done) > 0:
		hosts := view.Map(done, func(s queue.Schedule) string { return cronqueue.Host(s.Job.Queue) })
		return r.warn(r.back(), "%s %s only on %s. %s", verb, entry, some(hosts), sentence(err.Error()))
	case err != nil:
		return err
	}
	return r.done(r.back(), "%s %s on %s.", verb, entry, plural(len(done), "host"))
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

// repeatOfDead returns the run among runs that has repeated a dead run. It returns nil for any other run.
func repeatOfDead(runs []queue.ScheduleRun, run *queue.ScheduleRun) *queue.ScheduleRun {
	if run.State != queue.Dead {
		return nil
	}
	job := &queue.Record{}
	job.ID = run.JobID
	if repeat, isRepeated := repeatOf(&queue.ScheduleInfo{Runs: runs}, job); isRepeated {
		return &repeat
	}
	return nil
}
