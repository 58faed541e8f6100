package machine

import "time"

// longestLook is more than one round of questions to the servers can take. A longer gap between two checks shows
// that the machine was paused.
const longestLook = 2 * ownTimeout

// streak measures how long a condition has held without a break, for rules such as "stop Redis after it has had the
// wrong role for 15 s".
//
// Subtracting two times would not do. If a virtual machine is paused for a minute between two checks, nobody has
// seen the condition during that minute, and the keeper must not act on it at once. So such a gap counts as only
// one tick.
type streak struct{ last, length time.Duration }

// add records whether the condition holds now, and returns for how long it has held.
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
