package machines

import (
	"bytes"
	"context"
	_ "embed"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"time"

	"github.com/kelpiehq/kelpie/chaos/process"
	"github.com/kelpiehq/kelpie/internal/lab/cc"
	"github.com/kelpiehq/kelpie/internal/machine/aof"
)

// NeedsSick is the need of a fault that makes a disk or a clock sick.
const NeedsSick = "three machines with disks in memory, and a C compiler"

// Wrong is the phase of a fault's event that records a broken promise. Its note says which.
const Wrong = "wrong"

//go:embed shim/sick.c
var shimSource []byte

// The knobs of the shim.
const (
	syncDelayMS = iota
	clockShiftS
	childrenFail
	knobs
)

const diskSize = 8 << 30 // a disk in memory takes only what it holds

func command(ctx context.Context, program string, args ...string) error {
	if out, err := exec.CommandContext(ctx, program, args...).CombinedOutput(); err != nil {
		return fmt.Errorf("%s %s: %w: %s", program, args, err, out)
	}
	return nil
}

func buildShim(ctx context.Context, dir string) (path string, _ error) {
	path = filepath.Join(dir, "sick.so")
	return path, cc.Build(ctx, path, shimSource, "-shared", "-fPIC")
}

func shimEnv(shim, knobFile string) []string {
	return []string{"LD_PRELOAD=" + shim, "SICK_KNOBS=" + knobFile}
}

func writeKnobs(path string, sync time.Duration) error {
	all := make([]byte, 8*knobs)
	binary.NativeEndian.PutUint64(all[8*syncDelayMS:], uint64(sync.Milliseconds()))
	return os.WriteFile(path, all, 0o600)
}

// SlowSyncs returns environment variables that delay each sync of another server than those of the
// machines. They have no effect on a program that bypasses the C library. dir gets two small files.
func SlowSyncs(ctx context.Context, dir string, by time.Duration) (env []string, _ error) {
	shim, err := buildShim(ctx, dir)
	if err != nil {
		return nil, err
	}
	knobFile := filepath.Join(dir, "sick.knobs")
	return shimEnv(shim, knobFile), writeKnobs(knobFile, by)
}

// MountDisk makes a folder with a disk in memory, on which a sync takes no time. The group removes the disk.
func MountDisk(ctx context.Context, g *process.Group, dir string) error {
	if _, err := g.AddCleanup("sh", "-c", `! mountpoint -q "$1" || umount "$1"`, "sh", dir); err != nil {
		return err
	}
	return errors.Join(os.MkdirAll(dir, 0o700), command(ctx, "mount", "-t", "tmpfs", "-o", fmt.Sprint("size=", diskSize), "tmpfs", dir))
}

// prepareSickness gives the machine a disk of its own, and the knobs of the shim.
func (m *Machine) prepareSickness(ctx context.Context, g *process.Group) error {
	return errors.Join(MountDisk(ctx, g, m.disk()), writeKnobs(m.knobFile(UnitRedis), m.sync), writeKnobs(m.knobFile(UnitSentinel), m.sync))
}

func (m *Machine) disk() string                { return filepath.Join(m.root, "var/lib") }
func (m *Machine) knobFile(unit string) string { return filepath.Join(m.root, unit+".knobs") }

func (m *Machine) sickEnv(unit string) []string {
	if m.shim == "" || unit == UnitKeeper {
		return nil
	}
	return shimEnv(m.shim, m.knobFile(unit))
}

func (m *Machine) turn(knob int, to int64, units ...string) (all error) {
	for _, unit := range units {
		f, err := os.OpenFile(m.knobFile(unit), os.O_WRONLY, 0)
		if err != nil {
			return err
		}
		_, err = f.WriteAt(binary.NativeEndian.AppendUint64(nil, uint64(to)), 8*int64(knob))
		all = errors.Join(all, err, f.Close())
	}
	return all
}

// SlowDisk delays each sync of Redis and the Sentinel, at least by Options.Sync.
func (m *Machine) SlowDisk(by time.Duration) error {
	return m.turn(syncDelayMS, max(by, m.sync).Milliseconds(), UnitRedis, UnitSentinel)
}

// ShiftClock sets how far the clock of some units is ahead.
func (m *Machine) ShiftClock(by time.Duration, units ...string) error {
	return m.turn(clockShiftS, int64(by.Seconds()), units...)
}

