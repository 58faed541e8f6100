package jobrun

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/rules/blame"
)

// A node with a full disk fails every job that it takes, and would use up the attempts of sound jobs. Circuit
// breakers prevent that. Their rules are in package blame, which knows nothing of claims, so the functions here
// translate a Claim or a Result into the facts that these rules need.
//
// Package blame has two words of its own. A taker is a node or a pull worker. A miss is an attempt that has ended
// in an error, a discard, a timeout or a crash.
//
// The opposite case is a job that crashes its nodes. Room and Claim.Places limit how many such suspects run
// together.

// AtRisk returns a key for Fetch.Kinds that makes a claim skip the jobs of a kind that are at risk. A job is
// at risk if it has crashed, or has failed and has one attempt left: see blame.Job. If owner is not empty,
// the key covers only jobs that had most of their misses on that node or worker. The limit for the key
// must be 0.
func AtRisk(kind string, owner blame.Taker) string { return kind + "!" + string(owner) }

// Lasting returns a key for Fetch.Kinds that makes a claim skip the jobs of a kind that never expire. The limit for
// the key must be 0.
func Lasting(kind string) string { return kind + "!!!" }

// AnyOwner is an owner for AtRisk. The key then covers all jobs at risk that can wait for another node or
// worker, wherever they had their misses: see blame.LeavesAny.
const AnyOwner blame.Taker = "!"

// LeavesAtRisk reports whether limits, a value of Fetch.Kinds, has an AtRisk key that makes this node or
// worker skip some jobs of a kind.
func LeavesAtRisk(limits map[string]int, kind string, taker blame.Taker) bool {
	return slices.ContainsFunc([]blame.Taker{"", AnyOwner, taker}, func(owner blame.Taker) bool {
		_, leaves := limits[AtRisk(kind, owner)]
		return leaves
	})
}

// missPoints gives the weight of each reason of a failure that may be the fault of the taker. A timeout weighs as
// much as a crash.
var missPoints = map[string]int8{
	jobdata.ReasonFailed: blame.ErrorPoints, jobdata.ReasonPanic: blame.ErrorPoints, jobdata.ReasonTimeout: blame.CrashPoints, jobdata.ReasonStalled: blame.CrashPoints,
}

// RiskOf returns what package blame needs to decide whether the job of a claim is at risk. It describes
// the job as it was before this attempt.
func RiskOf(c *Claim) blame.Job {
	j := blame.Job{Spent: c.tries.Spent, MaxAttempts: c.header.MaxAttempts, Crashes: c.tries.Stalls, Expires: c.header.Expires > 0}
	if j.IsAtRisk() {
		j.MissedOn, j.HasJustCrashed = misses(c.tries)
	}
	return j
}

// RetryOf describes the job of a claim for the rule that lets retries wait for the end of an outage.
func RetryOf(c *Claim) blame.Retry { return blame.RetryOf(&c.header, c.tries) }

// PutOff makes Unstarted delay the job of a claim, because its retry waits for the end of an outage.
func PutOff(c *Claim, delay blame.Millis) { c.putOff = time.Duration(delay) * time.Millisecond }

// HasMissedOn reports whether an earlier attempt of the job ended on this node or worker with an error,
// a panic, a timeout or a crash.
func HasMissedOn(c *Claim, taker blame.Taker) bool {
	takers, _ := misses(c.tries)
	return slices.Contains(takers, taker)
}

// misses returns the taker of each miss in a history, newest first, and whether the newest miss was a crash. It
// leaves out discards.
func misses(t jobdata.AttemptHistory) (takers []blame.Taker, isNewestCrash bool) {
	blamed := t.Blamed()
	for i, failure := range t.Failures() {
		if missPoints[failure.Reason] == 0 {
			continue
		}
		if takers == nil {
			isNewestCrash = failure.Reason == jobdata.ReasonStalled
		}
		takers = append(takers, blame.Taker(blamed[i]))
	}
	return takers, isNewestCrash
}

// StartOf returns when a job was claimed, by the clock of Redis. The fence of a claim is that time in µs.
func StartOf(c *Claim) blame.Millis { return c.Fence / 1000 }

// SetWorker records which pull worker runs an attempt. If the attempt fails, the job's history keeps the name.
func SetWorker(c *Claim, name string) { c.tries.Worker = name }

// WorkerOf returns the name that SetWorker has recorded, or "".
func WorkerOf(c *Claim) string { return c.tries.Worker }

// IsFailure reports whether the attempt ended with an error, a panic or a timeout. It is false after
// Discard and for an undecodable input, since the job then gets no further attempt.
func (s *Result) IsFailure() bool { return s.isFailure }

// MissOf returns what a result adds to the blame.Streak (the misses in a row) of the node or worker that ran the
// attempt. It sets only Points, IsCrash and IsDiscard.
func MissOf(s *Result) blame.Miss {
	m := blame.Miss{Points: int(s.points)}
	if !s.isFailure {
		m.IsCrash, m.IsDiscard = s.points == blame.CrashPoints, s.points == blame.ErrorPoints
	}
	return m
}

// Crashed returns the result of an attempt whose process has died, as its pull worker has reported. The argument
// "shared" says that the worker also held another job, which may be the cause. The function stall decides what the
// crash costs the job.
func Crashed(c *Claim, node string, shared bool, why error) *Result {
	s := stall(c, c.history(), node, shared, why)
	s.points = blame.CrashPoints
	return s
}

// Vanished is like Crashed, for an attempt whose pull worker has not been heard from for the duration silence.
func Vanished(c *Claim, node string, shared bool, silence time.Duration) *Result {
	return Crashed(c, node, shared, fmt.Errorf("worker %s was silent for %v", c.tries.Worker, silence))
}

// Room says how many suspects may run at a time on a node. A suspect is a job that was running during two crashes
// of nodes or workers, and may have caused them.
type Room struct {
	Free int // unused slots for suspects
	All  int // all slots for suspects, used or not
}

// room formats Suspects as an argument of the exchange script.
func (x Fetch) room() string {
	return strconv.Itoa(max(x.Suspects.Free, 0)) + " " + strconv.Itoa(max(x.Suspects.All, 0))
}

// Places returns how many of a node's slots for suspects this job occupies. Its argument is the number of all these
// slots. A job that is not a suspect occupies none.
//
// With 16 slots, a job occupies 1 after two crashes, then 2, 4 and 8, and all 16 after six crashes. With more
// slots, the number grows faster, and also reaches all after six crashes. So a job that crashes nodes is soon the
// only suspect on its node. internal/store/lua/exchange/claim.lua applies the same rule.
func (c *Claim) Places(all int) int {
	if !c.IsSuspect() {
		return 0
	}
	further := float64(min(c.tries.Stalls-jobdata.SuspectCrashes, 4))
	return min(int(math.Round(math.Pow(float64(max(all, 16)), further/4))), all)
}
