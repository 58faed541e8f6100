package hosts

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/kelpiehq/kelpie/internal/ops/overview"
	"github.com/kelpiehq/kelpie/internal/store/nodestore"
)

// service follows docs/production/go-service.md with the shop. It then puts test/examples/hookd into the shop's unit, to
// deploy changes of a job.
func (t *three) service(ctx context.Context) {
	t.follow(ctx, "1. Install Kelpie for the service", 0)
	t.connect(ctx)
	tryAll(t.nodes, func(h *host) {
		h.sh(ctx, `printf 'notify: tell\ncommand: {tell: [/bin/sh, -c, "cat >>/var/lib/kelpie/messages; echo >>/var/lib/kelpie/messages"]}\n' >>/etc/kelpie/kelpie.yaml
			systemctl restart kelpie`)
		allowContainer(ctx, h, "shop")
	})
	t.buildReleases(ctx, "./examples/shop", "shop-1", "shop-2")
	command(ctx, "", "sh", "-ec", `mkdir -p "$1/examples/shop"; cp examples/shop/shop.service "$1/examples/shop"`, "sh", t.dir)
	said := t.follow(ctx, "3. Start the service", 1)
	t.holds("the nodes of the shop are listed", strings.Contains(said, "vm3-shop"), "")
	t.operate(ctx, deployScript("shop-1", "shop-2"))
	t.rebootWithService(ctx)

	t.buildReleases(ctx, "./test/examples/hookd", "first", "retyped", "retyped-well", "renamed", "renamed-well", "new-kind", "new-kind-well", "exits")
	tryAll(t.nodes, func(h *host) {
		h.sh(ctx, "sed -i s/127.0.0.1:8080/:8080/ /etc/systemd/system/shop.service; systemctl daemon-reload")
	})
	t.operate(ctx, deployScript("shop-2", "first"))
	e := &events{hosts: t.nodes}
	t.stopLoad = inBackground(ctx, e.run)
	t.refuses(ctx, "a release that exits shows its log", deployScript("first", "exits"), "there is no release exits")
	t.changeJob(ctx, e, "retyped", "cannot unmarshal string", "unreadable:default:hook.deliver")
	t.changeJob(ctx, e, "renamed", `lacks the job's field "event"`, "unreadable:default:hook.deliver")
	t.changeJob(ctx, e, "new-kind", "has no handler for them", "unserved:default")
	t.stopLoad()
	t.awaitEvents(ctx, e, e.all())
	ran := t.delivered(ctx)
	t.none(fmt.Sprintf("run with an empty value, of %d jobs", len(e.all())), strings.Count(ran, "EMPTY"))
	t.none("dead", int(must(t.client.Queue(ctx, "default")).Dead))

	messages := t.onAll(ctx, "cat /var/lib/kelpie/messages 2>/dev/null || :")
	t.holds("a message has named the unreadable jobs", strings.Contains(messages, "cannot be read"), "")
	t.none("messages about the planned reboots", strings.Count(messages, `"reserve`)+strings.Count(messages, `"machine`)+strings.Count(messages, `"lost`))
	fmt.Fprintln(t.out, messages)
	t.bootInBothOrders(ctx, t.nodes[2])
}

// buildReleases gives the operator copies of one program, each with a checksum of its own.
func (t *three) buildReleases(ctx context.Context, source string, names ...string) {
	built := filepath.Join(t.dir, "built")
	command(ctx, "", "env", "CGO_ENABLED=0", "go", "build", "-ldflags=-s", "-o", built, source)
	program := must(os.ReadFile(built))
	for _, name := range names {
		check(os.WriteFile(filepath.Join(t.dir, name), append(program, name...), 0o700))
	}
}

func deployScript(old, next string) string {
	return strings.Replace(block("sh", "4. Deploy the next build", 0), "old=shop-1 new=shop-2", "old="+old+" new="+next, 1)
}

func (t *three) onAll(ctx context.Context, script string) (output string) {
	for _, h := range t.nodes {
		output += h.sh(ctx, "%s", script) + "\n"
	}
	return output
}

func (t *three) rebootWithService(ctx context.Context) {
	said := t.operate(ctx, "kelpie machines remove --dry-run 2>&1")
	t.holds("remove names the nodes of the shop", strings.Contains(said, "until you stop them: vm1-shop vm2-shop vm3-shop"), "")
	said = t.operate(ctx, "kelpie machines restart --reboot 2>&1")
	t.holds("a reboot drains the nodes of the shop", strings.Count(said, "drain node vm") == 3, "")
	t.none("errors of systemd at the reboots", strings.Count(said, "Failed")+strings.Count(said, "D-Bus"))
	fmt.Fprintln(t.out, said)
}

