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

const (
	brakeBelow   = 256 << 20 // bytes free
	releaseAbove = 320 << 20 // not much more: a purge may free little, and the end of a rewrite may brake for a moment
	spareRoom    = 64 << 20  // that a rewrite must leave
)

// neededFor returns the free room that a Redis needs for a rewrite and a whole copy. It is more than
// the brake needs, so that the problem comes first.
func neededFor(usedMemory int64) int64 { return 2*usedMemory + 2*brakeBelow }

// temporaryFiles are those of a rewrite or a copy that runs, or that was killed.
func (h *host) temporaryFiles() []string {
	return append(filesIn(h.data, "temp-*"), filesIn(h.aofDir(), "temp-*")...)
}

// filesIn returns the paths of the files in dir whose names match.
func filesIn(dir, pattern string) (paths []string) {
	entries, _ := os.ReadDir(dir) // a missing folder has none
	for _, e := range entries {
		if ok, _ := filepath.Match(pattern, e.Name()); ok {
			paths = append(paths, filepath.Join(dir, e.Name()))
		}
	}
	return paths
}

// removeTemporaryFiles must not run beside Redis.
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
		NoInodes: s.Files > 0 && s.Ffree == 0, // some file systems count none
	}
}

// disk counts temporary files as free, so that a rewrite changes no verdict.
func (h *host) disk() health.Disk {
	d := h.space()
	d.Free += sizeOfAll(h.temporaryFiles())
	return d
}

// testWrite returns the error of the system, such as "read-only file system".
func (h *host) testWrite() error {
	path := filepath.Join(h.data, "test-write")
	err := errors.Join(os.WriteFile(path, []byte("test"), 0o600), remove(path)) // the keeper and a boot may both do this
	if errno, ok := errors.AsType[syscall.Errno](err); ok {
		return errno
	}
	return err
}

// dumpState says what the file dump.rdb means.
type dumpState int

const (
	noDump       dumpState = iota // there is none, or the operator has saved it
	leftOver                      // the append-only files are newer
	notRewritten                  // a restart would load older data than Redis has
)

// dumpState needs an INFO that was asked for after dump was read.
func (h *host) dumpState(dump os.FileInfo, info fields) dumpState {
	if dump == nil {
		return noDump
	}
	if saved := time.Unix(info.number("rdb_last_save_time"), 0); info.number("rdb_saves") > 0 && dump.ModTime().Sub(saved).Abs() < time.Minute {
		return noDump
	}
	files, _ := aof.List(h.aofDir()) // without a manifest it has no base
	if base, err := os.Stat(files.Base); err == nil && base.ModTime().After(dump.ModTime()) {
		return leftOver
	}
	return notRewritten
}

// rewriteLimit returns how large the file of a rewrite may become, if this much is free without it.
func rewriteLimit(free int64) int64 { return free - min(spareRoom, free/2) }

// limitRewrite keeps the child process that rewrites from filling the disk, which would end Redis.
// A rewrite that reaches the limit fails, and Redis deletes its file.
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

// emptyDump gives a rewrite the room of the copy that Redis has just loaded. The empty file still
// shows that this rewrite is the first.
func (h *host) emptyDump(info fields) {
	if dump, err := os.Stat(h.dump()); err == nil && dump.Size() > 0 && h.dumpState(dump, info) == notRewritten {
		h.report("empty dump.rdb", os.Truncate(h.dump(), 0))
	}
}

// savedMaxmemory is the file with the operator's value, which the brake replaces. It is written
// beforehand, while the disk has room.
func (h *host) savedMaxmemory() string { return filepath.Join(h.data, "maxmemory") }

func (h *host) brake(ctx context.Context, own *link) error {
	if readText(h.savedMaxmemory()) == "" {
		return errors.New("maxmemory could not be saved")
	}
	return own.ask(ctx, "config", "set", "maxmemory", health.Brake).Err()
}

// release also rewrites redis.conf, since a Sentinel may have stored the brake there.
func (h *host) release(ctx context.Context, own *link) error {
	if err := own.ask(ctx, "config", "set", "maxmemory", h.operatorsMaxmemory()).Err(); err != nil {
		return err
	}
	if setting(h.redisConf(), "maxmemory") != fmt.Sprint(health.Brake) {
		return nil
	}
	return own.ask(ctx, "config", "rewrite").Err()
}

// releaseInConf releases the brake of a Redis that does not run.
func (h *host) releaseInConf() error {
	if setting(h.redisConf(), "maxmemory") != fmt.Sprint(health.Brake) {
		return nil
	}
	return set(h.redisConf(), "maxmemory", h.operatorsMaxmemory())
}

// operatorsMaxmemory falls back to the value of a new machine. A cut file has far too small a number.
func (h *host) operatorsMaxmemory() string {
	if saved := readText(h.savedMaxmemory()); saved == "0" || number(saved) > health.Brake {
		return saved
	}
	return strings.Fields(h.memorySettings())[1]
}

// afterKeeper runs when the keeper has ended, for whatever reason. Nobody else would release the brake.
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
