package putoff

import "testing"

func TestAJobCountsUntilItIsDue(t *testing.T) {
	t.Parallel()
	var c Count
	c.Add(10_000, 12_000)
	c.Add(10_000, 15_000)
	c.Add(4_000, 5_000) // after the clock was set back
	for _, at := range []struct{ now, want int64 }{{10_000, 3}, {11_000, 2}, {11_999, 2}, {12_000, 1}, {1 << 50, 0}} {
		if got := c.Jobs(at.now); int64(got) != at.want {
			t.Errorf("at %d ms there are %d jobs, want %d", at.now, got, at.want)
		}
	}
	if !c.IsCurrent(29_000) || c.IsCurrent(30_000) {
		t.Error("the count must be shown for 15 s after its last job is due")
	}
}
