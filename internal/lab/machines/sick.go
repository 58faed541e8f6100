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

// A machine is sick if it still runs, but badly: its disk is slow, full or read-only, its clock is wrong, or it
// loses packets. The keepers must detect and heal such a machine, and chaos runs cause these faults with the
// methods here.
//
// Two tools make that possible. Each machine's disk is a tmpfs, which can be remounted with less space or as
// read-only. And Redis and the Sentinel run with the shim, a small LD_PRELOAD library (shim/sick.c) that delays
// syncs, fails them, or shifts the clock. The shim reads its settings, the knobs, from a file, so a fault can
// change them while the program runs.

// NeedsSick names the precondition of a chaos fault that makes a disk or a clock sick.
const NeedsSick = "three machines with disks in memory, and a C compiler"

// Wrong is the phase of the event with which a fault records that Kelpie broke a promise. The event's note says
// which promise.
const Wrong = "wrong"

//go:embed shim/sick.c
var shimSource []byte

// These are the indexes of the knobs in their file, in the same order as in shim/sick.c.
const (
	syncDelayMS = iota
	clockShiftS
	childrenFail
	knobs
)

const diskSize = 8 << 30 // a tmpfs uses only as much memory as its files need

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

// SlowSyncs returns environment variables that delay each disk sync of a program by the given time. It is meant for
// servers that are not part of the three machines. The variables have no effect on a program that bypasses the C
// library. SlowSyncs writes the shim and its knobs into dir.
func SlowSyncs(ctx context.Context, dir string, by time.Duration) (env []string, _ error) {
	shim, err := buildShim(ctx, dir)
	if err != nil {
		return nil, err
	}
	knobFile := filepath.Join(dir, "sick.knobs")
	return shimEnv(shim, knobFile), writeKnobs(knobFile, by)
}

// MountDisk creates dir and mounts a tmpfs there, on which a sync takes no time. Closing g unmounts it.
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

// turn sets one knob of the shim for the given units. Their running programs see the new value at once.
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

// SlowDisk delays each sync of Redis and the Sentinel by the given time, but never by less than Options.Sync.
func (m *Machine) SlowDisk(by time.Duration) error {
	return m.turn(syncDelayMS, max(by, m.sync).Milliseconds(), UnitRedis, UnitSentinel)
}

// ShiftClock sets how far the clock of some units is ahead.
func (m *Machine) ShiftClock(by time.Duration, units ...string) error {
	return m.turn(clockShiftS, int64(by.Seconds()), units...)
}

// FailRewrites makes the syncs of Redis's child processes fail, so that rewrites of the AOF and snapshots fail.
// Redis itself can still write.
func (m *Machine) FailRewrites() error { return m.turn(childrenFail, 1, UnitRedis) }

func (m *Machine) remount(ctx context.Context, options string) error {
	return command(ctx, "mount", "-o", "remount,"+options, m.disk())
}

// LeaveFree shrinks the disk so that only the given number of bytes is free. It fails if the files outgrow the new
// size in the meantime.
func (m *Machine) LeaveFree(ctx context.Context, free int64) error {
	var s syscall.Statfs_t
	if err := syscall.Statfs(m.disk(), &s); err != nil {
		return err
	}
	return m.remount(ctx, fmt.Sprint("size=", int64(s.Blocks-s.Bfree)*int64(s.Bsize)+free))
}

// ReadOnly makes the disk read-only. It first kills Redis, as the first failed write would, because the remount
// fails while a file is open for writing.
func (m *Machine) ReadOnly(ctx context.Context) error {
	m.Signal(UnitRedis, syscall.SIGKILL)
	return m.remount(ctx, "ro")
}

// LosePackets drops a fifth of the packets in each direction.
func (m *Machine) LosePackets(ctx context.Context) error {
	some := []string{"-m", "statistic", "--mode", "random", "--probability", "0.2"}
	return errors.Join(m.drop(ctx, "INPUT", append(some, "-i", "eth0")...), m.drop(ctx, "OUTPUT", append(some, "-o", "eth0")...))
}

// Cure ends all faults of the disk and the clock. It also deletes the keeper's notes on when it last stopped a slow
// master or a failing replica, and on the crashes of Redis, so that the next fault meets a fresh keeper.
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

// lostBytes is about as much as Redis appends to its AOF in one second of a chaos run.
const lostBytes = 60_000

// These harms imitate what a power cut or a bad disk may do to a file.
var (
	CutEnd   Harm = func(b []byte) []byte { return b[:max(len(b)-lostBytes, len(b)/2)] }
	CutAll   Harm = func([]byte) []byte { return nil }
	NullEnd  Harm = func(b []byte) []byte { clear(b[len(CutEnd(b)):]); return b }
	AddNulls Harm = func(b []byte) []byte { return append(b, bytes.Repeat([]byte{0}, 4096)...) }
	Damage   Harm = damageMiddle
)

// damageMiddle overwrites the middle of a file with null bytes. It begins at the header of a value, because an AOF
// has no checksum, so nothing could notice a hole that lies inside one large payload.
func damageMiddle(b []byte) []byte {
	from := bytes.LastIndex(b[:len(b)/2], []byte("\r\n$"))
	if from < 0 { // the file is a snapshot, whose checksum reveals damage anywhere
		from = len(b) / 2
	}
	clear(b[from : from+min(len(b)/4, 4096)])
	return b
}

// HarmFile applies harm to the newest part of the AOF of a machine that is off. With snapshot, it harms the AOF's
// base snapshot instead.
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
