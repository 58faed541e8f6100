package jobrun

import (
	"errors"
	"fmt"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
)

// This file has what a claim needs in a handler of many jobs. See package many.

// SetCall notes that the job is in a call with this ID. All failures of one call count once for circuit breakers.
// The jobs of a call share the pointer, so that none of them allocates anything.
func SetCall(c *Claim, id *string) { c.call.Store(id) }

// CallOf returns what SetCall has noted, or "".
func CallOf(c *Claim) string {
	if id := c.call.Load(); id != nil {
		return *id
	}
	return ""
}

var errSaveInCall = Discard(errors.New("a handler of many jobs cannot save, load or wait: that may end the attempt of one job, but its call goes on"))

// IsLeaving reports that the node of an attempt drains or stops.
func IsLeaving(c *Claim) bool { return c.runner != nil && c.runner.Timing().IsLeaving }

// ExpiresIn returns the time from the claim of a job to its expiry, by the clock of Redis.
func ExpiresIn(c *Claim) (left time.Duration, expires bool) {
	if c.header.Expires == 0 {
		return 0, false
	}
	return max(c.DueAt.Add(c.header.Expires).Sub(time.UnixMicro(c.Fence)), 0), true // a fence is the time of its claim
}

// ForgetOutcome drops the result and the added jobs, before a job gets another call in the same attempt.
func ForgetOutcome(c *Claim) {
	c.change(func(o *output) { o.result, o.added, o.addedBytes = nil, nil, 0 })
}

// CutShort returns the error for each job of a call that has failed with err after its context had ended.
// Only a timeout spends an attempt, as for a single job.
func CutShort(cause, err error) error {
	switch {
	case err == nil:
	case errors.Is(cause, jobdata.ErrShutdown):
		return &handlerResult{verb: jobdata.OutcomeRelease, err: cause, stopped: true}
	case errors.Is(cause, jobdata.ErrSessionLost):
		return &handlerResult{verb: jobdata.OutcomeRelease, err: cause}
	case errors.Is(cause, jobdata.ErrTimeout) && !errors.Is(err, jobdata.ErrTimeout):
		return fmt.Errorf("%w: %w", jobdata.ErrTimeout, err)
	}
	return err
}

// JobErrors is the error with which a handler of many jobs fails only some jobs of its call. It maps the index
// of a job in the call to the error of that job, and the other jobs complete. Users create it with queue.Each.
type JobErrors map[int]error

func (e JobErrors) Error() string { return fmt.Sprintf("%d jobs of the call have failed", len(e)) }
