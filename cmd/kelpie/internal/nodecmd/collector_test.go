package nodecmd

import (
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/chaos/redistest"
)

func gcPercent() int {
	sample := []metrics.Sample{{Name: "/gc/gogc:percent"}}
	metrics.Read(sample)
	return int(sample[0].Value.Uint64())
}

var garbage **int

func TestANodeWithFewJobsKeepsTheDefaultOfTheCollector(t *testing.T) {
	before := heapReading{at: time.Unix(0, 0), allocations: 5_000_000}
	for allocations, want := range map[uint64]int{2*busyRate - 1: defaultGCPercent, 2 * busyRate: relaxedGCPercent} {
		now := heapReading{at: time.Unix(2, 0), live: smallHeap, allocations: before.allocations + allocations}
		if got := gcPercentAfter(before, now); got != want {
			t.Errorf("after %d allocations in 2 s: %d, want %d", allocations, got, want)
		}
	}
}

func TestTheCollectorRelaxesOnlyWhileTheHeapIsSmall(t *testing.T) {
	t.Setenv("GOGC", "")
	t.Setenv("GOMEMLIMIT", "")
	defer debug.SetGCPercent(debug.SetGCPercent(defaultGCPercent))
	await := func(want int) {
		t.Helper()
		redistest.Eventually(t, "the setting follows the heap", func() bool {
			for range 10 * busyRate {
				garbage = new(*int)
			}
			runtime.GC()
			return gcPercent() == want
		})
	}
	stop := relaxCollector()
	await(relaxedGCPercent)
	large := make([]byte, smallHeap)
	await(defaultGCPercent)
	runtime.KeepAlive(large)
	await(relaxedGCPercent)
	stop()
	await(defaultGCPercent)
}

func TestTheOperatorsSettingOfTheCollectorHolds(t *testing.T) {
	for _, name := range []string{"GOGC", "GOMEMLIMIT"} {
		t.Run(name, func(t *testing.T) {
			t.Setenv(name, "off")
			defer debug.SetGCPercent(debug.SetGCPercent(77))
			relaxCollector()()
			if got := gcPercent(); got != 77 {
				t.Errorf("the setting is %d", got)
			}
		})
	}
}
