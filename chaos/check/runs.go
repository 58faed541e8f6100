package check

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/kelpiehq/kelpie/chaos/history"
)

// In a chaos run, the log of each queue shows what Redis handed out, but not which handlers really ran. For that,
// each process writes a ledger, a file with the start and the end of every handler. In this file, a "run" is one
// such execution of a handler.
//
// The judge matches each run to its claim in the log, and to the call that enqueued its job. It checks the payload
// and the attempt number, and that no process ran more handlers than it has workers. Then it looks for duplicates.
// Kelpie may run a job again after a crash, so a duplicate is a violation only if no fault explains it.
//
// The verb of an attempt says how it ended: C completed, R retry, D dead, S snoozed, L released, U no handler,
// X cancelled, K dead after a crash or an interruption, and "" taken from a dead node.

// run is one run of a handler.
type run struct {
	history.Mark       // the ledger's line for its start
	ended        int64 // when it ended, by the test machine's clock; 0 if the ledger has no end
	outcome      string
	cause        string
	claim        *attempt // nil: not in the log
}

func (r *run) key() key { return key{r.Queue, r.ID} }

func (r *run) span() Span {
	return Span{Node: r.Node, Attempt: r.Attempt, Fence: r.Fence, From: r.T, To: r.ended, Outcome: r.outcome}
}

// runs are all runs of handlers.
type runs struct {
	all   []*run
	byJob map[key][]*run // in the order of their start
	maker map[key]*call  // the call that enqueued each job, as its payload says
}

type process struct {
	node string
	pid  int
}

func (j *judge) readRuns() *runs {
	r := &runs{byJob: map[key][]*run{}, maker: map[key]*call{}}
	type open struct {
		claimKey
		pid int
	}
	going := map[open][]*run{} // a list, because after a rollback one token can run twice
	for _, m := range j.h.Marks {
		at := open{claimKey{key{m.Queue, m.ID}, m.Fence, m.Node}, m.PID}
		if m.E == "start" {
			one := &run{Mark: m, claim: j.claimOf(at.claimKey, m.T)}
			r.all = append(r.all, one)
			r.byJob[at.key] = append(r.byJob[at.key], one)
			going[at] = append(going[at], one)
		} else if list := going[at]; len(list) > 0 && m.E == "end" {
			list[0].ended, list[0].outcome, list[0].cause = m.T, m.Outcome, m.Cause
			list[0].Flow = m.Flow // with what it read and added
			going[at] = list[1:]
		}
	}
	for _, list := range r.byJob {
		slices.SortStableFunc(list, func(a, b *run) int { return cmp.Compare(a.T, b.T) })
	}
	return r
}

// claimOf returns the claim of a run that started at t: the last claim with that fence by the run's node before t.
// If the node has no such claim, claimOf returns another node's claim with that fence, which checkClaim reports as
// a violation. But if Redis may have lost the right claim, it returns nil.
func (j *judge) claimOf(by claimKey, t int64) *attempt {
	own := j.log.byClaim[by]
	for _, a := range slices.Backward(own) {
		if j.at(history.Step{US: a.us, T: t}) <= t+clockSlop {
			return a
		}
	}
	if len(own) > 0 {
		return own[0]
	}
	if lost, _ := j.faults.lossAfter(t); lost != nil {
		return nil
	}
	for _, a := range j.log.byJob[by.key] {
		if a.fence == by.fence {
			return a
		}
	}
	return nil
}

// checkHandlers compares each run with its claim, its call and its payload.
func (j *judge) checkHandlers() {
	j.checkConcurrency()
	for _, r := range j.runs.all {
		j.checkClaim(r)
		j.checkPayload(r)
	}
	j.checkStoredPayloads()
}

