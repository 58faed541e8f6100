package hosts

import (
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/store/nodestore"
	"github.com/kelpiehq/kelpie/queue"
)

// password of the user that the nodes and the producer have in Redis: it guards a
// server that only this machine can reach, for some minutes.
const password = "prove-it-to-me"

// settings is the configuration of the hosts. The address of Redis, with its password,
// is a credential.
const settings = `redis: cred:kelpie.redis
queues: [` + queueName + `]
workers: 800
webhook_allow: ` + subnet + `
http: 127.0.0.1:9746
state_dir: /var/lib/kelpie
`

// testbed is what the scenarios run on.
type testbed struct {
	options
	*table
	nodes    []*host
	apps     []*host // of a user's application
	replaced []*host
	db       *host
	dir      string // of the SSH key and the like
	rdb      redis.UniversalClient
	client   *queue.Client
	calls    calls
	load     *load
}

var appHosts = []*host{{"app1", "10.231.47.31"}, {"app2", "10.231.47.32"}}

// spareHosts are booted when a machine is replaced.
var spareHosts = []*host{{"vm4", "10.231.47.14"}, {"vm5", "10.231.47.15"}, {"vm6", "10.231.47.16"}}

// prove runs the scenarios and prints the table. It reports whether all limits were met.
func prove(ctx context.Context, o options, out io.Writer) bool {
	b := &testbed{options: o, table: &table{out: out}, db: &host{"db", "10.231.47.20"}, calls: newCalls()}
	for i := range 3 {
		b.nodes = append(b.nodes, &host{fmt.Sprintf("vm%d", i+1), fmt.Sprintf("10.231.47.1%d", i+1)})
	}
	if o.three == "production" || o.three == "upgrade" {
		b.apps = appHosts
	}
	b.dir = must(os.MkdirTemp("", "kelpie-prove-"))
	if !o.keep {
		defer os.RemoveAll(b.dir)
		defer b.clear(context.WithoutCancel(ctx))
	}
	b.clear(ctx) // what an earlier run left
	b.startHosts(ctx)
	if o.three != "" {
		return b.runThree(ctx)
	}
	b.startRedis(ctx)
	return b.runScenarios(ctx)
}

func (b *testbed) hosts() []*host { return slices.Concat([]*host{b.db}, b.nodes, b.apps) }

// startHosts starts the hosts.
func (b *testbed) startHosts(ctx context.Context) {
	fmt.Fprintln(b.out, "hosts")
	docker(ctx, "network", "create", "--subnet", subnet, "--gateway", outside, "--opt", "com.docker.network.bridge.name="+network, network)
	tryAll(b.hosts(), func(h *host) { h.boot(ctx, b.image) })
	for _, h := range b.hosts() {
		// Now and then a host cannot be reached for as long as it runs. It is connected
		// again, once, and the output says so.
		if try(func() { h.reach(ctx) }) == nil {
			continue
		}
		fmt.Fprintf(b.out, "%s cannot be reached and is connected again\n%s\n", h.name, h.networkState(ctx))
		h.unplug(ctx)
		h.plug(ctx)
		if err := try(func() { h.reach(ctx) }); err != nil {
			check(fmt.Errorf("%w\n%s", err, h.networkState(ctx)))
		}
	}
	b.startSSH(ctx)
}

// startRedis configures Debian's Redis as the guide says, and connects to it.
func (b *testbed) startRedis(ctx context.Context) {
	users := string(must(os.ReadFile("deploy/users.acl")))
	b.db.put(ctx, "/etc/redis/users.acl", "root:redis", "0640", strings.NewReplacer("off >ANOTHER-PASSWORD", "on >"+password, "off >PASSWORD", "on >"+password).Replace(users))
	b.db.put(ctx, "/etc/redis/redis.conf", "root:redis", "0640",
		"bind 0.0.0.0 -::1\nport 6379\ndir /var/lib/redis\nappendonly yes\nmaxmemory-policy noeviction\naclfile /etc/redis/users.acl\nsupervised systemd\n")
	allowContainer(ctx, b.db, "redis-server")
	b.db.sh(ctx, "systemctl enable --now redis-server")
	b.rdb = must(queue.Connect("redis://admin:" + password + "@" + b.db.ip + ":6379"))
	b.client = must(queue.New(b.rdb, queue.Options{Patience: time.Second}))
	b.load = &load{client: b.client}
}

