package measure

import (
	"strings"
	"testing"
)

func TestWhatFollowsFromTheDelays(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		roundTrip, sync, replicas float64
		call, start               float64
		advice                    string // how the first sentence begins
	}{
		"a near Redis needs no advice":    {0.125, 0, 0, 0.125, 0.25, ""},
		"a far Redis":                     {2, 0, 0, 2, 4, "Round trips"},
		"three machines with slow disks":  {1, 2, 3, 6, 9, "Syncs"},
		"replicas slower than the master": {1, 2, 21, 24, 27, "The replicas"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			d := delaysOf(tt.roundTrip, tt.sync, tt.replicas)
			advice := strings.Join(d.Advice, " ")
			if d.Call != tt.call || d.Start != tt.start || d.OneByOne != 1000/tt.call || !strings.HasPrefix(advice, tt.advice) || (advice == "") != (tt.advice == "") {
				t.Errorf("got %+v, want %+v", d, tt)
			}
		})
	}
}
