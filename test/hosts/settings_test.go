package hosts

import (
	"context"
	"encoding/base64"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/internal/store/nodestore"
	"github.com/kelpiehq/kelpie/queue"
)

var hookSecret = "whsec_" + base64.StdEncoding.EncodeToString([]byte("a secret that stands in the file"))

// firstSettings serve the load.
var firstSettings = fmt.Sprintf("queues: [%s]\nworkers: 800\nwebhook_allow: %s\nwebhook_secret: %s\n", queueName, subnet, hookSecret)

// settings tests the operator's one file and a disaster, under load, and by an SSH that is set up for people.
func (t *three) settings(ctx context.Context) {
	t.becomeAPerson(ctx)
	t.writeSettings(firstSettings)
	before := t.logins(ctx)
	t.operate(ctx, "kelpie machines apply --settings kelpie.yaml")
	for i, n := range t.logins(ctx) {
		t.add("logins of an installation to "+t.nodes[i].name, fmt.Sprint(n-before[i]), "at most 3", n-before[i] <= 3)
	}
	t.load = &load{isLight: true}
	t.connect(ctx)
	t.stopLoad = inBackground(ctx, t.load.run)
	t.whole(ctx)

	began := time.Now()
	t.mistakes(ctx)
	t.newQueueAndCommand(ctx)
	t.editsByHand(ctx)
	t.nodeGetsWorse(ctx)
	t.settingsInARollback(ctx)
	t.none("jobs that all this interrupted", len(t.calls.cut("", began)))
	t.nothingLost(ctx)
	t.frozenHost(ctx)
	t.disaster(ctx)
}

// becomeAPerson lets the operator be nobody here, and admin on the hosts.
func (t *three) becomeAPerson(ctx context.Context) {
	config := "Host *\n\tUser admin\n\tRemoteCommand tmux attach\n\tRequestTTY force\n" + string(must(os.ReadFile(t.sshConfig())))
	check(os.WriteFile(t.sshConfig(), []byte(config), 0o600))
	t.operate(ctx, `mv bin/kelpie bin/program; cp `+t.previous+` last.deb; chown -R nobody .
		printf '#!/bin/sh\nKELPIE_SUDO=1 exec setpriv --reuid nobody --regid nogroup --clear-groups program "$@"\n' >bin/kelpie; chmod 755 bin/kelpie`)
	t.refuses(ctx, "a user that the hosts do not know", "kelpie machines apply", "Name one as in root@vm1")
	tryAll(t.nodes, func(h *host) { addAdmin(ctx, h, "") })
	t.refuses(ctx, "a sudo that wants a password", "kelpie machines apply", "NOPASSWD")
	tryAll(t.nodes, func(h *host) { addAdmin(ctx, h, "NOPASSWD:") })
}

func addAdmin(ctx context.Context, h *host, tag string) {
	h.sh(ctx, `id admin || useradd --create-home --shell /bin/bash --password x admin; cp -R /root/.ssh /home/admin; chown -R admin /home/admin
		echo 'echo Welcome; printf "no end of line"; trap "echo Goodbye" EXIT' >/home/admin/.bashrc; echo 'admin ALL=(ALL) %s ALL' >/etc/sudoers.d/admin`, tag)
}

func (t *three) logins(ctx context.Context) (counts []int) {
	for _, h := range t.nodes {
		counts = append(counts, must(strconv.Atoi(h.sh(ctx, "journalctl --sync; journalctl -u ssh | grep -c 'Accepted publickey' || :"))))
	}
	return counts
}

func (t *three) writeSettings(text string) {
	check(os.WriteFile(filepath.Join(t.dir, t.folder, "kelpie.yaml"), []byte(text), 0o644))
}

// state changes with each file of a node or of a command, and with a restart.
func (t *three) state(ctx context.Context) (all string) {
	for _, h := range t.nodes {
		all += h.sh(ctx, "find /etc/kelpie /var/lib/kelpie-machines -type f ! -name input | sort | xargs cat | cksum") + " " + h.unit(ctx, "MainPID") + " "
	}
	return all
}

