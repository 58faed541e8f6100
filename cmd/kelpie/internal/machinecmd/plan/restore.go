package plan

import (
	"fmt"
	"slices"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/machinecmd/hosts/scripts"
)

// Restore is a backup that becomes the data of the installation.
type Restore struct {
	Name string
	ID   string // one word, the same for the same content
	From Source
	Size int64
}

// neededMB is room for the upload, for the copy that Redis loads, and for its own file.
func (r *Restore) neededMB() int64 { return 3*r.Size>>20 + 64 }

func (s *applyPlanner) origin() string {
	if s.Restore != nil {
		return s.Restore.Name
	}
	return "the data of " + s.MoveFrom.Name
}

// Knows reports that an interrupted restore has the backup with this id.
func (all Hosts) Knows(id string) bool {
	return all[0].Restore == "checked "+id || all[0].Restore == "placed "+id
}

func (s *applyPlanner) backupID() string {
	if s.Restore != nil {
		return s.Restore.ID
	}
	return "move"
}

func (s *applyPlanner) checkRestore() error {
	if first := s.servers[0]; first.Restore == "placed "+s.Restore.ID && first.HasData {
		s.plan.warn("%s is restored already, so this only ends the interrupted restore. To restore it anew, run the command once more", s.Restore.Name)
		return nil
	}
	needed := s.Restore.neededMB()
	for _, h := range s.servers {
		if h.FreeMB < needed {
			return fmt.Errorf("%s: it has %d MB of disk free, and the restore needs %d MB. Make room; /var/lib/kelpie-redis may have old folders kept-*", h.Name, h.FreeMB, needed)
		}
		if len(h.Backups) > 0 && h.FreeMB < needed+2*h.UsedMemoryMB+512 { // as the keeper reckons
			s.plan.warn("%s has so little disk free that its keeper may delete older daily backups. First copy those that you may need", h.Name)
		}
	}
	if len(s.withData) > 0 {
		s.plan.Question = fmt.Sprintf("This stops Kelpie on %s, and takes all jobs back to the time of %s. Finished jobs may run again. Later jobs are lost, "+
			"also those that come during the restore, so stop your producers first. Restore it?",
			s.all.names(), s.Restore.Name)
	}
	s.withData, s.hasNewMaster = nil, true
	return nil
}

func (s *applyPlanner) tryBackup() {
	if !s.servers.Knows(s.Restore.ID) {
		s.plan.add(s.servers[0].step("load "+s.Restore.Name+" on trial", scripts.CheckBackup, s.Restore.ID).reading(s.Restore.From))
	}
	s.plan.begunAt = len(s.plan.Steps) // from here on, the id of the backup is enough to continue
}

// stopForRestore stops all Sentinels before any Redis, since they would promote a replica with the present data.
// It does so after an interruption too, when some hosts may have restored data, and others the former ones.
func (s *applyPlanner) stopForRestore() {
	for _, h := range s.all.where(func(h Host) bool { return h.IsConfigured && len(h.Nodes) > 0 }) {
		s.plan.add(h.step("stop the node", h.onUnits(scripts.StopUnits)...))
	}
	masters := s.servers.where(func(h Host) bool { return h.IsMaster && h.hasCopy() })
	if len(masters) == 0 && len(s.servers.where(Host.hasCopy)) > 0 && !s.servers.Knows(s.Restore.ID) { // a repeat has stopped the master
		s.plan.warn(noLastBackup)
	}
	for _, h := range masters {
		if h.FreeMB < s.Restore.neededMB()+2*h.UsedMemoryMB {
			s.plan.warn("%s has no room for a backup of the present jobs, so only their files will stay", h.Name)
			continue
		}
		s.plan.add(h.step("back up the present jobs", scripts.LastBackup, "before-restore").printing(Messages))
	}
	installed := s.servers.where(func(h Host) bool { return h.Installed != "" || h.hasCopy() })
	for _, h := range installed {
		s.plan.add(h.step("stop the Sentinel", scripts.StopUnits, "kelpie-keeper", "kelpie-sentinel"))
	}
	// The master comes last. So if only one copy is left after an interruption, it has all writes.
	isReplica := func(h Host) bool { return h.IsReplica }
	for _, h := range slices.Concat(installed.where(isReplica), installed.where(func(h Host) bool { return !h.IsReplica })) {
		s.plan.add(h.step("stop Redis, and set its files aside", scripts.SetDataAside))
	}
}

