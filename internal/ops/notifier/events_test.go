package notifier

import (
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/chaos/redisserver"
	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/features/queuecontrol"
	"github.com/kelpiehq/kelpie/internal/testkit"
)

// events begin after ten calm minutes. want lists the messages of the next two hours, and says has
// parts of their texts.
var events = map[string]struct {
	play func(n *night, h0, h1, h2 *host)
	want string
	says []string
}{
	"nothing happens": {func(*night, *host, *host, *host) {}, "", nil},
	"Redis is down for 4 minutes, and one run fails": {func(n *night, h0, _, _ *host) {
		n.downUntil = 850
		n.playUntil(690)
		h0.failsUntil = 730
	}, "+line:tasks -line:tasks", []string{"tasks failed on h0. It was due at 2040-03-01 20:12 UTC"}},
	"two hosts lose four ticks each": {func(n *night, h0, h1, _ *host) {
		h0.offUntil, h1.offUntil = 890, 890
		n.downUntil = 900
	}, "+missed -missed", []string{"Runs have not started: tasks, on h0, h1.", "has missed 4 ticks from 2040-03-01 20:11 UTC", "--tick 2040-03-01T20:11:00Z"}},
	"a reboot costs two ticks": {func(_ *night, h0, _, _ *host) { h0.offUntil = 790 }, "", nil},
	"a host is cut off for 7 minutes": {func(_ *night, h0, _, _ *host) { h0.cutUntil = 1080 },
		"+unserved:kelpie.cron.h0 -unserved:kelpie.cron.h0", []string{"it may still be running them"}},
	"a host is off for 7 minutes": {func(_ *night, h0, _, _ *host) { h0.offUntil = 1080 },
		"+unserved:kelpie.cron.h0 -unserved:kelpie.cron.h0 +missed -missed", []string{"tasks.h0 has missed 7 ticks"}},
	"a line waits 6 minutes behind a limit":           {func(_ *night, _, _, h2 *host) { h2.limitUntil = 1560 }, "", nil},
	"the clock of Redis jumps 5 minutes, and returns": {func(n *night, _, _, _ *host) { n.ahead, n.aheadUntil = 300, 690 }, "", nil},
	"the clock of Redis jumps 2 hours, and returns":   {func(n *night, _, _, _ *host) { n.ahead, n.aheadUntil = 7200, 660 }, "", nil},
	"a restore loses completed runs": {func(n *night, _, _, _ *host) {
		n.backUp()
		n.playUntil(1320)
		n.restore(90)
	}, "", nil},
	"a slow run fails after later ones have completed": {func(_ *night, h0, _, _ *host) { h0.nextTakes, h0.failsUntil = 90, 670 },
		"+line:tasks -line:tasks", []string{"Another run has completed since then."}},
	"a failed run is purged": {func(n *night, _, _, h2 *host) {
		h2.failsUntil = 1210
		n.playUntil(1260)
		n.purgeDeadJobs(h2)
		n.playUntil(4800)
		if n.told() != "+line:feed" {
			n.t.Errorf("within the hour of the failure: %s", n.told())
		}
	}, "+line:feed -line:feed", nil},
	"a second host joins an open problem": {func(n *night, h0, h1, _ *host) {
		h0.failsUntil = 1500
		n.playUntil(1200)
		h1.failsUntil = 1500
	}, "+line:tasks +line:tasks -line:tasks", []string{"kelpie: tasks failed on h1. ", "adds to an open problem: tasks failed on h0, h1.", "schedules run tasks.h1 --tick"}},
	"a run hangs, and blocks the ticks of its line": {func(_ *night, _, _, h2 *host) { h2.nextTakes = 5400 },
		"+line:feed -line:feed", []string{"its job is still running. A run should have completed by 2040-03-01 21:30 UTC"}},
	"the next tick replaces a repeat that has not started": {func(n *night, h0, _, _ *host) {
		h0.limitUntil = 690
		_, err := queuecontrol.Private.RunSchedule(n.ctx, n.client, h0.schedule(), at(120), nil)
		n.check(err)
	}, "+missed -missed", []string{"schedules run tasks.h0 --tick 2040-03-01T20:02:00Z"}},
	"a restore brings back an active job whose run has ended": {func(n *night, _, _, h2 *host) {
		h2.nextTakes = 300
		n.playUntil(1260)
		n.backUp()
		n.playUntil(2310)
		n.restore(90)
	}, "+missed -missed", []string{"feed.h2 has missed its tick of 2040-03-01 20:40 UTC"}},
	"the lease of a run ends, and the run completes": {func(n *night, _, _, h2 *host) {
		h2.nextTakes = 450
		n.playUntil(1200)
		h2.cutUntil = 1700
		n.playUntil(1650)
		if strings.Contains(n.transcript(), "schedules run") {
			n.t.Errorf("the advice would repeat the run:\n%s", n.transcript())
		}
	}, "+line:feed -line:feed", []string{"The result of feed on h2 is unknown.", "the host may still be running the line"}},
}

func playEvents(t *testing.T, newClient func(*testing.T) redis.UniversalClient) {
	for name, event := range events {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			n := newNight(t, newClient(t), [2]string{})
			n.playUntil(600)
			event.play(n, n.hosts[0], n.hosts[1], n.hosts[2])
			n.playUntil(7800)
			if n.told() != event.want {
				t.Errorf("the messages are %q, want %q:\n%s", n.told(), event.want, n.transcript())
			}
			for _, text := range event.says {
				if !strings.Contains(n.transcript(), text) {
					t.Errorf("no message says %q:\n%s", text, n.transcript())
				}
			}
		})
	}
}

func TestEachEventSendsItsMessages(t *testing.T) {
	t.Parallel()
	playEvents(t, func(t *testing.T) redis.UniversalClient { return redistest.Client(t) })
}

func TestEachEventSendsItsMessagesOnACluster(t *testing.T) {
	testkit.NeedsCluster(t)
	t.Parallel()
	cluster := redistest.Cluster(t, redisserver.ClusterOptions{})
	playEvents(t, func(t *testing.T) redis.UniversalClient {
		rdb := redis.NewClusterClient(&redis.ClusterOptions{Addrs: []string{cluster.Servers()[0].Addr()}})
		t.Cleanup(func() { _ = rdb.Close() })
		return rdb
	})
}
