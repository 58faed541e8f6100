package notifier

import (
	"fmt"
	"strings"
	"testing"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
)

// eveningOf plays ten calm minutes.
func eveningOf(t *testing.T) (n *night, h0, h1 *host) {
	t.Parallel()
	n = newNight(t, redistest.Client(t), [2]string{})
	n.playUntil(600)
	return n, n.hosts[0], n.hosts[1]
}

// wantAbout checks that the problem with this key has had one message for each text, and no other.
func (n *night) wantAbout(key string, texts ...string) {
	n.t.Helper()
	var got []string
	for _, m := range n.messages {
		if m.Key == key {
			got = append(got, m.Text)
		}
	}
	isRight := len(got) == len(texts)
	for i := 0; isRight && i < len(got); i++ {
		isRight = strings.Contains(got[i], texts[i])
	}
	if !isRight {
		n.t.Errorf("want the messages %q, got:\n%s", texts, n.transcript())
	}
}

func TestANewCauseIsNews(t *testing.T) {
	n, h0, _ := eveningOf(t)
	h0.failsUntil = 9000
	for _, text := range []string{"exit 1: wrong password", "exit 1: version mismatch", "exit 1: wrong password", "exit 2: version mismatch"} {
		for range 3 {
			h0.failsWith = fmt.Sprint(text, " at ", n.now)
			n.playUntil(n.now + 60)
		}
	}
	n.wantAbout("line:tasks", "exit 1: wrong password", "exit 1: version mismatch", "exit 2: version mismatch")
}

func TestAnErrorThatAlwaysDiffersSendsFewMessages(t *testing.T) {
	testkit.Slow(t)
	n, h0, _ := eveningOf(t)
	h0.failsUntil = 9000
	for n.now < 5400 {
		h0.failsWith = "cannot write /tmp/" + strings.Repeat("x", n.now/60)
		n.playUntil(n.now + 60)
	}
	if len(n.messages) != mostCauses {
		t.Errorf("messages:\n%s", n.transcript())
	}
}

func TestANewGapIsNewsAndAnOldOneIsNot(t *testing.T) {
	n, h0, h1 := eveningOf(t)
	h0.offUntil, h1.offUntil = 890, 890
	n.playUntil(1500)
	h1.cutUntil = 1750 // it keeps running its line, and the overview leaves out its gap meanwhile
	n.playUntil(2400)
	h0.offUntil = 2590
	n.playUntil(3000)
	n.wantAbout("missed", "on h0, h1", "tasks.h0 has missed 2 ticks from 2040-03-01 20:41 UTC")
}

func TestWhatRelease19HasReportedIsNoNews(t *testing.T) {
	n, h0, _ := eveningOf(t)
	h0.failsUntil = 9000
	n.playUntil(900)
	r := n.record.Problems["line:tasks"]
	r.Heard = nil
	n.record.Problems["line:tasks"] = r
	n.playUntil(1200)
	n.wantAbout("line:tasks", "disk full")
}

func TestAScheduleWithoutExpectReportsOutagesButNoReboot(t *testing.T) {
	n, _, _ := eveningOf(t)
	n.check(n.client.SetSchedule(n.ctx, queue.Schedule{Name: "sync", Cron: "* * * * *", Job: queue.Request{Kind: "k"}}))
	for _, seconds := range []int{240, 600, 240, 900} {
		n.downUntil = n.now + seconds
		n.playUntil(n.downUntil + 300)
	}
	n.wantAbout("missed", "sync has missed 8 ticks from 2040-03-01 20:20 UTC", "sync has missed 13 ticks from 2040-03-01 20:44 UTC")
}

func TestAScheduleThatWaitsForTheClockIsReported(t *testing.T) {
	n, _, _ := eveningOf(t)
	n.check(n.client.SetSchedule(n.ctx, queue.Schedule{Name: "sync", Cron: "@every 5s", Missed: queue.MissedAll, Job: queue.Request{Kind: "k"}}))
	n.ahead, n.aheadUntil = 8*3600, 660
	n.playUntil(780)
	n.wantAbout("schedule:sync", "Schedule sync waits, because the clock of Redis was set back.")
}