// allowContainer turns off the one setting of a unit that containers refuse.
func allowContainer(ctx context.Context, h *host, unit string) {
	h.put(ctx, "/etc/systemd/system/"+unit+".service.d/container.conf", "root:root", "0644", "[Service]\nPrivateUsers=no\n")
	h.sh(ctx, "systemctl daemon-reload")
}

// startSSH lets this machine log in to the hosts with a key of its own.
func (b *testbed) startSSH(ctx context.Context) {
	key := filepath.Join(b.dir, "key")
	command(ctx, "", "ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", key)
	var config strings.Builder
	for _, h := range b.hosts() {
		b.allowLogin(ctx, h)
	}
	for _, h := range append(b.hosts(), spareHosts...) {
		fmt.Fprintf(&config, "Host %s\n\tHostName %s\n", h.name, h.ip)
	}
	fmt.Fprintf(&config, "Host *\n\tUser root\n\tIdentityFile %s\n\tStrictHostKeyChecking no\n\tUserKnownHostsFile /dev/null\n\tLogLevel ERROR\n\tBatchMode yes\n", key)
	check(os.WriteFile(b.sshConfig(), []byte(config.String()), 0o600))
}

func (b *testbed) allowLogin(ctx context.Context, h *host) {
	h.put(ctx, "/root/.ssh/authorized_keys", "root:root", "0600", string(must(os.ReadFile(filepath.Join(b.dir, "key.pub")))))
	h.sh(ctx, "systemctl enable --now ssh")
}

func (b *testbed) sshConfig() string { return filepath.Join(b.dir, "ssh_config") }

// install puts the package on all nodes, configures it and starts it, as the guide
// says.
func (b *testbed) install(ctx context.Context) {
	tryAll(b.nodes, func(h *host) {
		h.sh(ctx, "dpkg --install %s", h.send(ctx, b.current))
		h.put(ctx, "/etc/credstore/kelpie.redis", "root:root", "0600", "redis://kelpie:"+password+"@"+b.db.ip+":6379\n")
		h.put(ctx, "/etc/kelpie/kelpie.yaml", "root:kelpie", "0640", settings)
		allowContainer(ctx, h, "kelpie")
		h.sh(ctx, "systemctl enable --now kelpie")
	})
	b.waitForNodes(ctx)
}

// clear removes the hosts and their network. A killed Docker leaves the bridge behind,
// which would take the packets for these addresses. So it has a name.
func (b *testbed) clear(ctx context.Context) {
	if b.client != nil {
		b.client.Close()
		b.rdb.Close()
	}
	for _, h := range slices.Concat(b.hosts(), b.replaced, appHosts, spareHosts) { // another part may have left those
		_ = exec.CommandContext(ctx, "docker", "rm", "--force", "--volumes", h.container()).Run() // may not be there
	}
	_ = exec.CommandContext(ctx, "docker", "network", "rm", network).Run()
	_ = exec.CommandContext(ctx, "ip", "link", "delete", network).Run()
}

// scenario is one thing that happens to machines.
type scenario struct {
	number, title string
	run           func(*testbed, context.Context)
}

var scenarios = []scenario{
	{"1", "install, reboot of one host, and a token", (*testbed).reboot},
	{"2", "rolling restarts", (*testbed).rolling},
	{"3", "from the last release to this one and back, with crontabs", (*testbed).upgrade},
	{"4", "kill -9 and a stop in the middle of jobs", (*testbed).deaths},
	{"5", "one host without a network", (*testbed).cable},
	{"6", "Redis away", (*testbed).outage},
	{"7", "bad configuration, and a node that is stuck", (*testbed).faults},
	{"8", "a Go program and a Python worker: rolling restarts and the watchdog", (*testbed).programs},
}

func (o options) chosen() []scenario {
	if o.scenarios == "" {
		return scenarios
	}
	numbers := strings.Split(o.scenarios, ",")
	return slices.DeleteFunc(slices.Clone(scenarios), func(s scenario) bool { return !slices.Contains(numbers, s.number) })
}

