package cluster

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"
)

func TestFaultsOfAConfig(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		cfg  Config
		want string // the fields at fault
	}{
		"a name is enough":                              {Config{Name: "n1"}, ""},
		"all faults come at once":                       {Config{Bind: "localhost", Advertise: "host:1", Seeds: []string{"a:b"}, Preset: "slow", Keys: [][]byte{[]byte("short")}, Label: "a b", Meta: Meta{Session: "\n"}}, "name label session preset key bind advertise seed"},
		"a host name to bind is no wildcard in silence": {Config{Name: "n", Bind: "myhost:7946"}, "bind"},
		"a bind without a host":                         {Config{Name: "n", Bind: ":7946"}, "bind"},
		"an IPv6 address with a port":                   {Config{Name: "n", Bind: "[::1]:0"}, ""},
		"an IPv6 address without":                       {Config{Name: "n", Bind: "::1"}, ""},
		"an address with a zone":                        {Config{Name: "n", Bind: "fe80::1%eth0"}, "bind"},
		"an address with a zone and a port":             {Config{Name: "n", Bind: "[fe80::1%eth0]:1"}, "bind"},
		"advertising everything is nothing":             {Config{Name: "n", Bind: "0.0.0.0", Advertise: "0.0.0.0:7946"}, "advertise"},
		"a name with a slash":                           {Config{Name: "a/b"}, "name"},
		"a name that is too long":                       {Config{Name: strings.Repeat("n", 256)}, "name"},
		"a name of greatest length":                     {Config{Name: strings.Repeat("n", 255)}, ""},
		"seeds with and without port":                   {Config{Name: "n", Seeds: []string{"localhost", "127.0.0.1:1", "[::1]:2", "::1", "a.b.c:65535"}}, ""},
		"seeds that are none":                           {Config{Name: "n", Seeds: []string{"", ":1", "h:0", "h:65536", "a/b:1", "[::1]", "1:2:3:x"}}, "seed seed seed seed seed seed seed"},
		"loopback with a seed elsewhere":                {Config{Name: "n", Seeds: []string{"10.0.0.2:7946"}}, "bind"},
		"loopback that advertises another address":      {Config{Name: "n", Advertise: "10.0.0.1", Seeds: []string{"10.0.0.2:7946"}}, ""},
		"a further key of wrong length":                 {Config{Name: "n", Keys: [][]byte{NewKey(), {1}}}, "key"},
		"a label that is too long":                      {Config{Name: "n", Label: strings.Repeat("l", 256)}, "label"},
	} {
		t.Run(name, func(t *testing.T) {
			_, err := New(tt.cfg)
			var fields []string
			var faults *ConfigError
			if errors.As(err, &faults) {
				for _, f := range faults.Faults {
					fields = append(fields, f.Field)
					if f.Rule == "" || !strings.Contains(err.Error(), f.String()) {
						t.Errorf("the message hides %+v: %v", f, err)
					}
				}
			} else if err != nil {
				t.Fatalf("not a ConfigError: %v", err)
			}
			if got := strings.Join(fields, " "); got != tt.want {
				t.Errorf("faults %q, want %q (%v)", got, tt.want, err)
			}
		})
	}
}

