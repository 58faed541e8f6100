package health

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/dustin/go-humanize"
)

// One fault of a machine usually shows up in several ways. For example, a full disk makes the keeper's test write
// fail, and Redis then stops and refuses connections. An operator needs to read "its disk is full", with a command
// that helps, and not "its Redis does not run".
//
// So this file turns what is known about one machine into a list of troubles, with the cause first. Each small
// method checks one thing, and returns a Trouble or the zero value. troubles combines them, and drops the symptoms
// that a cause explains. It also looks at the two other machines, because a replica that waits for a broken master
// is not at fault.

const (
	script = "/usr/share/kelpie/kelpie-redis"

	// CLI is the command that talks to the Redis of a machine.
	CLI = script + " cli"

	// RenewCertificates is the advice for a certificate that is damaged or has expired.
	RenewCertificates = `run "kelpie machines apply", which issues it anew`

	// DataDir is the folder of Redis's data.
	DataDir = "/var/lib/kelpie-redis"

	restartRedis = "systemctl restart kelpie-redis"
	redisLog     = "journalctl -u kelpie-redis -u kelpie-keeper -n 30"
	kernelLog    = "journalctl -k -n 30"
	largestFiles = "du -xhd 3 $(findmnt -no TARGET -T " + DataDir + ") | sort -h | tail"
	mostFiles    = "du --inodes -xd 3 $(findmnt -no TARGET -T " + DataDir + ") | sort -n | tail"
	makeRoom     = "delete other files, enlarge the disk, purge jobs, or move the backups in " + DataDir + "/backups elsewhere"
	manual       = "docs/troubleshoot/sick-machines.md"

	// oldBackup is the age in hours from which a daily backup is overdue. It allows for a day, the timer's random
	// delay, and a change to winter time.
	oldBackup    = 30
	maxClockSkew = 5 * time.Second
)

// diagnosis finds the troubles of one machine.
type diagnosis struct {
	Seen
	others []Seen
}

// troubles returns the troubles of the machine, with causes before symptoms. A vague symptom, such as "does not
// answer", is dropped if a cause explains it, and that cause then gets the level Blocks.
func (d diagnosis) troubles() []Trouble {
	all := present(d.disk(), d.badCertificate(), d.boot(), d.unit(), d.crashes(), d.pace())
	isExplained := len(all) > 0
	redis, sentinel := d.symptom("Redis", "kelpie-redis", d.Redis), d.symptom("Sentinel", "kelpie-sentinel", d.Sentinel)
	if d.Redis.Cause == Silent && d.Sentinel.Cause == Silent && !isExplained {
		redis, sentinel = d.silent(), Trouble{}
	}
	// Redis and Sentinel use the same certificate
	if sentinel.Cause == BadCertificate && redis.Cause == BadCertificate {
		sentinel = Trouble{}
	}
	if isExplained && isVague(redis.Cause) {
		all[0].Level, redis = Blocks, Trouble{}
	}
	if isExplained && (all[0].Cause == DiskError && d.Sentinel.IsDown() || all[0].Cause == SlowNetwork && isVague(sentinel.Cause)) {
		all[0].Level, sentinel = Blocks, Trouble{}
	}
	if isExplained && d.IsMaster && slices.ContainsFunc(d.others, func(m Seen) bool { return m.Redis.Cause == Behind }) && d.pace().Cause != "" {
		all[0].Level = Blocks
	}
	if d.waitsForMaster() {
		redis = Trouble{}
	}
	all = append(all, present(d.clock(), d.copies(), redis, sentinel, d.persistence(), d.rights(), d.brake(), d.backup(), d.endingCertificate(), d.node())...)
	if i := slices.IndexFunc(all, func(t Trouble) bool { return t.Level == Blocks }); i >= 0 {
		d.adviseSuccessor(&all[i])
	}
	all = append(all, d.warnings()...)
	for i := range all {
		if all[i].Command != "" {
			all[i].On = cmp.Or(all[i].On, d.name())
		}
	}
	return all
}

