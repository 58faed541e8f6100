package demo

import (
	"fmt"
	"slices"
	"time"

	"github.com/kelpiehq/kelpie/chaos/hookserver"
	"github.com/kelpiehq/kelpie/internal/lab/ledger"
)

// At the end of the demo, judge decides whether Kelpie kept its promises: no webhook was lost, altered or early,
// and the jobs of each killed node came back within 3 seconds. It compares what Enqueue accepted with what the
// receiver saw, and does not rely on the nodes' own counters. It does no I/O. The package comment defines each
// figure of the verdict.

// evidence is everything that the verdict is based on.
type evidence struct {
	posted   []accepted        // what Enqueue accepted
	arrivals []hookserver.Call // what the receiver saw, in its order
	kills    []kill
	dead     []string // ids that the store lists as dead
	limits   limits
	lag      spread // how late a plain timer fired during the demo
}

// limits are the bounds that the figures must meet.
type limits struct {
	kills    int           // the least number of kills
	recovery time.Duration // each recovery must be shorter than this
	late     time.Duration // the p99 of the lateness must be below this; 0 means no limit
}

// limitsOf returns the limits for a real Redis server or for miniredis. Miniredis runs inside the demo's process
// and is many times slower, so lateness is not judged there.
func limitsOf(realServer bool) limits {
	b := limits{kills: 2, recovery: 3 * time.Second}
	if realServer {
		b.late = 20 * time.Millisecond
	}
	return b
}

// tooBusy reports whether plain timers were so late that the lateness of jobs says more
// about the machine than about Kelpie.
func (b limits) tooBusy(timers spread) bool {
	return timers.p99 >= b.late/5 || timers.max >= b.late
}

// spread summarizes some durations by their count and percentiles.
type spread struct {
	n             int
	p50, p99, max time.Duration
}

// spreadOf computes the percentiles by the nearest-rank method. It sorts its argument in place.
func spreadOf(d []time.Duration) spread {
	if len(d) == 0 {
		return spread{}
	}
	slices.Sort(d)
	rank := func(percent int) time.Duration { return d[max(0, (percent*len(d)+99)/100-1)] }
	return spread{len(d), rank(50), rank(99), d[len(d)-1]}
}

// never is the recovery time if some job never arrived again.
const never = ledger.Never

// verdict is the result of judge.
type verdict struct {
	accepted    int
	delivered   int             // answered with 2xx
	refused     int             // planned to be refused for good
	dead        int             // refused for good
	lost        int             // neither delivered nor refused for good
	duplicates  int             // accepted by the receiver more than once
	unexplained int             // duplicates that no killed node held
	wrong       int             // arrivals with other bytes than were enqueued
	unknown     int             // arrivals of an id that was never accepted
	early       int             // arrivals before the due time
	recovery    []time.Duration // one for each kill; may be the constant never
	late        spread          // from the due time to the first arrival
	lateAlone   spread          // the same for webhooks due while there was no sweeper
	lag         spread          // how late a plain timer was meanwhile
	tooBusy     bool            // timers were so late that the lateness of jobs is not judged
	judged      bool            // lateness was judged: it has a limit, and the machine was not busy
	broken      []string        // promises that did not hold, a sentence each
}

// outcome is what became of one webhook.
type outcome struct {
	accepted
	first   time.Time // the time of the first arrival; zero if there was none
	taken   bool
	refused bool
}

// judge compares the evidence with the promises.
func judge(e evidence) verdict {
	v := verdict{accepted: len(e.posted), lag: e.lag}
	outcomes, runs := v.assign(e)
	var ids []string
	for id, f := range outcomes {
		ids = append(ids, id)
		if f.refused {
			v.dead++
		} else if f.taken {
			v.delivered++
		}
		if f.plan.refused() {
			v.refused++
		}
	}
	var kills []ledger.Kill
	for _, k := range e.kills {
		kills = append(kills, k.inLedger())
	}
	a := ledger.Judge(ids, runs, kills)
	v.lost, v.unknown, v.recovery = len(a.Lost), a.Unknown, a.Recovery
	v.duplicates, v.unexplained = a.Duplicates, a.Unexplained
	v.late, v.lateAlone = lateness(outcomes, e.kills)
	v.findBroken(e, outcomes, a.Lost)
	return v
}

func (k kill) inLedger() ledger.Kill { return ledger.Kill{Node: k.node, At: k.at, Held: k.held} }

