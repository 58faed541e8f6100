package machine

import (
	"slices"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/internal/redis/health"
)

// Twice a second, the keeper gathers what it knows about the three machines into an observation, and asks the
// methods here what to do. Should it stop its own Redis or Sentinel, so that systemd restarts it? Should it refuse
// new jobs because disks are full, or rewrite the append-only file? A wrong decision can stop a healthy cluster, so
// these methods do no I/O and can be tested with made-up observations. keeper.go carries out their decisions.

const (
	giveWayEvery   = time.Hour        // a slow master is stopped at most this often
	wrongRoleAfter = 15 * time.Second // how long Redis may keep a wrong role before it is stopped
	// rewriteEvery is the least time between two rewrites of the append-only file that the keeper starts.
	rewriteEvery = 30 * time.Second
	idleCPU      = 10 // percent; a Redis that uses less CPU is not slow from its own work
)

// observation is all that the keeper knows at one moment.
type observation struct {
	survey
	self   string
	others []string

	facts  health.Facts
	own    fields            // INFO of this machine's Redis
	config fields            // some of its settings
	peers  map[string]fields // INFO of the other two Redis servers, by address
	dump   dumpState

	wasBusy      bool          // a rewrite or a copy may have caused some of the slow seconds
	wrongRoleFor time.Duration // how long hasWrongRole has held
	sinceRewrite time.Duration // since the keeper last started a rewrite
}

// isTheMaster reports whether this Redis serves as a master, and the Sentinels name it as the master.
func (s observation) isTheMaster() bool {
	master, _ := s.newest()
	return s.own.serves() && master == s.self
}

// isReplaced reports whether this Redis still acts as a master, although both other Sentinels name another master
// that serves. That happens because a full Redis 7.0 refuses the Sentinels' order to become a replica.
func (s observation) isReplaced() bool {
	return s.own.isMaster() && s.peers[s.namedBy(s.others)].serves()
}

// isDemoted reports whether the Sentinels name this machine as the master, while its Redis runs as a replica
// without a link. That happens if Redis has started with an outdated redis.conf.
func (s observation) isDemoted() bool {
	master, _ := s.newest()
	return master == s.self && s.own.answers() && !s.own.isMaster() && !s.own.isLinked()
}

func (s observation) hasWrongRole() bool { return s.isReplaced() || s.isDemoted() }

// stopReason says why the keeper stops Redis.
type stopReason string

const (
	stopReplaced stopReason = "it is still a master, although it was replaced"
	stopDemoted  stopReason = "it is a replica, although the Sentinels name it as the master"
	stopNoFile   stopReason = "it cannot write the data that it has copied"
	stopNoRoom   stopReason = "its copies of the data keep failing, and its disk is short"
	stopSlow     stopReason = "it is a slow master, and both replicas are quick"
)

// stopsRedis returns why this machine's Redis must be stopped, or "" if it may keep running.
func (s observation) stopsRedis() stopReason {
	switch {
	case s.wrongRoleFor > wrongRoleAfter && s.isDemoted():
		return stopDemoted
	case s.wrongRoleFor > wrongRoleAfter:
		return stopReplaced
	case s.dump == notRewritten && s.own.isLinked() && s.own.rewriteFailed() && s.own["aof_rewrite_in_progress"] != "1":
		// This replica has copied the data, but cannot write them to its disk. Setting its priority to 0 is not
		// enough: it would still confirm writes, and the other replica, which may lack them, would be elected.
		return stopNoFile
	case s.facts.Copies >= health.ManyCopies && s.facts.Disk.IsShort() && !s.own.isLoading():
		return stopNoRoom
	case s.isTheMaster() && s.isSlow() && !s.wasBusy && s.replicasAreFit() && s.facts.GaveWay == "":
		return stopSlow
	}
	return ""
}

// isSlow reports whether this Redis is slow enough to be replaced as the master. A slow disk is enough. Slow
// answers need more proof than the status asks for: Redis must use little CPU, and both other keepers must have
// seen slow answers too, because this keeper itself may be what is slow.
func (s observation) isSlow() bool {
	p := s.facts.Pace
	seenLate := !slices.ContainsFunc(s.others, func(m string) bool { return s.keepers[m].Late[s.self] < health.Often })
	return p.Sickness() == health.SlowDisk || p.Sickness() == health.Starved && p.CPU < idleCPU && seenLate && !s.replicaLacksCPU()
}

// replicaLacksCPU reports whether a replica also spends much time waiting for a CPU, as when all three machines
// share an overloaded host. Such a replica is quick only because it has less to do, so it would not be a better
// master.
func (s observation) replicaLacksCPU() bool {
	return slices.ContainsFunc(s.others, func(m string) bool {
		p := s.keepers[m].Pace
		return p.CPUWait > max(idleCPU, 2*p.CPU)
	})
}

// replicasAreFit reports whether either replica could take over now: both are linked, electable and quick, their
// keepers report no fault, and their Sentinels are ready.
func (s observation) replicasAreFit() bool {
	for _, m := range s.others {
		info, v := s.peers[m], s.views[m]
		keeper, isHeard := s.keepers[m]
		follows := info["master_host"] == s.self && info.isLinked() && info.isElectable()
		isSound := isHeard && keeper.Pace.IsQuick() && !keeper.Stale && keeper.Disk.Error == "" && keeper.Lacks == nil
		if !follows || !isSound || !v.isReady() || v.master != s.self {
			return false
		}
	}
	return true
}

