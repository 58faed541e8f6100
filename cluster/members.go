package cluster

import (
	"errors"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/memberlist"
)

// memberlist lists only live members, but operators also want to see which nodes have died or left, and a node must
// know where to look for lost members. So this package keeps its own table of members, which memberlist's callbacks
// fill.
//
// The second half of the file defines the metadata that each member publishes, such as its session, and encodes it
// into the 512 bytes that memberlist allows.

const (
	keepLeft = 10 * time.Minute // how long a member that has left stays in the table
	keepDead = 6 * time.Hour    // lost members are looked for during this time
	maxGone  = 1000             // dead and left members that are remembered
)

// memberTable is this node's view of all members. It is filled by the callbacks of memberlist. No code calls
// memberlist while it holds the table's lock. The indexes make frequent lookups cost the same in a cluster of any
// size.
type memberTable struct {
	mu        sync.Mutex
	byName    map[string]*Member
	bySession map[string][]*Member // without members that have no session
	byAddr    map[string][]*Member // only live members and this one
	ordered   []*Member            // by name; a Member is replaced, never changed, so it can be copied without the lock
	others    int                  // the number of live members other than this node
	ours      int                  // 1 while this node itself is alive, otherwise 0
	lost      int                  // the number of dead members
	closed    atomic.Bool          // this node has left, so later callbacks are ignored
	changed   chan struct{}        // one slot
	alone     chan struct{}        // one slot: the last other member has died
}

func newMemberTable() *memberTable {
	return &memberTable{byName: map[string]*Member{}, bySession: map[string][]*Member{}, byAddr: map[string][]*Member{},
		changed: make(chan struct{}, 1), alone: make(chan struct{}, 1)}
}

// put records the state of a member. The state left is final.
func (r *memberTable) put(m Member) {
	r.mu.Lock()
	defer r.mu.Unlock()
	old := r.byName[m.Name]
	if r.closed.Load() || old != nil && old.State == Left {
		return
	}
	if old != nil && old.State == m.State {
		m.Since = old.Since
	}
	if old != nil && m.State != Alive {
		m.Meta, m.Node = old.Meta, old.Node
	}
	r.replace(old, &m)
	if old != nil && old.State == Alive && m.State == Dead && r.others == 0 {
		notify(r.alone)
	}
	notify(r.changed)
}

// leave records that a member has said goodbye.
func (r *memberTable) leave(name string, now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	old := r.byName[name]
	if r.closed.Load() || old == nil || old.State == Left {
		return
	}
	m := *old
	m.State, m.Since = Left, now
	r.replace(old, &m)
	notify(r.changed)
}

// replace replaces old by m. Either may be nil. The caller holds the lock.
func (r *memberTable) replace(old, m *Member) {
	if old != nil {
		r.count(old, -1)
		drop(r.bySession, old.Meta.Session, old)
		drop(r.byAddr, old.Addr, old)
	}
	if m == nil {
		delete(r.byName, old.Name)
		i, _ := r.find(old.Name)
		r.ordered = slices.Delete(r.ordered, i, i+1)
		return
	}
	r.byName[m.Name] = m
	if i, known := r.find(m.Name); known {
		r.ordered[i] = m
	} else {
		r.ordered = slices.Insert(r.ordered, i, m)
	}
	r.count(m, 1)
	if m.Meta.Session != "" {
		r.bySession[m.Meta.Session] = append(r.bySession[m.Meta.Session], m)
	}
	if m.State == Alive || m.Self {
		r.byAddr[m.Addr] = append(r.byAddr[m.Addr], m)
	}
}

func (r *memberTable) count(m *Member, n int) {
	switch {
	case m.State == Alive && m.Self:
		r.ours += n
	case m.State == Alive:
		r.others += n
	case m.State == Dead:
		r.lost += n
	}
}

func (r *memberTable) find(name string) (int, bool) {
	return slices.BinarySearchFunc(r.ordered, name, func(m *Member, name string) int { return strings.Compare(m.Name, name) })
}

// drop removes m from the list of a key.
func drop(index map[string][]*Member, key string, m *Member) {
	index[key] = slices.DeleteFunc(index[key], func(other *Member) bool { return other == m })
	if len(index[key]) == 0 {
		delete(index, key)
	}
}

// nameAt returns the gossip name of the live member at an address.
func (r *memberTable) nameAt(addr string) string {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, m := range r.byAddr[addr] {
		if m.State == Alive {
			return m.Name
		}
	}
	return ""
}

// hasAddr reports whether a live member, or this one, has the address.
func (r *memberTable) hasAddr(addr string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.byAddr[addr]) > 0
}

// list returns copies, sorted by name.
func (r *memberTable) list() []Member {
	r.mu.Lock()
	all := slices.Clone(r.ordered)
	r.mu.Unlock()
	out := make([]Member, len(all))
	for i, m := range all {
		out[i] = *m
	}
	return out
}

func (r *memberTable) get(name string) (Member, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if m := r.byName[name]; m != nil {
		return *m, true
	}
	return Member{}, false
}

