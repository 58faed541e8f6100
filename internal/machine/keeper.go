package machine

import (
	"context"
	"encoding/json"
	"maps"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/kelpiehq/kelpie/internal/machine/aof"
	"github.com/kelpiehq/kelpie/internal/redis/health"
)

// The Sentinels only notice a master that stops answering. The keeper, a service on each of the three machines,
// deals with the faults that they miss, such as a slow or full disk or a Redis with the wrong role. This is its
// main loop. Twice a second it gathers an observation (look), makes the facts available to other programs
// (publish), and carries out what decide.go concludes from them (act).

// keeper looks after one machine. The activities that are most likely to hang have goroutines of their own, so that
// they cannot block the main loop: the questions to each Sentinel and each other Redis, the test of the disk, and
// the reading of the append-only files. These goroutines leave their findings in the struct "shared" (watch.go).
type keeper struct {
	*host
	shared
	own *link // to this machine's Redis

	// Only the main loop uses these fields.
	runID        string // of the Redis process; it changes with each restart
	redisPID     int64  // of that process
	meter        paceMeter
	wrongRole    streak
	lastRewrite  time.Duration
	copiesAtLoss int64 // the master's count of full copies when this replica lost its link; -1 while it has one
	oomKills     int64
	lastOOMKill  time.Duration
	names        map[string]string // host names by address, remembered also for machines that are gone
}

// ownTimeout is the timeout for questions to a Redis. It is long, because a slow answer tells more than no answer.
const ownTimeout = 5 * time.Second

// keep runs the keeper until its process is ended. It cleans nothing up: the only thing to undo is the refusal of
// new jobs, and afterKeeper does that.
func (h *host) keep(ctx context.Context) error {
	k := &keeper{host: h, own: h.link(h.self, redisPort, ownTimeout), copiesAtLoss: -1, oomKills: -1, names: map[string]string{}}
	k.peers = map[string]*peer{h.others[0]: {}, h.others[1]: {}}
	k.answers, k.readsSince = map[string]answer{}, uptime()
	defer k.own.close()
	var loops sync.WaitGroup
	defer loops.Wait()
	for _, address := range h.others {
		loops.Go(func() { k.watchPeer(ctx, address) })
	}
	for _, address := range h.all {
		loops.Go(func() { k.watchSentinel(ctx, address) })
	}
	for _, loop := range []func(context.Context){
		k.watchDisk, k.watchCopy, k.watchUsers, k.storeFacts, k.watchLag, k.watchBackups, k.watchNodes, k.watchNodeUnit,
	} {
		loops.Go(func() { loop(ctx) })
	}
	h.say("the keeper looks after %s", h.self)
	for due := uptime(); ctx.Err() == nil; {
		s := k.look(ctx, due)
		k.publish(s)
		k.act(ctx, s)
		due = uptime() + tick
		sleep(ctx, tick)
	}
	return nil
}

// look queries this machine's Redis, and adds what the other goroutines have found. due is when this look should
// have begun.
func (k *keeper) look(ctx context.Context, due time.Duration) observation {
	dump, _ := os.Stat(k.dump()) // nil if there is none
	neededCPU := needsOnlyCPU(k.redisPID)
	replies := k.own.askAll(ctx, []any{"info"}, []any{"time"},
		[]any{"latency", "history", "aof-fsync-always"}, []any{"latency", "history", "aof-write"},
		[]any{"config", "get", "appendfsync", "repl-diskless-sync-delay", "shutdown-timeout", "latency-monitor-threshold", "hash-max-listpack-entries"})
	now := uptime()
	s := k.collected()
	s.self, s.others, s.own, s.config = k.self, k.others, infoOf(replies[0]), pairsOf(replies[4])
	s.dump, s.sinceRewrite = k.dumpState(dump, s.own), now-k.lastRewrite
	s.wrongRoleFor = k.wrongRole.add(s.hasWrongRole(), now)
	if s.own.answers() && s.own["run_id"] != k.runID {
		k.runID, k.redisPID, k.meter = s.own["run_id"], s.own.number("process_id"), paceMeter{}
	}
	sample := paceSample{at: now, took: now - due, cpuWait: cpuWait(k.redisPID), needsOnlyCPU: neededCPU}
	switch clock, _ := replies[1].StringSlice(); {
	case s.own.answers() && len(clock) > 0:
		sample.cpu, sample.movesAllData = s.own.cpuTime(), s.own.movesAllData()
		sample.syncs, sample.redisNow = historyOf(replies[2], replies[3]), time.Duration(number(clock[0]))*time.Second
		s.facts.Pace = k.meter.add(sample)
	case isTimeout(replies[0].Err()):
		s.facts.Pace = k.meter.addSilence(sample)
	default:
		s.facts.Pace = unmeasured
	}
	s.wasBusy = k.meter.wasBusyWithin(health.Slow*time.Second, now)
	k.addFacts(ctx, &s)
	return s
}

