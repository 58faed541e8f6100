package session

import (
	"hash/maphash"
	"sync"
	"time"

	"github.com/kelpiehq/kelpie/internal/features/pull"
	"github.com/kelpiehq/kelpie/internal/store"
)

const keptAnswers = 100_000

// answerCache keeps the answers to settlements for at least a minute, so that a repeat gets the
// same one. At more than 100,000 settlements a minute it keeps the last 100,000.
type answerCache struct {
	mu       sync.Mutex
	new, old answers
	since    time.Time
}

// answers gets its index when it is read. That is rare if workers settle at the node of their leases.
type answers struct {
	recent []answer
	index  map[leaseHash]store.Ack
}

type answer struct {
	lease leaseHash
	ack   store.Ack
}

// leaseHash stands for a lease. It is smaller, and has no pointers that the garbage collector must follow.
type leaseHash [2]uint64

var leaseSeeds = [2]maphash.Seed{maphash.MakeSeed(), maphash.MakeSeed()}

func hashOf(l pull.Lease) leaseHash {
	return leaseHash{maphash.Comparable(leaseSeeds[0], l), maphash.Comparable(leaseSeeds[1], l)}
}

// get returns 0 for an unknown lease.
func (c *answerCache) get(lease leaseHash) store.Ack {
	c.mu.Lock()
	defer c.mu.Unlock()
	return max(c.new.get(lease), c.old.get(lease))
}

// put keeps the acks of the settlements that have counted.
func (c *answerCache) put(some []*settlement) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if time.Since(c.since) > time.Minute || len(c.new.recent)+len(c.new.index) >= keptAnswers {
		c.old, c.new, c.since = c.new, answers{}, time.Now()
	}
	for _, one := range some {
		if one.ack != store.AckStale {
			c.new.recent = append(c.new.recent, answer{one.hash, one.ack})
		}
	}
}

func (a *answers) get(lease leaseHash) store.Ack {
	if a.index == nil {
		a.index = make(map[leaseHash]store.Ack, len(a.recent))
	}
	for _, one := range a.recent {
		a.index[one.lease] = one.ack
	}
	a.recent = nil
	return a.index[lease]
}
