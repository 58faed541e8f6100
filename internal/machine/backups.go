package machine

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/internal/basics/atomicfile"
	"github.com/kelpiehq/kelpie/internal/machine/aof"
	"github.com/kelpiehq/kelpie/internal/redis/health"
)

// Each of the three machines makes a backup every night and keeps the last seven, so that the backups survive the
// loss of any one machine. A systemd timer runs dailyBackup, which fetches a snapshot, preferably from a replica.
//
// The backups share their disk with Redis, which stops if that disk is full. So a backup never takes room that
// Redis needs, and the keeper deletes older backups when the disk gets short. The newest backup that passes its
// check is never deleted.

const (
	keptBackups  = 7
	backupPrefix = "kelpie-"
	sourceWithin = 10 * time.Minute // how long to wait for a Redis that can send a snapshot, as after a boot
	shortFor     = time.Minute      // after the disk was short for this long, older backups are deleted
)

func (h *host) backupDir() string { return filepath.Join(h.data, "backups") }

// backups returns the paths of the nightly backups, the oldest first.
func (h *host) backups() []string { return filesIn(h.backupDir(), backupPrefix+"*.rdb") }

// dailyBackup makes today's backup, and leaves a note for the keeper if that fails. It makes none if today has one
// already, so that repeated runs do not push out the backups of earlier days.
func (h *host) dailyBackup(ctx context.Context) error {
	ctx, stop := untilSignal(ctx)
	defer stop()
	var err error
	if filesIn(h.backupDir(), backupPrefix+time.Now().Format(time.DateOnly)+"-*.rdb") == nil {
		err = h.makeBackup(ctx)
	}
	switch {
	case err == nil:
		return remove(filepath.Join(h.run, noteBackup))
	case ctx.Err() == nil: // a stop of the unit is no failure
		h.writeNote(noteBackup, noteLine(strings.ReplaceAll(err.Error(), "\n", "; ")))
	}
	return err
}

func (h *host) makeBackup(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, time.Hour)
	defer cancel()
	unfinished := filepath.Join(h.backupDir(), ".unfinished")
	if err := errors.Join(os.MkdirAll(h.backupDir(), 0o700), remove(unfinished)); err != nil {
		return err
	}
	defer os.Remove(unfinished)
	if err := h.fetchFromAny(ctx, unfinished); err != nil {
		return err
	}
	if _, err := aof.CheckSnapshot(unfinished); err != nil {
		return err
	}
	made := filepath.Join(h.backupDir(), backupPrefix+time.Now().Format("2006-01-02-1504")+".rdb")
	if err := errors.Join(os.Rename(unfinished, made), atomicfile.SyncDir(h.backupDir())); err != nil {
		return err
	}
	h.say("has made the backup %s", made)
	// The new backup need not sort last, because the clock may have been set back.
	old := slices.DeleteFunc(h.backups(), func(path string) bool { return path == made })
	for ; len(old) >= keptBackups; old = old[1:] {
		h.deleteBackup(old[0], "seven newer ones are there")
	}
	return nil
}

// fetchFromAny writes a snapshot to path. If a server fails, as in a failover, it tries another, because systemd
// repeats a failed backup only after an hour.
func (h *host) fetchFromAny(ctx context.Context, path string) error {
	order := append([]string{h.self}, h.others...)
	for try := 1; ; try++ {
		source, usedMemory, err := h.awaitBackupSource(ctx, order)
		if err != nil {
			return err
		}
		err = h.fetchBackup(ctx, h.link(source, redisPort, ownTimeout), path, func() int64 { return h.roomBeside(usedMemory) })
		if err == nil || errors.As(err, new(noRoomError)) || try == len(order) || !sleep(ctx, time.Second) {
			return err
		}
		h.say("has got no snapshot from %s, and tries again: %v", source, err)
		order = append(slices.DeleteFunc(order, func(address string) bool { return address == source }), source)
	}
}

// roomBeside returns how many bytes of the disk are left after the room that a Redis with this used memory needs.
func (h *host) roomBeside(usedMemory int64) int64 { return h.disk().Free - neededFor(usedMemory) }

// fetchBackup writes a snapshot of source to path. If the snapshot does not fit, it deletes older backups and
// fetches again. So backups are deleted only after a first snapshot has shown that the source works, and how much
// room is needed.
func (h *host) fetchBackup(ctx context.Context, source *link, path string, room func() int64) error {
	save := func() error {
		f, err := os.Create(path)
		if err != nil {
			return err
		}
		if err := errors.Join(source.saveSnapshot(ctx, f, room(), h.nodeSettings()), f.Close()); err != nil {
			return errors.Join(err, remove(path))
		}
		return nil
	}
	err := save()
	if size, ok := errors.AsType[noRoomError](err); ok && h.freeFromBackups(int64(size)-room(), "the next backup needed the room") {
		return save()
	}
	return err
}

// nodeSettings returns the settings that go into a backup. After an error it returns nil, because a backup without
// settings is better than no backup.
func (h *host) nodeSettings() []byte {
	if h.Settings == nil {
		return nil
	}
	settings, err := h.Settings()
	h.report("add the settings to the backup", err)
	return settings
}

