package hosts

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"
)

const cli = "/usr/share/kelpie/kelpie-redis cli"

// secure takes a plain installation of the last release to TLS, new secrets and three new addresses, under load.
func (t *three) secure(ctx context.Context) {
	said := t.operate(ctx, installThree+" --package "+t.previous)
	t.startLoad(ctx)
	a := t.newApps(ctx)
	defer func() { a.stop() }()
	a.restart(ctx, t, said)
	began := time.Now()
	t.changeRelease(ctx, t.current, "9.0.1")
	left := t.nodes[0].sh(ctx, "grep -l 'user peer\\|^http_cert' /etc/kelpie-redis/*.acl /etc/kelpie/kelpie.yaml || :")
	t.holds("an upgrade adds neither TLS nor the user peer", left == "", left)
	heard := t.overhear(ctx, "plain work", func() {
		t.operate(ctx, "kelpie machines backup plain.rdb")
		a.awaitWork(ctx)
	})
	admin := t.nodes[0].sh(ctx, "cat /etc/kelpie-redis/admin.password")
	t.holds("it has payloads, the token and the password of admin", slices.Contains(heard, payloadMark) && slices.Contains(heard, admin) &&
		slices.Contains(heard, variable(variablesIn(said), "KELPIE_TOKEN")), fmt.Sprint(len(heard)))
	revoked := t.tokens(ctx)

	said = t.moveToTLS(ctx, a)
	t.none("jobs that the upgrade and the move made run twice", t.calls.repeated(began))
	heard = t.overhear(ctx, "work, a failover, backups and a rotation", func() {
		master := t.whole(ctx)[0]
		powerOff(ctx, master)
		a.awaitWork(ctx)
		powerOn(ctx, master)
		t.whole(ctx)
		t.operate(ctx, "kelpie machines backup secure.rdb; for host in vm1 vm2 vm3; do ssh $host systemctl start kelpie-backup; done")
		t.rotate(ctx, a, said)
	})
	t.none("passwords, tokens and payloads in it", len(heard))
	t.rightsOfPeer(ctx)
	t.nodeAsMaster(ctx)

	for i := range t.nodes {
		t.replace(ctx, a, i)
	}
	t.allRefuse(ctx, "after three replacements", revoked...)
	a.judge(ctx, t)
	t.nothingLost(ctx)
	t.operate(ctx, "kelpie machines restore --yes plain.rdb; kelpie machines restore --resume")
	t.allRefuse(ctx, "after the restore of an older backup", revoked...)
}

// statuses returns the answer of each node to a token.
func (t *three) statuses(ctx context.Context, token string) (all string) {
	for _, h := range t.nodes {
		all += h.sh(ctx, "curl -s -o /dev/null -w '%%{http_code}' -H 'Authorization: Bearer %s' http://%s:9746/v1/queues", token, h.ip) + " "
	}
	return all
}

func (t *three) allRefuse(ctx context.Context, when string, tokens ...string) {
	for i, token := range tokens {
		got := t.statuses(ctx, token)
		t.holds([]string{"a revoked", "an expired", "a half revoked"}[i]+" token gets 401 "+when, got == "401 401 401 ", got)
	}
}

func (t *three) newToken(ctx context.Context, flags string) string {
	return variable(variablesIn(t.operate(ctx, "kelpie token new --role read --queue '*' "+flags)), "KELPIE_TOKEN")
}

// tokens returns one that is revoked, and one that has expired.
func (t *three) tokens(ctx context.Context) []string {
	revoked, expiring := t.newToken(ctx, "--name revoked"), t.newToken(ctx, "--name expiring --expires 20s")
	got := t.statuses(ctx, revoked) + t.statuses(ctx, expiring)
	t.holds("all nodes accept new tokens at once", got == strings.Repeat("200 ", 6), got)
	await(ctx, "problem of the token that expires", 15*time.Second, time.Second, func() bool {
		return strings.Contains(t.nodes[1].sh(ctx, "kelpie top --json || :"), "token:expiring")
	})
	t.nodes[0].sh(ctx, "systemctl stop ssh")
	t.refuses(ctx, "a host that misses a revocation is named", "kelpie token revoke revoked", "vm1: cannot log in")
	t.nodes[0].sh(ctx, "systemctl start ssh")
	status := t.operate(ctx, "kelpie machines 2>&1; kelpie token list")
	isShown := strings.Contains(status, "the token revoked works only on vm1") && strings.Contains(status, "only vm1")
	t.holds("the status and the list show that", isShown, strings.Join(regexp.MustCompile(`warning: .*`).FindAllString(status, -1), "; "))
	t.operate(ctx, "kelpie token revoke revoked")
	await(ctx, "expiry", time.Minute, time.Second, func() bool { return !strings.Contains(t.statuses(ctx, expiring), "200") })
	t.allRefuse(ctx, "from every node", revoked, expiring)
	return []string{revoked, expiring}
}