// checkClaim checks that the handler's node had claimed the job, and that the attempt number
// is right.
func (j *judge) checkClaim(r *run) {
	j.checked(Phantom, 1)
	a := r.claim
	switch {
	case a == nil && j.h.Final == nil:
		j.undecided(Phantom, logMayEndEarly)
		return
	case a == nil:
		_, emptied := j.log.whole[r.Queue]
		if lost, _ := j.faults.lossAfter(r.T); lost == nil && !emptied {
			j.violated(Phantom, "%s ran on %s with fence %d, but the log has no such claim", r.key(), r.Node, r.Fence)
		}
		return
	}
	if nodeOf(a.session) != r.Node {
		j.violated(Settlement, "%s ran on %s, but %s had claimed it", r.key(), r.Node, a.session)
	}
	if r.Attempt != a.spent+1 {
		j.violated(attempts, "%s ran as attempt %d after %d attempts spent", r.key(), r.Attempt, a.spent)
	}
	if r.outcome == "cut" && (r.cause == "shutdown" || r.cause == "session lost") && a.end != nil && (a.end.verb == "R" || a.end.verb == "D") {
		j.violated(graceful, "%s was cut short by its node (%s), and that spent an attempt", r.key(), r.cause)
		j.v.Measures[SpentGraceful]++
	}
}

// checkPayload checks the checksum of a run's payload, and the call that the payload names.
func (j *judge) checkPayload(r *run) {
	j.checked(payload, 1)
	if strings.HasPrefix(r.Sum, "bad: ") {
		j.violated(payload, "%s arrived on %s as %s", r.key(), r.Node, r.Sum)
		return
	}
	c := j.calls.byOp[r.Op]
	switch {
	case c == nil:
		j.violated(Phantom, "%s ran for call %q, which nobody made", r.key(), r.Op)
		return
	case c.Sum != "" && r.Sum != "" && c.Sum != r.Sum && !j.calls.setsPayload(r.ID, r.Sum):
		j.violated(payload, "%s arrived on %s with checksum %s, but call %s sent %s", r.key(), r.Node, r.Sum, c, c.Sum)
	}
	here := j.log.stored[r.key()]
	switch other := j.runs.maker[r.key()]; {
	case c.Graph != nil && c.could(): // checkFlows compares its jobs
	case c.Queue != r.Queue && (here == nil || !here.hasArrived) || c.ID != "" && c.ID != r.ID:
		j.violated(Phantom, "%s ran for call %s, which made %s", r.key(), c, c.key())
	case !c.could():
		j.violated(Phantom, "%s ran for call %s, which had failed: %s", r.key(), c, c.err)
	case other != nil && other != c && !c.mayReplace(other) && len(j.calls.made[r.key()]) == 0:
		j.violated(Phantom, "%s ran for call %s and for call %s", r.key(), other, c)
	}
}

// matchCalls finds the call that enqueued each job that ran, and reports a call that created two jobs.
func (j *judge) matchCalls() {
	made := map[*call]key{}
	for _, r := range j.runs.all {
		c, k := j.calls.byOp[r.Op], r.key()
		if c == nil || !c.could() || c.Graph != nil {
			continue
		}
		if j.runs.maker[k] == nil {
			j.runs.maker[k] = c
		}
		if first, twice := made[c]; twice && first.id != k.id && c.Schedule == "" {
			j.violated(Phantom, "call %s made two jobs: %s and %s", c, first, k)
		}
		made[c] = k
	}
}

// checkStoredPayloads compares the payloads that are still stored with what was sent.
func (j *judge) checkStoredPayloads() {
	if j.h.Final == nil {
		return
	}
	for name, q := range j.h.Final.Queues {
		for id, sum := range q.Sums {
			made := j.calls.made[key{name, id}]
			if len(made) == 0 || j.calls.setsPayload(id, sum) {
				continue
			}
			j.checked(payload, 1)
			replaced := func(c *call) bool { return c.Sum == sum && c.mayReplace(made[0]) }
			if !slices.ContainsFunc(made, func(c *call) bool { return c.Sum == sum || c.Sum == "" }) && !slices.ContainsFunc(j.calls.all, replaced) {
				j.violated(payload, "%s/%s is kept with checksum %s, but call %s sent %s", name, id, sum, made[0], made[0].Sum)
			}
		}
	}
}

