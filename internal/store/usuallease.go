package store

import "strconv"

// endsUsualLease encodes the most common result of a pull worker: complete the job, keep its id
// reserved, and delete the terms of its lease.
var endsUsualLease any = "+6 p 0 0\tC " + strconv.FormatInt(KeepIDFor.Milliseconds(), 10) + " h "

func (s *Result) isUsualLease() bool {
	c, h := s.claim, &s.claim.header
	return c.reported.Load() && c.output.Load() == nil && s.Verb == OutcomeComplete && !s.again && s.tries == "" &&
		h.ChosenID && h.Retention == 0 && h.Unique == "" && h.Flow == nil && !h.Await
}