func (t *three) nodeProcesses(ctx context.Context) (all string) {
	for _, h := range t.nodes {
		all += h.unit(ctx, "MainPID") + " "
	}
	return all
}

const applySettings = "kelpie machines apply --settings kelpie.yaml 2>&1"

func (t *three) mistakes(ctx context.Context) {
	tryAll(t.nodes[:2], func(h *host) { h.sh(ctx, "ln -s /bin/true /usr/local/bin/report") })
	before := t.state(ctx)
	for mistake, why := range map[string]string{
		"worker: 5": "kelpie.yaml:5:1: worker: is not a setting",
		"command: {report: /usr/local/bin/report}": "vm3: could not check the settings: kind report",
		"queue_max: {other: 1}":                    "does not have queue other",
		"prefix: other":                            "cannot change",
	} {
		t.writeSettings(firstSettings + mistake)
		t.refuses(ctx, mistake, applySettings, why)
	}
	t.holds("a file with a mistake changes no host", t.state(ctx) == before, "")
}

var secondSettings = strings.Replace(firstSettings, "]", ", reports]", 1) + "command:\n  report: /bin/cat\n"

func (t *three) newQueueAndCommand(ctx context.Context) {
	t.writeSettings(secondSettings)
	began := time.Now()
	fmt.Fprintln(t.out, t.operate(ctx, applySettings))
	t.info("a new queue and a new command", round(time.Since(began)))
	t.allServe(ctx, "reports")

	before := t.nodeProcesses(ctx)
	t.writeSettings(strings.Replace(secondSettings, "800", "700", 1))
	t.operate(ctx, applySettings)
	t.holds("other workers need only a reload", t.nodeProcesses(ctx) == before && t.workers(ctx) == "700 700 700", t.workers(ctx))
	state := t.state(ctx)
	t.operate(ctx, "KELPIE_SETTINGS=missing.yaml kelpie machines apply; "+applySettings)
	t.holds("a repeat changes nothing, nor does apply without the flag", t.state(ctx) == state, "")
}

// allServe checks that all nodes have a queue, and runs a job of the new command in it.
func (t *three) allServe(ctx context.Context, name string) {
	one := queue.Request{Kind: "report", Payload: []byte("{}")}
	one.Queue = name
	done := must(t.client.Queues(ctx))
	completed := int64(0)
	if i := slices.IndexFunc(done, func(q queue.QueueInfo) bool { return q.Name == name }); i >= 0 {
		completed = done[i].Totals.Completed
	}
	check(t.client.EnqueueMany(ctx, []queue.Request{one})[0].Err)
	await(ctx, "job in "+name, time.Minute, 200*time.Millisecond, func() bool { return must(t.client.Queue(ctx, name)).Totals.Completed > completed })
	listed := t.nodes[0].sh(ctx, "kelpie nodes --json")
	t.holds("all nodes serve "+name, strings.Count(listed, `"`+name+`"`) >= 3, "")
}

func (t *three) workers(ctx context.Context) string {
	var all []string
	for _, n := range must(nodestore.Of(t.client).Nodes(ctx)) {
		all = append(all, strconv.Itoa(n.Workers))
	}
	return strings.Join(all, " ")
}

func (t *three) editsByHand(ctx context.Context) {
	t.nodes[1].sh(ctx, "sed -i 's/reports]/reports, host-vm2]/; s/^workers:.*/workers: 600/' /etc/kelpie/kelpie.yaml; systemctl reload kelpie")
	await(ctx, "reload", time.Minute, 200*time.Millisecond, func() bool { return t.workers(ctx) == "700 600 700" })
	said := t.operate(ctx, "kelpie machines settings 2>&1 >kelpie.yaml; cat kelpie.yaml")
	t.holds("settings names the host that differs, and no secret", strings.Contains(said, "vm2 differs") && !strings.Contains(said, hookSecret), said)

	t.operate(ctx, "sed -i 's/reports]/reports, mail]/' kelpie.yaml; "+applySettings)
	file := t.nodes[1].sh(ctx, "cat /etc/kelpie/kelpie.yaml")
	kept := strings.Contains(file, "host-vm2") && strings.Contains(file, "mail") && strings.Contains(file, hookSecret)
	t.holds("a host keeps its own settings and its secret", kept && t.workers(ctx) == "700 600 700", t.workers(ctx))

	t.writeSettings(secondSettings)
	t.refuses(ctx, "the loss of an edit without a question", applySettings, "vm2: workers: changes 600 to 800")
	t.operate(ctx, applySettings+" --yes")
	t.holds("with --yes the file wins", t.workers(ctx) == "800 800 800", t.workers(ctx))
}

