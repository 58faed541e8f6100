package agent

import (
	"slices"
	"time"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/croncmd/table"
)

// This file renames schedules after an upgrade from release 1.8. That release could put a password into the
// default name of a crontab entry. Such an entry gets another name, so its former schedule must be replaced
// without losing a pause, and without losing or repeating a tick.
//
// For example, the command "PGPASSWORD=x pg_dump" in the file shop had the name shop.PGPASSWORD-x-HASH, and
// gets the name shop.pg_dump-HASH. Suppose that the agent is upgraded at 01:00:30, while the job for 01:00
// waits under the former name. The agent replaces the schedule, and also polls for the former name for a while,
// so that job still runs.
//
// The agent polls for a former name only if the nodes already know that name, because operators can see what a
// worker polls for, and the name may contain the password.

// rename replaces the former schedules that the nodes still store for the entries in own. If it finds any, it
// forces r, the sync of the whole host that follows.
//
// Each entry is renamed by a sync of its own. A node carries the pause of a removed schedule over to every new
// schedule of the same file with the same times, so one sync for all entries could pause a neighbor.
func (s *syncer) rename(own []table.Line, r *syncRequest) error {
	own = slices.DeleteFunc(slices.Clone(own), func(l table.Line) bool { return l.FormerName == "" })
	if len(own) == 0 {
		return nil
	}
	// Find out which of the former and new schedules exist: a dry run that removes them lists those that it
	// finds.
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
			// The host's sync has the same revision as the rename but other schedules, so it must be forced.
			r.Force = true
			s.isForced = true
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

// replaceFormer adds the new schedule of an entry and removes its former schedule in one sync, so that only one
// of them fires, and the node carries a pause over.
//
// hasLeftover is true if the new schedule exists already, because the agent was upgraded before and then rolled
// back to 1.8. Since the rollback the former schedule has run the entry, and jobs have piled up for the
// leftover. replaceFormer then removes the leftover first, so that the schedule is added anew and inherits the
// pause of the former schedule. A pause of the leftover survives too, because the nodes remember the pause of a
// removed schedule. replaceFormer also records the time, so that the jobs which have piled up start nothing
// (see isLeftover).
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

// awaitsRename reports whether the agent must not poll for the new name of a renamed entry yet. Until rename
// has run, the agent cannot tell whether jobs with that name are leftovers, which would repeat old ticks. The
// wait ends 20 s after the agent's start at the latest.
func (a *Agent) awaitsRename(l table.Line) bool {
	return l.FormerName != "" && !a.hasRenamed.Load() && time.Since(a.born) < a.times.withoutID
}

// isLeftover reports whether the sweeper has created the job for a leftover schedule (see replaceFormer). The
// former schedule of the entry has fired the same tick, so this job must not start a run.
func (j *leased) isLeftover() (isLeftover bool) {
	j.update(func() { isLeftover = j.isOfSweeper() && j.DueAt.Before(j.leftoverUntil[j.Kind]) })
	return isLeftover
}

// pollForFormerName makes the agent poll for the former name of an entry for the time d, so that the jobs which
// the former schedule has already created still run.
func (a *Agent) pollForFormerName(l table.Line, d time.Duration) {
	a.update(func() { a.formerUntil[l.FormerName] = time.Now().Add(d) })
}

// isJobOf reports whether the entry's own schedule has created the job. A job whose kind is the entry's former
// name must come from the former schedule.
func (j job) isJobOf(l table.Line) bool {
	if j.Kind == l.Name {
		return j.Schedule == l.Schedule
	}
	return j.Schedule == l.FormerSchedule()
}