// waitsForMaster reports whether this is a replica that cannot catch up because the master is down or slow.
func (d diagnosis) waitsForMaster() bool {
	i := slices.IndexFunc(d.others, func(m Seen) bool { return m.IsMaster })
	if i < 0 || d.Redis.Cause != Starting && d.Redis.Cause != Behind {
		return false
	}
	master := diagnosis{d.others[i], append(slices.Delete(slices.Clone(d.others), i, i+1), d.Seen)}
	return master.Redis.IsDown() || d.Redis.Cause == Behind && (master.Redis.Cause == SlowMaster || master.pace().Cause != "")
}

func present(all ...Trouble) []Trouble {
	return slices.DeleteFunc(all, func(t Trouble) bool { return t.Cause == "" })
}

// isVague reports whether a symptom with this cause says only that Redis does not work properly, and not why.
func isVague(c Cause) bool {
	return slices.Contains([]Cause{Silent, Stopped, Starting, Behind, SlowMaster, Other}, c)
}

func trouble(cause Cause, level Level, text, advice, command string) Trouble {
	return Trouble{Cause: cause, Level: level, Text: text, Advice: advice, Command: command}
}

func (d diagnosis) silent() Trouble {
	return trouble(Silent, Blocks, "it does not answer", "start it or mend its network, or replace it as docs/operate/machines.md says", "")
}

// symptom turns what a client sees of the machine's Redis or Sentinel into a trouble with advice.
func (d diagnosis) symptom(process, unit string, s Symptom) Trouble {
	t := trouble(s.Cause, Blocks, "its "+process+" "+s.Text, "its log says why", "journalctl -u "+unit+" -u kelpie-keeper -n 30")
	switch {
	case s.Advice != "":
		t.Advice, t.Command = s.Advice, s.Command
	case s.Cause == Starting, s.Cause == Tilt:
		t.Advice, t.Command = "wait: this ends by itself", ""
	case s.Cause == Blind, s.Cause == Replaced:
		t.Advice, t.Command = "restart it", "systemctl restart "+unit
	case s.Cause == SlowMaster:
		t.Advice, t.Command = d.adviseSwitch("look at its disk, its CPU and its network", "")
	case s.Cause == Stopped && process == "Sentinel" && d.SentinelUnit != "":
		return stoppedUnit(unit, d.SentinelUnit)
	case s.Cause == Stopped && process == "Sentinel" && d.NoSentinelConf:
		return d.noSentinelConf()
	}
	return t
}

// noSentinelConf returns the trouble of a Sentinel that has lost its settings. That ends by itself, unless a second
// Sentinel is down too.
func (d diagnosis) noSentinelConf() Trouble {
	const text = "its Sentinel has no settings, and waits until its Redis has the data"
	if !slices.ContainsFunc(d.others, func(m Seen) bool { return m.Sentinel.IsDown() }) {
		return trouble(Starting, Blocks, text, "wait: this ends by itself", "")
	}
	const advice = "start the other machines; if one is gone for good, copy the settings of the remaining Sentinel, although it may have missed a failover"
	return trouble(Damaged, Blocks, text, advice, script+" copy-sentinel")
}

func (d diagnosis) badCertificate() Trouble {
	if d.Certificate.Error == "" {
		return Trouble{}
	}
	return trouble(BadCertificate, Blocks, "the certificate of its Redis is not valid: "+d.Certificate.Error, RenewCertificates, "")
}

func (d diagnosis) endingCertificate() Trouble {
	if d.Certificate.Ends == "" {
		return Trouble{}
	}
	const advice = `run "kelpie machines rotate", give applications the new variables, and run "kelpie machines rotate --finish"; the new certificates never end`
	return trouble(BadCertificate, Problem, "its certificates end on "+d.Certificate.Ends+", and then all work stops", advice, "")
}

