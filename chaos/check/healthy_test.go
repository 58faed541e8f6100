package check

import (
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/chaos/history"
	"github.com/kelpiehq/kelpie/chaos/internal/evidence"
)

// waitInSoak lets a job wait for 8 s. meanwhile runs at the start of that time.
func (w *world) waitInSoak(meanwhile func()) *history.History {
	w.enqueue("x", 0)
	end := w.t + 8*second
	meanwhile()
	w.t = end
	w.claim("x", "n1-a")
	w.finish("x", "C")
	return w.soak(time.Hour, func(history.Usage, float64) {})
}

func healthyVerdict(h *history.History) string {
	rules := Judge(h).Invariants
	return rules[len(rules)-1].Verdict
}

func TestOnlyABrokenMachineExcusesALateJob(t *testing.T) {
	t.Parallel()
	for kind, want := range map[string]string{"machine-cut": Pass, "cut-gossip": Fail} {
		w := newWorld()
		if got := healthyVerdict(w.waitInSoak(func() { w.strike(kind, "", "n3-c", 2*time.Second) })); got != want {
			t.Errorf("%s: %s, want %s", kind, got, want)
		}
	}
}

func TestHarmBesideTheSickWorkerFailsASoak(t *testing.T) {
	t.Parallel()
	for troubles, want := range map[*evidence.Troubles]string{
		{Ended: 9, SickNamed: 1, Waits: [][2]int64{{0, 4 * second}}}: Pass,
		{Ended: 9, SickNamed: 1, Waits: [][2]int64{{0, 6 * second}}}: Fail,
		{Ended: 9, SickNamed: 1, Harms: []string{"job 1 is dead"}}:   Fail,
		{Ended: 9}: Fail,
	} {
		h := newWorld().soak(time.Hour, func(history.Usage, float64) {})
		h.Usage[len(h.Usage)-1].Troubles = troubles
		if got := healthyVerdict(h); got != want {
			t.Errorf("%+v: %s, want %s", troubles, got, want)
		}
	}
}
