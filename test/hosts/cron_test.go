package hosts

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

// recordingShell prints what a line gets, and runs nothing.
const recordingShell = `#!/bin/sh
for n in 3 4 5 6 7 8 9; do [ ! -L /proc/$$/fd/$n ] || open="$open$n "; done
echo "$(id -un) [$(id -Gn)] fds ${open}in $PWD: $2"
env
cat
`

// cron moves crontabs to the agents, and then does all that an operator does to machines.
func (t *three) cron(ctx context.Context) {
	t.follow(ctx, "Turn on the agents", 0, "--cron", "--cron --plain")
	t.load = &load{isLight: true}
	t.startLoad(ctx)
	t.moveSamples(ctx, t.nodes[0])
	t.refusedFiles(ctx, t.nodes[0])
	t.idleAgent(ctx, t.nodes[0])
	t.longRun(ctx, t.whole(ctx)[1])
	t.refuses(ctx, "a removal with crontabs", "kelpie machines remove --yes", "on vm1: mv /etc/kelpie-cron/crontabs/* /var/spool/cron/crontabs/")
	t.killAndReboot(ctx, t.nodes[1])
	t.replacedAgent(ctx, t.nodes[2])
	t.nothingLost(ctx)
	t.bootLine(ctx, t.nodes[0])
	t.lostMachines(ctx)
}

func (t *three) awaitRun(ctx context.Context, h *host, id string, state queue.State) (output string) {
	await(ctx, string(state)+" run", time.Minute, 200*time.Millisecond, func() bool { return must(t.client.Job(ctx, "kelpie.cron."+h.name, id)).State == state })
	return must(store.Of(t.client).ReadOutput(ctx, "kelpie.cron."+h.name, id, store.OutputQuery{})).Displayed()
}

func (t *three) runLine(ctx context.Context, h *host, name string) (output string) {
	t.awaitSchedule(ctx, name+"."+h.name)
	return t.awaitRun(ctx, h, must(t.client.RunSchedule(ctx, name+"."+h.name)), queue.Completed)
}

// awaitProblem waits until "kelpie top" has a problem with a key and a text, and returns all keys about crontabs.
func (t *three) awaitProblem(ctx context.Context, key, text string) (keys []string) {
	await(ctx, "problem "+key+" with "+text, 3*time.Minute, time.Second, func() (isFound bool) {
		var top struct {
			Problems []struct{ Key, Detail string }
		}
		check(json.Unmarshal([]byte(t.nodes[0].sh(ctx, "kelpie top --json || :")), &top))
		keys = nil
		for _, p := range top.Problems {
			isFound = isFound || p.Key == key && strings.Contains(p.Detail, text)
			if strings.Contains(p.Key, "cron") || strings.HasPrefix(p.Key, "line:") {
				keys = append(keys, p.Key)
			}
		}
		return isFound
	})
	return keys
}

func (t *three) moveSamples(ctx context.Context, h *host) {
	h.sh(ctx, "useradd --create-home --groups adm deploy; useradd postgres; groupadd --force crontab; install -d -m 1730 -g crontab /var/spool/cron/crontabs")
	h.put(ctx, "/usr/local/bin/record", "root:root", "0755", recordingShell)
	for name, place := range map[string][3]string{
		"cron.d/shop": {"/etc/", "root:root", "0644"}, "cron.d/fleet": {"/etc/", "root:root", "0644"}, "cron.d/traps": {"/etc/", "root:root", "0644"},
		"cron.d/windows": {"/etc/", "root:root", "0644"}, "crontabs/deploy": {"/var/spool/cron/", "deploy:crontab", "0600"},
	} {
		text := "SHELL=/bin/bash\n" + string(must(os.ReadFile("cmd/kelpie/internal/croncmd/testdata/"+name)))
		h.put(ctx, place[0]+name, place[1], place[2], strings.ReplaceAll(text, "/bin/bash", "/usr/local/bin/record"))
	}
	h.sh(ctx, block("sh", "Move a crontab", 0)+"mv /etc/cron.d/fleet /etc/cron.d/traps /etc/cron.d/windows /etc/kelpie-cron/cron.d/")
	token := h.sh(ctx, "sed -n s/^KELPIE_TOKEN=//p /etc/kelpie-cron/env")
	for name, want := range map[string]string{
		"shop.pg_dump-0ecb":         "postgres [postgres] fds in /: pg_dump shop | gzip > $DUMPS/shop-$(date +%F).gz\n",
		"shop.remind-e04b":          "Dear team,\n\nthe stock list is due.\n",
		"deploy.digest-sh-ef86":     "deploy [deploy adm] fds in /home/deploy: ./digest.sh\n",
		"windows.from-windows-ef05": "root [root] fds in /root: /opt/ops/from-windows\n",
	} {
		got := t.runLine(ctx, h, name)
		t.holds(name+" gets its user, groups, command and input, and no token or file", strings.Contains(got, want) && !strings.Contains(got, token) && token != "", got[:strings.Index(got, "\n")])
	}
	await(ctx, "run of a tick", 90*time.Second, time.Second, func() bool { return !must(t.client.Schedule(ctx, "deploy.task-7841.vm1")).LastSuccess.IsZero() })
	keys := t.awaitProblem(ctx, "line:crontab", "did you mean expect?")
	t.holds("the bad lines are the only problem", len(keys) == 1, fmt.Sprint(keys))
}

