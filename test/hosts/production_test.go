package hosts

import (
	"context"
	"fmt"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"
)

// stacks are the two versions of the application in testdata/app, in the order of the page.
var stacks = []struct{ name, web, port string }{
	{"python", "/srv/app/.venv/bin/python web.py", "8001"},
	{"node", "/usr/bin/node web.js", "8002"},
}

// production follows docs/production/production.md, with Python and Node.js side by side.
func (t *three) production(ctx context.Context) {
	t.follow(ctx, "1. Install Kelpie", 0)
	t.connect(ctx)
	t.follow(ctx, "2. Make two tokens", 0)
	tryAll(t.apps, func(h *host) {
		copyApplication(ctx, h)
		installClients(ctx, h, ".", t.typeScript)
	})
	t.followForEachStack(ctx, "3. Start the worker", 2)
	c := &customers{servers: t.startWebServers(ctx)}
	t.stopLoad = inBackground(ctx, c.run)
	t.waitForReceipts(ctx, c)

	for _, h := range t.nodes { // each in turn, since a client may use any of them
		t.follow(ctx, "5. Stop a node", 0, "vm1", h.name)
		t.waitForReceipts(ctx, c)
		t.follow(ctx, "5. Stop a node", 1, "vm1", h.name)
	}
	t.followForEachStack(ctx, "6. Deploy a new release", 0)
	t.waitForReceipts(ctx, c)
	t.allOrdersDone(ctx, c)
	t.replaceWithNewTokens(ctx)
}

// followForEachStack runs a block after each of the lines that choose a unit.
func (t *three) followForEachStack(ctx context.Context, heading string, n int) {
	for i := range stacks {
		t.operate(ctx, block("sh", "3. Start the worker", i)+block("sh", heading, n))
	}
}

// copyApplication fills /srv/app. The host gets the Node.js of this machine, as Debian's is too old.
func copyApplication(ctx context.Context, h *host) {
	h.sh(ctx, "mv %s /usr/bin/node", h.send(ctx, command(ctx, "", "node", "--print", "process.execPath")))
	h.sh(ctx, "mv %s /srv/app; python3 -m venv --without-pip /srv/app/.venv", h.send(ctx, "test/hosts/testdata/app"))
}

// installClients gives the application the Python client of a source tree, and a packed TypeScript client. It
// replaces those that the application had.
func installClients(ctx context.Context, h *host, source, typeScript string) {
	h.sh(ctx, `cd /srv/app
		rm -rf .venv/lib/python3*/site-packages/kelpie node_modules
		mv %s .venv/lib/python3*/site-packages
		mkdir -p node_modules/@kelpiehq/client
		tar -xzf %s --strip-components 1 -C node_modules/@kelpiehq/client
		chmod -R a+rX .`,
		h.send(ctx, filepath.Join(source, "clients/python/src/kelpie")), h.send(ctx, typeScript))
}

// startWebServers returns their addresses, once each has enqueued and cancelled a job.
func (t *three) startWebServers(ctx context.Context) (servers []string) {
	for _, h := range t.apps {
		for _, s := range stacks {
			unit := "[Service]\nDynamicUser=yes\nWorkingDirectory=/srv/app\nExecStart=" + s.web + "\n"
			h.start(ctx, "web-"+s.name, unit+block("ini", "4. Connect the web server", 0))
			await(ctx, "web server for "+s.name, time.Minute, 200*time.Millisecond, func() bool {
				return h.sh(ctx, "ss --no-header --listening --tcp sport = "+s.port) != ""
			})
			server := "http://" + h.ip + ":" + s.port
			check(askWebServer(http.MethodDelete, server+"/cancelled"))
			servers = append(servers, server)
		}
	}
	return servers
}

