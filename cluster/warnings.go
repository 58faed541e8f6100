package cluster

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"
)

// When gossip is broken, for example by a firewall, jobs keep running, so nobody would notice until a crash takes
// longer to recover from. So each such problem is logged as a warning that names the remedy, and is counted for the
// metrics. A problem usually lasts, and is seen again every few seconds. To keep the log readable, its warning is
// repeated only after 1, 2, 4 ... 60 minutes.

// Trouble is the kind of a warning. No job is lost in any of these states, since gossip alone declares no node
// dead, but the jobs of a dead node may return only after the whole lease.
type Trouble string

// The kinds of warnings.
const (
	Isolated       Trouble = "isolated"  // other nodes are known, but none answers
	Unreached      Trouble = "unreached" // some known nodes do not answer
	UDPBlocked     Trouble = "udp"       // a member answers, but not by UDP
	TCPBlocked     Trouble = "tcp"       // a member is alive, but does not accept connections
	Suspected      Trouble = "suspected" // others suspect this node again and again
	ForeignCluster Trouble = "foreign"   // another cluster or program answers at an address of this cluster
	WrongKey       Trouble = "key"       // a node has another key
	NameClash      Trouble = "name"      // two live members have the same node name
	AddressClash   Trouble = "address"   // two live members have the same address
	Starved        Trouble = "starved"   // memberlist rates the health of this node badly

	addressLost Trouble = "lost" // the machine no longer has the address of this node, and the node cannot move
)

// advice contains the text of each warning. %[1]s is the address of this node, and %[2]s lists the other nodes that
// the warning is about.
var advice = map[Trouble]string{
	Isolated: "isolated: none of the known members answers (%[2]s); this node, at %[1]s, continues without gossip. " +
		"Check its network, that TCP and UDP are open for the gossip port, and the address that it advertises (--gossip, --gossip-advertise)",
	Unreached:  "known members are not reached from %[1]s: %[2]s. Open TCP and UDP for the gossip port between the machines, or remove outdated addresses from --join",
	UDPBlocked: "UDP is blocked, or very lossy, between %[1]s and %[2]s; only TCP or other members get through. Open UDP for the gossip port in both directions",
	TCPBlocked: "TCP is blocked from %[1]s to %[2]s, which is alive according to gossip: if it dies, this node cannot confirm that. Open TCP for the gossip port in both directions",
	Suspected: "others suspect again and again that this node is dead (%[2]s): their messages do not arrive at %[1]s, or it answers late. " +
		"Open TCP and UDP for the gossip port towards it, or give the machine more CPU",
	ForeignCluster: "%[2]s is not of this cluster and cannot join. Give all nodes of one cluster the same --prefix, and remove addresses of other clusters and programs from --join",
	WrongKey:       "the gossip of %[2]s cannot be read: its key is different. Give all nodes of one cluster the same --gossip-key (or none, and the same Redis), and clusters that share machines different --prefix",
	NameClash: "two live nodes have one name (%[2]s); no job gets lost, since each process has its own session, but people cannot tell them apart. Give each node its own --name. " +
		"If they belong to different environments, such as staging and production, give each its own --prefix instead, or they run each other's jobs",
	AddressClash: "two live nodes advertise the same address (%[2]s): only one of them can be reached. Set the address of each machine with --gossip or --gossip-advertise",
	Starved:      "gossip of this node is late or lost (its health score is %[2]s, 0 is best): it has too little CPU, or its network loses packets",
	addressLost: "this machine no longer has the address at which this node gossips (%[1]s), and the node cannot move: %[2]s. " +
		"It continues without gossip. Repair the network, or correct --gossip and --gossip-advertise and restart the node",
}

// Troubles returns all kinds of warnings, sorted.
func Troubles() []Trouble { return slices.Sorted(maps.Keys(advice)) }

const (
	firstGap  = time.Minute // between the first two warnings of one kind
	lastGap   = time.Hour
	forgetGap = 10 * time.Minute // a problem that was not seen for this long counts as new
	maxWho    = 10               // other nodes named in a warning
)

