package machine

import "time"

// longestLook is more than a look at the servers can take. A longer gap shows that the machine was paused.
const longestLook = 2 * ownTimeout

// streak measures how long something has held without a break. A pause of the machine counts as one look.
type streak struct{ last, length time.Duration }

// add notes a look, and returns the length.
func (s *streak) add(holds bool, now time.Duration) time.Duration {
	switch gap := now - s.last; {
	case !holds:
		*s = streak{}
		return 0
	case s.last == 0:
	case gap > longestLook:
		s.length += tick
	default:
		s.length += gap
	}
	s.last = now
	return s.length
}