func (t *three) moveToTLS(ctx context.Context, a *apps) (said string) {
	t.refuses(ctx, "a move that nobody has agreed to; it lists Go programs", "kelpie machines apply --tls", outside+" as enqueue")
	copies, servers := t.masterNow(ctx).sh(ctx, cli+" info stats | grep sync_full"), strings.Fields(t.redisProcesses(ctx))
	began := time.Now()
	said = t.follow(ctx, "Move to TLS", 0)
	t.reconnect(ctx)
	t.info("longest pause of the Go load, which needs its new address", round(t.calls.longestPause(began)))
	now := strings.Fields(t.redisProcesses(ctx))
	t.holds("Redis has neither restarted nor copied its data", now[0]+now[2]+now[4] == servers[0]+servers[2]+servers[4] &&
		copies == t.masterNow(ctx).sh(ctx, cli+" info stats | grep sync_full"), copies)
	await(ctx, "status with the token in clear", 30*time.Second, time.Second, func() bool {
		return strings.Contains(t.operate(ctx, "kelpie machines"), "still arrive in clear: first-token")
	})
	t.refuses(ctx, "the finish while a token arrives in clear", "kelpie machines apply --tls --finish", "will be refused: first-token")
	a.restart(ctx, t, said)
	t.follow(ctx, "Move to TLS", 1)
	got := t.db.sh(ctx, "for page in v1/queues readyz metrics; do curl -s -o /dev/null -w '%%{http_code} ' http://%s:9746/$page; done", t.nodes[0].ip)
	t.holds("in plain, others get only health and metrics", got == "403 200 200 ", got)
	return said
}

func (t *three) rotate(ctx context.Context, a *apps, before string) {
	const keys = "cd /etc; sha256sum kelpie-redis/*.pem kelpie/*.pem; " + cli + " get kelpie:{cluster}:gossip | sha256sum"
	began, old := time.Now(), append(t.secrets(ctx), strings.Split(t.nodes[0].sh(ctx, keys), "\n")...)
	a.restart(ctx, t, t.follow(ctx, "Change all secrets", 0))
	t.reconnect(ctx)
	t.follow(ctx, "Change all secrets", 1)
	t.within("longest pause of work", t.calls.longestPause(began), 10*time.Second)
	t.none("jobs that the rotation made run twice", t.calls.repeated(began))
	now := append(t.secrets(ctx), strings.Split(t.nodes[0].sh(ctx, keys), "\n")...)
	t.none(fmt.Sprintf("of %d secrets and keys, unchanged", len(old)), len(slices.DeleteFunc(old, func(s string) bool { return !slices.Contains(now, s) })))
	got := t.statuses(ctx, variable(variablesIn(before), "KELPIE_TOKEN"))
	t.holds("the old first token gets 401", got == "401 401 401 ", got)
	a.awaitWork(ctx)
}

// rightsOfPeer checks that nothing was denied so far, and that admin logs in only on its own machine.
func (t *three) rightsOfPeer(ctx context.Context) {
	for _, h := range t.nodes {
		denied := h.sh(ctx, `for port in 6379 26379; do %s -p $port --json acl log 128; done | tr '}' '\n' | grep -v '"reason":"auth"' | grep '"username":"peer"' || :`, cli)
		t.holds("peer was denied nothing on "+h.name, denied == "", denied)
		from := h.sh(ctx, `for port in 6379 26379; do %s -p $port client list; done | sed -n 's/^id=[0-9]* addr=\([0-9.]*\):.* user=admin .*/\1/p' | sort -u`, cli)
		t.holds("admin is logged in only from there", from == h.ip, from)
	}
}

