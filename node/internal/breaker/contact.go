package breaker

import "time"

const (
	// verdictKept is how long a verdict outlasts failed comparisons. The others may have gone meanwhile.
	// An outage of Redis does not count: without its verdict, a sick taker would get the jobs at risk
	// in the moment when Redis is back.
	verdictKept = 15 * time.Second

	// renewedWithin is a gap between two comparisons in which no pull worker has dropped out of the field.
	renewedWithin = 5 * time.Second
)

// contact is how the calls to Redis for one verdict have gone.
type contact struct {
	askedAt   time.Time // of the last comparison
	hasFailed bool      // the last call
	hadOutage bool      // since the last comparison
	backAt    time.Time // of the first comparison after an outage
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

// isOld reports that the last comparison may no longer hold.
func (c *contact) isOld() bool { return time.Since(c.askedAt) > verdictKept }

// isDisturbed reports that an outage lasts, or has ended so recently that takers may still be missing.
func (c *contact) isDisturbed() bool { return c.hadOutage || time.Since(c.backAt) < verdictKept }
