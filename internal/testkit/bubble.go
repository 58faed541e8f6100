package testkit

import (
	"runtime"
	"sync"
	"testing"
	"testing/synctest"
)

// Bubble is synctest.Test, but safe with the race detector. All timers of a bubble share
// one context of the detector, which crashes if two threads fire timers at once. So with the
// detector, the process runs on one thread while any bubble is open.
func Bubble(t *testing.T, f func(*testing.T)) {
	t.Helper()
	if HasRaceDetector {
		defer useOneThread()()
	}
	synctest.Test(t, f)
}

var oneThread struct {
	sync.Mutex
	users  int
	before int // GOMAXPROCS
}

// useOneThread sets GOMAXPROCS to 1 until each caller has called its restore.
func useOneThread() (restore func()) {
	oneThread.Lock()
	defer oneThread.Unlock()
	if oneThread.users == 0 {
		oneThread.before = runtime.GOMAXPROCS(1)
	}
	oneThread.users++
	return func() {
		oneThread.Lock()
		defer oneThread.Unlock()
		oneThread.users--
		if oneThread.users == 0 {
			runtime.GOMAXPROCS(oneThread.before)
		}
	}
}
