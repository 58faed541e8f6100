package check

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/chaos/history"
	"github.com/kelpiehq/kelpie/chaos/life"
)

// After the last fault of a chaos run, all jobs must end within a time limit. The run then takes a snapshot of
// Redis (history.Final). The first half of this file checks that snapshot: each job is in exactly one state, and
// the states and counters match the replay of the log, in which Redis has recorded each state change. That catches
// a script which logs one thing and does another.
//
// The second half measures two times for the report: how long the jobs of a killed node took to run again, and how
// late delayed jobs started.
//
// Times are in µs: T by the clock of the test machine, and US by Redis's clock. An attempt that ends with the verb
// "" was taken from a dead node, and one with the verb T from a silent pull worker.

// checkFinalState checks the final contents of the queues for consistency, and compares them with
// the log. It needs a run in which all jobs ended.
func (j *judge) checkFinalState() {
	f := j.h.Final
	if f == nil || !f.Settled {
		j.undecided(Place, "the queues were never read after all jobs had ended")
		return
	}
	for _, name := range slices.Sorted(maps.Keys(f.Queues)) {
		q := f.Queues[name]
		where := j.places(name, q)
		if model := j.log.space.Queue(name); model != nil && !model.Blind() {
			j.compareWithModel(name, q, where, model)
		}
	}
}

// places returns the place (the state) of each job id in the snapshot of a queue. It checks that no id is in two
// places, that each id has a stored body, and that each body has a place.
func (j *judge) places(name string, q history.QueueFinal) map[string]string {
	where := map[string]string{}
	for _, place := range slices.Sorted(maps.Keys(q.Places)) {
		for _, id := range q.Places[place] {
			j.checked(Place, 1)
			if other, twice := where[id]; twice {
				j.violated(Place, "%s/%s is in %s and in %s", name, id, other, place)
			}
			where[id] = place
		}
	}
	for _, id := range slices.Sorted(maps.Keys(where)) {
		if _, has := q.Bodies[id]; !has {
			j.violated(Place, "%s/%s is in %s without a body", name, id, where[id])
		}
	}
	for _, id := range slices.Sorted(maps.Keys(q.Bodies)) {
		if where[id] == "" {
			j.violated(Place, "%s/%s has a body and is in no place", name, id)
		}
	}
	return where
}

// compareWithModel compares the snapshot of a queue with the state that the replay of its log has reached. A
// completed or cancelled job may be missing if its retention is over.
func (j *judge) compareWithModel(name string, q history.QueueFinal, where map[string]string, model *life.Queue) {
	us, _, known := j.h.Clock.Redis(j.h.Final.T)
	us += j.h.Run.ClocksAhead[name] * 1000
	for _, id := range slices.Sorted(maps.Keys(where)) {
		job := model.Job(id)
		if want := job.Kept(); want != where[id] && want != life.Nowhere {
			j.violated(Place, "%s/%s is in %s, but by the log it is %s", name, id, where[id], want)
		} else if want == life.Nowhere && job.Over() {
			j.violated(Place, "%s/%s is in %s, but by the log it was forgotten at its end", name, id, where[id])
		} else if want == life.Nowhere && j.log.stored[key{name, id}] == nil && !j.log.reserved[key{name, id}] {
			j.violated(Phantom, "%s/%s is in %s, and the log has no such job", name, id, where[id])
		}
		if tries, kept := q.Tries[id]; kept && job.Place == where[id] && spentOf(tries) != job.Spent {
			j.violated(attempts, "%s/%s has %d attempts spent, by the log %d", name, id, spentOf(tries), job.Spent)
		}
	}
	for id, job := range model.Jobs() {
		want := job.Kept()
		over := want == life.Completed || want == life.Cancelled
		if want == life.Nowhere || where[id] != "" || over && (!known || job.Until <= us/1000+clockSlop/1000) {
			continue
		}
		j.violated(Place, "%s/%s is nowhere, but by the log it is %s", name, id, want)
	}
}

// spentOf returns the first number in an entry of the hash "tries", which is the job's count of spent attempts.
func spentOf(tries string) int {
	first, _, _ := strings.Cut(tries, " ")
	n, _ := strconv.Atoi(first) // 0 if it is no number, as in the scripts
	return n
}

