package check

import (
	"fmt"
	"slices"

	"github.com/kelpiehq/kelpie/chaos/history"
)

// verbsOf lists the verbs that the log may have for each outcome of a pull worker.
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

// leaseExpired reports whether an attempt ended by the silence of a pull worker. Verb K also ends
// the only attempt of a job whose node stops or loses its session.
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
		j.checked(Condemned, 1)
		worker := workers[a]
		_, culprit := j.causeOfSilence(a, worker)
		if culprit == nil && worker == "" && j.h.Run.Settings.PullDurable { // the answer may have died with its node
			culprit = j.faults.causeOfDeath(a.session, j.bornAt(a.session), j.at(history.Step{US: a.end.us, T: never - clockSlop}))
		}
		if culprit == nil && (worker != "" || !j.pollTimedOut(a)) {
			j.violated(Condemned, "the lease of %s with fence %d expired, but no fault had killed or stopped its worker", a.key, a.fence)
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

// lastClaimOf returns until when a node may claim jobs for a poll that timed out during this fault. If the
// node's machine had no network, TCP delivers the poll afterwards, and it doubles its pause with each try.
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
		j.checked(Condemned, 1)
		if taken := a.end.verb == "" || a.end.verb == "L" && !a.end.pulled; taken && !j.faults.lossBefore(j.at(history.Step{US: a.end.us, T: never})) {
			j.violated(Condemned, "%s had a durable lease of %s with fence %d, and lost it with its node %s", r.Worker, a.key, a.fence, r.Node)
		}
	}
}

// causeOfSilence explains why a node ended the attempt of a pull worker. worker is "" if no
// ledger has the attempt; then a fault of any worker explains it.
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
			have[ExpiredLeases]++
		}
		switch us, over := j.log.over[a.session]; {
		case !over || a.end == nil || !j.later(a.end.us, us):
		case j.leaseExpired(a):
			have[OrphansExpired]++
		case a.end.pulled && a.end.verb == "C":
			have[OrphansDone]++
		}
	}
	for _, m := range j.h.Marks {
		switch {
		case m.E != history.Answer:
		case m.Status == "lost" && !m.Again && !j.log.removed[key{m.Queue, m.ID}]:
			have[LostLeases]++
		case m.Status == "ok" && m.Via != m.Node:
			have[Elsewhere]++
		}
	}
	for _, b := range j.faults.all {
		h := b.hits[0]
		cut := func(r *run) bool { return r.Worker == h.Target && r.PID == h.PID && r.ended == 0 }
		if h.Signal == "KILL" && slices.ContainsFunc(j.runs.all, cut) {
			have[WorkerKills]++
		}
	}
}