// checkConcurrency checks that no process ran more handlers at once than it has workers.
func (j *judge) checkConcurrency() {
	most := j.h.Run.Settings.Workers
	if most <= 0 {
		return
	}
	running, told := map[process]int{}, map[process]bool{}
	for _, m := range j.h.Marks {
		if m.E != "start" && m.E != "end" {
			continue
		}
		p := process{cmp.Or(m.Worker, m.Node), m.PID}
		if m.E != "start" {
			running[p]--
			continue
		}
		j.checked(slots, 1)
		if running[p]++; running[p] > most && !told[p] {
			told[p] = true
			j.violated(slots, "%s (process %d) ran %d handlers at once, with %d workers", p.node, m.PID, running[p], most)
		}
	}
}

// checkDuplicates finds every job whose handler started again although its earlier attempt had not ended with a
// result, and looks for the cause.
func (j *judge) checkDuplicates() {
	var all []Duplicate
	for _, k := range sorted(j.runs.byJob) {
		list := j.runs.byJob[k]
		j.checked(duplicated, len(list))
		if d := j.duplicate(k, list); d != nil {
			all = append(all, *d)
		}
	}
	j.v.Measures[MeasureDuplicates] = float64(len(all))
	j.measureRepeats(all)
	// unexplained duplicates first
	slices.SortStableFunc(all, func(a, b Duplicate) int { return min(len(a.Cause), 1) - min(len(b.Cause), 1) })
	j.v.Duplicates = all[:min(len(all), MostDuplicates)]
}

// sorted returns the keys of a map in a fixed order, so that the same history always gives the same report.
func sorted[T any](of map[key]T) []key {
	return slices.SortedFunc(maps.Keys(of), func(a, b key) int {
		return cmp.Or(strings.Compare(a.queue, b.queue), strings.Compare(a.id, b.id))
	})
}

// duplicate compares the runs of one job with each other, and returns nil if none of them is a duplicate. It
// records a violation if a duplicate has no cause.
func (j *judge) duplicate(k key, list []*run) *Duplicate {
	d := &Duplicate{ID: k.id, Queue: k.queue}
	belongs := map[*run]bool{}
	unexplained := ""
	for i, b := range list[1:] {
		for _, a := range list[:i+1] {
			overlap := sameClaim(a, b) || a.ended > b.T
			older, newer := a, b
			if claimedLater(a, b) { // b started late, because its node was frozen after the claim
				older, newer = b, a
			}
			if a != list[i] && !overlap || !overlap && j.ended(older, newer) {
				continue
			}
			belongs[a], belongs[b] = true, true
			d.Overlap = d.Overlap || a.ended > b.T
			cause, culprit := j.cause(older, newer)
			switch {
			case cause == "":
				unexplained = fmt.Sprintf("%s started on %s with fence %d beside its run on %s with fence %d, and no fault explains both",
					k, b.Node, b.Fence, a.Node, a.Fence)
			case d.Cause == "":
				if d.Cause = cause; culprit != nil {
					d.Fault = culprit.n
				}
			}
		}
	}
	if len(belongs) == 0 {
		return nil
	}
	for _, r := range list {
		if belongs[r] {
			d.Runs = append(d.Runs, r.span())
		}
	}
	if unexplained != "" {
		d.Cause, d.Fault = "", 0
		j.violated(duplicated, "%s", unexplained)
	}
	return d
}

// sameClaim reports whether two runs have the same claim.
func sameClaim(a, b *run) bool {
	if a.claim == nil || b.claim == nil {
		return a.claim == b.claim && a.Fence == b.Fence && a.Node == b.Node
	}
	return a.claim == b.claim
}