// checkCounters compares the counters of each queue with its log.
func (j *judge) checkCounters() {
	f := j.h.Final
	if f == nil || !f.Settled {
		j.undecided(counters, "the counters were never read after all jobs had ended")
		return
	}
	for _, name := range slices.Sorted(maps.Keys(f.Queues)) {
		model := j.log.space.Queue(name)
		if model == nil || model.Blind() {
			continue
		}
		want := history.Counters(model.Totals())
		for _, counter := range slices.Sorted(maps.Keys(want)) {
			have, kept := f.Queues[name].Totals[counter]
			if !kept && want[counter] == 0 {
				continue
			}
			j.checked(counters, 1)
			if have != want[counter] {
				j.violated(counters, "queue %s counts %d %s, its log %d", name, have, counter, want[counter])
			}
		}
	}
}

// checkAllEnded checks that all jobs ended in time. The result is unknown if the set-up was
// broken at the end.
func (j *judge) checkAllEnded() {
	f := j.h.Final
	if f == nil {
		j.undecided(settled, "the run did not finish")
		return
	}
	j.checked(settled, 1)
	bound := j.h.Run.Settings.Settle
	j.v.Measures[SettleTime] = float64(f.Waited) / 1000
	if f.Settled && (bound <= 0 || f.Waited <= bound.Microseconds()) {
		return
	}
	var health history.FaultEvent // the last health check
	for _, e := range j.h.FaultEvents {
		if e.Phase == history.Health {
			health = e
		}
	}
	if health.Phase != "" && !health.OK {
		j.undecided(settled, "the set-up was broken in the end: "+health.Note)
		return
	}
	if f.Settled {
		j.violated(settled, "all jobs had ended %d ms after the last fault, and %v are allowed", f.Waited/1000, bound)
		return
	}
	var left []string
	for _, name := range slices.Sorted(maps.Keys(f.Queues)) {
		for _, place := range []string{life.Waiting, life.Delayed, life.Active} {
			if ids := f.Queues[name].Places[place]; len(ids) > 0 {
				left = append(left, fmt.Sprintf("%d %s in %s, the first one %s", len(ids), place, name, ids[0]))
			}
		}
	}
	j.violated(settled, "%v after the last fault there were still %s", bound, strings.Join(left, "; "))
}

// measureRecovery measures, for each kill of a node, the time until the node's jobs ran again. It counts only the
// kills after which other nodes had free slots. If there is no such kill, it measures the time until the jobs were
// back in their queues instead.
func (j *judge) measureRecovery() {
	over := map[string]int64{}
	for _, c := range j.log.condemned {
		over[c.session] = c.t
	}
	var took, returned []float64
	for _, b := range j.faults.all {
		for _, h := range b.hits {
			if h.Signal != "KILL" || h.Session == "" || len(h.Held) == 0 {
				continue
			}
			k := j.recovered(b, h, over[h.Session])
			j.v.Kills = append(j.v.Kills, k)
			waited := j.recoveryBegins(k) - k.T
			if k.RedisUp && k.Free && k.Running > 0 {
				took = append(took, float64(max(k.Running-waited, 0))/1000)
			}
			if k.RedisUp && k.Moved > 0 {
				returned = append(returned, float64(max(k.Moved-waited, 0))/1000)
			}
		}
	}
	if len(took) == 0 {
		took = returned
	}
	slices.SortStableFunc(j.v.Kills, func(a, b Recovery) int { return cmp.Compare(a.T, b.T) })
	j.recordQuantile(took, RecoveryP50, 0.5)
	j.recordQuantile(took, RecoveryP95, 0.95)
	j.recordQuantile(took, RecoveryMax, 1)
	j.v.Recovery = buckets(took, 250)
}

// recovered measures the recovery after one kill. The argument "condemned" is the time at which the killed session
// was declared dead.
func (j *judge) recovered(b *fault, h history.FaultEvent, condemned int64) Recovery {
	k := Recovery{
		N: b.n, Kind: b.kind, Node: h.Target, Session: h.Session, T: h.T, Jobs: len(h.Held), Sweeper: h.Sweeper,
		Noticed: j.noticed(h), Condemned: max(condemned-h.T, 0),
	}
	var from int64 = never // when the first job was reclaimed, in µs of Redis's clock
	whole := true
	for _, held := range h.Held {
		queue, id, _ := strings.Cut(held, "/")
		a := j.lastOf(key{queue, id}, h.Session)
		if a == nil || a.end == nil || a.end.verb != "" {
			continue // it ended just before the kill
		}
		moved := j.at(history.Step{US: a.end.us, T: h.T})
		k.Moved = max(k.Moved, moved-h.T)
		if a.end.to != life.Waiting || j.h.Run.Settings.PullWorkers > 0 && j.crashes(a) >= 2 {
			// The job is delayed or has ended, or it is a suspect and must wait for a worker that runs no other
			// suspect.
			continue
		}
		from = min(from, a.end.us)
		next := j.nextRun(a, h.T)
		if next == nil {
			whole = false
			continue
		}
		k.Running = max(k.Running, next.T-h.T)
	}
	if !whole {
		k.Running = 0
	}
	k.RedisUp = j.faults.during(h.T, h.T+max(k.Running, k.Moved), harmsLinks) == nil
	if us, _, known := j.h.Clock.Redis(h.T + k.Running); known && from < us {
		// The slots of pull workers are unknown, so with them each kill counts.
		k.Free = j.slots.free(from, us) || j.h.Run.Settings.PullWorkers > 0
	}
	return k
}

