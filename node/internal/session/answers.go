package session

import (
	"hash/maphash"
	"sync"
	"time"

	"github.com/kelpiehq/kelpie/internal/features/pull"
	"github.com/kelpiehq/kelpie/internal/store"
)

// A pull worker reports the result of a job in a settlement, and sends it again if the node's answer gets lost. By
// then Redis has ended the attempt, and would refuse the repeat as stale. The worker would wrongly conclude that
// its result had not counted. So the node remembers its recent answers, and gives a repeat the same answer as the
// first call.

const keptAnswers = 100_000

// answerCache keeps each answer for at least a minute. If there are more than 100,000 settlements in a minute, it
// keeps at least the last 100,000.
type answerCache struct {
	mu       sync.Mutex
	new, old answers
	since    time.Time
}

// answers is one generation of the cache. New answers are only appended to recent, and move to index at the next
// lookup. Lookups are rare if workers settle at the node that gave them their leases.
type answers struct {
	recent []answer
	index  map[leaseHash]store.Ack
}

type answer struct {
	lease leaseHash
	ack   store.Ack
}

// leaseHash identifies a lease in the cache. It is smaller than the lease, and has no pointers that the garbage
// collector must follow.
type leaseHash [2]uint64

var leaseSeeds = [2]maphash.Seed{maphash.MakeSeed(), maphash.MakeSeed()}

func hashOf(l pull.Lease) leaseHash {
	return leaseHash{maphash.Comparable(leaseSeeds[0], l), maphash.Comparable(leaseSeeds[1], l)}
}

// get returns the earlier answer for a lease, or 0 if there is none.
func (c *answerCache) get(lease leaseHash) store.Ack {
	c.mu.Lock()
	defer c.mu.Unlock()
	return max(c.new.get(lease), c.old.get(lease))
}

// put stores the answers to those settlements that Redis has not refused as stale.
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
