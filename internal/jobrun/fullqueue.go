package jobrun

import (
	"errors"
	"math/rand/v2"
	"regexp"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
)

// A handler that fails because its enqueue met a full queue is retried late, so that the queue can
// empty. It is not snoozed: jobs that feed their own full queue would never end, and each run would
// repeat the enqueues that found room.

// fullQueueText finds the message of the library and the API, or that of kelpie enqueue.
var fullQueueText = regexp.MustCompile(`enqueue in queue .*the queue is full|queue \S+ is full\s.*kelpie queues limit`)

// metFullQueue also reads the message, which is all that pull workers and programs report. The plain
// search comes first, since the pattern is slow on a long message.
func metFullQueue(err error, message string) bool {
	return errors.Is(err, jobdata.ErrQueueFull) || strings.Contains(message, " is full") && fullQueueText.MatchString(message)
}

// fullQueueDelay is random, so that the jobs do not all return at once.
func (c *Claim) fullQueueDelay() time.Duration {
	most := min(time.Duration(c.Attempt)*10*time.Minute, c.longestOwnDelay())
	least := most / 10
	return least + rand.N(most-least+1)
}

// longestOwnDelay bounds a delay that Kelpie chooses by the limits of the job. The attempts that are
// left share the time until the expiry.
func (c *Claim) longestOwnDelay() time.Duration {
	most := jobdata.FillBackoff(c.backoff).Max
	if c.header.Expires > 0 {
		now, _ := c.store.ClockOf(c.Queue).Recent()
		left := c.DueAt.Add(c.header.Expires).Sub(time.UnixMilli(max(now, StartOf(c))))
		most = min(most, left/time.Duration(max(c.MaxAttempts-c.Attempt, 0)+1))
	}
	return max(most, 0)
}