func (d diagnosis) disk() Trouble {
	switch err := d.Disk.Error; {
	case d.Disk.NoInodes:
		return trouble(DiskShort, Blocks, "its disk has no inodes left, so no file can be created", "delete files that are not needed, however small", mostFiles)
	case err == syscall.ENOSPC.Error():
		return trouble(DiskShort, Blocks, "its disk is full", makeRoom, largestFiles)
	case err != "":
		return trouble(DiskError, Blocks, "its disk cannot be written: "+err, "repair the disk, or replace the machine; the kernel's log says more", kernelLog)
	case d.Disk.IsShort():
		text := fmt.Sprintf("its disk has %s free, and Redis needs %s", humanize.IBytes(uint64(d.Disk.Free)), humanize.IBytes(uint64(d.Disk.Needed)))
		return trouble(DiskShort, Problem, text, makeRoom, largestFiles)
	}
	return Trouble{}
}

func (d diagnosis) brake() Trouble {
	if !d.Braking {
		return Trouble{}
	}
	return trouble(Refusing, Problem, "it refuses new jobs, since two disks are nearly full", "purge jobs, or give two disks 512 MiB of free room", "")
}

func (d diagnosis) backup() Trouble {
	const advice, command = "make one now", "systemctl enable --now kelpie-backup.timer && systemctl restart kelpie-backup"
	switch b := d.Backup; {
	case b.Error != "":
		return trouble(NoBackup, Problem, "its daily backup has failed: "+b.Error, "remove the cause, and "+advice, command)
	case b.Hours < oldBackup:
		return Trouble{}
	case b.Count == 0:
		return trouble(NoBackup, Problem, "it has no daily backup", advice, command)
	}
	return trouble(NoBackup, Problem, fmt.Sprintf("its newest daily backup is %d hours old", d.Backup.Hours), advice, command)
}

// boot explains why the machine's Redis does not start yet. It says nothing if Redis answers, because the keeper's
// facts may be some seconds old.
func (d diagnosis) boot() Trouble {
	if !d.Redis.IsDown() {
		return Trouble{}
	}
	const copies = "wait, and do not repair the files: it copies the data from the next master"
	switch d.Waits {
	case WaitsDamaged:
		return trouble(Damaged, Blocks, "its files are damaged: "+d.Damage, copies, "")
	case WaitsBehind:
		return trouble(LostWrites, Blocks, "its files have lost writes that a replica has, so it does not serve", copies, "")
	case WaitsDoubt:
		return trouble(Doubt, Blocks, "its files lack the last writes of both replicas, and nothing shows which copy is newer", "see "+manual, "")
	case WaitsEmpty:
		return trouble(Starting, Blocks, "it has no data, and waits for a master", "start the other machines", "")
	case WaitsRole:
		return trouble(Damaged, Blocks, "its redis.conf is damaged, and it asks the Sentinels for its role", "start the other machines, and wait", "")
	case WaitsSentinels:
		return trouble(Starting, Blocks, "it was the master, and asks the Sentinels whether it still is", "start the other machines, and wait", "")
	case WaitsCopies:
		return trouble(Starting, Blocks, "it was the master, and compares its files with those of the replicas", "start the other machines, and wait a minute", "")
	case WaitsRoom:
		if !d.Disk.IsShort() {
			return trouble(CopyFails, Blocks, "it could not write the data that it had copied, and tries again within a minute", "its log says why", redisLog)
		}
	}
	return Trouble{}
}

func (d diagnosis) unit() Trouble {
	if d.RedisUnit == "" || !d.Redis.IsDown() {
		return Trouble{}
	}
	return stoppedUnit("kelpie-redis", d.RedisUnit)
}

func stoppedUnit(unit, state string) Trouble {
	command := "systemctl start " + unit
	if state == "masked" {
		command = "systemctl unmask " + unit + " && " + command
	}
	return trouble(Stopped, Blocks, "the unit "+unit+" is "+state, "start it", command)
}

