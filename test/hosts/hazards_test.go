package hosts

import (
	"context"
	"errors"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/internal/basics/certs"
	"github.com/kelpiehq/kelpie/internal/testkit"
)

// hazards meets faults that wait for a reboot, a pause or a date, with TLS and under load.
func (t *three) hazards(ctx context.Context) {
	t.operate(ctx, "kelpie machines apply")
	t.startLoad(ctx)
	t.foreignPrograms(ctx)
	t.lateAddress(ctx)
	t.tooFewNodes(ctx)
	t.pauseAll(ctx)
	t.damagedCertificates(ctx)
	t.expiredCertificates(ctx)
	t.loneSentinel(ctx)
	t.nothingLost(ctx)
	t.twoRestores(ctx)
	t.commandsOfLastRelease(ctx)
	t.restoreOldBackup(ctx)
}

// says waits until the status on a host has a text.
func (t *three) says(ctx context.Context, h *host, text string) {
	await(ctx, "status with "+text, time.Minute, time.Second, func() bool {
		status := h.sh(ctx, "kelpie machines 2>&1")
		if !strings.Contains(status, text) {
			check(errors.New(status))
		}
		return true
	})
	t.holds("the status says", true, text)
}

func (t *three) foreignPrograms(ctx context.Context) {
	h := t.whole(ctx)[1]
	h.sh(ctx, `for name in kelpie redis-server redis-cli; do ln -s /bin/false /usr/local/bin/$name; done
		systemctl set-environment LANG=xx_XX.UTF-8; systemctl restart kelpie-sentinel kelpie-keeper kelpie-redis`)
	t.whole(ctx)
	t.operate(ctx, "kelpie machines restart --dry-run")
	t.holds("Redis starts beside other programs, and without its locale", true, "")
	h.sh(ctx, "rm /usr/local/bin/*")
}

func (t *three) lateAddress(ctx context.Context) {
	h := t.whole(ctx)[1]
	h.sh(ctx, `systemctl stop kelpie-sentinel kelpie-redis; ip address del %[1]s/24 dev eth0
		systemctl start kelpie-sentinel kelpie-redis; sleep 8; ip address add %[1]s/24 dev eth0`, h.ip)
	t.whole(ctx)
	restarts := h.property(ctx, "kelpie-redis", "NRestarts") + h.property(ctx, "kelpie-sentinel", "NRestarts")
	t.holds("an address that comes late costs no crash", restarts == "00", restarts)
}

func (t *three) tooFewNodes(ctx context.Context) {
	t.nodes[0].sh(ctx, "systemctl stop kelpie")
	t.nodes[1].sh(ctx, "kelpie nodes drain vm2")
	for _, text := range []string{"Nodes work on fewer than two hosts.", "on vm1: systemctl start kelpie", "on vm2: kelpie nodes resume vm2"} {
		t.says(ctx, t.nodes[2], text)
	}
	status := t.nodes[2].sh(ctx, "/usr/share/kelpie/kelpie-redis wait 60; kelpie machines --json")
	t.holds("the reserve is whole, but no machine may fail", strings.HasPrefix(status, `{"may_fail":false,"whole":true`), status[:40])
	t.holds("the doctor names the stopped node", strings.Contains(t.nodes[2].sh(ctx, "kelpie doctor || :"), "vm1: its node does not run"), "")
	codes := t.operate(ctx, "kelpie machines --check >/dev/null || echo $?") + t.nodes[2].sh(ctx, "kelpie machines --check >/dev/null || echo $?")
	t.holds("--check exits with 1, by ssh and on a machine", codes == "11", codes)
	t.nodes[0].sh(ctx, "systemctl start kelpie; kelpie nodes resume vm2")
	t.says(ctx, t.nodes[2], "Any one machine may fail now.")
}

// pauseAll lets the monotonic clock run on, as some hypervisors do. It then freezes one node alone.
func (t *three) pauseAll(ctx context.Context) {
	t.whole(ctx)
	processes := func() string { return t.nodeProcesses(ctx) + t.redisProcesses(ctx) }
	before := processes()
	tryAll(t.nodes, func(h *host) { docker(ctx, "pause", h.container()) })
	pause(ctx, 2*time.Minute)
	tryAll(t.nodes, func(h *host) { docker(ctx, "unpause", h.container()) })
	pause(ctx, 3*time.Second)
	status := t.nodes[0].sh(ctx, "kelpie machines; journalctl -u kelpie -o cat | grep 'is stuck' || :")
	t.holds("a pause of two minutes blames no CPU and no loop", !strings.Contains(status, "starved") && !strings.Contains(status, "stuck"), status)
	t.whole(ctx)
	t.holds("and ends no process", processes() == before, before)

	h, began := t.nodes[2], time.Now()
	h.sh(ctx, "systemctl kill --signal STOP kelpie")
	await(ctx, "restart of a frozen node", 90*time.Second+watchdog, time.Second, func() bool { return h.unit(ctx, "NRestarts") != "0" })
	t.info("a frozen node until systemd restarts it", round(time.Since(began)))
}

