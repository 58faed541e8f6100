package store

import (
	"errors"
	"time"
)

// OutcomeOf returns what the error of a handler asks for. Claim.Settle also considers the job.
func OutcomeOf(err error) (Outcome, time.Duration) {
	o, chosen := errors.AsType[*handlerResult](err)
	switch {
	case err == nil:
		return OutcomeComplete, 0
	case errors.Is(err, errUndecodable) && (!chosen || o.verb == OutcomeRetry):
		return OutcomeDead, 0
	case chosen && o.verb == OutcomeRelease: // no failure, and released programs know only four outcomes
		return OutcomeSnooze, 0
	case chosen:
		return o.verb, min(o.delay, MaxDelay)
	}
	return OutcomeRetry, 0
}
