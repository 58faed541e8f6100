package blame

import "reflect"

// The points of a miss. A timeout or a crash costs far more time than an error, and is rarer.
const (
	ErrorPoints = 1 // also of a discard
	CrashPoints = 5 // also of a timeout, and of an overdue attempt. Two make a taker doubtful, since a third kills the job

	// DoubtfulFrom is the length of a streak from which a taker no longer counts as good.
	DoubtfulFrom = 10
)

const (
	firstPause   = second
	longestPause = 30 * second

	peakKept = minute      // after the completion that ended the streak
	viewKept = 30 * second // after Streak.ViewedAt

	// These count from the last miss, and are longer by twice its duration.
	openFor    = minute
	namedFor   = 10 * minute
	missesKept = hour
)

// Streak is what is known of one taker and one kind. Redis has it as JSON. Its slice and its maps are
// replaced and never changed, so a copy of a Streak is independent.
type Streak struct {
	Points    int    `json:"points,omitempty"`    // of the misses since the last completion
	Began     Millis `json:"began,omitempty"`     // the start of the first of them
	MissedAt  Millis `json:"missed_at,omitempty"` // the end of the last one
	Took      Millis `json:"took,omitempty"`      // its duration
	Queue     string `json:"queue,omitempty"`     // of its job
	Error     string `json:"error,omitempty"`     // the first line of its error
	IsCrash   bool   `json:"is_crash,omitempty"`
	IsDiscard bool   `json:"is_discard,omitempty"`

	CompletedAt Millis `json:"completed_at,omitempty"` // when a completion last ended a streak
	Peak        int    `json:"peak,omitempty"`         // the points of the longest streak that has lately ended
	PeakAt      Millis `json:"peak_at,omitempty"`

	Since     Millis `json:"since,omitempty"` // when the taker fell behind; 0 if it is not behind
	PausedAt  Millis `json:"paused_at,omitempty"`
	Pause     Millis `json:"pause,omitempty"`
	Overtaken Millis `json:"overtaken,omitempty"` // the start, after Since, of a job that another taker has completed

	// Members are the takers for which the streak of Newcomers stands.
	Members []Taker `json:"members,omitempty"`

	// The rest is a view of the present, which the taker's node renews.
	Overdue     int               `json:"overdue,omitempty"`      // attempts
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

// Miss adds a miss that has just ended. If the taker is behind and has started that attempt after
// its last pause, the next pause begins.
func (r *Streak) Miss(now Millis, m Miss) {
	r.Forget(now)
	start := now - m.Took
	if r.Points == 0 {
		r.Began = start
	}
	r.Points += m.Points
	r.MissedAt, r.Took, r.Queue, r.Error = now, m.Took, m.Queue, m.Error
	r.IsCrash, r.IsDiscard = m.IsCrash, m.IsDiscard
	if r.Since != 0 && start >= r.PausedAt+r.Pause/2 { // a probe is claimed just before it starts
		r.PausedAt, r.Pause = now, min(2*r.Pause, longestPause)
	}
}

// Complete ends the streak.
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

// Forget drops what is too old to count. It also drops what lies far ahead, after a clock was set back.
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

// HasCrashedSince reports that the last miss is a crash after the start of an attempt. If that attempt
// crashes too, both count as one.
func (r *Streak) HasCrashedSince(start Millis) bool { return r.IsCrash && start < r.MissedAt }

// HasMissedLately is false once the misses are too old to keep a taker from work.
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

// IsNamed reports that the fault is clearly the taker's. Since it fell behind, another taker has
// started a job and completed it, and this one has tried again and missed.
//
// Any further crash is enough. Crashes are noticed late, so all waiting jobs may be at risk by then,
// and the taker has none left to try.
func (r *Streak) IsNamed(now Millis) bool {
	hasMissedAgain := r.PausedAt > r.Overtaken || r.IsCrash && r.MissedAt > r.Since+firstPause
	return r.Overtaken != 0 && hasMissedAgain && r.hasMissedWithin(now, namedFor)
}

// IsDoubtful reports that the misses and the overdue attempts are too many for a good taker.
func (r *Streak) IsDoubtful() bool { return r.length() >= DoubtfulFrom }

func (r *Streak) length() int { return r.Points + CrashPoints*r.Overdue }

// IsWorthSharing is false for a streak with a single error. So a kind that fails now and then costs Redis nothing.
func (r *Streak) IsWorthSharing() bool {
	return max(r.length(), r.Peak) > ErrorPoints || len(r.Leaves) > 0
}

// Equal compares all fields.
func (r *Streak) Equal(other Streak) bool { return reflect.DeepEqual(*r, other) }

// Merge joins two streaks that both began as base. Several nodes can count for one pull worker, and the
// sweeper counts the crashes of nodes.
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