// inBackground runs a function until stop is called, which waits for it.
func inBackground(ctx context.Context, run func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	running.Go(func() { run(ctx) })
	return func() {
		cancel()
		running.Wait()
	}
}

// receive starts the receiver of the webhooks.
func (b *testbed) receive(ctx context.Context) (stop func()) {
	var listeners []net.Listener
	for i := range ports {
		listeners = append(listeners, must(net.Listen("tcp", net.JoinHostPort(outside, strconv.Itoa(firstPort+i)))))
	}
	return inBackground(ctx, func(ctx context.Context) { _ = b.calls.Run(ctx, listeners...) })
}

// runScenarios installs the package, puts load on it and runs one scenario after the
// other. The load goes on through all of them.
func (b *testbed) runScenarios(ctx context.Context) bool {
	defer b.receive(ctx)()
	if err := try(func() { b.install(ctx) }); err != nil {
		check(fmt.Errorf("%w%s\n%s", err, b.nodeLogs(ctx), b.db.networkState(ctx)))
	}
	stopLoad := inBackground(ctx, b.load.run)
	defer stopLoad()
	await(ctx, "load", 30*time.Second, 200*time.Millisecond, func() bool {
		jobs := 0
		for _, h := range b.nodes {
			jobs += len(b.calls.open(h.ip, time.Now()))
		}
		return jobs > rate*4
	})
	before := map[string]int{} // jobs that had been accepted when a scenario began
	for _, s := range b.chosen() {
		b.scenario, before[s.number] = s.number, len(b.load.all())
		fmt.Fprintf(b.out, "%s. %s\n", s.number, s.title)
		if err := try(func() { s.run(b, ctx); b.waitForNodes(ctx) }); err != nil {
			check(fmt.Errorf("scenario %s: %w%s", s.number, err, b.nodeLogs(ctx)))
		}
	}
	stopLoad()
	b.finish(ctx, before)
	return b.print()
}

// finish waits until no job is left, and says what each scenario lost.
func (b *testbed) finish(ctx context.Context, before map[string]int) {
	var q queue.QueueInfo
	await(ctx, "end of all jobs", 90*time.Second, 200*time.Millisecond, func() bool {
		q = must(b.client.Queue(ctx, queueName))
		return q.Waiting+q.Delayed+q.Active == 0
	})
	all := b.load.all()
	chosen := b.chosen()
	for i, s := range chosen {
		from, to := before[s.number], len(all)
		if i+1 < len(chosen) {
			to = before[chosen[i+1].number]
		}
		b.scenario = s.number
		b.none(fmt.Sprintf("lost, of %d accepted", to-from), len(b.calls.unanswered(all[from:to])))
	}
	b.scenario = "all"
	b.none("dead", int(q.Dead))
	b.holds("completed by Redis's own count, once each", q.Totals.Completed == q.Totals.Enqueued, fmt.Sprintf("%d of %d", q.Totals.Completed, q.Totals.Enqueued))
}

// waitForNodes waits until all nodes send heartbeats and take jobs.
func (b *testbed) waitForNodes(ctx context.Context) {
	await(ctx, "cluster of three", 60*time.Second, 100*time.Millisecond, func() bool {
		working := 0
		for _, n := range must(nodestore.Of(b.client).Nodes(ctx)) {
			if n.HeartbeatAge < 2*time.Second && !n.Draining && n.Workers > 0 {
				working++
			}
		}
		return working == len(b.nodes)
	})
}

// nodeLogs are the last lines of all nodes, for an error.
func (b *testbed) nodeLogs(ctx context.Context) string {
	var all strings.Builder
	for _, h := range b.nodes {
		out := ""
		err := try(func() {
			out = h.sh(context.WithoutCancel(ctx), "systemctl status kelpie --no-pager --lines 0 || true; journalctl --unit kelpie --unit kelpie-cron --output cat --no-pager | grep -v '\"started\"' | tail -n 15 | cut -c 1-300")
		})
		fmt.Fprintf(&all, "\n--- %s\n%s", h.name, out)
		if err != nil {
			fmt.Fprintf(&all, "\n(%v)", err)
		}
	}
	return all.String()
}