// FailRewrites lets Redis write, but not its child processes.
func (m *Machine) FailRewrites() error { return m.turn(childrenFail, 1, UnitRedis) }

func (m *Machine) remount(ctx context.Context, options string) error {
	return command(ctx, "mount", "-o", "remount,"+options, m.disk())
}

// LeaveFree shrinks the disk until so many bytes are free. It fails if the files have grown meanwhile.
func (m *Machine) LeaveFree(ctx context.Context, free int64) error {
	var s syscall.Statfs_t
	if err := syscall.Statfs(m.disk(), &s); err != nil {
		return err
	}
	return m.remount(ctx, fmt.Sprint("size=", int64(s.Blocks-s.Bfree)*int64(s.Bsize)+free))
}

// ReadOnly kills Redis, as its first failed write would. It fails while a file is open for writing.
func (m *Machine) ReadOnly(ctx context.Context) error {
	m.Signal(UnitRedis, syscall.SIGKILL)
	return m.remount(ctx, "ro")
}

// LosePackets drops a fifth of the packets in each direction.
func (m *Machine) LosePackets(ctx context.Context) error {
	some := []string{"-m", "statistic", "--mode", "random", "--probability", "0.2"}
	return errors.Join(m.drop(ctx, "INPUT", append(some, "-i", "eth0")...), m.drop(ctx, "OUTPUT", append(some, "-o", "eth0")...))
}

// Cure ends each sickness of the disk and the clock. It also lets the keeper forget that it has
// given way, that Redis must rest, and its crashes.
func (m *Machine) Cure(ctx context.Context) error {
	if m.shim == "" {
		return nil
	}
	err := errors.Join(m.remount(ctx, fmt.Sprint("rw,nr_inodes=1m,size=", diskSize)), m.SlowDisk(0), m.ShiftClock(0, UnitRedis, UnitSentinel), m.turn(childrenFail, 0, UnitRedis))
	for _, note := range []string{"gave-way", "rest", "crashes"} {
		err = errors.Join(err, os.RemoveAll(filepath.Join(m.runDir(), note)))
	}
	return err
}

// Harm changes the content of a file.
type Harm func(content []byte) []byte

// lostBytes is about a second of the load of a run.
const lostBytes = 60_000

// These are what a power cut or a bad disk may do.
var (
	CutEnd   Harm = func(b []byte) []byte { return b[:max(len(b)-lostBytes, len(b)/2)] }
	CutAll   Harm = func([]byte) []byte { return nil }
	NullEnd  Harm = func(b []byte) []byte { clear(b[len(CutEnd(b)):]); return b }
	AddNulls Harm = func(b []byte) []byte { return append(b, bytes.Repeat([]byte{0}, 4096)...) }
	Damage   Harm = damageMiddle
)

// damageMiddle puts null bytes into the middle of a file. They cover the header of a value, since
// append-only files have no checksum: nothing can notice a hole inside one large payload.
func damageMiddle(b []byte) []byte {
	from := bytes.LastIndex(b[:len(b)/2], []byte("\r\n$"))
	if from < 0 { // a snapshot, which has a checksum
		from = len(b) / 2
	}
	clear(b[from : from+min(len(b)/4, 4096)])
	return b
}

// HarmFile harms the last append-only file of a machine that is off, or its snapshot.
func (m *Machine) HarmFile(harm Harm, snapshot bool) error {
	files, err := aof.List(filepath.Join(m.dataDir(), "appendonlydir"))
	if err != nil {
		return err
	}
	path := files.Increments[len(files.Increments)-1]
	if snapshot {
		path = files.Base
	}
	content, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	return os.WriteFile(path, harm(content), 0o600)
}

// UseUpInodes leaves the disk no inode for a new file.
func (m *Machine) UseUpInodes(ctx context.Context) error {
	var s syscall.Statfs_t
	if err := syscall.Statfs(m.disk(), &s); err != nil {
		return err
	}
	return m.remount(ctx, fmt.Sprint("nr_inodes=", s.Files-s.Ffree))
}

// SetHealthySync sets the time of a sync on the machine's disk while no fault slows it.
func (m *Machine) SetHealthySync(d time.Duration) error {
	m.sync = d
	return m.SlowDisk(0)
}
