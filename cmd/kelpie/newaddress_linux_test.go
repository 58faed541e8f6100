package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/store/nodestore"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
)

// netMachine is a network namespace, with a folder for the logs of its programs.
type netMachine struct {
	t            *testing.T
	name, folder string
}

func newNetMachine(t *testing.T, name string) netMachine {
	if os.Geteuid() != 0 {
		testkit.NotApplicable(t, "network namespaces need root")
	}
	m := netMachine{t, fmt.Sprintf("kelpie-test-%d-%s", os.Getpid(), name), t.TempDir()}
	if out, err := exec.Command("ip", "netns", "add", m.name).CombinedOutput(); err != nil {
		t.Skipf("cannot make a network namespace: %v: %s", err, out)
	}
	t.Cleanup(func() { _ = exec.Command("ip", "netns", "del", m.name).Run() })
	m.ip("link set lo up")
	return m
}

func (m netMachine) ip(commands ...string) {
	m.t.Helper()
	for _, command := range commands {
		if out, err := exec.Command("ip", append([]string{"-n", m.name}, strings.Fields(command)...)...).CombinedOutput(); err != nil {
			m.t.Fatalf("ip %s: %v: %s", command, err, out)
		}
	}
}

// start runs a line of shell in the folder until the test ends. Its mounts are private to it.
func (m netMachine) start(name, line string) {
	cmd := exec.Command("ip", "netns", "exec", m.name, "sh", "-c", line+" >"+name+".log 2>&1")
	cmd.Dir = m.folder
	testkit.Check(m.t, cmd.Start())
	m.t.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
		if m.t.Failed() {
			m.t.Logf("%s:\n%s", name, m.log(name))
		}
	})
}

func (m netMachine) log(name string) string {
	text, _ := os.ReadFile(filepath.Join(m.folder, name+".log"))
	return string(text)
}

func TestNodesGossipAtTheNewAddressOfTheirMachine(t *testing.T) {
	testkit.Slow(t)
	t.Parallel()
	stays, moves := newNetMachine(t, "stays"), newNetMachine(t, "moves")
	stays.ip("link add name eth0 type veth peer name eth0 netns "+moves.name, "addr add 10.77.0.11/24 dev eth0", "link set eth0 up")
	const defaultRoute = "route replace default via 10.77.0.11"
	moves.ip("addr add 10.77.0.13/24 dev eth0", "link set eth0 up", defaultRoute)
	hosts := filepath.Join(moves.folder, "hosts")
	testkit.Check(t, os.WriteFile(hosts, []byte("10.77.0.13 vm3\n"), 0o600))

	stays.start("redis", "exec redis-server --bind 10.77.0.11 --port 7000 --protected-mode no --save '' --unixsocket r")
	rdb := redis.NewClient(&redis.Options{Network: "unix", Addr: filepath.Join(stays.folder, "r")})
	defer rdb.Close()
	client := testkit.Must(queue.New(rdb, queue.Options{}))
	defer client.Close()
	for _, m := range []netMachine{stays, moves} {
		testkit.Check(t, os.Symlink(testkit.Must(os.Executable()), filepath.Join(m.folder, "kelpie")))
	}
	const node = "exec ./kelpie node --redis redis://10.77.0.11:7000 --http 127.0.0.1:0 --name "
	stays.start("peer", node+"peer --state-dir peer")
	movers := map[string]string{"default": "", "interface": " --gossip eth0:7001", "hostname": " --gossip vm3:7002", "wildcard": " --gossip :7003"}
	for name, flag := range movers {
		moves.start(name, "mount --bind hosts /etc/hosts && "+node+name+" --state-dir "+name+flag)
	}
	awaitAllAt := func(ip string) {
		t.Helper()
		testkit.Within(t, 90*time.Second, "all nodes see each other, and the machine's nodes are at "+ip, func() bool {
			nodes, _ := nodestore.Of(client).Nodes(t.Context())
			return len(nodes) == len(movers)+1 && !slices.ContainsFunc(nodes, func(n nodestore.NodeInfo) bool {
				isElsewhere := n.Name != "peer" && !strings.HasPrefix(n.Gossip, ip+":")
				return isElsewhere || len(n.Members) != len(nodes)
			})
		})
	}
	awaitAllAt("10.77.0.13")

	moves.ip("addr del 10.77.0.13/24 dev eth0", "addr add 10.77.0.23/24 dev eth0", defaultRoute)
	testkit.Check(t, os.WriteFile(hosts, []byte("10.77.0.23 vm3\n"), 0o600))
	awaitAllAt("10.77.0.23")
	for name := range movers {
		namesBoth := func(line string) bool {
			return strings.Contains(line, "gossip has moved") && strings.Contains(line, "10.77.0.13:") && strings.Contains(line, "10.77.0.23:")
		}
		if !slices.ContainsFunc(strings.Split(moves.log(name), "\n"), namesBoth) {
			t.Errorf("the log of %s does not name both addresses", name)
		}
	}
}
