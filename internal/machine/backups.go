package machine

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/internal/redis/health"
)

// Each machine makes daily backups of its own, so they survive the loss of any one.
const (
	keptBackups  = 7
	backupPrefix = "kelpie-"
	sourceWithin = 10 * time.Minute // as after a boot

	noteBackup = "backup" // when the last backup has failed, and why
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
	if err := exec.CommandContext(ctx, "redis-check-rdb", unfinished).Run(); err != nil {
		return fmt.Errorf("redis-check-rdb has refused the snapshot: %w", err)
	}
	made := filepath.Join(h.backupDir(), backupPrefix+time.Now().Format("2006-01-02-1504")+".rdb")
	if err := errors.Join(os.Rename(unfinished, made), syncDir(h.backupDir())); err != nil {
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
		room := func() int64 { return h.disk().Free - neededFor(usedMemory) }
		for old := h.backups(); len(old) > 1 && room() < usedMemory; old = old[1:] { // a snapshot is smaller than that
			h.deleteBackup(old[0], "the next needs its room")
		}
		err = h.fetchSnapshot(ctx, source, path, room())
		if err == nil || errors.Is(err, errNoRoom) || try == len(order) || !sleep(ctx, time.Second) {
			return err
		}
		h.say("has got no snapshot from %s, and tries again: %v", source, err)
		if err := remove(path); err != nil {
			return err
		}
		order = append(slices.DeleteFunc(order, func(address string) bool { return address == source }), source)
	}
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

var errNoRoom = errors.New("it would take room on the disk that Redis needs")

// fetchSnapshot writes at most room bytes.
func (h *host) fetchSnapshot(ctx context.Context, source, path string, room int64) error {
	const block = 512 // of ulimit
	if room < block {
		return errNoRoom
	}
	as, limited := h.peerLogin(), []string{"-c", `ulimit -c 0 && ulimit -f "$0" && exec "$@"`, fmt.Sprint(room / block), "redis-cli"}
	fetch := exec.CommandContext(ctx, "/bin/sh", append(limited, as.cliArgs(source, "--rdb", path)...)...)
	fetch.Env = as.cliEnv()
	out, err := fetch.CombinedOutput()
	switch lines := strings.Split(strings.TrimSpace(string(out)), "\n"); {
	case err == nil:
		return nil
	case sizeOf(path) > room-block:
		return errNoRoom
	default:
		return fmt.Errorf("redis-cli: %w: %s", err, lines[len(lines)-1])
	}
}

// givesUpBackup reports that the oldest backup must make room for Redis. The last one stays until
// a single rewrite or copy would not fit, so the alert about the disk comes first.
func givesUpBackup(d health.Disk, backups int) bool {
	return backups > 1 && d.IsShort() || backups == 1 && d.Free < d.Needed/2
}

// tendBackups deletes at most one, since the facts are older than that.
func (k *keeper) tendBackups(d health.Disk) {
	if all := k.backups(); d.Size > 0 && givesUpBackup(d, len(all)) {
		k.deleteBackup(all[0], "Redis needs its room")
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
	if info, err := os.Stat(newest); err == nil {
		b.Hours = int(time.Since(info.ModTime()).Hours())
	} else if b.Count == 0 {
		_ = os.WriteFile(newest, nil, 0o600) // the facts name a disk that cannot be written
	}
	return b
}
