package features

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"regexp"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/features/flows"
	"github.com/kelpiehq/kelpie/internal/ops/admin"
	"github.com/kelpiehq/kelpie/internal/ops/overview"
	"github.com/kelpiehq/kelpie/queue"
	"github.com/kelpiehq/kelpie/queue/flow"
)

var (
	seeds   = flag.Int("seeds", 0, "how many seeds to run; default 20, and 2 with -short")
	oneSeed = flag.Int("seed", 0, "run only this seed, and log its moves")
	until   = flag.String("until", "", "stop at the first finding that matches this pattern")
)

func TestMain(m *testing.M) { redistest.Main(m) }

func TestAllFeaturesTogetherKeepTheRules(t *testing.T) {
	last, found := 20, false
	if testing.Short() {
		last = 2
	}
	for seed := max(*oneSeed, 1); seed <= cmp.Or(*oneSeed, *seeds, last) && !found; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			w := newWorld(t, seed)
			defer func() { found = *until != "" && regexp.MustCompile(*until).MatchString(w.finding) }()
			for moves, left := w.moves(), 150; left > 0; left-- {
				w.pass(oneOf(w, 0, time.Millisecond, 300*time.Millisecond, 2*time.Second, 20*time.Second))
				oneOf(w, moves...)()
			}
			w.mendAll()
		})
	}
}

// moves lists each move as often as it shall come. A seed leaves some out, so that the others meet more often.
func (w *world) moves() (all []func()) {
	add := func(times int, move func()) {
		if times > 10 || w.chance(75) {
			all = append(all, slices.Repeat([]func(){move}, times)...)
		}
	}
	add(30, func() { w.run(oneOf(w, 1, 1, 4)) })
	add(8, w.enqueue)
	add(8, w.startFlow)
	add(6, func() { w.insertRows(); w.relayRows() })
	add(3, func() { w.mendRows(50); w.relayRows() })
	add(8, w.changeJob)
	add(5, w.changeMany)
	add(8, w.edit)
	add(12, w.changeFlow)
	add(3, w.changeLimits)
	add(3, func() { w.pause(oneOf(w, queues...), oneOf(w, groups...), w.chance(30)) })
	add(3, func() { w.fill(w.chance(30)); w.log("Redis is full: %v", w.full) })
	add(2, w.kill)
	add(2, w.standStill)
	if w.chance(20) { // it is slow
		all = append(all, sync.OnceFunc(w.cancelLongGroup))
	}
	return all
}

func (w *world) mendRows(percent int) {
	for _, j := range w.markedRows() {
		if w.chance(percent) {
			w.mendRow(j)
		}
	}
}

// overview returns the problems, but not those of the test's Redis itself.
func (w *world) overview() []overview.Problem {
	w.restartRelay() // it counts its rows by the real clock
	w.relayRows()
	w.beat()
	s, err := overview.Read(ctx, w.client, time.Minute)
	w.ok(err)
	return slices.DeleteFunc(s.Problems, func(p overview.Problem) bool {
		w.log("problem %s: %s", p.Key, p.Title)
		return p.Rule == overview.RulePersistence || p.Rule == overview.RuleMemory
	})
}

// standStill lets the node work while no person acts, and then checks the rule of stalls.
func (w *world) standStill() {
	step := oneOf(w, 4*time.Minute, 4*time.Minute, 15*time.Minute, 40*time.Hour)
	for range 5 {
		w.pass(step)
		w.run(6)
		w.relayRows()
	}
	for range 3 { // a fetch checks its groups once a second
		w.pass(time.Second)
		w.run(1)
	}
	problems := w.overview()
	named := func(q string, but ...overview.Rule) bool {
		return slices.ContainsFunc(problems, func(p overview.Problem) bool { return p.Queue == q && !slices.Contains(but, p.Rule) })
	}
	hasRule := func(rule overview.Rule) bool {
		return slices.ContainsFunc(problems, func(p overview.Problem) bool { return p.Rule == rule })
	}
	for _, j := range w.jobs {
		if w.isStalled(j) {
			w.obey(named(j.Queue, overview.RuleDead, overview.RuleFull, overview.RuleFlow), "stall: %v waits since %v, and the overview is silent", j, j.waitsFrom)
		}
	}
	for _, f := range w.flows {
		info, err := flow.Get(ctx, w.client, f.id)
		idle := err == nil && info.State == flow.Running && w.since(f.movedAt) > stallAfter && !slices.ContainsFunc(f.jobs, (*job).open)
		w.obey(!idle || slices.ContainsFunc(problems, func(p overview.Problem) bool {
			return p.Action == overview.ActionFlow || p.Rule == overview.RuleFlowLag
		}),
			"stall: %s runs without a job, and the overview is silent", f.id)
	}
	w.obey(len(w.markedRows()) == 0 || hasRule(overview.RuleOutbox), "drop: rows are bad, and the overview is silent")
}