func (t *three) damagedCertificates(ctx context.Context) {
	h := t.whole(ctx)[1]
	variables := t.nodes[0].sh(ctx, "cat /etc/kelpie-redis/application.env")
	h.sh(ctx, "cd /etc; : >kelpie-redis/redis.pem; : >kelpie-redis/authority-http.pem; truncate -s 300 kelpie-redis/ca.pem; truncate -s 300 kelpie/node.pem; systemctl restart kelpie-redis")
	t.says(ctx, h, "its file is damaged")
	t.operate(ctx, "kelpie machines apply")
	t.whole(ctx)
	t.holds("apply issues damaged certificates anew, and the variables stay", t.nodes[0].sh(ctx, "cat /etc/kelpie-redis/application.env") == variables, "")
}

// expiredCertificates gives all certificates an end, as those of release 1.7 have.
func (t *three) expiredCertificates(ctx context.Context) {
	end := time.Now().Add(45 * time.Second)
	for purpose, files := range map[string][2]string{"redis": {"kelpie-redis/ca.pem", "kelpie-redis/redis.pem"}, "http": {"kelpie-redis/http-ca.pem", "kelpie/node.pem"}} {
		signer := testkit.EndingAt(t.nodes[0].sh(ctx, "cat /etc/kelpie-redis/authority-%s.pem", purpose)+"\n", end)
		tryAll(t.nodes, func(h *host) {
			old := certs.Inline(h.sh(ctx, "cat /etc/"+files[0]))
			h.sh(ctx, "cd /etc; echo '%s' >kelpie-redis/authority-%s.pem; echo '%s' >%s; echo '%s' >%s", signer, purpose, certs.Public(signer), files[0], must(certs.Issue(signer, h.ip)), files[1])
			h.sh(ctx, "cd /etc; sed -i s/%s/%s/ credstore/kelpie.redis kelpie-redis/application.env; cat kelpie-redis/http-ca.pem >kelpie/http-ca.pem", old, certs.Inline(signer))
		})
	}
	tryAll(t.nodes, func(h *host) {
		h.sh(ctx, cli+" config set tls-session-cache-timeout 301; systemctl restart kelpie-sentinel kelpie")
	})
	t.says(ctx, t.nodes[0], "its certificates end on")
	pause(ctx, time.Until(end)+time.Second)
	t.says(ctx, t.nodes[0], "it has expired")
	began := time.Now()
	t.operate(ctx, "kelpie machines apply")
	t.info("apply with expired certificates", round(time.Since(began)))
	t.reconnect(ctx)
	t.whole(ctx)
	t.says(ctx, t.nodes[0], "Any one machine may fail now.")
}

// loneSentinel has two faults: the master's Sentinel loses its settings, and a replica does not return.
func (t *three) loneSentinel(ctx context.Context) {
	hosts := t.whole(ctx)
	hosts[0].sh(ctx, "systemctl kill --signal STOP kelpie-sentinel; : >/var/lib/kelpie-redis/sentinel.conf")
	powerOff(ctx, hosts...)
	powerOn(ctx, hosts[:2]...)
	const command = "/usr/share/kelpie/kelpie-redis copy-sentinel"
	t.says(ctx, hosts[0], command)
	hosts[0].sh(ctx, command)
	pause(ctx, time.Minute) // for which the master waits for the other replica
	t.waitForWork(ctx)
	powerOn(ctx, hosts[2])
	t.whole(ctx)
}

func (t *three) twoRestores(ctx context.Context) {
	t.operate(ctx, "kelpie machines backup monday.rdb; kelpie machines backup tuesday.rdb")
	t.park(ctx, 10)
	t.operate(ctx, "kelpie machines restore --yes monday.rdb; kelpie machines restore --yes tuesday.rdb")
	saved := strings.Fields(t.operate(ctx, "kelpie machines backup --list | grep -o 'before-restore-[^ ]*' | sort"))
	t.holds("each restore keeps the jobs before it", len(saved) == 2, strings.Join(saved, " "))
	t.operate(ctx, "kelpie machines restore --yes "+saved[0])
	t.eachHasParked(ctx, "10")
}

func (t *three) commandsOfLastRelease(ctx context.Context) {
	t.unpackLastRelease(ctx)
	t.operate(ctx, "last/kelpie machines; last/kelpie machines backup last.rdb; last/kelpie machines restore --yes last.rdb")
	t.eachHasParked(ctx, "10")
	replica := slices.IndexFunc(t.nodes, func(h *host) bool { return strings.HasPrefix(h.sh(ctx, cli+" role"), "slave") })
	t.destroy(ctx, slices.Delete(slices.Clone(t.nodes), replica, replica+1)...)
	t.operate(ctx, "last/kelpie machines apply --yes --from-last-copy")
	t.eachHasParked(ctx, "10")
}

// restoreOldBackup loads snapshots that releases 1.7 and 1.8 have written. Machines of these releases are
// refused, but their backups must stay usable.
func (t *three) restoreOldBackup(ctx context.Context) {
	for release, deadJob := range map[string]string{"1.7": "edited-1", "1.8": "output-1"} {
		backup, err := filepath.Abs("queue/testdata/format-" + release + ".rdb")
		check(err)
		t.operate(ctx, "kelpie machines restore --yes '"+backup+"'")
		job := t.nodes[0].sh(ctx, "kelpie jobs show --queue mail %s --json", deadJob)
		t.holds("a backup of "+release+" is restored", strings.Contains(job, `"state":"dead"`), "")
	}
}
