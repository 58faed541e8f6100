package machine

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/kelpiehq/kelpie/internal/machine/aof"
	"github.com/kelpiehq/kelpie/internal/redis/health"
)

// Redis exits when it cannot write to its disk, and if that happens on two machines, nobody can even purge jobs to
// make room. So the keeper acts before the disks are full:
//
//   - It reports a disk as short if the free room is less than twice the used memory plus 512 MB.
//   - Redis now and then rewrites its append-only file into a new, compact one (a "rewrite"). While the disk is
//     short, the keeper limits the size of that new file, so that the rewrite fails instead of Redis.
//   - If two disks have less than 256 MB free, it applies the "brake": it sets the master's maxmemory to a tiny
//     value, so that Redis refuses new jobs as if it were full. Existing jobs can still run and be purged.
//
// The decisions are in decide.go. The code here measures the disk, and carries them out.

const (
	brakeBelow = 256 << 20 // the brake is applied below this many free bytes
	// The brake is released at releaseAbove free bytes. That is only a little more than brakeBelow, for two
	// reasons. A purge of jobs may free little room. And the end of a rewrite, when the old and the new file both
	// exist, may apply the brake for a moment, which must then end by itself.
	releaseAbove = 320 << 20
	spareRoom    = 64 << 20 // what a rewrite must leave free
)

// neededFor returns the free room that a Redis needs for a rewrite and a full copy. It is more than brakeBelow, so
// that a short disk is reported before new jobs are refused.
func neededFor(usedMemory int64) int64 { return 2*usedMemory + 2*brakeBelow }

// temporaryFiles returns the files of a rewrite or a copy that is running, or was killed.
func (h *host) temporaryFiles() []string {
	return append(filesIn(h.data, "temp-*"), filesIn(h.aofDir(), "temp-*")...)
}

// filesIn returns the paths of the files in dir whose names match.
func filesIn(dir, pattern string) (paths []string) {
	entries, _ := os.ReadDir(dir) // a missing folder contains no files
	for _, e := range entries {
		if ok, _ := filepath.Match(pattern, e.Name()); ok {
			paths = append(paths, filepath.Join(dir, e.Name()))
		}
	}
	return paths
}

// removeTemporaryFiles deletes what a killed Redis has left behind. It must not be called while Redis runs.
func (h *host) removeTemporaryFiles() {
	for _, path := range h.temporaryFiles() {
		h.report("delete a temporary file", os.RemoveAll(path))
	}
}

func sizeOf(path string) int64 {
	info, err := os.Stat(path)
	if err != nil {
		return 0
	}
	return info.Size()
}

func sizeOfAll(paths []string) (size int64) {
	for _, path := range paths {
		size += sizeOf(path)
	}
	return size
}

func (h *host) space() health.Disk {
	var s syscall.Statfs_t
	if syscall.Statfs(h.data, &s) != nil {
		return health.Disk{}
	}
	return health.Disk{
		Free: int64(s.Bavail) * int64(s.Bsize), Size: int64(s.Blocks) * int64(s.Bsize),
		NoInodes: s.Files > 0 && s.Ffree == 0, // some file systems report no inodes at all
	}
}

// disk is like space, but counts temporary files as free room, so that a running rewrite does not make the disk
// look short.
func (h *host) disk() health.Disk {
	d := h.space()
	d.Free += sizeOfAll(h.temporaryFiles())
	return d
}

// testWrite writes and deletes a small file. If that fails, it returns the bare error of the system, such as
// "read-only file system".
func (h *host) testWrite() error {
	path := filepath.Join(h.data, "test-write")
	// The keeper and a starting Redis may both do this, so the file may be gone already.
	err := errors.Join(os.WriteFile(path, []byte("test"), 0o600), remove(path))
	if errno, ok := errors.AsType[syscall.Errno](err); ok {
		return errno
	}
	return err
}

// dumpState says what the presence of dump.rdb means. A replica receives a full copy of the master's data in that
// file, loads it, and then rewrites its append-only files. Until that rewrite has succeeded, those files are
// outdated.
type dumpState int

const (
	noDump       dumpState = iota // there is no such file, or the operator has made it with SAVE
	leftOver                      // the append-only files are newer
	notRewritten                  // a restart would load older data than Redis has
)

