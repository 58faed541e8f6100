package cluster

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/kelpiehq/kelpie/internal/testkit"
)

// namespace is a machine with a network of its own.
type namespace struct {
	t    *testing.T
	name string
}

var namespaces struct {
	sync.Mutex
	made int
}

func newNamespace(t *testing.T) namespace {
	t.Helper()
	if os.Geteuid() != 0 {
		testkit.NotApplicable(t, "network namespaces need root")
	}
	if _, err := exec.LookPath("ip"); err != nil {
		t.Skip("network namespaces need the command ip (iproute2)")
	}
	namespaces.Lock()
	namespaces.made++
	ns := namespace{t, fmt.Sprintf("kelpie-test-%d-%d", os.Getpid(), namespaces.made)}
	namespaces.Unlock()
	if out, err := exec.Command("ip", "netns", "add", ns.name).CombinedOutput(); err != nil {
		t.Skipf("network namespaces are not allowed here: %s", out)
	}
	t.Cleanup(func() { _ = exec.Command("ip", "netns", "del", ns.name).Run() })
	return ns
}

// run runs commands in the namespace, one a line.
func (ns namespace) run(commands string) {
	ns.t.Helper()
	for line := range strings.Lines(commands) {
		if fields := strings.Fields(line); len(fields) > 0 {
			if out, err := exec.Command("ip", append([]string{"netns", "exec", ns.name}, fields...)...).CombinedOutput(); err != nil {
				ns.t.Fatalf("%s: %v: %s", strings.TrimSpace(line), err, out)
			}
		}
	}
}

// device adds an interface with an address.
func (ns namespace) device(name, addr string) {
	ns.t.Helper()
	ns.run("ip link add name " + name + " type veth peer name " + name + "-far\nip link set " + name + " up\nip link set " + name + "-far up")
	if strings.Contains(addr, ":") {
		addr += " nodad"
	}
	ns.run("ip addr add " + addr + " dev " + name)
}

const helperEnv = "KELPIE_GOSSIP_HELPER"

// helper is what this binary does as a child in a namespace: it takes part in
// gossip as a node with its Redis there does, and tells on stdout what it sees.
func helper(args string) int {
	name, rest, _ := strings.Cut(args, " ")
	redis, seed, _ := strings.Cut(rest, " ")
	ip, err := LocalAddr(context.Background(), "tcp", redis)
	if err != nil {
		fmt.Println("error:", err)
		return 1
	}
	cfg := Config{Name: name, Bind: ip, Log: zerolog.New(os.Stdout).Level(zerolog.InfoLevel), Meta: Meta{Session: "s-" + name}}
	if seed != "" {
		cfg.Seeds = []string{seed}
	}
	c, err := New(cfg)
	if err != nil {
		fmt.Println("error:", err)
		return 1
	}
	ctx, cancel := context.WithCancel(context.Background())
	go func() { _, _ = io.Copy(io.Discard, os.Stdin); cancel() }() // ends with the test
	go func() {
		<-c.Ready()
		fmt.Println("address", c.Addr())
		for tick := time.NewTicker(100 * time.Millisecond); ctx.Err() == nil; <-tick.C {
			h := c.Health()
			fmt.Println("members", h.Members, "isolated", h.Isolated)
		}
	}()
	if err := c.Run(ctx); err != nil {
		fmt.Println("error:", err)
		return 1
	}
	return 0
}

// child is a helper that runs.
type child struct {
	t     *testing.T
	lines chan string
	all   *journal
}

func (ns namespace) child(args string) *child {
	ns.t.Helper()
	self, err := os.Executable()
	if err != nil {
		ns.t.Fatal(err)
	}
	cmd := exec.Command("ip", "netns", "exec", ns.name, self)
	cmd.Env = append(os.Environ(), helperEnv+"="+args)
	stdin, err := cmd.StdinPipe()
	if err != nil {
		ns.t.Fatal(err)
	}
	stdout, err := cmd.StdoutPipe()
	if err != nil {
		ns.t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		ns.t.Fatal(err)
	}
	c := &child{ns.t, make(chan string, 10_000), new(journal)}
	read := make(chan struct{})
	go func() {
		defer close(read)
		for scan := bufio.NewScanner(stdout); scan.Scan(); {
			_, _ = fmt.Fprintln(c.all, scan.Text())
			select {
			case c.lines <- scan.Text():
			default: // nobody asks any more
			}
		}
	}()
	ns.t.Cleanup(func() { _ = stdin.Close(); <-read; _ = cmd.Wait() })
	return c
}