// spareBackups returns the nightly backups that may be deleted: those older than the newest backup whose checksum
// is right. A backup with a future date does not count as the newest, because its date comes from a wrong clock.
func (h *host) spareBackups() []string {
	all, today := h.backups(), backupPrefix+time.Now().Format(time.DateOnly)+"-9999"
	for i, path := range slices.Backward(all) {
		if _, err := aof.CheckSnapshot(path); err == nil && filepath.Base(path) < today {
			return all[:i]
		}
	}
	return nil
}

// freeFromBackups deletes the oldest backups until the given number of bytes is freed, and returns true. If all
// spare backups together are too small, it deletes none and returns false.
func (h *host) freeFromBackups(bytes int64, why string) bool {
	all := h.backups()
	if len(all) == 0 || sizeOfAll(all[:len(all)-1]) < bytes { // a quick test, because spareBackups reads whole files
		return false
	}
	spare := h.spareBackups()
	if sizeOfAll(spare) < bytes {
		return false
	}
	for ; bytes > 0 && len(spare) > 0; spare = spare[1:] {
		bytes -= sizeOf(spare[0])
		h.deleteBackup(spare[0], why)
		h.writeNote(noteDeletedBackups, noteLine(why))
	}
	return true
}

func (h *host) deleteBackup(path, why string) {
	h.say("deletes the backup %s: %s", filepath.Base(path), why)
	h.report("delete a backup", remove(path))
}

// awaitBackupSource waits until some Redis can send a snapshot, and returns its address. Among the replicas it
// prefers those that answer quickly, and then the one that comes first in order.
func (h *host) awaitBackupSource(ctx context.Context, order []string) (address string, usedMemory int64, _ error) {
	sentinels, servers := h.links(sentinelPort, askTimeout), h.links(redisPort, askTimeout)
	defer sentinels.close()
	defer servers.close()
	for end := uptime() + sourceWithin; ; {
		master, _ := h.askSentinels(ctx, sentinels, nil).newest()
		order := quickFirst(ctx, order, servers)
		infos := askServers(ctx, servers[order[0]], servers[order[1]], servers[order[2]])
		if i := backupSource(order, infos, master); i >= 0 {
			return order[i], infos[i].number("used_memory"), nil
		}
		if uptime() > end || !sleep(ctx, time.Second) {
			return "", 0, errors.New("no master serves")
		}
	}
}

// quickFirst moves the servers that answer slowly to the end. Sending a snapshot would make such a server slower
// still. It would also hide the trouble, because the keeper excuses a slow Redis while it sends a snapshot.
func quickFirst(ctx context.Context, addresses []string, servers links) []string {
	var quick, others []string
	for _, address := range addresses {
		if answersQuickly(ctx, servers[address]) {
			quick = append(quick, address)
		} else {
			others = append(others, address)
		}
	}
	return append(quick, others...)
}

// answersQuickly pings a server several times, because a server that is starved of CPU still answers at once in the
// moments when it runs.
func answersQuickly(ctx context.Context, server *link) bool {
	const probes = 3
	if server.ask(ctx, "ping").Err() != nil { // not timed, because it opens the connection
		return false
	}
	for range probes {
		sleep(ctx, slowish)
		if asked := uptime(); server.ask(ctx, "ping").Err() != nil || uptime()-asked >= slow {
			return false
		}
	}
	return true
}

// backupSource returns the index of the server to fetch from: a replica that is linked to the master, so that the
// master need not fork, or else the master. It returns -1 if there is neither.
func backupSource(addresses []string, infos []fields, master string) int {
	if i := slices.IndexFunc(infos, func(f fields) bool { return f.isLinked() && f["master_host"] == master }); i >= 0 {
		return i
	}
	if i := slices.Index(addresses, master); i >= 0 && infos[i].serves() {
		return i
	}
	return -1
}

// watchBackups runs tendBackups each second. It has a goroutine of its own, because checking a backup reads the
// whole file.
func (k *keeper) watchBackups(ctx context.Context) {
	var short streak
	for sleep(ctx, time.Second) {
		k.tendBackups(&short, k.latest().facts.Disk, uptime())
	}
}

// tendBackups deletes older backups each time the disk has been short for a minute, if that frees enough for Redis.
func (h *host) tendBackups(short *streak, d health.Disk, now time.Duration) {
	if short.add(d.Size > 0 && d.IsShort(), now) >= shortFor {
		h.freeFromBackups(d.Needed-d.Free, "Redis needed the room")
		*short = streak{}
	}
}

// backupFacts describes the backups for the status. While there is no backup, their age counts from the first start
// of the keeper, which the file backups-since records. It reports nothing if the timer is masked, because the
// operator then wants no backups.
func (h *host) backupFacts() (b health.Backup) {
	if target, _ := os.Readlink(health.Root() + "/etc/systemd/system/kelpie-backup.timer"); target == os.DevNull {
		return b
	}
	_, b.Error = h.note(noteBackup)
	newest := filepath.Join(h.data, "backups-since")
	if all := h.backups(); all != nil {
		newest, b.Count = all[len(all)-1], len(all)
	}
	if b.Count < keptBackups {
		_, b.Deleted = h.note(noteDeletedBackups)
	}
	if info, err := os.Stat(newest); err == nil {
		b.Hours = int(time.Since(info.ModTime()).Hours())
	} else if b.Count == 0 {
		_ = os.WriteFile(newest, nil, 0o600) // a disk that cannot be written is reported elsewhere
	}
	return b
}
