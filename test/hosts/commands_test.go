package hosts

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/redis/health"
	"github.com/kelpiehq/kelpie/internal/store/nodestore"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
)

// commands runs each command of "kelpie machines" under load.
func (t *three) commands(ctx context.Context) {
	t.operate(ctx, "mkdir operator; mv bin/kelpie dist/*.deb operator; rm -r deploy dist")
	t.folder = "operator"
	t.wrongInput(ctx)
	t.follow(ctx, "Install on three machines", 1, "apply", "apply --plain")
	t.startLoad(ctx)
	t.whole(ctx)
	t.drill(ctx)

	began := time.Now()
	t.follow(ctx, "Move to TLS", 0)
	t.reconnect(ctx)
	t.follow(ctx, "Move to TLS", 1)
	t.changeRelease(ctx, t.previous, "9.0.0")
	t.holds("the status works with the last release", strings.Contains(t.operate(ctx, "kelpie machines"), "Any one machine may fail now."), "")
	t.changeRelease(ctx, t.current, "9.0.1")
	master := t.whole(ctx)[0]
	said := t.follow(ctx, "Restart or reboot", 0, "--reboot", "--reboot 2>&1")
	reboots := regexp.MustCompile(`(?m)^(\S+) +let the jobs .* and reboot$`).FindAllStringSubmatch(said, -1)
	t.holds("three reboots, and the master is last", len(reboots) == 3 && reboots[2][1] == master.name, fmt.Sprint(len(reboots)))
	t.none("jobs that the upgrades, TLS and the reboots made run twice", t.calls.repeated(began))
	t.info("longest pause of work meanwhile", round(t.calls.longestPause(began)))

	t.dailyBackups(ctx)
	t.operate(ctx, "rm *.deb") // the new master gets the package of the others
	master = t.whole(ctx)[0]
	t.destroy(ctx, master)
	t.follow(ctx, "Replace a machine", 0)
	t.whole(ctx)
	t.holds("backups outlast the loss of a machine", len(t.backups(ctx)) >= 2, "")
	t.restoreUnderLoad(ctx)
	t.report(ctx)
	t.drillFindsABug(ctx)
	all := t.backups(ctx)
	daily := all[slices.IndexFunc(all, func(b listedBackup) bool { return strings.HasPrefix(b.Name, "kelpie-") })]
	t.operate(ctx, "kelpie machines restore --yes "+daily.Name)
	t.eachHasParked(ctx, "100")
	t.removeAll(ctx)
}

// wrongInput runs on hosts that are still empty.
func (t *three) wrongInput(ctx context.Context) {
	t.operate(ctx, `mkdir ../arm; dpkg-deb --raw-extract kelpie_*.deb ../arm/files; sed -i 's/^Architecture:.*/Architecture: s390x/' ../arm/files/DEBIAN/control
		rm ../arm/files/usr/bin/kelpie; dpkg-deb -Zgzip --build ../arm/files ../arm/other.deb; head -c 1000000 kelpie_*.deb >../arm/cut.deb`)
	t.refuses(ctx, "a package for another architecture", "kelpie machines apply --package ../arm/other.deb", "is for s390x")
	t.refuses(ctx, "a part of a package", "kelpie machines apply --package ../arm/cut.deb", "is damaged or incomplete")
	t.db.sh(ctx, "systemctl stop ssh")
	t.refuses(ctx, "a host that does not answer", "kelpie machines apply --hosts vm1,vm2,vm3,db", "db: cannot log in")
	allowContainer(ctx, t.db, "redis-server")
	t.db.sh(ctx, "systemctl start ssh redis-server")
	t.refuses(ctx, "a foreign Redis", "kelpie machines apply --hosts vm1,vm2,db", "db: has a Redis that Kelpie did not set up")
	t.db.sh(ctx, "redis-cli set a b; redis-cli save; systemctl stop redis-server")
	t.operate(ctx, "ssh db cat /var/lib/redis/dump.rdb >../foreign.rdb")
	t.refuses(ctx, "a restart before the installation", "kelpie machines restart", "it is not installed")
	changed := t.nodes[0].sh(ctx, "ls -d /etc/kelpie* /usr/bin/redis* /var/lib/kelpie* 2>/dev/null || :")
	t.holds("these change nothing", changed == "", changed)
}

