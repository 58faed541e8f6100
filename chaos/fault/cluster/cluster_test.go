package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"go.uber.org/goleak"

	"github.com/kelpiehq/kelpie/chaos/history"
	"github.com/kelpiehq/kelpie/chaos/load"
	"github.com/kelpiehq/kelpie/chaos/process"
	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/store/nodestore"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
)

// kelpie is the program under test.
var kelpie string

// runner is the part that it plays where there are namespaces.
var runner func(dir string)

// TestMain builds it once, in a temporary folder, which goes with this process.
// It also plays a runner that waits to be killed.
func TestMain(m *testing.M) {
	if len(os.Args) > 1 && os.Args[1] == "runner" {
		runner(os.Args[2])
	}
	k, err := process.Open(process.Options{Name: "kelpie-cluster-test"})
	if err != nil {
		panic(err)
	}
	kelpie = filepath.Join(k.Dir(), "kelpie")
	build := exec.Command("go", "build", "-o", kelpie, module+"/cmd/kelpie")
	build.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := build.CombinedOutput(); err != nil {
		fmt.Fprintf(os.Stderr, "build kelpie: %v: %s\n", err, out)
		_ = k.Close()
		os.Exit(1)
	}
	redistest.Main(m, goleak.IgnoreCurrent()) // the group's watchdog stays until the end
}

// patience is for what takes seconds on an idle machine.
const patience = 60 * time.Second

// testCluster is a cluster and what a test needs beside it.
type testCluster struct {
	*Cluster
	t     *testing.T
	group *process.Group
	space *queue.Client
	dir   string

	mu   sync.Mutex
	lost []string
}

// newTestCluster opens a cluster of so many nodes, which do not run yet.
func newTestCluster(t *testing.T, nodes int, change ...func(*Spec)) *testCluster {
	t.Helper()
	f := &testCluster{t: t, dir: t.TempDir()}
	prefix, server := redistest.Prefix(t), redistest.Shared(t)
	rdb := redis.NewClient(server.Client(t).Options())
	var err error
	if f.space, err = queue.New(rdb, queue.Options{Prefix: prefix}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = f.space.Close(), rdb.Close() })
	if f.group, err = process.Open(process.Options{Dir: filepath.Join(f.dir, "processes")}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := f.group.Close(); err != nil {
			t.Error(err)
		}
	})
	s := Spec{
		Group: f.group, Kelpie: kelpie, Dir: f.dir, Prefix: prefix, RedisURL: func(int) string { return server.URL() },
		Settings: history.Settings{Nodes: nodes, Workers: 5, Queues: []string{"a", "b"}, Drain: 2 * time.Second},
		Lost: func(name string, err error) {
			f.mu.Lock()
			defer f.mu.Unlock()
			f.lost = append(f.lost, err.Error())
		},
	}
	for _, c := range change {
		c(&s)
	}
	if f.Cluster, err = New(s); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := f.Close(); err != nil {
			t.Error(err)
		}
		if t.Failed() {
			t.Log(f.group.LogTails())
		}
	})
	if err := f.Open(t.Context()); err != nil {
		t.Fatal(err)
	}
	return f
}

// start starts the cluster and waits until it is healthy.
func (f *testCluster) start() {
	f.t.Helper()
	if err := f.Start(f.t.Context()); err != nil {
		f.t.Fatal(err)
	}
	f.healthy()
}

func (f *testCluster) healthy() {
	f.t.Helper()
	ctx, cancel := context.WithTimeout(f.t.Context(), patience)
	defer cancel()
	if err := f.WaitHealthy(ctx, f.space); err != nil {
		f.t.Fatal(err)
	}
}

func (f *testCluster) losses() []string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Clone(f.lost)
}