func (t *three) refusedFiles(ctx context.Context, h *host) {
	h.sh(ctx, `cd /etc/kelpie-cron; sed -i '/@reboot/d; /^61/d; /no-user/d; /expcet/d' cron.d/traps
		for file in cron.d/open crontabs/root /home/deploy/own; do echo '* * * * * root touch /stolen' >$file; done
		chmod o+w cron.d/open; chown deploy crontabs/root; ln -s /home/deploy/own cron.d/linked`)
	for _, why := range []string{"other users can write", "another user owns /home/deploy", "belongs neither to root"} {
		t.awaitProblem(ctx, "line:crontab", why)
	}
	lines := h.sh(ctx, "kelpie schedules list | grep -c touch || :")
	t.holds("a file that another user could change gets no schedule", lines == "0", lines)
	t.holds("only root can open the folder", h.sh(ctx, "stat -c %a /etc/kelpie-cron /etc/kelpie-cron/env | xargs") == "700 600", "")
	h.sh(ctx, "cd /etc/kelpie-cron; rm cron.d/open cron.d/linked crontabs/root")
}

func (t *three) idleAgent(ctx context.Context, h *host) {
	t.addLine(ctx, h, "five", "", strings.Repeat("@yearly root true\n", 5))
	count := h.sh(ctx, "kelpie cron check | tail -n 1")
	use := func() []string { // also of its children, in ticks of 10 ms
		return strings.Fields(h.sh(ctx, `cd /proc/$(systemctl show kelpie-cron -p MainPID --value); awk '{ print $14 + $15 + $16 + $17 }' stat; awk '/^VmHWM/ { print $2 }' status`))
	}
	before := use()
	pause(ctx, time.Minute)
	after := use()
	percent, mb := float64(must(strconv.Atoi(after[0]))-must(strconv.Atoi(before[0])))/60, must(strconv.Atoi(after[1]))/1000
	t.add("% of a core that an agent uses, with "+count, fmt.Sprintf("%.2f", percent), "under 1", percent < 1)
	t.add("its memory at the most, MB", fmt.Sprint(mb), "under 50", mb < 50)
}

// longRun starts one on a replica.
func (t *three) longRun(ctx context.Context, h *host) {
	t.addLine(ctx, h, "long", "", "@yearly root echo begin | tee -a /root/runs; until [ -e /root/finish ]; do echo working; sleep 1; done; echo end")
	id, agent := must(t.client.RunSchedule(ctx, "long."+h.name)), h.property(ctx, "kelpie-cron", "MainPID")
	t.awaitRun(ctx, h, id, queue.Active)
	t.operate(ctx, `dpkg-deb --raw-extract dist/*.deb next; sed -i 's/^Version:.*/Version: 9.0.2/' next/DEBIAN/control; dpkg-deb -Zgzip -z1 --build next next.deb`)
	began := time.Now()
	t.operate(ctx, "kelpie machines apply --package next.deb")
	t.info("an upgrade beside a run", round(time.Since(began)))

	master := t.whole(ctx)[0]
	powerOff(ctx, master)
	t.waitForWork(ctx)
	powerOn(ctx, master)
	t.whole(ctx)
	t.operate(ctx, "kelpie machines apply --tls --yes")
	t.reconnect(ctx)
	tokens := t.agentTokens(ctx)
	t.operate(ctx, "kelpie machines apply --tls --finish --yes; kelpie machines rotate")
	t.reconnect(ctx)
	t.operate(ctx, "kelpie machines rotate --finish --yes")
	renewed := t.agentTokens(ctx)
	t.holds("a rotation gives each agent a new token", len(renewed) == 3 && !slices.ContainsFunc(renewed, func(line string) bool { return slices.Contains(tokens, line) }), "")

	t.holds("the agent is still the same process", h.property(ctx, "kelpie-cron", "MainPID") == agent, "")
	h.sh(ctx, "touch /root/finish")
	output := t.awaitRun(ctx, h, id, queue.Completed)
	t.holds("the run completes once, with its output", h.sh(ctx, "cat /root/runs") == "begin" && strings.HasPrefix(output, "begin\nworking\n") && strings.HasSuffix(output, "working\nend\n"),
		fmt.Sprint(strings.Count(output, "\n"), " lines"))
	h.awaitNextAgent(ctx, agent)
}

