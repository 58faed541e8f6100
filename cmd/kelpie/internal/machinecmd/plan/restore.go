package plan

import (
	"fmt"
	"slices"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/machinecmd/hosts/scripts"
)

// Two commands give an installation other data than it has: "kelpie machines restore" takes them from a backup, and
// "apply --move-from" from a single Redis that was used before. Both are an apply with further steps, which are
// here. The new data are tested on the first machine, which then becomes the master, and the other two machines
// copy from it.
//
// Nothing is deleted: the present data files are set aside, and the old Redis keeps its files. The queues of the
// new master are paused. A move resumes them at its end, but after a restore the operator does so with "restore
// --resume".

// Restore is a backup that becomes the data of the installation.
type Restore struct {
	Name string
	ID   string // one word, the same for the same content
	From Source
	Size int64
}

// neededMB returns the disk space that a restore needs: room for the upload, for the copy that Redis loads, and for
// the file that Redis then writes.
func (r *Restore) neededMB() int64 { return 3*r.Size>>20 + 64 }

func (s *applyPlanner) origin() string {
	if s.Restore != nil {
		return s.Restore.Name
	}
	return "the data of " + s.MoveFrom.Name
}

// Knows reports whether an interrupted restore has already uploaded and tested the backup with this id.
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
		// The keeper deletes backups if less than twice the used memory plus 512 MB is free.
		if len(h.Backups) > 0 && h.FreeMB < needed+2*h.UsedMemoryMB+512 {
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

// tryBackup uploads the backup to the first machine and tests it there, while the present data still serve.
func (s *applyPlanner) tryBackup() {
	if !s.servers.Knows(s.Restore.ID) {
		s.plan.add(s.servers[0].step("load "+s.Restore.Name+" on trial", scripts.CheckBackup, s.Restore.ID).reading(s.Restore.From))
	}
	s.plan.begunAt = len(s.plan.Steps) // from here on, the id of the backup is enough to continue
}

// stopForRestore stops the nodes, backs up the present jobs, and sets the data files aside. It stops all Sentinels
// before any Redis, because they would promote a replica that has the present data. A repeated command does all
// this again, because after an interruption some machines may have the restored data and others the former data.
func (s *applyPlanner) stopForRestore() {
	for _, h := range s.all.where(func(h Host) bool { return h.IsConfigured && len(h.Nodes) > 0 }) {
		s.plan.add(h.step("stop the node", h.onUnits(scripts.StopUnits)...))
	}
	masters := s.servers.where(func(h Host) bool { return h.IsMaster && h.hasCopy() })
	// There is no warning if an interrupted run has stopped the master itself.
	if len(masters) == 0 && len(s.servers.where(Host.hasCopy)) > 0 && !s.servers.Knows(s.Restore.ID) {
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

// HeldByRestore returns the hosts whose nodes are still stopped after a restore, for example because a secret was
// missing. These nodes must start before the queues are resumed.
func (all Hosts) HeldByRestore() Hosts {
	isPaused := slices.ContainsFunc(all, func(h Host) bool { return h.HasPausedQueues })
	return all.where(func(h Host) bool { return isPaused && h.IsConfigured && !h.runsNode() })
}

// Resume returns the plan of "restore --resume", which starts any stopped nodes and resumes the queues that the
// restore has paused.
func Resume(all Hosts) (p Plan, _ error) {
	if held := all.HeldByRestore(); len(held) > 0 {
		for _, h := range held {
			p.add(h.runNodes())
		}
		p.add(all[0].checkInstallation(all))
	}
	// Only one machine has the list of these queues, and the restore may have named the hosts in another order.
	for _, h := range all.Servers() {
		p.add(h.step("let the restored queues run", scripts.ResumeRestored).printing(Result).quiet())
	}
	return p, all.CheckInstalled()
}

// moving is the name of a note that the machines keep during a move from one Redis. After an interruption, it keeps
// an ordinary apply from creating an empty master.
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

// leaveOldRedis stops the nodes and the old Redis, and tests the data of that Redis on the first machine. The old
// Redis stops before its files are read, so that a producer which the operator forgot gets errors, instead of
// enqueueing jobs that would be left behind. If one of these steps fails, the old Redis and the nodes start again.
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
	// An earlier run may have switched some nodes away from the old Redis, so there is no way back.
	if s.all.isMoving() {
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
