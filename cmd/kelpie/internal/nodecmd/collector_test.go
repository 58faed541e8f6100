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

func TestOnlyASecondOfWorkRelaxesTheCollector(t *testing.T) {
	for name, tt := range map[string]struct {
		after       time.Duration
		allocations uint64
		want        int
	}{
		"a busy node":            {2 * time.Second, 2 * busyRate, relaxedGCPercent},
		"a node with few jobs":   {2 * time.Second, 2*busyRate - 1, defaultGCPercent},
		"the start of a process": {100 * time.Millisecond, busyRate, defaultGCPercent},
	} {
		c := collector{since: heapReading{at: time.Unix(0, 0), allocations: 5000}}
		if got := c.percentAfter(heapReading{c.since.at.Add(tt.after), smallHeap, 5000 + tt.allocations}); got != tt.want {
			t.Errorf("%s: %d, want %d", name, got, tt.want)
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
