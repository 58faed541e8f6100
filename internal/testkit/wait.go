package testkit

import (
	"testing"
	"time"
)

// Eventually waits until done returns true, and ends the test after 30 s. The test then prints
// what its nodes have written to Log.
func Eventually(t testing.TB, what string, done func() bool) {
	t.Helper()
	Within(t, 30*time.Second, what, done)
}

// Within is Eventually with another limit.
func Within(t testing.TB, limit time.Duration, what string, done func() bool) {
	t.Helper()
	began := time.Now()
	for {
		waited := time.Since(began) // before the call, so that a stall of the machine is followed by another
		if done() {
			return
		}
		if waited > limit {
			t.Fatalf("not within %v: %s", limit, what)
		}
		// The pause grows, or the polls of many tests would starve their nodes.
		time.Sleep(min(5*time.Millisecond+waited/10, 25*time.Millisecond))
	}
}
