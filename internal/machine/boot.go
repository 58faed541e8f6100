package machine

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"syscall"
	"time"

	"github.com/kelpiehq/kelpie/internal/machine/aof"
	"github.com/kelpiehq/kelpie/internal/redis/health"
)

// systemd does not start Redis directly, but runs runServer, which first decides whether Redis may start and in
// which role. A Redis that came up as a master with empty or outdated files would be copied by the replicas, and
// confirmed jobs would be lost. So runServer asks the Sentinels and the other machines twice a second until it is
// safe, and then replaces itself with redis-server. Meanwhile it tells the others what it waits for, which "kelpie
// machines" shows.
//
// "Rule 3" and the like refer to the numbered rules in the package comment, in machine.go.

// allowFailover is how long a restarting master stays away, so that the Sentinels can replace it. If it came back
// sooner, all work would wait until it had loaded its data and a replica had copied them again.
const allowFailover = 12 * time.Second

var waitTexts = map[health.Wait]string{
	health.WaitsEmpty:     "this machine has no data; waiting until both other Sentinels name another master",
	health.WaitsDamaged:   "the files are damaged; do not repair them; waiting until another master serves",
	health.WaitsRole:      "redis.conf is damaged or missing; waiting until two Sentinels name the master",
	health.WaitsDisk:      "the disk cannot be written; waiting until it can",
	health.WaitsRoom:      "a copy of the data may not fit on the disk; resting for a minute",
	health.WaitsSentinels: "this machine was the master; waiting until two Sentinels say whether it still is",
	health.WaitsCopies:    "this machine is still the master; comparing its files with those of the replicas",
	health.WaitsBehind:    "a replica has writes that these files have lost; waiting until another master serves",
	health.WaitsDoubt:     `nothing shows whose files are newer; "kelpie machines" says what to do`,
}

// boot is the state of runServer while it waits.
type boot struct {
	*host
	sentinels links
	servers   []*link // of the other machines

	copy   *aof.Copy // what this machine's files contain
	survey survey    // the latest answers of the Sentinels
	infos  []fields  // the latest INFO of each of servers
	waits  health.Wait

	failoverUntil time.Duration // the uptime at which allowFailover ends
	restsSince    time.Duration // the uptime at which makeRoom was first called, or 0
	comparing     streak        // measures how long this machine has been comparing its files
	lastingWait   health.Wait   // set for good once an answer has shown that this copy must not serve
}

func (h *host) runServer(ctx context.Context) error {
	if err := h.awaitAddress(ctx); err != nil {
		return err
	}
	h.removeTemporaryFiles()
	b := &boot{host: h, sentinels: h.links(sentinelPort, askTimeout), copy: aof.Read(h.aofDir()), failoverUntil: uptime() + allowFailover}
	for _, address := range h.others {
		b.servers = append(b.servers, h.link(address, redisPort, askTimeout))
	}
	if b.copy.Damage != "" {
		h.say("the files are damaged: %s", b.copy.Damage)
	}
	if err := b.wait(ctx); err != nil {
		return err
	}
	if cut, err := b.copy.CutTornEnd(); err != nil {
		return err
	} else if cut {
		h.say("has cut null bytes or a partial write from the end of its file")
	}
	if err := errors.Join(h.endFirstStart(), h.setServerLogin(), h.releaseInConf(), h.startRaiser(ctx)); err != nil {
		return err
	}
	return become(os.Environ(), "redis-server", h.redisConf(), "--replica-priority", "0")
}

// wait returns when Redis may start.
func (b *boot) wait(ctx context.Context) error {
	for {
		mine := &post{Facts: health.Facts{Address: b.self, Waits: b.waits, Damage: b.copy.Damage}, IsBoot: true, Copy: b.copy}
		asked := make(chan []fields, 1)
		go func() { asked <- askServers(ctx, b.servers...) }()
		b.survey = b.askSentinels(ctx, b.sentinels, mine)
		b.infos = <-asked
		waits, err := b.step()
		if waits == "" || err != nil {
			return err
		}
		if waits != b.waits {
			b.waits = waits
			b.say("%s", waitTexts[waits])
		} else if !sleep(ctx, tick) {
			return ctx.Err()
		}
	}
}

