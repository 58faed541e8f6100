package check

import (
	"fmt"
	"slices"

	"github.com/kelpiehq/kelpie/chaos/history"
)

// A pull worker leases jobs from a node over HTTP, and may send its results to any node. If the worker falls
// silent, its lease expires and the job goes to another worker. For chaos runs with such workers, the judge checks
// three things:
//
//   - The answer that a worker got for a result agrees with the log.
//   - A lease expires only if a fault explains it.
//   - A durable lease survives the end of the node that granted it.

// verbsOf maps the outcome that a pull worker sends to the verbs that the log may show for it: C completed, R
// retry, D dead, S snoozed and L released. Further verbs are X (cancelled), T and K (see leaseExpired), and "" if
// the job was taken from a dead node.
var verbsOf = map[string][]string{
	"completed": {"C"}, "failed": {"R", "D"}, "dead": {"D"}, "snoozed": {"S"}, "released": {"L"},
}

func (j *judge) claimOfMark(m history.Mark) *attempt {
	return j.claimOf(claimKey{key{m.Queue, m.ID}, m.Fence, m.Node}, m.T)
}

// checkAnswers compares the answers that pull workers got for their results with the log.
func (j *judge) checkAnswers() {
	if j.h.Final == nil { // the log may be incomplete
		return
	}
	for _, m := range j.h.Marks {
		if m.E != history.Answer {
			continue
		}
		a := j.claimOfMark(m)
		if a == nil { // checkClaim reports it
			continue
		}
		j.checked(Settlement, 1)
		counted, want := a.end != nil && a.end.pulled, verbsOf[m.Outcome]
		if m.Status == "cancelled" {
			want = []string{"X"}
		}
		told := fmt.Sprintf("%s answered %q when %s settled %s with fence %d as %s", m.Via, m.Status, m.Worker, a.key, m.Fence, m.Outcome)
		switch lost := m.Status == "lost"; {
		case lost && counted && !m.Again:
			j.violated(Settlement, "%s, but the result counted", told)
		case !lost && !counted:
			j.violated(Settlement, "%s, but the log has no such result", told)
		case !lost && !slices.Contains(want, a.end.verb):
			j.violated(Settlement, "%s, but the log has verb %s", told, a.end.verb)
		}
	}
}

// leaseExpired reports whether an attempt ended because its pull worker fell silent. Verb T always means that. Verb
// K has a second meaning, which must be ruled out: a node that stops or loses its session also uses K to end a
// job's only attempt.
func (j *judge) leaseExpired(a *attempt) bool {
	if a.end == nil || a.end.verb != "K" {
		return a.end != nil && a.end.verb == "T"
	}
	onNode := slices.ContainsFunc(j.runs.byJob[a.key], func(r *run) bool { return r.claim == a && r.Worker == "" })
	ended := j.at(history.Step{US: a.end.us, T: never - clockSlop})
	return !onNode && (a.max != 1 || j.h.Run.Settings.PullDurable || j.faults.causeOfDeath(a.session, j.bornAt(a.session), ended) == nil)
}

// checkSilentWorkers checks that a fault, or a poll that timed out, explains each lease that expired.
func (j *judge) checkSilentWorkers() {
	workers := map[*attempt]string{}
	for _, m := range j.h.Marks {
		if m.Worker != "" {
			workers[j.claimOfMark(m)] = m.Worker
		}
	}
	for _, a := range j.log.attempts {
		if !j.leaseExpired(a) {
			continue
		}
		j.checked(declaredDead, 1)
		worker := workers[a]
		_, culprit := j.causeOfSilence(a, worker)
		// The node may have died before the worker got the job.
		if culprit == nil && worker == "" && j.h.Run.Settings.PullDurable {
			culprit = j.faults.causeOfDeath(a.session, j.bornAt(a.session), j.at(history.Step{US: a.end.us, T: never - clockSlop}))
		}
		if culprit == nil && (worker != "" || !j.pollTimedOut(a)) {
			j.violated(declaredDead, "the lease of %s with fence %d expired, but no fault had killed or stopped its worker", a.key, a.fence)
		}
	}
}

