package check

import (
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/chaos/history"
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