// nodeGetsWorse has two files that pass the check: with one no node starts, and with the other a command always fails.
func (t *three) nodeGetsWorse(ctx context.Context) {
	tryAll(t.nodes, func(h *host) { h.put(ctx, "/root/notify", "root:root", "0600", "http://"+outside+":1/") })
	files := func() (all string) {
		for _, h := range t.nodes {
			all += h.sh(ctx, "cat /etc/kelpie/kelpie.yaml")
		}
		return all
	}
	before := files()
	t.writeSettings(secondSettings + "notify: file:/root/notify")
	t.refuses(ctx, "a secret that only root can read", applySettings, "vm1 has its former settings again")
	t.waitForNodes(ctx)

	failing := inBackground(ctx, func(ctx context.Context) {
		one := queue.Request{Kind: "report", Payload: []byte("{}")}
		one.Queue = "reports"
		for try(func() { pause(ctx, 50*time.Millisecond) }) == nil {
			t.client.EnqueueMany(ctx, []queue.Request{one})
		}
	})
	t.writeSettings(strings.Replace(secondSettings, "/bin/cat", "/bin/false", 1))
	t.refuses(ctx, "a command that always fails", applySettings, "fails every job of a kind that others complete")
	failing()
	t.holds("all hosts have their former settings", files() == before, "")
	t.writeSettings(secondSettings)
	t.operate(ctx, applySettings)
}

func (t *three) settingsInARollback(ctx context.Context) {
	t.nodes[2].sh(ctx, "echo 'next future * sha256:%s' >>/etc/kelpie/tokens", strings.Repeat("a", 64))
	before := t.state(ctx)
	t.refuses(ctx, "a rollback to a program that would not start", "kelpie machines apply --package last.deb", "kelpie token revoke")
	t.holds("that changes no host", t.state(ctx) == before, "")
	t.nodes[2].sh(ctx, "sed -i /^next/d /etc/kelpie/tokens")
	t.operate(ctx, "kelpie machines apply --package last.deb; kelpie machines --check")
	t.allServe(ctx, "reports")

	t.writeSettings(strings.Replace(secondSettings, "800", "750", 1))
	t.operate(ctx, applySettings+"; kelpie machines backup last.rdb; grep -q 'workers: 750' last.rdb")
	t.holds("settings and their backup work on the last release", t.workers(ctx) == "750 750 750", t.workers(ctx))
	t.operate(ctx, "kelpie machines apply --package dist/*.deb")
}

// frozenHost accepts connections, and says nothing.
func (t *three) frozenHost(ctx context.Context) {
	t.operate(ctx, "kelpie token new --name leaked --role read --queue a")
	t.nodes[1].sh(ctx, "systemctl kill --signal STOP ssh")
	began := time.Now()
	wait := inBackground(ctx, func(context.Context) {
		t.refuses(ctx, "a revocation on a frozen host", `kelpie token revoke leaked --ssh "ssh -o 'SetEnv A=b'"`, "vm2: cannot log in")
	})
	await(ctx, "revocation", time.Minute, 200*time.Millisecond, func() bool {
		return t.nodes[0].sh(ctx, "grep -c leaked /etc/kelpie/tokens || :")+t.nodes[2].sh(ctx, "grep -c leaked /etc/kelpie/tokens || :") == "00"
	})
	t.within("the other hosts have revoked it", time.Since(began), 10*time.Second)
	wait()
	t.within("the command has ended", time.Since(began), 30*time.Second)
	t.nodes[1].sh(ctx, "systemctl kill --signal CONT ssh")
	t.operate(ctx, "kelpie token revoke leaked")
}

