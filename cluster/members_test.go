package cluster

import (
	"bytes"
	"context"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/memberlist"
	"pgregory.net/rapid"
)

func TestStatesOfAMember(t *testing.T) {
	t.Parallel()
	now := time.Now()
	member := func(s State) Member {
		return Member{Name: "n-1", Node: "n", Meta: Meta{Session: "s"}, State: s, Since: now}
	}
	put := func(s State) func(*memberTable) { return func(r *memberTable) { r.put(member(s)) } }
	leave := func(r *memberTable) { r.leave("n-1", now) }
	for name, tt := range map[string]struct {
		steps []func(*memberTable)
		want  State
		dead  bool
	}{
		"an unknown member":               {nil, "", false},
		"joined":                          {[]func(*memberTable){put(Alive)}, Alive, false},
		"given up":                        {[]func(*memberTable){put(Alive), put(Dead)}, Dead, true},
		"given up and back":               {[]func(*memberTable){put(Alive), put(Dead), put(Alive)}, Alive, false},
		"left":                            {[]func(*memberTable){put(Alive), leave}, Left, false},
		"left, as memberlist then says":   {[]func(*memberTable){put(Alive), leave, put(Dead)}, Left, false},
		"left, and the notice came later": {[]func(*memberTable){put(Alive), put(Dead), leave}, Left, false},
		"left, and an older message arrives late": {[]func(*memberTable){put(Alive), leave, put(Alive)}, Left, false},
		"a stranger leaves":                       {[]func(*memberTable){leave}, "", false},
		"after the end nothing changes":           {[]func(*memberTable){put(Alive), func(r *memberTable) { r.closed.Store(true) }, put(Dead), leave}, Alive, false},
	} {
		t.Run(name, func(t *testing.T) {
			r := newMemberTable()
			for _, step := range tt.steps {
				step(r)
			}
			if m, _ := r.get("n-1"); m.State != tt.want || r.dead("s") != tt.dead {
				t.Errorf("got %q, dead %v", m.State, r.dead("s"))
			}
		})
	}
}

func TestASessionIsNotDeadWhileAMemberHasIt(t *testing.T) {
	t.Parallel()
	r := newMemberTable()
	r.put(Member{Name: "a-1", State: Dead, Meta: Meta{Session: "s"}})
	r.put(Member{Name: "a-2", State: Alive, Meta: Meta{Session: "s"}})
	r.put(Member{Name: "b-1", State: Dead})
	if r.dead("s") || r.dead("") || r.dead("t") {
		t.Error("called dead")
	}
}

func TestTheRosterForgets(t *testing.T) {
	t.Parallel()
	r, now := newMemberTable(), time.Now()
	r.put(Member{Name: "old-alive", State: Alive, Since: now.Add(-100 * time.Hour)})
	r.put(Member{Name: "old-left", State: Left, Since: now.Add(-keepLeft - 1)})
	r.put(Member{Name: "new-left", State: Left, Since: now.Add(-time.Minute)})
	r.put(Member{Name: "old-dead", State: Dead, Since: now.Add(-keepDead - 1)})
	r.prune(now)
	if names := names(r); !slices.Equal(names, []string{"new-left", "old-alive"}) {
		t.Errorf("kept %v", names)
	}
	for i := range maxGone {
		r.put(Member{Name: strconv.Itoa(i), State: Dead, Since: now.Add(time.Duration(i) * time.Microsecond)})
	}
	r.prune(now.Add(time.Second))
	if _, ok := r.get("new-left"); ok || len(r.list()) != maxGone+1 {
		t.Errorf("%d kept, the oldest must go", len(r.list()))
	}
}

func TestClashes(t *testing.T) {
	t.Parallel()
	now := time.Now()
	member := func(session string, age time.Duration) Member {
		return Member{Node: "n", State: Alive, Since: now.Add(-age), Meta: Meta{Session: session}}
	}
	self := member("", time.Hour)
	self.Self = true
	dead := member("lives", time.Hour)
	dead.State = Dead
	for name, tt := range map[string]struct {
		members []Member
		want    []string
	}{
		"two that both send heartbeats clash":             {[]Member{member("lives", time.Hour), member("lives too", time.Minute)}, []string{"n"}},
		"a killed one that gossip still sees is no clash": {[]Member{member("killed", time.Hour), member("lives", time.Minute)}, nil},
		"twenty killed ones are none either":              {append(slices.Repeat([]Member{member("killed", time.Hour)}, 20), member("lives", time.Minute)), nil},
		"this node needs no heartbeat to count":           {[]Member{self, member("lives", time.Minute)}, []string{"n"}},
		"a new one may be a restart":                      {[]Member{member("lives", time.Hour), member("lives too", time.Second)}, nil},
		"a dead one does not count":                       {[]Member{dead, member("lives too", time.Minute)}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			beats := func(session string) bool { return strings.HasPrefix(session, "lives") }
			if got := duplicates(tt.members, now, clashAfter, beats, func(m Member) string { return m.Node }); !slices.Equal(got, tt.want) {
				t.Errorf("got %v, want %v", got, tt.want)
			}
		})
	}
}

func names(r *memberTable) []string {
	var out []string
	for _, m := range r.list() {
		out = append(out, m.Name)
	}
	return out
}

func TestNodeOf(t *testing.T) {
	t.Parallel()
	for name, want := range map[string]string{"n1-abc": "n1", "my-host-abc": "my-host", "plain": "plain", "-x": "-x", "": ""} {
		if got := nodeOf(name); got != want {
			t.Errorf("%q: %q, want %q", name, got, want)
		}
	}
}