const stallAfter = 16 * time.Minute

func (w *world) since(t time.Time) time.Duration { return w.time().Sub(t) }

// isStalled reports whether a job and its group have stood still without an excuse.
func (w *world) isStalled(j *job) bool {
	if j.state != queue.Waiting || w.since(j.waitsFrom) < stallAfter || w.since(w.movedAt[j.groupKey()]) < stallAfter {
		return false
	}
	if w.since(w.paused[j.Queue]) <= time.Hour || w.since(w.paused[j.groupKey()]) <= time.Hour {
		return false
	}
	info, err := w.client.Queue(ctx, j.Queue)
	w.ok(err)
	limited := info.Limit > 0 || info.Rate != queue.Rate{}
	return !slices.ContainsFunc(w.groups[j.groupKey()], func(e *job) bool { return e.state == queue.Active }) &&
		!(limited && slices.ContainsFunc(groups, func(g string) bool { return w.since(w.movedAt[j.Queue+"/"+g]) < stallAfter }))
}

// mendAll ends all faults, and acts as the problems advise. Then all work must end.
func (w *world) mendAll() {
	w.log("mend all")
	w.calm = true
	w.fill(false)
	for _, q := range queues {
		w.ok(w.client.SetLimits(ctx, q, queue.Limits{Active: new(0), Rate: &queue.Rate{}, GroupRate: &queue.Rate{}, Capacity: new(0), DeadLimit: new(0)}))
		for _, group := range groups {
			w.pause(q, group, false)
		}
	}
	for round := 0; w.leftOver() != ""; round++ {
		w.obey(round < 30, "stall: %s stays, although all causes are mended", w.leftOver())
		w.pass(oneOf(w, time.Minute, 11*time.Hour))
		w.mendRows(100)
		w.finishMoves()
		w.relayRows()
		w.run(2000)
		for _, q := range queues {
			w.changeGroup(admin.Retry, q, "")
			for _, j := range w.jobsThat(func(j *job) bool { return j.Queue == q && j.state == queue.Dead }) {
				w.obey(j.flow == nil || !j.flow.closed || !w.blocks(j), "stall: %v of a cancelled flow blocks its group", j)
				w.act("remove "+j.String(), func() error { _, err := w.operator.ChangeJob(ctx, admin.Remove, q, j.id); return err })
			}
		}
	}
	w.removeFailedFlows()
	w.pass(8 * 24 * time.Hour)
	w.run(10)
	w.pass(time.Hour)
	w.run(10)
	for _, p := range w.overview() {
		w.obey(false, "stall: all work has ended, but the overview says: %s", p.Title)
	}
}

// removeFailedFlows removes the flows that have failed, as the overview advises. Such a flow contains work that is not
// done, so it stays until a user retries or removes it, and the overview must tell of it until then.
func (w *world) removeFailedFlows() {
	for _, run := range w.flows {
		f, err := flows.Get(ctx, w.client, run.id)
		if errors.Is(err, flow.ErrNoFlow) {
			continue
		}
		w.ok(err)
		if f.State == flow.Failed {
			isReported := slices.ContainsFunc(w.overview(), func(p overview.Problem) bool { return p.Rule == overview.RuleFlow })
			w.obey(isReported, "drop: %s has failed, and the overview is silent", run.id)
			w.act("remove "+run.id, func() error { return w.operator.RemoveFlow(ctx, f) })
		}
	}
}

func (w *world) blocks(j *job) bool {
	g, err := w.client.Groups(j.Queue).Get(ctx, cmp.Or(j.Group, queue.NoGroup))
	return err == nil && g.State == queue.GroupBlocked && g.Head == j.id
}

// leftOver names some work that has not ended.
func (w *world) leftOver() string {
	for _, j := range w.jobs {
		if j.open() || j.state == queue.Dead || j.row > 0 || w.moving[j.Queue+j.id] == j {
			return j.String()
		}
	}
	for _, f := range w.flows {
		info, err := flow.Get(ctx, w.client, f.id)
		if errors.Is(err, flow.ErrNoFlow) {
			continue
		}
		if w.ok(err); info.State == flow.Running {
			return f.id
		}
	}
	return ""
}
