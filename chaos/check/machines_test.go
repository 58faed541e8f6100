package check

import (
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/chaos/history"
	"github.com/kelpiehq/kelpie/chaos/internal/evidence"
)

func TestTheLossOfAMachineIsMeasuredAndExcusesOnlyItsNode(t *testing.T) {
	t.Parallel()
	for pause, slow := range map[time.Duration]float64{6 * time.Second: 0, 12 * time.Second: 1} {
		w := newWorld()
		w.h.Run.Settings.Duration = time.Minute
		w.enqueue("x", 0)
		hit := w.strike("machine-cut", "", "", 30*time.Second)
		hit.Target = "n3"
		w.h.Run.Plan = []history.Fault{{N: hit.N, Aim: "master"}}
		w.pass(pause)
		w.claim("x", "n1-a")
		w.condemn("n3-c")
		w.condemn("n2-b")
		m := Judge(w.history()).Measures
		if int(m["machine_pause_max_ms"]/1000) != int(pause.Seconds()) || m["master_losses"] != 1 || m["slow_master_losses"] != slow || m[Unexplained] != 1 {
			t.Errorf("after a pause of %v: measures %v", pause, m)
		}
	}
}

func TestALongPauseIsUndecidedOnlyIfTheTestComputerStalled(t *testing.T) {
	t.Parallel()
	const second = int64(time.Second / time.Microsecond)
	for name, tt := range map[string]struct {
		stalls []int64 // seconds after the first fault. The two pauses last from 0 to 30, and from 60 to 90.
		want   string
	}{
		"no stall":                      {nil, Fail},
		"a stall during each pause":     {[]int64{10, 80}, Unknown},
		"a stall just before each":      {[]int64{-4, 56}, Unknown},
		"a stall during only one pause": {[]int64{10}, Fail},
		"stalls at other times":         {[]int64{-20, 40, 100}, Fail},
	} {
		w := newWorld()
		w.h.Run.Settings.Duration = 5 * time.Minute
		w.h.Run.Bars = []history.Bar{{Measure: machinePause, Most: 25_000}, {Measure: "master_losses", Most: 1}}
		for _, id := range []string{"x", "y"} {
			w.enqueue(id, 0)
			hit := w.strike("machine-cut", "", "", 20*time.Second)
			w.h.Run.Plan = append(w.h.Run.Plan, history.Fault{N: hit.N, Aim: "master"})
			if id == "x" {
				for _, at := range tt.stalls {
					w.h.Stalls = append(w.h.Stalls, evidence.Stall{T: hit.T + at*second, Took: 2 * second})
				}
			}
			w.pass(30 * time.Second)
			w.claim(id, "n1-a")
			w.pass(30 * time.Second)
		}
		v := Judge(w.history())
		if v.Bars[0].Verdict != tt.want || v.Bars[1].Verdict != Fail {
			t.Errorf("%s: the limit on pauses is %s, want %s; the other limit is %s, want FAIL", name, v.Bars[0].Verdict, tt.want, v.Bars[1].Verdict)
		}
		if says := strings.Contains(strings.Join(v.Why, "\n"), "was too slow"); says != (tt.want == Unknown) {
			t.Errorf("%s: the reasons are %q", name, v.Why)
		}
	}
}
