package machine

import (
	"slices"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/internal/redis/health"
)

const (
	giveWayEvery   = time.Hour
	wrongRoleAfter = 15 * time.Second
	rewriteEvery   = 30 * time.Second
	idleCPU        = 10 // percent
)

// observation is all that the keeper knows at one moment. Its methods decide, and do no I/O.
type observation struct {
	survey
	self   string
	others []string

	facts  health.Facts
	own    fields            // INFO of this machine's Redis
	config fields            // some of its settings
	peers  map[string]fields // INFO of the others, by address
	dump   dumpState

	wasBusy      bool          // a rewrite or a copy may have caused some of the slow seconds
	wrongRoleFor time.Duration // how long hasWrongRole has held
	sinceRewrite time.Duration // that the keeper has asked for
}

// isTheMaster reports that this Redis serves, and that the Sentinels name it.
func (s observation) isTheMaster() bool {
	master, _ := s.newest()
	return s.own.serves() && master == s.self
}

// isReplaced reports a master beside the real one. A full Redis 7.0 refuses the Sentinels' order to follow.
func (s observation) isReplaced() bool {
	return s.own.isMaster() && s.peers[s.namedBy(s.others)].serves()
}

// isDemoted reports that the master that the Sentinels name runs as a replica, as with an older redis.conf.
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

// stopsRedis returns "" if Redis goes on.
func (s observation) stopsRedis() stopReason {
	switch {
	case s.wrongRoleFor > wrongRoleAfter && s.isDemoted():
		return stopDemoted
	case s.wrongRoleFor > wrongRoleAfter:
		return stopReplaced
	case s.dump == notRewritten && s.own.isLinked() && s.own.rewriteFailed() && s.own["aof_rewrite_in_progress"] != "1":
		// With priority 0 it would still confirm writes, and a replica that lacks them would be elected.
		return stopNoFile
	case s.facts.Copies >= health.ManyCopies && s.facts.Disk.IsShort() && !s.own.isLoading():
		return stopNoRoom
	case s.isTheMaster() && s.isSlow() && !s.wasBusy && s.replicasAreFit() && s.facts.GaveWay == "":
		return stopSlow
	}
	return ""
}

// isSlow is stricter about slow answers than the status is. The others must see them too, since
// the keeper itself may be the slow one.
func (s observation) isSlow() bool {
	p := s.facts.Pace
	seenLate := !slices.ContainsFunc(s.others, func(m string) bool { return s.keepers[m].Late[s.self] < health.Often })
	return p.Sickness() == health.SlowDisk || p.Sickness() == health.Starved && p.CPU < idleCPU && seenLate && !s.replicaLacksCPU()
}

// replicaLacksCPU reports a replica that mostly waits for a CPU too, as when all three share an
// overloaded host. It is quick only because it has less to do.
func (s observation) replicaLacksCPU() bool {
	return slices.ContainsFunc(s.others, func(m string) bool {
		p := s.keepers[m].Pace
		return p.CPUWait > max(idleCPU, 2*p.CPU)
	})
}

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

// brakes reports whether new jobs must be refused, so that the others can still run and be purged.
// One full disk stops only its own machine.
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

// rewrites reports that the file should be rewritten now. Redis itself would wait until it has
// doubled, and up to an hour after a failure.
func (s observation) rewrites() bool {
	if s.own["aof_enabled"] != "1" || s.own.movesAllData() || s.sinceRewrite < rewriteEvery {
		return false
	}
	memory := s.own.number("used_memory")
	if s.facts.Disk.IsShort() && s.own.number("aof_current_size") > 2*memory {
		return true // as after a purge
	}
	return s.own.rewriteFailed() && s.facts.Disk.Free > memory+spareRoom
}

// removesDump reports that the append-only file has all that dump.rdb has.
func (s observation) removesDump() bool {
	isWritten := s.own["aof_enabled"] == "1" && !s.own.movesAllData() && !s.own.rewriteFailed()
	return (s.own.isLinked() || s.own.serves()) && (s.dump == leftOver || s.dump == notRewritten && isWritten)
}

// missingSettings returns the names and values of what the redis.conf of an earlier release lacks. It leaves
// what an operator has chosen, if the keeper can work with it.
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

// readsCopy reports that this replica's files may have to be compared. An ordinary failover needs no reading.
func (s observation) readsCopy() bool {
	master, _ := s.newest()
	if master == "" || master == s.self || s.peers[master].isMaster() || s.own.isLinked() || s.own.isMaster() {
		return false
	}
	waits := s.boots[master].Waits
	noElection := !s.own.isElectable() && !s.peers[s.others[0]].isElectable() && !s.peers[s.others[1]].isElectable()
	return noElection || waits != "" && waits != health.WaitsSentinels
}

// offersItself reports that this replica may be elected in place of a master that stands back.
func (s observation) offersItself() bool {
	master, _ := s.newest()
	return s.facts.Successor == health.Newest && s.boots[master].Waits.StandsBack() && s.own["slave_priority"] == "0" && !s.own.isLoading()
}

// storesFacts chooses one keeper to write the facts into Redis: the master's, or else the first.
func (s observation) storesFacts() bool {
	master, _ := s.newest()
	if _, isHeard := s.keepers[master]; isHeard {
		return master == s.self
	}
	return !slices.ContainsFunc(s.others, func(m string) bool { _, isHeard := s.keepers[m]; return isHeard && m < s.self })
}
