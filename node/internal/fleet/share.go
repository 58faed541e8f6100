// Package fleet keeps the nodes of a large cluster from flooding Redis with routine checks.
//
// A precaution is a request that a node sends only in case something has failed. For example, a wake token may be
// lost, the sweeper may be late, or the node that waits for the next due job may have died. If each node sent these
// requests for each queue, their cost would grow with the number of nodes times the number of queues. So the nodes
// take turns, and up to 30 nodes together ask as often as three nodes would. For example, if a single node checks
// once a second, each of 12 nodes checks every 4 s.
//
// The nodes need not agree on their turns. Each node finds its rank in the list of nodes, and computes its turns
// from its own clock. If their lists or clocks differ, the turns are only spread less evenly.
package fleet

import (
	"hash/crc32"
	"math/rand/v2"
	"time"
)

const (
	// Few is the largest number of nodes that do not take turns: each of them sends every precaution itself.
	Few = 3
	// mostStretch is the largest factor by which turns lengthen a node's interval. The limit matters if all other
	// nodes have just died.
	mostStretch = 10
)

// Share describes the turns of one node at a precaution. The zero value means that the node is alone.
type Share struct {
	Nodes int // how many nodes take turns, including this one
	rank  int
}

// IsShared reports whether the node takes turns with others.
func (s Share) IsShared() bool { return s.Nodes > Few }

// Shifted moves the turns of all nodes by a distance that depends on name, so that a node's turns for different
// queues fall at different times.
func (s Share) Shifted(name string) Share {
	if s.IsShared() {
		s.rank += int(crc32.ChecksumIEEE([]byte(name)) % uint32(s.Nodes))
	}
	return s
}

// Period returns the time between two turns of this node. every is the interval of a node that is alone.
func (s Share) Period(every time.Duration) time.Duration {
	return min(every*time.Duration(max(s.Nodes, Few))/Few, every*mostStretch)
}

// Pause returns how long the node waits before its next request. alone is the wait of a node that does not take
// turns. A node that takes turns waits that long, and then until its next turn.
func (s Share) Pause(now time.Time, every, alone time.Duration) time.Duration {
	if !s.IsShared() {
		return alone
	}
	period := s.Period(every)
	offset := period * time.Duration(s.rank) / time.Duration(s.Nodes)
	return alone + period - (time.Duration(now.UnixNano())+alone+offset)%period
}

// HasTurn reports whether the node has had a turn since last.
func (s Share) HasTurn(last, now time.Time, every time.Duration) bool {
	return last.IsZero() || s.Pause(last, every, 0) <= now.Sub(last)
}

// IsDrawn decides at random whether this node sends a precaution that is needed only once. On average it is true on
// three of the nodes.
func (s Share) IsDrawn() bool { return !s.IsShared() || rand.N(s.Nodes) < Few }
