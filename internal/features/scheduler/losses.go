package scheduler

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/kelpiehq/kelpie/internal/features/queuecontrol"
	"github.com/kelpiehq/kelpie/internal/rules/cronqueue"
	"github.com/kelpiehq/kelpie/internal/rules/lateness"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/nodestore"
	"github.com/kelpiehq/kelpie/internal/store/schedulestore"
	"github.com/kelpiehq/kelpie/queue"
)

// This file judges the ticks that got no run. A series of such ticks is called a gap. A crontab entry needs
// care, because the agent on its host starts the entry by itself while it reaches no node.
//
// Suppose that db1 is cut off from 02:00 to 02:07, and has an entry that ticks each minute. Redis sees seven
// minutes without a run, but db1 may have run every tick. So the gap does not count while db1 is away. After
// five minutes, db1 itself is reported as unserved. When db1 is back, it has two minutes to report the ticks
// that it has run, and only the remaining ticks count as missed.

// HasAgent reports whether an agent has asked one of the live nodes for the jobs of this crontab entry in the
// last minutes.
func HasAgent(s *queue.ScheduleInfo, live []nodestore.NodeInfo) bool {
	return slices.ContainsFunc(live, func(n nodestore.NodeInfo) bool { return slices.Contains(n.Pulled[s.Job.Queue], s.Job.Kind) })
}

// IsAway reports whether a host's crontab entry is late (it has missed the deadline of its option expect) or has
// a waiting run, while the host does not ask for its jobs. The gap of such an entry is not known yet, because
// the host may be cut off and running the entry by itself.
func IsAway(s *queue.ScheduleInfo, live []nodestore.NodeInfo) bool {
	owesRun := s.LateCause != "" || !queuecontrol.Private.Watch(s).WaitingSince.IsZero()
	return owesRun && !s.Paused && cronqueue.Host(s.Job.Queue) != "" && !HasAgent(s, live)
}

// IsUnserved reports whether the host of a crontab entry has been away for longer than a reboot takes: the
// entry is late already, or its run has waited for more than five minutes.
func IsUnserved(s *queue.ScheduleInfo, live []nodestore.NodeInfo, now time.Time) bool {
	hasWaitedTooLong := s.LateCause != "" || now.Sub(queuecontrol.Private.Watch(s).WaitingSince) > lateness.Unserved
	return IsAway(s, live) && hasWaitedTooLong
}

// Missed words the problem of a schedule that has a gap to report, such as Watch.Missed.
func Missed(name string, gap queue.ScheduleGap) Problem {
	p := Problem{Tick: gap.Last}
	p.Title = fmt.Sprintf("%s has missed %d ticks from %s to %s.", name, gap.Ticks, formatTick(gap.First), formatTick(gap.Last))
	p.Advice = "to run them in order: " + RunAgainCommand(name, gap.First) + " --missed"
	if gap.Ticks == 1 {
		p.Title = fmt.Sprintf("%s has missed its tick of %s.", name, formatTick(gap.First))
		p.Advice = "to make up for it: " + RunAgainCommand(name, gap.First) + " --missed"
	}
	return p
}

// Losses completes the metrics with the missed ticks and the absent hosts, which Check does not report. Call it
// after Check, with the problems that Check has found.
//
// schedules counts the schedules that have missed ticks or an unserved host. It leaves out the schedules in
// found, so that none is counted twice. missedAt is when the newest gap was first seen or last grew, or zero.
// The gap of a host's crontab entry counts only after two minutes, as it does for a message, so that the host
// can first report the ticks that it has run.
func (c *Checker) Losses(all []queue.ScheduleInfo, found []Problem) (schedules int, missedAt time.Time) {
	now, before := ClockOf(c.nodes), c.gapSeen
	c.gapSeen = map[string]time.Time{}
	for i := range all {
		s, hasMissed := &all[i], false
		if queuecontrol.Private.Watch(s).Missed.Ticks > 0 && !IsAway(s, c.nodes) {
			seen, wasSeen := before[s.Name]
			if !wasSeen {
				seen = now
			}
			c.gapSeen[s.Name] = seen
			hasMissed = cronqueue.Host(s.Job.Queue) == "" || now.Sub(seen) >= lateness.ForReports
		}
		if hasMissed {
			missedAt = slices.MaxFunc([]time.Time{missedAt, queuecontrol.Private.Watch(s).MissedAt, c.gapSeen[s.Name]}, time.Time.Compare)
		}
		hasLoss := hasMissed || IsUnserved(s, c.nodes, now)
		if hasLoss && Of(found, *s).Title == "" {
			schedules++
		}
	}
	return schedules, missedAt
}

// RecordRuns copies the outcomes of ended runs into their schedules' lists of runs. A run whose job is deleted
// before that counts as failed, so without this call a purge could turn last night's successful backup into a
// failure. Each tick copies the outcomes too, so RecordRuns leaves out the schedules that tick at least once a
// minute.
func RecordRuns(ctx context.Context, s *store.Store, all []queue.ScheduleInfo) (err error) {
	byQueue := map[string][]string{}
	for _, info := range all {
		isFrequent := len(info.Upcoming) >= 2 && info.Upcoming[1].Sub(info.Upcoming[0]) <= time.Minute
		if queuecontrol.Private.Watch(&info).IsUnrecorded && !isFrequent {
			byQueue[info.Job.Queue] = append(byQueue[info.Job.Queue], info.Name)
		}
	}
	for q, names := range byQueue {
		for some := range slices.Chunk(names, schedulestore.FireBatch) {
			err = errors.Join(err, schedulestore.Of(s).RecordRuns(ctx, q, some))
		}
	}
	return err
}
