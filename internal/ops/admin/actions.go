package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/internal/features/flows"
	"github.com/kelpiehq/kelpie/internal/features/queuecontrol"
	"github.com/kelpiehq/kelpie/internal/features/scheduler"
	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/ops/limits"
	"github.com/kelpiehq/kelpie/internal/ops/view"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/nodestore"
	"github.com/kelpiehq/kelpie/lock"
	"github.com/kelpiehq/kelpie/queue"
)

// These are the operator's actions on queues, groups, nodes, schedules, flows and problems. Most of them make one
// call of the client and, if that call succeeds, write an entry in the audit log. The command line, the HTTP API
// and the dashboard all use them, so that the log records a change in the same way wherever it was made.

// PauseQueue pauses a queue. It also stores the operator's name in the queue, so that others can see who paused it.
func (o Operator) PauseQueue(ctx context.Context, q string) error {
	return o.finish(ctx, o.Client.Pause(o.named(ctx), q), store.AuditEntry{What: store.ActionPause, Queue: q})
}

func (o Operator) ResumeQueue(ctx context.Context, q string) error {
	return o.finish(ctx, o.Client.Resume(ctx, q), store.AuditEntry{What: store.ActionResume, Queue: q})
}

func (o Operator) RemoveQueue(ctx context.Context, q string) error {
	return o.finish(ctx, o.Client.RemoveQueue(ctx, q), store.AuditEntry{What: store.ActionRemoveQueue, Queue: q})
}

// CreateQueue creates a queue. If the queue exists already, it does nothing and writes no audit entry.
func (o Operator) CreateQueue(ctx context.Context, q string) error {
	if _, err := o.Client.Queue(ctx, q); !errors.Is(err, queue.ErrNoQueue) {
		return err
	}
	return o.finish(ctx, o.Client.CreateQueue(ctx, q), store.AuditEntry{What: store.ActionCreateQueue, Queue: q})
}

// LimitQueue stores the limits that are set in l. Either all of them are stored or none is.
func (o Operator) LimitQueue(ctx context.Context, q string, l queue.Limits) error {
	var parts []string
	for _, s := range store.Settings {
		if text := s.Text(l); text != "" {
			parts = append(parts, s.Label+" "+text)
		}
	}
	return o.finish(ctx, o.Client.SetLimits(ctx, q, l), store.AuditEntry{What: store.ActionLimit, Queue: q, Detail: strings.Join(parts, ", ")})
}

// ChangeLimits stores the limits l, after creating the queue if create is set. With reset, it then removes the
// operator's overrides of all settings that l leaves out, so that their declared values apply again.
func (o Operator) ChangeLimits(ctx context.Context, q string, l queue.Limits, create, reset bool) (err error) {
	if create {
		err = o.CreateQueue(ctx, q)
	}
	if err == nil && l != (queue.Limits{}) {
		err = o.LimitQueue(ctx, q, l)
	}
	if err == nil && reset {
		err = o.resetOthers(ctx, q, l)
	}
	return err
}

// ForgetLimits removes the limits that apps have declared for a queue, but only for apps without a live node.
func (o Operator) ForgetLimits(ctx context.Context, q string) error {
	names, err := limits.Forget(ctx, o.Client, q)
	if names == nil {
		return err
	}
	return o.finish(ctx, err, store.AuditEntry{What: store.ActionForgetLimits, Queue: q, Detail: strings.Join(names, ", ")})
}

// resetOthers removes the operator's overrides of the declared settings for which l gives no value.
func (o Operator) resetOthers(ctx context.Context, q string, l queue.Limits) error {
	info, err := o.Client.Queue(ctx, q)
	var names []string
	for _, d := range info.DeclaredLimits() {
		if s, _ := store.SettingNamed(d.Setting); d.Overridden() && s.Text(l) == "" {
			names = append(names, d.Setting)
		}
	}
	if names == nil {
		return err
	}
	entry := store.AuditEntry{What: store.ActionResetLimits, Queue: q, Detail: strings.Join(names, ", ")}
	return o.finish(ctx, o.Client.ResetLimits(ctx, q, names...), entry)
}

// limitDetail describes new limits, such as "active 5, rate 10/s".
func limitDetail(l queue.GroupLimit) string {
	var parts []string
	if l.Active != nil {
		parts = append(parts, fmt.Sprint("active ", *l.Active))
	}
	if l.Rate != nil {
		parts = append(parts, fmt.Sprint("rate ", *l.Rate))
	}
	if l.Weight != nil {
		parts = append(parts, fmt.Sprint("weight ", *l.Weight))
	}
	return strings.Join(parts, ", ")
}

