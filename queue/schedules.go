package queue

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/google/uuid"

	"github.com/kelpiehq/kelpie/internal/rules/cron"
	"github.com/kelpiehq/kelpie/internal/store"
)

// ErrNoSchedule means that no schedule has this name.
var ErrNoSchedule = errors.New("no such schedule")

// ScheduleInfo is a stored schedule and its state.
type ScheduleInfo struct {
	Schedule
	App, Revision string // of the nodes that declared it; "" after SetSchedule
	SyncedBy      string // the app that has set it over HTTP, at Revision; App is "" then
	Paused        bool
	Upcoming      []time.Time   // the next five ticks, in its zone; none while it is paused
	Overdue       time.Duration // age of the oldest missed tick that no sweeper has handled yet
	MissedTicks   int64         // ticks that were given up because of Schedule.Missed
	SkippedTicks  int64         // ticks that were skipped because of OverlapSkip
	Runs          []ScheduleRun // newest first
	Broken        string        // why it never fires

	// Stuck is true if OverlapSkip has skipped the last three ticks, and the last run has still
	// not ended.
	Stuck bool
	// Failed is the newest run that has ended, if it is dead or the third cancelled one in a row.
	// Otherwise it is zero.
	Failed ScheduleRun
}

const (
	badStreak  = 3             // skipped ticks or cancelled runs in a row
	judgedRuns = badStreak + 1 // the newest one may still run
)

// ScheduleRun is a job that a schedule has started.
//
// It has:
//
//	Tick  time.Time
//	JobID string
//	State State // "" if the job was deleted before its outcome was recorded
//	// Node and Duration are those of its last attempt, while the job is active or kept. Only
//	// Client.Schedule sets them.
//	Node     string
//	Duration time.Duration
type ScheduleRun = store.ScheduleRun

// SetSchedule creates a schedule, or replaces the one of that name. A paused schedule stays
// paused. Setting the same schedule again changes nothing, so the call is safe to repeat.
// With another Cron, Zone or queue, ticks count from now. A synced schedule keeps its app, whose
// next sync replaces or removes it.
//
// ErrWrongState: the schedule belongs to an app that has live nodes.
func (c *Client) SetSchedule(ctx context.Context, s Schedule) error {
	d, err := s.Definition()
	if err != nil {
		return err
	}
	return c.changeSchedule(ctx, "set", s.Name, func(r *store.ScheduleRecord, now int64) error {
		err := c.requireUndeclared(ctx, r.App)
		if app, revision := r.SyncedBy(); app != "" {
			r.DefineSynced(d, app, revision, now)
		} else {
			r.Define(d, "", "", now)
		}
		return err
	})
}

// RemoveSchedule deletes a schedule and its history. Its jobs stay. The errors are ErrNoSchedule,
// and ErrWrongState as for SetSchedule.
func (c *Client) RemoveSchedule(ctx context.Context, name string) error {
	return c.changeSchedule(ctx, "remove", name, func(r *store.ScheduleRecord, _ int64) error {
		if r.Name == "" {
			return ErrNoSchedule
		}
		err := c.requireUndeclared(ctx, r.App)
		*r = store.ScheduleRecord{}
		return err
	})
}

// PauseSchedule stops the ticks of a schedule until ResumeSchedule, also across deployments.
func (c *Client) PauseSchedule(ctx context.Context, name string) error {
	return c.pauseSchedule(ctx, "pause", name, true)
}

// ResumeSchedule undoes PauseSchedule. The ticks of the pause do not run, and do not count as
// missed.
func (c *Client) ResumeSchedule(ctx context.Context, name string) error {
	return c.pauseSchedule(ctx, "resume", name, false)
}

func (c *Client) pauseSchedule(ctx context.Context, op, name string, paused bool) error {
	return c.changeSchedule(ctx, op, name, func(r *store.ScheduleRecord, now int64) error {
		if r.Name == "" {
			return ErrNoSchedule
		}
		if r.Paused != paused {
			r.Paused, r.From = paused, now
		}
		return nil
	})
}

func (c *Client) changeSchedule(ctx context.Context, op, name string, change func(*store.ScheduleRecord, int64) error) error {
	if err := CheckName("schedule", name); err != nil {
		return err
	}
	if err := c.store.CheckFormat(ctx); err != nil {
		return err
	}
	return store.WrapError(op+" schedule "+name, c.store.ChangeSchedule(ctx, name, change))
}

// requireUndeclared returns an error if the app has a live node: the sweeper would undo a change.
func (c *Client) requireUndeclared(ctx context.Context, app string) error {
	if app == "" {
		return nil
	}
	nodes, err := c.Nodes(ctx)
	for _, n := range nodes {
		if n.App == app {
			return stateError(fmt.Sprintf("it belongs to app %s, which runs on node %s; change it there, or pause it", app, n.Name))
		}
	}
	return err
}