// HeldByRestore returns the hosts whose nodes must start before the restored queues may run.
func (all Hosts) HeldByRestore() Hosts {
	isPaused := slices.ContainsFunc(all, func(h Host) bool { return h.HasPausedQueues })
	return all.where(func(h Host) bool { return isPaused && h.IsConfigured && !h.runsNode() })
}

// Resume returns the plan that ends the pause of a restore.
func Resume(all Hosts) (p Plan, _ error) {
	if held := all.HeldByRestore(); len(held) > 0 {
		for _, h := range held {
			p.add(h.runNodes())
		}
		p.add(all[0].checkInstallation(all))
	}
	for _, h := range all.Servers() { // the hosts of the restore may have had another order
		p.add(h.step("let the restored queues run", scripts.ResumeRestored).printing(Result).quiet())
	}
	return p, all.CheckInstalled()
}

// moving is the note that keeps an empty master from being made during a move.
const moving = "moving"

func (all Hosts) isMoving() bool {
	return slices.ContainsFunc(all, func(h Host) bool { return h.IsMoving })
}

func (s *applyPlanner) checkMove() error {
	old := s.MoveFrom
	switch {
	case old.OldRedis == "":
		return fmt.Errorf(`%s: it has no Redis of the unit redis-server with "appendonly yes" in /etc/redis/redis.conf. Without that, a stop would lose jobs`, old.Name)
	case len(s.withData) > 0 && (old.OldRedis == "running" || !s.all.isMoving()):
		return fmt.Errorf("%s has data already, so those of %s cannot move here", s.withData[0].Name, old.Name)
	case len(s.withData) > 0:
		s.plan.warn("the data have moved already, so this only ends the interrupted move")
		return nil
	}
	s.plan.Question = fmt.Sprintf("This stops the nodes on %s, and stops the Redis on %s for good. Enqueues fail until your applications have the new address. Move?", s.all.names(), old.Name)
	s.hasNewMaster = true
	return nil
}

// leaveOldRedis stops the old Redis before it reads its files, so a forgotten producer loses nothing.
func (s *applyPlanner) leaveOldRedis() {
	old, first := *s.MoveFrom, s.servers[0]
	s.compareRedis(first, "ge", old, "use a newer release of Debian")
	var steps, undo []Step
	for _, h := range s.all.where(func(h Host) bool { return h.HasOtherNode && len(h.Nodes) > 0 }) {
		steps = append(steps, h.afterJobs(scripts.Drain, "stop it", h.onUnits(scripts.StopUnits)))
		undo = append(undo, h.step("end the wait for the jobs", scripts.StopUnits, scripts.DetachedUnit), h.step("start the node again", h.onUnits(scripts.StartUnits)...))
	}
	undo = slices.Insert(undo, 0, old.step("start the old Redis again", scripts.StartOldRedis))
	for _, h := range s.servers {
		steps = append(steps, h.step("begin the move", scripts.Note, moving).quiet())
		undo = append(undo, h.step("give up the move", scripts.Forget, moving))
	}
	if s.all.isMoving() { // some nodes may have left the old Redis already
		undo = nil
	}
	s.plan.addWithUndo(undo, append(steps,
		old.step("stop the old Redis", scripts.StopOldRedis),
		first.step("load the data of "+old.Name+" on trial", scripts.CheckBackup, s.backupID()).reading(old.output(scripts.PrintOldData)),
	)...)
	for _, h := range s.all {
		s.plan.add(h.step("forget the old Redis", scripts.LeaveOldRedis).quiet())
	}
}
