package overview

import (
	"fmt"
	"strings"
	"time"
)

// A queue with a capacity refuses new jobs once it holds that many unfinished jobs. Its producers then get errors,
// so an operator must know. The rule here reports such a queue, and chooses its advice by why the jobs stay: they
// are delayed, the queue is paused, or workers are lacking.

// refusedWithin is how long a queue still counts as full after it has refused a job. The count alone is not enough,
// because under load a full queue is often a few jobs below its capacity.
const refusedWithin = time.Minute

// AdviceFull says what to do about a queue that is at its capacity.
func AdviceFull(name string) string {
	return "add workers, slow its producers down, or raise the capacity: kelpie queues limit " + name + " --capacity N"
}

// open counts the unfinished jobs, which are the jobs that a capacity limits.
func (q *Queue) open() int64 { return q.Waiting + q.Delayed + q.Active }

func (s *Snapshot) full(q *Queue) *Problem {
	refuses := s.At.Sub(q.RefusedAt.Add(-q.Ahead)) < refusedWithin && 2*q.open() >= q.Capacity
	if q.Capacity == 0 || q.open() < q.Capacity && !refuses {
		return nil
	}
	p := &Problem{
		Rule: RuleFull, Action: ActionQueue, Jobs: q.open(), Advice: AdviceFull(q.Name), Title: "Queue " + q.Name + " is full.",
		Detail: fmt.Sprintf("It has %s, and its capacity is %s.", count(q.open(), "open job"), digits(q.Capacity)),
	}
	if 2*q.Delayed > q.open() { // workers would not help
		p.Detail += " Of these jobs " + digits(q.Delayed) + " are delayed."
		p.Advice = "remove delayed jobs, slow its producers down, or raise the capacity: kelpie queues limit " + q.Name + " --capacity N"
		if q.Totals.Retried > 0 {
			p.Advice += "; to run the retries now: kelpie jobs reschedule -q " + q.Name + " --failed yes --delay 0"
		}
	} else if q.Paused {
		p.Detail += " It is paused."
		p.Advice = "kelpie queues resume " + q.Name
	} else if why, advice := s.obstruction(q); why != "" {
		p.Detail, p.Advice = p.Detail+" "+why, advice
	}
	if q.Totals.Refused > 0 {
		p.Detail += " It has refused " + count(q.Totals.Refused, "job") + " so far."
	}
	return p
}

// noteFullRedis extends advice that says to retry or reschedule jobs. A full Redis refuses both, so the operator
// must free memory first.
func (s *Snapshot) noteFullRedis(p *Problem) {
	isAtLimit := s.Redis.MaxBytes > 0 && s.Redis.Bytes >= s.Redis.MaxBytes
	full := isAtLimit || s.Redis.isFull
	for _, command := range []string{"kelpie dead retry", "kelpie jobs retry", "kelpie jobs reschedule"} {
		if full && strings.Contains(p.Advice, command) {
			p.Advice = "Redis is full, so first raise maxmemory or remove jobs; then " + p.Advice
			return
		}
	}
}
