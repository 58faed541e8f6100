package flows

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

// The model test runs a random flow from its start to its deletion, with the real code and scripts.
// First comes a storm of faults, then a calm in which the flow must end. The flows and two queues are
// three shards. A seed fixes everything.
var (
	oneSeed   = flag.Uint64("model.seed", 0, "run this seed alone, and print its trace")
	manySeeds = flag.Uint64("model.seeds", 0, "run so many seeds; default 300, or 12 with -short")
)

// mustMeet is what 300 seeds must have had.
var mustMeet = []string{
	"crash", "lost reply", "late call", "copied call", "frozen sweeper", "pause", "failover of a", "failover of :flows", "failover of *",
	"retry", "cancel", "remove", "revived job", "removed job", "old node", "stale attempt", "inputs later", "large batch",
	"never started", "completed", "failed", "cancelled", "deleted",
}

func TestRandomFlowsSurviveFaults(t *testing.T) {
	t.Parallel()
	newBench(t).runSeeds(t, mustMeet)
}

func (b *bench) runSeeds(t *testing.T, mustMeet []string) {
	met := map[string]int{}
	first, last := uint64(1), uint64(300)
	switch {
	case *oneSeed != 0:
		first, last = *oneSeed, *oneSeed
	case *manySeeds != 0:
		last = *manySeeds
	case testing.Short():
		last = 12
	}
	for seed := first; seed <= last; seed++ {
		if wrong := b.run(t, seed, met); wrong != "" {
			t.Errorf("%s; see -model.seed %d", wrong, seed)
		}
	}
	t.Log(met)
	for _, what := range mustMeet {
		if last-first >= 299 && met[what] == 0 {
			t.Errorf("no seed had this: %s", what)
		}
	}
}

// A seed has the theme seed % themes. A theme makes the events frequent that a rare fault needs.
const (
	themeFailover = iota + 1 // of the flows, with many inputs and added jobs
	themeCancel              // with many late calls
	themes        = 4
)

var modelQueues = []string{"a", "b"}

// world is the run of one seed. bench.run sets it up, and then uses it like this:
//
//	w.plan(false)  // makes a random graph of steps
//	w.storm()      // runs random events and faults
//	w.settleDown() // ends the faults, and works until the flow is deleted
//	return w.wrong // the first thing that went wrong, or ""
type world struct {
	random    *rand.Rand
	redis     *redis.Client // without the hook
	client    *queue.Client
	store     *store.Store
	session   *jobrun.Session
	now       int64
	turn      int // of the operator
	stepBytes int // that a script reads in one call; a few make every read a page
	faults    int // the percentage of calls with each kind of fault
	victim    string
	calm      bool
	theme     uint64
	grouped   bool
	rerunning bool
	undoing   bool

	uid       string
	retention time.Duration
	steps     []modelStep
	stride    int // jobs that a worker takes at a time

	sweepers [2]modelSweeper
	tasks    []*task // all others
	spawned  []*task
	later    []func() // late calls and frozen sweepers
	attempts []*jobrun.Claim
	replicas [][]any
	rollback bool // some jobs are stored as a node without flows has completed them

	history
	met    map[string]int
	trace  func(...any)
	onCall func([]redis.Cmder) // may be nil
}

type modelStep struct {
	Definition
	jobs int // at the start
}

type modelSweeper struct {
	runner *Runner
	hints  []string
	pass   *task
}

// run returns the first thing that went wrong, or "".
func (b *bench) run(t *testing.T, seed uint64, met map[string]int) string {
	must(b.plain.FlushAll(background).Result())
	w := &world{random: rand.New(rand.NewPCG(seed, 0)), redis: b.plain, now: 2e12, met: met, history: newHistory(), uid: fmt.Sprint("u", seed)}
	if b.world, w.grouped = w, b.withGroups; *oneSeed != 0 {
		w.trace = t.Log
	}
	w.rerunning, w.undoing = b.withReruns, b.withUndo
	w.client = must(queue.New(b.hooked, queue.Options{Patience: time.Nanosecond})) // the hook repeats calls
	w.store = store.Of(w.client)
	w.session = must(jobrun.NewSession(w.store, "worker"))
	w.stepBytes, w.faults, w.stride = oneOf(w, 8, 1<<20, 1<<20), oneOf(w, 0, 1, 3), 1
	w.victim, w.retention = oneOf(w, "", "", store.FlowsName, store.FlowsName, "a", "*"), oneOf(w, 10*time.Minute, time.Hour)
	w.sweepers = [2]modelSweeper{{runner: NewRunner(w.client, nil)}, {runner: NewRunner(w.client, nil)}}
	switch w.theme = seed % themes; w.theme {
	case themeFailover:
		w.victim = store.FlowsName
	case themeCancel:
		w.victim, w.faults = "", 5
	}
	w.plan(seed%(10*themes) == 0 && !w.grouped) // a strict batch runs job by job
	w.storm()
	w.settleDown()
	for _, t := range w.spawned {
		t.stop()
	}
	return w.wrong
}

