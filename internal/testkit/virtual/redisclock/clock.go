// Package redisclock gives a real redis-server the clock of a test in virtual time, so that
// the scripts run unchanged. A process has one such test, and so one clock.
//
// Package virtual opens the clock. Package redistest starts servers with Env, each behind a Proxy.
package redisclock

import (
	"bytes"
	_ "embed" // for the source of the library
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/testkit"
)

//go:embed preload/clock.c
var source []byte

// Library returns the path of the compiled clock.c in the user's cache.
var Library = sync.OnceValues(func() (string, error) {
	dir, err := os.UserCacheDir()
	if err != nil {
		return "", err
	}
	path := filepath.Join(dir, fmt.Sprintf("kelpie-clock-%x.so", crc32.ChecksumIEEE(source)))
	if _, err := os.Stat(path); err == nil {
		return path, nil
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return "", err
	}
	temp := fmt.Sprint(path, ".", os.Getpid()) // other processes may compile it too
	cc := exec.Command("cc", "-O2", "-shared", "-fPIC", "-xc", "-o", temp, "-")
	cc.Stdin = bytes.NewReader(source)
	if out, err := cc.CombinedOutput(); err != nil {
		return "", fmt.Errorf("virtual time needs a C compiler: %w %s", err, out)
	}
	return path, os.Rename(temp, path)
})

var clock struct {
	path     string
	realTime chan func() // to a goroutine outside of virtual time

	sync.Mutex
	memory []byte // the file at path
	ahead  time.Duration
}

// Open creates the clock for as long as t runs. Call it before virtual time begins.
func Open(t testing.TB, now time.Time) {
	const size = 8
	clock.path = filepath.Join(t.TempDir(), "clock")
	f := testkit.Must(os.Create(clock.path))
	defer f.Close()
	testkit.Check(t, f.Truncate(size))
	clock.memory = testkit.Must(syscall.Mmap(int(f.Fd()), 0, size, syscall.PROT_READ|syscall.PROT_WRITE, syscall.MAP_SHARED))
	set(now)

	clock.realTime = make(chan func())
	t.Cleanup(func() { close(clock.realTime) })
	go func() {
		for f := range clock.realTime {
			f()
		}
	}()
}

func set(now time.Time) {
	clock.Lock()
	defer clock.Unlock()
	binary.NativeEndian.PutUint64(clock.memory, uint64(now.Add(clock.ahead).UnixMicro()))
}

// Jump moves the clock of Redis forward, but not that of the nodes.
func Jump(d time.Duration) {
	clock.Lock()
	defer clock.Unlock()
	clock.ahead += d
}

// Env returns the variables that make a server use the clock.
func Env() []string {
	return []string{"LD_PRELOAD=" + testkit.Must(Library()), "VIRTUAL_CLOCK=" + clock.path}
}

// InRealTime runs f outside of virtual time, which stands still meanwhile.
func InRealTime(f func() error) (err error) {
	var running sync.Mutex // unlike a channel, it may be used on both sides
	running.Lock()
	clock.realTime <- func() {
		defer running.Unlock()
		err = f()
	}
	running.Lock()
	defer running.Unlock()
	return err
}