// assign matches each arrival to its webhook, and counts the arrivals that are altered or early. An arrival that
// the receiver accepted counts as having had its effect, even if the caller died before it got the answer.
func (v *verdict) assign(e evidence) (map[string]*outcome, []ledger.Run) {
	outcomes := make(map[string]*outcome, len(e.posted))
	for _, p := range e.posted {
		outcomes[p.id] = &outcome{accepted: p}
	}
	runs := make([]ledger.Run, len(e.arrivals))
	for i, a := range e.arrivals {
		runs[i] = ledger.Run{ID: a.ID, Start: a.Start}
		f := outcomes[a.ID]
		if f == nil {
			continue
		}
		if f.first.IsZero() {
			f.first = a.Start
		}
		if numberOf(&a) != f.number || a.Sum != f.plan.message.sum {
			v.wrong++
			continue
		}
		if !f.due.IsZero() && a.Start.Before(f.due) {
			v.early++
		}
		f.taken = f.taken || a.Answered && accepts(a.Answer)
		f.refused = f.refused || a.Answered && isFinal(a.Answer)
		runs[i].HadEffect, runs[i].Ended = accepts(a.Answer), f.taken || f.refused
	}
	return outcomes, runs
}

// lateness returns how late the delayed webhooks first arrived. The result "alone" covers the webhooks that became
// due after the sweeper was killed and before its successor had caught up, and "served" covers all others.
func lateness(outcomes map[string]*outcome, kills []kill) (served, alone spread) {
	var late, lateAlone []time.Duration
	for _, f := range outcomes {
		if f.due.IsZero() || f.first.IsZero() {
			continue
		}
		unswept := slices.ContainsFunc(kills, func(k kill) bool {
			return k.sweeper && !f.due.Before(k.at) && (k.next.IsZero() || f.due.Before(k.next))
		})
		if d := f.first.Sub(f.due); unswept {
			lateAlone = append(lateAlone, d)
		} else {
			late = append(late, d)
		}
	}
	return spreadOf(late), spreadOf(lateAlone)
}

// findBroken names every promise that did not hold.
func (v *verdict) findBroken(e evidence, outcomes map[string]*outcome, lost []string) {
	broken := func(format string, args ...any) { v.broken = append(v.broken, fmt.Sprintf(format, args...)) }
	if v.accepted == 0 {
		broken("nothing was accepted")
	}
	if v.lost > 0 {
		broken("%d accepted webhooks were neither delivered nor refused for good: %s", v.lost, ledger.Some(lost))
	}
	if v.wrong > 0 {
		broken("%d arrivals had other bytes than were enqueued", v.wrong)
	}
	if v.unknown > 0 {
		broken("%d arrivals had a Webhook-Id that was never accepted", v.unknown)
	}
	if v.early > 0 {
		broken("%d arrivals were before their due time", v.early)
	}
	v.findWrongDead(e, outcomes, broken)
	if len(e.kills) < e.limits.kills {
		broken("%d nodes were killed, %d were meant to be", len(e.kills), e.limits.kills)
	}
	for i, k := range e.kills {
		if fault := k.inLedger().Fault(v.recovery[i], e.limits.recovery); fault != "" {
			broken("%s", fault)
		}
	}
	over := e.limits.late > 0 && v.late.p99 >= e.limits.late
	v.tooBusy = over && e.limits.tooBusy(v.lag)
	v.judged = e.limits.late > 0 && !v.tooBusy
	if over && !v.tooBusy {
		broken("the lateness p99 is %s: must be under %v (a plain timer of this process was at most %s late meanwhile)",
			millis(v.late.p99), e.limits.late, millis(v.lag.max))
	}
}

// findWrongDead checks that exactly the planned webhooks died. It compares the plan both with the refusals of the
// receiver and with the dead jobs in Redis.
func (v *verdict) findWrongDead(e evidence, outcomes map[string]*outcome, broken func(string, ...any)) {
	if v.dead != v.refused {
		broken("%d webhooks were refused for good: the plan was %d", v.dead, v.refused)
	}
	var unplanned []string
	for _, id := range e.dead {
		if f := outcomes[id]; f == nil || !f.plan.refused() {
			unplanned = append(unplanned, id)
		}
	}
	if len(unplanned) > 0 {
		broken("%d jobs are dead that nobody refused for good: %s", len(unplanned), ledger.Some(unplanned))
	}
	var missing []string
	for id, f := range outcomes {
		if f.plan.refused() && !slices.Contains(e.dead, id) {
			missing = append(missing, id)
		}
	}
	if len(missing) > 0 {
		broken("%d webhooks that were to be refused for good are not among the dead: %s", len(missing), ledger.Some(missing))
	}
}
