package hosts

import (
	"context"
	"regexp"
	"strings"
	"time"
)

// bootLine starts a daemon by @reboot on a machine that boots alone, so that no Redis answers.
func (t *three) bootLine(ctx context.Context, h *host) {
	const daemon = "@reboot root echo $$ >>/root/boots; while echo alive; do sleep 0.2; done"
	t.addLine(ctx, h, "beside", "", "@yearly root true\n# kelpie: name=daemon\n"+daemon)
	h.sh(ctx, "touch /root/boots; systemctl restart kelpie-cron")
	t.runLine(ctx, h, "beside")
	starts := func() int { return len(strings.Fields(h.sh(ctx, "cat /root/boots"))) }
	t.none("starts of @reboot after a move and a restart", starts())

	powerOff(ctx, t.nodes...)
	powerOn(ctx, h)
	await(ctx, "start of @reboot without Redis", time.Minute, 200*time.Millisecond, func() bool { return starts() > 0 })
	h.sh(ctx, "systemctl restart kelpie-cron")
	await(ctx, "status of the agent", time.Minute, 200*time.Millisecond, func() bool { return h.sh(ctx, "cat /run/kelpie-cron/status.json") != "" })
	agent := h.property(ctx, "kelpie-cron", "MainPID")
	h.sh(ctx, "dpkg --install %s; systemd-tmpfiles --create", h.send(ctx, t.current))
	h.awaitNextAgent(ctx, agent)
	printed := h.sh(ctx, "wc -l </var/lib/kelpie-cron/boot/daemon.log")
	await(ctx, "further output of the daemon", time.Minute, 200*time.Millisecond, func() bool { return h.sh(ctx, "wc -l </var/lib/kelpie-cron/boot/daemon.log") != printed })
	t.holds("@reboot starts once, and outlives a restart and an upgrade of the agent", starts() == 1, "")

	powerOff(ctx, h)
	powerOn(ctx, t.nodes...)
	t.awaitReserve(ctx)
	t.waitForNodes(ctx)
	t.runLine(ctx, h, "beside")
	t.holds("the next boot starts it again", starts() == 2, "")
}

// lostMachines loses all three machines, while a host with only an agent survives.
func (t *three) lostMachines(ctx context.Context) {
	survivor := spareHosts[0]
	survivor.boot(ctx, t.image)
	t.allowLogin(ctx, survivor)
	t.replaced = append(t.replaced, survivor)
	survivor.sh(ctx, "dpkg --install %s", survivor.send(ctx, t.current))
	t.operate(ctx, strings.ReplaceAll(block("sh", "Other hosts and containers", 0), "web1", survivor.name))
	t.addLine(ctx, survivor, "close", "", "@yearly root echo closed")
	t.runLine(ctx, survivor, "close")
	said := t.operate(ctx, "kelpie machines rotate --dry-run 2>&1; kelpie machines backup lines.rdb")
	t.holds("rotate names the agent that it cannot update", strings.Contains(said, "agents for crontabs on "+survivor.name+"."), "")
	t.holds("backup says that it has no crontabs", strings.Contains(said, "It has no crontabs"), "")

	t.destroy(ctx, t.nodes...)
	said = t.operate(ctx, "kelpie machines restore --yes lines.rdb")
	said = said[strings.Index(said, "These hosts had lines"):]
	t.holds("restore names each host that had lines", regexp.MustCompile(`(?s)\nvm1: .*beside.*\nvm2: .*silent.*\nvm4: close\n`).MatchString(said), said)
	for _, command := range regexp.MustCompile(`(?m)^ +kelpie (token new|machines) .*`).FindAllString(said, -1) {
		t.operate(ctx, command)
	}
	check(t.client.Close())
	check(t.rdb.Close())
	t.connect(ctx)
	t.holds("its commands bring the lines of the surviving host back", t.runLine(ctx, survivor, "close") == "closed\n", "")
}
