package machine

import (
	"os/exec"
	"runtime"
	"syscall"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/redis/health"
	"github.com/kelpiehq/kelpie/internal/testkit"
)

func TestSlowSeconds(t *testing.T) {
	t.Parallel()
	const now, ms = 100 * time.Second, time.Millisecond
	for name, tt := range map[string]struct {
		spans []span
		want  int
	}{
		"two in one second count once":       {[]span{{99300 * ms, 150 * ms}, {99800 * ms, 150 * ms}}, 1},
		"a quick one does not count":         {[]span{{99300 * ms, 99 * ms}}, 0},
		"a long one counts for each second":  {[]span{{99500 * ms, 2000 * ms}}, 3},
		"but only within the window":         {[]span{{83500 * ms, 9 * time.Second}}, 3},
		"a pause of the machine counts once": {[]span{{99500 * ms, 2 * time.Minute}}, 1},
		"the clock was set back":             {[]span{{time.Hour, 150 * ms}}, 0},
	} {
		if got := slowSeconds(tt.spans, slow, now); got != tt.want {
			t.Errorf("%s: %d, want %d", name, got, tt.want)
		}
	}
}

func TestTheUsualSyncIgnoresRareSlowOnes(t *testing.T) {
	t.Parallel()
	const now, ms = 100 * time.Second, time.Millisecond
	spans := []span{{now - 1500*ms, 400 * ms}}
	for second := range time.Duration(health.Slow) {
		if got := usualMS(spans, now); got != 0 {
			t.Errorf("after %d slow seconds: %d ms, want 0", second, got)
		}
		spans = append(spans, span{now - second*time.Second - 500*ms, (90 + second) * ms})
	}
	if got := usualMS(spans, now); got != 90 {
		t.Errorf("%d ms, want 90", got)
	}
}

// paceAfter samples a Redis that answers slowly, once a second.
func paceAfter(seconds int, cpuPercent time.Duration, movesAllData func(second int) bool) (p health.Pace) {
	var m paceMeter
	for second := 1; second <= seconds; second++ {
		at := time.Duration(second)*time.Second + time.Second/2
		p = m.add(paceSample{at: at, took: 200 * time.Millisecond, cpu: at * cpuPercent / 100, movesAllData: movesAllData(second)})
	}
	return p
}

func TestARewriteExcusesForSomeTime(t *testing.T) {
	t.Parallel()
	until := func(last int) func(int) bool { return func(second int) bool { return second <= last } }
	for name, tt := range map[string]struct {
		pace health.Pace
		want health.Cause
	}{
		"no rewrite":                 {paceAfter(16, 2, until(0)), health.Starved},
		"not for long enough":        {paceAfter(14, 2, until(0)), ""},
		"it uses its CPU":            {paceAfter(60, 90, until(0)), ""},
		"a rewrite has just ended":   {paceAfter(40, 2, until(30)), ""},
		"that was 11 s ago":          {paceAfter(41, 2, until(30)), health.Starved},
		"a copy takes 4 minutes":     {paceAfter(240, 2, until(240)), ""},
		"rewrites never seem to end": {paceAfter(310, 2, func(second int) bool { return second%5 == 0 }), health.Starved},
	} {
		if got := tt.pace.Sickness(); got != tt.want {
			t.Errorf("%s: %q, want %q (%+v)", name, got, tt.want, tt.pace)
		}
	}
}

func TestARedisThatIsHeldDuringItsSyncsHasNoSlowDisk(t *testing.T) {
	t.Parallel()
	for heldOf10, want := range map[int]health.Cause{0: health.SlowDisk, 3: health.SlowDisk, 9: health.Starved} {
		var m paceMeter
		var p health.Pace
		var syncs []span
		for second := range health.Window {
			at := time.Duration(second)*time.Second + time.Second/2
			syncs = append(syncs, span{at, 390 * time.Millisecond})
			p = m.add(paceSample{at: at, took: 300 * time.Millisecond, cpu: at / 50, syncs: syncs, redisNow: at, needsOnlyCPU: second%10 < heldOf10})
		}
		if got := p.Sickness(); got != want {
			t.Errorf("held in %d of 10 samples: %q, want %q (%+v)", heldOf10, got, want, p)
		}
	}
}

func TestARedisThatStopsAnsweringGetsItsCause(t *testing.T) {
	t.Parallel()
	for needsOnlyCPU, want := range map[bool]health.Cause{false: health.SlowDisk, true: health.Starved} {
		var m paceMeter
		p := m.add(paceSample{at: time.Second, redisNow: time.Hour})
		if p.IsQuick() {
			t.Errorf("one answer counts as quick: %+v", p)
		}
		for look := range time.Duration(4) {
			p = m.addSilence(paceSample{at: time.Second + (look+1)*(ownTimeout+tick), took: ownTimeout, needsOnlyCPU: needsOnlyCPU})
		}
		if got := p.Sickness(); got != want {
			t.Errorf("%q, want %q (%+v)", got, want, p)
		}
	}
}

func TestAStreakLeavesOutAPauseOfTheMachine(t *testing.T) {
	t.Parallel()
	var s streak
	for _, look := range []struct {
		holds    bool
		at, want time.Duration
	}{{true, 10, 0}, {true, 14, 4000}, {true, 134, 4500}, {true, 135, 5500}, {false, 136, 0}, {true, 137, 0}} {
		if got := s.add(look.holds, look.at*time.Second); got != look.want*time.Millisecond {
			t.Errorf("after %d s: %v", look.at, got)
		}
	}
}

func TestAStoppedProcessNeedsOnlyCPUAndASleepingOneDoesNot(t *testing.T) {
	t.Parallel()
	if runtime.GOOS != "linux" {
		testkit.NotApplicable(t, "only Linux has /proc")
	}
	sleeper := exec.CommandContext(t.Context(), "sleep", "600")
	testkit.Check(t, sleeper.Start())
	t.Cleanup(func() { _ = sleeper.Wait() })
	pid := int64(sleeper.Process.Pid)
	testkit.Eventually(t, "it sleeps", func() bool { return !needsOnlyCPU(pid) })
	testkit.Check(t, sleeper.Process.Signal(syscall.SIGSTOP))
	testkit.Eventually(t, "it is stopped", func() bool { return needsOnlyCPU(pid) })
}
