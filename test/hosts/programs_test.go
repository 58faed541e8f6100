package hosts

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/kelpiehq/kelpie/queue"
)

// program is a service of a user that runs on all hosts.
type program struct {
	unit, queue string
	options     []string // of rolling-restart
	variables   string   // the same for the playbook
	install     func(*testbed, context.Context)
	add         func(b *testbed, ctx context.Context, n int) error // adds its job number n
}

const pythonUnit = "kelpie-python-worker"

var userPrograms = []program{
	{
		"shop", "mail", []string{"--instance", "shop", "--health", "127.0.0.1:8080"}, "kelpie_instance=shop kelpie_health=127.0.0.1:8080",
		(*testbed).installShop, (*testbed).placeOrder,
	},
	{
		pythonUnit, "python", []string{"--health", "127.0.0.1:9747"}, "kelpie_health=127.0.0.1:9747",
		(*testbed).installPython, func(b *testbed, ctx context.Context, n int) error { return b.addCall(ctx, "python", n) },
	},
}

// programs is scenario 8.
func (b *testbed) programs(ctx context.Context) {
	b.startAPI(ctx)
	loading, stopLoad := context.WithCancel(ctx)
	var producing sync.WaitGroup
	defer producing.Wait()
	defer stopLoad()
	accepted := make([]int64, len(userPrograms))
	for i, p := range userPrograms {
		p.install(b, ctx)
		producing.Go(func() { accepted[i] = b.feed(loading, p) })
	}
	for _, p := range userPrograms {
		b.restartProgram(ctx, p, "deploy/rolling-restart", func() { b.byScript(ctx, append([]string{"--unit", p.unit}, p.options...)...) })
		if b.full {
			b.restartProgram(ctx, p, "Ansible", func() { b.byAnsible(ctx, "kelpie_unit="+p.unit, p.variables) })
		}
	}
	b.brokenWorker(ctx)
	b.freezePrograms(ctx)
	stopLoad()
	producing.Wait()
	for i, p := range userPrograms {
		var q queue.QueueInfo
		await(ctx, "end of the jobs of "+p.unit, 90*time.Second, 200*time.Millisecond, func() bool {
			q = must(b.client.Queue(ctx, p.queue))
			return q.Waiting+q.Delayed+q.Active == 0 && q.Totals.Enqueued >= accepted[i]
		})
		b.holds(p.unit+": all jobs completed", q.Totals.Completed == q.Totals.Enqueued, fmt.Sprintf("%d of %d", q.Totals.Completed, q.Totals.Enqueued))
		tryAll(b.nodes, func(h *host) { h.sh(ctx, "systemctl stop "+p.unit) })
	}
	tryAll(b.nodes, func(h *host) { h.sh(ctx, "systemctl stop kelpie@api") })
}

// startAPI starts a node for pull workers on each host, and gives them a token.
func (b *testbed) startAPI(ctx context.Context) {
	tryAll(b.nodes, func(h *host) {
		token := h.sh(ctx, "kelpie token new --name worker --role work --queue '*' --file /etc/kelpie/tokens 2>/dev/null")
		h.put(ctx, "/etc/kelpie/worker.env", "root:root", "0600", "KELPIE_API=http://127.0.0.1:9750\nKELPIE_TOKEN="+token+"\n")
		h.put(ctx, "/etc/kelpie/api.yaml", "root:kelpie", "0640", "redis: cred:kelpie.redis\nworkers: off\nhttp: 127.0.0.1:9750\nhttp_tokens: /etc/kelpie/tokens\n")
		allowContainer(ctx, h, "kelpie@")
		h.sh(ctx, "systemctl start kelpie@api")
	})
}

// start installs a unit and starts it. An error has its log.
func (h *host) start(ctx context.Context, unit, text string) {
	h.put(ctx, "/etc/systemd/system/"+unit+".service", "root:root", "0644", text)
	h.sh(ctx, "systemctl daemon-reload; systemctl start %[1]s || { journalctl --unit %[1]s --output cat --no-pager; exit 1; }", unit)
}

// installShop uses the unit of the example, with a port that this machine can reach.
func (b *testbed) installShop(ctx context.Context) {
	binary := filepath.Join(b.dir, "shop")
	command(ctx, "", "env", "CGO_ENABLED=0", "go", "build", "-o", binary, "./examples/shop")
	unit := strings.Replace(string(must(os.ReadFile("examples/shop/shop.service"))), "127.0.0.1:8080", ":8080", 1)
	tryAll(b.nodes, func(h *host) {
		h.sh(ctx, "install %s /usr/local/bin/shop", h.send(ctx, binary))
		h.put(ctx, "/etc/shop.env", "root:root", "0600", "SHOP_PASSWORD=secret\nKELPIE_REDIS=redis://kelpie:"+password+"@"+b.db.ip+":6379\n")
		h.start(ctx, "shop", unit)
	})
}

// placeOrder tries one host after the other, as a load balancer does.
func (b *testbed) placeOrder(_ context.Context, n int) (err error) {
	client := http.Client{Timeout: 2 * time.Second, Transport: &http.Transport{DisableKeepAlives: true}}
	for i := range b.nodes {
		url := "http://" + b.nodes[(n+i)%len(b.nodes)].ip + ":8080/orders"
		var answer *http.Response
		if answer, err = client.Post(url, "application/json", strings.NewReader(fmt.Sprintf(`{"order":%d,"to":"ada@example.org"}`, n))); err != nil {
			continue
		}
		answer.Body.Close()
		if answer.StatusCode == http.StatusAccepted {
			return nil
		}
		err = fmt.Errorf("%s: %s", url, answer.Status)
	}
	return err
}