func (o Operator) PauseGroup(ctx context.Context, q, group string) error {
	return o.finish(ctx, o.Client.Groups(q).Pause(ctx, group), store.AuditEntry{What: store.ActionPauseGroup, Queue: q, Target: group})
}

func (o Operator) ResumeGroup(ctx context.Context, q, group string) error {
	return o.finish(ctx, o.Client.Groups(q).Resume(ctx, group), store.AuditEntry{What: store.ActionResumeGroup, Queue: q, Target: group})
}

func (o Operator) ResetGroup(ctx context.Context, q, group string) error {
	return o.finish(ctx, o.Client.Groups(q).Reset(ctx, group), store.AuditEntry{What: store.ActionResetGroup, Queue: q, Target: group})
}

func (o Operator) LimitGroup(ctx context.Context, q, group string, l queue.GroupLimit) error {
	entry := store.AuditEntry{What: store.ActionLimitGroup, Queue: q, Target: group, Detail: limitDetail(l)}
	return o.finish(ctx, o.Client.Groups(q).Limit(ctx, group, l), entry)
}

func (o Operator) DrainNodes(ctx context.Context, nodes []nodestore.NodeInfo) error {
	return o.tellNodes(ctx, nodes, store.ActionDrain, nodestore.Of(o.Client).DrainNodes)
}

func (o Operator) ResumeNodes(ctx context.Context, nodes []nodestore.NodeInfo) error {
	return o.tellNodes(ctx, nodes, store.ActionResumeNode, nodestore.Of(o.Client).ResumeNodes)
}

// tellNodes calls tell with the sessions of the nodes. It writes one audit entry for each node name and not for
// each session, because a node that has just restarted is listed with two sessions.
func (o Operator) tellNodes(ctx context.Context, nodes []nodestore.NodeInfo, what string, tell func(context.Context, ...string) error) error {
	var sessions []string
	var entries []store.AuditEntry
	for _, n := range nodes {
		sessions = append(sessions, n.Session)
		if entry := (store.AuditEntry{What: what, Target: n.Name}); !slices.Contains(entries, entry) {
			entries = append(entries, entry)
		}
	}
	return o.finish(ctx, tell(ctx, sessions...), entries...)
}

// UnlockSweeper removes the sweeper's lock, which the caller has read as l. If the lock has changed since that
// read, it stays, and the error is lock.ErrChanged.
func (o Operator) UnlockSweeper(ctx context.Context, l view.Leader) error {
	s := store.Of(o.Client)
	return o.finish(ctx, lock.Remove(ctx, s.Redis, s.SweeperKey(), l.Found), store.AuditEntry{What: store.ActionUnlock, Target: l.Holder.Name})
}

func (o Operator) SetSchedule(ctx context.Context, s queue.Schedule) error {
	entry := store.AuditEntry{What: store.ActionSetSchedule, Queue: cmp.Or(s.Job.Queue, queue.DefaultQueue), Target: s.Name, Kind: s.Job.Kind, Detail: s.Cron}
	return o.finish(ctx, o.Client.SetSchedule(ctx, s), entry)
}

// SyncSchedules applies a sync of an app's schedules. It writes an audit entry for each schedule that the sync has
// added, changed or removed, and none for a dry run.
func (o Operator) SyncSchedules(ctx context.Context, s scheduler.Sync) (scheduler.Synced, error) {
	done, err := s.Apply(ctx, store.Of(o.Client))
	if s.DryRun {
		return done, err
	}
	o.IsRoutine = true
	var entries []store.AuditEntry
	by := "sync of app " + s.App + ", revision " + s.Revision
	for _, d := range slices.Concat(done.Added, done.Changed) {
		entries = append(entries, store.AuditEntry{What: store.ActionSetSchedule, Queue: d.Queue, Target: d.Name, Kind: d.JobHeader().Kind, Detail: d.Cron + "; " + by})
	}
	for _, d := range done.Removed {
		entries = append(entries, store.AuditEntry{What: store.ActionRemoveSchedule, Queue: d.Queue, Target: d.Name, Kind: d.JobHeader().Kind, Detail: by})
	}
	return done, o.finish(ctx, err, entries...)
}

