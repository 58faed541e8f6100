package blame

import "slices"

// Newcomers is the name of a streak that takers share, since they may have a new name after each crash.
//
// Any crash begins it. The takers that start afterwards are its members, and add their crashes. So
// the loss of many takers at once counts as one crash. The streak decides for its members while it is
// doubtful, and ends when one of them completes a job.
const Newcomers Taker = "*"

// maxMembers bounds Streak.Members. A process that is older than so many others has long vanished.
const maxMembers = 128

// Has reports whether a taker is a member of the streak of Newcomers.
func (r *Streak) Has(t Taker) bool { return slices.Contains(r.Members, t) }

// Join makes a taker a member.
func (r *Streak) Join(t Taker) {
	if !r.Has(t) {
		r.Members = append(slices.Clone(r.Members[max(len(r.Members)+1-maxMembers, 0):]), t)
	}
}

// Remove ends the membership of a node that has died. If it returns with its name, its own streak decides.
func (r *Streak) Remove(t Taker) {
	if r.Has(t) {
		r.Members = slices.DeleteFunc(slices.Clone(r.Members), func(member Taker) bool { return member == t })
	}
}

// Counts reports whether the crash of a taker is added to the streak of Newcomers.
func (r *Streak) Counts(t Taker) bool { return r.Points == 0 || r.Has(t) }

// DecidesFor reports whether a taker is judged by the streak of Newcomers, and not by its own.
func (r *Streak) DecidesFor(t Taker) bool { return r.IsDoubtful() && r.Has(t) }
