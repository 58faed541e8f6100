package flows

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/rules/flowrules"
	"github.com/kelpiehq/kelpie/internal/store"
)

// This file has what the model expects. It knows a job by its payload, which begins with its step.

// history is what has happened in a world. No failover sets it back.
type history struct {
	wrong string

	started bool
	refused bool  // the start has returned an error that says nothing has started
	state   State // as last written
	endedAt int64 // the start of the pass that ended the flow

	completions map[string][]completed // by job
	results     map[string]completed
	stored      map[string]int  // by id and round
	turns       map[string]bool // of enqueues, with their senders
	excused     map[string]bool // ids that may run twice: an operator has removed the job, or an older node has run it

	lostWrites, retried, revived, failures bool

	held     map[string]bool // ids that are saved as held, and that nobody has freed
	wasHead  map[string]bool // ids of strict jobs that have started
	freedAt  int64
	skipped  bool
	operated bool // an operator has cancelled or removed a job

	reruns reruns
	undo   undoHistory

	cancelled    bool // a user has asked for it
	wasCancelled bool // the flow has ended so
}

// completed is an attempt whose completion its queue has accepted.
type completed struct {
	job, result string
	added       []string
}

func newHistory() history {
	return history{
		wasHead:     map[string]bool{},
		undo:        undoHistory{died: map[string]bool{}},
		reruns:      reruns{read: map[string]string{}, done: map[string]bool{}},
		completions: map[string][]completed{}, results: map[string]completed{},
		stored: map[string]int{}, turns: map[string]bool{}, excused: map[string]bool{}, held: map[string]bool{},
	}
}

func (w *world) fail(format string, args ...any) {
	w.wrong = cmp.Or(w.wrong, fmt.Sprintf(format, args...))
	w.log("WRONG: "+format, args...)
}

func firstJob(step string, index int) string { return fmt.Sprint(step, ".", index) }
func stepOf(job string) string               { return job[:2] }
func (w *world) step(name string) *modelStep { return &w.steps[stepIndex(name)] }

// stepIndex returns 3 for the step s3. A flow of the model has at most ten steps.
func stepIndex(name string) int { return int(name[1] - '0') }

// lost reports whether the shard of a hash tag has lost writes.
func (w *world) lost(tag string) bool { return w.lostWrites && (w.victim == tag || w.victim == "*") }

// The positions of some arguments of the scripts, as their headers list them, but counted from 0.
const (
	startTotal = 3 // flowstart.lua
	markVerb   = 2 // flowmark.lua
	saveState  = 3 // flowsave.lua; the model has only one flow
	saveItems  = 7
)

// observe checks a call that Redis has run.
func (w *world) observe(by *task, script *store.Script, args []any, reply store.Reply) {
	if reply.Status() != "OK" {
		return
	}
	switch script {
	case store.EnqueueScript:
		if turn := fmt.Sprint(args[:2]); !w.turns[turn] { // a copy gets the outcomes of the first call
			w.turns[turn] = true
			w.checkEnqueue(args[3:], reply.Str(2))
		}
	case store.FlowStartScript:
		isLastCall := args[startTotal] != ""
		w.started = w.started || isLastCall
		if w.started && w.refused {
			w.fail("the flow has started after a definite error")
		}
	case store.FlowMarkScript:
		verb := args[markVerb]
		if verb == "rerun" {
			w.reruns.asked, w.retried = true, true
			w.free()
		}
		w.retried = w.retried || verb == "retry"
		w.skipped = w.skipped || verb == "skip"
		if verb == "retry" || verb == "skip" {
			w.free()
		}
		w.cancelled = w.cancelled || verb == "cancel"
		w.state = State(w.redis.HGet(background, w.store.Keys.Flow(w.uid, "record"), "state").Val())
	case store.FlowSaveScript:
		if reply.Str(2) != "S" {
			return
		}
		w.noteHeld(by, args[saveItems].([]byte))
		w.noteDeferred(args[saveItems].([]byte))
		w.checkSave(by, State(args[saveState].(string)))
	}
}

func (w *world) checkSave(by *task, state State) {
	before := w.state
	w.state = state
	if state == before {
		return
	}
	w.meet(string(state), "")
	switch state {
	case Completed, Failed, Cancelled:
		w.endedAt, w.wasCancelled = by.began, state == Cancelled
		w.audit()
	case flowrules.Removed:
		keep := w.retention
		if before == Failed {
			keep = flowrules.FailedRetention
		}
		if w.now < w.endedAt+keep.Milliseconds() && !w.lost(store.FlowsName) {
			w.fail("the flow is deleted %d ms after it has %s", w.now-w.endedAt, before)
		}
	}
}

