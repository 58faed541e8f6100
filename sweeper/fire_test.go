package sweeper

import (
	"net"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/queue"
)

func (w *world) setSchedule(name, cron string) {
	w.t.Helper()
	w.must(w.client.SetSchedule(w.ctx, queue.Schedule{Name: name, Cron: cron, Job: queue.Request{Kind: "k"}}))
}

// wantTicks checks that the default queue has one job for each of n ticks in a row.
func (w *world) wantTicks(n int, every, maxLate time.Duration) {
	w.t.Helper()
	var last time.Time
	got := 0
	for r, err := range w.client.Jobs(w.ctx, queue.DefaultQueue, queue.Waiting) {
		w.must(err)
		if late := r.EnqueuedAt.Sub(r.DueAt); late < 0 || late > maxLate || got > 0 && r.DueAt.Sub(last) != every {
			w.t.Errorf("tick %v follows %v and is %v late", r.DueAt, last, late)
		}
		last, got = r.DueAt, got+1
	}
	if got != n {
		w.t.Errorf("%d jobs, want %d", got, n)
	}
}

func TestScheduleFiresOnTimeAndMakesNoCallsWhenRemoved(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		n := w.node("a-1").start()
		w.pass(1300 * ms)
		w.setSchedule("s", "@every 2s")
		w.pass(10 * time.Second)
		w.must(w.client.RemoveSchedule(w.ctx, "s"))
		w.pass(2 * time.Second)
		before := n.line.calls("hget")
		w.pass(5 * time.Second)
		w.wantTicks(5, 2*time.Second, 0)
		if more, stats := n.line.calls("hget")-before, n.Stats().Schedules; more != 0 || stats != (ScheduleStats{Fired: 5}) {
			t.Errorf("%d calls without a schedule; stats %+v", more, stats)
		}
	})
}

// C060
func TestScheduleSurvivesAChangeOfSweeper(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		w.setSchedule("s", "@every 5s")
		a := w.node("a-1").start()
		w.pass(time.Second)
		w.node("b-1").start().witness.dead.Store("a-1", true)
		w.pass(8500 * ms)
		a.kill()
		w.pass(11 * time.Second)
		w.wantTicks(4, 5*time.Second, 3*time.Second)
	})
}

// C070
func TestScheduleContinuesAfterErrors(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		w.setSchedule("s", "* * * * * *")
		n := w.node("a-1").start()
		w.pass(500 * ms)
		for _, broken := range []string{"fire", "hget"} {
			n.line.breakBy(func(command string) error { return map[string]error{broken: net.ErrClosed}[command] })
			w.pass(3 * time.Second)
			if overdue := n.Stats().Schedules.Overdue; broken == "fire" && overdue < 2*time.Second {
				t.Errorf("overdue by %v, want at least 2s", overdue)
			}
			n.line.breakBy(nil)
			w.pass(time.Second)
		}
		w.wantTicks(8, time.Second, 3*time.Second)
	})
}

func TestTheSweeperCountsSchedulesWithProblems(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		n := w.node("a-1").start()
		w.must(w.client.SetSchedule(w.ctx, queue.Schedule{Name: "s", Cron: "@every 1s", Overlap: queue.OverlapSkip, Job: queue.Request{Kind: "k"}}))
		w.pass(7 * time.Second)
		stuck := n.Stats().Schedules.Problems
		w.must(w.client.RemoveSchedule(w.ctx, "s"))
		w.pass(30 * time.Second)
		if after := n.Stats().Schedules.Problems; stuck != 1 || after != 0 {
			t.Errorf("%d problems, and %d without the schedule; want 1 and 0", stuck, after)
		}
	})
}