// pythonJobs calls the receiver as a webhook does, so that it sees each run.
const pythonJobs = `import urllib.request

import kelpie

app = kelpie.App()


@app.task(queue="python")
def call(url: str, timeout_ms: int) -> None:
    request = urllib.request.Request(url, b"", {"Webhook-Id": kelpie.current_job().id})
    with urllib.request.urlopen(request, timeout=timeout_ms / 1000) as answer:
        answer.read()  # the receiver counts an early close as a run that was cut off
`

func (b *testbed) installPython(ctx context.Context) {
	unit := string(must(os.ReadFile("deploy/systemd/" + pythonUnit + ".service")))
	tryAll(b.nodes, func(h *host) {
		h.put(ctx, "/srv/app/jobs.py", "root:root", "0644", pythonJobs)
		h.sh(ctx, "python3 -m venv --without-pip /srv/app/.venv; cp -R %s /srv/app/.venv/lib/python3*/site-packages; chmod -R a+rX /srv/app", h.send(ctx, "clients/python/src/kelpie"))
		h.start(ctx, pythonUnit, unit)
	})
}

// addCall enqueues a job that waits a second for the receiver.
func (b *testbed) addCall(ctx context.Context, to string, n int) error {
	r := job(fmt.Sprint(to, n), time.Second)
	r.Kind, r.Queue = "call", to
	_, err := b.client.Enqueue(ctx, r)
	return err
}

// feed adds 20 jobs a second until ctx ends, and returns how many were accepted.
func (b *testbed) feed(ctx context.Context, p program) (accepted int64) {
	for n := 1; try(func() { pause(ctx, 50*time.Millisecond) }) == nil; n++ {
		if p.add(b, ctx, n) == nil {
			accepted++
		}
	}
	return accepted
}

// restartProgram checks that a rolling restart replaces each process and harms no job.
func (b *testbed) restartProgram(ctx context.Context, p program, tool string, restart func()) {
	totals := func() queue.Totals { return must(b.client.Queue(ctx, p.queue)).Totals }
	await(ctx, "load on "+p.unit, time.Minute, 100*time.Millisecond, func() bool { return totals().Completed >= 20 })
	old := map[*host]string{}
	for _, h := range b.nodes {
		old[h] = h.property(ctx, p.unit, "MainPID")
	}
	period, before := b.begin(ctx), totals()
	restart()
	after, kept := totals(), 0
	b.info(p.unit+" by "+tool, round(time.Since(period.start)))
	for _, h := range b.nodes {
		if h.property(ctx, p.unit, "MainPID") == old[h] {
			kept++
		}
	}
	b.none("hosts with the old process", kept)
	b.holds("its jobs completed meanwhile", after.Completed > before.Completed, fmt.Sprint(after.Completed-before.Completed))
	b.none("its failed attempts", int(after.Failed-before.Failed+after.Stalled-before.Stalled))
	b.unharmed(ctx, period)
}

// brokenWorker rolls out tasks that cannot be loaded.
func (b *testbed) brokenWorker(ctx context.Context) {
	first, next := b.nodes[0], b.nodes[1]
	process := next.property(ctx, pythonUnit, "MainPID")
	stops := func(tool, want string, restart func()) {
		said := fmt.Sprint(try(restart))
		ok := strings.Contains(said, want) && next.property(ctx, pythonUnit, "MainPID") == process
		b.holds(tool+" stops at a worker that does not get ready", ok, mark(ok, "at "+first.name))
		if !ok {
			fmt.Fprintln(b.out, said)
		}
	}
	stops("deploy/rolling-restart", first.name+": the worker is not ready", func() {
		b.byScript(ctx, "--unit", pythonUnit, "--before", "echo import missing >/srv/app/jobs.py")
	})
	if b.full {
		stops("Ansible", "The worker is not ready", func() { b.byAnsible(ctx, "kelpie_unit="+pythonUnit) })
	}
	first.put(ctx, "/srv/app/jobs.py", "root:root", "0644", pythonJobs)
	first.sh(ctx, "systemctl restart "+pythonUnit)
}

const watchdog = 3 * time.Minute // WatchdogSec of the units

// freezePrograms freezes all programs of one host. Those of another host must run on.
func (b *testbed) freezePrograms(ctx context.Context) {
	other, h := b.nodes[1], b.nodes[2]
	start := time.Now()
	for _, p := range userPrograms {
		h.sh(ctx, "systemctl kill --signal STOP "+p.unit)
	}
	for _, p := range userPrograms {
		await(ctx, "restart of "+p.unit, 90*time.Second+watchdog, time.Second, func() bool {
			return h.property(ctx, p.unit, "NRestarts") != "0" && h.property(ctx, p.unit, "ActiveState") == "active"
		})
		b.info("a frozen "+p.unit+" until it is ready again", round(time.Since(start)))
		found := h.sh(ctx, "journalctl --sync; journalctl --unit %s --output cat --no-pager | grep 'Watchdog timeout' || true", p.unit)
		b.holds("the watchdog did it", found != "", found)
	}
	for _, p := range userPrograms {
		restarts := other.property(ctx, p.unit, "NRestarts")
		b.holds("no restart of a healthy "+p.unit, restarts == "0", restarts)
	}
}
