package hosts

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/chaos/hookserver"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/nodestore"
	"github.com/kelpiehq/kelpie/queue"
)

// period is a part of a scenario, from whose start on is counted.
type period struct {
	start  time.Time
	totals queue.Totals
}

func (b *testbed) begin(ctx context.Context) period {
	return period{time.Now(), must(b.client.Queue(ctx, queueName)).Totals}
}

// spent counts the attempts that ended without a result in a period.
func (b *testbed) spent(ctx context.Context, p period) int {
	now := must(b.client.Queue(ctx, queueName)).Totals
	return int(now.Failed - p.totals.Failed + now.Stalled - p.totals.Stalled)
}

// unharmed checks that no job noticed anything in a period.
func (b *testbed) unharmed(ctx context.Context, p period) {
	b.none("attempts spent", b.spent(ctx, p))
	b.none("runs cut off", len(b.calls.cut("", p.start)))
	b.none("jobs run twice", b.calls.repeated(p.start))
}

// reboot is scenario 1.
func (b *testbed) reboot(ctx context.Context) {
	h := b.nodes[0]
	status := h.sh(ctx, "systemctl status kelpie --no-pager | sed -n 's/^ *Status: //p'")
	b.holds("systemctl status tells the state", strings.Contains(status, "workers"), status)
	p := b.begin(ctx)
	docker(ctx, "stop", "--time", "90", h.container()) // as an administrator shuts it down
	b.unharmed(ctx, p)
	start := time.Now()
	docker(ctx, "start", h.container())
	await(ctx, "third node", 30*time.Second, 100*time.Millisecond, func() bool { return listedNodes(ctx, b.nodes[1]) == 3 })
	b.within("boot of a host until kelpie nodes shows three", time.Since(start), 5*time.Second)
	b.turnOnAPI(ctx, h)
}

// listedNodes counts the live nodes that kelpie nodes lists on a host.
func listedNodes(ctx context.Context, h *host) (live int) {
	var nodes []struct {
		Age      int64 `json:"heartbeat_age_ms"`
		Draining bool  `json:"draining"`
	}
	check(json.Unmarshal([]byte(h.sh(ctx, "kelpie nodes --json")), &nodes))
	for _, n := range nodes {
		if n.Age < 1500 && !n.Draining {
			live++
		}
	}
	return live
}

// rolling is scenario 2.
func (b *testbed) rolling(ctx context.Context) {
	rounds := 1
	if b.full {
		rounds = 5
	}
	for i := range rounds {
		if b.full && i == rounds-1 {
			b.restartAll(ctx, fmt.Sprintf("round %d by Ansible", i+1), func() { b.byAnsible(ctx) })
		} else {
			b.restartAll(ctx, fmt.Sprintf("round %d by deploy/rolling-restart", i+1), func() { b.byScript(ctx) })
		}
	}
}

// restartAll restarts all nodes while it watches the sweeper's lock.
func (b *testbed) restartAll(ctx context.Context, what string, restart func()) {
	p := b.begin(ctx)
	gaps := b.watchLock(ctx)
	err := try(restart)
	took, without := time.Since(p.start), gaps()
	check(err)
	b.info(what, round(took))
	b.unharmed(ctx, p)
	b.within(fmt.Sprintf("without a sweeper, the longest of %d changes", len(without)), slices.Max(append(without, 0)), 200*time.Millisecond)
}

// byScript restarts the nodes one after the other with deploy/rolling-restart.
func (b *testbed) byScript(ctx context.Context, args ...string) {
	args = append([]string{"deploy/rolling-restart", "--ssh", "ssh -F " + b.sshConfig()}, args...)
	for _, h := range b.nodes {
		args = append(args, h.name)
	}
	command(ctx, "", "sh", args...)
}

// byAnsible does the same with the playbook.
func (b *testbed) byAnsible(ctx context.Context, variables ...string) {
	inventory := "[kelpie]\n"
	for _, h := range b.nodes {
		inventory += h.name + "\n"
	}
	file := filepath.Join(b.dir, "inventory")
	check(os.WriteFile(file, []byte(inventory), 0o600))
	command(ctx, "", "env", "ANSIBLE_SSH_ARGS=-F "+b.sshConfig(), "ANSIBLE_LOCALHOST_WARNING=false",
		"ansible-playbook", "--inventory", file, "--extra-vars", strings.Join(variables, " "), "deploy/ansible/rolling-restart.yml")
}

