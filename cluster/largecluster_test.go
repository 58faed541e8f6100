package cluster

import (
	"context"
	"fmt"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/testkit"
)

// In a large cluster all members soon know each other and notice a death, no live member is
// suspected, and the traffic per member hardly grows. KELPIE_TEST_CROWD=500,1000 adds sizes.
func TestALargeClusterConvergesWithLittleTraffic(t *testing.T) {
	testkit.Slow(t)
	t.Parallel()
	sizes := []int{40}
	if os.Getenv("KELPIE_TEST_LONG") != "" {
		sizes = append(sizes, 300)
	}
	if text := os.Getenv("KELPIE_TEST_CROWD"); text != "" {
		for word := range strings.SplitSeq(text, ",") {
			size, err := strconv.Atoi(word)
			if err != nil || size < 3 {
				t.Fatalf("KELPIE_TEST_CROWD=%s: must be numbers from 3 between commas", text)
			}
			sizes = append(sizes, size)
		}
	}
	for _, size := range sizes {
		t.Run(fmt.Sprint(size), func(t *testing.T) {
			t.Parallel()
			bubble(t, func(t *testing.T, e *virtualNet) { crowd(t, e, size) })
		})
	}
}

func crowd(t *testing.T, e *virtualNet, size int) {
	var j journal
	var nodes []*peer
	for i := range size {
		cfg := Config{Name: fmt.Sprintf("node-%03d", i), Seeds: []string{"10.0.0.1"}, Log: j.logger(), Keys: [][]byte{make([]byte, 32)}}
		cfg.Meta = Meta{Session: fmt.Sprintf("node-%03d-abcdefghij", i), Version: "v1.2.3", HTTP: "10.0.0.1:9746"}
		nodes = append(nodes, e.start(fmt.Sprintf("10.0.%d.%d", i/250, i%250+1), cfg))
	}
	joined := within(t, time.Minute, "all see all", func() bool { return allSee(nodes, size) })
	time.Sleep(time.Minute) // of the bubble: all have met
	settled, before := time.Now(), e.bytes()
	time.Sleep(2 * time.Minute)
	unbroken(t, nodes, settled)
	idle := (e.bytes() - before) / 120 / size
	if most := 2_500 + 25*size; idle > most {
		t.Errorf("an idle member sends %d bytes a second, at most %d are right", idle, most)
	}
	for _, p := range nodes {
		if n := p.Health().Suspicions; n > 0 {
			t.Errorf("%s suspected others %d times, and all live", p.Name(), n)
		}
	}
	if said := j.warnings(); said != "" {
		t.Errorf("warnings: %.2000s", said)
	}
	var deaths []time.Duration
	for range 5 {
		e.kill(nodes[len(nodes)-1])
		nodes = nodes[:len(nodes)-1]
		deaths = append(deaths, within(t, 15*time.Second, "all know the dead one", func() bool { return allSee(nodes, len(nodes)) }))
	}
	slices.Sort(deaths)
	told := time.Now()
	nodes[0].Update(Meta{Session: nodes[0].cfg.Meta.Session, Draining: true})
	within(t, 15*time.Second, "all know what changed", func() bool {
		for _, p := range nodes {
			if m, _ := p.members.get(nodes[0].Name()); !m.Meta.Draining {
				return false
			}
		}
		return true
	})
	t.Logf("%d members: joined %v, an idle one sends %d B/s, a death is known to all after %v (median of %d, worst %v), news after %v",
		size, joined, idle, deaths[len(deaths)/2], len(deaths), deaths[len(deaths)-1], time.Since(told))
}

// A node that joins a large cluster tries some addresses, joins a few members, and learns
// about all others from them.
func TestJoiningALargeClusterTriesFewAddresses(t *testing.T) {
	testkit.Slow(t)
	t.Parallel()
	bubble(t, func(t *testing.T, e *virtualNet) {
		const size = connectWorkers + 16
		var nodes []*peer
		var addrs []string
		for i := range size {
			// Without a session nobody is met, so that all connects are attempts to join.
			p := e.start(fmt.Sprintf("10.0.1.%d", i+1), Config{Name: fmt.Sprintf("node-%03d", i), Preset: LAN, Seeds: []string{"10.0.1.1"}})
			nodes, addrs = append(nodes, p), append(addrs, p.Addr())
		}
		within(t, 5*time.Minute, "all see all", func() bool { return allSee(nodes, size) }) // an exchange of states makes up for lost news
		var tried atomic.Int32
		late := e.start("10.0.2.1", Config{Name: "late", Preset: LAN, Peers: func(context.Context) ([]string, error) { return addrs, nil }}, func(c *Cluster) {
			dial := c.cfg.Dial
			c.cfg.Dial = func(ctx context.Context, network, addr string) (net.Conn, error) {
				tried.Add(1)
				return dial(ctx, network, addr)
			}
		})
		within(t, 10*time.Second, "the late one sees all", func() bool { return late.Health().Members == size+1 })
		within(t, 5*time.Minute, "all see the late one", func() bool { return allSee(nodes, size+1) })
		if n := tried.Load(); n > connectWorkers {
			t.Errorf("%d of %d addresses were tried", n, size)
		}
	})
}