// step applies the rules to the latest answers. It returns why Redis must not start yet, or "" if it may start.
func (b *boot) step() (health.Wait, error) {
	if b.testWrite() != nil {
		// Start over, because a replica may have been allowed to take over meanwhile.
		b.failoverUntil, b.comparing = uptime()+allowFailover, streak{}
		return health.WaitsDisk, nil
	}
	if !aof.Exists(b.aofDir()) && !b.hasFollowed() {
		master := b.survey.namedBy(b.others)
		if master == "" || master == b.self {
			return health.WaitsEmpty, nil
		}
		if err := b.setMaster(master); err != nil {
			return "", err
		}
	}
	if waits, err := b.repairRole(); waits != "" || err != nil {
		return waits, err
	}
	if b.wasMaster() {
		if waits, err := b.asFormerMaster(); waits != "" || err != nil || b.wasMaster() {
			return waits, err
		}
	}
	return b.asReplica()
}

// repairRole applies rule 6. If redis.conf is damaged, or the Sentinels name this machine as the master, it writes
// the role that the Sentinels give into redis.conf.
func (b *boot) repairRole() (health.Wait, error) {
	master, _ := b.survey.newest()
	switch {
	case master != b.self && b.hasRedisConf():
		return "", nil
	case master == "":
		return health.WaitsRole, nil
	}
	return "", b.setMaster(master)
}

// hasFollowed reports whether this machine has already found its master, and only waits in makeRoom.
func (b *boot) hasFollowed() bool { return b.restsSince != 0 }

// asFormerMaster applies rule 4 to a machine whose redis.conf says that it is the master. If the Sentinels name
// another master, it makes this machine a replica.
func (b *boot) asFormerMaster() (health.Wait, error) {
	master, epoch := b.survey.newest()
	b.copy.OfMaster = master == b.self
	switch {
	case master != "" && master != b.self:
		return "", b.setMaster(master)
	case b.copy.Damage != "":
		return health.WaitsDamaged, nil
	case b.isFirstStart():
		return "", nil
	case master == "" || uptime() < b.failoverUntil && mayFailOver(b.infos):
		return cmp.Or(b.lastingWait, health.WaitsSentinels), nil
	}
	return b.compare(epoch)
}

// compare applies rule 5: it lets a former master start only if no replica turns out to have newer files.
func (b *boot) compare(epoch int64) (health.Wait, error) {
	others := b.otherCopies(b.survey)
	if tails := unsearched(b.copy, others); tails != nil {
		b.copy, b.comparing = aof.Read(b.aofDir(), tails...), streak{}
		// Reading may have taken long, so ask the Sentinels again first.
		return cmp.Or(b.lastingWait, health.WaitsCopies), nil
	}
	if mayBeLost(b.copy, others, epoch) {
		if err := b.keepCopy(b.copy); err != nil {
			return "", err
		}
	}
	replicas := map[string]post{}
	for _, address := range b.others {
		replicas[address] = b.survey.keepers[address]
	}
	v := judge(b.copy, replicas, epoch, b.comparing.add(true, uptime()))
	if v.waits == health.WaitsBehind || v.waits == health.WaitsDoubt && b.lastingWait == "" {
		b.lastingWait = v.waits
	}
	if waits := cmp.Or(b.lastingWait, v.waits); waits != "" {
		return waits, nil
	}
	open := b.readUnproven()
	for _, address := range v.unproven {
		b.say("serves, although it could not compare its files with those of %s", address)
		open[address] = cmp.Or(open[address], b.copy)
	}
	return "", b.writeUnproven(open)
}

