package supervisor

import (
	"errors"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/kelpiehq/kelpie/internal/basics/systemd"
	"github.com/kelpiehq/kelpie/internal/testkit/virtual"
)

// Case C195.
func TestMessagesToTheSupervisor(t *testing.T) {
	t.Parallel()
	working := Status{Stage: Working, Active: 5, Workers: 10}
	sweeping := working
	sweeping.Sweeper, sweeping.Epoch = true, 1765962000000000
	troubled, stuck := working, working
	troubled.Trouble, stuck.Stuck = errors.New("Redis is\naway"), "beat"
	type moment struct {
		at    time.Duration
		now   Status
		stops bool
		want  string // lines, joined by |
	}
	for name, moments := range map[string][]moment{
		"a node that joins, works and drains": {
			{0, Status{Stage: "starting"}, false, "STATUS=starting|WATCHDOG=1"},
			{time.Second, working, false, "READY=1|STATUS=5 of 10 workers busy|WATCHDOG=1"},
			{2 * time.Second, working, false, "WATCHDOG=1"},
			{3 * time.Second, sweeping, false, "STATUS=5 of 10 workers busy, sweeper, epoch 1765962000000000|WATCHDOG=1"},
			{4 * time.Second, Status{Stage: Draining, Active: 5}, true, "STOPPING=1|EXTEND_TIMEOUT_USEC=40000000|STATUS=draining: 5 jobs left|WATCHDOG=1"},
			{5 * time.Second, Status{Stage: Draining, Active: 1}, true, "STATUS=draining: 1 job left|WATCHDOG=1"},
			{6 * time.Second, Status{Stage: Stopping}, true, "STATUS=stopping|WATCHDOG=1"},
		},
		"a start without Redis is ready after a while": {
			{2 * time.Second, Status{Stage: Waiting, Trouble: errors.New("refused")}, false, "STATUS=waiting: refused|WATCHDOG=1"},
			{10 * time.Second, Status{Stage: Waiting, Trouble: errors.New("refused")}, false, "READY=1|WATCHDOG=1"},
			{11 * time.Second, working, false, "STATUS=5 of 10 workers busy|WATCHDOG=1"},
		},
		"a start that is called off is never ready": {
			{time.Second, Status{Stage: Waiting}, true, "STOPPING=1|EXTEND_TIMEOUT_USEC=40000000|STATUS=stopping|WATCHDOG=1"},
			{20 * time.Second, Status{Stage: Waiting}, true, "WATCHDOG=1"},
		},
		"the watchdog hears on while Redis is away": {
			{0, troubled, false, "READY=1|STATUS=5 of 10 workers busy; Redis is away|WATCHDOG=1"},
			{time.Minute, troubled, false, "WATCHDOG=1"},
		},
		"it hears nothing while a loop is stuck": {
			{0, working, false, "READY=1|STATUS=5 of 10 workers busy|WATCHDOG=1"},
			{time.Minute, stuck, false, "WATCHDOG=1"},
			{time.Minute + time.Second, stuck, false, "WATCHDOG=1"},
			{time.Minute + 2*time.Second, stuck, false, "STATUS=stuck: loop beat does not continue"},
			{time.Minute + 3*time.Second, stuck, false, ""},
			{time.Minute + 4*time.Second, working, false, "STATUS=5 of 10 workers busy|WATCHDOG=1"},
		},
		"a pause of the machine is no stuck loop": {
			{0, working, false, "READY=1|STATUS=5 of 10 workers busy|WATCHDOG=1"},
			{2 * time.Minute, stuck, false, "WATCHDOG=1"},
			{2*time.Minute + time.Second, working, false, "WATCHDOG=1"},
		},
		"a loop that stays stuck asks for the restart": slices.Concat(
			[]moment{{0, stuck, false, "READY=1|STATUS=5 of 10 workers busy|WATCHDOG=1"}, {0, stuck, false, "WATCHDOG=1"}},
			[]moment{{0, stuck, false, "STATUS=stuck: loop beat does not continue"}},
			slices.Repeat([]moment{{0, stuck, false, ""}}, restartAfter-stuckAfter-1),
			[]moment{{0, stuck, false, "WATCHDOG=trigger"}},
		),
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			virtual.Test(t, func(t *testing.T) {
				began := time.Now()
				s := &supervision{Notifier: &systemd.Notifier{Watchdog: 30 * time.Second}, log: zerolog.Nop(), began: began, stop: 40 * time.Second}
				for _, m := range moments {
					if got := strings.Join(s.updates(m.now, m.stops, began.Add(m.at)), "|"); got != m.want {
						t.Errorf("after %v: %q, want %q", m.at, got, m.want)
					}
				}
			})
		})
	}
}

func TestHowOftenASupervisedNodeIsLookedAt(t *testing.T) {
	t.Parallel()
	s := &supervision{Notifier: &systemd.Notifier{}}
	got := []time.Duration{s.interval()}
	s.Ready.Store(true)
	for _, s.Watchdog = range []time.Duration{0, time.Minute, 600 * time.Millisecond} {
		got = append(got, s.interval())
	}
	if want := []time.Duration{systemd.CheckStarting, systemd.CheckRunning, systemd.CheckRunning, 200 * time.Millisecond}; !reflect.DeepEqual(got, want) {
		t.Errorf("%v, want %v", got, want)
	}
}
