// Package faulty simulates a bad network between nodes, so that tests can check that the nodes detect failures
// correctly while packets are lost. It drops, delays and duplicates gossip packets (the messages by which nodes
// watch each other) according to rules in a file. Use it for tests only.
//
// A test can change the rules while the nodes run, and a change takes effect within 20 ms. Replace the file by a
// rename, so that no node reads half of it:
//
//	{
//	  "seed": 7,
//	  "peers": {"127.0.66.1": "n1", "127.0.66.2:7946": "n2"},
//	  "links": [{"from": "n1", "to": "n2", "drop": 0.3, "duplicate": 0.1, "delay": 20000000, "jitter": 5000000}]
//	}
//
// Here 30 % of the packets from n1 to n2 are lost. The others arrive after 20 to 25 ms, and 10 % of those arrive
// twice.
//
// "peers" maps addresses (IP and port, or IP alone) to the names of nodes. Each entry of "links" applies to one
// direction. "drop" and "duplicate" are probabilities. A packet is delayed by "delay" plus a random part of
// "jitter", both in nanoseconds. The sender applies the rules, so all nodes must read the same file.
//
// A TCP connection never loses or repeats data, so packet loss only makes it slower. If all packets are lost in
// either direction, the connection hangs until its deadline. That looks like a dead machine, and not like a dead
// process, whose machine would refuse the connection.
//
// The seed makes the random numbers repeatable, but not the order of packets.
package faulty

import (
	"encoding/json"
	"fmt"
	"hash/fnv"
	"math/rand/v2"
	"net"
	"os"
	"sync"
	"time"

	"github.com/rs/zerolog"
)

// reloadEvery is the shortest interval between two reads of the file.
const reloadEvery = 20 * time.Millisecond

// Rules contains the faults of the links from and to one node. It is safe for concurrent use.
type Rules struct {
	path string
	self string
	log  zerolog.Logger

	mu         sync.Mutex
	lastReload time.Time
	lastError  string // of the last reload, so that a lasting error is logged only once
	peers      map[string]string
	outgoing   map[string]link // packets to other nodes, by name
	incoming   map[string]link // packets from other nodes
	seed       uint64
	random     *rand.Rand
}

// link describes the faults of one direction between two nodes.
type link struct {
	Drop      float64       `json:"drop"`
	Duplicate float64       `json:"duplicate"`
	Delay     time.Duration `json:"delay"`
	Jitter    time.Duration `json:"jitter"`
}

type file struct {
	Seed  uint64            `json:"seed"`
	Peers map[string]string `json:"peers"`
	Links []struct {
		From string `json:"from"`
		To   string `json:"to"`
		link
	} `json:"links"`
}

// Open reads the rules for the node self, and applies later changes of the
// file. If the file cannot be read later, that is logged and the last rules
// stay in effect.
func Open(path, self string, log zerolog.Logger) (*Rules, error) {
	r := &Rules{path: path, self: self, log: log, lastReload: time.Now()}
	if err := r.read(); err != nil {
		return nil, err
	}
	return r, nil
}

// read reads the file. Once Open has returned, the caller must hold the lock.
func (r *Rules) read() error {
	text, err := os.ReadFile(r.path)
	if err != nil {
		return fmt.Errorf("gossip fault rules: %w", err)
	}
	var f file
	if err := json.Unmarshal(text, &f); err != nil {
		return fmt.Errorf("gossip fault rules: %s: %w", r.path, err)
	}
	links, back := map[string]link{}, map[string]link{}
	for _, l := range f.Links {
		if err := l.check(); err != nil {
			return fmt.Errorf("gossip fault rules: %s: from %s to %s: %w", r.path, l.From, l.To, err)
		}
		switch r.self {
		case l.From:
			links[l.To] = l.link
		case l.To:
			back[l.From] = l.link
		}
	}
	if r.random == nil || r.seed != f.Seed {
		name := fnv.New64a()
		_, _ = name.Write([]byte(r.self)) // never fails
		r.seed, r.random = f.Seed, rand.New(rand.NewPCG(f.Seed, name.Sum64()))
	}
	r.peers, r.outgoing, r.incoming = f.Peers, links, back
	return nil
}