func askWebServer(method, url string) error {
	client := http.Client{Timeout: time.Minute, Transport: &http.Transport{DisableKeepAlives: true}}
	answer, err := client.Do(must(http.NewRequest(method, url, nil)))
	if err != nil {
		return err
	}
	answer.Body.Close()
	if answer.StatusCode != http.StatusNoContent {
		return fmt.Errorf("%s %s: %s", method, url, answer.Status)
	}
	return nil
}

// customers place 20 orders a second, and never repeat one.
type customers struct {
	servers []string

	mu       sync.Mutex
	accepted []string
	failures []error
	longest  time.Duration
}

func (c *customers) run(ctx context.Context) {
	var open sync.WaitGroup
	defer open.Wait()
	for n := 0; ctx.Err() == nil; n++ {
		open.Go(func() { c.order(c.servers[n%len(c.servers)], fmt.Sprint(n)) })
		time.Sleep(50 * time.Millisecond)
	}
}

func (c *customers) order(server, id string) {
	began := time.Now()
	err := askWebServer(http.MethodPost, server+"/"+id)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.longest = max(c.longest, time.Since(began))
	if err != nil {
		c.failures = append(c.failures, err)
	} else {
		c.accepted = append(c.accepted, id)
	}
}

func (c *customers) orders() []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.accepted)
}

// receipts counts how often the workers have printed the receipt of each order.
func (t *three) receipts(ctx context.Context) map[string]int {
	counts := map[string]int{}
	for _, h := range t.apps {
		for line := range strings.Lines(h.sh(ctx, "journalctl --sync; journalctl --unit 'kelpie-*-worker.service' --output cat")) {
			if id, ok := strings.CutPrefix(strings.TrimSpace(line), "receipt "); ok {
				counts[id]++
			}
		}
	}
	return counts
}

// waitForReceipts waits until the next 100 orders, and all before them, have a receipt.
func (t *three) waitForReceipts(ctx context.Context, c *customers) {
	want := len(c.orders()) + 100
	await(ctx, "100 further orders", time.Minute, 100*time.Millisecond, func() bool { return len(c.orders()) >= want })
	await(ctx, "receipt for each order", time.Minute, time.Second, func() bool {
		counts := t.receipts(ctx)
		return !slices.ContainsFunc(c.orders()[:want], func(id string) bool { return counts[id] == 0 })
	})
}

// allOrdersDone ends the load, and checks that each job has completed at its first attempt.
func (t *three) allOrdersDone(ctx context.Context, c *customers) {
	t.stopLoad()
	orders := c.orders()
	t.none(fmt.Sprintf("failed enqueues, beside %d accepted", len(orders)), len(c.failures))
	for _, err := range c.failures[:min(len(c.failures), 5)] {
		fmt.Fprintln(t.out, err)
	}
	t.info("longest enqueue", round(c.longest))
	for _, name := range []string{"default", "receipts"} {
		t.allCompleted(ctx, name, int64(len(orders)))
	}
	counts := t.receipts(ctx)
	t.none("orders without exactly one receipt", len(slices.DeleteFunc(orders, func(id string) bool { return counts[id] == 1 })))
}

// replaceWithNewTokens replaces a machine while an old and a new token have the same name.
func (t *three) replaceWithNewTokens(ctx context.Context) {
	app, replaced := t.apps[0], t.nodes[2]
	app.sh(ctx, "cp /etc/kelpie/web.env /etc/kelpie/old-web.env")
	t.follow(ctx, "2. Make two tokens", 0)
	t.destroy(ctx, replaced)
	t.follow(ctx, "Replace a machine", 0)
	for _, name := range []string{"old-web", "web", "worker"} {
		err := try(func() {
			app.sh(ctx, `set -a; . /etc/kelpie/%s.env; cd /srv/app
				KELPIE_API=https://%s:9746 .venv/bin/python -c 'import jobs; jobs.receipt.enqueue("last")'`, name, replaced.ip)
		})
		t.holds("a replaced machine accepts the token "+name, err == nil, mark(err == nil, "accepted"))
	}
}