// claimedLater reports whether a was claimed after b. It compares fences only if a claim is missing from the log,
// because a Redis that has lost writes gives out the same fences again.
func claimedLater(a, b *run) bool {
	if a.claim == nil || b.claim == nil {
		return a.Fence > b.Fence
	}
	return a.claim.n > b.claim.n
}

// ended reports whether the attempt of r ended in a way that calls for another run, such as a failure or a snooze.
// The run "next" is then no duplicate.
func (j *judge) ended(r, next *run) bool {
	a := r.claim
	if a == nil {
		return false
	}
	end := a.end
	if a.lost || a.undone != nil {
		if j.faults.lossWithin(min(r.T, next.T), max(r.T, next.T)) != nil {
			return false
		}
		end = cmp.Or(a.undone, a.end) // Redis has lost this end only after both runs had started, or not at all
	}
	switch {
	case end == nil:
		return false
	case strings.Contains("RSLUDK", end.verb) && end.verb != "": // after D or K, an operator has retried the dead job
		return true
	case end.verb == "C" || end.verb == "X" || end.verb == removal:
		return j.log.stored[a.key].us > end.us // its id was forgotten, and used again
	}
	return false
}

// cause explains why b started although the attempt of a had not ended. b is the run with the later claim. It
// returns a sentence, or "" if there is no explanation, and the fault if one is to blame.
func (j *judge) cause(a, b *run) (string, *fault) {
	from, until := min(a.T, b.T), max(a.T, b.T, a.ended)
	lost := j.faults.lossWithin(from, until)
	switch c := a.claim; {
	case lost != nil && (c == nil || c.lost || c.undone != nil || c.end == nil):
		return fmt.Sprintf("Redis lost its record of the first run (%s)", lost.kind), lost
	case j.h.Final == nil && (c == nil || c.end == nil || b.claim == nil):
		return "not known: the run did not finish, so the log may be incomplete", nil
	case c == nil || c.end == nil || sameClaim(a, b):
		return "", nil
	case c.end.verb == "":
		return j.causeOfReclaim(c, lost)
	case a.cause == "timeout" && (c.end.verb == "R" || c.end.verb == "D"):
		return "the handler kept running after its timeout", nil
	case c.end.verb == removal && j.log.stored[c.key].us > c.end.us:
		return "an operator removed the job while its handler ran, and it was enqueued again", nil
	case a.Worker != "" && !c.end.pulled:
		if text, culprit := j.causeOfSilence(c, a.Worker); culprit != nil || c.end.verb != "L" {
			return text, culprit
		}
		return j.causeOfHandBack(a, until) // its node has stopped
	case c.end.verb == "L", c.end.verb == "K":
		return j.causeOfHandBack(a, until)
	}
	return "", nil
}

// causeOfReclaim explains a second run after a reclaim: the node had died, or Redis had
// forgotten it.
func (j *judge) causeOfReclaim(a *attempt, lost *fault) (string, *fault) {
	t := j.at(history.Step{US: a.end.us, T: never})
	if culprit := j.faults.causeOfDeath(a.session, j.bornAt(a.session), t); culprit != nil {
		return fmt.Sprintf("the job was taken from %s, which was hit by %s", a.session, culprit.kind), culprit
	}
	if lost != nil {
		return fmt.Sprintf("Redis forgot that %s was alive (%s)", a.session, lost.kind), lost
	}
	return "", nil
}

// causeOfHandBack explains a second run after a release: the node was stopping or cut off
// from Redis, and the handler ignored its context.
func (j *judge) causeOfHandBack(a *run, until int64) (string, *fault) {
	session := a.claim.session
	culprit := j.faults.during(a.T, until, func(b *fault) bool {
		return harmsRedis(b) || slices.ContainsFunc(b.hits, func(h history.FaultEvent) bool {
			return (h.Session == session || h.Target == a.Node) && (j.faults.silences(b, h) || harmsLinks(b))
		})
	})
	if culprit == nil {
		return "", nil
	}
	return fmt.Sprintf("%s handed the job back while its handler ran on (%s)", session, culprit.kind), culprit
}