func (l link) check() error {
	if !(l.Drop >= 0 && l.Drop <= 1 && l.Duplicate >= 0 && l.Duplicate <= 1) {
		return fmt.Errorf("drop %v and duplicate %v: must be 0 to 1", l.Drop, l.Duplicate)
	}
	if l.Delay < 0 || l.Jitter < 0 {
		return fmt.Errorf("delay %v and jitter %v: must not be negative", l.Delay, l.Jitter)
	}
	return nil
}

// reload reads the file again if the last read is at least reloadEvery old. The caller holds the lock.
func (r *Rules) reload() {
	if time.Since(r.lastReload) < reloadEvery {
		return
	}
	r.lastReload = time.Now()
	err := r.read()
	switch {
	case err == nil:
		r.lastError = ""
	case err.Error() != r.lastError:
		r.lastError = err.Error()
		r.log.Error().Err(err).Msg("cannot read the rules; the last ones stay in effect")
	}
}

// name returns the name of the node at addr, or "" if it is unknown. The caller holds the lock.
func (r *Rules) name(addr string) string {
	if name, ok := r.peers[addr]; ok {
		return name
	}
	host, _, err := net.SplitHostPort(addr)
	if err != nil {
		return ""
	}
	return r.peers[host]
}

// copies decides what happens to one packet that is sent to addr. It returns one delay for each copy that arrives:
// none for a lost packet, and two for a duplicated packet.
func (r *Rules) copies(addr string) []time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.reload()
	l, ok := r.outgoing[r.name(addr)]
	if !ok {
		return []time.Duration{0}
	}
	if r.chance(l.Drop) {
		return nil
	}
	copies := []time.Duration{r.delay(l)}
	if r.chance(l.Duplicate) {
		copies = append(copies, r.delay(l)+time.Duration(r.random.Int64N(int64(maxCopyDelay))))
	}
	return copies
}

// maxCopyDelay is how much later a second copy may arrive.
const maxCopyDelay = 50 * time.Millisecond

// chance returns true with the probability part. It draws no random number if part is 0 or 1.
func (r *Rules) chance(part float64) bool {
	return part >= 1 || part > 0 && r.random.Float64() < part
}

func (r *Rules) delay(l link) time.Duration {
	if l.Jitter <= 0 {
		return l.Delay
	}
	return l.Delay + time.Duration(r.random.Int64N(int64(l.Jitter)+1))
}

// How long TCP waits before the first retransmission. The wait doubles each time.
const (
	connectRetry = time.Second
	sendRetry    = 200 * time.Millisecond
)

// streamStep is the next action of a TCP connection.
type streamStep int

const (
	stepConnect streamStep = iota // needs both directions
	stepSend
	stepReceive
	stepContinue // read more of an answer whose first part has already been delayed
)

// streamDelay returns how long the step t of a TCP connection to addr takes. ok is false if all packets are lost in
// either direction.
func (r *Rules) streamDelay(addr string, t streamStep) (d time.Duration, ok bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.reload()
	name := r.name(addr)
	to, from := r.outgoing[name], r.incoming[name]
	if to.Drop >= 1 || from.Drop >= 1 { // TCP also stops if only its acknowledgements are lost
		return 0, false
	}
	switch t {
	case stepConnect:
		d = r.oneWayDelay(to, connectRetry) + r.oneWayDelay(from, connectRetry)
	case stepSend:
		d = r.oneWayDelay(to, sendRetry)
	case stepReceive:
		d = r.oneWayDelay(from, sendRetry)
	}
	return d, true
}

// oneWayDelay returns how long TCP needs to get data through the link l, including up to six retransmissions. again
// is the wait before the first retransmission. The caller holds the lock.
func (r *Rules) oneWayDelay(l link, again time.Duration) time.Duration {
	d := r.delay(l)
	for range 6 {
		if !r.chance(l.Drop) {
			break
		}
		d += again
		again *= 2
	}
	return d
}
