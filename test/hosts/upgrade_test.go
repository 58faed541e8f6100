package hosts

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// upgrade sets up all that a user of the last release may have: three machines with TLS, a Go service, workers in
// Python and Node.js, a script and crontabs. Under load, it then upgrades them and rolls them back, in the order of
// docs/operate/upgrading.md.
func (t *three) upgrade(ctx context.Context) {
	t.unpackLastRelease(ctx)
	t.operate(ctx, "last/kelpie machines apply --cron --package "+t.previous)
	t.connect(ctx)
	t.startLastWorkers(ctx)
	t.startLastShop(ctx)
	tryAll(t.nodes, func(h *host) {
		h.sh(ctx, "%s", `cat >>/etc/kelpie/kelpie.yaml <<-'END'
			queues: [scripts]
			command: {note: [/bin/sh, -c, 'echo "$(cat)" >>/var/lib/kelpie/notes']}
			END
			systemctl restart kelpie`)
	})
	t.startTicks(ctx)

	c := &customers{servers: t.startWebServers(ctx)}
	var invoices int64
	var notes script
	stops := []func(){
		inBackground(ctx, c.run),
		inBackground(ctx, func(ctx context.Context) { invoices = t.feed(ctx, program{add: (*testbed).placeOrder}) }),
		inBackground(ctx, func(ctx context.Context) { notes.run(ctx, t.nodes) }),
	}
	t.stopLoad = func() {
		for _, stop := range stops {
			stop()
		}
	}
	t.waitForReceipts(ctx, c)

	t.changeReleaseAtTick(ctx, func() {
		t.operate(ctx, "kelpie machines apply --package "+t.current)
		t.waitForReceipts(ctx, c) // the old clients with the new nodes
		tryAll(t.apps, func(h *host) { installClients(ctx, h, ".", t.typeScript) })
		t.followForEachStack(ctx, "6. Deploy a new release", 0)
		t.operate(ctx, deployScript("shop-last", "shop-next"))
	})
	t.awaitReserve(ctx)
	t.waitForReceipts(ctx, c)
	t.info("kelpie top after the upgrade", strings.SplitN(t.nodes[0].sh(ctx, "kelpie top | cat"), "\n\n", 2)[0])

	t.changeReleaseAtTick(ctx, func() {
		t.operate(ctx, "kelpie machines apply --package "+t.previous)
		t.waitForReceipts(ctx, c) // the new clients with the old nodes
		t.operate(ctx, deployScript("shop-next", "shop-last"))
	})
	t.awaitReserve(ctx)
	t.noTickLostOrDoubled(ctx)

	t.allOrdersDone(ctx, c)
	t.allCompleted(ctx, "mail", invoices)
	t.allCompleted(ctx, "scripts", int64(len(notes.accepted)))
	t.none("failed enqueues of the script", len(notes.failures))
	for _, err := range notes.failures {
		fmt.Fprintln(t.out, err)
	}
	ran := slices.Sorted(strings.FieldsSeq(t.onAll(ctx, "cat /var/lib/kelpie/notes 2>/dev/null || :")))
	t.holds("each job of the script has run once", slices.Equal(ran, slices.Sorted(slices.Values(notes.accepted))), fmt.Sprint(len(ran), " runs"))
}

// startLastWorkers starts the application of testdata/app with the clients of the last release.
func (t *three) startLastWorkers(ctx context.Context) {
	t.operate(ctx, "PATH=$PWD/last:$PATH; "+block("sh", "2. Make two tokens", 0))
	typeScript := must(filepath.Glob(filepath.Join(t.previousSource, "dist/kelpiehq-client-*.tgz")))[0]
	tryAll(t.apps, func(h *host) {
		copyApplication(ctx, h)
		installClients(ctx, h, t.previousSource, typeScript)
	})
	t.followForEachStack(ctx, "3. Start the worker", 2)
}

// startLastShop builds the shop of the last release twice: as shop-last with the library of that release, and as
// shop-next with the library of this tree. It starts shop-last on all machines.
func (t *three) startLastShop(ctx context.Context) {
	// A copy of the source without its go.mod belongs to this module.
	command(ctx, "", "sh", "-ec", `export CGO_ENABLED=0; copy=.cache/deploy/last-shop; rm -rf $copy; cp -R "$1/examples/shop" $copy
		go build -C "$1" -trimpath -ldflags=-s -o "$2/shop-last" ./examples/shop
		go build -trimpath -ldflags=-s -o "$2/shop-next" ./$copy`, "sh", t.previousSource, t.dir)
	unit := strings.Replace(string(must(os.ReadFile(filepath.Join(t.previousSource, "examples/shop/shop.service")))), "127.0.0.1:8080", ":8080", 1)
	tryAll(t.nodes, func(h *host) {
		h.sh(ctx, "install -D %s /opt/shop/shop-last; ln -s /opt/shop/shop-last /usr/local/bin/shop", h.send(ctx, filepath.Join(t.dir, "shop-last")))
		h.put(ctx, "/etc/shop.env", "root:root", "0600", "SHOP_PASSWORD=secret\nKELPIE_REDIS="+h.sh(ctx, "cat /etc/credstore/kelpie.redis")+"\n")
		allowContainer(ctx, h, "shop")
		h.start(ctx, "shop", unit)
	})
}

// allCompleted waits for the last job of a queue, and checks that each job has completed at its first attempt.
func (t *three) allCompleted(ctx context.Context, name string, accepted int64) {
	await(ctx, "end of the jobs in "+name, time.Minute, 200*time.Millisecond, func() bool {
		q := must(t.client.Queue(ctx, name))
		return q.Waiting+q.Delayed+q.Active == 0 && q.Totals.Enqueued >= accepted
	})
	totals := must(t.client.Queue(ctx, name)).Totals
	t.add("completed in "+name, fmt.Sprint(totals.Completed), fmt.Sprint(accepted), accepted > 0 && totals.Completed == accepted)
	t.none("failed or stalled attempts in "+name, int(totals.Failed+totals.Stalled))
}

// script enqueues numbers with the command line of each machine in turn, as a user's shell script does.
type script struct {
	accepted []string
	failures []error
}

func (s *script) run(ctx context.Context, hosts []*host) {
	for n := 0; try(func() { pause(ctx, 500*time.Millisecond) }) == nil; n++ {
		enqueue := func() {
			hosts[n%len(hosts)].sh(context.WithoutCancel(ctx), "kelpie enqueue --queue scripts --kind note %d", n)
		}
		if err := try(enqueue); err != nil {
			s.failures = append(s.failures, err)
		} else {
			s.accepted = append(s.accepted, fmt.Sprint(n))
		}
	}
}