func (w *world) checkEnqueue(items []any, outcomes string) {
	round := "f" + cmp.Or(w.redis.HGet(background, w.store.Keys.Flow(w.uid, "record"), "round").Val(), "0") + "/"
	current := false
	for item := range slices.Chunk(items, 2) {
		id, text := item[0].(string), item[1].(string)
		if id == "" {
			current = strings.Contains(text, round)
			continue
		}
		if outcomes[0] == 'O' && current {
			w.stored[id+round]++
			if w.stored[id+round] > 1 && !w.lostWrites && !w.excused[id] {
				w.fail("%s is enqueued again without a retry", id)
			}
		}
		outcomes = outcomes[1:]
	}
}

func (w *world) checkClaim(c *jobrun.Claim) {
	job, s := string(c.Payload), w.step(c.Step)
	_, adder, added := strings.Cut(job, "<")
	switch {
	case stepOf(job) != c.Step || c.Queue != s.Request.Queue:
		w.fail("%s runs in step %s and queue %s", job, c.Step, c.Queue)
	case added && w.results[adder].job == "":
		w.fail("%s runs, but the attempt that added it has not completed", job)
	case w.wasCancelled && !w.lostWrites:
		w.fail("%s starts after the cancel", job)
	case !w.mayStart(s):
		w.fail("%s starts early", job)
	}
}

// mayStart reports whether the workers have done what a step waits for.
func (w *world) mayStart(s *modelStep) bool {
	if s.When == Failed && !w.failures {
		return false
	}
	if s.When != Completed && (w.failures || w.cancelled) || w.skipped {
		return true // audit checks these
	}
	for _, name := range s.After {
		if !w.mayStart(w.step(name)) {
			if s.When == Completed {
				return false
			}
			continue // it is skipped
		}
		for _, from := range w.steps {
			for i := 0; i < from.jobs && (from.Name == name || slices.Contains(from.AddsTo, name)); i++ {
				if !w.isDone(firstJob(from.Name, i), name) {
					return false
				}
			}
		}
	}
	return true
}

// isDone reports whether a job has completed, with all that one of its attempts has added to a step.
func (w *world) isDone(job, step string) bool {
	return slices.ContainsFunc(w.completions[job], func(c completed) bool {
		return !slices.ContainsFunc(c.added, func(added string) bool { return stepOf(added) == step && !w.isDone(added, step) })
	})
}

func (w *world) complete(c *jobrun.Claim, done completed) {
	if len(w.completions[done.job]) > 0 && !w.excused[c.ID] && !w.lost(c.Queue) && !w.mayRunAgain(c) {
		w.fail("%s completes twice", done.job)
	}
	w.reruns.done[c.ID] = true
	w.completions[done.job], w.results[done.result] = append(w.completions[done.job], done), done
}

func (w *world) checkInputs(c *jobrun.Claim, inputs []Job) {
	s := w.step(c.Step)
	w.noteInputs(c, inputs)
	for _, name := range s.Inputs {
		n := 0
		for ; n < len(inputs) && inputs[n].Step == name; n++ {
			if in := inputs[n]; in.Index != n || s.When == Completed && in.State != Completed && (in.State != Failed || !in.Skipped) {
				w.fail("input %d of %s is %s, with the index %d", n, c.Payload, in.State, in.Index)
			}
		}
		if n < w.step(name).jobs {
			w.fail("%s gets %d inputs of %s", c.Payload, n, name)
		}
		w.checkResults(inputs[:n], map[string]bool{})
		inputs = inputs[n:]
	}
	if len(inputs) > 0 {
		w.fail("%s gets inputs of %s out of order", c.Payload, inputs[0].Step)
	}
}

// checkResults checks the completed jobs of a step, and puts the jobs that they have added into want.
func (w *world) checkResults(jobs []Job, want map[string]bool) {
	seen := map[string]bool{}
	for _, j := range jobs {
		if j.State != Completed {
			continue
		}
		done, ok := w.results[string(j.Result)]
		if !ok || seen[done.job] || stepOf(done.job) != j.Step || j.Index < w.step(j.Step).jobs && done.job != firstJob(j.Step, j.Index) {
			w.fail("%s is completed with the wrong result %q", j.ID, j.Result)
		}
		seen[done.job] = true
		for _, added := range done.added {
			want[added] = true
		}
	}
}