// pollTimedOut reports whether a node claimed a job for a poll that timed out during a fault.
func (j *judge) pollTimedOut(a *attempt) bool {
	claimed := j.at(history.Step{US: a.us})
	return slices.ContainsFunc(j.h.Marks, func(m history.Mark) bool {
		if m.E != "timeout" || m.Node != nodeOf(a.session) || claimed < m.Sent-clockSlop {
			return false
		}
		return j.faults.during(m.Sent, m.T, func(b *fault) bool { return claimed <= b.lastClaimOf(m)+clockSlop }) != nil
	})
}

// lastClaimOf returns until when a node may claim jobs for a poll that timed out during this fault. That is usually
// the moment of the timeout. But if the node's machine had no network, TCP delivers the poll after the fault, and
// doubles its pause with each try. So a poll that was sent 4 s before the network returned may arrive up to 4 s
// after that, and stays open for its usual time.
func (b *fault) lastClaimOf(poll history.Mark) int64 {
	if !b.is("machine-cut") || b.hits[0].Target != poll.Node || b.end == never || b.end < poll.Sent {
		return poll.T
	}
	arrives := b.end + (b.end - poll.Sent)
	return arrives + (poll.T - poll.Sent)
}

// checkDurable checks that the end of a node took no durable lease from a worker.
func (j *judge) checkDurable() {
	if !j.h.Run.Settings.PullDurable {
		return
	}
	for _, r := range j.runs.all {
		a := r.claim
		if a == nil || a.end == nil || r.Worker == "" {
			continue
		}
		j.checked(declaredDead, 1)
		if taken := a.end.verb == "" || a.end.verb == "L" && !a.end.pulled; taken && !j.faults.lossBefore(j.at(history.Step{US: a.end.us, T: never})) {
			j.violated(declaredDead, "%s had a durable lease of %s with fence %d, and lost it with its node %s", r.Worker, a.key, a.fence, r.Node)
		}
	}
}

// causeOfSilence returns the fault that explains why a pull worker lost its job, with a sentence about it. The
// argument "worker" is "" if no worker has recorded the attempt. A fault of any worker then explains the loss.
func (j *judge) causeOfSilence(a *attempt, worker string) (string, *fault) {
	from, to := j.at(history.Step{US: a.us}), j.at(history.Step{US: a.end.us, T: never})
	for _, b := range slices.Backward(j.faults.all) {
		h := b.hits[0]
		if h.Aim == "worker" && h.Signal != "TERM" && (worker == "" || worker == h.Target) && h.T-clockSlop <= to && b.end >= from-clockSlop {
			return fmt.Sprintf("the job was taken from worker %s, which was hit by %s", h.Target, b.kind), b
		}
	}
	return "", nil
}

// countPulls counts the coverage events of pull workers.
func (j *judge) countPulls(have map[string]int) {
	for _, a := range j.log.attempts {
		if j.leaseExpired(a) {
			have[expiredLeases]++
		}
		switch us, over := j.log.over[a.session]; {
		case !over || a.end == nil || !j.later(a.end.us, us):
		case j.leaseExpired(a):
			have[orphansExpired]++
		case a.end.pulled && a.end.verb == "C":
			have[orphansDone]++
		}
	}
	for _, m := range j.h.Marks {
		switch {
		case m.E != history.Answer:
		case m.Status == "lost" && !m.Again && !j.log.removed[key{m.Queue, m.ID}]:
			have[lostLeases]++
		case m.Status == "ok" && m.Via != m.Node:
			have[elsewhere]++
		}
	}
	for _, b := range j.faults.all {
		h := b.hits[0]
		cut := func(r *run) bool { return r.Worker == h.Target && r.PID == h.PID && r.ended == 0 }
		if h.Signal == "KILL" && slices.ContainsFunc(j.runs.all, cut) {
			have[workerKills]++
		}
	}
}