type drillVerdict struct {
	Verdict  string
	Broken   []string
	Accepted int
	Machines []json.RawMessage
}

func (t *three) runDrill(ctx context.Context) (v drillVerdict) {
	out := t.operate(ctx, "kelpie machines drill --yes --json || [ $? = 1 ]")
	check(json.Unmarshal([]byte(out), &v))
	if v.Verdict == "" {
		check(fmt.Errorf("the drill has no verdict: %s", out))
	}
	left := t.nodes[0].sh(ctx, "kelpie queues --json | grep drill || :; grep drill /etc/kelpie/tokens || :; systemctl list-timers | grep drill || :")
	t.holds("the drill cleans up", left == "", left)
	return v
}

func (t *three) drill(ctx context.Context) {
	t.refuses(ctx, "a drill that nobody has agreed to", "kelpie machines drill", "Running jobs of your application are interrupted")
	began := time.Now()
	v := t.runDrill(ctx)
	t.holds("the drill passes", v.Verdict == "PASS" && len(v.Machines) == 3 && v.Accepted > 100, fmt.Sprint(v.Accepted, " jobs in ", round(time.Since(began)), v.Broken))
	fmt.Fprintf(t.out, "%s\n", v.Machines)
}

// drillBug lets the death of a node end its jobs.
var drillBug = testkit.Edit{File: "internal/store/lua/reclaim.lua", Old: "  if over then\n", New: "  if true then\n"}

func TestTheBugOfTheDrillFitsTheCode(t *testing.T) {
	_, err := testkit.Apply("../..", drillBug)
	testkit.Check(t, err)
}

func (t *three) drillFindsABug(ctx context.Context) {
	path, overlay := filepath.Join(t.dir, "with-bug"), testkit.Overlay(t.dir, must(testkit.Apply(".", drillBug)))
	// With -trimpath it shares the compiled libraries of the packages.
	build := exec.CommandContext(ctx, "go", "build", "-trimpath", "-overlay", overlay, "-o", path, "./cmd/kelpie")
	build.Env = append(os.Environ(), "CGO_ENABLED=0", "GOOS=linux")
	if out, err := build.CombinedOutput(); err != nil {
		check(fmt.Errorf("build with the bug: %w\n%s", err, out))
	}
	tryAll(t.nodes, func(h *host) { h.sh(ctx, "mv %s /usr/bin/kelpie; systemctl restart kelpie", h.send(ctx, path)) })
	t.waitForNodes(ctx)
	v := t.runDrill(ctx)
	t.holds("a drill fails on a build with a bug", v.Verdict == "FAIL" && strings.Contains(fmt.Sprint(v.Broken), "never ran to their end"), fmt.Sprint(v.Broken))
}

func (t *three) changeRelease(ctx context.Context, deb, version string) {
	servers := t.redisProcesses(ctx)
	t.follow(ctx, "Upgrade Kelpie", 0, "kelpie_1.10.0_amd64.deb", deb)
	var versions []string
	for _, n := range must(nodestore.Of(t.client).Nodes(ctx)) {
		versions = append(versions, n.Version)
	}
	t.holds("all nodes run "+version+", and no Redis has restarted", slices.Equal(versions, slices.Repeat([]string{version}, 3)) && t.redisProcesses(ctx) == servers, fmt.Sprint(versions))
}

type listedBackup struct{ Name, Host string }

func (t *three) backups(ctx context.Context) (all []listedBackup) {
	check(json.Unmarshal([]byte(t.operate(ctx, "kelpie machines backup --list --json")), &all))
	return all
}