func TestWhatDoesNotFitIsLeftOutInOrder(t *testing.T) {
	t.Parallel()
	long := strings.Repeat("x", 200)
	for name, tt := range map[string]struct {
		node  string
		in    Meta
		want  Meta
		node2 string
	}{
		"all of it fits":                 {"n", Meta{"s", "v1", "h:1", true, false, "1,true,0,2"}, Meta{"s", "v1", "h:1", true, false, "1,true,0,2"}, "n"},
		"the version goes first":         {"n", Meta{long, long, long, false, true, ""}, Meta{long, "", long, false, true, ""}, "n"},
		"then the HTTP address":          {long, Meta{long, long, long, true, true, ""}, Meta{long, "", "", true, true, ""}, long},
		"a short version still finds it": {long, Meta{long, "v1", long, true, true, ""}, Meta{long, "v1", "", true, true, ""}, long},
		"then the node name":             {strings.Repeat("n", 255), Meta{strings.Repeat("s", 255), "", "", true, true, ""}, Meta{strings.Repeat("s", 255), "", "", true, true, ""}, ""},
		"no field is over 255 bytes":     {"n", Meta{"s", strings.Repeat("v", 256), "", false, false, ""}, Meta{Session: "s"}, "n"},
		"nor has it strange characters":  {"n", Meta{"s\x00", "v 1", "é", false, false, ""}, Meta{}, "n"},
	} {
		t.Run(name, func(t *testing.T) {
			b := encodeMeta(tt.node, tt.in, memberlist.MetaMaxSize)
			node, m, err := decodeMeta(b)
			if err != nil || node != tt.node2 || m != tt.want || len(b) >= memberlist.MetaMaxSize {
				t.Errorf("%d bytes, %q, %+v, %v", len(b), node, m, err)
			}
		})
	}
}

func TestMetadataSurvivesTheWire(t *testing.T) {
	t.Parallel()
	text := rapid.StringMatching(`[!-~]{0,100}`)
	rapid.Check(t, func(t *rapid.T) {
		node := text.Draw(t, "node")
		in := Meta{text.Draw(t, "session"), text.Draw(t, "version"), text.Draw(t, "http"), rapid.Bool().Draw(t, "draining"), rapid.Bool().Draw(t, "redis"), text.Draw(t, "outage")}
		b := encodeMeta(node, in, memberlist.MetaMaxSize)
		gotNode, got, err := decodeMeta(b)
		if err != nil || gotNode != node || got != in {
			t.Fatalf("%q %+v became %q %+v (%v)", node, in, gotNode, got, err)
		}
		later := append(b, 77, 3, 'n', 'e', 'w') // a field of a later version
		if _, same, err := decodeMeta(later); err != nil || same != in {
			t.Fatalf("an unknown field: %+v, %v", same, err)
		}
		limit := rapid.IntRange(-1, 600).Draw(t, "limit")
		if n := len(encodeMeta(node, in, limit)); n > max(limit, 0) || n >= memberlist.MetaMaxSize {
			t.Fatalf("%d bytes at limit %d", n, limit)
		}
	})
}

func FuzzDecodeMeta(f *testing.F) {
	f.Add([]byte{})
	f.Add([]byte{metaVersion})
	f.Add([]byte{metaVersion, 0, tagSession, 200, 'x'})
	f.Add([]byte{metaVersion, 0, tagSession})
	f.Add([]byte(`{"session":"json"}`))
	f.Add(encodeMeta("n1", Meta{"s", "v", "h:1", true, true, ""}, 512))
	f.Fuzz(func(t *testing.T, b []byte) {
		node, m, err := decodeMeta(b)
		if err != nil {
			if node != "" || m != (Meta{}) {
				t.Fatalf("half of it was taken: %q %+v", node, m)
			}
			return
		}
		again := encodeMeta(node, m, 512)
		if len(again) >= memberlist.MetaMaxSize {
			t.Fatalf("%d bytes", len(again))
		}
		if _, _, err := decodeMeta(again); err != nil {
			t.Fatalf("the decoded metadata cannot be encoded: %v", err)
		}
	})
}

func FuzzDecodeMessage(f *testing.F) {
	f.Add([]byte{})
	f.Add([]byte{kindLeave, 0, 9, 'x'})
	f.Add([]byte{kindDirect, 0xff, 0xff})
	f.Add(encodeMessage(kindDirect, "n1-abc", []byte("hello")))
	f.Fuzz(func(t *testing.T, b []byte) {
		kind, from, msg, err := decodeMessage(b)
		if err == nil && !bytes.Equal(encodeMessage(kind, from, msg), b) {
			t.Fatalf("%q became %c %q %q", b, kind, from, msg)
		}
	})
}

// Debian's /etc/hosts gives the name of the machine the address 127.0.1.1.
func TestASeedThatIsThisMachineIsNoLoopbackAddress(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		own, seed string
		want      []string
	}{
		"a name of this machine":       {"10.0.0.11:7946", "vm1:7946", []string{"10.0.0.11:7946"}},
		"all are on one machine":       {"127.0.0.1:7946", "vm1:7946", []string{"127.0.1.1:7946", "10.0.0.11:7946"}},
		"an address is meant as it is": {"10.0.0.11:7946", "127.0.0.1:7947", []string{"127.0.0.1:7947"}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := &Cluster{lookup: func(context.Context, string, string) ([]netip.Addr, error) {
				return []netip.Addr{netip.MustParseAddr("127.0.1.1"), netip.MustParseAddr("10.0.0.11")}, nil
			}}
			c.self.Store(&identity{addr: tt.own})
			if got := c.resolve(t.Context(), tt.seed); !slices.Equal(got, tt.want) {
				t.Errorf("%s is %v, want %v", tt.seed, got, tt.want)
			}
		})
	}
}