// watchLock measures for how long nobody held the sweeper's lock between two holders,
// until stop is called.
func (b *testbed) watchLock(ctx context.Context) (stop func() []time.Duration) {
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan []time.Duration)
	go func() { // ends with stop
		var gaps []time.Duration
		holder, seen := "", time.Now()
		tick := time.NewTicker(5 * time.Millisecond)
		defer tick.Stop()
		for {
			now, err := b.rdb.Get(ctx, store.Of(b.client).SweeperKey()).Result()
			if at := time.Now(); err == nil {
				if holder != "" && now != holder {
					gaps = append(gaps, at.Sub(seen))
				}
				holder, seen = now, at
			}
			select {
			case <-ctx.Done():
				done <- gaps
				return
			case <-tick.C:
			}
		}
	}()
	return func() []time.Duration { cancel(); return <-done }
}

// upgrade is scenario 3. Hosts of the last release get crontabs, go to this release, and go back. The scenarios that
// follow need this release and the first settings, so both are restored at the end.
func (b *testbed) upgrade(ctx context.Context) {
	if b.previous == "" {
		check(errors.New("it needs -previous PACKAGE"))
	}
	b.putSettings(ctx, settings+"http_tokens: /etc/kelpie/tokens\n")
	tryAll(b.nodes, func(h *host) {
		h.sh(ctx, `umask 077; token=$(kelpie token new --file /etc/kelpie/tokens --name cron --role work,operate --queue 'kelpie.cron*')
			printf 'KELPIE_API=http://127.0.0.1:9746\nKELPIE_TOKEN=%s\n' "$token" >/etc/kelpie-cron/env`)
	})
	b.installInTurn(ctx, b.previous)
	tryAll(b.nodes, func(h *host) { h.sh(ctx, "systemctl start kelpie-cron") })
	b.startTicks(ctx)

	b.changeReleaseAtTick(ctx, func() { b.installInTurn(ctx, b.current) })
	b.awaitNextTick(ctx)
	b.changeReleaseAtTick(ctx, func() { b.installInTurn(ctx, b.previous) })
	b.noTickLostOrDoubled(ctx)

	tryAll(b.nodes, func(h *host) { h.sh(ctx, "systemctl stop kelpie-cron; kelpie schedules remove --host %s", h.name) })
	b.nodes[0].sh(ctx, "kelpie schedules remove %s", onAnyHost)
	b.putSettings(ctx, settings)
	b.installInTurn(ctx, b.current)
}

// putSettings writes the configuration of all nodes, which read it at their next start.
func (b *testbed) putSettings(ctx context.Context, text string) {
	tryAll(b.nodes, func(h *host) { h.put(ctx, "/etc/kelpie/kelpie.yaml", "root:kelpie", "0640", text) })
}

// installInTurn installs a package on one host after the other, as docs/operate/upgrading.md says.
func (b *testbed) installInTurn(ctx context.Context, deb string) {
	for _, h := range b.nodes {
		h.sh(ctx, "ln -sf %s /var/tmp/next.deb", h.send(ctx, deb))
	}
	b.restartAll(ctx, "to "+filepath.Base(deb), func() {
		b.byScript(ctx, "--before", "dpkg --install --force-confold /var/tmp/next.deb")
	})
}

// deaths is scenario 4.
func (b *testbed) deaths(ctx context.Context) {
	var sweeper, other *host
	await(ctx, "sweeper", 10*time.Second, 50*time.Millisecond, func() bool {
		for _, n := range must(nodestore.Of(b.client).Nodes(ctx)) {
			i := slices.IndexFunc(b.nodes, func(h *host) bool { return h.name == n.Name })
			switch {
			case i < 0:
			case n.Sweeper:
				sweeper = b.nodes[i]
			default:
				other = b.nodes[i]
			}
		}
		return sweeper != nil && other != nil
	})
	b.kill(ctx, other, "a node")
	b.kill(ctx, sweeper, "the sweeper")
	b.stopDuringJobs(ctx, other)
}

// kill kills the node of a host, and measures the time until the last of its jobs runs
// again.
func (b *testbed) kill(ctx context.Context, h *host, role string) {
	before := b.session(ctx, h)
	b.waitForJobs(ctx, h)
	start := time.Now()
	h.sh(ctx, "systemctl kill --kill-who main --signal KILL kelpie")
	await(ctx, "end of the calls of "+h.name, 5*time.Second, time.Millisecond, func() bool { return len(b.calls.open(h.ip, start)) == 0 })
	cut := b.calls.cut(h.ip, start)
	if len(cut) == 0 {
		check(fmt.Errorf("the kill of %s cut off no job", h.name))
	}
	died := cut[0].End // the first call that ended
	for _, c := range cut {
		if c.End.Before(died) {
			died = c.End
		}
	}
	held := ids(cut)
	b.within(fmt.Sprintf("kill -9 of %s until the last of its %d jobs runs again", role, len(held)), b.runAgain(ctx, held, died, ""), 3*time.Second)
	b.newSession(ctx, h, before)
	// A second death would delay them: they could be what kills their nodes.
	await(ctx, "end of the jobs that it had held", 2*longest, 50*time.Millisecond, func() bool {
		return len(b.calls.unanswered(slices.Collect(maps.Keys(held)))) == 0
	})
}

