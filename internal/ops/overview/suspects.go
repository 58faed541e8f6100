package overview

import "fmt"

// A job that was running during two crashes is a suspect, because it may have caused them. Suspects run only a few
// at a time. After two crashes of a busy node there can be many, and their queue then moves slowly although workers
// are free. The rule here tells the operator why, and that the wait ends by itself.

const ruleSuspects Rule = "suspects"

// manySuspects is the number of suspects at which a queue is reported. Fewer suspects are reported only once they
// are stuck.
const manySuspects = 10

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

// waitsOnlyAsSuspects reports whether the queue's waiting jobs are probably just suspects, which the next claim
// will delay again. Such jobs are no sign that the queue falls behind.
func waitsOnlyAsSuspects(q *Queue) bool {
	return q.suspects >= manySuspects && q.Waiting <= q.Delayed
}