// crashes counts the attempts of a job, up to and including a, that ended with the death of a node or a pull
// worker.
func (j *judge) crashes(a *attempt) (n int) {
	all := j.log.byJob[a.key]
	for _, one := range all[:slices.Index(all, a)+1] {
		if one.end != nil && (one.end.verb == "" || one.end.verb == "T") {
			n++
		}
	}
	return n
}

// lastOf returns the last claim of a job by a session.
func (j *judge) lastOf(k key, session string) *attempt {
	for _, a := range slices.Backward(j.log.byJob[k]) {
		if a.session == session {
			return a
		}
	}
	return nil
}

// nextRun returns the first run of a's job that started after t and belongs to another attempt, or nil.
func (j *judge) nextRun(a *attempt, t int64) *run {
	for _, r := range j.runs.byJob[a.key] {
		if r.T > t && r.claim != a {
			return r
		}
	}
	return nil
}

// noticed returns how long after a kill another node first saw fewer members in gossip. It returns 0 if no sample
// of the next minute shows that.
func (j *judge) noticed(h history.FaultEvent) int64 {
	i, _ := slices.BinarySearchFunc(j.h.Samples, h.T, func(s history.Sample, t int64) int { return cmp.Compare(s.T, t) })
	if i == 0 {
		return 0
	}
	before := j.h.Samples[i-1].Members
	for _, s := range j.h.Samples[i:] {
		if s.T > h.T+time.Minute.Microseconds() {
			break
		}
		for node, n := range s.Members {
			if was, known := before[node]; known && node != h.Target && n < was {
				return s.T - h.T
			}
		}
	}
	return 0
}

// measureLateness measures how long after their due time delayed jobs were claimed. It leaves out jobs that had a
// reason to wait (see wasHeld), and jobs that waited during a fault of Redis or the network.
func (j *judge) measureLateness() {
	var late []float64
	for _, a := range j.log.attempts {
		if a.due == 0 || j.wasHeld(a, a.due*1000) {
			continue
		}
		t := j.at(history.Step{US: a.us})
		ms := float64(a.us)/1000 - float64(a.due)
		if j.faults.during(t-int64(ms*1000), t, harmsLinks) == nil {
			late = append(late, ms)
		}
	}
	j.recordQuantile(late, LateP50, 0.5)
	j.recordQuantile(late, LateP99, 0.99)
	j.recordQuantile(late, LateMax, 1)
	j.v.Lateness = buckets(late, 5)
	if j.log.n[history.Promote] > 0 {
		j.v.Measures[PausePromotion] = j.log.longest
	}
}

// recordQuantile records a quantile of the values as a measure, unless there are none.
func (j *judge) recordQuantile(values []float64, measure string, share float64) {
	if len(values) == 0 {
		return
	}
	slices.Sort(values)
	i := int(share*float64(len(values))+0.999999) - 1
	j.v.Measures[measure] = values[min(max(i, 0), len(values)-1)]
}

// buckets builds a histogram of the values. The upper bound of the first bucket is the argument "first", and each
// further upper bound is twice the previous one.
func buckets(values []float64, first float64) []Bucket {
	if len(values) == 0 {
		return nil
	}
	most := slices.Max(values)
	var out []Bucket
	for bound, from := first, -1.0; ; bound *= 2 {
		b := Bucket{Most: min(bound, max(most, 0))}
		for _, v := range values {
			if (v > from || len(out) == 0) && v <= bound {
				b.Count++
			}
		}
		out = append(out, b)
		if bound >= most {
			return out
		}
		from = bound
	}
}