// nodeAsMaster lets a Redis with the settings of the machines follow one with the certificate of a node.
func (t *three) nodeAsMaster(ctx context.Context) {
	const script = `cd $(mktemp -d); own=/etc/kelpie-redis/redis.pem
		start() { port=$1 file=$2; shift 2; timeout 20 redis-server --bind %[1]s --port 0 --tls-port $port --tls-cert-file $file --tls-key-file $file --save '' \
			--tls-ca-cert-file /etc/kelpie-redis/ca.pem --tls-auth-clients no --tls-replication yes --protected-mode no --repl-diskless-sync-delay 0 "$@" >$port.log & }
		start 7001 %[2]s; master=$!
		start 7002 $own --replicaof %[1]s 7001
		timeout 15 sh -c 'until grep -Eo "certificate verify failed|sync: Finished with success" 7002.log; do sleep 0.2; done' | head -n 1
		kill $master $!; wait || :`
	h := t.nodes[0]
	got := h.sh(ctx, script, h.ip, "/etc/kelpie/node.pem") + "; " + h.sh(ctx, script, h.ip, "$own")
	t.holds("Redis refuses a node's certificate as its master's, and takes a machine's", got == "certificate verify failed; sync: Finished with success", got)
}

// retire turns a machine off, and boots the one that shall follow it.
func (t *three) retire(ctx context.Context, i int) (old *host) {
	old = t.nodes[i]
	powerOff(ctx, old)
	t.nodes[i], t.replaced = spareHosts[i], append(t.replaced, old)
	t.bootBare(ctx, t.nodes[i])
	return old
}

func (t *three) replace(ctx context.Context, a *apps, i int) {
	hosts := "kelpie() { command kelpie \"$@\" --hosts " + t.nodes[0].name + "," + t.nodes[1].name + "," + t.nodes[2].name + "; }; "
	disputed := t.newToken(ctx, "--name disputed")
	t.refuses(ctx, "a revocation on one host says so", "kelpie token revoke disputed --hosts "+t.nodes[(i+2)%3].name, "none of the hosts that you have named")
	old := t.retire(ctx, i)
	began := time.Now()
	t.waitForWork(ctx)
	said := t.operate(ctx, hosts+strings.NewReplacer("vm2=vm5", old.name+"="+t.nodes[i].name).Replace(block("sh", "Give a machine a new address", 0)))
	t.info("replace "+old.name, round(time.Since(began)))
	t.info("longest pause of work", round(t.calls.longestPause(began)))
	t.holds("the new machine lacks a token that one other has revoked", strings.Fields(t.statuses(ctx, disputed))[i] == "401", "")
	t.operate(ctx, "kelpie token revoke disputed")
	if i == 0 {
		t.oldOneReturns(ctx, old)
	}
	a.restart(ctx, t, said)
	t.reconnect(ctx)
	t.whole(ctx)
}

// oldOneReturns boots it while the load still has its address: once as usual, and once cut off until its Sentinel runs.
func (t *three) oldOneReturns(ctx context.Context, old *host) {
	const stops = "both other machines refuse this one"
	isOut := func() bool {
		return old.sh(ctx, "ss -Hltn sport = 26379; journalctl -u kelpie-sentinel -n 1 -o cat | grep -c '%s'", stops) == "1"
	}
	powerOn(ctx, old)
	await(ctx, "Sentinel that stays out", time.Minute, 300*time.Millisecond, isOut)
	old.sh(ctx, "ip route add blackhole %s; ip route add blackhole %s; systemctl restart kelpie-sentinel", t.nodes[1].ip, t.nodes[2].ip)
	await(ctx, "Sentinel of the old machine", time.Minute, 300*time.Millisecond, func() bool { return old.sh(ctx, "ss -Hltn sport = 26379") != "" })
	began := time.Now()
	old.sh(ctx, "ip route flush type blackhole")
	await(ctx, "its end", time.Minute, 100*time.Millisecond, func() bool { return old.sh(ctx, "ss -Hltn sport = 26379") == "" })
	t.within("the old machine witnesses nothing: its Sentinel stops after", time.Since(began), 5*time.Second)
	await(ctx, "Sentinel that stays out", time.Minute, 300*time.Millisecond, isOut)
	seen := ""
	for _, h := range t.nodes {
		seen += h.sh(ctx, "{ %[1]s info replication; cat /var/lib/kelpie-redis/sentinel.conf; } | grep -Fw %[2]s || :", cli, old.ip)
	}
	t.holds("it confirms nothing: no Redis or Sentinel knows it", seen == "" && strings.Contains(t.operate(ctx, "kelpie machines"), "Any one machine may fail now"), seen)
	old.sh(ctx, "systemctl stop kelpie")
	powerOff(ctx, old)
}
