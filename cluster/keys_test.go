package cluster

import (
	"bytes"
	"encoding/base64"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/testkit"
)

func TestKeysThatPeopleKeep(t *testing.T) {
	t.Parallel()
	raw := NewKey()
	for name, tt := range map[string]struct {
		text string
		want []byte // nil: refused; empty: derived
	}{
		"32 bytes in base64 are the key":            {base64.StdEncoding.EncodeToString(raw), raw},
		"16 bytes in base64 are a passphrase":       {base64.StdEncoding.EncodeToString(raw[:16]), []byte{}},
		"a passphrase":                              {"correct-horse-battery", []byte{}},
		"16 characters are enough":                  {"0123456789abcdef", []byte{}},
		"15 are not":                                {"0123456789abcde", nil},
		"nothing":                                   {"", nil},
		"a space, which a file or a shell may lose": {"correct horse battery staple", nil},
		"1025 characters":                           {strings.Repeat("x", 1025), nil},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			got, err := ParseKey(tt.text)
			if (err != nil) != (tt.want == nil) {
				t.Fatalf("got %v", err)
			}
			if err != nil {
				if tt.text != "" && strings.Contains(err.Error(), tt.text) {
					t.Error("the error repeats the key")
				}
				return
			}
			again, _ := ParseKey(tt.text)
			if len(got) != 32 || !bytes.Equal(got, again) || len(tt.want) > 0 && !bytes.Equal(got, tt.want) || bytes.Contains(got, []byte(tt.text)) {
				t.Errorf("got %x", got)
			}
			if len(Fingerprint(got)) != 8 {
				t.Error("fingerprint")
			}
		})
	}
}

// memberlist reads its slice of keys while SetKeys changes it. The keys that it reads must
// not move.
func TestKeysChangeUnderTheirReaders(t *testing.T) {
	t.Parallel()
	a, b, c, d := NewKey(), NewKey(), NewKey(), NewKey()
	known := map[string]bool{string(a): true, string(b): true, string(c): true, string(d): true}
	r, err := newRing([][]byte{a})
	if err != nil {
		t.Fatal(err)
	}
	stop := make(chan struct{})
	var readers sync.WaitGroup
	for range 2 {
		readers.Go(func() {
			for {
				select {
				case <-stop:
					return
				default:
				}
				for _, key := range r.keys.GetKeys() {
					if !known[string(key)] {
						t.Error("a key that was never set")
					}
				}
			}
		})
	}
	for range 200 {
		for _, want := range [][][]byte{{a, b}, {b, a}, {b}, {c, b, a, d}, {d, a}, {a, a, c}, {a}} {
			if err := r.set(want); err != nil {
				t.Fatal(err)
			}
			if got := r.keys.GetKeys(); len(got) != distinct(want) || !bytes.Equal(got[0], want[0]) {
				t.Fatalf("%d keys, want %d, the first one first", len(got), distinct(want))
			}
		}
	}
	close(stop)
	readers.Wait()
}

func TestAKeyIsReplacedAndStillAccepted(t *testing.T) {
	t.Parallel()
	own, old, key := NewKey(), NewKey(), NewKey()
	r, err := newRing([][]byte{own, old})
	if err != nil {
		t.Fatal(err)
	}
	c := &Cluster{ring: r}
	for _, step := range [][]byte{old, NewKey()} { // the second is none of its keys
		if err := c.ReplaceKey(step, key); err != nil {
			t.Fatal(err)
		}
		if got := r.keys.GetKeys(); len(got) != 3 || !startsWith(got, [][]byte{own, key, old}) {
			t.Errorf("%d keys, want our own, the new one and the one that it replaced", len(got))
		}
	}
}

func TestKeysThatCannotBeSet(t *testing.T) {
	t.Parallel()
	closed, err := New(Config{Name: "n", Keys: [][]byte{NewKey()}})
	if err != nil {
		t.Fatal(err)
	}
	open, err := New(Config{Name: "n"})
	if err != nil {
		t.Fatal(err)
	}
	for name, err := range map[string]error{
		"encryption is not turned off":    closed.SetKeys(nil),
		"encryption is not turned on":     open.SetKeys([][]byte{NewKey()}),
		"a key of no length is no key":    closed.SetKeys([][]byte{NewKey(), {}}),
		"a key of wrong length is no key": closed.SetKeys([][]byte{NewKey(), make([]byte, 20)}),
	} {
		if err == nil {
			t.Error(name)
		}
	}
}

// Three members change their key one after the other in three steps. No member is missing
// at any moment.
func TestAClusterChangesItsKeyWithoutAGap(t *testing.T) {
	testkit.Gate(t)
	t.Parallel()
	bubble(t, func(t *testing.T, e *virtualNet) {
		var j journal
		old, fresh := NewKey(), NewKey()
		var nodes []*peer
		for i, name := range []string{"a", "b", "c"} {
			nodes = append(nodes, e.start("10.0.0."+string(rune('1'+i)), Config{Name: name, Seeds: []string{"10.0.0.1"}, Keys: [][]byte{old}, Log: j.logger()}))
		}
		within(t, patience, "all see all", func() bool { return allSee(nodes, 3) })
		settled := time.Now()
		for _, step := range [][][]byte{{old, fresh}, {fresh, old}, {fresh}} {
			for _, p := range nodes {
				if err := p.SetKeys(step); err != nil {
					t.Fatal(err)
				}
				time.Sleep(time.Minute) // of the bubble
				unbroken(t, nodes, settled)
			}
		}
		late := e.start("10.0.0.9", Config{Name: "late", Seeds: []string{"10.0.0.1"}, Keys: [][]byte{fresh}})
		within(t, patience, "a new member with the new key alone joins", func() bool { return allSee(append(nodes, late), 4) })
		if said := j.warnings(); said != "" {
			t.Errorf("warnings: %s", said)
		}
	})
}

func TestTheAddressOfAnInterface(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		addrs string
		want  string
	}{
		"the first IPv4 one":           {"fe80::1/64 fd00::1/64 10.0.0.1/8 10.0.0.2/8", "10.0.0.1"},
		"else IPv6":                    {"fe80::1/64 fd00::1/64 fd00::2/64", "fd00::1"},
		"link-local ones are none":     {"fe80::1/64 169.254.0.1/16", "invalid IP"},
		"a public one is as good":      {"203.0.113.5/24", "203.0.113.5"},
		"an interface without any":     {"", "invalid IP"},
		"loopback, which it is for lo": {"127.0.0.1/8 ::1/128", "127.0.0.1"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var addrs []net.Addr
			for _, a := range strings.Fields(tt.addrs) {
				ip, n, err := net.ParseCIDR(a)
				if err != nil {
					t.Fatal(err)
				}
				addrs = append(addrs, &net.IPNet{IP: ip, Mask: n.Mask})
			}
			if got := usable(addrs).String(); got != tt.want {
				t.Errorf("got %s, want %s", got, tt.want)
			}
		})
	}
	if _, err := InterfaceAddr("no-such-device"); err == nil || !strings.Contains(err.Error(), "no-such-device") {
		t.Errorf("got %v", err)
	}
	if list := Interfaces(); list == "" {
		t.Error("no word about interfaces")
	}
}
