package jobrun

import (
	"errors"
	"math/rand/v2"
	"regexp"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
)

// A handler may enqueue further jobs, and fail because their queue has reached its capacity. With the usual backoff
// of 1 and 4 seconds, the job would use up its attempts before that queue has room again. So Claim.Settle gives
// such a job a much longer delay.
//
// The failure still spends an attempt. If the job were snoozed instead, jobs that feed their own full queue would
// never end, and each run would repeat the enqueues that had found room.

// fullQueueText matches the message for a full queue, as the library and the API word it, and as the command
// "kelpie enqueue" words it.
var fullQueueText = regexp.MustCompile(`enqueue in queue .*the queue is full|queue \S+ is full\s.*kelpie queues limit`)

// metFullQueue reports whether an attempt has failed because of a full queue. It also searches the error's message,
// because pull workers and external programs report only a text. The plain search comes first, because the pattern
// is slow on a long message.
func metFullQueue(err error, message string) bool {
	return errors.Is(err, jobdata.ErrQueueFull) || strings.Contains(message, " is full") && fullQueueText.MatchString(message)
}

// fullQueueDelay returns the delay before the retry: 1 to 10 minutes after the first attempt, 2 to 20 after the
// second, and so on. longestOwnDelay can shorten it. The delay is random, so that the jobs do not all return at
// once.
func (c *Claim) fullQueueDelay() time.Duration {
	most := min(time.Duration(c.Attempt)*10*time.Minute, c.longestOwnDelay())
	least := most / 10
	return least + rand.N(most-least+1)
}

// longestOwnDelay returns the longest delay that Kelpie may choose for the job by itself. That is the Max of the
// job's backoff, or less if the job expires. A job that has 2 attempts and 30 minutes left waits for at most 10
// minutes, so that both attempts can start in time.
func (c *Claim) longestOwnDelay() time.Duration {
	most := jobdata.FillBackoff(c.backoff).Max
	if c.header.Expires > 0 {
		now, _ := c.store.ClockOf(c.Queue).Recent()
		left := c.DueAt.Add(c.header.Expires).Sub(time.UnixMilli(max(now, StartOf(c))))
		most = min(most, left/time.Duration(max(c.MaxAttempts-c.Attempt, 0)+1))
	}
	return max(most, 0)
}