func (d diagnosis) crashes() Trouble {
	if d.Crashes < ManyCrashes {
		return Trouble{}
	}
	text := fmt.Sprintf("its Redis has crashed %d times in %.0f minutes, the last time with %s", d.Crashes, CrashWindow.Minutes(), d.LastCrash)
	if d.OutOfMemory && strings.Contains(d.LastCrash, "KILL") {
		return trouble(Crashes, Problem, text+", for lack of memory", "give the machine or the unit more memory; the kernel's log says which", kernelLog)
	}
	return trouble(Crashes, Problem, text, "after a repair, a restart of kelpie-redis clears this; its log says why it crashed", redisLog)
}

func (d diagnosis) node() Trouble {
	const advice, command = `its log says why; after the repair, run "systemctl restart kelpie"`, "journalctl -u kelpie -n 30"
	switch u := d.NodeUnit; {
	case u.HasFailed:
		return trouble(NodeFails, Problem, "its node has failed, and systemd does not start it again", advice, command)
	case u.Restarts > 0:
		text := fmt.Sprintf("its node keeps crashing: systemd has restarted it %d times in %.0f minutes", u.Restarts, CrashWindow.Minutes())
		return trouble(NodeFails, Problem, text, advice, command)
	}
	return Trouble{}
}

// slowness maps each cause that makes a machine slow to its trouble.
var slowness = map[Cause]Trouble{
	SlowDisk:    trouble(SlowDisk, Problem, "its disk is slow: writes take 100 ms or more", "find what else uses the disk, or give it a faster one", kernelLog),
	Starved:     trouble(Starved, Problem, "its Redis answers slowly, although it uses little CPU", "find what takes its CPU or makes it swap", "top -b -n 1 | head -n 15"),
	SlowNetwork: trouble(SlowNetwork, Problem, "its Redis answers the other machines slowly: its network may lose packets", "look at its network", "ip -s link"),
}

// pace returns the trouble of a slow machine. If its Redis is quick when measured locally, but both other machines
// often get late answers from it, the network is to blame.
func (d diagnosis) pace() Trouble {
	cause := d.Pace.Sickness()
	seenLate := !slices.ContainsFunc(d.others, func(m Seen) bool { return m.Late[d.Address] < Often })
	if seenLate && !d.Gone && d.Pace.IsQuick() && !d.Pace.Excused {
		cause = SlowNetwork
	}
	t := slowness[cause]
	if d.IsMaster && cause != "" {
		t.Text = "the master is slow, since " + t.Text
		t.Advice, t.Command = d.adviseSwitch(t.Advice, t.Command)
	}
	return t
}

// isSlowReplica reports whether this is a replica whose disk is not yet a problem, but takes at least 20 ms for a
// sync, and at least three times as long as the disks of both other machines.
func (d diagnosis) isSlowReplica() bool {
	const leastMS, factor = 20, 3
	isAlike := func(m Seen) bool { return m.Gone || m.Redis.IsDown() || factor*m.Pace.SyncMS > d.Pace.SyncMS }
	return !d.IsMaster && !d.Pace.Excused && d.Pace.SyncMS >= leastMS && d.pace().Cause == "" && !slices.ContainsFunc(d.others, isAlike)
}

// adviseSwitch replaces the given advice for a slow master by the advice to restart it, if both replicas are
// healthy and quick. The restart makes one of them the master.
func (d diagnosis) adviseSwitch(advice, command string) (string, string) {
	for _, m := range d.others {
		if m.Redis.Cause != "" && m.Redis.Cause != Behind || m.Sentinel.IsDown() || !m.Pace.IsQuick() {
			return advice, command
		}
	}
	return "restart its Redis, so that another machine becomes the master", restartRedis
}

