package scenario

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/kelpiehq/kelpie/chaos/history"
)

// Each scenario describes its faults with the small functions of this file. For example, repeat(2*sec, 4*sec,
// lasts("kill", "holder", 0, sec)) means: wait 2 to 4 s, kill a node that holds jobs, keep it down for up to 1 s,
// and repeat that until the run is over. The planner moves a cursor through the time of the run, and puts each
// fault where the cursor stands. A plan that sets the cursor back lays a second series of faults over the first.

// ms and sec keep the tables of the scenarios short.
const (
	ms  = time.Millisecond
	sec = time.Second
)

// lastStart is how long before the end of a run the last fault begins at the
// latest, so that work goes on around it.
const lastStart = 3 * sec

// needs says how often each event (see check.Coverage) must have occurred for a run to count. With fewer the
// verdict is UNKNOWN. The values "every" and "half" depend on the number of planned faults.
type needs map[string]int

const (
	every = -1 // as many as there are faults
	half  = -2 // half as many: some faults may find no target
)

// planner collects the faults of a run. Its cursor is the time of the next one.
type planner struct {
	rand     *rand.Rand
	settings history.Settings
	foreign  bool          // the Redis is the user's own, so faults of Redis itself are left out
	end      time.Duration // the duration of the run; 0: it follows from the plan

	cursor time.Duration
	faults []history.Fault
	left   []string // kinds that were left out
	needs  needs
}

// between draws a time, in whole milliseconds.
func (p *planner) between(from, to time.Duration) time.Duration {
	return from + time.Duration(p.rand.Int64N(int64((to-from)/ms)+1))*ms
}

// next moves the cursor by a drawn time. It returns false if no further fault fits
// into the run. The first one always does.
func (p *planner) next(from, to time.Duration) bool {
	p.cursor += p.between(from, to)
	if len(p.faults)+len(p.left) == 0 {
		return true
	}
	return p.end == 0 || p.cursor <= p.end-lastStart
}

// add plans a fault at the cursor.
func (p *planner) add(f history.Fault) {
	f.At, f.Draw = p.cursor, p.rand.Uint64()
	if p.foreign && slices.Contains(history.RedisKinds, f.Kind) {
		if !slices.Contains(p.left, f.Kind) {
			p.left = append(p.left, f.Kind)
		}
		return
	}
	p.faults = append(p.faults, f)
}

// addAndWait plans a fault and moves the cursor to its end.
func (p *planner) addAndWait(f history.Fault) {
	p.add(f)
	p.cursor += f.For
}

// count returns how many planned faults have this kind and aim; "" is any aim.
func (p *planner) count(kind, aim string) (n int) {
	for _, f := range p.faults {
		if f.Kind == kind && (aim == "" || f.Aim == aim) {
			n++
		}
	}
	return n
}

// finish sorts and numbers the faults, and turns the needs "every" and "half" into numbers.
func (p *planner) finish() {
	slices.SortStableFunc(p.faults, func(a, b history.Fault) int { return int(a.At - b.At) })
	for i := range p.faults {
		p.faults[i].N = i + 1
	}
	for name, n := range p.needs {
		switch n {
		case every:
			n = len(p.faults)
		case half:
			n = (len(p.faults) + 1) / 2
		}
		if p.needs[name] = n; n == 0 {
			delete(p.needs, name)
		}
	}
	if p.end == 0 {
		p.settings.Duration = p.cursor + lastStart
	}
}

// draw draws the next fault of a plan; i counts them from 0.
type draw func(p *planner, i int) history.Fault

// repeat plans one fault after the end of the other until the run is over. The
// pause before each is drawn from these bounds.
func repeat(from, to time.Duration, next draw) func(*planner) {
	return func(p *planner) {
		for i := 0; p.next(from, to); i++ {
			p.addAndWait(next(p, i))
		}
	}
}

// once plans a single fault that begins between these times.
func once(from, to time.Duration, next draw) func(*planner) {
	return func(p *planner) {
		p.next(from, to)
		p.addAndWait(next(p, 0))
	}
}

// nothing plans no fault: the work itself is the test.
func nothing(*planner) {}

// lasts draws a fault of this kind and aim, whose length is between from and to.
func lasts(kind, aim string, from, to time.Duration) draw {
	return func(p *planner, _ int) history.Fault {
		f := history.Fault{Kind: kind, Aim: aim, For: from}
		if from < to {
			f.For = p.between(from, to)
		}
		return f
	}
}

// inTurn takes the faults one after the other, again and again.
func inTurn(all ...draw) draw {
	return func(p *planner, i int) history.Fault { return all[i%len(all)](p, i) }
}

// onCommand returns a fault that hits a single command. The scripts take turns, and those that run often are listed
// more often. The list has seven entries, and the plans cycle through fewer kinds of fault, so that each kind meets
// each script.
func onCommand(kind string, i int, delay time.Duration) history.Fault {
	scripts := []struct{ name, aim string }{
		{"exchange", "holder"}, {"enqueue", "producer"}, {"exchange", "random"}, {"beat", "random"},
		{"exchange", "holder"}, {"promote", "sweeper"}, {"enqueue", "producer"},
	}
	s := scripts[i%len(scripts)]
	return history.Fault{Kind: kind, Aim: s.aim, Script: s.name, Nth: 1, Times: 1, Delay: delay}
}