// session returns the session id of a host's node, "" if it has none.
func (b *testbed) session(ctx context.Context, h *host) string {
	for _, n := range must(nodestore.Of(b.client).Nodes(ctx)) {
		if n.Name == h.name && n.HeartbeatAge < 2*time.Second {
			return n.Session
		}
	}
	return ""
}

// newSession waits until a host's node has another session than before.
func (b *testbed) newSession(ctx context.Context, h *host, before string) {
	await(ctx, "new session of "+h.name, 30*time.Second, 50*time.Millisecond, func() bool {
		now := b.session(ctx, h)
		return now != "" && now != before
	})
}

// waitForJobs waits until a host has a share of the jobs. After a start it gets only
// new ones.
func (b *testbed) waitForJobs(ctx context.Context, h *host) {
	await(ctx, "jobs on "+h.name, 30*time.Second, 50*time.Millisecond, func() bool { return len(b.calls.open(h.ip, time.Now())) >= rate/4 })
}

// runAgain waits until jobs have begun again after a moment, on any host but one, and
// returns how long the last one took.
func (b *testbed) runAgain(ctx context.Context, jobs map[string]bool, since time.Time, not string) (last time.Duration) {
	await(ctx, "second run of every job", 60*time.Second, 20*time.Millisecond, func() bool {
		starts := b.calls.starts(since, not)
		last = 0
		for id := range jobs {
			at, ok := starts[id]
			if !ok {
				check(fmt.Errorf("%s is missing", id))
			}
			last = max(last, at.Sub(since))
		}
		return true
	})
	return last
}

// stopDuringJobs stops a node that has jobs longer than its drain.
func (b *testbed) stopDuringJobs(ctx context.Context, h *host) {
	for i := range 60 {
		must(b.client.Enqueue(ctx, job(fmt.Sprintf("long%d", i), 45*time.Second)))
	}
	isLong := func(id string) bool { return strings.HasPrefix(id, "long") }
	await(ctx, "long job on "+h.name, 20*time.Second, 50*time.Millisecond, func() bool {
		return slices.ContainsFunc(slices.Collect(maps.Keys(b.calls.open(h.ip, time.Now()))), isLong)
	})
	p := b.begin(ctx)
	h.sh(ctx, "systemctl stop kelpie")
	b.info("systemctl stop with jobs that outlast the drain", round(time.Since(p.start)))
	cut := b.calls.cut("", p.start)
	onlyLong, worst := len(cut) > 0, time.Duration(0)
	for _, c := range cut {
		onlyLong = onlyLong && isLong(c.ID)
		worst = max(worst, b.runAgain(ctx, map[string]bool{c.ID: true}, c.Start, h.ip)-c.End.Sub(c.Start))
	}
	b.holds("only those were cut off", onlyLong, fmt.Sprint(len(cut)))
	b.within("from there to their start on other nodes, the longest", worst, time.Second)
	b.none("attempts spent by that", b.spent(ctx, p))
	h.sh(ctx, "systemctl start kelpie")
}

// cable is scenario 5.
func (b *testbed) cable(ctx context.Context) {
	away := 20 * time.Second
	if b.full {
		away = 30 * time.Second
	}
	h := b.nodes[2]
	p, before := b.begin(ctx), b.session(ctx, h)
	b.waitForJobs(ctx, h)
	cut := time.Now()
	h.unplug(ctx)
	held := b.calls.open(h.ip, time.Now()) // it can report the result of none of these
	b.within(fmt.Sprintf("cut until the last of its %d jobs runs elsewhere", len(held)), b.runAgain(ctx, held, cut, h.ip), away)
	pause(ctx, time.Until(cut.Add(away)))
	plugged := time.Now()
	h.plug(ctx)
	b.newSession(ctx, h, before)
	b.info("plugged in again until it works under a new session", round(time.Since(plugged)))
	b.info("restarts of "+h.name+" so far, by systemd", h.unit(ctx, "NRestarts"))
	stale := int64(0)
	err := try(func() {
		await(ctx, "refusal of a late result", 10*time.Second, 100*time.Millisecond, func() bool {
			stale = must(b.client.Queue(ctx, queueName)).Totals.Stale - p.totals.Stale
			return stale > 0
		})
	})
	b.holds("its late results are refused", err == nil, fmt.Sprint(stale))
	// TCP delivers requests late that were written during the cut, and tells the receiver late that
	// others were broken off. They must not count in the next scenario.
	await(ctx, "end of the connections from the cut", time.Minute, 200*time.Millisecond, func() bool { return h.sh(ctx, "ss -Htn state fin-wait-1 dst "+outside) == "" })
	await(ctx, "end of the calls from before the cut", time.Minute, 100*time.Millisecond, func() bool { return len(b.calls.open(h.ip, cut)) == 0 })
}

