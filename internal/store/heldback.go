package store

import (
	"slices"
	"strings"
)

// HeldBack says how many jobs wait although a Fetch has got none, and why.
type HeldBack struct {
	Jobs   int
	HeldBy string // one of heldBy, unless Jobs is 0

	Kinds []string // those that the claim has passed over
}

// OtherKinds returns up to 20 of the kinds that wait, without those that a worker has named.
func (w *HeldBack) OtherKinds(named []string) []string {
	if len(named) == 0 { // it takes all
		return nil
	}
	kinds := slices.DeleteFunc(slices.Compact(slices.Sorted(slices.Values(w.Kinds))), func(kind string) bool {
		return slices.Contains(named, kind) || CheckName("kind", kind) != nil
	})
	return kinds[:min(len(kinds), 20)]
}

// heldBy has the causes. Those that end by themselves come first.
var heldBy = []string{"rate", "limit", "groups", "pause", "kinds"}

// HeldBackOf returns the jobs that a reply has left behind for a known cause.
func HeldBackOf(r *FetchReply) HeldBack { return r.heldBack }

// MoreToRead reports that a claim has stopped while it passed over jobs. The next one goes on from
// there, so it should come soon.
func MoreToRead(r *FetchReply) bool { return r.more == 1 }

// OutOfSight reports that a claim has given up at an Obstacle, and that the next one will get no further.
func OutOfSight(r *FetchReply) bool { return r.more == 2 }

// IsStandby reports that Again is only a precaution: another session keeps the alarm of the queue.
func IsStandby(r *FetchReply) bool { return r.standby }

// parseHeldBack reads HeldBack from a reply. out has its other parts.
func parseHeldBack(out *FetchReply, r Reply) HeldBack {
	throttled, cause, _ := strings.Cut(r.Str(replyThrottled), " ")
	jobs := out.Backlog
	if throttled != "" {
		jobs = int(ParseInt(throttled))
	}
	switch {
	case jobs <= 0:
	case out.Paused:
		return HeldBack{Jobs: jobs, HeldBy: "pause"}
	case cause != "":
		return HeldBack{Jobs: jobs, HeldBy: cause, Kinds: out.Passed}
	case len(out.Passed) > 0:
		return HeldBack{Jobs: jobs, HeldBy: "kinds", Kinds: out.Passed}
	case r.Str(replyLimit) != "":
		return HeldBack{Jobs: jobs, HeldBy: "limit"}
	}
	return HeldBack{}
}

// Add counts the jobs of another queue. Of two causes it keeps the one that ends sooner.
func (w *HeldBack) Add(other HeldBack) {
	if w.Jobs == 0 || other.Jobs > 0 && slices.Index(heldBy, other.HeldBy) < slices.Index(heldBy, w.HeldBy) {
		w.HeldBy = other.HeldBy
	}
	w.Jobs += other.Jobs
	w.Kinds = append(w.Kinds, other.Kinds...)
}
