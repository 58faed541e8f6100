package check

import (
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/chaos/history"
	"github.com/kelpiehq/kelpie/internal/lab/machines"
)

// soak judges a run whose amounts are steady, but for what change does in each minute.
func soak(duration time.Duration, change func(u history.Usage, minute float64)) *Verdict {
	w := newWorld()
	w.once("x", "n1-a")
	return Judge(w.soak(duration, change))
}

// soak ends the history as that of a soak.
func (w *world) soak(duration time.Duration, change func(u history.Usage, minute float64)) *history.History {
	h := w.history()
	h.Run.Settings.Soak, h.Run.Settings.Duration = true, duration
	for at := time.Duration(0); at < duration; at += 5 * time.Second {
		u := history.Usage{T: h.Run.Begin + at.Microseconds(), Keys: map[string]float64{"{q}:meta": 200}, Amounts: map[string]float64{
			history.RedisMemory: 2e6, history.RedisKeys: 2000, history.NodeHeap: 15e6, history.NodeMemory: 60e6,
			history.NodeGoroutines: 60, history.NodeFiles: 40, history.NodeSeries: 600,
		}}
		change(u, at.Minutes())
		h.Usage = append(h.Usage, u)
	}
	return h
}

func TestEachAmountThatKeepsGrowingFailsASoak(t *testing.T) {
	t.Parallel()
	for name := range leeways {
		v := soak(time.Hour, func(u history.Usage, minute float64) { u.Amounts[name] *= 1 + minute/60 })
		if v.Verdict != Fail || !strings.Contains(v.Why[0], name+" rose") || v.Measures[name+Grew] <= 0 {
			t.Errorf("%s doubles in an hour: %s %q", name, v.Verdict, v.Why)
		}
	}
	v := soak(time.Hour, func(u history.Usage, minute float64) { u.Keys["{q}:meta"] += 1000 * minute })
	if v.Verdict != Fail || !strings.Contains(v.Why[0], "{q}:meta") {
		t.Errorf("one small key grows: %s %q", v.Verdict, v.Why)
	}
}

func TestADiskThatKeepsFillingFailsASoak(t *testing.T) {
	t.Parallel()
	for name, perMinute := range map[string]float64{"": 0, machines.DiskFiles: 1, machines.DiskOtherBytes: 2000, machines.DiskOverdue: 1e6} {
		v := soak(time.Hour, func(u history.Usage, minute float64) {
			u.Amounts[machines.DiskFiles] = 15
			u.Amounts[name] += perMinute * minute
		})
		if isFound := v.Verdict == Fail && strings.Contains(v.Why[0], name+" rose"); isFound != (perMinute > 0) {
			t.Errorf("%q: %s %q", name, v.Verdict, v.Why)
		}
	}
}

func TestAWarmUpAndAPeakAreNoGrowth(t *testing.T) {
	t.Parallel()
	v := soak(time.Hour, func(u history.Usage, minute float64) {
		if u.Amounts[history.RedisKeys] *= min(minute, 12); minute > 55 {
			u.Amounts[history.NodeGoroutines] = 900
		}
	})
	if v.Verdict != Pass {
		t.Errorf("%s %q", v.Verdict, v.Why)
	}
}

func TestAShortSoakProvesNothing(t *testing.T) {
	t.Parallel()
	if v := soak(25*time.Minute, func(history.Usage, float64) {}); v.Verdict != Unknown || !strings.Contains(v.Why[0], "30 minutes") {
		t.Errorf("%s %q", v.Verdict, v.Why)
	}
}

func TestAKeyThatIsKeptForAnHourIsJudgedAfterThat(t *testing.T) {
	t.Parallel()
	grow := func(u history.Usage, minute float64) { u.Keys["{q}:holders"] = 10_000 * minute }
	if short, long := soak(time.Hour, grow), soak(2*time.Hour, grow); short.Verdict != Pass || long.Verdict != Fail {
		t.Errorf("after one hour %s, after two %s", short.Verdict, long.Verdict)
	}
}