// dailyBackups leaves one with 100 parked jobs on each machine.
func (t *three) dailyBackups(ctx context.Context) {
	const folder = health.DataDir + "/backups"
	t.park(ctx, 100)
	hosts := t.whole(ctx)
	sick := hosts[1]
	sick.sh(ctx, `install -d -o redis -g redis %[1]s; cd %[1]s; rm -f *; for day in 1 2 3 4 5 6 7; do touch -d "2020-01-0$day" kelpie-2020-01-0$day-0100.rdb; done`, folder)
	advice := t.trouble(ctx, hosts[0], sick, health.NoBackup)
	t.holds("an old backup is a problem", strings.Contains(hosts[0].sh(ctx, "kelpie top --json || :"), "its newest daily backup is"), "")

	sick.sh(ctx, "chmod a-w %[1]s; systemctl start kelpie-backup || :; chmod u+w %[1]s", folder)
	await(ctx, "failed backup", time.Minute, time.Second, func() bool {
		return strings.Contains(t.operate(ctx, "kelpie machines"), "its daily backup has failed: open ")
	})
	t.obey(ctx, advice)
	await(ctx, "status without troubles", time.Minute, time.Second, func() bool { return !strings.Contains(t.operate(ctx, "kelpie machines"), "backup") })
	for _, h := range hosts {
		timer := h.sh(ctx, "systemctl restart kelpie-backup; systemctl is-active kelpie-backup.timer")
		t.holds("the timer of "+h.name+" runs", timer == "active", timer)
	}
	kept := sick.sh(ctx, "ls -A %s | xargs", folder)
	t.holds("seven are kept, and one a day", len(strings.Fields(kept)) == 7 && strings.HasPrefix(kept, "kelpie-2020-01-02") && len(t.backups(ctx)) == 9, "")
}

// restoreUnderLoad may lose only the jobs that came between the backup and the end of the restore.
func (t *three) restoreUnderLoad(ctx context.Context) {
	const file = `"-a b;'\$(touch x).rdb"`
	before := t.load.all()
	t.follow(ctx, "Back up", 0, "kelpie.rdb", "./"+file)
	servers := t.redisProcesses(ctx)
	t.operate(ctx, "cp ./"+file+" ../damaged.rdb; printf xy | dd of=../damaged.rdb bs=1 seek=2000 conv=notrunc; head -c 3000 ../damaged.rdb >../cut.rdb")
	t.refuses(ctx, "a damaged backup", "kelpie machines restore --yes ../damaged.rdb", "has a wrong checksum")
	t.refuses(ctx, "a part of a backup", "kelpie machines restore --yes ../cut.rdb", "../cut.rdb has ")
	t.refuses(ctx, "a backup of something else", "kelpie machines restore --yes ../foreign.rdb", "it has no queue in database 0")
	t.holds("these stop nothing", t.redisProcesses(ctx) == servers, "")

	t.follow(ctx, "Restore a backup", 0, "kelpie.rdb", "./"+file)
	restored := len(t.load.all())
	t.holds("the queues are paused", must(t.client.Queue(ctx, queueName)).Paused, "")
	t.follow(ctx, "Restore a backup", 1)
	t.holds("the jobs before the restore are backed up", strings.HasPrefix(t.backups(ctx)[0].Name, "before-restore-"), "")
	t.whole(ctx)
	t.endOfLoad(ctx)
	kept := slices.Concat(before, t.load.all()[restored:])
	t.none(fmt.Sprintf("lost, of %d accepted before the backup or after the restore", len(kept)), len(t.calls.unanswered(kept)))
}