// stopsSentinel returns why this machine's Sentinel must stop, or "".
func (s observation) stopsSentinel() string {
	switch own := s.views[s.self]; {
	case own.isBlind:
		return "the clock was set back, and it no longer pings"
	case own.pid != 0 && s.isShutOut(s.others):
		return "both other machines refuse this one"
	case s.tiltHidesDeadMaster():
		return "it is in TILT mode, and would not notice that the master is gone"
	}
	return ""
}

// tiltHidesDeadMaster reports that the master is gone, and that this machine's Sentinel will notice it too late.
//
// After a pause of its process, a Sentinel is in TILT mode for 30 s, and marks no master as down.
// Later it elects no replica that lost its link more than 30 s before that mark (ten times
// down-after-milliseconds). So if the master dies at the start of TILT mode, no replica is ever
// elected. A restart ends TILT mode. A Sentinel that has already marked the master keeps running,
// because it would forget the time of its mark.
func (s observation) tiltHidesDeadMaster() bool {
	own := s.views[s.self]
	hasMarkedMaster := strings.Contains(own.flags, "s_down")
	hasLostLink := s.own.answers() && !s.own.isMaster() && !s.own.isLinked()
	isMasterSilent := own.master != s.self && !s.peers[own.master].answers()
	return own.rests && !hasMarkedMaster && hasLostLink && isMasterSilent
}

// brakes reports whether the master must refuse new jobs (the "brake", see disk.go), so that the existing jobs can
// still run or be purged. It does so when two of the three disks have less than 256 MB free, and until two have 320
// MB again. One full disk is no reason, because it stops only its own machine.
func (s observation) brakes() bool {
	limit := int64(brakeBelow)
	if s.facts.Braking {
		limit = releaseAbove
	}
	full := 0
	for _, d := range []health.Disk{s.facts.Disk, s.keepers[s.others[0]].Disk, s.keepers[s.others[1]].Disk} {
		if d.Size > 0 && d.Free < limit {
			full++
		}
	}
	return s.isTheMaster() && full >= 2
}

// rewrites reports whether the append-only file should be rewritten now, to free disk space or to repeat a failed
// rewrite. Redis itself would wait until the file has doubled, and up to an hour after a failure.
func (s observation) rewrites() bool {
	if s.own["aof_enabled"] != "1" || s.own.movesAllData() || s.sinceRewrite < rewriteEvery {
		return false
	}
	memory := s.own.number("used_memory")
	if s.facts.Disk.IsShort() && s.own.number("aof_current_size") > 2*memory {
		return true // the file is much larger than the data, as after a purge
	}
	return s.own.rewriteFailed() && s.facts.Disk.Free > memory+spareRoom
}

// removesDump reports whether dump.rdb can be deleted, because the append-only files contain all its data.
func (s observation) removesDump() bool {
	isWritten := s.own["aof_enabled"] == "1" && !s.own.movesAllData() && !s.own.rewriteFailed()
	return (s.own.isLinked() || s.own.serves()) && (s.dump == leftOver || s.dump == notRewritten && isWritten)
}

// missingSettings returns the arguments of a CONFIG SET for settings that the redis.conf of an earlier release
// lacks. A value that an operator has chosen stays, if the keeper can work with it.
func (s observation) missingSettings() (pairs []any) {
	if s.config["repl-diskless-sync-delay"] == "0" {
		pairs = append(pairs, "repl-diskless-sync-delay", 1)
	}
	if s.config["shutdown-timeout"] == "10" {
		pairs = append(pairs, "shutdown-timeout", 1)
	}
	if s.config["hash-max-listpack-entries"] == "512" {
		pairs = append(pairs, "hash-max-listpack-entries", 32)
	}
	if text := s.config["latency-monitor-threshold"]; text == "0" || number(text) > noted.Milliseconds() {
		pairs = append(pairs, "latency-monitor-threshold", noted.Milliseconds())
	}
	return pairs
}

// readsCopy reports whether this replica should read its files, so that they can be compared with the other copies.
// That is needed when the master is gone, and either no replica can be elected or the former master waits to start.
// An ordinary failover needs no reading.
func (s observation) readsCopy() bool {
	master, _ := s.newest()
	if master == "" || master == s.self || s.peers[master].isMaster() || s.own.isLinked() || s.own.isMaster() {
		return false
	}
	waits := s.boots[master].Waits
	noElection := !s.own.isElectable() && !s.peers[s.others[0]].isElectable() && !s.peers[s.others[1]].isElectable()
	return noElection || waits != "" && waits != health.WaitsSentinels
}

// offersItself reports whether this replica should make itself electable. It should if its copy is the newest among
// the replicas, and the former master has declared that it cannot serve.
func (s observation) offersItself() bool {
	master, _ := s.newest()
	return s.facts.Successor == health.Newest && s.boots[master].Waits.StandsBack() && s.own["slave_priority"] == "0" && !s.own.isLoading()
}

// storesFacts reports whether this keeper is the one that writes the facts of all machines into Redis. That is the
// master's keeper or, if it is not heard, the keeper whose address sorts first.
func (s observation) storesFacts() bool {
	master, _ := s.newest()
	if _, isHeard := s.keepers[master]; isHeard {
		return master == s.self
	}
	return !slices.ContainsFunc(s.others, func(m string) bool { _, isHeard := s.keepers[m]; return isHeard && m < s.self })
}