// Lookups must cost the same in a cluster of any size. Only Members and a join round may
// cost more in a larger one.
func BenchmarkMemberTable(b *testing.B) {
	for _, size := range []int{10, 1000} {
		c, addrs := crowded(b, size)
		last := addrs[size-1]
		lastSession, _ := c.members.get(c.members.nameAt(last))
		for name, ask := range map[string]func(){
			"Members": func() { c.Members() },
			"Health":  func() { c.Health() },
			"Dead":    func() { c.Dead(lastSession.Meta.Session) },
			"hasAddr": func() { c.members.hasAddr(last) },
			"at":      func() { c.members.nameAt(last) },
			"death": func() {
				m := lastSession
				m.State = Dead
				c.members.put(m)
				m.State = Alive
				c.members.put(m)
			},
			"targets": func() { c.targets(context.Background(), newJoiner()) },
		} {
			b.Run(fmt.Sprintf("%s/%d", name, size), func(b *testing.B) {
				b.ReportAllocs()
				for b.Loop() {
					ask()
				}
			})
		}
	}
}

// crowded is a Cluster that does not run and knows so many members, all of which
// Peers names as well.
func crowded(tb testing.TB, size int) (*Cluster, []string) {
	tb.Helper()
	var addrs []string
	c, err := New(Config{Name: "self", Peers: func(context.Context) ([]string, error) { return addrs, nil }})
	if err != nil {
		tb.Fatal(err)
	}
	for i := range size {
		m := Member{Name: fmt.Sprintf("node-%04d-abcdefghij", i), Node: fmt.Sprintf("node-%04d", i), State: Alive, Since: time.Now()}
		m.Addr = fmt.Sprintf("10.0.%d.%d:7946", i/250, i%250+1)
		m.Meta = Meta{Session: fmt.Sprintf("node-%04d-klmnopqrst", i), Version: "v1.2.3", HTTP: "10.0.0.1:9746"}
		c.members.put(m)
		addrs = append(addrs, m.Addr)
	}
	return c, addrs
}

// When all members have news at once, as in an outage of Redis, they gossip at their full rate. Members that share
// one machine must stay far below the rate of the others, or they starve each other and Redis.
func TestMembersOnOneMachineGossipLessOften(t *testing.T) {
	testkit.Gate(t)
	t.Parallel()
	const size = 20
	packets := map[string]int{}
	for _, network := range []string{"10.0.0.", "127.0.0."} {
		bubble(t, func(t *testing.T, e *virtualNet) {
			var nodes []*peer
			for i := range size {
				nodes = append(nodes, e.start(fmt.Sprint(network, i+1), Config{Name: fmt.Sprint("node-", i), Seeds: []string{network + "1"}}))
			}
			within(t, time.Minute, "all see all", func() bool { return allSee(nodes, size) })
			before := e.datagrams()
			for round := range 10 {
				for _, p := range nodes {
					p.Update(Meta{RedisOK: round%2 == 1})
				}
				time.Sleep(200 * time.Millisecond) // of the bubble
			}
			packets[network] = e.datagrams() - before
			within(t, 10*time.Second, "all know the latest news", func() bool {
				return !slices.ContainsFunc(nodes, func(p *peer) bool {
					return slices.ContainsFunc(p.Members(), func(m Member) bool { return !m.Meta.RedisOK })
				})
			})
		})
	}
	if most := 2 * size * 25; packets["127.0.0."] > most || packets["10.0.0."] <= most {
		t.Errorf("datagrams in 2 s: %v; want at most %d on one machine, and more otherwise", packets, most)
	}
}

// With the slowest preset, a member of a cluster of 20 needs over updateLimit to pass its news on. That must not make
// it repeat the news again and again.
func TestGossipCalmsDownAfterAllHadNews(t *testing.T) {
	t.Parallel()
	const size = 20
	bubble(t, func(t *testing.T, e *virtualNet) {
		var nodes []*peer
		for i := range size {
			nodes = append(nodes, e.start(fmt.Sprint("10.0.0.", i+1), Config{Name: fmt.Sprint("node-", i), Preset: WAN, Seeds: []string{"10.0.0.1"}}))
		}
		// Gossip picks its receivers at random, so about one run in 150 leaves a member without the news of a join. The
		// next full exchange repairs that. With this preset, a member begins its first one after one to two minutes.
		within(t, 150*time.Second, "all see all", func() bool { return allSee(nodes, size) })
		for _, p := range nodes {
			p.Update(Meta{Draining: true})
		}
		time.Sleep(30 * time.Second) // of the bubble
		before := e.datagrams()
		time.Sleep(5 * time.Second)
		if sent := (e.datagrams() - before) / size; sent > 2 {
			t.Errorf("a member sends %d datagrams in 5 s, want only a probe and an answer", sent)
		}
	})
}