// It changes defaultPorts, so it does not run in parallel.
func TestNodesThatShareAHostTakeTheDefaultPortsInTurn(t *testing.T) {
	ip := netip.MustParseAddr("127.0.0.1")
	logger := newLogBridge(journalNone()).logger(t.Context())
	open := func(at endpoint) sockets {
		s, err := bind(at, logger)
		if err != nil {
			t.Fatal(err)
		}
		return s
	}
	first, second := open(endpoint{ip: ip, given: true}), open(endpoint{ip: ip, given: true}) // the system chooses
	defer closeTransport(first)
	defer func(ports []int) { defaultPorts = ports }(defaultPorts)
	defaultPorts = []int{first.GetAutoBindPort(), second.GetAutoBindPort()}
	closeTransport(second)

	named := endpoint{ip: ip, port: uint16(defaultPorts[0]), given: true}
	next := open(checked{bind: named}.listenAt())
	defer closeTransport(next)
	if got := next.GetAutoBindPort(); got != defaultPorts[1] {
		t.Errorf("with the first of %v taken, a node that names it listens on %d", defaultPorts, got)
	}
	beyond := open(endpoint{ip: ip})
	defer closeTransport(beyond)
	if behindNAT, err := bind(checked{bind: named, advertise: named}.listenAt(), logger); err == nil {
		closeTransport(behindNAT)
		t.Error("a node listens on another port than it advertises")
	}
}

func TestANamedPortThatIsTakenIsAnError(t *testing.T) {
	t.Parallel()
	ip := netip.MustParseAddr("127.0.0.1")
	logger := newLogBridge(journalNone()).logger(t.Context())

	free, err := bind(endpoint{ip: ip, given: true}, logger)
	if err != nil {
		t.Fatal(err)
	}
	defer closeTransport(free)
	taken := uint16(free.GetAutoBindPort())
	if again, err := bind(endpoint{ip: ip, port: taken, given: true}, logger); err == nil {
		closeTransport(again)
		t.Error("a port that was named and is taken was replaced in silence")
	} else if !strings.Contains(err.Error(), strconv.Itoa(int(taken))) {
		t.Errorf("the error does not name the port: %v", err)
	}

	c, err := New(Config{Name: "n", Bind: netip.AddrPortFrom(ip, taken).String()})
	if err != nil {
		t.Fatal(err)
	}
	if err := c.Run(t.Context()); err == nil {
		t.Error("Run did not fail")
	}
}

func TestLocalAddr(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct{ network, addr, want string }{
		"Redis on loopback":           {"tcp", "127.0.0.1:6379", "127.0.0.1"},
		"Redis behind a unix socket":  {"unix", "/run/redis.sock", "127.0.0.1"},
		"a Redis that cannot be":      {"tcp", "no port", ""},
		"Redis on another loopback":   {"tcp", "127.0.0.2:6379", "127.0.0.1"},
		"Redis on the wildcard":       {"tcp", "0.0.0.0:6379", "127.0.0.1"},
		"Redis on loopback, port off": {"tcp", "127.0.0.1", ""},
	} {
		t.Run(name, func(t *testing.T) {
			got, err := LocalAddr(t.Context(), tt.network, tt.addr)
			if ip := net.ParseIP(got); tt.want != "" && (ip == nil || !ip.IsLoopback()) || (err != nil) != (tt.want == "") {
				t.Errorf("got %q, %v", got, err)
			}
		})
	}
}

func TestAdvertised(t *testing.T) {
	t.Parallel()
	peers := func(context.Context) ([]string, error) { return []string{"127.0.0.1:7"}, nil }
	for name, tt := range map[string]struct {
		cfg  Config
		want string // "" is any address that is not the wildcard
	}{
		"the bound address":                          {Config{Bind: "127.0.0.1"}, "127.0.0.1:55"},
		"the configured address with the bound port": {Config{Bind: "0.0.0.0", Advertise: "10.0.0.1"}, "10.0.0.1:55"},
		"the configured address":                     {Config{Bind: "0.0.0.0", Advertise: "10.0.0.1:77"}, "10.0.0.1:77"},
		"the way to the first seed":                  {Config{Bind: "0.0.0.0", Seeds: []string{"127.0.0.1:1"}}, "127.0.0.1:55"},
		"the way to a peer":                          {Config{Bind: "::", Peers: peers}, "127.0.0.1:55"},
		"else some way, never the wildcard":          {Config{Bind: "::"}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			tt.cfg.Name = "n"
			cfg, err := tt.cfg.check()
			if err != nil {
				t.Fatal(err)
			}
			at, why := advertised(t.Context(), cfg, endpoint{ip: cfg.bind.ip, port: 55})
			if got := netip.AddrPortFrom(at.ip, at.port).String(); tt.want != "" && got != tt.want || at.ip.IsUnspecified() || why == "" {
				t.Errorf("got %s (%s), want %s", got, why, tt.want)
			}
		})
	}
}

