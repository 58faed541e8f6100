package blame

import "slices"

// A taker (a node or a pull worker) that keeps crashing may restart under a new name each time, for example because
// its name contains its PID. Each name would then begin with an empty streak of failures, and the circuit breaker
// would never open. So takers that start after a crash also share one streak.
//
// Suppose that vm3:100 crashes, which begins the shared streak. Its successor vm3:101 becomes a member, and crashes
// too. Two crashes make the shared streak "doubtful": it is too long for a healthy taker. So vm3:102 is judged by
// that streak from its start.

// Newcomers is the name under which the shared streak is stored.
//
// Any crash begins the streak. After that only the crashes of its members count, which are the takers that start
// later. So the loss of many takers at once counts as one crash. While the streak is doubtful, its members are
// judged by it. It ends when a member completes a job.
const Newcomers Taker = "*"

// maxMembers limits Streak.Members. Join drops the oldest member, because a process with 128 successors has long
// ended.
const maxMembers = 128

// Has reports whether a taker is a member of the streak of Newcomers.
func (r *Streak) Has(t Taker) bool { return slices.Contains(r.Members, t) }

// Join makes a taker a member.
func (r *Streak) Join(t Taker) {
	if !r.Has(t) {
		r.Members = append(slices.Clone(r.Members[max(len(r.Members)+1-maxMembers, 0):]), t)
	}
}

// Remove ends the membership of a node that has died. If the node returns under the same name, it is judged by its
// own streak.
func (r *Streak) Remove(t Taker) {
	if r.Has(t) {
		r.Members = slices.DeleteFunc(slices.Clone(r.Members), func(member Taker) bool { return member == t })
	}
}

// Counts reports whether the crash of a taker is added to the streak of Newcomers.
func (r *Streak) Counts(t Taker) bool { return r.Points == 0 || r.Has(t) }

// DecidesFor reports whether a taker is judged by the streak of Newcomers, and not by its own.
func (r *Streak) DecidesFor(t Taker) bool { return r.IsDoubtful() && r.Has(t) }
