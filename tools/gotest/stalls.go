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

// stall is a way in which a busy machine holds up tests. Both outlast the 3 s that Kelpie gives a call.
type stall struct {
	what      string
	onlyRedis bool
	longest   time.Duration
}

var stalls = []stall{{"the Redis servers", true, 6 * time.Second}, {"all processes", false, 4 * time.Second}}

// stallAtRandom freezes descendants of a process every 5 to 20 s, until stop is called. A signal
// ends it too, since a frozen process could not react to that signal.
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

// sleep returns false if ctx ends first.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(d):
		return true
	}
}

// freeze stops descendants of a process. resume does not continue one that a test has stopped itself.
func (s stall) freeze(pid int) (resume func()) {
	frozen := slices.DeleteFunc(proctree.Below(pid), func(e proctree.Entry) bool {
		isRedis := strings.HasPrefix(e.Name, "redis-serv") || strings.HasPrefix(e.Name, "valkey-serv")
		return e.Stopped || s.onlyRedis && !isRedis
	})
	for _, e := range frozen {
		_ = syscall.Kill(e.PID, syscall.SIGSTOP) // it may be gone already
	}
	return func() {
		for _, e := range slices.Backward(frozen) { // servers before their tests
			if !s.onlyRedis || !isStoppedTwice(e.PID) {
				_ = syscall.Kill(e.PID, syscall.SIGCONT)
			}
		}
	}
}

// isStoppedTwice reports that a process is stopped, and has another SIGSTOP pending. It needs Linux.
func isStoppedTwice(pid int) bool {
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid)) // empty if it is gone
	before, after, _ := strings.Cut(string(status), "ShdPnd:")
	var pending uint64
	_, _ = fmt.Sscanf(after, "%x", &pending)
	return strings.Contains(before, "State:\tT") && pending&(1<<(syscall.SIGSTOP-1)) != 0
}