func (o Operator) PauseSchedule(ctx context.Context, s queue.Schedule) error {
	return o.finish(ctx, o.Client.PauseSchedule(ctx, s.Name), scheduleEntry(store.ActionPauseSchedule, s))
}

func (o Operator) ResumeSchedule(ctx context.Context, s queue.Schedule) error {
	return o.finish(ctx, o.Client.ResumeSchedule(ctx, s.Name), scheduleEntry(store.ActionResumeSchedule, s))
}

func (o Operator) RemoveSchedule(ctx context.Context, s queue.Schedule) error {
	return o.finish(ctx, o.Client.RemoveSchedule(ctx, s.Name), scheduleEntry(store.ActionRemoveSchedule, s))
}

// RunSchedule starts the job of a schedule at once. If tick is not zero, the job runs for that past tick. k is an
// optional idempotency key.
func (o Operator) RunSchedule(ctx context.Context, s queue.Schedule, tick time.Time, k *jobdata.Keyed) (id string, err error) {
	id, err = queuecontrol.Private.RunSchedule(ctx, o.Client, s.Name, tick, k)
	entry := scheduleEntry(store.ActionRunSchedule, s)
	entry.Job = id
	if !tick.IsZero() {
		entry.Detail = "tick " + view.FormatTick(tick)
	}
	return id, o.finish(ctx, err, entry)
}

// IsNowOrListed reports whether tick is zero, which means now, or is the tick of a listed run of the schedule. A
// user who has only the role retry may start a run for these ticks and no others.
func IsNowOrListed(s queue.ScheduleInfo, tick time.Time) bool {
	return tick.IsZero() || slices.ContainsFunc(s.Runs, func(r queue.ScheduleRun) bool { return r.Tick.Unix() == tick.Unix() })
}

func scheduleEntry(what string, s queue.Schedule) store.AuditEntry {
	return store.AuditEntry{What: what, Queue: s.Job.Queue, Target: s.Name, Kind: s.Job.Kind}
}

func (o Operator) RetryFlow(ctx context.Context, f *flows.Flow) error {
	return o.finish(ctx, f.Retry(ctx), store.AuditEntry{What: store.ActionRetryFlow, Target: f.ID})
}

// SkipInFlow calls flows.Flow.Skip. It writes an audit entry if any job was skipped, even if the call has then
// failed.
func (o Operator) SkipInFlow(ctx context.Context, f *flows.Flow, step string, index *int) (int, error) {
	n, err := f.Skip(ctx, step, index)
	entry := store.AuditEntry{What: store.ActionSkipFlow, Target: f.ID, Count: n, Detail: "step " + step}
	if index != nil {
		entry.Detail += fmt.Sprint(", job ", *index)
	}
	if n > 0 {
		o.record(ctx, entry)
	}
	return n, err
}

func (o Operator) RetryOutdatedFlow(ctx context.Context, f *flows.Flow) error {
	return o.finish(ctx, f.RetryOutdated(ctx), store.AuditEntry{What: store.ActionRetryFlow, Target: f.ID, Detail: "with its outdated steps"})
}

func (o Operator) CancelFlow(ctx context.Context, f *flows.Flow) error {
	return o.finish(ctx, f.Cancel(ctx), store.AuditEntry{What: store.ActionCancelFlow, Target: f.ID})
}

func (o Operator) RemoveFlow(ctx context.Context, f *flows.Flow) error {
	return o.finish(ctx, f.Remove(ctx), store.AuditEntry{What: store.ActionRemoveFlow, Target: f.ID})
}

// Silence hides the problem with this key for the duration d. The other arguments are for the audit log: shown is d
// as the operator saw it, and q is the queue of the problem, or "".
func (o Operator) Silence(ctx context.Context, q, key string, d time.Duration, shown string) error {
	entry := store.AuditEntry{What: store.ActionSilence, Queue: q, Target: key, Detail: "for " + shown}
	return o.finish(ctx, store.Of(o.Client).Silence(o.named(ctx), key, d), entry)
}

// Unsilence shows a problem again, and reports whether it was silenced. Only then does it write an audit entry.
func (o Operator) Unsilence(ctx context.Context, q, key string) (wasSilenced bool, err error) {
	if wasSilenced, err = store.Of(o.Client).IsSilenced(ctx, key); err != nil {
		return false, err
	}
	if err = store.Of(o.Client).Silence(ctx, key, 0); !wasSilenced {
		return false, err
	}
	return true, o.finish(ctx, err, store.AuditEntry{What: store.ActionUnsilence, Queue: q, Target: key})
}
