package hosts

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/queue"
)

// cronOutage runs lines with TLS through an upgrade from the last release, a failover, six minutes
// without Redis, and a restore.
func (t *three) cronOutage(ctx context.Context) {
	t.operate(ctx, "kelpie machines apply --cron --package "+t.previous)
	tryAll(t.nodes, func(h *host) {
		h.sh(ctx, `printf 'notify: tell\ncommand: {tell: [/bin/sh, -c, "cat >>/var/lib/kelpie/messages"]}\n' >>/etc/kelpie/kelpie.yaml`)
	})
	t.load = &load{isLight: true}
	t.startLoad(ctx)
	for _, h := range t.nodes {
		t.addLine(ctx, h, onEachHost, "", fmt.Sprintf(notesTick, onEachHost))
	}
	t.addLine(ctx, t.nodes[0], "open", "", "@yearly root echo begin >>/root/open; until [ -e /root/finish ]; do sleep 1; done; echo end")
	t.addLine(ctx, t.nodes[1], "fails", "", "* * * * * root ! rm /root/fail")
	t.addLine(ctx, t.nodes[2], "paused", "", fmt.Sprintf(notesTick, "paused"))
	check(t.client.PauseSchedule(ctx, "paused.vm3"))
	t.nodes[2].sh(ctx, "sleep 2; : >/root/paused")
	t.awaitNextTick(ctx)

	t.upgradeAgents(ctx)
	t.operate(ctx, "kelpie machines backup older.rdb")
	t.redisOutage(ctx)
	for _, h := range t.nodes {
		t.eachTickRanOnce(h.name, ticksOf(ctx, onEachHost, h))
	}

	t.operate(ctx, "kelpie machines restore --yes older.rdb; kelpie machines restore --resume")
	t.awaitNextTick(ctx)
	for _, h := range t.nodes {
		ticks := ticksOf(ctx, onEachHost, h)
		t.none("ticks that have run twice on "+h.name+" after a restore", len(ticks)-len(slices.Compact(ticks)))
	}
	t.none("runs of the paused line", len(strings.Fields(t.nodes[2].sh(ctx, "cat /root/paused"))))
}

// upgradeAgents installs this release, and then lets the master's Redis fail just before a tick.
func (t *three) upgradeAgents(ctx context.Context) {
	t.operate(ctx, "kelpie machines apply --package "+t.current)
	for _, h := range t.nodes {
		await(ctx, "list of pauses on "+h.name, 2*time.Minute, time.Second, func() bool {
			return strings.Contains(h.sh(ctx, "cat /var/lib/kelpie-cron/journal/pauses.json"), `"all":false`)
		})
	}
	master := t.whole(ctx)[0]
	pause(ctx, time.Until(time.Now().Add(5*time.Second).Truncate(time.Minute).Add(58*time.Second)))
	master.sh(ctx, "systemctl kill --signal KILL kelpie-redis")
	t.waitForWork(ctx)
	t.whole(ctx)
	t.stopLoad()
}

// redisOutage stops all Redis servers for six minutes. Meanwhile an open run ends, and one run fails.
func (t *three) redisOutage(ctx context.Context) {
	open := must(t.client.RunSchedule(ctx, "open.vm1"))
	t.awaitRun(ctx, t.nodes[0], open, queue.Active)
	tryAll(t.nodes, func(h *host) { h.sh(ctx, "systemctl stop kelpie-redis") })
	pause(ctx, 2*time.Minute)
	t.nodes[0].sh(ctx, "touch /root/finish")
	t.nodes[1].sh(ctx, "touch /root/fail")
	pause(ctx, 4*time.Minute)
	tryAll(t.nodes, func(h *host) { h.sh(ctx, "systemctl start --no-block kelpie-redis") })
	back := time.Now()

	await(ctx, "message of the failure", 5*time.Minute, time.Second, func() bool { return strings.Contains(t.messages(ctx), "fails failed on vm2") })
	t.add("from the start of Redis to the message of the failure", round(time.Since(back)), "under 2m", time.Since(back) < 2*time.Minute)
	output := t.awaitRun(ctx, t.nodes[0], open, queue.Completed)
	t.holds("the open run gets its true outcome", output == "end\n" && t.nodes[0].sh(ctx, "cat /root/open") == "begin", output)
	pause(ctx, time.Until(back.Add(170*time.Second))) // by then a gap would have been told
	said := t.messages(ctx)
	t.holds("no other line or host is reported", !strings.Contains(said, "[missed]") && !strings.Contains(said, "[line:each]") && !strings.Contains(said, "[unserved"), said)
}

// messages returns the JSON of all notifications.
func (t *three) messages(ctx context.Context) (all string) {
	for _, h := range t.nodes {
		all += h.sh(ctx, "cat /var/lib/kelpie/messages 2>/dev/null || :")
	}
	return all
}