// addFacts fills in the rest of the facts that this machine reports about itself.
func (k *keeper) addFacts(ctx context.Context, s *observation) {
	f := &s.facts
	master, _ := s.newest()
	f.Address, f.Name = k.self, hostName()
	disk := k.disk()
	f.Disk.Free, f.Disk.Size, f.Disk.NoInodes = disk.Free, disk.Size, disk.NoInodes
	f.Disk.Needed = neededFor(max(s.own.number("used_memory"), s.peers[master].number("used_memory")))
	f.Braking = s.own.number("maxmemory") == health.Brake
	f.Stale, f.Fsync = s.dump == notRewritten, s.config["appendfsync"]
	for _, dir := range filesIn(k.data, keptPattern) {
		f.Kept = append(f.Kept, filepath.Base(dir))
	}
	f.Copies = k.countCopies(s.own, s.peers[master])
	f.OldProgram = runsDeletedProgram(s.own.number("process_id")) || runsDeletedProgram(s.views[k.self].pid)
	f.NoOvercommit = lacksOvercommit()
	f.Backup, f.Certificate = k.backupFacts(), k.certificateFacts()
	k.addCrashes(f)
	if age, cause := k.note(noteGaveWay); age < giveWayEvery {
		f.GaveWay = health.Cause(cause)
	}
	if boot, waits := s.boots[k.self]; waits && !s.own.answers() {
		f.Waits, f.Damage = boot.Waits, boot.Damage
	} else if !s.own.answers() {
		f.RedisUnit = unitState(ctx, "kelpie-redis")
	}
	if s.views[k.self].master == "" {
		f.SentinelUnit, f.NoSentinelConf = unitState(ctx, "kelpie-sentinel"), !k.hasSentinelConf()
	}
}

// countCopies returns how many full copies the master has begun since this replica lost its link. A rising number
// shows that the copy keeps failing, and is not just taking long.
func (k *keeper) countCopies(own, master fields) int {
	if !own.answers() || own.isLinked() || own.isMaster() || !master.serves() {
		k.copiesAtLoss = -1
		return 0
	}
	if k.copiesAtLoss < 0 {
		k.copiesAtLoss = master.number("sync_full")
	}
	return int(master.number("sync_full") - k.copiesAtLoss)
}

func (k *keeper) addCrashes(f *health.Facts) {
	kills := kernelNumber("/proc/vmstat", "oom_kill")
	if k.oomKills >= 0 && kills > k.oomKills {
		k.lastOOMKill = uptime()
	}
	k.oomKills = kills
	if crashes := k.recentCrashes(); crashes != nil {
		f.Crashes = len(crashes)
		_, f.LastCrash = parseNote(crashes[len(crashes)-1])
		f.OutOfMemory = k.lastOOMKill != 0 && uptime()-k.lastOOMKill < health.CrashWindow
	}
}

// publish hands the observation to the other goroutines, and writes the facts of all machines to a file.
func (k *keeper) publish(s observation) {
	var all []health.Facts
	for _, address := range k.all {
		p, isHeard := s.keepers[address]
		if address == k.self {
			p.Facts = s.facts
		} else if !isHeard {
			p.Facts = health.Facts{Address: address, Name: k.names[address], Gone: true}
		}
		k.names[address] = p.Name
		all = append(all, p.Facts)
	}
	text, _ := json.Marshal(all) // it has only plain types
	k.share(s, string(text), k.readUnproven())
	k.writeNote(filepath.Base(health.File()), string(text))
}

// act carries out the decisions of decide.go.
func (k *keeper) act(ctx context.Context, s observation) {
	if why := s.stopsSentinel(); why != "" {
		k.say("stops the Sentinel: %s", why)
		k.report("stop the Sentinel", stopProcess(ctx, s.views[k.self].pid, k.forgetOwnView))
	}
	if !s.own.answers() {
		return
	}
	if why := s.stopsRedis(); why != "" {
		k.stopRedis(ctx, s, why)
		return
	}
	if pairs := s.missingSettings(); pairs != nil {
		k.report("change the settings of Redis", k.own.ask(ctx, append([]any{"config", "set"}, pairs...)...).Err())
	}
	if s.offersItself() {
		k.say("has the newest copy of the replicas, and may be elected")
		k.report("raise the priority", k.own.ask(ctx, "config", "set", "replica-priority", 100).Err())
	}
	k.tendDisk(ctx, s)
	k.tendUnproven(s)
}

func (k *keeper) stopRedis(ctx context.Context, s observation, why stopReason) {
	k.say("stops Redis: %s", why)
	if why == stopNoFile || why == stopNoRoom {
		cause := health.CopyFails
		if s.facts.Disk.IsShort() {
			cause = health.DiskShort
		}
		k.writeNote(noteRest, noteLine(string(cause)))
	}
	k.report("stop Redis", stopProcess(ctx, s.own.number("process_id"), func() {
		if why == stopSlow { // only once the signal is sent, because the note blocks another try for an hour
			k.writeNote(noteGaveWay, noteLine(string(s.facts.Pace.Sickness())))
		}
	}))
}

func (k *keeper) tendDisk(ctx context.Context, s observation) {
	if limit := s.own["maxmemory"]; !s.facts.Braking && limit != readText(k.savedMaxmemory()) && s.facts.Disk.Error == "" {
		k.report("save maxmemory", writeFile(k.savedMaxmemory(), limit))
	}
	switch brakes := s.brakes(); {
	case brakes && !s.facts.Braking:
		k.say("refuses new jobs: two disks are nearly full")
		k.report("refuse new jobs", k.brake(ctx, k.own))
	case !brakes && s.facts.Braking:
		k.say("accepts new jobs again")
		k.report("accept new jobs", k.release(ctx, k.own))
	}
	if s.removesDump() {
		k.report("delete dump.rdb", remove(k.dump()))
	}
	if s.rewrites() {
		k.lastRewrite = uptime()
		k.say("rewrites the append-only file")
		k.report("start a rewrite", k.own.ask(ctx, "bgrewriteaof").Err())
	}
}

// tendUnproven removes replicas from the list in unproven.json once they are linked to a master, because their old
// files are replaced by then. If this machine is itself a linked replica, the whole list is obsolete.
func (k *keeper) tendUnproven(s observation) {
	open := k.readUnproven()
	before := len(open)
	maps.DeleteFunc(open, func(address string, _ *aof.Copy) bool { return s.own.isLinked() || s.peers[address].isLinked() })
	if len(open) < before {
		k.report("write "+k.unprovenFile(), k.writeUnproven(open))
	}
}