// outage is scenario 6.
func (b *testbed) outage(ctx context.Context) {
	away := 20 * time.Second
	if b.full {
		away = time.Minute
	}
	p, before := b.begin(ctx), b.processes(ctx)
	b.db.sh(ctx, "systemctl stop redis-server")
	pause(ctx, away)
	b.db.sh(ctx, "systemctl start redis-server")
	back := time.Now()
	await(ctx, "answer of Redis", 10*time.Second, time.Millisecond, func() bool {
		back = time.Now()
		check(b.rdb.Ping(ctx).Err())
		return true
	})
	await(ctx, "start of a job on every node", 20*time.Second, 10*time.Millisecond, func() bool {
		started := map[string]bool{}
		for _, c := range b.calls.Calls(hookserver.After(back)) {
			started[c.From] = true
		}
		return len(started) == len(b.nodes)
	})
	b.within(fmt.Sprintf("Redis back after %v until every node starts jobs again", away), time.Since(back), 2*time.Second)
	after := b.processes(ctx)
	b.holds("no node ended or was restarted", before == after, after)
	b.waitForNodes(ctx)
	b.unharmed(ctx, p)
}

// processes names the processes of all nodes.
func (b *testbed) processes(ctx context.Context) string {
	var all []string
	for _, h := range b.nodes {
		all = append(all, fmt.Sprintf("%s: process %s, %s restarts", h.name, h.unit(ctx, "MainPID"), h.unit(ctx, "NRestarts")))
	}
	return strings.Join(all, "; ")
}

// faults is scenario 7: a node with an error in its file, and one whose loops hang.
func (b *testbed) faults(ctx context.Context) {
	h := b.nodes[0]
	h.put(ctx, "/etc/kelpie/kelpie.yaml", "root:kelpie", "0640", strings.Replace(settings, "workers: 800", "workers: many", 1))
	start := time.Now()
	h.sh(ctx, "systemctl restart kelpie || true")
	pause(ctx, 5*time.Second) // a restart would come after 2
	code, state := h.unit(ctx, "ExecMainStatus"), h.unit(ctx, "ActiveState")
	b.holds("exit code of a bad configuration is 78", code == "78", code)
	b.holds("no restart loop", state == "failed", state)
	first := firstLine(h.journal(ctx, start))
	b.holds("its first line names the fault", strings.Contains(first, "kelpie.yaml:3:") && strings.Contains(first, "workers"), first)
	h.put(ctx, "/etc/kelpie/kelpie.yaml", "root:kelpie", "0640", settings)
	h.sh(ctx, "systemctl restart kelpie")

	h = b.nodes[1]
	const hook, dir = "stuck.conf", "/etc/systemd/system/kelpie.service.d/"
	h.put(ctx, dir+hook, "root:root", "0644", "[Service]\nEnvironment=KELPIE_CHAOS_STUCK=beat\n")
	start = time.Now()
	h.sh(ctx, "systemctl daemon-reload; systemctl restart kelpie; rm %s; systemctl daemon-reload", dir+hook)
	restarts := "0"
	await(ctx, "restart by the watchdog", 120*time.Second, 500*time.Millisecond, func() bool {
		restarts = h.unit(ctx, "NRestarts")
		return restarts != "0"
	})
	b.info("a stuck node until systemd restarts it", round(time.Since(start)))
	b.holds("the watchdog did it", strings.Contains(strings.ToLower(h.journal(ctx, start)), "watchdog"), restarts+" restarts")
}

// firstLine returns the first line that the node itself printed.
func firstLine(journal string) string {
	for line := range strings.SplitSeq(journal, "\n") {
		if strings.Contains(line, "kelpie.yaml") || strings.HasPrefix(line, "kelpie") && !strings.HasPrefix(line, "kelpie.service") {
			return line
		}
	}
	return ""
}
