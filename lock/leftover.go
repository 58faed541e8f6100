package lock

import (
	"context"
	_ "embed"
	"time"

	"github.com/redis/go-redis/v9"
)

// A lock whose holder has died normally expires within its TTL. This file handles the locks that would last longer,
// during which nobody could become the leader. A candidate removes the lock of its own last term, whose release
// must have failed, and a pinned lock (see pin.go) whose deadline has passed.
//
// It also shortens a lock after Redis's clock was set back. For example, a lock has 2 s left when a failover leads
// to a Redis whose clock is 30 s behind, so the lock now has 32 s left. The candidate sees the jump by comparing
// Redis's clock with its own, and shortens the lock to the TTL of 3 s. That does no harm if the holder is alive,
// because it keeps refreshing the lock.

//go:embed shorten.lua
var shortenSource string

var shortenScript = redis.NewScript(shortenSource)

// sighting is what the key held at one time.
type sighting struct {
	Found
	at        time.Time // by the clock of Redis; zero if there was no key
	sent, got time.Time // before and after the call
}

// setBackSince returns by how much, at least, the clock of Redis was set back since an earlier sighting.
func (s sighting) setBackSince(earlier sighting) time.Duration {
	if earlier.at.IsZero() {
		return 0
	}
	return max(s.sent.Sub(earlier.got)-s.at.Sub(earlier.at), 0)
}

// endLeftover removes a lock that nobody holds, or shortens one that would last too long. It
// returns what the key holds then. After an error the next inspection decides again.
func (c *elector) endLeftover(ctx context.Context, s sighting) Found {
	ctx, cancel := callContext(ctx, c.opts.Attempt)
	defer cancel()
	if s.Kind != "string" {
		return s.Found
	}
	if isOwn := c.lastValue != "" && s.Value == c.lastValue[:min(len(c.lastValue), headLen)]; isOwn || s.TTL == 0 {
		if Remove(ctx, c.rdb, c.opts.Key, s.Found) != nil {
			return s.Found
		}
		c.Nudge()
		return Found{}
	}
	if ttl := c.properTTL(s); ttl < s.TTL {
		if shortenScript.Run(ctx, c.rdb, []string{c.opts.Key}, s.Value, ttl.Milliseconds()).Err() != nil {
			return s.Found
		}
		c.opts.Log.Warn().Dur("from_ms", s.TTL).Dur("to_ms", ttl).Msg("lock shortened; the clock of Redis may have been set back")
		s.TTL = ttl
	}
	c.lastSeen = s
	return s.Found
}

// properTTL returns how long the lock of another process may still last.
func (c *elector) properTTL(s sighting) time.Duration {
	if _, isLock := SessionOf(s.Value); !isLock {
		return s.TTL
	}
	if s.TTL > longestTTL(c.opts.TTL) {
		return c.opts.TTL
	}
	if back := s.setBackSince(c.lastSeen); back > c.opts.Retry { // less is not worth a call
		return max(s.TTL-back, c.opts.TTL)
	}
	return s.TTL
}