// audit compares what a user reads of the flow with what the workers have done.
func (w *world) audit() {
	f, err := Get(background, w.client, "model")
	if errors.Is(err, jobdata.ErrNoFlow) {
		return
	}
	if listed, _, _ := List(background, w.client, must(f, err).State, 0, 2); len(listed) != 1 {
		w.fail("the flow is %s, but not listed so", f.State)
	}
	added := map[string]bool{}
	for i, s := range f.Steps {
		if f.record.Status.Steps[i].Rerun != nil { // it may still have jobs of the old run
			continue
		}
		jobs, count, want := w.allJobs(f, s.Name, false), map[State]int{}, w.step(s.Name).jobs
		w.checkResults(jobs, added)
		w.checkOutdated(f, s, jobs)
		for _, j := range jobs {
			if j.State == Open && j.Skipped != (s.State == Skipped) {
				w.fail("%s is %s, but skipped is %v for its job %d", s.Name, s.State, j.Skipped, j.Index)
			}
			if j.Skipped && j.State == Failed {
				j.State = Skipped
			}
			count[j.State]++
			if j.Held {
				count[Blocked]++
			}
			if job := w.results[string(j.Result)].job; j.State == Completed && j.Index >= want && !added[job] {
				w.fail("%s counts, but the attempt that added it does not", job)
			}
		}
		for job := range added {
			if stepOf(job) == s.Name {
				want++
			}
		}
		if s.Jobs != want || len(jobs) != want || s.Completed != count[Completed] || s.Failed != count[Failed] || s.Failed != len(w.allJobs(f, s.Name, true)) {
			w.fail("%s has wrong counts: %d jobs, %d completed and %d failed; want %d jobs, and it lists %v", s.Name, s.Jobs, s.Completed, s.Failed, want, count)
		}
		if s.Held != count[Blocked] || s.Skipped != count[Skipped] {
			w.fail("%s has wrong counts: %d held and %d skipped, and it lists %v", s.Name, s.Held, s.Skipped, count)
		}
		if s.Failed > 0 && !w.failures && !w.cancelled {
			w.fail("a job of %s has failed without a reason", s.Name)
		}
		w.checkState(f, s, count)
	}
}

func (w *world) checkState(f *Flow, s StepInfo, count map[State]int) {
	if f.State != Running && s.State != Skipped && count[Open] > 0 || f.State == Completed && count[Failed] > 0 {
		w.fail("the flow is %s, but %s has the jobs %v", f.State, s.Name, count)
	}
	parents := map[State]int{}
	for _, name := range s.After {
		parents[f.Steps[stepIndex(name)].State]++
	}
	isNeedless := len(w.workOf(w.step(s.Name))) > 0 && slices.Contains(f.DeferredSteps(), s.Name)
	if f.State == Completed && s.State == Skipped && !isNeedless && (s.When == Ended || s.When == Completed && parents[Skipped] == 0) {
		w.fail("the flow has completed without %s", s.Name)
	}
	if s.State != Blocked && s.State != Skipped && parents[Running]+parents[Blocked] > 0 && !w.retried && !w.revived && !w.skipped && !w.lostWrites && (!w.grouped || !w.operated) {
		w.fail("%s has started early", s.Name)
	}
}

func (w *world) allJobs(f *Flow, step string, onlyFailed bool) (all []Job) {
	for from := 0; ; {
		page, next, err := f.Jobs(background, step, onlyFailed, from)
		if err != nil {
			w.fail("jobs of %s: %v", step, err)
		}
		all, from = append(all, page...), next
		if next == 0 || err != nil {
			return all
		}
	}
}

// checkDeleted checks that nothing is left. A failover can leave jobs that the record does not know.
func (w *world) checkDeleted() {
	if !w.started {
		w.meet("never started", "")
	}
	w.workOff()
	w.wait(flowrules.MinRetention.Milliseconds())
	w.trim()
	must(0, NewRunner(w.client, nil).dropCopies(background)) // a long line of added jobs has large results
	for _, key := range must(w.redis.Keys(background, w.store.Keys.Of(store.FlowsName, "*")).Result()) {
		if !strings.HasSuffix(key, ":meta") && !strings.HasSuffix(key, ":poke") {
			w.fail("the key %s is left", key)
		}
	}
	for _, name := range modelQueues {
		if w.redis.HExists(background, w.store.Key(name, "groups"), "flow g").Val() && !w.lostWrites {
			w.fail("the group in %s stays stopped", name)
		}
		for _, key := range []string{"jobs", "results", "adds"} {
			if left := must(w.redis.HKeys(background, w.store.Key(name, key)).Result()); len(left) > 0 && !w.lostWrites && !w.revived {
				w.fail("%s is left in %s", slices.Min(left), key)
			}
		}
	}
}
