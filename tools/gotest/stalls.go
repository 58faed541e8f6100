package main

import (
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/signal"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/kelpiehq/kelpie/internal/basics/proctree"
)

// On a busy CI machine, a process sometimes gets no CPU for seconds, and tests that assume otherwise fail at
// random. Such failures are rare and hard to reproduce. With GOTEST_STALLS, gotest provokes them: every 5 to 20
// seconds it stops either the Redis servers or all processes of the tests with SIGSTOP, and resumes them a few
// seconds later.

// stall is one way in which a busy machine can hold up tests. Both stalls can last longer than the 3 s that Kelpie
// allows a call to Redis.
type stall struct {
	what      string
	onlyRedis bool
	longest   time.Duration
}

var stalls = []stall{{"the Redis servers", true, 6 * time.Second}, {"all processes", false, 4 * time.Second}}

// stallAtRandom freezes descendants of the process pid every 5 to 20 s, until stop is called. A signal such as
// Ctrl-C also ends the stalls and resumes the processes, because a frozen process could not react to that signal.
func stallAtRandom(pid int, seed string, log io.Writer) (stop func()) {
	random := rand.New(rand.NewChaCha8(sha256.Sum256([]byte(seed))))
	between := func(least, most time.Duration) time.Duration {
		return (least + time.Duration(random.Int64N(int64(most-least)))).Round(100 * time.Millisecond)
	}
	ctx, cancel := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	var running sync.WaitGroup
	running.Go(func() {
		defer cancel()
		for sleep(ctx, between(5*time.Second, 20*time.Second)) {
			s := stalls[random.IntN(len(stalls))]
			length := between(time.Second, s.longest)
			fmt.Fprintf(log, "%s freezing %s for %v\n", time.Now().Format(time.TimeOnly), s.what, length)
			resume := s.freeze(pid)
			sleep(ctx, length)
			resume()
		}
	})
	return func() {
		cancel()
		running.Wait()
	}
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

// freeze stops the descendants of a process that this stall affects. Some tests stop a process on purpose, so
// resume takes care not to continue such a process.
func (s stall) freeze(pid int) (resume func()) {
	frozen := slices.DeleteFunc(proctree.Below(pid), func(e proctree.Entry) bool {
		isRedis := strings.HasPrefix(e.Name, "redis-serv") || strings.HasPrefix(e.Name, "valkey-serv")
		return e.Stopped || s.onlyRedis && !isRedis
	})
	for _, e := range frozen {
		_ = syscall.Kill(e.PID, syscall.SIGSTOP) // it may be gone already
	}
	return func() {
		for _, e := range slices.Backward(frozen) { // resume the servers before the tests that use them
			if !s.onlyRedis || !isStoppedTwice(e.PID) {
				_ = syscall.Kill(e.PID, syscall.SIGCONT)
			}
		}
	}
}

// isStoppedTwice reports whether a process is stopped and has another SIGSTOP pending, which means that a test has
// also stopped it. It works only on Linux.
func isStoppedTwice(pid int) bool {
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid)) // empty if it is gone
	before, after, _ := strings.Cut(string(status), "ShdPnd:")
	var pending uint64
	_, _ = fmt.Sscanf(after, "%x", &pending)
	return strings.Contains(before, "State:\tT") && pending&(1<<(syscall.SIGSTOP-1)) != 0
}