func oneOf[T any](w *world, all ...T) T  { return all[w.random.IntN(len(all))] }
func (w *world) chance(percent int) bool { return w.random.IntN(100) < percent }

// often returns a value for a theme, and one of the others for the other themes.
func (w *world) often(theme uint64, value int, others ...int) int {
	if w.theme == theme {
		return value
	}
	return oneOf(w, others...)
}

// take removes a random element from a list that has one.
func take[T any](w *world, list *[]T) T {
	i := w.random.IntN(len(*list))
	one := (*list)[i]
	*list = slices.Delete(*list, i, i+1)
	return one
}

func (w *world) log(format string, args ...any) {
	if w.trace != nil {
		w.trace(fmt.Sprintf("%d: ", w.now-2e12) + fmt.Sprintf(format, args...))
	}
}

func (w *world) meet(what, detail string) {
	w.met[what]++
	w.log("%s %s", what, detail)
}

// plan makes a random graph. A large one begins with a batch of several chunks and pages.
func (w *world) plan(large bool) {
	dense := w.often(themeFailover, 90, 50)
	for i := range 2 + w.random.IntN(4) {
		s := modelStep{Definition{Name: fmt.Sprint("s", i), Batch: true, When: Completed}, w.often(themeFailover, 2, 0, 1, 1, 2, 3)}
		s.Request.Kind, s.Request.Queue = "k", oneOf(w, modelQueues...)
		for _, before := range w.steps {
			if w.chance(dense) {
				if s.After = append(s.After, before.Name); w.chance(dense) {
					s.Inputs = append(s.Inputs, before.Name)
				}
			}
		}
		if len(s.After) > 0 {
			s.When = oneOf(w, Completed, Completed, Completed, Completed, Ended, Failed)
		}
		if w.rerunning && len(s.After) > 0 && w.chance(40) {
			s.When = Ended
		}
		if w.grouped {
			w.giveGroup(&s)
		}
		if w.undoing && len(s.After) > 0 && w.chance(50) {
			s.When = Failed
		}
		w.steps = append(w.steps, s)
	}
	for i := range w.steps {
		from := &w.steps[i]
		for _, to := range w.steps {
			if (to.Name == from.Name || to.When == Completed && slices.Contains(to.After, from.Name)) && w.chance(dense-10) {
				from.AddsTo = append(from.AddsTo, to.Name)
			}
		}
	}
	if large {
		w.meet("large batch", "")
		w.steps[0].jobs, w.steps[0].AddsTo, w.stride, w.stepBytes = chunkJobs+100, nil, 300, 1<<20
	}
	for _, s := range w.steps {
		w.log("%s: %d jobs in %s %s, when %s after %v, inputs %v, adds to %v", s.Name, s.jobs, s.Request.Queue, s.Request.Order, s.When, s.After, s.Inputs, s.AddsTo)
	}
}

func (w *world) start(ctx context.Context, t *task) {
	d := must(NewDraft(w.client, "model", w.retention))
	d.flow.UID = w.uid
	defer d.Abandon(ctx)
	var err error
	for _, s := range w.steps {
		must(0, d.Step(ctx, s.Definition))
		for i := 0; i < s.jobs && err == nil; i++ {
			err = d.Job(ctx, s.Name, []byte(firstJob(s.Name, i)))
		}
	}
	if err == nil {
		err = d.Commit(ctx)
	}
	if w.refused = err != nil && !store.IsUnknown(err); w.refused && w.started || err == nil && !w.started {
		w.fail("the start has returned %v, but started is %v", err, w.started)
	}
}

