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

// Each machine makes daily backups of its own, so they survive the loss of any one.
const (
	keptBackups  = 7
	backupPrefix = "kelpie-"
	sourceWithin = 10 * time.Minute // as after a boot
	shortFor     = time.Minute      // then Redis gets the room of older backups
)

func (h *host) backupDir() string { return filepath.Join(h.data, "backups") }

// backups returns their paths, the oldest first.
func (h *host) backups() []string { return filesIn(h.backupDir(), backupPrefix+"*.rdb") }

// dailyBackup does nothing if there is one of today, so that no repeat pushes older days out.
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
	old := slices.DeleteFunc(h.backups(), func(path string) bool { return path == made }) // the clock may have been set back
	for ; len(old) >= keptBackups; old = old[1:] {
		h.deleteBackup(old[0], "seven newer ones are there")
	}
	return nil
}

// fetchFromAny asks another server if one fails, as in a failover. The next try of the unit is an hour away.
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

// roomBeside returns how much of the disk a Redis of this size does not need.
func (h *host) roomBeside(usedMemory int64) int64 { return h.disk().Free - neededFor(usedMemory) }

// fetchBackup deletes older backups only after a first snapshot has shown that the source works, and
// how much room it takes.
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

// nodeSettings returns nil after an error: a backup without them is better than none.
func (h *host) nodeSettings() []byte {
	if h.Settings == nil {
		return nil
	}
	settings, err := h.Settings()
	h.report("add the settings to the backup", err)
	return settings
}

// spareBackups returns the nightly backups that are older than the newest one that passes its check now. One
// from the future does not count as the newest, since a clock was wrong.
func (h *host) spareBackups() []string {
	all, today := h.backups(), backupPrefix+time.Now().Format(time.DateOnly)+"-9999"
	for i, path := range slices.Backward(all) {
		if _, err := aof.CheckSnapshot(path); err == nil && filepath.Base(path) < today {
			return all[:i]
		}
	}
	return nil
}

// freeFromBackups deletes the oldest backups if that frees so many bytes, and else none. It reports whether it has.
func (h *host) freeFromBackups(bytes int64, why string) bool {
	all := h.backups()
	if len(all) == 0 || sizeOfAll(all[:len(all)-1]) < bytes { // this spares the reading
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

// awaitBackupSource prefers the servers that answer quickly, and then those that come first in order.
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

// quickFirst moves the servers that answer slowly to the end. A snapshot would add to their trouble,
// and hide it: a Redis that sends one is excused for being slow.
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

// answersQuickly asks several times, since a starved server answers at once while it has the CPU.
func answersQuickly(ctx context.Context, server *link) bool {
	const probes = 3
	if server.ask(ctx, "ping").Err() != nil { // it opens the connection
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

// backupSource chooses a current replica, so that the master need not fork. It returns -1 without a master.
func backupSource(addresses []string, infos []fields, master string) int {
	if i := slices.IndexFunc(infos, func(f fields) bool { return f.isLinked() && f["master_host"] == master }); i >= 0 {
		return i
	}
	if i := slices.Index(addresses, master); i >= 0 && infos[i].serves() {
		return i
	}
	return -1
}

// watchBackups has a goroutine of its own, since it may read whole backups.
func (k *keeper) watchBackups(ctx context.Context) {
	var short streak
	for sleep(ctx, time.Second) {
		k.tendBackups(&short, k.latest().facts.Disk, uptime())
	}
}

// tendBackups gives Redis the room of older backups after each minute of a short disk.
func (h *host) tendBackups(short *streak, d health.Disk, now time.Duration) {
	if short.add(d.Size > 0 && d.IsShort(), now) >= shortFor {
		h.freeFromBackups(d.Needed-d.Free, "Redis needed the room")
		*short = streak{}
	}
}

// backupFacts counts from the first start of the keeper while there is no backup. An operator who has
// masked the timer wants none.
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
		_ = os.WriteFile(newest, nil, 0o600) // the facts name a disk that cannot be written
	}
	return b
}