// report puts a mark into each place where a payload can show.
func (t *three) report(ctx context.Context) {
	const mark, secret = "MARKED-PAYLOAD", "ASecretOfOursWithThirtyTwoLetter"
	tryAll(t.nodes, func(h *host) {
		h.put(ctx, "/usr/local/bin/leak", "root:root", "0755", "#!/bin/sh\ntee /dev/stderr; exit 1\n")
		h.put(ctx, "/etc/credstore/kelpie.webhook", "root:root", "0600", "whsec_"+secret)
		h.sh(ctx, `printf '%%s\n' 'command: {leak: /usr/local/bin/leak %[1]s}' 'command_log: all' 'log_level: debug' 'webhook_secret: cred:kelpie.webhook' \
			'notify: http://%[3]s:%[4]d/%[1]s' 'schedules: [{name: s, cron: "* * * * *", queue: %[5]s, kind: leak, payload: %[2]s}]' >>/etc/kelpie/kelpie.yaml
			systemctl restart kelpie`, secret, mark, outside, firstPort, queueName)
	})
	t.waitForNodes(ctx)
	payloads := map[string]string{"leak": `"` + mark + `"`, "unknown": `"` + mark + `"`, "webhook": fmt.Sprintf(`{"url":"http://%s:%d/%s","body":%[3]q}`, outside, firstPort, mark)}
	dead := must(t.client.Queue(ctx, queueName)).Dead
	for kind, payload := range payloads {
		one := queue.Request{Kind: kind, Payload: []byte(payload)}
		one.Queue, one.MaxAttempts = queueName, 1
		for _, r := range t.client.EnqueueMany(ctx, slices.Repeat([]queue.Request{one}, 40)) {
			check(r.Err)
		}
	}
	await(ctx, "dead jobs", time.Minute, 200*time.Millisecond, func() bool { return must(t.client.Queue(ctx, queueName)).Dead >= dead+60 })
	secrets := strings.Fields(t.nodes[0].sh(ctx, `cat /etc/kelpie-redis/* /etc/kelpie/tokens | grep -Eo '[0-9a-f]{48,}|klp_\w+' | sort -u`))
	logged := 0
	for _, h := range t.nodes {
		logged += strings.Count(h.sh(ctx, "journalctl --sync; journalctl -u kelpie -n 1000"), mark)
	}
	t.add("payloads in the logs", fmt.Sprint(logged), "at least 20", logged >= 20)

	await(ctx, "whole reserve, which the report must show", time.Minute, time.Second, func() bool {
		if status := t.operate(ctx, "kelpie machines"); !strings.Contains(status, "Any one machine may fail now") {
			check(fmt.Errorf("%s", status))
		}
		return true
	})
	t.follow(ctx, "Ask for support", 0)
	text := t.operate(ctx, "tar -xzOf report.tar.gz")
	t.none(fmt.Sprintf("of %d secrets, in the report", len(secrets)+1), len(slices.DeleteFunc(append(secrets, secret), func(s string) bool { return !strings.Contains(text, s) })))
	t.none("keys in the report", strings.Count(text, "PRIVATE KEY"))
	t.none("payloads in the report", strings.Count(text, mark))
	for line := range strings.Lines(text) {
		if strings.Contains(line, mark) || strings.Contains(line, secret) {
			fmt.Fprint(t.out, line)
		}
	}
	wanted := []string{"Any one machine may fail now", `"setting": "workers"`, "redis-server\t", "node joined the cluster", "Ready to accept connections", "the keeper looks after"}
	missing := slices.DeleteFunc(wanted, func(s string) bool { return strings.Count(text, s) >= 3 })
	t.holds("it has status, settings, versions and logs of each", len(missing) == 0 && len(secrets) >= 6, fmt.Sprint(missing))
}

func (t *three) removeAll(ctx context.Context) {
	secret := t.nodes[0].sh(ctx, "cat /etc/kelpie-redis/admin.password")
	t.nodes[1].sh(ctx, "echo mine >/var/lib/kelpie/ledger")
	said := t.follow(ctx, "Remove Kelpie", 0)
	kept := t.nodes[1].sh(ctx, "cat /var/lib/kelpie-removed-*/ledger")
	t.holds("the files of jobs stay", kept == "mine" && strings.Count(said, "the files that your jobs had") == 1, kept)
	t.holds("remove says what is left", strings.Count(said, "the data and the backups in") == 3 && strings.Contains(said, "Debian's Redis"), "")
	for _, h := range t.nodes {
		left := h.sh(ctx, `set +e; pgrep -l 'redis|kelpie'; ls -d /etc/kelpie* /etc/credstore/* /etc/sysctl.d/*kelpie* /usr/bin/kelpie /etc/systemd/system/*.wants/kelpie* 2>/dev/null
			grep -rls %s /etc /var/lib/kelpie* /run || :`, secret)
		t.holds("nothing else is left on "+h.name, left == "", left)
	}
	t.operate(ctx, "kelpie machines remove --yes")
	t.refuses(ctx, "an empty master beside former data", "kelpie machines apply --package "+t.current, "keeps former ones")
	t.operate(ctx, "kelpie machines restore --package "+t.current+" "+t.backups(ctx)[0].Name)
	t.eachHasParked(ctx, "100")
}