// awaitNextAgent waits until systemd has started the installed program in place of the agent with this process id.
func (h *host) awaitNextAgent(ctx context.Context, former string) {
	await(ctx, "agent with the new program", time.Minute, time.Second, func() bool {
		now := h.property(ctx, "kelpie-cron", "MainPID")
		return now != former && now != "0"
	})
}

func (t *three) agentTokens(ctx context.Context) []string {
	return strings.Split(t.nodes[0].sh(ctx, "grep ^cron- /etc/kelpie/tokens"), "\n")
}

func (t *three) killAndReboot(ctx context.Context, h *host) {
	t.addLine(ctx, h, "silent", "", "@yearly root touch /root/began; until [ -e /root/end ]; do sleep 1; done; touch /root/ended")
	t.addLine(ctx, h, "cut", "", "@yearly root echo begin >>/root/cut; sleep 1000")
	awaitFile := func(name string) {
		await(ctx, name, time.Minute, 200*time.Millisecond, func() bool { return h.sh(ctx, "ls "+name) == name })
	}
	must(t.client.RunSchedule(ctx, "silent."+h.name))
	awaitFile("/root/began")
	h.sh(ctx, "systemctl kill --kill-whom=main --signal KILL kelpie-cron; touch /root/end")
	awaitFile("/root/ended")

	id := must(t.client.RunSchedule(ctx, "cut."+h.name))
	awaitFile("/root/cut")
	t.refuses(ctx, "a reboot during a run, without a question", "kelpie machines restart --reboot "+h.name, "These run now: cut on "+h.name)
	t.operate(ctx, "kelpie machines restart --reboot --yes "+h.name)
	t.awaitRun(ctx, h, id, queue.Dead)
	t.addLine(ctx, h, "after", "", "@yearly root true")
	t.runLine(ctx, h, "after")
	cause := must(t.client.Job(ctx, "kelpie.cron."+h.name, id)).Errors[0].Error
	t.holds("a reboot fails the run, and does not repeat it", strings.Contains(cause, "the agent was stopped") && h.sh(ctx, "cat /root/cut") == "begin", cause)
}

func (t *three) replacedAgent(ctx context.Context, h *host) {
	t.addLine(ctx, h, "first", "expect=30s", "* * * * * root true")
	t.addLine(ctx, h, "second", "expect=30s", "* * * * * root true")
	before := t.agentTokens(ctx)
	t.destroy(ctx, h)
	said := t.operate(ctx, "kelpie machines apply 2>&1")
	t.holds("apply names the lines that the new machine lacks", strings.Contains(said, "no agent has these lines of vm3") && strings.Contains(said, "second"), "")
	left := h.sh(ctx, "find /etc/kelpie-cron -type f; systemctl is-enabled kelpie-cron || :; grep -rls klp_ /etc --exclude application.env || :")
	t.holds("it has no token or lines of another host", left == "disabled", left)
	keys := t.awaitProblem(ctx, "unserved:kelpie.cron.vm3", "first, second")
	t.holds("its late lines are one problem", !slices.Contains(keys, "line:first"), fmt.Sprint(keys))

	t.operate(ctx, "kelpie machines apply --cron")
	kept := slices.DeleteFunc(t.agentTokens(ctx), func(line string) bool { return !slices.Contains(before, line) })
	t.holds("only its own token is new", len(kept) == 2 && len(t.agentTokens(ctx)) == 3, "")
	t.addLine(ctx, h, "third", "", "@yearly root echo back")
	t.holds("it runs lines, and the others keep their schedules", t.runLine(ctx, h, "third") == "back\n" && must(t.client.Schedule(ctx, "first.vm3")).LateCause != "", "")
	h.sh(ctx, "systemctl stop kelpie-cron; kelpie schedules remove --host vm3; ! kelpie schedules list | grep vm3")
	t.none("jobs that wait for a retired host", int(must(t.client.Queue(ctx, "kelpie.cron.vm3")).Waiting))
}
