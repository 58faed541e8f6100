package nodecmd

import (
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"testing"

	"github.com/kelpiehq/kelpie/chaos/redistest"
)

func gcPercent() int {
	sample := []metrics.Sample{{Name: "/gc/gogc:percent"}}
	metrics.Read(sample)
	return int(sample[0].Value.Uint64())
}

func TestTheCollectorRelaxesOnlyWhileTheHeapIsSmall(t *testing.T) {
	t.Setenv("GOGC", "")
	t.Setenv("GOMEMLIMIT", "")
	defer debug.SetGCPercent(debug.SetGCPercent(defaultGCPercent))
	await := func(want int) {
		t.Helper()
		redistest.Eventually(t, "the setting follows the heap", func() bool {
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
