package agent

import (
	"slices"
	"time"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/croncmd/table"
)

// Release 1.8 could put a password into the name of a line. Such a line has another name now, and this
// file moves it from its former schedule to the new one. The agent sends a former name in its polls only
// if the nodes already have that name, because operators can see what a worker polls for.

// rename replaces the former schedules that the nodes still have. Each line gets a sync of its own, because
// a node carries the pause of a removed schedule over to each new schedule that has the same times.
func (s *syncer) rename(own []table.Line, r *syncRequest) error {
	own = slices.DeleteFunc(slices.Clone(own), func(l table.Line) bool { return l.FormerName == "" })
	if len(own) == 0 {
		return nil
	}
	probe := syncRequest{Revision: r.Revision, Schedules: []schedule{}, Force: true, DryRun: true}
	for _, l := range own {
		probe.RemoveOnly = append(probe.RemoveOnly, l.FormerSchedule())
	}
	stored, err := s.put(s.hostApp(), probe)
	if err != nil {
		return err
	}
	for _, l := range own {
		former := []string{l.FormerSchedule()}
		isStored := slices.Contains(stored.Removed, former[0])
		if !isStored && s.state.Files[former[0]] == "" {
			continue
		}
		s.pollForFormerName(l, l.Expires+s.times.resync)
		if isStored {
			r.Force, s.isForced = true, true // the next sync has this revision too, but other schedules
			awaitClearMinute(s.ctx)
			_, err := s.put(s.hostApp(), syncRequest{Revision: r.Revision, Schedules: []schedule{scheduleOf(l)}, Force: true, RemoveOnly: former})
			if isRefusal(err) { // the sync of the whole host meets the same refusal, and reports it
				continue
			} else if err != nil {
				return err
			}
			s.Log.Info().Str("line", l.Name).Msg("renamed the schedule, since its name could contain a secret")
		}
		s.state.forget(former)
	}
	return nil
}

// pollForFormerName lets the agent take the jobs that the former schedule of a line has made.
func (a *Agent) pollForFormerName(l table.Line, d time.Duration) {
	a.update(func() { a.formerUntil[l.FormerName] = time.Now().Add(d) })
}

// isJobOf reports that the schedule of a line has made the job, under its present or its former name.
func (j job) isJobOf(l table.Line) bool {
	if j.Kind == l.Name {
		return j.Schedule == l.Schedule
	}
	return j.Schedule == l.FormerSchedule()
}
