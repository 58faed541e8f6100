package blame

import "reflect"

// To tell a broken taker (a node or a pull worker) from a healthy one, the circuit breakers keep a streak for each
// taker and kind. The streak adds up points for the misses (failed attempts) since the taker last completed a job
// of the kind. An error is 1 point, and a timeout or a crash is 5. For example, five errors and a timeout are 10
// points, which make the taker "doubtful": it no longer counts as healthy, or "good". One completed job ends the
// streak.
//
// The takers share their streaks through Redis, so that each can compare itself with the others (see compare.go).
// If a taker has too many points in that comparison, it is "behind" and pauses the kind. Its streak then also
// records these pauses.

// The points of a miss. A timeout or a crash costs far more time than an error, and is rarer. Two crashes must be
// enough to make a taker doubtful, because a third crash makes the job dead.
const (
	ErrorPoints = 1 // for an error or a discard
	CrashPoints = 5 // for a crash, a timeout or an overdue attempt

	// DoubtfulFrom is the length of a streak from which a taker no longer counts as good.
	DoubtfulFrom = 10
)

const (
	firstPause   = second
	longestPause = 30 * second

	peakKept = minute      // how long Peak and CompletedAt are kept
	viewKept = 30 * second // how long Overdue, Leaves and LeavesSince are kept after ViewedAt

	// These three count from the last miss, and twice the duration of that miss is added to each.
	openFor    = minute      // the breaker stays open
	namedFor   = 10 * minute // the taker is reported to operators
	missesKept = hour        // the points are kept
)

// Streak is the recent record of one taker with one kind. Redis stores it as JSON. Its slice and its maps are
// always replaced and never changed in place, so a copy of a Streak is independent of the original.
type Streak struct {
	Points    int    `json:"points,omitempty"`    // the points of the misses since the last completion
	Began     Millis `json:"began,omitempty"`     // when the first of these misses started
	MissedAt  Millis `json:"missed_at,omitempty"` // when the last miss ended
	Took      Millis `json:"took,omitempty"`      // how long the last miss took
	Queue     string `json:"queue,omitempty"`     // the queue of the last miss
	Error     string `json:"error,omitempty"`     // the first line of the last miss's error
	IsCrash   bool   `json:"is_crash,omitempty"`
	IsDiscard bool   `json:"is_discard,omitempty"`

	CompletedAt Millis `json:"completed_at,omitempty"` // when a completion last ended a streak
	Peak        int    `json:"peak,omitempty"`         // the points of the longest streak that has ended recently
	PeakAt      Millis `json:"peak_at,omitempty"`

	Since     Millis `json:"since,omitempty"` // when the taker fell behind; 0 if it is not behind
	PausedAt  Millis `json:"paused_at,omitempty"`
	Pause     Millis `json:"pause,omitempty"`
	Overtaken Millis `json:"overtaken,omitempty"` // the start, after Since, of a job that another taker has completed

	// Members is used only in the shared streak of Newcomers, and lists the takers that share it.
	Members []Taker `json:"members,omitempty"`

	// The remaining fields describe the present, and not past misses. The taker's node refreshes them, and sets
	// ViewedAt when it does.
	Overdue     int               `json:"overdue,omitempty"`      // the number of overdue attempts: see Hang
	Leaves      map[string]Leave  `json:"leaves,omitempty"`       // by queue
	LeavesSince map[string]Millis `json:"leaves_since,omitempty"` // by queue: see Patience.LeavesSince
	ViewedAt    Millis            `json:"viewed_at,omitempty"`
}

// Miss is an attempt that has ended with an error, a discard, a timeout or a crash.
type Miss struct {
	Points             int
	Took               Millis
	Queue, Error       string
	IsCrash, IsDiscard bool
}

// Miss adds a miss that has just ended. If the taker is behind, and the attempt was a probe after its last pause,
// the next pause begins. Each pause is twice as long as the one before, from 1 s up to 30 s.
func (r *Streak) Miss(now Millis, m Miss) {
	r.Forget(now)
	start := now - m.Took
	if r.Points == 0 {
		r.Began = start
	}
	r.Points += m.Points
	r.MissedAt, r.Took, r.Queue, r.Error = now, m.Took, m.Queue, m.Error
	r.IsCrash, r.IsDiscard = m.IsCrash, m.IsDiscard
	if r.Since != 0 && start >= r.PausedAt+r.Pause/2 { // half, because a probe is claimed shortly before it starts
		r.PausedAt, r.Pause = now, min(2*r.Pause, longestPause)
	}
}

// Complete ends the streak, because the taker has completed a job. The points may be kept for a minute as Peak,
// which still raises the threshold of the other takers.
func (r *Streak) Complete(now Millis) {
	if r.Forget(now); r.Points == 0 {
		return
	}
	if r.Points >= r.Peak {
		r.Peak, r.PeakAt = r.Points, now
	}
	r.clearMisses()
	r.CompletedAt = now
}

