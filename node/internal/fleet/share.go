// Package fleet lets the nodes of a queue share their precautions.
//
// A precaution is a request that is sent only in case something has failed: a wake token may be lost,
// the sweeper late, or the keeper of an alarm dead. If each node sent them for each queue, their
// cost would grow with nodes times queues. So the nodes take turns, and together ask as often as three would.
//
// They need no agreement. Each finds its rank in the descriptions of the nodes, and its turns on
// its own clock. If views or clocks differ, the turns are only spread less evenly.
package fleet

import (
	"hash/crc32"
	"math/rand/v2"
	"time"
)

const (
	// Few is the number of nodes up to which each takes every precaution itself.
	Few = 3
	// mostStretch bounds the time between two turns of a node, in case all others have just died.
	mostStretch = 10
)

// Share is the part of one node in a precaution. With the zero value the node is alone.
type Share struct {
	Nodes int // that take turns, this one included
	rank  int
}

// IsShared reports that the node takes turns with others.
func (s Share) IsShared() bool { return s.Nodes > Few }

// Shifted moves the turns of all nodes by a distance that depends on name.
func (s Share) Shifted(name string) Share {
	if s.IsShared() {
		s.rank += int(crc32.ChecksumIEEE([]byte(name)) % uint32(s.Nodes))
	}
	return s
}

// Period returns the time between two turns at a precaution that a single node takes every so often.
func (s Share) Period(every time.Duration) time.Duration {
	return min(every*time.Duration(max(s.Nodes, Few))/Few, every*mostStretch)
}

// Pause returns the time until the node's first turn after the pause that it would make alone.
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

// IsDrawn chooses a few nodes at random, for a precaution that is taken only once.
func (s Share) IsDrawn() bool { return !s.IsShared() || rand.N(s.Nodes) < Few }
