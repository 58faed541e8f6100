package blame

// A broken taker (a node or a pull worker) does not always fail its jobs. They may just hang, and then no error
// appears until their timeout. The rules here detect that earlier, by comparing running attempts with completed
// ones.
//
// Suppose that the longest completed job of a kind took 20 s. An attempt is then overdue after 60 s without a sign
// of life. If three attempts are overdue on vm3, while other takers complete jobs that started later, vm3 is
// reported to operators after 10 more seconds. A single overdue attempt can be enough if it keeps all other jobs of
// the queue from starting.

const (
	// MinOverdue is the least time without a sign of life after which an attempt is overdue.
	MinOverdue = 10 * second
	// OverdueFactor is how many times longer than the longest completed run an attempt must be silent to be
	// overdue.
	OverdueFactor = 3
	// HangFrom is the number of overdue attempts that look like a hang.
	HangFrom = 3

	// confirmAfter is how long the evidence must last before a taker is reported. In that time the other takers can
	// publish their own long runs and overdue attempts, which may show that the jobs are just slow.
	confirmAfter = 10 * second
)

// Runs describes the completed attempts of a kind in one queue, on all takers.
type Runs struct {
	NewestStart, LastEnd Millis // 0 if none has completed
	Longest              Millis
}

// IsOverdue reports whether an attempt is overdue. silent is the time since its start, its last save or its last
// new progress. No attempt is overdue before a job of the kind has completed. The caller must leave out an attempt
// if the same taker has completed one that started later.
func (r Runs) IsOverdue(silent Millis) bool {
	return r.LastEnd != 0 && silent > max(OverdueFactor*r.Longest, MinOverdue)
}

// StandsStill reports that no attempt has completed for 20 s, which is longer than the takers need to publish a
// completion.
func (r Runs) StandsStill(now Millis) bool { return now-r.LastEnd > MinOverdue+confirmAfter }

// Hang collects the evidence that one taker hangs with one kind in one queue.
type Hang struct {
	Starts      []Millis // the start times of the overdue attempts, sorted
	HoldsLimit  bool     // the overdue attempts use up the queue's whole concurrency limit
	HoldsGroups bool     // they block the groups of the waiting jobs, and Runs.StandsStill is true
	GoodStart   Millis   // the newest start of an attempt that this taker has completed

	since Millis // all of the evidence has held since then
}

// HoldsQueue reports that the overdue attempts keep the other takers from starting any job. The others then cannot
// show that they do better by completing newer jobs.
func (h *Hang) HoldsQueue() bool { return h.HoldsLimit || h.HoldsGroups }

// IsNamed reports whether operators should be told that the taker hangs. Call it every few seconds, because the
// evidence must last for confirmAfter. r is the taker's record of failed and overdue attempts, and v sums up the
// other takers. At least one other taker must be healthy (Verdict.Good), and one of two cases must apply:
//
//   - The taker has at least three overdue attempts, and a job that started after the third of them has completed.
//     Its points for failed and overdue attempts must also have reached v.Threshold, which rises if the other
//     takers have such attempts too.
//   - Its overdue attempts block the queue, and the newest completed job ran on another taker. The kind must also
//     have worked recently: some job has completed since one minute before the first overdue attempt began.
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
