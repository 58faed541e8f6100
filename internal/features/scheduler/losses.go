package scheduler

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/kelpiehq/kelpie/internal/rules/cronqueue"
	"github.com/kelpiehq/kelpie/internal/rules/lateness"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/schedulestore"
	"github.com/kelpiehq/kelpie/queue"
)

// HasAgent reports whether an agent polls one of the live nodes for a line.
func HasAgent(s *queue.ScheduleInfo, live []queue.NodeInfo) bool {
	return slices.ContainsFunc(live, func(n queue.NodeInfo) bool { return slices.Contains(n.Pulled[s.Job.Queue], s.Job.Kind) })
}

// IsAway reports that the host of a line owes a run, and does not ask for it. The gap of such a line
// is not known yet, because the host may be cut off and running the line by itself.
func IsAway(s *queue.ScheduleInfo, live []queue.NodeInfo) bool {
	owesRun := s.LateCause != "" || !s.Watch.WaitingSince.IsZero()
	return owesRun && !s.Paused && cronqueue.Host(s.Job.Queue) != "" && !HasAgent(s, live)
}

// IsUnserved reports that the host of a line has been away for longer than a reboot takes.
func IsUnserved(s *queue.ScheduleInfo, live []queue.NodeInfo, now time.Time) bool {
	return IsAway(s, live) && (s.LateCause != "" || now.Sub(s.Watch.WaitingSince) > lateness.Unserved)
}

// Missed words the gaps of a schedule that has Watch.Missed.
func Missed(s *queue.ScheduleInfo) Problem {
	gap := s.Watch.Missed
	p := Problem{Tick: gap.Last, Advice: "to make up for the first one: " + RunAgainCommand(s.Name, gap.First)}
	p.Title = fmt.Sprintf("%s has missed %d ticks from %s to %s.", s.Name, gap.Ticks, formatTick(gap.First), formatTick(gap.Last))
	if gap.Ticks == 1 {
		p.Title = fmt.Sprintf("%s has missed its tick of %s.", s.Name, formatTick(gap.First))
		p.Advice = "to make up for it: " + RunAgainCommand(s.Name, gap.First)
	}
	return p
}

// Losses is for the metrics, and follows Check. It counts the schedules that are not among the
// problems that Check has found, but have missed ticks or a host that is away. missedAt is when the newest
// gap came to count, or zero. Like a message, it gives a host time to report the ticks that it has run.
func (c *Checker) Losses(all []queue.ScheduleInfo, found []Problem) (schedules int, missedAt time.Time) {
	now, before := ClockOf(c.nodes), c.gapSeen
	c.gapSeen = map[string]time.Time{}
	for i := range all {
		s, hasMissed := &all[i], false
		if s.Watch.Missed.Ticks > 0 && !IsAway(s, c.nodes) {
			seen, wasSeen := before[s.Name]
			if !wasSeen {
				seen = now
			}
			c.gapSeen[s.Name] = seen
			hasMissed = cronqueue.Host(s.Job.Queue) == "" || now.Sub(seen) >= lateness.ForReports
		}
		if hasMissed {
			missedAt = slices.MaxFunc([]time.Time{missedAt, s.Watch.MissedAt, c.gapSeen[s.Name]}, time.Time.Compare)
		}
		if (hasMissed || IsUnserved(s, c.nodes, now)) && Of(found, *s).Title == "" {
			schedules++
		}
	}
	return schedules, missedAt
}

// RecordRuns stores the outcomes of ended runs, so that a later purge of their jobs changes nothing.
// Each tick does that too, so it leaves out the schedules that tick at least once a minute.
func RecordRuns(ctx context.Context, s *store.Store, all []queue.ScheduleInfo) (err error) {
	byQueue := map[string][]string{}
	for _, info := range all {
		isFrequent := len(info.Upcoming) >= 2 && info.Upcoming[1].Sub(info.Upcoming[0]) <= time.Minute
		if info.Watch.IsUnrecorded && !isFrequent {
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