// says waits for a line with that part.
func (c *child) says(part string) string {
	c.t.Helper()
	deadline := time.After(2 * patience)
	for {
		select {
		case line := <-c.lines:
			if strings.Contains(line, part) {
				return line
			}
		case <-deadline:
			c.t.Fatalf("did not say %q: %s", part, c.all.warnings())
		}
	}
}

// C140
func TestTheAddressOfAMachineIsFound(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		devices map[string]string
		redis   string
		want    string
	}{
		"only a public address": {map[string]string{"wan": "203.0.113.5/24"}, "203.0.113.9:6379", "address 203.0.113.5:7946"},
		"only IPv6":             {map[string]string{"six": "fd00:1::5/64"}, "[fd00:1::9]:6379", "address [fd00:1::5]:7946"},
		"only loopback":         {nil, "127.0.0.1:6379", "address 127.0.0.1:7946"},
		"several private ones and a bridge of containers": {map[string]string{"docker0": "172.17.0.1/16", "eth0": "10.1.0.5/24", "eth1": "10.2.0.5/24"},
			"10.2.0.9:6379", "address 10.2.0.5:7946"},
		"none that leads to Redis": {map[string]string{"eth0": "10.1.0.5/24"}, "10.2.0.9:6379", "error: find the local address for 10.2.0.9:6379"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ns := newNamespace(t)
			ns.run("ip link set lo up")
			for device, addr := range tt.devices {
				ns.device(device, addr)
			}
			a := ns.child("a " + tt.redis)
			a.says(tt.want)
			if addr, ok := strings.CutPrefix(tt.want, "address "); ok { // and it serves: a second one finds it there
				b := ns.child("b " + tt.redis + " " + addr)
				b.says("members 2")
				a.says("members 2")
			}
		})
	}
	t.Run("no address at all", func(t *testing.T) {
		t.Parallel()
		line := newNamespace(t).child("a 127.0.0.1:6379").says("error:")
		if !strings.Contains(line, "gossip") && !strings.Contains(line, "find the local address") {
			t.Errorf("said %q", line)
		}
	})
}

// pair is two machines on one cable, with gossip between them.
func pair(t *testing.T) (left, right namespace, a, b *child) {
	left, right = newNamespace(t), newNamespace(t)
	left.run("ip link add name eth0 type veth peer name eth0 netns " + right.name + "\nip addr add 10.7.0.1/24 dev eth0\nip link set eth0 up")
	right.run("ip addr add 10.7.0.2/24 dev eth0\nip link set eth0 up")
	a = left.child("a 10.7.0.9:6379")
	a.says("address 10.7.0.1:7946")
	b = right.child("b 10.7.0.9:6379 10.7.0.1")
	a.says("members 2")
	b.says("members 2")
	return left, right, a, b
}

// C147
func TestAPulledCableIsReportedAsIsolated(t *testing.T) {
	testkit.Slow(t)
	t.Parallel()
	left, _, a, b := pair(t)
	left.run("ip link set eth0 down")
	a.says("isolated true")
	b.says("isolated true") // neither can know which of them is cut off
	left.run("ip link set eth0 up")
	a.says("members 2 isolated false")
	b.says("members 2 isolated false")
	if n := a.all.count("isolated: none of the known members answers (10.7.0.2:7946)"); n != 1 {
		t.Errorf("%d warnings: %s", n, a.all.warnings())
	}
}

// C143
func TestAFirewallThatDropsUDPIsReported(t *testing.T) {
	t.Parallel()
	if _, err := exec.LookPath("iptables"); err != nil {
		t.Skip("needs iptables")
	}
	for name, rule := range map[string]string{
		"incoming packets": "INPUT",
		"outgoing packets": "OUTPUT",
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			left, _, a, b := pair(t)
			if out, err := exec.Command("ip", "netns", "exec", left.name, "iptables", "-A", rule, "-p", "udp", "-j", "DROP").CombinedOutput(); err != nil {
				t.Skipf("iptables does not work here: %s", out)
			}
			for _, c := range []*child{a, b} {
				c.says("UDP is blocked")
				_, since, _ := strings.Cut(c.all.String(), "members 2")
				if strings.Contains(since, "members 1") || c.all.count(`"level":"error"`) > 0 {
					t.Errorf("a member was dead for a while, or there are errors: %s", c.all.warnings())
				}
			}
		})
	}
}
