package breaker

import "time"

// A verdict is the result of comparing a taker (a node or a pull worker) with the other takers. Each comparison
// reads from Redis, so it can fail. This file records how those calls have gone, so that the breakers know whether
// a verdict is too old to trust, and whether some takers may be missing from it because Redis has just been down.

const (
	// verdictKept is how long a verdict stays valid while Redis refuses new comparisons. After that time, the other
	// takers may have gone. A verdict does not expire during an outage of Redis, because a failing taker without a
	// verdict would claim the jobs at risk as soon as Redis is back.
	verdictKept = 15 * time.Second

	// renewedWithin is the longest gap between two comparisons that is harmless. In a longer outage, Redis may have
	// dropped pull workers from its list of takers.
	renewedWithin = 5 * time.Second
)

// contact records how the calls to Redis for one verdict have gone.
type contact struct {
	askedAt   time.Time // the time of the last successful comparison
	hasFailed bool      // the last call has failed
	hadOutage bool      // Redis has been unavailable since the last comparison
	backAt    time.Time // the time of the first comparison after an outage
}

func (c *contact) succeed() {
	if c.hadOutage && time.Since(c.askedAt) > renewedWithin {
		c.backAt = time.Now()
	}
	c.askedAt, c.hasFailed, c.hadOutage = time.Now(), false, false
}

func (c *contact) fail(isOutage bool) {
	c.hasFailed, c.hadOutage = true, c.hadOutage || isOutage
}

// isOld reports whether the last comparison is too old to trust.
func (c *contact) isOld() bool { return time.Since(c.askedAt) > verdictKept }

// isDisturbed reports whether Redis is unavailable, or has come back so recently that takers may still be missing.
func (c *contact) isDisturbed() bool { return c.hadOutage || time.Since(c.backAt) < verdictKept }
