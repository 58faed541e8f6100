package jobrun

import (
	"errors"
	"fmt"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
)

// Some work is cheap only in bulk, such as the rows of one INSERT. So a user can register a handler of many jobs,
// which gets several jobs in one call. Each of these jobs is still an attempt with its own Claim and its own
// outcome. Package internal/features/many collects the jobs and makes the call, and the functions here give it the
// access to a claim that it needs.

// SetCall records that the job takes part in the call with this id, so that circuit breakers count all failures of
// that call as one. id is a pointer that the jobs of the call share, which saves an allocation for each job.
func SetCall(c *Claim, id *string) { c.call.Store(id) }

// CallOf returns the id that SetCall has recorded, or "" if the job is in no call.
func CallOf(c *Claim) string {
	if id := c.call.Load(); id != nil {
		return *id
	}
	return ""
}

var errSaveInCall = Discard(errors.New("a handler of many jobs cannot save, load or wait: that may end the attempt of one job, but its call goes on"))

// IsLeaving reports whether the node that runs the attempt is draining or stopping.
func IsLeaving(c *Claim) bool { return c.runner != nil && c.runner.Timing().IsLeaving }

// ExpiresIn returns the time from the claim of a job to its expiry, by the clock of Redis. expires is false if the
// job never expires.
func ExpiresIn(c *Claim) (left time.Duration, expires bool) {
	if c.header.Expires == 0 {
		return 0, false
	}
	return max(c.DueAt.Add(c.header.Expires).Sub(time.UnixMicro(c.Fence)), 0), true // a fence is the time of its claim
}

// ForgetOutcome drops the result that the handler has set, and the jobs that it has added to a flow. Call it before
// a job takes part in another call within the same attempt.
func ForgetOutcome(c *Claim) {
	c.change(func(o *output) { o.result, o.added, o.addedBytes = nil, nil, 0 })
}

// CutShort returns the error for each job of a call that has returned err. cause is the reason why the context of
// the call has ended, or nil. After a shutdown or a lost session, the error puts the job back into its queue. After
// a timeout, the error spends an attempt, as it does for a single job.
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