// clockError returns how far this machine's clock is ahead of the median of the three clocks. If only two are
// known, the clock of the observing program counts as the third.
func (d diagnosis) clockError() time.Duration {
	all := []time.Duration{*d.Ahead}
	for _, m := range d.others {
		if m.Ahead != nil {
			all = append(all, *m.Ahead)
		}
	}
	if len(all) == 2 {
		all = append(all, 0)
	}
	slices.Sort(all)
	return *d.Ahead - all[len(all)/2]
}

func (d diagnosis) clock() Trouble {
	if d.Ahead == nil || d.clockError().Abs() <= maxClockSkew {
		return Trouble{}
	}
	return trouble(Clock, Blocks, "its clock is "+clockText(d.clockError()), "let a time service set it, and check that the service reaches its servers",
		"timedatectl set-ntp true || apt-get install -y systemd-timesyncd")
}

func (d diagnosis) copies() Trouble {
	if d.Copies < ManyCopies || d.Redis.Cause != Starting && d.Redis.Cause != Behind {
		return Trouble{}
	}
	return trouble(CopyFails, Blocks, fmt.Sprintf("its Redis has begun to copy the data %d times", d.Copies), "its log says why", redisLog)
}

func (d diagnosis) persistence() Trouble {
	switch {
	case d.Redis.Cause != "":
	case d.Stale:
		return trouble(Starting, Blocks, "its Redis has copied the data, and still writes them to disk", "wait: this ends by itself", "")
	case d.Fsync != "" && d.Fsync != "always":
		return trouble(NotOnDisk, Blocks, "its Redis has appendfsync "+d.Fsync+", so it confirms writes that are not on disk", "set it back", SetCommand("appendfsync always"))
	}
	return Trouble{}
}

// SetCommand returns the shell command that changes a setting of Redis, and saves it so that it survives a restart.
func SetCommand(setting string) string {
	return CLI + " config set " + setting + " && " + CLI + " config rewrite"
}

func (d diagnosis) rights() Trouble {
	const advice = "make /etc/kelpie-redis/users.acl the same on all machines, and load it"
	switch {
	case d.Lacks != nil:
		return trouble(Rights, Blocks, "the user kelpie of its Redis may not run "+strings.Join(d.Lacks, ", "), advice, CLI+" acl load")
	case d.Users != nil:
		return trouble(Rights, Blocks, "its Redis takes none of the passwords that the master takes for the user "+strings.Join(d.Users, ", "), advice, CLI+" acl load")
	}
	return Trouble{}
}

// adviseSuccessor is for a master that is down, while the replicas wait for it and no failover happens by itself.
// It replaces the advice of t by naming the replica that an operator should make the master.
func (d diagnosis) adviseSuccessor(t *Trouble) {
	if !d.IsMaster || !d.Redis.IsDown() || len(d.others) == 0 {
		return
	}
	best := slices.MaxFunc(d.others, func(a, b Seen) int { return cmp.Compare(a.Successor, b.Successor) })
	comesBack := d.Waits == WaitsRole || d.Waits == WaitsSentinels || d.Waits == WaitsCopies || d.RedisUnit != ""
	if best.Successor < Readable || comesBack || d.Waits.StandsBack() && best.Successor == Newest {
		return
	}
	choice := "make " + best.name() + " the master: it has the newest copy of the replicas"
	if best.Successor != Newest {
		choice = "the copies of the replicas cannot be compared, so make " + best.name() + " the master, although it may lack writes"
	}
	if slices.ContainsFunc(d.others, func(m Seen) bool { return m.Gone }) {
		choice = "first start the other replica and its keeper; if you cannot, make " + best.name() + " the master, although it may lack writes"
	}
	if d.Waits == "" {
		choice = "bring it back, since the others wait for it; if it is gone for good, " + choice
	}
	t.Advice, t.Command, t.On = choice, CLI+" config set replica-priority 100", best.name()
}
