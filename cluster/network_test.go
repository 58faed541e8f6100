package cluster

import (
	"context"
	"fmt"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/testkit"
)

// The tests of this file run gossip on a bad network in virtual time.

// C137
func TestPartitionsOfAnyLengthHealWithinAMinute(t *testing.T) {
	testkit.Gate(t)
	t.Parallel()
	for _, preset := range []Preset{Fast, LAN, WAN} {
		for _, long := range []time.Duration{5 * time.Second, time.Minute, 10 * time.Minute} {
			for name, side := range map[string][]string{"2 of 4": {"10.0.0.3", "10.0.0.4"}, "1 of 4": {"10.0.0.4"}} {
				t.Run(fmt.Sprintf("%s, %v, %s cut off", preset, long, name), func(t *testing.T) {
					t.Parallel()
					bubble(t, func(t *testing.T, e *virtualNet) {
						nodes := e.cluster(4, preset, nil)
						e.cut(side...)
						time.Sleep(long)
						if long >= time.Minute && preset != WAN && allSee(nodes, 4) {
							t.Error("nothing was cut")
						}
						e.heal()
						t.Logf("healed within %v", within(t, time.Minute, "all see all", func() bool { return allSee(nodes, 4) }))
					})
				})
			}
		}
	}
}

// C142
func TestSeedsMayAppearLater(t *testing.T) {
	t.Parallel()
	crowd := []string{"10.0.0.9"}
	for i := range 999 {
		crowd = append(crowd, fmt.Sprintf("10.1.%d.%d", i/250, i%250+1))
	}
	gone := func(string, string) bool { return false }
	for name, tt := range map[string]struct {
		seeds   []string
		resolve bool // the name resolves from the start
		silent  bool // packets vanish, else connections are refused
		limit   time.Duration
	}{
		"a name that does not resolve":       {[]string{"seed.test"}, false, false, 30 * time.Second},
		"an address that refuses":            {[]string{"10.0.0.9"}, true, false, 30 * time.Second},
		"an address that swallows":           {[]string{"10.0.0.9"}, true, true, 30 * time.Second},
		"a name that leads to a black hole":  {[]string{"seed.test"}, true, true, 30 * time.Second},
		"one of three will be good":          {[]string{"10.0.0.7", "10.0.0.8", "10.0.0.9"}, true, true, 30 * time.Second},
		"itself and one that will be there":  {[]string{"10.0.0.1", "10.0.0.9"}, true, false, 30 * time.Second},
		"one of a thousand will be good":     {crowd, true, false, 30 * time.Second},
		"and the others are all black holes": {crowd, true, true, 3 * time.Minute},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			bubble(t, func(t *testing.T, e *virtualNet) {
				var j journal
				var resolves atomic.Bool
				resolves.Store(tt.resolve)
				if tt.silent {
					e.rules(gone, gone)
				}
				begun := time.Now()
				a := e.start("10.0.0.1", Config{Name: "a", Seeds: tt.seeds, Log: j.logger()}, func(c *Cluster) {
					c.lookup = func(ctx context.Context, _, _ string) ([]netip.Addr, error) {
						if !resolves.Load() {
							<-ctx.Done()
							return nil, ctx.Err()
						}
						return []netip.Addr{netip.MustParseAddr("10.0.0.9")}, nil
					}
				})
				if took := time.Since(begun); took > time.Second {
					t.Errorf("the start took %v", took)
				}
				time.Sleep(time.Minute)
				if h := a.Health(); h.Members != 1 || tt.resolve && !h.Isolated {
					t.Errorf("health %+v, want a node that says that it is alone", h)
				}
				if n := j.lines(`"level":"warn"`); n > 2 || tt.resolve && n == 0 {
					t.Errorf("%d warnings in a minute: %s", n, j.warnings())
				}
				b := e.start("10.0.0.9", Config{Name: "b"})
				resolves.Store(true)
				rest := func(from, to string) bool {
					return !tt.silent || !strings.HasPrefix(from, "10.1") && !strings.HasPrefix(to, "10.1")
				}
				e.rules(rest, rest)
				t.Logf("joined after %v", within(t, tt.limit, "they see each other", func() bool {
					return a.Health().Members == 2 && b.Health().Members == 2 && !a.Health().Isolated
				}))
			})
		})
	}
	t.Run("no seed at all", func(t *testing.T) {
		t.Parallel()
		bubble(t, func(t *testing.T, e *virtualNet) {
			var j journal
			a := e.start("10.0.0.1", Config{Name: "a", Log: j.logger()})
			time.Sleep(10 * time.Minute)
			if h := a.Health(); h.Members != 1 || h.Isolated || j.lines(`"level":"warn"`) > 0 {
				t.Errorf("a node without known peers reports missing ones: %+v, %s", h, j.warnings())
			}
		})
	})
}