// warnings counts problems and logs them. Each kind is logged at once, and then after 1, 2, 4 ... 60 minutes. A
// line names the nodes that the problem has concerned since the previous line.
type warnings struct {
	log zerolog.Logger

	// reword adapts an advice to a node inside an application, which has fields of Config in place of flags. It is
	// set before the first report.
	reword     func(advice string) string
	silent     atomic.Bool  // the node is leaving, for a shutdown or a move
	suspicions atomic.Int64 // how often this node has suspected others

	// hasNoAddress is true while the machine lacks the address of this node. That explains all other troubles,
	// so their advice would mislead.
	hasNoAddress atomic.Bool

	mu     sync.Mutex
	self   string // address of this node, set before the first report
	causes map[Trouble]*cause
}

// cause is the state of one kind of warning.
type cause struct {
	seen    int64
	last    time.Time
	next    time.Time // earliest time of the next log line
	gap     time.Duration
	who     map[string]bool // the nodes concerned since the last log line
	more    int             // how many further nodes did not fit into "who"
	refuted []time.Time     // only for Suspected: when this node last refuted suspicions
}

func newWarnings(log zerolog.Logger) *warnings {
	t := &warnings{log: log, causes: map[Trouble]*cause{}, reword: func(advice string) string { return advice }}
	for kind := range advice {
		t.causes[kind] = &cause{who: map[string]bool{}}
	}
	return t
}

func (t *warnings) setSelf(addr string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.self = addr
}

// report counts a problem, and logs it if it is time to.
func (t *warnings) report(kind Trouble, who ...string) {
	isExplained := t.hasNoAddress.Load() && kind != addressLost
	if t.silent.Load() || isExplained {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	now, c := time.Now(), t.causes[kind]
	c.seen++
	if now.Sub(c.last) > forgetGap {
		c.gap, c.next = firstGap, time.Time{}
	}
	c.last = now
	for _, w := range who {
		if len(c.who) < maxWho || c.who[w] {
			c.who[w] = true
		} else {
			c.more++
		}
	}
	if now.Before(c.next) {
		return
	}
	whom := strings.Join(slices.Sorted(maps.Keys(c.who)), ", ")
	if c.more > 0 {
		whom += " and more"
	}
	t.log.Warn().Str("trouble", string(kind)).Int64("seen", c.seen).Msg(fmt.Sprintf(t.reword(advice[kind]), t.self, whom))
	c.next, c.gap = now.Add(c.gap), min(2*c.gap, lastGap)
	clear(c.who)
	c.more = 0
}

// This node warns if it must refute refutedTimes suspicions within refutedWithin.
const (
	refutedTimes  = 3
	refutedWithin = time.Minute
)

// refuted is called when this node has refuted another node's claim that it is dead. That can happen once by
// chance, so it warns only at the third time within a minute.
func (t *warnings) refuted(from string) {
	t.mu.Lock()
	c, now := t.causes[Suspected], time.Now()
	c.refuted = append(c.refuted, now)
	often := false
	if n := len(c.refuted); n >= refutedTimes {
		often = now.Sub(c.refuted[n-refutedTimes]) <= refutedWithin
		c.refuted = c.refuted[n-refutedTimes+1:]
	}
	t.mu.Unlock()
	if often {
		t.report(Suspected, from)
	}
}

// Health is the state of this node's gossip, for people and metrics. Nothing
// depends on it.
type Health struct {
	Score      int               // memberlist's health score: 0 is good; higher: too little CPU, or packets get lost; -1: gossip does not run
	Members    int               // live members, with this one
	Lost       int               // dead members
	Suspicions int64             // how often this node suspected another one
	Isolated   bool              // other nodes are known, but none answers
	Warnings   map[Trouble]int64 // how often each problem was seen, logged or not; the caller owns the map
}

// Health returns the current state. It does no I/O.
func (c *Cluster) Health() Health {
	h := Health{Score: c.score(), Suspicions: c.warnings.suspicions.Load(), Isolated: c.isolated.Load(), Warnings: map[Trouble]int64{}}
	_, h.Members, h.Lost = c.members.counts()
	c.warnings.mu.Lock()
	defer c.warnings.mu.Unlock()
	for kind, cause := range c.warnings.causes {
		if cause.seen > 0 {
			h.Warnings[kind] = cause.seen
		}
	}
	return h
}

func (c *Cluster) score() int {
	c.running.RLock()
	defer c.running.RUnlock()
	if c.list == nil {
		return -1
	}
	return c.list.GetHealthScore()
}