// mayFailOver reports whether waiting for a failover makes sense. It does not if both replicas answer and cannot be
// elected, because they have restarted too, as after a power cut.
func mayFailOver(replicas []fields) bool {
	return slices.ContainsFunc(replicas, func(r fields) bool { return !r.answers() || r.isElectable() || r.isMaster() })
}

// asReplica decides whether a replica may start. Once started, it may replace its files by a copy of the master's
// data. So files that may be newer than the master's are kept first, and damaged files are moved aside only when a
// master serves.
func (b *boot) asReplica() (health.Wait, error) {
	address, epoch := b.survey.newest()
	var master fields
	if i := slices.Index(b.others, address); i >= 0 && b.infos[i].serves() {
		master = b.infos[i]
	}
	if started := b.survey.keepers[address].Unproven[b.self]; started != nil && b.copy.Damage == "" {
		if order := b.copy.Compare(started, epoch); order != aof.Older && order != aof.Same {
			if err := b.keepCopy(b.copy); err != nil {
				return "", err
			}
		}
	}
	switch {
	case master == nil && b.copy.Damage != "":
		return health.WaitsDamaged, nil
	case master == nil:
		return "", nil
	case b.copy.Damage != "":
		if err := errors.Join(b.setMaster(address), b.moveAside(b.copy)); err != nil {
			return "", err
		}
		b.copy = &aof.Copy{Empty: true}
	}
	return b.makeRoom(address)
}

// makeRoom keeps a replica waiting, or deletes its old files, if a full copy of the master's data may not fit on
// its disk. See copyspace.go.
func (b *boot) makeRoom(master string) (health.Wait, error) {
	if b.restsSince == 0 {
		b.restsSince = uptime()
		// Redis never loads dump.rdb, and the next copy needs its room.
		b.report("delete the last copy", remove(b.dump()))
	}
	i := slices.Index(b.others, master)
	other := b.others[1-i]
	r := copySpace{
		free: b.disk().Free, files: sizeOfAll(filesIn(b.aofDir(), "*")), master: b.infos[i], other: b.infos[1-i],
		otherIsFirst: b.survey.boots[other].Waits == health.WaitsRoom && other < b.self, rested: uptime() - b.restsSince,
	}
	r.sinceFailure, r.failure = b.note(noteRest)
	switch {
	case !b.copy.Empty && r.dropsFiles():
		b.say("deletes its old files, since the copy from the master has not fitted beside them")
		return "", b.dropFiles()
	case r.rests():
		return health.WaitsRoom, nil
	}
	return "", nil
}

// startRaiser starts a process that runs raisePriority beside Redis, so that a replica becomes electable even if no
// keeper runs. It is started through a shell that exits at once, because this process becomes Redis, which expects
// to know all its children.
func (h *host) startRaiser(ctx context.Context) error {
	raise, err := ownCommand("raise", fmt.Sprint(os.Getpid()))
	if err != nil {
		return err
	}
	cmd := exec.CommandContext(ctx, "/bin/sh", append([]string{"-c", `"$@" &`, "sh"}, raise...)...)
	cmd.Stderr = os.Stderr
	return cmd.Run()
}

// raisePriority ends rule 3 for the Redis with this process id: once that Redis is linked to a master and has
// written its files, it gets the replica-priority 100. While that Redis is a master, raisePriority keeps waiting.
// It returns if that Redis exits.
func (h *host) raisePriority(ctx context.Context, pid string) error {
	own := h.link(h.self, redisPort, askTimeout)
	defer own.close()
	for number(pid) > 0 && sleep(ctx, time.Second) && syscall.Kill(int(number(pid)), 0) == nil {
		if info := own.info(ctx); info.isLinked() && !info.isRewriting() && own.ask(ctx, "config", "set", "replica-priority", 100).Err() == nil {
			break
		}
	}
	return nil
}