// C143
func TestBlockedUDPMarksNoMemberDead(t *testing.T) {
	testkit.Gate(t)
	t.Parallel()
	all := func(string, string) bool { return true }
	oneWay := func(from, to string) bool { return from != "10.0.0.1" || to != "10.0.0.2" }
	between := func(from, to string) bool { return oneWay(from, to) && oneWay(to, from) }
	for name, tt := range map[string]struct {
		size int
		udp  func(from, to string) bool
		loss float64
		warn string // of whom, "" if of nobody
	}{
		"one way between two":           {2, oneWay, 0, "nb at 10.0.0.2:7946"},
		"one way between two of three":  {3, oneWay, 0, "nb at 10.0.0.2:7946"},
		"both ways between two":         {2, between, 0, "nb at 10.0.0.2:7946"},
		"both ways between two of four": {4, between, 0, "nb at 10.0.0.2:7946"},
		"everywhere":                    {3, func(string, string) bool { return false }, 0, "nb at 10.0.0.2:7946"},
		"30 of 100 packets lost":        {3, all, 0.3, ""},
	} {
		for _, preset := range []Preset{Fast, LAN} {
			t.Run(fmt.Sprintf("%s, %s", name, preset), func(t *testing.T) {
				t.Parallel()
				bubble(t, func(t *testing.T, e *virtualNet) {
					var j journal
					nodes := e.cluster(tt.size, preset, nil)
					nodes[0].tellTo(&j)
					settled := time.Now()
					e.rules(tt.udp, all)
					e.lose(tt.loss)
					time.Sleep(10 * time.Minute)
					unbroken(t, nodes, settled)
					lines := j.lines("UDP is blocked")
					if tt.warn == "" {
						return
					}
					if lines < 1 || lines > 4 || !strings.Contains(j.String(), "between 10.0.0.1:7946 and "+tt.warn) {
						t.Errorf("want 1 to 4 warnings of %s, got %d: %s", tt.warn, lines, j.warnings())
					}
					if nodes[0].Health().Warnings[UDPBlocked] == 0 {
						t.Error("it is not counted")
					}
				})
			})
		}
	}
}

func TestTCPThatIsBlockedIsToldByWhoCannotConnect(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T, e *virtualNet) {
		var j journal
		all := func(string, string) bool { return true }
		nodes := e.cluster(2, Fast, nil)
		e.rules(all, func(from, to string) bool { return from+to != "10.0.0.110.0.0.3" && to+from != "10.0.0.110.0.0.3" })
		late := e.start("10.0.0.3", Config{Name: "nc", Seeds: []string{"10.0.0.2"}, Log: j.logger(), Meta: Meta{Session: "s-nc"}})
		within(t, time.Minute, "all see all", func() bool { return allSee(append(nodes, late), 3) })
		settled := time.Now()
		time.Sleep(5 * time.Minute)
		unbroken(t, append(nodes, late), settled)
		if n := j.lines("TCP is blocked from 10.0.0.3:7946 to na at 10.0.0.1:7946"); n < 1 || n > 4 {
			t.Errorf("%d warnings: %s", n, j.warnings())
		}
	})
}

// C146
func TestAnotherClusterIsReportedOnce(t *testing.T) {
	testkit.Gate(t)
	t.Parallel()
	for name, tt := range map[string]struct {
		a, b    Config
		trouble Trouble
		says    string
	}{
		"another prefix": {Config{Label: "cluster-a"}, Config{Label: "cluster-b"}, ForeignCluster, "Config.Prefix"},
		"another prefix and key": {Config{Label: "cluster-a", Keys: [][]byte{NewKey()}}, Config{Label: "cluster-b", Keys: [][]byte{NewKey()}},
			ForeignCluster, "Config.Prefix"},
		"the same prefix, another key":     {Config{Keys: [][]byte{NewKey()}}, Config{Keys: [][]byte{NewKey()}}, WrongKey, "Config.GossipKeys"},
		"the same prefix, one without key": {Config{Keys: [][]byte{NewKey()}}, Config{}, WrongKey, "Config.GossipKeys"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			bubble(t, func(t *testing.T, e *virtualNet) {
				var heard [2]journal
				var nodes [2][]*peer
				for i, cfg := range []Config{tt.a, tt.b} {
					for k := range 2 {
						cfg.Name, cfg.Log = fmt.Sprintf("%c%d", 'a'+i, k), heard[i].logger()
						cfg.Seeds = []string{"10.0.0.10", "10.0.0.20"} // crossed: of both
						nodes[i] = append(nodes[i], e.start(fmt.Sprintf("10.0.0.%d%d", i+1, k), cfg))
					}
				}
				time.Sleep(10 * time.Minute)
				for i, own := range nodes {
					if !allSee(own, 2) {
						t.Errorf("cluster %d: %v", i, own[0].Members())
					}
					// 10 minutes hold four warnings of one cause, from each of two nodes.
					if n := heard[i].lines(`"level":"warn"`) + heard[i].lines(`"level":"error"`); n < 1 || n > 8 || heard[i].lines(tt.says) == 0 {
						t.Errorf("cluster %d warned %d times: %s", i, n, heard[i].warnings())
					}
					if w := own[0].Health().Warnings; w[tt.trouble] == 0 || len(w) != 1 {
						t.Errorf("cluster %d counts %v", i, w)
					}
				}
			})
		})
	}
}