// eventually waits until what the nodes say of themselves is as wanted.
func (f *testCluster) eventually(what string, ok func(of map[string]nodestore.NodeInfo) bool) {
	f.t.Helper()
	testkit.Within(f.t, patience, what, func() bool {
		of := map[string]nodestore.NodeInfo{}
		nodes, err := nodestore.Of(f.space).Nodes(f.t.Context())
		if err != nil {
			f.t.Fatal(err)
		}
		for _, n := range nodes {
			of[n.Name] = n
		}
		return ok(of)
	})
}

func TestANodeKeepsItsNameOverItsProcesses(t *testing.T) {
	t.Parallel()
	f := newTestCluster(t, 2, func(*Spec) {})
	n1 := node(f, "n1")
	if n1.Running() || n1.PID() != 0 || node(f, "moss") != nil {
		t.Error("a node runs before its start, or there is one too many")
	}
	<-n1.Ended() // closed before the first start
	n1.Kill()    // and nothing happens
	f.start()
	if err := n1.Start(t.Context()); err == nil || !strings.Contains(err.Error(), "n1 runs already") {
		t.Errorf("a second Start: %v", err)
	}
	pid := n1.PID()
	n1.Pause()
	n1.Kill()
	if n1.Running() {
		t.Error("a killed node runs")
	}
	f.healthy() // who does not run is not missed
	if err := f.Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	if n1.PID() == pid {
		t.Error("the new process is the old one")
	}
	f.healthy()
	n1.Pause()
	f.eventually("n1 is silent", func(map[string]nodestore.NodeInfo) bool {
		nodes, err := nodestore.Of(f.space).Nodes(t.Context())
		wrong := f.Healthy(nodes)
		return err == nil && wrong != nil && strings.Contains(wrong.Error(), "n1 has sent no heartbeat for")
	})
	n1.Resume()
	f.healthy()
	f.eventually("the killed session is declared dead", func(map[string]nodestore.NodeInfo) bool {
		nodes, _ := nodestore.Of(f.space).Nodes(t.Context())
		return len(nodes) == 2
	})
	n1.Pause() // End lets it go on, else it could not end
	if err := f.End(t.Context()); err != nil {
		t.Error(err)
	}
	if nodes, err := nodestore.Of(f.space).Nodes(t.Context()); err != nil || len(nodes) > 0 {
		t.Errorf("after the end there are %+v, %v", nodes, err)
	}
	if lost := f.losses(); len(lost) > 0 {
		t.Errorf("lost: %v", lost)
	}
}

func TestANodeThatEndsByItselfIsTold(t *testing.T) {
	t.Parallel()
	f := newTestCluster(t, 1, func(s *Spec) { s.Settings.Queues = []string{"not a name"} })
	if err := f.Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	<-f.Nodes()[0].Ended()
	if err := f.Close(); err != nil { // waits until it was told
		t.Error(err)
	}
	if lost := f.losses(); len(lost) != 1 || !strings.Contains(lost[0], `n1 ended by itself: exit status 2: kelpie: --queues "not a name"`) {
		t.Errorf("told %q", lost)
	}
}

func TestANodeThatDoesNotEndIsKilled(t *testing.T) {
	t.Parallel()
	f := newTestCluster(t, 1)
	f.start()
	n := f.Nodes()[0]
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := f.End(ctx); n.Running() || err != nil && !strings.Contains(err.Error(), "n1 did not end when asked to, and was killed") {
		t.Errorf("End = %v, running: %v", err, n.Running())
	}
	if err := n.Start(ctx); err == nil {
		t.Error("a node was started after the end of its context")
	}
}

