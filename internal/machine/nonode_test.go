package machine

import (
	"fmt"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/redis/health"
)

func TestOnlyANodeThatKeepsRunningCounts(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		watcher, leaseEnd func(second int) int
		answers           func(second int) bool
		want              bool
	}{
		"Redis works":          {func(int) int { return 1 }, func(s int) int { return s / 2 }, func(int) bool { return false }, true},
		"Redis is down":        {func(int) int { return 1 }, func(int) int { return 1 }, func(int) bool { return true }, true},
		"all nodes have ended": {func(int) int { return 1 }, func(int) int { return 1 }, func(int) bool { return false }, false},
		"they keep crashing":   {func(s int) int { return s / 8 }, func(s int) int { return s / 2 }, func(s int) bool { return s%8 < 6 }, false},
	} {
		signs, hasRun := nodeSigns{answering: map[string]*streak{}}, false
		for second := 1; second < 60; second++ {
			now := time.Duration(second) * time.Second
			watches := signs.seeLease(fmt.Sprint(tt.watcher(second)), fmt.Sprint(tt.leaseEnd(second)), now)
			hasRun = signs.seeAnswer("a", tt.answers(second), now) || watches || hasRun
		}
		if hasRun != tt.want {
			t.Errorf("%s: %t", name, hasRun)
		}
	}
}

func TestANodeKeepsCrashingAfterThreeRecentRestarts(t *testing.T) {
	t.Parallel()
	var h restartHistory
	for _, step := range []struct {
		second          int
		state, restarts string
		want            health.NodeUnit
	}{
		{1, "active", "40", health.NodeUnit{}}, // from before the keeper's start
		{10, "activating", "41", health.NodeUnit{}},
		{400, "activating", "43", health.NodeUnit{}},
		{403, "active", "44", health.NodeUnit{Restarts: 3}},
		{406, "", "", health.NodeUnit{Restarts: 3}}, // systemd has not answered
		{530, "active", "44", health.NodeUnit{}},
		{540, "activating", "45", health.NodeUnit{Restarts: 4}},
		{543, "active", "0", health.NodeUnit{}},
		{546, "failed", "0", health.NodeUnit{HasFailed: true}},
	} {
		if got := h.add(fields{"ActiveState": step.state, "NRestarts": step.restarts}, time.Duration(step.second)*time.Second); got != step.want {
			t.Errorf("after %d s: %+v, want %+v", step.second, got, step.want)
		}
	}
}
