// Package check judges a chaos run: a test that injects faults into a running cluster. It reads only the history
// that the run recorded (see package history), so a run can be judged again later. Each part of the history answers
// one question:
//
//	log of the queues    Did a queue make a state change that the model life.Space forbids?
//	ledgers of handlers  Which handlers ran, where, under which claim and with which payload?
//	calls of producers   Which replies did the producers get, and were they true?
//	faults               Which fault explains a dead session, a lost job or a second run?
//	crontabs, messages   Did each tick of a crontab run once, and was somebody told if it did not?
//	looks at "top"       Was a person told when work stood still, and only then?
//	final state          Does what is left in Redis match the log?
//
// Redis writes the log of a queue together with each state change. Each process writes a ledger
// with the start and end of its handlers. A node claims a job when it takes it from Redis for one
// attempt. The attempt is settled when Redis stores its result. Run in these comments is history.Run,
// the settings of the chaos run. docs/glossary.md explains session, sweeper and Kelpie's other terms.
//
// # The verdict
//
// FAIL means that a rule was broken, or that a measure is over its limit.
//
// UNKNOWN means that the history proves too little: a required event was too rare (see Coverage), a
// rule could not be decided, a measure with a limit is missing, the test set-up was broken, or the run
// did not finish. FAIL takes precedence over these. A log with gaps always gives UNKNOWN, because a
// missing entry can look like a violation.
//
// On three machines, a pause of all work that is over its limit gives UNKNOWN instead of FAIL if the
// test computer itself stood still at that time (see evidence.Stall). A stall excuses nothing else.
//
// PASS means that no violation was found in this history. That does not prove that the program has none.
//
// # What counts as an explanation
//
// A session may be declared dead if it was killed, frozen, asked to stop or cut off from Redis,
// and for some seconds after that. An outage of Redis or a full Redis does not explain a dead
// session, so neither may cost a job an attempt.
//
// The lease of a pull worker may expire only if the worker was killed or frozen, and not after
// SIGTERM. Durable leases outlive the node that granted them, so the end of a node does not explain
// the loss of one.
//
// A job may be lost only if Redis lost writes after it had accepted the job, and
// only within the window of Run.Loss. A kill of a Redis that syncs each write
// explains nothing.
//
// A job that an operator removed is not lost. A bulk operation, such as a retry of all dead jobs,
// explains each matching state change in its queue while it runs. If the history has no end of the
// operation, it also explains all later ones.
//
// A second run of a job is right if the first attempt failed, snoozed, was handed
// back or was retried by an operator. All other second runs are duplicates and need
// a cause.
//
// No fault of a node or a worker explains a second start of a job with one attempt.
// That is right only if its handler snoozed, its pull worker released it, an operator
// retried it, or Redis lost writes.
//
// A flow that ran while Redis lost writes may run a job twice, and lose its start, a retry or a
// cancel. Its steps must still start in order, and count each job once.
//
// The recovery time after the kill of a node is measured from that kill, with two exceptions. If the
// sweeper is killed during the recovery, it is measured from that later kill. If the last sweeper
// started too late to have known the dead node, it must wait for a whole lease from its own start.
// The time is then measured from the end of that lease.
//
// # Clocks
//
// The order of events in a queue comes from its log, which has the times of Redis. Faults and ledgers
// have the times of the test machine. To compare them, the judge uses the paired readings of both
// clocks in the history, with a tolerance of 100 ms. On a Redis Cluster the same tolerance applies
// between two logs.
//
// # Not judged
//
//   - The order of jobs with the same priority, unless the queue has groups.
//   - The share of the workers that a group gets.
//   - The recovery time, apart from the limits in Run.Bars.
//   - How late jobs start, apart from those limits, unless the run is a soak test.
//   - The number of jobs that a session holds in Redis, because a worker slot is free before Redis
//     knows it. The judge does limit the handlers that run at once in a process, and the claims in
//     one call.
package check

import (
	"fmt"
	"slices"
	"time"

	"github.com/kelpiehq/kelpie/chaos/history"
)

// Judge returns the verdict on a history. It does not change the history, and is
// safe for concurrent use.
func Judge(h *history.History) *Verdict {
	begun := time.Now()
	j := &judge{h: h, v: &Verdict{Measures: map[string]float64{}}, rules: map[string]*Invariant{}, events: map[string]int{}, minutes: map[minuteOf]bool{}}
	j.v.Invariants = make([]Invariant, len(Rules))
	for i, r := range Rules {
		j.v.Invariants[i] = Invariant{Name: r.Name, Sentence: r.Sentence, Verdict: Pass}
		j.rules[r.Name] = &j.v.Invariants[i]
	}
	j.faults = readFaults(h)
	j.log = j.replay()
	j.calls = readCalls(h, j.faults)
	j.runs = j.readRuns()
	j.matchCalls()
	j.slots = j.occupancy()
	j.v.Measures[MeasureLost] = 0
	for _, check := range []func(){
		j.checkProducers, j.checkHandlers, j.checkFinalState, j.checkCounters, j.checkAllEnded,
		j.checkLinearizable, j.checkPauses, j.checkDeadSessions, j.checkGracefulStops, j.checkFullRedis,
		j.checkDuplicates, j.checkOnce, j.checkUnique, j.checkTicks, j.checkAnswers, j.checkSilentWorkers, j.checkDurable,
		j.checkBreakers, j.checkGroups, j.checkFlows, j.checkAnnounced, j.checkRefused, j.checkAhead, j.checkResume, j.checkSignals, j.checkGrowth, j.checkMachines,
		j.checkTakenAhead, j.checkEdits, j.checkOutputs, j.checkHealthy, j.checkLines, j.checkCrontabs, j.checkTold, j.checkQuiet, j.checkLags, j.countCalls,
		j.measureRecovery, j.measureLateness, j.measureTicks, j.measureOtherShards,
	} {
		check()
	}
	j.countCoverage()
	j.conclude()
	j.v.Took = time.Since(begun).Microseconds()
	return j.v
}

