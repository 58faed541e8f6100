package notifier

import (
	"testing"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/testkit"
)

const hour = 3600

// reboot costs a host's entry for each minute the next two ticks, because no node runs meanwhile either.
func (n *night) reboot(h *host) {
	n.downUntil, h.offUntil = n.now+200, n.now+200
	n.playUntil(n.now + 600)
}

func TestShortGapsGoIntoOneSummaryByDay(t *testing.T) {
	testkit.Slow(t)
	n, h0, h1 := eveningOf(t)
	n.reboot(h0)
	n.playUntil(6 * hour)
	n.reboot(h0)
	n.playUntil(13*hour - 60)
	if got := n.told(); got != "" {
		t.Fatalf("a reboot has woken somebody:\n%s", n.transcript())
	}
	n.playUntil(14 * hour)
	n.reboot(h1)
	n.playUntil(17 * hour)
	n.wantAbout("short-gaps", "tasks.h0 (4 from 2040-03-01 20:11 +00:00 to 2040-03-02 02:02 +00:00).")
	if lost := n.record.Summary.Lost["tasks.h1"].Ticks; lost != 2 || n.told() != "=short-gaps" {
		t.Errorf("%d ticks wait for the next summary, after the messages %s", lost, n.told())
	}
}

func TestAHangingRunIsReportedAlthoughLaterRunsSucceed(t *testing.T) {
	n, h0, _ := eveningOf(t)
	h0.nextTakes = 3 * hour // the run of 660 s, whose next tick is at 720 s
	n.playUntil(720 + hour - nightStep)
	n.wantAbout("line:tasks")
	n.playUntil(720 + hour + 4*nightStep)
	n.wantAbout("line:tasks", "h0")
}

func TestTicksThatThePauseOfAQueueDropsAreOnlyListed(t *testing.T) {
	t.Parallel()
	n := newNight(t, redistest.Client(t), [2]string{})
	n.playUntil(600)
	h0 := n.hosts[0]
	n.check(n.client.Pause(n.ctx, h0.queue()))
	n.playUntil(1200)
	n.check(n.client.Resume(n.ctx, h0.queue()))
	n.playUntil(2100)
	info := testkit.Must(n.client.Schedule(n.ctx, h0.schedule()))
	if len(info.Gaps) == 0 || n.told() != "" || len(n.record.Summary.Lost) > 0 {
		t.Errorf("the gaps are %v, the summary has %v, and the messages are:\n%s", info.Gaps, n.record.Summary.Lost, n.transcript())
	}
}
