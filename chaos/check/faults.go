package check

import (
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/chaos/history"
)

// In a chaos run, some bad things are allowed if a fault explains them: a killed node may be declared dead, and a
// Redis that was set back may lose a job. So most checks of the judge ask a question about the faults of the run,
// such as "can a fault have silenced this session?" or "can Redis have lost writes after this time?". The type
// faults answers these questions from the recorded fault events. A "hit" is the event in which a fault strikes one
// target. Times are in µs, by the clock of the test machine.
//
// The end of the file collects the counts for Coverage, which show whether enough happened in the run for a PASS to
// mean anything.

// The kinds of faults, grouped by the harm that they can do. Package fault describes each kind.
var (
	// onConnections cut a node off from Redis. onCommands hit single commands, so they silence a node only if they
	// hit its heartbeats.
	onConnections = []string{"cut-redis", "half-open", "no-replies", "no-commands", "frozen", "cut", "unplug", "machine-cut", "machine-link", "machine-lossy"}
	onCommands    = []string{"hold", "late", "lose"}
	onGossip      = []string{"cut-gossip", "gossip-one-way", "gossip-loss", "gossip-duplicate", "gossip-delay"}
	// onRedis cut all nodes off from Redis, or keep Redis from writing.
	onRedis = []string{"redis-kill", "redis-loading", "redis-pause", "redis-full", "redis-disk", "redis-busy", "flush-all", "rollback", "failover", "redis-stop", "master-kill", "shard-pause", "slot-move"}
	// losing can make Redis lose writes that it has acknowledged.
	losing = []string{"redis-kill", "redis-loading", "redis-disk", "flush-all", "rollback", "failover", "redis-stop", "master-kill"}
)

const (
	never     = math.MaxInt64
	clockSlop = 100_000 // µs of tolerance between two clocks
	// aftermath is how long the effects of a fault may outlast its repair.
	aftermath = 5 * time.Second
)

// fault is one fault as it really happened, merged from its events.
type fault struct {
	n          int
	kind       string
	plan       history.Fault
	begin, end int64 // if the history has no end of the fault, the field end is the constant never
	heal       int64
	hits       []history.FaultEvent
	count      int
	unhealthy  bool // the set-up was broken right before or after it
}

// faults are all faults in the order of their numbers.
type faults struct {
	all            []*fault
	silence        time.Duration
	grace          int64 // µs: how long after its end a fault still explains a dead session
	syncsEachWrite bool  // a killed Redis loses nothing
}

func readFaults(h *history.History) *faults {
	s := h.Run.Settings
	f := &faults{
		silence: s.Silence, grace: (s.Silence + aftermath).Microseconds(),
		syncsEachWrite: strings.Contains(h.Run.Durable, "always"),
	}
	byN := map[int]*fault{}
	for _, s := range h.FaultEvents {
		b := byN[s.N]
		if b == nil {
			b = &fault{n: s.N, kind: s.Kind, begin: never, end: never, heal: never}
			byN[s.N] = b
			f.all = append(f.all, b)
		}
		b.add(s)
	}
	f.all = slices.DeleteFunc(f.all, func(b *fault) bool { return len(b.hits) == 0 })
	for _, p := range h.Run.Plan {
		if b := byN[p.N]; b != nil {
			b.plan = p
		}
	}
	return f
}

func (b *fault) add(s history.FaultEvent) {
	switch s.Phase {
	case history.Begin:
		b.begin = min(b.begin, s.T)
	case history.Hit:
		b.begin = min(b.begin, s.T)
		b.hits = append(b.hits, s)
	case history.Heal:
		b.heal = s.T
	case history.End:
		b.end, b.count = s.T, b.count+s.Count
	case history.Health:
		b.unhealthy = b.unhealthy || !s.OK
	}
}

// is reports whether the fault is of one of these kinds.
func (b *fault) is(kinds ...string) bool { return slices.Contains(kinds, b.kind) }

// loses reports whether the fault may have made Redis lose writes.
func (f *faults) loses(b *fault) bool {
	return b.is(losing...) && !(b.is("redis-kill", "redis-loading") && f.syncsEachWrite)
}

// silences reports whether a hit can keep a session from sending heartbeats.
func (f *faults) silences(b *fault, h history.FaultEvent) bool {
	switch {
	case h.Signal != "", b.is(onConnections...):
		return true
	case b.kind == "slow":
		return 2*b.plan.Delay >= f.silence
	case b.is(onCommands...):
		return b.plan.Script == "" || b.plan.Script == "beat"
	}
	return false
}

// nodeOf returns the name of the node that a session belongs to.
func nodeOf(session string) string {
	if i := strings.LastIndexByte(session, '-'); i > 0 {
		return session[:i]
	}
	return session
}

// causeOfDeath returns the fault that explains why a session was declared dead at t, or nil. born is when the
// session was first seen. A kill or SIGTERM explains the death of the session that it hit, at any later time. A
// temporary fault of the node, such as a freeze, explains it only until the grace time after the fault's end.
func (f *faults) causeOfDeath(session string, born, t int64) *fault {
	for _, b := range slices.Backward(f.all) {
		for _, h := range b.hits {
			if h.T > t+clockSlop || !f.silences(b, h) {
				continue
			}
			mine := h.Session == session || h.Target == nodeOf(session)
			if h.Signal == "KILL" || h.Signal == "TERM" {
				if h.Session == session || mine && h.Session == "" && born <= h.T {
					return b
				}
			} else if mine && (b.end == never || t <= b.end+f.grace && born <= b.end) {
				return b
			}
		}
	}
	return nil
}

