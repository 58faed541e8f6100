package testkit

import (
	"runtime"
	"sync"
	"testing"
	"time"
)

// With synctest.Test in place of Bubble, this crashes the race detector.
func TestManyGoroutinesOfABubbleCanFireTimersAtOnce(t *testing.T) {
	threads := runtime.GOMAXPROCS(0)
	t.Cleanup(func() {
		if got := runtime.GOMAXPROCS(0); got != threads {
			t.Errorf("GOMAXPROCS is %d afterwards, want %d", got, threads)
		}
	})
	for name, timers := range map[string]int{"a short bubble": 2_000, "a long bubble": 20_000} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			Bubble(t, func(*testing.T) {
				var all sync.WaitGroup
				for range 8 {
					all.Go(func() {
						for range timers {
							<-time.After(0)
						}
					})
				}
				all.Wait()
			})
		})
	}
}
