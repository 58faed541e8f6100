package hosts

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/internal/redis/health"
)

// keeper upgrades three machines of the last release under load and with crontabs, makes them sick in ways that
// need systemd, and goes back. The program of the last release installs them, so that their files are the old ones.
func (t *three) keeper(ctx context.Context) {
	t.unpackLastRelease(ctx)
	t.operate(ctx, "last/kelpie machines apply --plain --cron --package "+t.previous)
	t.startLoad(ctx)
	t.startTicks(ctx)
	hosts := t.whole(ctx)
	began, servers := time.Now(), t.redisProcesses(ctx)
	t.changeReleaseAtTick(ctx, func() { t.rollOut(ctx, t.current) })
	t.holds("the upgrade restarts no Redis", t.redisProcesses(ctx) == servers, servers)
	t.none("jobs that the upgrade made run twice", t.calls.repeated(began))
	await(ctx, "status without troubles", time.Minute, time.Second, func() bool {
		return !slices.ContainsFunc(t.status(ctx, hosts[0]), func(m health.Machine) bool { return !m.Keeper || m.Node != "running" })
	})
	got := hosts[1].sh(ctx, "/usr/share/kelpie/kelpie-redis cli config get repl-diskless-sync-delay | xargs; ls /var/lib/kelpie-redis/dump.rdb 2>/dev/null || :")
	t.holds("Redis is set up, and the keeper deletes the last copy", got == "repl-diskless-sync-delay 1", got)
	got = hosts[1].sh(ctx, "/usr/share/kelpie/kelpie-redis cli config get hash-max-listpack-entries | xargs")
	t.holds("Redis indexes its hashes", got == "hash-max-listpack-entries 32", got)

	began = time.Now()
	hosts[0].sh(ctx, "systemctl restart kelpie-redis")
	t.holds("a restart of the master's Redis is a switch", t.whole(ctx)[0] != hosts[0], "")
	t.info("pause of work", round(t.calls.longestPause(began)))
	t.localCauses(ctx)
	t.installerWarns(ctx)

	t.changeReleaseAtTick(ctx, func() { t.rollOut(ctx, t.previous) })
	t.noTickLostOrDoubled(ctx)
	powerOff(ctx, t.nodes...)
	powerOn(ctx, t.nodes...)
	t.whole(ctx)
	got = t.nodes[0].sh(ctx, "systemctl is-active kelpie-keeper kelpie-backup.timer | xargs; systemctl list-units --failed --plain --no-legend 'kelpie*'")
	t.holds("the last release boots again, with its keeper and its timer", got == "active active", got)
	t.nothingLost(ctx)
}

func (t *three) redisProcesses(ctx context.Context) (all string) {
	for _, h := range t.nodes {
		all += h.property(ctx, "kelpie-redis", "MainPID") + " " + h.property(ctx, "kelpie-sentinel", "MainPID") + " "
	}
	return all
}

// rollOut installs a package as docs/operate/upgrading.md says, and checks that the keepers run again.
func (t *three) rollOut(ctx context.Context, deb string) {
	for _, h := range t.nodes {
		h.sh(ctx, "ln -sf %s /var/tmp/next.deb", h.send(ctx, deb))
	}
	t.operate(ctx, "deploy/rolling-restart --before 'dpkg --install --force-confold /var/tmp/next.deb' vm1 vm2 vm3")
	for _, h := range t.nodes {
		state := h.property(ctx, "kelpie-keeper", "ActiveState")
		t.holds("the keeper of "+h.name+" is active", state == "active", state)
	}
}

func (t *three) status(ctx context.Context, on *host) []health.Machine {
	var status struct{ Machines []health.Machine }
	check(json.Unmarshal([]byte(on.sh(ctx, "kelpie machines --json")), &status))
	return status.Machines
}

// trouble waits until "kelpie machines" on a host names a cause for another, with a command.
func (t *three) trouble(ctx context.Context, on, sick *host, cause health.Cause) (found health.Trouble) {
	began := time.Now()
	await(ctx, fmt.Sprint("trouble ", cause, " of ", sick.name), time.Minute, time.Second, func() bool {
		rows := t.status(ctx, on)
		for _, m := range rows {
			for _, found = range m.Troubles {
				if m.Name == sick.name && found.Cause == cause && found.Command != "" && !strings.HasSuffix(found.Text, "does not run") {
					return true
				}
			}
		}
		check(fmt.Errorf("%+v", rows))
		return false
	})
	t.info(sick.name+": "+found.Text, round(time.Since(began)))
	return found
}

// obey runs the command of a trouble.
func (t *three) obey(ctx context.Context, advice health.Trouble) {
	t.nodes[slices.IndexFunc(t.nodes, func(h *host) bool { return h.name == advice.On })].sh(ctx, advice.Command)
}

func (t *three) localCauses(ctx context.Context) {
	hosts := t.whole(ctx)
	sick := hosts[1]
	for _, unit := range []string{"kelpie-redis", "kelpie-sentinel"} {
		sick.sh(ctx, "systemctl mask --now %s", unit)
		t.obey(ctx, t.trouble(ctx, hosts[0], sick, health.Stopped))
		t.whole(ctx)
	}

	sick.sh(ctx, "cp -p /usr/bin/redis-check-rdb /usr/bin/new && mv /usr/bin/new /usr/bin/redis-check-rdb") // as apt does; redis-server is a link to it
	t.says(ctx, hosts[0], `run "kelpie machines restart" once`)
	t.operate(ctx, "kelpie machines restart "+sick.name)
	t.whole(ctx)

	for range 3 {
		pid := sick.property(ctx, "kelpie-redis", "MainPID")
		sick.sh(ctx, "kill -9 %s", pid)
		await(ctx, "restart", time.Minute, 200*time.Millisecond, func() bool {
			return !slices.Contains([]string{pid, "0"}, sick.property(ctx, "kelpie-redis", "MainPID"))
		})
	}
	t.obey(ctx, t.trouble(ctx, sick, sick, health.Crashes))
	t.whole(ctx)
}

// installerWarns repeats the installer after an operator has given Redis more memory than its disk allows.
func (t *three) installerWarns(ctx context.Context) {
	const cli, huge = "/usr/share/kelpie/kelpie-redis cli ", "109951162777600"
	t.nodes[0].sh(ctx, cli+"config set maxmemory "+huge+"; "+cli+"config rewrite")
	said := t.operate(ctx, installThree+" 2>&1")
	t.holds("the installer warns of the disk", strings.Contains(said, "but maxmemory 104857600 MB needs 419431424 MB"), "")
	t.holds("and of a missing time service", strings.Contains(said, "vm1 runs no time service"), "")
	got := t.nodes[0].sh(ctx, cli+"config get maxmemory | tail -n 1")
	t.holds("it leaves maxmemory", got == huge, got)
}