// disaster loses all three machines, with one secret that the operator has, and one that is gone.
func (t *three) disaster(ctx context.Context) {
	tryAll(t.nodes, func(h *host) { h.put(ctx, "/etc/kelpie/notify.url", "root:kelpie", "0640", "http://"+outside+":1/") })
	t.writeSettings(secondSettings + "notify: file:/etc/kelpie/notify.url")
	t.operate(ctx, applySettings)
	nightly := t.nodes[0].sh(ctx, "rm -f /var/lib/kelpie-redis/backups/*; systemctl start kelpie-backup; head -c 2000 /var/lib/kelpie-redis/backups/* | tr -cd '[:print:]'")
	t.holds("a nightly backup has the settings, and no secret", strings.Contains(nightly, "webhook_allow") && !strings.Contains(nightly, hookSecret), "")
	var unfinished []string
	for i := range 156 {
		one := job(fmt.Sprint("unfinished", i), 10*time.Second)
		one.Delay = time.Duration(i%2) * 20 * time.Second
		check(t.client.EnqueueMany(ctx, []queue.Request{one})[0].Err)
		unfinished = append(unfinished, one.ID)
	}
	t.operate(ctx, "kelpie machines backup kelpie.rdb; ! grep -q "+hookSecret+" kelpie.rdb; redis-check-rdb kelpie.rdb")
	tryAll(t.nodes, func(h *host) { docker(ctx, "rm", "--force", "--volumes", h.container()) })
	t.add("unfinished jobs", fmt.Sprint(len(t.calls.unanswered(unfinished))), "156", len(t.calls.unanswered(unfinished)) == 156)
	t.nodes = slices.Clone(spareHosts)
	tryAll(t.nodes, func(h *host) {
		t.bootBare(ctx, h)
		addAdmin(ctx, h, "NOPASSWD:")
	})

	said := t.operate(ctx, "kelpie machines restore kelpie.rdb")
	fmt.Fprintln(t.out, said[strings.Index(said, "The backup is restored"):])
	t.holds("restore lists both secrets", strings.Contains(said, "/etc/kelpie/secrets/webhook_secret") && strings.Contains(said, "/etc/kelpie/notify.url"), "")
	t.says(ctx, t.nodes[2], "kelpie machines restore --resume --hosts vm4,vm5,vm6 --sudo")
	tryAll(t.nodes, func(h *host) {
		h.sh(ctx, "echo %s >/root/secret; install -D -m 640 -g kelpie /root/secret /etc/kelpie/secrets/webhook_secret", hookSecret)
	})
	t.refuses(ctx, "a resume without a secret", "kelpie machines restore --resume", "the secret of notify")
	t.operate(ctx, "kelpie machines settings | grep -v ^notify >kelpie.yaml; kelpie machines apply --settings kelpie.yaml --yes")
	check(t.client.Close())
	check(t.rdb.Close())
	t.connect(ctx)
	t.holds("the queue is still paused", must(t.client.Queue(ctx, queueName)).Paused, "")
	t.operate(ctx, "kelpie machines restore --resume")
	q := t.endOfLoad(ctx)
	t.none("unfinished jobs that have not run", len(t.calls.unanswered(unfinished)))
	t.none("dead", int(q.Dead))
	t.allServe(ctx, "reports")
	top := t.nodes[0].sh(ctx, "kelpie top || :; kelpie nodes --lost")
	top = strings.ReplaceAll(top, "host-vm2", "") // a queue
	t.holds("the old nodes are forgotten", !strings.Contains(top, "vm1") && !strings.Contains(top, "vm2"), top)
	notes := t.operate(ctx, "kelpie machines --check 2>&1 >/dev/null")
	t.holds("nothing is left to finish", notes == "", notes)
}
