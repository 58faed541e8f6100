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

// Every command of kelpie-redis starts by finding out where it runs: this machine's address, the addresses of the
// other two, and the folders of Redis. The installer has written these into /etc/kelpie-redis, and the type host
// holds them. The small helpers for logging, files and time that the whole package uses are here too.

const (
	masterName   = "kelpie-confirmed" // the name under which the Sentinels know the master
	redisPort    = "6379"
	sentinelPort = "26379"

	tick = 500 * time.Millisecond // the usual pause between two rounds of a loop in this package
)

// host describes the machine on which this process runs.
type host struct {
	Program
	stdout, stderr io.Writer
	said           sync.Map // when each line was last logged

	etc, data, run string   // the folders for the installer's files, the data of Redis, and the notes
	self           string   // this machine's address
	all, others    []string // the addresses of all three machines, and of the other two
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

// dump returns the path of the file in which a replica receives a full copy of the data, before it loads it.
func (h *host) dump() string { return filepath.Join(h.data, "dump.rdb") }

// say logs a line, unless the same line was logged within the last 10 seconds. A step that fails is tried again at
// each tick, and would otherwise flood the log.
func (h *host) say(format string, args ...any) {
	const quietFor = 10 * time.Second
	line := fmt.Sprintf(format, args...)
	if at, isKnown := h.said.Load(line); !isKnown || uptime()-at.(time.Duration) > quietFor {
		h.said.Store(line, uptime())
		fmt.Fprintln(h.stderr, "kelpie-redis:", line)
	}
}

// report logs err, unless it is nil. It is for errors after which the caller goes on.
func (h *host) report(what string, err error) {
	if err != nil {
		h.say("could not %s: %v", what, err)
	}
}

// readText returns the text of a file without a byte order mark and surrounding white space, or "" if the file
// cannot be read.
func readText(path ...string) string {
	text, _ := os.ReadFile(filepath.Join(path...)) // the callers take a missing file for an empty one
	return strings.TrimSpace(string(plaintext.Decode(text)))
}

// writeFile writes a file so that a power cut leaves the old one or the new one.
func writeFile(path, text string) error {
	return atomicfile.Write(path, []byte(text), 0o666)
}

// number parses an integer, and returns 0 if the text is not a number.
func number(text string) int64 {
	n, _ := strconv.ParseInt(text, 10, 64)
	return n
}

// uptime returns the time of the kernel's monotonic clock, by which this package measures its waits. That clock
// never jumps, and all processes of the machine share it, so its times can be stored in notes.
func uptime() time.Duration {
	var t unix.Timespec
	_ = unix.ClockGettime(unix.CLOCK_MONOTONIC, &t) // each kernel has that clock
	return time.Duration(t.Nano())
}

// sleep waits for d. It returns false if ctx ends first.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(d):
		return true
	}
}