// changeJob deploys a careless release, then its corrected form, and then the first release again.
func (t *three) changeJob(ctx context.Context, e *events, careless, why, problem string) {
	former := t.releases(ctx)
	said := t.operate(ctx, "{ "+deployScript("first", careless)+"\n} 2>&1 && echo it went through || :")
	fmt.Fprintln(t.out, said)
	stopsAtOnce := strings.Contains(said, why) && strings.HasSuffix(said, "have their former release again: vm1") && !strings.Contains(said, "vm2 ")
	t.holds(careless+": stops at the first host", stopsAtOnce, "")
	t.holds(careless+": goes back", maps.Equal(t.releases(ctx), former), "")
	await(ctx, "problem "+problem, time.Minute, time.Second, func() bool {
		for _, p := range must(overview.Read(ctx, t.client, time.Minute)).Problems {
			if p.Key == problem {
				t.info(careless+": the problem", p.Title)
				return true
			}
		}
		return false
	})
	before := e.all()
	t.operate(ctx, deployScript("first", careless+"-well"))
	t.awaitEvents(ctx, e, before)
	t.holds(careless+": its jobs complete after the corrected deploy", true, "")
	t.operate(ctx, deployScript(careless+"-well", "first"))
}

// releases returns the release that each node runs.
func (t *three) releases(ctx context.Context) map[string]string {
	byNode := map[string]string{}
	await(ctx, "the releases of three nodes", time.Minute, 300*time.Millisecond, func() bool {
		for _, n := range must(nodestore.Of(t.client).Nodes(ctx)) {
			if n.Release != "" {
				byNode[n.Name] = n.Release
			}
		}
		return len(byNode) == 3
	})
	return byNode
}

func (t *three) delivered(ctx context.Context) string {
	return t.onAll(ctx, "journalctl --unit shop --output cat --no-pager | grep '^ran ' || :")
}

func (t *three) awaitEvents(ctx context.Context, e *events, names []string) {
	await(ctx, "all deliveries", 2*time.Minute, time.Second, func() bool {
		ran := t.delivered(ctx)
		for _, name := range names {
			if !strings.Contains(ran, "ran ada "+name+"\n") {
				check(fmt.Errorf("%s of %d events has not run", name, len(e.all())))
			}
		}
		return true
	})
}

// bootInBothOrders boots a host ten times. The shop and the packaged node take turns in starting first.
func (t *three) bootInBothOrders(ctx context.Context, h *host) {
	ports := map[string]int{}
	for boot := range 10 {
		first, second := "shop", "kelpie"
		if boot%2 == 1 {
			first, second = second, first
		}
		h.sh(ctx, "rm -f /etc/systemd/system/*.service.d/order.conf")
		h.put(ctx, "/etc/systemd/system/"+second+".service.d/order.conf", "root:root", "0644", "[Unit]\nAfter="+first+".service\n")
		bootedAt := time.Now()
		powerOff(ctx, h)
		powerOn(ctx, h)
		await(ctx, "both nodes of "+h.name+" in gossip", time.Minute, 300*time.Millisecond, func() bool {
			var found []string
			for _, n := range must(nodestore.Of(t.client).Nodes(ctx)) {
				if strings.HasPrefix(n.Name, h.name) && n.Since.After(bootedAt) && n.KnownMembers() >= 6 {
					found = append(found, n.Name+" on "+strings.TrimPrefix(n.Gossip, h.ip+":"))
				}
			}
			if len(found) == 2 {
				ports[strings.Join(found, ", ")]++
			}
			return len(found) == 2
		})
	}
	usual, swapped := ports["vm3-shop on 7947, vm3 on 7946"]+ports["vm3 on 7946, vm3-shop on 7947"], ports["vm3-shop on 7946, vm3 on 7947"]+ports["vm3 on 7947, vm3-shop on 7946"]
	t.holds("ten boots leave both nodes in gossip", usual > 0 && swapped > 0 && usual+swapped == 10, fmt.Sprint(ports))
}

// events posts 12 events a second to the hosts in turn. Every second job is delayed, as a retry would be.
type events struct {
	hosts []*host

	mu       sync.Mutex
	accepted []string
}

func (e *events) run(ctx context.Context) {
	client := http.Client{Timeout: time.Second, Transport: &http.Transport{DisableKeepAlives: true}}
	for i := 0; ctx.Err() == nil; i++ {
		name := fmt.Sprint("event-", i)
		answer, err := client.Post(fmt.Sprintf("http://%s:8080/events/%s?delay=%ds", e.hosts[i%len(e.hosts)].ip, name, i%2*8), "", nil)
		if err == nil && answer.Body.Close() == nil && answer.StatusCode == http.StatusOK {
			e.mu.Lock()
			e.accepted = append(e.accepted, name)
			e.mu.Unlock()
		}
		time.Sleep(80 * time.Millisecond)
	}
}

func (e *events) all() []string {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.accepted[:len(e.accepted):len(e.accepted)]
}
