package jobrun

import (
	"slices"
	"strings"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/store"
)

// A Fetch can return no job although the queue is not empty. The queue may be paused or at a limit, or its jobs may
// be of kinds that the caller does not take. To an idle worker, all of these look like an empty queue. This file
// reads the cause from the reply, so that the worker can be told why it gets nothing, and the node knows whether
// another Fetch would help.

// HeldBack says how many jobs are waiting although a Fetch claimed none, and why.
type HeldBack struct {
	Jobs   int
	HeldBy string // the cause: "rate", "limit", "groups", "pause" or "kinds"; "" if Jobs is 0

	Kinds []string // the kinds of the waiting jobs that the Fetch skipped
}

// OtherKinds returns up to 20 of w.Kinds, sorted, without the kinds that a worker has asked for (named). It
// returns nil if named is empty, since such a worker takes all kinds.
func (w *HeldBack) OtherKinds(named []string) []string {
	if len(named) == 0 { // it takes all
		return nil
	}
	kinds := slices.DeleteFunc(slices.Compact(slices.Sorted(slices.Values(w.Kinds))), func(kind string) bool {
		return slices.Contains(named, kind) || jobdata.CheckName("kind", kind) != nil
	})
	return kinds[:min(len(kinds), 20)]
}

// heldBy lists the values of HeldBack.HeldBy. The causes that end by themselves come first, and Add prefers them.
var heldBy = []string{"rate", "limit", "groups", "pause", "kinds"}

// Add adds the held-back jobs of another queue to w. If the causes differ, it keeps the one that is likely
// to end sooner.
func (w *HeldBack) Add(other HeldBack) {
	if w.Jobs == 0 || other.Jobs > 0 && slices.Index(heldBy, other.HeldBy) < slices.Index(heldBy, w.HeldBy) {
		w.HeldBy = other.HeldBy
	}
	w.Jobs += other.Jobs
	w.Kinds = append(w.Kinds, other.Kinds...)
}

// HeldBackOf returns how many waiting jobs a Fetch could not claim, and why. The result is zero if the
// cause is unknown.
func HeldBackOf(r *FetchReply) HeldBack { return r.heldBack }

// MoreToRead reports whether a Fetch stopped early while it skipped jobs that it could not take. The next
// Fetch continues from there, so the caller should send it soon.
func MoreToRead(r *FetchReply) bool { return r.more == 1 }

// OutOfSight reports whether a Fetch gave up skipping jobs that it could not take (see store.Obstacle). The next
// Fetch will get no further.
func OutOfSight(r *FetchReply) bool { return r.more == 2 }

// IsStandby reports whether r.Again is only a fallback. In a queue with groups, one session is responsible
// for fetching when the queue's next timer is due. The others stand by in case it dies.
func IsStandby(r *FetchReply) bool { return r.standby }

// parseHeldBack reads HeldBack from the reply r. out contains the parts of r that are already parsed.
func parseHeldBack(out *FetchReply, r store.Reply) HeldBack {
	throttled, cause, _ := strings.Cut(r.Str(replyThrottled), " ")
	jobs := out.Backlog
	if throttled != "" {
		jobs = int(jobdata.ParseInt(throttled))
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
