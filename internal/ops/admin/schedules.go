package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/kelpiehq/kelpie/internal/features/scheduler"
	"github.com/kelpiehq/kelpie/internal/ops/view"
	"github.com/kelpiehq/kelpie/internal/rules/cronqueue"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/schedulestore"
	"github.com/kelpiehq/kelpie/queue"
)

// Two actions on schedules consist of many changes: making up for the ticks that a schedule has missed, and pausing
// a crontab entry that runs on many hosts. Either can fail halfway, so both also return what they have done so far.
// The simple actions on schedules are in actions.go.

// RunMissedTicks starts jobs for the ticks that a schedule has missed, with scheduler.RunMissed. All these jobs
// share one entry in the audit log.
func (o Operator) RunMissedTicks(ctx context.Context, name string, within scheduler.TickRange) (scheduler.CatchUp, error) {
	done, err := scheduler.RunMissed(ctx, o.Client, name, within)
	if len(done.Runs) == 0 {
		return done, err
	}
	first, last := done.Runs[0], done.Runs[len(done.Runs)-1]
	entry := store.AuditEntry{What: store.ActionRunSchedule, Queue: done.Queue(), Target: name, Kind: done.Kind(), Job: first.JobID}
	entry.Detail = "missed tick " + view.FormatTick(first.Tick)
	if len(done.Runs) > 1 {
		entry.Detail = fmt.Sprintf("%d missed ticks from %s to %s", len(done.Runs), view.FormatTick(first.Tick), view.FormatTick(last.Tick))
	}
	return done, o.finish(ctx, err, entry)
}

// SetEntryPaused pauses or resumes a crontab entry on each host whose queue mayUse allows. For the entry backup,
// these are the schedules backup.db1, backup.db2 and so on. It is safe to repeat.
//
// It returns the schedules that now have the wanted state, by name, also with an error. It stops at the first
// error, because all schedules are stored in one key, so the other hosts would only wait for the same error. The
// error is queue.ErrNoSchedule if no such host has the entry.
func (o Operator) SetEntryPaused(ctx context.Context, entry string, paused bool, mayUse func(queue string) bool) (done []queue.Schedule, _ error) {
	all, err := schedulestore.Of(o.Client).Schedules(ctx)
	if err != nil {
		return nil, err
	}
	var hosts []schedulestore.ScheduleRecord
	for _, r := range all {
		if cronqueue.Host(r.Queue) != "" && r.JobHeader().Kind == entry && mayUse(r.Queue) {
			hosts = append(hosts, r)
		}
	}
	slices.SortFunc(hosts, func(a, b schedulestore.ScheduleRecord) int { return cmp.Compare(a.Name, b.Name) })
	change := o.ResumeSchedule
	if paused {
		change = o.PauseSchedule
	}
	for _, r := range hosts {
		s := queue.Schedule{Name: r.Name, Job: queue.Request{Kind: entry, JobOptions: queue.JobOptions{Queue: r.Queue}}}
		if r.Paused != paused {
			if err := change(ctx, s); errors.Is(err, queue.ErrNoSchedule) { // its host has just deleted the entry
				continue
			} else if err != nil {
				return done, fmt.Errorf("it has failed on %d of %d hosts, so try again: %w", len(hosts)-len(done), len(hosts), err)
			}
		}
		done = append(done, s)
	}
	if len(done) == 0 {
		return nil, queue.ErrNoSchedule
	}
	return done, nil
}
