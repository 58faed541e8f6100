package machine

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/kelpiehq/kelpie/internal/basics/atomicfile"
	"github.com/kelpiehq/kelpie/internal/basics/plaintext"
	"github.com/kelpiehq/kelpie/internal/redis/health"
)

const (
	masterName   = "kelpie-confirmed"
	redisPort    = "6379"
	sentinelPort = "26379"

	tick = 500 * time.Millisecond // between two looks
)

// host is this machine.
type host struct {
	Program
	stdout, stderr io.Writer
	said           sync.Map // when each line was last logged

	etc, data, run string   // folders
	self           string   // address
	all, others    []string // addresses
}

// load reads what the installer has written.
func (h *host) load() error {
	syscall.Umask(0o077)
	h.etc, h.data = health.Root()+"/etc/kelpie-redis", health.Root()+health.DataDir
	h.run = filepath.Dir(health.File())
	h.self = readText(h.etc, "address")
	h.all = strings.Fields(readText(h.etc, "machines"))
	h.others = slices.DeleteFunc(slices.Clone(h.all), func(m string) bool { return m == h.self })
	switch {
	case h.self == "":
		return fmt.Errorf("cannot read %s/address: run this as root, on one of the three machines", h.etc)
	case len(h.all) != 3 || len(h.others) != 2:
		return fmt.Errorf("%s/machines must list three addresses, with %s: run this on one of the three machines", h.etc, h.self)
	case h.adminLogin().password == "":
		return fmt.Errorf("cannot read %s/admin.password", h.etc)
	}
	return nil
}

func (h *host) redisConf() string    { return filepath.Join(h.data, "redis.conf") }
func (h *host) sentinelConf() string { return filepath.Join(h.data, "sentinel.conf") }
func (h *host) aofDir() string       { return filepath.Join(h.data, "appendonlydir") }

// dump is where a replica stores a whole copy before it loads it.
func (h *host) dump() string { return filepath.Join(h.data, "dump.rdb") }

// say repeats a line only after some time, since a step that fails is tried at each tick.
func (h *host) say(format string, args ...any) {
	const quietFor = 10 * time.Second
	line := fmt.Sprintf(format, args...)
	if at, isKnown := h.said.Load(line); !isKnown || uptime()-at.(time.Duration) > quietFor {
		h.said.Store(line, uptime())
		fmt.Fprintln(h.stderr, "kelpie-redis:", line)
	}
}

// report logs an error that stops nothing.
func (h *host) report(what string, err error) {
	if err != nil {
		h.say("could not %s: %v", what, err)
	}
}

// readText returns a file without a byte order mark and white space around it, or "".
func readText(path ...string) string {
	text, _ := os.ReadFile(filepath.Join(path...)) // the callers take a missing file for an empty one
	return strings.TrimSpace(string(plaintext.Decode(text)))
}

// writeFile writes a file so that a power cut leaves the old one or the new one.
func writeFile(path, text string) error {
	return atomicfile.Write(path, []byte(text), 0o666)
}

// number returns 0 for text that is none.
func number(text string) int64 {
	n, _ := strconv.ParseInt(text, 10, 64)
	return n
}

// uptime is the clock of all waits. It never jumps, and is the same for all processes.
func uptime() time.Duration {
	var t unix.Timespec
	_ = unix.ClockGettime(unix.CLOCK_MONOTONIC, &t) // each kernel has that clock
	return time.Duration(t.Nano())
}

// sleep returns false if ctx has ended.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(d):
		return true
	}
}