// storm runs random events. Each seed leaves out some kinds, so that the others meet more often.
func (w *world) storm() {
	var events []func()
	add := func(weight int, event func()) { events = append(events, slices.Repeat([]func(){event}, weight)...) }
	add(90, func() { w.sweep(0) })
	add(w.often(themeCancel, 120, 10, 60), func() { w.sweep(1) })
	add(30, w.stepTask)
	add(w.often(themeFailover, 40, 10, 25), func() { w.claim(oneOf(w, modelQueues...)) })
	add(w.often(themeFailover, 40, 10, 25), w.settle)
	add(oneOf(w, 0, 6, 15), w.stall)
	add(w.often(themeCancel, 0, 0, 2, 6), w.deliver)
	add(w.often(themeCancel, 20, 0, 2, 6), w.freeze)
	add(w.often(themeFailover, 0, 0, 1, 3), w.pause)
	add(oneOf(w, 0, 3), func() { w.ask("retry", (*Flow).Retry) })
	add(w.often(themeCancel, 10, 0, 0, 0, 2), func() { w.ask("cancel", (*Flow).Cancel) })
	add(oneOf(w, 0, 0, 1), func() { w.ask("remove", (*Flow).Remove) })
	add(oneOf(w, 0, 0, 8), w.operate)
	add(2, w.audit)
	if w.rerunning {
		add(oneOf(w, 0, 3, 8), w.rerun)
	}
	if w.undoing {
		add(oneOf(w, 0, 4, 12), w.retryDead)
	}
	if w.grouped {
		add(oneOf(w, 0, 4), w.skip)
		add(oneOf(w, 0, 4), w.removeHead)
	}
	if w.victim != "" {
		add(10, w.replicate)
		add(oneOf(w, 2, 4), w.failOver)
	}
	w.rollback = w.chance(20)
	starter := w.spawn("start", w.start)
	if w.tasks = append(w.tasks, starter); w.chance(85) {
		w.calm = true
		starter.finish()
		w.calm = false
	}
	for left := 50 + w.random.IntN(400); left > 0 && w.wrong == ""; left-- {
		if w.state == Completed || w.state == Cancelled || w.state == deleted {
			left -= 5
		}
		w.wait(1 + w.random.Int64N(300))
		oneOf(w, events...)()
	}
}

// settleDown ends the faults, and works until the flow is deleted. Late calls still come.
func (w *world) settleDown() {
	w.meet("calm", "")
	w.calm, w.rollback = true, false
	w.freeze()
	for round := 0; w.wrong == ""; round++ {
		if round == 400 && !w.rerunning && !w.undoing || round == 1200 { // reruns repeat much of the work
			w.fail("the flow hangs in the state %s", w.state)
		}
		w.wait(1)
		if w.grouped && w.lostWrites && round%50 == 49 { // the flow may not know a dead head
			w.removeDead("a")
			w.removeDead("b")
		}
		w.workOff()
		for w.sweep(0); w.sweepers[0].pass != nil; {
			w.sweep(0)
		}
		if f, err := Get(background, w.client, "model"); err == nil && f.State == Failed {
			w.retryInTheCalm(f)
		}
		if w.rerunning {
			w.rerunInTheCalm()
		}
		due := int64(must(w.redis.ZScore(background, w.store.Keys.Flow("", "due"), w.uid).Result()))
		if due == 0 && len(w.later) == 0 {
			w.checkDeleted()
			return
		}
		for w.state == Cancelled && len(w.later) > 0 && w.chance(70) { // while they are young enough
			w.deliver()
		}
		if due > w.now+watchEvery.Milliseconds() {
			w.watch()
		}
		if due > w.now && len(w.sweepers[0].hints) == 0 {
			w.wait(due - w.now)
			w.trim()
		}
		if due == 0 || w.state != Running && w.chance(30) {
			w.deliver()
		}
	}
}

// retryInTheCalm retries a failed flow.
func (w *world) retryInTheCalm(f *Flow) {
	if w.grouped && w.lostWrites && f.record.Scan.At <= w.now { // that scan frees a group whose removed head the flow has lost
		return
	}
	if w.undoing && w.chance(60) {
		w.retryDead()
		return
	}
	w.spawn("retry", func(ctx context.Context, _ *task) { must(0, f.Retry(ctx)) }).finish()
}

// workOff runs all jobs that can run, and recovers those that no worker has.
func (w *world) workOff() {
	for more := true; more && w.wrong == ""; {
		w.finishTasks()
		for len(w.attempts) > 0 {
			w.settle()
		}
		more = false
		for _, name := range modelQueues {
			for w.release(name) {
			}
			more = w.claim(name) || more
		}
	}
}