func TestNodesDoTheWorkOfTheRunAndKeepItsLedger(t *testing.T) {
	t.Parallel()
	f := newTestCluster(t, 1)
	f.start()
	payload := load.Task{Op: "test/1"}.Seal()
	id, err := f.space.Enqueue(t.Context(), queue.Request{Kind: load.Kind.Name(), Payload: payload, JobOptions: queue.JobOptions{Queue: "b"}})
	if err != nil {
		t.Fatal(err)
	}
	f.eventually("the job is completed", func(map[string]nodestore.NodeInfo) bool {
		q, err := f.space.Queue(t.Context(), "b")
		return err == nil && q.Totals.Completed == 1
	})
	if err := f.End(t.Context()); err != nil {
		t.Error(err)
	}
	files, err := filepath.Glob(filepath.Join(f.dir, history.LedgerDir, "n1-*.jsonl"))
	if err != nil || len(files) != 1 {
		t.Fatalf("ledgers %v, %v", files, err)
	}
	text, err := os.ReadFile(files[0])
	if err != nil || strings.Count(string(text), id) != 2 || !strings.Contains(string(text), `"op":"test/1"`) {
		t.Errorf("the ledger says %s, %v", text, err)
	}
}

func TestGossipObeysTheLinks(t *testing.T) {
	t.Parallel()
	f := newTestCluster(t, 3)
	f.start()
	sees := func(of map[string]nodestore.NodeInfo, name string, want ...string) bool {
		got := slices.Sorted(slices.Values(of[name].Members))
		return slices.Equal(got, want)
	}
	if err := errors.Join(setAll(f.Links(), Link{Drop: 1}, "n1", "n2"), setAll(f.Links(), Link{Drop: 1}, "n1", "n3")); err != nil {
		t.Fatal(err)
	}
	f.eventually("n1 is alone in gossip, and beats", func(of map[string]nodestore.NodeInfo) bool {
		return sees(of, "n1", "n1") && sees(of, "n2", "n2", "n3") && sees(of, "n3", "n2", "n3")
	})
	if err := setAll(f.Links(), Link{}, "n1", "n2", "n3"); err != nil {
		t.Fatal(err)
	}
	f.healthy()
	if err := setAll(f.Links(), Link{Drop: 0.1, Duplicate: 0.5, Delay: 5 * time.Millisecond, Jitter: 20 * time.Millisecond}, "n1", "n2", "n3"); err != nil {
		t.Fatal(err)
	}
	node(f, "n2").Kill()
	f.eventually("the others notice on a bad network", func(of map[string]nodestore.NodeInfo) bool {
		return sees(of, "n1", "n1", "n3") && sees(of, "n3", "n1", "n3")
	})
	if err := node(f, "n2").Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	f.healthy()
}

func TestLinksAreWrittenForBothSides(t *testing.T) {
	t.Parallel()
	type step = func(l *Links) error
	for name, tt := range map[string]struct {
		do   step
		want string // the links, as "from to drop;"
	}{
		"at first all passes":       {func(*Links) error { return nil }, ""},
		"each direction has a link": {func(l *Links) error { return l.Set("b", "c", Link{Drop: 1}) }, "b>c"},
		"all":                       {func(l *Links) error { return setAll(l, Link{Delay: time.Second}, "a", "b", "c") }, "a>b a>c b>a b>c c>a c>b"},
		"the zero link is none":     {func(l *Links) error { _ = setAll(l, Link{Drop: 1}, "a", "b"); return l.Set("a", "b", Link{}) }, "b>a"},
		"an unknown node changes nothing": {func(l *Links) error {
			if err := l.Set("a", "x", Link{Drop: 1}); err == nil || !strings.Contains(err.Error(), `"x"`) {
				t.Errorf("a link to an unknown node: %v", err)
			}
			return nil
		}, ""},
		"nor does a link to itself": {func(l *Links) error {
			if err := l.Set("a", "a", Link{Drop: 1}); err == nil {
				t.Error("a link from a node to itself was accepted")
			}
			return nil
		}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			path := filepath.Join(t.TempDir(), "run", linksFile)
			l, err := openLinks(path, 7, []string{"a", "b", "c"}, &loopback{port: "0"})
			if err != nil {
				t.Fatal(err)
			}
			if err := tt.do(l); err != nil {
				t.Fatal(err)
			}
			var f linksJSON
			read(t, path, &f)
			var ways []string
			for _, k := range f.Links {
				ways = append(ways, k.From+">"+k.To)
			}
			if got := strings.Join(ways, " "); got != tt.want {
				t.Errorf("links %q, want %q", got, tt.want)
			}
			if f.Seed != 7 || f.Peers["127.0.66.3"] != "c" || len(f.Peers) != 3 {
				t.Errorf("seed %d, peers %v", f.Seed, f.Peers)
			}
			if _, err := os.Stat(path + ".new"); err == nil {
				t.Error("a half-made file is left")
			}
		})
	}
}