// lossAfter returns the first fault that can have made Redis lose a write that was acknowledged at t, and the time
// of the fault's hit. It returns nil if there is no such fault.
func (f *faults) lossAfter(t int64) (*fault, int64) {
	for _, b := range f.all {
		if !f.loses(b) {
			continue
		}
		for _, h := range b.hits {
			if end := max(h.T, min(b.end, h.T+aftermath.Microseconds())); t <= end {
				return b, h.T
			}
		}
	}
	return nil, 0
}

// lossWithin returns a fault that hit between two times and can have made Redis lose writes, or nil.
func (f *faults) lossWithin(from, to int64) *fault {
	for _, b := range f.all {
		for _, h := range b.hits {
			if f.loses(b) && h.T >= from-clockSlop && h.T <= to+clockSlop {
				return b
			}
		}
	}
	return nil
}

// lossBefore reports whether Redis may have lost writes before t.
func (f *faults) lossBefore(t int64) bool { return f.lossWithin(math.MinInt64/2, t) != nil }

// during returns a fault that the function "pick" accepts and that was in effect at some time between from and to,
// or nil. A fault stays in effect for 5 s (aftermath) after its end.
func (f *faults) during(from, to int64, pick func(*fault) bool) *fault {
	for _, b := range f.all {
		if b.begin <= to && (b.end == never || b.end+aftermath.Microseconds() >= from) && pick(b) {
			return b
		}
	}
	return nil
}

// harmsRedis and harmsLinks are filters for the method "during". harmsRedis accepts faults of Redis and of whole
// machines, and harmsLinks also accepts faults of the network.
func harmsRedis(b *fault) bool { return b.is(onRedis...) || b.onMachine() }

func harmsLinks(b *fault) bool {
	return harmsRedis(b) || b.is(onConnections...) || b.is(onCommands...) || b.is(onGossip...) || b.kind == "slow"
}

// countCoverage counts the events for Coverage, and records the measures that are counts. The letters are kinds of
// results: R is a retry, E an expiry, and K a death by a crash or an interruption.
func (j *judge) countCoverage() {
	have := j.ofFaults()
	maps.Copy(have, j.events)
	r := j.log
	have[Refused], have[reclaimed] = r.n[refused], len(r.reclaims)
	have[promotions], have[Retries], have[deadJobs] = r.n[history.Promote], r.n["settle R"], r.n["dead"]+r.n[history.SpentOut]
	have[sweepers], have[twins] = len(r.raised), r.n[history.Exists]
	have[cancels], have[removals], have[revivals] = r.n[obeyed], r.n[history.Remove], r.n[history.Revive]
	have[pauses], have[limits] = r.n[history.Pause], r.n[history.Limit]
	have[keyRefusals], have[replacements] = r.n[history.Duplicate], r.n[history.Rewrite]
	have[expiries], have[firedTicks], have[idsReserved] = r.n["settle E"], len(r.ticks), r.n[history.Reserve]
	for _, one := range j.runs.all {
		if slices.Contains(j.h.Run.OldNodes, one.Node) {
			have[OldRuns]++
		}
		if a := one.claim; a != nil && a.max == 1 && a.end != nil && (a.end.verb == "K" || a.end.spends) {
			have[onceCut]++
		}
	}
	for _, n := range r.backs {
		have[Rollbacks] = max(have[Rollbacks], n)
	}
	for _, c := range j.calls.all {
		if c.phase == history.Unknown {
			have[outcomes]++
		}
		if c.phase == history.OK && c.Verb == "enqueue" {
			have[jobs]++
		}
	}
	j.countPulls(have)
	for _, name := range Coverages {
		j.v.Coverage = append(j.v.Coverage, Coverage{Name: name, Have: have[name], Need: j.h.Run.Needs[name]})
	}
	j.v.Measures[StaleRefused] = float64(r.n[refused])
	j.v.Measures[SettledAgain] = float64(r.n[repeated])
	j.v.Measures[MeasureReclaimed] = float64(len(r.reclaims))
	if seconds := float64(r.to-r.first) / 1e6; r.first > 0 && seconds > 0 {
		j.v.Measures[Throughput] = float64(r.ends) / seconds
	}
}

// ofFaults counts the coverage events that faults caused.
func (j *judge) ofFaults() map[string]int {
	have, stopped := map[string]int{struck: len(j.faults.all)}, map[string]bool{}
	for _, b := range j.faults.all {
		for _, h := range b.hits {
			held := len(h.Held) > 0
			switch {
			case h.Signal == "KILL" && held:
				have[KillsMidJob]++
			case h.Signal == "TERM" && held:
				have[stopsMidJob]++
			case h.Signal == "STOP":
				stopped[h.Session] = true
			case b.is("cut-gossip", "gossip-one-way") || b.is(onConnections...):
				have[partitions]++
			}
			if h.Signal == "KILL" && h.Sweeper {
				have[sweeperKills]++
			}
		}
		switch {
		case b.is("drop-reply"):
			have[lostReplies] += b.count
		case b.is("no-replies"):
			have[lostReplies] += len(b.hits)
		case b.is("late-copy", "late", "last-words"):
			have[lateCopies] += b.count
		case b.is("redis-full") && b.heal != never:
			have[fullRedis] += j.settledWithin(b.hits[0].T, b.heal)
		case b.is("failover", "master-kill"):
			have[failovers]++
		}
		if b.is("redis-kill", "redis-loading", "rollback") {
			have[redisRestarts]++
		}
		if b.is("redis-kill", "redis-loading", "redis-pause", "redis-busy", "redis-disk", "failover", "redis-stop", "master-kill", "shard-pause") {
			have[redisOutages]++
		}
	}
	for _, c := range j.log.condemned {
		if stopped[c.session] {
			have[stopsBeyond]++
		}
	}
	return have
}