// dumpState classifies dump.rdb, whose file info is dump or nil. info must have been requested after dump was read.
func (h *host) dumpState(dump os.FileInfo, info fields) dumpState {
	if dump == nil {
		return noDump
	}
	if saved := time.Unix(info.number("rdb_last_save_time"), 0); info.number("rdb_saves") > 0 && dump.ModTime().Sub(saved).Abs() < time.Minute {
		return noDump
	}
	files, _ := aof.List(h.aofDir()) // without a manifest, files.Base is ""
	if base, err := os.Stat(files.Base); err == nil && base.ModTime().After(dump.ModTime()) {
		return leftOver
	}
	return notRewritten
}

// rewriteLimit returns how large the file of a rewrite may grow. free is the room that would be free without that
// file.
func rewriteLimit(free int64) int64 { return free - min(spareRoom, free/2) }

// limitRewrite keeps the child process of a rewrite from filling the disk, which would end Redis. It sets a limit
// on the size of that process's files. A rewrite that reaches the limit fails, and Redis deletes its file.
func (h *host) limitRewrite(info fields) {
	const prefix = "temp-rewriteaof-"
	redisPID := info.number("process_id")
	for _, path := range filesIn(h.data, prefix+"*.aof") {
		child := number(strings.TrimSuffix(strings.TrimPrefix(filepath.Base(path), prefix), ".aof"))
		if child > 0 && redisPID > 0 && kernelNumber(fmt.Sprintf("/proc/%d/status", child), "PPid:") == redisPID {
			h.emptyDump(info)
			written := sizeOf(path)
			if err := limitFileSize(child, rewriteLimit(written+h.space().Free)); !errors.Is(err, syscall.ESRCH) {
				h.report("limit the rewrite", err)
			}
		}
	}
}

// emptyDump truncates a dump.rdb that Redis has loaded already, so that the rewrite can use its room. The file is
// not deleted, because its presence still shows that the append-only files are outdated.
func (h *host) emptyDump(info fields) {
	if dump, err := os.Stat(h.dump()); err == nil && dump.Size() > 0 && h.dumpState(dump, info) == notRewritten {
		h.report("empty dump.rdb", os.Truncate(h.dump(), 0))
	}
}

// savedMaxmemory returns the path of the file that keeps the operator's maxmemory while the brake replaces it. The
// keeper writes that file in advance, while the disk still has room.
func (h *host) savedMaxmemory() string { return filepath.Join(h.data, "maxmemory") }

// brake makes Redis refuse new jobs. It fails if the operator's maxmemory was not saved, because it could then not
// be restored.
func (h *host) brake(ctx context.Context, own *link) error {
	if readText(h.savedMaxmemory()) == "" {
		return errors.New("maxmemory could not be saved")
	}
	return own.ask(ctx, "config", "set", "maxmemory", health.Brake).Err()
}

// release ends the brake. If a Sentinel has made Redis write its configuration meanwhile, redis.conf contains the
// brake too, and release has it written again.
func (h *host) release(ctx context.Context, own *link) error {
	if err := own.ask(ctx, "config", "set", "maxmemory", h.operatorsMaxmemory()).Err(); err != nil {
		return err
	}
	if setting(h.redisConf(), "maxmemory") != fmt.Sprint(health.Brake) {
		return nil
	}
	return own.ask(ctx, "config", "rewrite").Err()
}

// releaseInConf removes the brake from the redis.conf of a Redis that is not running.
func (h *host) releaseInConf() error {
	if setting(h.redisConf(), "maxmemory") != fmt.Sprint(health.Brake) {
		return nil
	}
	return set(h.redisConf(), "maxmemory", h.operatorsMaxmemory())
}

// operatorsMaxmemory returns the saved maxmemory. If the file is missing, or has far too small a number because it
// was cut off, it returns the default for this machine.
func (h *host) operatorsMaxmemory() string {
	if saved := readText(h.savedMaxmemory()); saved == "0" || number(saved) > health.Brake {
		return saved
	}
	return strings.Fields(h.memorySettings())[1]
}

// afterKeeper is run by systemd when the keeper has ended, for whatever reason. It deletes the file in which the
// keeper publishes the health of the machines, because that file would go stale. And it releases the brake, which
// nobody else would do.
func (h *host) afterKeeper(ctx context.Context) error {
	h.report("delete the facts", remove(health.File()))
	own := h.link(h.self, redisPort, 2*askTimeout)
	defer own.close()
	switch info := own.info(ctx); {
	case !info.answers():
		return h.releaseInConf()
	case info.number("maxmemory") == health.Brake:
		return h.release(ctx, own)
	}
	return nil
}