// stateError is an ErrWrongState with its own text.
type stateError string

func (e stateError) Error() string { return string(e) }
func (stateError) Unwrap() error   { return ErrWrongState }

// RunSchedule starts the job of a schedule now, also if it is paused, and returns the id of the
// job. The ticks do not change. The overlap policy applies: with OverlapSkip the error is
// ErrWrongState until the previous job has ended.
func (c *Client) RunSchedule(ctx context.Context, name string) (id string, err error) {
	return c.RunScheduleKeyed(ctx, name, nil)
}

// RunScheduleKeyed is RunSchedule under an idempotency key, unless k is nil. A repeat gets
// ErrExists. It is for Kelpie's own packages and may change with any release.
func (c *Client) RunScheduleKeyed(ctx context.Context, name string, k *store.Keyed) (id string, err error) {
	r, err := c.scheduleRecord(ctx, name)
	if k != nil {
		r.Header = strings.Replace(r.Header, "\n", "\n c k"+k.Digest, 1)
	}
	if err == nil {
		id, err = c.runSchedule(ctx, r.ScheduleDefinition, k, false)
	}
	return id, store.WrapError("run schedule "+name, err)
}

// runSchedule fires a manual run. anyway ignores the last one.
func (c *Client) runSchedule(ctx context.Context, d store.ScheduleDefinition, k *store.Keyed, anyway bool) (string, error) {
	if err := scheduleOf(d).Check(); err != nil {
		return "", err
	}
	if err := c.store.Register(ctx, d.Queue); err != nil {
		return "", err
	}
	id := uuid.Must(uuid.NewV7()).String() // crypto/rand never fails
	if k != nil {
		id = k.ID
	}
	results, err := c.store.Fire(ctx, d.Queue, store.ManualRun, []store.Tick{{ScheduleDefinition: d, JobID: id, Anyway: anyway}})
	if err != nil {
		return id, err
	}
	switch r := results[0]; r.Outcome {
	case store.TickStale: // the id exists
		if k != nil {
			return id, ErrExists
		}
	case store.TickSkipped:
		return "", stateError(fmt.Sprintf("its job %s has not ended, and its overlap policy is skip", r.LastJob))
	case store.TickBlocked:
		if _, err := c.cancel(ctx, d.Queue, "", []string{r.LastJob}); err != nil {
			return "", err
		}
		return c.runSchedule(ctx, d, k, true)
	}
	return id, nil
}

func (c *Client) scheduleRecord(ctx context.Context, name string) (store.ScheduleRecord, error) {
	if err := CheckName("schedule", name); err != nil {
		return store.ScheduleRecord{}, err
	}
	r, err := c.store.Schedule(ctx, name)
	if err == nil && r.Name == "" {
		err = ErrNoSchedule
	}
	return r, err
}

// Schedule returns one schedule with its last 20 runs, or ErrNoSchedule.
func (c *Client) Schedule(ctx context.Context, name string) (ScheduleInfo, error) {
	r, err := c.scheduleRecord(ctx, name)
	var infos []ScheduleInfo
	if err == nil {
		infos, err = c.describeSchedules(ctx, []store.ScheduleRecord{r}, 20)
	}
	if err == nil {
		err = c.readAttempts(ctx, r.Queue, infos[0].Runs)
	}
	if err != nil {
		return ScheduleInfo{}, store.WrapError("read schedule "+name, err)
	}
	return infos[0], nil
}

// Schedules returns all schedules, sorted by name. Each has only its last run. While a master of a
// cluster is away, it returns an error that names the queues there, together with the schedules
// of the other queues.
func (c *Client) Schedules(ctx context.Context) ([]ScheduleInfo, error) {
	all, err := c.store.Schedules(ctx)
	if err != nil {
		return nil, err
	}
	records := slices.SortedFunc(maps.Values(all), func(a, b store.ScheduleRecord) int { return cmp.Compare(a.Name, b.Name) })
	infos, err := c.describeSchedules(ctx, records, 1)
	return infos, store.WrapError("read schedules", err)
}