// dead reports whether at least one member has this session, and all such members are dead.
func (r *memberTable) dead(session string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	all := r.bySession[session]
	return len(all) > 0 && !slices.ContainsFunc(all, func(m *Member) bool { return m.State != Dead })
}

// counts returns the number of other live members, of all live members, and of
// dead ones.
func (r *memberTable) counts() (others, alive, dead int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.others, r.others + r.ours, r.lost
}

// prune forgets members that died or left long ago, the old addresses of nodes
// that have moved, and the oldest members above the limit.
func (r *memberTable) prune(now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	var gone []*Member
	for _, m := range r.byName {
		switch age := now.Sub(m.Since); {
		case m.State == Alive || m.Self:
		case m.State == Left && age > keepLeft, m.State == Dead && age > keepDead, r.hasMoved(m):
			r.replace(m, nil)
		default:
			gone = append(gone, m)
		}
	}
	if len(gone) <= maxGone {
		return
	}
	slices.SortFunc(gone, func(a, b *Member) int { return a.Since.Compare(b.Since) })
	for _, m := range gone[:len(gone)-maxGone] {
		r.replace(m, nil)
	}
}

// State is the last known state of a member.
type State string

// The states. A suspected member counts as alive. Left is final.
const (
	Alive State = "alive"
	Dead  State = "dead"
	Left  State = "left"
)

// Member describes one node as this node knows it.
type Member struct {
	Name  string // gossip name: the node name with a random suffix, new at each start
	Node  string // node name
	Addr  string // gossip address "IP:port", for TCP and UDP
	Meta  Meta   // zero if it could not be read
	State State
	Since time.Time // start of that state, by the clock of this node
	Self  bool
}

// duplicates returns the values of key, such as a name or an address, that several live members have shared for at
// least the duration in "together". A member counts only while its session sends heartbeats, because gossip may
// take long to notice that a killed node is gone, and the restarted node has the same name and address.
func duplicates(members []Member, now time.Time, together time.Duration, beats func(session string) bool, key func(Member) string) []string {
	seen, found := map[string]bool{}, []string{}
	for _, m := range members {
		if m.State != Alive || now.Sub(m.Since) < together || !m.Self && !beats(m.Meta.Session) {
			continue
		}
		k := key(m)
		if seen[k] && !slices.Contains(found, k) {
			found = append(found, k)
		}
		seen[k] = true
	}
	return found
}

// Meta is information that each member publishes about itself. It should change
// rarely.
type Meta struct {
	Session  string // at most 100 printable ASCII characters; "" if there is none
	Version  string // version of the program
	HTTP     string // address of its HTTP server, or ""
	Draining bool   // it takes no new jobs
	RedisOK  bool   // Redis answers it
	Outage   string // what it knows about the latest outage of Redis, or ""
}

const (
	maxMeta     = memberlist.MetaMaxSize - 1 // memberlist panics above its own limit
	metaVersion = 1

	flagDraining = 1 << 0
	flagRedisOK  = 1 << 1

	tagSession = 1
	tagNode    = 2
	tagHTTP    = 3
	tagVersion = 4
	tagOutage  = 5
)

var errMeta = errors.New("invalid metadata")

// encodeMeta writes a version byte, the flags, and tag, length and bytes of
// each field. It leaves out fields that do not fit into limit bytes or are
// invalid.
func encodeMeta(node string, m Meta, limit int) []byte {
	limit = min(limit, maxMeta)
	if limit < 2 {
		return nil
	}
	var flags byte
	if m.Draining {
		flags |= flagDraining
	}
	if m.RedisOK {
		flags |= flagRedisOK
	}
	b := []byte{metaVersion, flags}
	for _, f := range []struct {
		tag  byte
		text string
	}{{tagSession, m.Session}, {tagNode, node}, {tagHTTP, m.HTTP}, {tagVersion, m.Version}, {tagOutage, m.Outage}} {
		if f.text == "" || len(f.text) > 255 || !printable(f.text) || len(b)+2+len(f.text) > limit {
			continue
		}
		b = append(append(b, f.tag, byte(len(f.text))), f.text...)
	}
	return b
}

// decodeMeta parses the result of encodeMeta. It skips unknown tags, because later versions may add some. Anything
// else that is unexpected is an error, because the bytes come from the network.
func decodeMeta(b []byte) (node string, m Meta, err error) {
	if len(b) < 2 || b[0] != metaVersion {
		return "", Meta{}, errMeta
	}
	m.Draining, m.RedisOK = b[1]&flagDraining != 0, b[1]&flagRedisOK != 0
	for b = b[2:]; len(b) > 0; {
		if len(b) < 2 || len(b) < 2+int(b[1]) {
			return "", Meta{}, errMeta
		}
		tag, text := b[0], string(b[2:2+int(b[1])])
		b = b[2+len(text):]
		if !printable(text) {
			return "", Meta{}, errMeta
		}
		switch tag {
		case tagSession:
			m.Session = text
		case tagNode:
			node = text
		case tagHTTP:
			m.HTTP = text
		case tagVersion:
			m.Version = text
		case tagOutage:
			m.Outage = text
		}
	}
	return node, m, nil
}
