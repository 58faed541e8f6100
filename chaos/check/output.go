package check

import (
	"slices"
	"strings"

	"github.com/kelpiehq/kelpie/chaos/internal/evidence"
)

// A handler can write output, which a reader follows through the HTTP API while the job runs. Faults kill the nodes
// of both writers and readers, and repeat writes. The reader must still end up with exactly the text of the job's
// last attempt, or be told that the end is missing. In a chaos run each attempt writes a text that depends only on
// its fence, so the judge can compute the expected text and compare it byte by byte.

// followed is the name of the rule for the output of jobs. The rule assumes that no dead job is retried.
const followed = "output"

// checkOutputs compares the text that each reader (a "follower") had in the end with the text of the last attempt.
func (j *judge) checkOutputs() {
	for _, got := range j.h.Followed {
		k := key{got.Queue, got.ID}
		j.checked(followed, 1)
		if !got.HasEnded {
			j.violated(followed, "%s: its follower did not see it end", k)
			continue
		}
		j.countFollower(got)
		runs := j.runs.byJob[k]
		if len(runs) == 0 {
			continue
		}
		if !got.IsLate && len(got.Pieces) > 0 {
			j.countMinute(evidence.MinutesWithOutput, runs[0].T)
		}
		mayLose := j.faults.lossWithin(runs[0].T, runs[len(runs)-1].T+aftermath.Microseconds()) != nil
		// Redis may also have lost writes if the job began during such a fault.
		if earlier, at := j.faults.lossAfter(runs[0].T); earlier != nil && at <= runs[0].T {
			mayLose = true
		}
		j.checkText(got, mayLose)
	}
}

func (j *judge) countFollower(got evidence.Followed) {
	if !got.IsLate {
		j.events[evidence.FollowedOutputs]++
		j.events[evidence.RestartedOutputs] += min(got.Restarts, 1)
		j.events[evidence.FollowersOfNewNode] += min(got.Switches, 1)
	}
}

// checkText checks the text that one reader got. A wrong byte is never allowed. If Redis may have lost writes
// (mayLose), the text may have a gap, lack its end, or belong to an attempt that Redis then forgot.
func (j *judge) checkText(got evidence.Followed, mayLose bool) {
	k, whole, end := key{got.Queue, got.ID}, "", 0
	for n := range evidence.OutputLines {
		whole += evidence.OutputLine(got.Fence, n)
	}
	for _, p := range got.Pieces {
		if p.Offset < end || p.Offset > len(whole) || !strings.HasPrefix(whole[p.Offset:], p.Text) {
			j.violated(followed, "%s: the text at %d is not what attempt %d wrote there: %.40q", k, p.Offset, got.Fence, p.Text)
			return
		}
		if p.Offset > end && !mayLose {
			j.violated(followed, "%s: bytes %d to %d are left out without a cause", k, end, p.Offset)
			return
		}
		end = p.Offset + len(p.Text)
	}
	claims := j.log.byJob[k]
	if mayLose || len(claims) == 0 {
		return
	}
	last := claims[len(claims)-1]
	wroteAll := slices.ContainsFunc(j.runs.byJob[k], func(r *run) bool { return r.Fence == last.fence && r.ended != 0 && r.outcome != "cut" })
	switch {
	case !wroteAll || last.end == nil || last.end.verb == "": // a fault has ended the last attempt
	case got.Fence != last.fence:
		j.violated(followed, "%s: the reader has the text of attempt %d, but the last one is %d", k, got.Fence, last.fence)
	case end < len(whole) && !got.Warned:
		j.violated(followed, "%s: the text ends after %d of %d bytes, and nothing says so", k, end, len(whole))
	}
}
