package overview

import "fmt"

const ruleSuspects Rule = "suspects"

// Fewer than manySuspects are a problem only once they are stuck.
const manySuspects = 10

// suspects finds jobs that start only a few at a time after two crashes, although workers are free.
func suspects(q *Queue) *Problem {
	if q.suspects < manySuspects || q.Paused {
		return nil
	}
	return &Problem{
		Rule: ruleSuspects, Action: ActionQueue, Jobs: int64(q.suspects),
		Title: fmt.Sprintf("At least %s in %s wait for their turn after two crashes.", CountJobs(q.suspects), q.Name),
		Detail: "One of them may be the cause, so only some run at a time. " +
			"A node starts more and more of them while it does not crash. A pull worker runs one at a time.",
		Advice: "this ends by itself; to see the crashes: kelpie jobs list -q " + q.Name + " --state delayed",
	}
}

// waitsOnlyAsSuspects reports that the waiting jobs are probably suspects, which a claim is about
// to delay again.
func waitsOnlyAsSuspects(q *Queue) bool {
	return q.suspects >= manySuspects && q.Waiting <= q.Delayed
}