func (c *Client) describeSchedules(ctx context.Context, records []store.ScheduleRecord, runs int) ([]ScheduleInfo, error) {
	now, err := c.store.Now(ctx)
	if err != nil {
		return nil, err
	}
	var away store.AwayError
	infos, byQueue := make([]ScheduleInfo, len(records)), map[string][]*ScheduleRun{}
	for i, f := range c.store.ReadFired(ctx, records, max(runs, judgedRuns)) {
		if f.Err != nil && !c.store.SkipAway(&away, records[i].Queue, f.Err) {
			return nil, f.Err
		}
		infos[i] = scheduleInfo(records[i], f, now)
		for j, run := range f.Runs {
			if j < runs || run.State == "" {
				byQueue[records[i].Queue] = append(byQueue[records[i].Queue], &f.Runs[j])
			}
		}
	}
	for queue, all := range byQueue {
		for some := range slices.Chunk(all, chunkItems) {
			if err := c.readStates(ctx, queue, some); err != nil && !c.store.SkipAway(&away, queue, err) {
				return nil, err
			}
		}
	}
	for i := range infos {
		s := &infos[i]
		s.Stuck, s.Failed = s.Stuck && !hasEnded(s.Runs[0]), failedRun(s.Runs[:min(len(s.Runs), judgedRuns)])
		s.Runs = s.Runs[:min(len(s.Runs), runs)]
	}
	return slices.DeleteFunc(infos, func(s ScheduleInfo) bool { return slices.Contains(away.Queues, s.Job.Queue) }), away.OrNil()
}

func hasEnded(r ScheduleRun) bool {
	return r.State != Waiting && r.State != Delayed && r.State != Active
}

// failedRun returns ScheduleInfo.Failed.
func failedRun(runs []ScheduleRun) ScheduleRun {
	ended := slices.DeleteFunc(slices.Clone(runs), func(r ScheduleRun) bool { return !hasEnded(r) })
	if len(ended) > 0 && ended[0].State == Dead ||
		len(ended) >= badStreak && !slices.ContainsFunc(ended[:badStreak], func(r ScheduleRun) bool { return r.State != Cancelled }) {
		return ended[0]
	}
	return ScheduleRun{}
}

// readStates sets the state of each run whose job still exists.
func (c *Client) readStates(ctx context.Context, queue string, runs []*ScheduleRun) error {
	ids := make([]string, len(runs))
	for i, run := range runs {
		ids[i] = run.JobID
	}
	places, err := c.store.Places(ctx, queue, ids)
	for i, p := range places {
		runs[i].State = cmp.Or(p.State, runs[i].State)
	}
	return err
}

// readAttempts sets the node and the duration of each run whose job still exists.
func (c *Client) readAttempts(ctx context.Context, queue string, runs []ScheduleRun) error {
	ids, byID := make([]string, len(runs)), map[string]*ScheduleRun{}
	for i, run := range runs {
		ids[i], byID[run.JobID] = run.JobID, &runs[i]
	}
	places, err := c.store.Places(ctx, queue, ids)
	if err != nil {
		return err
	}
	byState := map[State][]match{}
	for i, p := range places {
		byState[p.State] = append(byState[p.State], match{id: ids[i], token: p.Token, score: p.Score})
	}
	now, err := c.store.NowOf(ctx, queue)
	for _, state := range []State{Active, Completed, Dead, Cancelled} {
		var found []match
		if err == nil {
			found, err = c.peek(ctx, queue, state, byState[state])
		}
		for _, m := range found {
			if run, job := byID[m.id], &m.record; job.Node() != "" {
				run.State, run.Node = state, job.Node()
				run.Duration = max(cmp.Or(job.FinishedAt, now).Sub(job.StartedAt()), 0).Truncate(time.Millisecond)
			}
		}
	}
	return err
}

func scheduleInfo(r store.ScheduleRecord, f store.Fired, now time.Time) ScheduleInfo {
	info := ScheduleInfo{
		Schedule: scheduleOf(r.ScheduleDefinition), App: r.App, Revision: r.Revision, Paused: r.Paused,
		MissedTicks: f.Missed, SkippedTicks: f.Skipped, Runs: f.Runs,
	}
	if app, revision := r.SyncedBy(); app != "" {
		info.SyncedBy, info.Revision = app, revision
	}
	e, err := cron.Parse(r.Cron, r.Zone, time.UnixMilli(r.Start))
	if err != nil {
		info.Broken = err.Error()
		return info
	}
	for i, run := range info.Runs {
		info.Runs[i].Tick = run.Tick.In(e.Zone())
	}
	if !r.Paused {
		handled := max(f.Last, r.From)
		info.Upcoming = e.Ticks(time.UnixMilli(max(handled, now.UnixMilli())), 5)
		if next := e.Next(time.UnixMilli(handled)); !next.IsZero() && now.Sub(next) > MissedAfter {
			info.Overdue = now.Sub(next)
		}
		if info.Overlap == OverlapSkip && f.Skipped >= badStreak && len(f.Runs) > 0 { // the caller checks that the run has not ended
			ticks := e.Ticks(time.UnixMilli(max(f.Runs[0].Tick.UnixMilli(), r.From)), badStreak)
			info.Stuck = len(ticks) == badStreak && ticks[badStreak-1].UnixMilli() <= f.Last
		}
	}
	return info
}