// setAll changes the links between some nodes, in both directions.
func setAll(l *Links, link Link, names ...string) (all error) {
	for _, from := range names {
		for _, to := range names {
			if from != to {
				all = errors.Join(all, l.Set(from, to, link))
			}
		}
	}
	return all
}

func read(t *testing.T, path string, v any) {
	t.Helper()
	text, err := os.ReadFile(path)
	if err == nil {
		err = json.Unmarshal(text, v)
	}
	if err != nil {
		t.Fatal(err)
	}
}

func TestASpecTellsAllItsFaults(t *testing.T) {
	t.Parallel()
	_, err := New(Spec{Skew: map[int]time.Duration{0: time.Second}})
	for _, want := range []string{"needs a process group", "needs a program, a folder", "0 nodes: must be 1 to 250", "need the build for them"} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("New = %v, want %q", err, want)
		}
	}
}

func TestANodeGetsWhatTheSpecSays(t *testing.T) {
	t.Parallel()
	s := Spec{
		Group: &process.Group{}, Kelpie: "/bin/kelpie", Dir: "/run", Prefix: "p", RedisURL: func(n int) string { return []string{"r0", "r1"}[n] },
		Skew: map[int]time.Duration{1: -2 * time.Minute}, Skewed: "/bin/skewed",
	}
	s.Settings.Nodes, s.Settings.Workers, s.Settings.Queues = 2, 7, []string{"a", "b=3"}
	s.Settings.Heartbeat, s.Settings.Silence, s.Settings.Lease, s.Settings.Drain = time.Second, 2*time.Second, 9*time.Second, 3*time.Second
	h, err := New(s)
	if err != nil {
		t.Fatal(err)
	}
	h.dir, h.network = "/run", &loopback{port: "0"}
	const rest = " --chaos /run --prefix p --workers 7 --queues a,b=3 --heartbeat 1s --silence 2s --lease 9s --drain-timeout 3s"
	for i, want := range []string{
		"/bin/kelpie node --redis r0 --name n1 --gossip 127.0.66.1:0" + rest,
		"KELPIE_CHAOS_SKEW=-2m0s /bin/skewed node --redis r1 --name n2 --gossip 127.0.66.2:0" + rest,
	} {
		c := h.nodes[i].command()
		if got := strings.Join(append(append(c.Env, c.Program), c.Args...), " "); got != want {
			t.Errorf("node %d runs\n%s\nwant\n%s", i, got, want)
		}
	}
}

func TestWhereOneAddressMustDoEachNodeHasAPort(t *testing.T) {
	t.Parallel()
	p := &ports{nodes: 5}
	if err := p.open(t.Context()); err != nil {
		t.Fatal(err)
	}
	seen := map[string]bool{}
	for i := range 5 {
		host, _, err := net.SplitHostPort(p.peer(i))
		if err != nil || host != "127.0.0.1" || seen[p.peer(i)] || p.gossip(i) != p.peer(i) {
			t.Errorf("node %d: peer %s, gossip %s, %v", i, p.peer(i), p.gossip(i), err)
		}
		seen[p.peer(i)] = true
	}
	if err := p.plug(0, false); err == nil {
		t.Error("a node without a cable was unplugged")
	}
}

// node returns the node of that name, or nil.
func node(f *testCluster, name string) *Node {
	for _, n := range f.Nodes() {
		if n.Name() == name {
			return n
		}
	}
	return nil
}
