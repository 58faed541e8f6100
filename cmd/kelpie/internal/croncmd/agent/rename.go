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
		probe.RemoveOnly = append(probe.RemoveOnly, l.FormerSchedule(), l.Schedule)
	}
	stored, err := s.put(s.hostApp(), probe)
	if err != nil {
		return err
	}
	defer s.hasRenamed.Store(true)
	for _, l := range own {
		former := []string{l.FormerSchedule()}
		isStored := slices.Contains(stored.Removed, former[0])
		if !isStored && s.state.Files[former[0]] == "" {
			continue
		}
		s.pollForFormerName(l, l.Expires+s.times.resync)
		if isStored {
			r.Force, s.isForced = true, true // the next sync has this revision too, but other schedules
			err := s.replaceFormer(l, r.Revision, slices.Contains(stored.Removed, l.Schedule))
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

// replaceFormer adds the schedule of a line, and removes its former schedule in the same step.
//
// hasLeftover says that the new schedule exists already, because the agent was rolled back to 1.8 in between.
// The former schedule has been the real one since then, so its pause counts, and it has had the ticks for
// which jobs of the leftover wait. The nodes remember the pause of a removed schedule, so that counts too.
func (s *syncer) replaceFormer(l table.Line, revision string, hasLeftover bool) error {
	awaitClearMinute(s.ctx)
	r := syncRequest{Revision: revision, Schedules: []schedule{}, Force: true, RemoveOnly: []string{l.Schedule}}
	if hasLeftover {
		s.update(func() { s.leftoverUntil[l.Name] = time.Now() })
		if _, err := s.put(s.hostApp(), r); err != nil {
			return err
		}
	}
	r.Schedules, r.RemoveOnly = []schedule{scheduleOf(l)}, []string{l.FormerSchedule()}
	_, err := s.put(s.hostApp(), r)
	return err
}

// awaitsRename reports that the agent does not know yet whether jobs with the new name of a line are leftovers.
func (a *Agent) awaitsRename(l table.Line) bool {
	return l.FormerName != "" && !a.hasRenamed.Load() && time.Since(a.born) < a.times.withoutID
}

// isLeftover reports a job for a tick that the former schedule of its line has had too.
func (j *leased) isLeftover() (isLeftover bool) {
	j.update(func() { isLeftover = j.isOfSweeper() && j.DueAt.Before(j.leftoverUntil[j.Kind]) })
	return isLeftover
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
