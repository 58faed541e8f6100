package hosts

import (
	"context"
	"fmt"
	"strings"
	"time"
)

// cuts kills the move to TLS, the rotation, the replacement and an installation with TLS at each of their
// steps. All machines lose their power at three steps of each of the first three.
func (t *three) cuts(ctx context.Context) {
	t.operate(ctx, installThree)
	t.load = &load{isLight: true}
	t.startLoad(ctx)
	t.park(ctx, 100)
	t.whole(ctx)
	goOn := func() {
		t.reconnect(ctx)
		t.whole(ctx)
	}
	t.killAtEachStep(ctx, "apply --tls --yes", 25, "vm2 +accept the", "vm2 +switch Redis")
	goOn()
	t.killAtEachStep(ctx, "apply --tls --finish --yes", 12, "vm2 +let the jobs")
	goOn()
	t.finishAfterLateKill(ctx)
	old := t.secrets(ctx)
	t.killAtEachStep(ctx, "rotate", 25, "vm2 +log in with them")
	goOn()
	t.killAtEachStep(ctx, "rotate --finish --yes", 18, "vm2 +take a new certificate", "vm2 +refuse the old secrets")
	goOn()
	for _, h := range t.nodes {
		left := h.sh(ctx, "grep -rlE '%s' /etc/kelpie* /etc/credstore /var/lib/kelpie-redis/*.conf /var/lib/kelpie-machines || :", strings.Join(old, "|"))
		count := h.sh(ctx, "cd /etc/kelpie-redis; cat *.acl | grep -o ' >' | wc -l; cat ca.pem http-ca.pem | grep -c BEGIN; grep -c ^first-token /etc/kelpie/tokens")
		t.holds(h.name+" has only the new secrets, each once", left == "" && count == "7\n2\n1", left+" "+strings.ReplaceAll(count, "\n", " "))
	}
	t.killTokenCommands(ctx)

	gone := t.retire(ctx, 0)
	t.killAtEachStep(ctx, "apply --replace "+gone.name+"="+t.nodes[0].name, 25, "vm3 +log in with them", "vm3 +put ", "vm3 +restart the Sentinel")
	goOn()
	t.eachHasParked(ctx, "100")
	notes := t.operate(ctx, "kelpie machines 2>&1 >/dev/null")
	t.holds("nothing is left to finish", notes == "", notes)
	t.nothingLost(ctx)

	t.destroy(ctx, t.nodes...)
	t.killAtEachStep(ctx, "apply", 15)
	t.reconnect(ctx)
	t.holds("the new installation has TLS", strings.Contains(t.operate(ctx, "kelpie machines apply"), `KELPIE_REDIS="rediss+sentinel`), "")
}

// finishAfterLateKill leaves what a kill just before the end of the move to TLS does, and repeats the command.
// A random kill seldom hits that moment.
func (t *three) finishAfterLateKill(ctx context.Context) {
	const finish = "kelpie machines apply --finish --tls"
	last := t.nodes[2]
	last.sh(ctx, "echo 'tls %s' >/var/lib/kelpie-machines/unfinished-tls", finish)
	before := unfinishedOn(ctx, last)
	t.operate(ctx, finish)
	after := unfinishedOn(ctx, last)
	t.holds("a repeat ends a move of which only the note is left", len(before) == 1 && len(after) == 0, fmt.Sprint(before, after))
}

// killTokenCommands kills them before each host, by an ssh that counts its calls.
func (t *three) killTokenCommands(ctx context.Context) {
	const killing = `rm -f calls; printf '%%s\n' 'echo >>calls; [ $(wc -l <calls) -lt %d ] || { kill -9 $PPID; exit 1; }; exec ssh "$@"' >killing
		! kelpie token %s --ssh 'sh killing'`
	began := time.Now()
	for call := 4; call <= 6; call++ { // the first three only look
		t.operate(ctx, fmt.Sprintf(killing, call, "new --name cut --role read --queue a"))
		token := t.newToken(ctx, "--name cut")
		before := t.statuses(ctx, token)
		t.operate(ctx, fmt.Sprintf(killing, call, "revoke cut --yes")+"; kelpie token revoke cut --yes")
		got := before + t.statuses(ctx, token) + t.operate(ctx, "kelpie token list | grep cut || :")
		t.holds("a repeat finishes token new and token revoke", got == "200 200 200 401 401 401 ", got)
	}
	t.info("these took", round(time.Since(began)))
}