// C147
func TestANodeWithoutNetworkReportsThatItIsIsolated(t *testing.T) {
	t.Parallel()
	for _, preset := range []Preset{Fast, LAN, WAN} {
		t.Run(string(preset), func(t *testing.T) {
			t.Parallel()
			bubble(t, func(t *testing.T, e *virtualNet) {
				var j journal
				nodes := e.cluster(3, preset, nil)
				first := nodes[0]
				first.tellTo(&j)
				e.cut("10.0.0.1")
				t.Logf("known after %v", within(t, 4*time.Minute, "it knows", func() bool { return first.Health().Isolated }))
				if n := j.lines("isolated: none of the known members answers"); n != 1 || !strings.Contains(j.String(), "10.0.0.2:7946, 10.0.0.3:7946") {
					t.Errorf("%d warnings: %s", n, j.warnings())
				}
				for _, p := range nodes[1:] {
					if p.Health().Isolated {
						t.Errorf("%s is with another one", p.cfg.Name)
					}
				}
				e.heal()
				within(t, time.Minute, "it is back", func() bool { return allSee(nodes, 3) && !first.Health().Isolated })
			})
		})
	}
}

func TestAnAddressThatTwoNodesTellIsReported(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T, e *virtualNet) {
		var j journal
		peers := func(context.Context) ([]string, error) { return []string{"172.17.0.1:7946"}, nil } // as every docker0 has it
		a := e.start("172.17.0.1", Config{Name: "a", Peers: peers, Log: j.logger()})
		time.Sleep(2 * time.Minute)
		if n := j.lines("two live nodes advertise the same address (172.17.0.1:7946)"); n < 1 || n > 2 || a.Health().Isolated {
			t.Errorf("%d warnings, %+v: %s", n, a.Health(), j.warnings())
		}
	})
}

func TestAKnownMemberThatIsNotReachedIsNamed(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T, e *virtualNet) {
		var j journal
		peers := func(context.Context) ([]string, error) { return []string{"10.0.0.2:7946", "10.9.9.9:7946"}, nil }
		e.start("10.0.0.2", Config{Name: "b"})
		a := e.start("10.0.0.1", Config{Name: "a", Peers: peers, Log: j.logger()})
		time.Sleep(2 * time.Minute)
		if n := j.lines("known members are not reached from 10.0.0.1:7946: 10.9.9.9:7946."); n < 1 || n > 2 {
			t.Errorf("%d warnings: %s", n, j.warnings())
		}
		if h := a.Health(); h.Isolated || h.Members != 2 || h.Lost != 0 {
			t.Errorf("%+v", h)
		}
	})
}

func TestEachCauseWarnsAtOnceAndThenSeldom(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T, _ *virtualNet) {
		var j journal
		tr := newWarnings(j.logger())
		tr.self = "10.0.0.1:7946"
		for i := range 24 * 60 * 60 {
			tr.report(UDPBlocked, fmt.Sprintf("n%d", i%20))
			time.Sleep(time.Second)
		}
		if n := j.lines("UDP is blocked"); n < 24 || n > 34 {
			t.Errorf("%d lines in a day", n)
		}
		if !strings.Contains(j.String(), "and more; only TCP") {
			t.Error("a warning names them all")
		}
		before := j.lines("UDP")
		time.Sleep(2 * lastGap) // over
		tr.report(UDPBlocked, "n1")
		if j.lines("UDP") != before+1 {
			t.Error("a problem that comes back is not logged at once")
		}
		for range 2 {
			tr.refuted("n1")
		}
		if j.lines("again and again") != 0 {
			t.Error("two doubts are chance")
		}
		tr.refuted("n2")
		if j.lines("again and again") != 1 {
			t.Error("three suspicions within a minute are not logged")
		}
		tr.silent.Store(true)
		tr.report(NameClash, "x")
		if j.lines("one name") != 0 {
			t.Error("logged after the end")
		}
	})
}
