package flows

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/bulkstore"
)

// This file has the model's workers and its operator.

// claim starts some jobs of a queue, and reports whether there was one.
func (w *world) claim(name string) bool {
	claims := must(w.session.Fetch(background, name, jobrun.Fetch{Want: w.stride})).Claims
	for _, c := range claims {
		w.log("claim %s %s, fence %d", c.ID, c.Payload, c.Fence)
		w.checkClaim(c)
		w.checkOrder(c)
		w.checkUndo(c)
		if !jobrun.MarkOf(c).Inputs {
			w.attempts = append(w.attempts, c)
			continue
		}
		w.tasks = append(w.tasks, w.spawn("reader", func(ctx context.Context, _ *task) { w.readInputs(ctx, c) }))
	}
	return len(claims) > 0
}

func (w *world) readInputs(ctx context.Context, c *jobrun.Claim) {
	var inputs []Job
	for input, err := range AllInputs(ctx, c, "") {
		if err == nil {
			inputs = append(inputs, input)
			continue
		}
		if errors.Is(err, ErrInputsLater) {
			w.meet("inputs later", c.ID)
		} else if !errors.Is(err, jobdata.ErrNoFlow) {
			w.fail("inputs of %s: %v", c.ID, err)
		}
		w.report(c.Settle("node", err))
		return
	}
	w.checkInputs(c, inputs)
	w.attempts = append(w.attempts, c)
}

// settle ends some attempts. Their result names them.
func (w *world) settle() {
	for range min(w.stride, len(w.attempts)) {
		c := take(w, &w.attempts)
		if w.undoing && w.chance(25) || !w.calm && w.chance(15) || jobrun.MarkOf(c).Round != 0 && w.chance(20) { // a retry may fail in the calm too
			w.report(c.Settle("node", jobrun.Discard(errors.New("no"))))
			continue
		}
		done, mark := completed{job: string(c.Payload), result: fmt.Sprint(string(c.Payload), "@", c.Fence)}, jobrun.MarkOf(c)
		for _, to := range mark.AddsTo {
			for range w.random.IntN(max(3-strings.Count(done.job, "@")*2, 1)) { // an added job adds none
				job := fmt.Sprint(to, ".", len(done.added), "<", done.result)
				done.added = append(done.added, job)
				must(0, jobrun.AddJob(c, to, []byte(job)))
			}
		}
		must(0, c.SetResult([]byte(done.result)))
		switch {
		case !w.report(c.Settle("node", nil)):
		case w.rollback && (mark.Inputs || mark.AddsTo != nil) && w.chance(30):
			w.meet("old node", c.ID)
			w.redis.HDel(background, w.store.Key(c.Queue, "adds"), c.ID)
			w.excused[c.ID], w.failures = true, true
		default:
			w.complete(c, done)
		}
	}
}

// report sends a result, and reports whether it has counted. Some ends give no hint.
func (w *world) report(r *jobrun.Result) bool {
	c := r.Claim()
	ack := must(jobrun.SettleResumed(background, w.store, c.Queue, []*jobrun.Result{r}))[0]
	w.log("%s is %s, fence %d: %c", c.ID, r.Verb, c.Fence, ack)
	if ack == store.AckStale {
		w.meet("stale attempt", "")
		return false
	}
	w.failures = w.failures || r.Verb == jobdata.OutcomeDead
	w.undo.died[c.ID] = w.undo.died[c.ID] || r.Verb == jobdata.OutcomeDead
	for i := range w.sweepers {
		if w.chance(70) {
			w.sweepers[i].hints = append(w.sweepers[i].hints, c.ID)
		}
	}
	return ack == store.AckSettled
}

func (w *world) stall() { w.release(oneOf(w, modelQueues...)) }

// release takes an active job from its attempt, which goes on. It reports whether there was one.
func (w *world) release(name string) bool {
	active := must(w.redis.HGetAll(background, w.store.Key(name, "active")).Result())
	if len(active) == 0 {
		return false
	}
	id := oneOf(w, slices.Sorted(maps.Keys(active))...)
	w.report(must(jobrun.Resume(background, w.store, name, []string{id}, []string{active[id]}))[0].Released())
	return true
}

// operate revives, cancels or removes a job in its queue.
func (w *world) operate() {
	name := oneOf(w, modelQueues...)
	script, args, ids := store.ReviveScript, []any{"", 0, 0, 0}, must(w.redis.ZRange(background, w.store.Key(name, "dead"), 0, -1).Result())
	if len(ids) == 0 || w.chance(25) {
		script, args, ids = store.CancelScript, []any{""}, slices.Sorted(slices.Values(must(w.redis.HKeys(background, w.store.Key(name, "jobs")).Result())))
		if w.chance(50) {
			script, args = store.RemoveScript, []any{"", "1"}
		}
	}
	if len(ids) == 0 {
		return
	}
	id := oneOf(w, ids...)
	if script == store.ReviveScript {
		w.reviveDead(name, id)
		return
	}
	w.turn++
	must(w.store.Run(background, script, name, slices.Concat([]any{"operator", w.turn, w.now}, args, []any{id})...))
	w.operated, w.failures = true, true
	if script == store.RemoveScript {
		w.meet("removed job", id)
		w.excused[id] = true
	}
}

// reviveDead does what a client does to retry a dead job. The client locks the flow, so no other such
// retry comes between its calls.
func (w *world) reviveDead(name, id string) {
	var decided map[string]error
	w.atOnce("operator", func(ctx context.Context) {
		decided = must(bulkstore.Of(w.store).HandOver(ctx, name, []string{id}, bulkstore.NewResumedFlows()))
	})
	if refusal, isDecided := decided[id]; refusal != nil {
		w.meet("refused retry", id)
		return
	} else if isDecided {
		w.meet("job handed over", id)
		w.revived = true
		w.free()
		return
	}
	w.turn++
	must(w.store.Run(background, store.ReviveScript, name, "operator", w.turn, w.now, "", 0, 0, 0, id))
	w.meet("revived job", id)
	w.free()
	w.failures, w.revived = true, true
	if w.undoing || w.chance(50) { // this call may get lost
		w.atOnce("operator", func(ctx context.Context) {
			bulkstore.Of(w.store).ResumeFlows(ctx, []string{id}, bulkstore.NewResumedFlows())
		})
	}
}

// atOnce runs the calls of a user without faults, and without other calls between them.
func (w *world) atOnce(name string, work func(context.Context)) {
	calm := w.calm
	w.calm = true
	w.spawn(name, func(ctx context.Context, _ *task) { work(ctx) }).finish()
	w.calm = calm
}