// judge holds the state of one call of Judge.
type judge struct {
	h      *history.History
	v      *Verdict
	rules  map[string]*Invariant
	faults *faults
	log    *replay
	calls  *calls
	runs   *runs
	slots  *slotUse
	events map[string]int // the counts for Coverage that the checks have collected

	minutes map[minuteOf]bool // the events that were already counted for a minute of the run
	pauses  []workPause       // the longest pause of all work in each fault of a single machine
}

// checked counts how often a rule was checked.
func (j *judge) checked(rule string, n int) { j.rules[rule].Checked += n }

// violated records a violation of a rule.
func (j *judge) violated(rule, text string, args ...any) {
	r := j.rules[rule]
	if r.Verdict == Unknown { // the details of a failure are its violations
		r.Details = nil
	}
	r.Verdict = Fail
	r.Count++
	if len(r.Details) < MostDetails {
		r.Details = append(r.Details, fmt.Sprintf(text, args...))
	}
}

// undecided records that the history does not show whether a rule holds.
func (j *judge) undecided(rule, why string) {
	r := j.rules[rule]
	if r.Verdict == Fail {
		return
	}
	r.Verdict = Unknown
	if len(r.Details) < MostDetails {
		r.Details = append(r.Details, why)
	}
}

// logMayEndEarly is why a missing entry proves nothing. The recorder reads the log from Redis, and
// is sure to have all of it only at the end of a run.
const logMayEndEarly = "the run did not finish, so the log may be incomplete"

// notInLog records that the log lacks an entry that a rule requires.
func (j *judge) notInLog(rule, text string, args ...any) {
	if j.h.Final == nil {
		j.undecided(rule, logMayEndEarly)
		return
	}
	j.violated(rule, text, args...)
}

// conclude decides the verdict of the run.
func (j *judge) conclude() {
	var failed, unknown []string
	for _, r := range j.v.Invariants {
		switch r.Verdict {
		case Fail:
			failed = append(failed, fmt.Sprintf("%s is violated %d times: %s", r.Name, r.Count, r.Details[0]))
		case Unknown:
			unknown = append(unknown, fmt.Sprintf("%s cannot be decided: %s", r.Name, r.Details[0]))
		}
	}
	for _, b := range j.h.Run.Bars {
		limit := Bar{Measure: b.Measure, Most: b.Most, Why: b.Why, Verdict: Pass}
		have, measured := j.v.Measures[b.Measure]
		limit.Have = have
		switch stall := j.stallBehind(b); {
		case !measured:
			limit.Verdict = Unknown
			unknown = append(unknown, fmt.Sprintf("%s was not measured", b.Measure))
		case stall != nil:
			limit.Verdict = Unknown
			unknown = append(unknown, fmt.Sprintf("%s is %.6g, over %.6g, but the computer that runs the test was too slow: "+
				"it or its disk stood still for %.1f s at that time. Repeat the run on an idle computer", b.Measure, have, b.Most, float64(stall.Took)/1e6))
		case have > b.Most:
			limit.Verdict = Fail
			failed = append(failed, fmt.Sprintf("%s is %.6g, over %.6g", b.Measure, have, b.Most))
		}
		j.v.Bars = append(j.v.Bars, limit)
	}
	for _, c := range j.v.Coverage {
		if c.Have < c.Need {
			unknown = append(unknown, fmt.Sprintf("%s: %d, and %d are needed to prove anything", c.Name, c.Have, c.Need))
		}
	}
	unknown = append(unknown, j.broken()...)
	j.v.Verdict, j.v.Why = Pass, slices.Concat(failed, unknown)
	switch {
	case len(j.log.holes) > 0: // a missing entry may look like a violation
		j.v.Verdict, j.v.Why = Unknown, slices.Concat(unknown, failed)
	case len(failed) > 0:
		j.v.Verdict = Fail
	case len(unknown) > 0:
		j.v.Verdict = Unknown
	}
}

// broken lists the problems of the test itself, which keep the run from proving anything.
func (j *judge) broken() (why []string) {
	if j.h.Final == nil {
		why = append(why, "the run did not finish")
	}
	if n := len(j.log.holes); n > 0 {
		why = append(why, fmt.Sprintf("the log is incomplete, %d gaps, the first one: %s", n, j.log.holes[0]))
	}
	for _, s := range j.h.FaultEvents {
		if s.Phase == history.Health && !s.OK {
			why = append(why, fmt.Sprintf("the set-up was broken around fault %d: %s", s.N, s.Note))
			break
		}
	}
	return why
}