func TestPause(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		others, alone int
		random        float64
		want          time.Duration
	}{
		"a member waits the whole time":          {5, 0, 0.5, 15 * time.Second},
		"a lonely node tries again soon":         {0, 1, 0.5, 250 * time.Millisecond},
		"and then less and less often":           {0, 3, 0.5, time.Second},
		"down to the usual rate":                 {0, 7, 0.5, 15 * time.Second},
		"at the usual rate for ever":             {0, 1 << 40, 0.5, 15 * time.Second},
		"the jitter takes 15 percent at most":    {5, 0, 0, 12750 * time.Millisecond},
		"and adds no more than 15 percent to it": {5, 0, 1, 17250 * time.Millisecond},
		"fifty wait as few do":                   {49, 0, 1, 17250 * time.Millisecond},
		"a thousand share the rounds of fifty":   {999, 0, 0.5, 300 * time.Second},
		"some of them do not wait longer":        {999, 0, 0, 15 * time.Second},
		"so that others may":                     {999, 0, 1, 585 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			if got := pause(15*time.Second, tt.others, tt.alone, tt.random); got != tt.want {
				t.Errorf("got %v, want %v", got, tt.want)
			}
		})
	}
}

// The limits are for the last member that notices a death, in the slowest of hundreds of
// runs: memberlist picks members at random.
func TestPresetsSeeADeathInTheirTime(t *testing.T) {
	t.Parallel()
	for preset, limit := range map[Preset]time.Duration{Fast: 7 * time.Second, LAN: 10 * time.Second, WAN: 80 * time.Second} {
		for _, size := range []int{3, 9} {
			t.Run(fmt.Sprintf("%s of %d", preset, size), func(t *testing.T) {
				t.Parallel()
				bubble(t, func(t *testing.T, e *virtualNet) {
					nodes := e.cluster(size, preset, nil)
					last := nodes[size-1]
					e.kill(last)
					took := within(t, limit, "all call the dead one dead", func() bool {
						for _, p := range nodes[:size-1] {
							if !p.Dead("s-" + last.cfg.Name) {
								return false
							}
						}
						return true
					})
					t.Logf("seen by all after %v", took)
					if !allSee(nodes[:size-1], size-1) {
						t.Error("others were taken for dead as well")
					}
				})
			})
		}
	}
}

// With 5 % of all packets lost all the time, no live member is marked dead.
func TestPresetsSuspectNobodyInVain(t *testing.T) {
	t.Parallel()
	long := 5 * time.Minute
	if os.Getenv("KELPIE_TEST_LONG") != "" {
		long = 2 * time.Hour
	}
	for _, preset := range []Preset{Fast, LAN, WAN} {
		t.Run(string(preset), func(t *testing.T) {
			t.Parallel()
			bubble(t, func(t *testing.T, e *virtualNet) {
				nodes := e.cluster(5, preset, nil)
				settled := time.Now()
				e.lose(0.05)
				time.Sleep(long) // of the bubble
				unbroken(t, nodes, settled)
			})
		})
	}
}

// unbroken checks that no member was marked dead since then.
func unbroken(t *testing.T, nodes []*peer, since time.Time) {
	t.Helper()
	if !allSee(nodes, len(nodes)) {
		t.Error("not all see all")
	}
	for _, p := range nodes {
		for _, m := range p.Members() {
			if m.State != Alive || m.Since.After(since) {
				t.Errorf("%s saw %s change: %s for %v", p.cfg.Name, m.Node, m.State, time.Since(m.Since))
			}
		}
	}
}
