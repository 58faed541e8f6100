package check

import (
	"slices"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/chaos/history"
	"github.com/kelpiehq/kelpie/chaos/internal/evidence"
)

func steady(history.Usage, float64) {}

// followShort records a reader that has only the first line of a completed job.
func (w *world) followShort() {
	w.once("x", "n1-a")
	fence := w.h.Marks[0].Fence
	first := []evidence.FollowedText{{Text: evidence.OutputLine(fence, 0)}}
	w.h.Followed = append(w.h.Followed, evidence.Followed{Queue: "q", ID: "x", Fence: fence, Pieces: first, HasEnded: true})
}

func TestEachTickOfALineMustRunOnceAndInTime(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		state  string
		starts []int64 // s after the tick
		hit    string  // what a fault hits at the tick
		want   string
	}{
		"it runs once":                        {"completed", []int64{0}, "", Pass},
		"it waits for a silent node":          {"completed", []int64{19}, "", Pass},
		"it is late":                          {"completed", []int64{21}, "", Fail},
		"it is early":                         {"completed", []int64{-1}, "", Fail},
		"it runs twice":                       {"completed", []int64{0, 1}, "node", Fail},
		"it has no job":                       {"", nil, "node", Fail},
		"its job completes without a start":   {"completed", nil, "node", Fail},
		"its result is lost":                  {"dead", []int64{0}, "node", Fail},
		"its lease is lost with a node":       {"dead", nil, "node", Pass},
		"its lease is lost in a failover":     {"dead", nil, "redis", Fail},
		"its lease is lost without any fault": {"dead", nil, "", Fail},
	} {
		w := newWorld()
		w.once("x", "n1-a")
		tick := evidence.LineTick{T: w.t, Line: "backup", State: tt.state}
		for _, after := range tt.starts {
			tick.Starts = append(tick.Starts, tick.T+after*second)
		}
		switch tt.hit {
		case "node":
			w.strike("machine-cut", "", "n3-c", time.Second).PID = 7
		case "redis":
			w.strike("machine-failover", "", "", time.Second)
		}
		h := w.soak(time.Hour, steady)
		h.LineTicks = []evidence.LineTick{tick}
		if v := Judge(h); v.Verdict != tt.want {
			t.Errorf("%s: %s %q, want %s", name, v.Verdict, v.Why, tt.want)
		}
	}
}

func TestASlowerReplicaMustKeepUp(t *testing.T) {
	t.Parallel()
	for took, want := range map[int64]string{2 * second: Pass, 2*second + 1: Fail} {
		h := newWorld().soak(time.Hour, steady)
		h.Lags = []evidence.Lag{{T: h.Run.Begin, Replica: "n2", Took: took}}
		if v := Judge(h); v.Verdict != want {
			t.Errorf("a lag of %d µs: %s %q, want %s", took, v.Verdict, v.Why, want)
		}
	}
}

func TestTheMoveOfAQueueMustNotStall(t *testing.T) {
	t.Parallel()
	for took, want := range map[int64]string{14 * second: Pass, 16 * second: Fail} {
		h := newWorld().soak(time.Hour, steady)
		h.Usage[len(h.Usage)-1].Troubles = &evidence.Troubles{Ended: 9, SickNamed: 1, Moves: [][2]int64{{0, took}}}
		if got := healthyVerdict(h); got != want {
			t.Errorf("a move of %d µs: %s, want %s", took, got, want)
		}
	}
}

func TestAFeatureThatStopsEarlyProvesNothing(t *testing.T) {
	t.Parallel()
	for apart, want := range map[int64]string{60 * second: Pass, second: Unknown} {
		h := newWorld().soak(time.Hour, steady)
		h.Run.Needs = map[string]int{evidence.MinutesWithLags: 45}
		for i := range int64(60) {
			h.Lags = append(h.Lags, evidence.Lag{T: h.Run.Begin + i*apart})
		}
		if v := Judge(h); v.Verdict != want {
			t.Errorf("readings %d µs apart: %s %q, want %s", apart, v.Verdict, v.Why, want)
		}
	}
}

func TestACallOfOneJobIsNoCallOfManyJobs(t *testing.T) {
	t.Parallel()
	for size, want := range map[int]int{1: 0, 2: 1} {
		w := newWorld()
		w.once("x", "n1-a")
		h := w.soak(time.Hour, steady)
		for i := range h.Marks {
			h.Marks[i].Call = size
		}
		if all := Judge(h).Coverage; !slices.Contains(all, Coverage{Name: evidence.MinutesWithCalls, Have: want}) {
			t.Errorf("a call of %d jobs does not count %d times: %v", size, want, all)
		}
	}
}

func TestOnlyTheRunsOfLinesAreKeptForAnHour(t *testing.T) {
	t.Parallel()
	for key, want := range map[string]string{"{kelpie.cron.soak}:output": Pass, "{kelpie.cron.soak}:meta": Fail, "{soak-pull}:output": Fail} {
		if v := soak(time.Hour, func(u history.Usage, minute float64) { u.Keys[key] = 10_000 * minute }); v.Verdict != want {
			t.Errorf("%s grows: %s, want %s", key, v.Verdict, want)
		}
	}
}