func (r *Streak) clearMisses() {
	*r = Streak{CompletedAt: r.CompletedAt, Peak: r.Peak, PeakAt: r.PeakAt, Overdue: r.Overdue, Leaves: r.Leaves, LeavesSince: r.LeavesSince, ViewedAt: r.ViewedAt}
}

// Forget drops the facts that are too old to count. It also drops facts that lie far in the future, which happens
// after a clock was set back.
func (r *Streak) Forget(now Millis) {
	if r.Points > 0 && !r.hasMissedWithin(now, missesKept) {
		r.clearMisses()
	}
	if !isWithin(now, r.PeakAt, peakKept) {
		r.Peak, r.PeakAt = 0, 0
	}
	if !isWithin(now, r.CompletedAt, peakKept) {
		r.CompletedAt = 0
	}
	if !isWithin(now, r.ViewedAt, viewKept) {
		r.Overdue, r.Leaves, r.LeavesSince, r.ViewedAt = 0, nil, nil, 0
	}
}

func isWithin(now, at, age Millis) bool { return at != 0 && now-at <= age && at-now <= longestPause }

func (r *Streak) hasMissedWithin(now, age Millis) bool {
	return isWithin(now, r.MissedAt, age+2*r.Took)
}

// HasCrashedSince reports that the last miss is a crash that happened after start, the start of an attempt. If that
// attempt has crashed too, the same crash has ended both, so it counts only once.
func (r *Streak) HasCrashedSince(start Millis) bool { return r.IsCrash && start < r.MissedAt }

// HasMissedLately reports whether the last miss is recent enough to keep the taker's breaker open. It may be a
// minute old, plus twice its own duration.
func (r *Streak) HasMissedLately(now Millis) bool { return r.hasMissedWithin(now, openFor) }

// SetBehind notes the result of a comparison. newestStart is the latest start of a completed job of the kind.
func (r *Streak) SetBehind(now Millis, isBehind bool, newestStart Millis) {
	switch {
	case !isBehind:
		r.Since, r.PausedAt, r.Pause, r.Overtaken = 0, 0, 0, 0
	case r.Since == 0:
		r.Since, r.PausedAt, r.Pause = now, now, firstPause
	case r.Overtaken == 0 && newestStart > r.Since:
		r.Overtaken = newestStart
	}
}

// IsNamed reports that the fault is clearly the taker's, so that operators are told its name. That needs two things
// after the taker fell behind: another taker has started and completed a job, and this taker has then tried again
// and missed.
//
// After a crash, any further crash is enough for the second condition. Crashes are noticed late, so by then all
// waiting jobs may be at risk and left to others, and the taker has no job with which to try again.
func (r *Streak) IsNamed(now Millis) bool {
	hasMissedAgain := r.PausedAt > r.Overtaken || r.IsCrash && r.MissedAt > r.Since+firstPause
	return r.Overtaken != 0 && hasMissedAgain && r.hasMissedWithin(now, namedFor)
}

// IsDoubtful reports that the misses and the overdue attempts are too many for a good taker.
func (r *Streak) IsDoubtful() bool { return r.length() >= DoubtfulFrom }

func (r *Streak) length() int { return r.Points + CrashPoints*r.Overdue }

// IsWorthSharing reports whether the streak should be stored in Redis. A single error is not stored, so that a kind
// that fails now and then causes no writes.
func (r *Streak) IsWorthSharing() bool {
	return max(r.length(), r.Peak) > ErrorPoints || len(r.Leaves) > 0
}

// Equal compares all fields.
func (r *Streak) Equal(other Streak) bool { return reflect.DeepEqual(*r, other) }

// Merge combines concurrent changes to a streak. base is the version that this node last read, own is base with
// this node's changes, and stored is what Redis has now. They can differ because several nodes can count the misses
// of one pull worker, and because the sweeper counts the crashes of nodes.
//
// The version with the later event wins. If no completion has ended that streak, the points that both sides have
// added are summed, and a crash that both have seen counts once.
func Merge(base, own, stored Streak) Streak {
	switch {
	case own.Equal(base):
		return stored
	case stored.Equal(base):
		return own
	}
	newer, older := own, stored
	if max(stored.MissedAt, stored.CompletedAt) > max(own.MissedAt, own.CompletedAt) {
		newer, older = stored, own
	}
	if newer.Points > 0 && newer.CompletedAt <= base.CompletedAt {
		added := newer.Points - base.Points
		if newer.IsCrash && older.HasCrashedSince(newer.MissedAt-newer.Took) {
			added -= CrashPoints
		}
		newer.Points = older.Points + max(added, 0)
		for _, member := range older.Members {
			newer.Join(member)
		}
	}
	if newer.Points == 0 {
		newer.clearMisses()
	}
	return newer
}
