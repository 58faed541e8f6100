package blame

const (
	// MinOverdue is the least time without a sign of life after which an attempt is overdue.
	MinOverdue = 10 * second
	// OverdueFactor times the longest completed run of a kind makes an attempt overdue.
	OverdueFactor = 3
	// HangFrom is the number of overdue attempts that look like a hang.
	HangFrom = 3

	// confirmAfter lets the others report their long runs and their own overdue attempts.
	confirmAfter = 10 * second
)

// Runs describes the completed attempts of a kind in one queue, on all takers.
type Runs struct {
	NewestStart, LastEnd Millis // 0 if none has completed
	Longest              Millis
}

// IsOverdue judges an attempt by the time since its start, its last save or its last new progress.
// The caller leaves out attempts that began before one that has completed on the same taker.
func (r Runs) IsOverdue(silent Millis) bool {
	return r.LastEnd != 0 && silent > max(OverdueFactor*r.Longest, MinOverdue)
}

// StandsStill reports that no attempt has completed for longer than the takers need to report one.
func (r Runs) StandsStill(now Millis) bool { return now-r.LastEnd > MinOverdue+confirmAfter }

// Hang has the overdue attempts of one taker, kind and queue.
type Hang struct {
	Starts      []Millis // sorted
	HoldsLimit  bool     // the taker's overdue attempts hold all places of the queue's limit
	HoldsGroups bool     // they hold the groups of the queue's waiting jobs, and the kind stands still
	GoodStart   Millis   // the newest start of an attempt that this taker has completed

	since Millis // all of the evidence has held since then
}

// HoldsQueue reports that nothing is left for the others, so that they cannot overtake the taker.
func (h *Hang) HoldsQueue() bool { return h.HoldsLimit || h.HoldsGroups }

// IsNamed reports that the taker seems to hang while another one does not. Call it every few seconds.
func (h *Hang) IsNamed(now Millis, r *Streak, v Verdict, runs Runs) bool {
	isOvertaken := len(h.Starts) >= HangFrom && r.length() >= v.Threshold && runs.NewestStart > h.Starts[HangFrom-1]
	stopsOthers := len(h.Starts) > 0 && h.HoldsQueue() && runs.NewestStart > h.GoodStart && runs.LastEnd > h.Starts[0]-minute
	if v.Good == 0 || !isOvertaken && !stopsOthers {
		h.since = 0
		return false
	}
	if h.since == 0 {
		h.since = now
	}
	return now-h.since >= confirmAfter
}
