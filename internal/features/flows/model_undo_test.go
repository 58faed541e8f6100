package flows

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/rules/flowrules"
	"github.com/kelpiehq/kelpie/internal/testkit"
)

// This file has the model's rule for undo steps: an undo job that has died never runs again beside
// its work, and not at all unless a job of the work is still failed.

func TestRandomFlowsNeverRetryWorkWithItsUndo(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{"plain", "groups", "reruns"} {
		t.Run(kind, func(t *testing.T) {
			if kind != "plain" {
				testkit.Slow(t)
			}
			t.Parallel()
			b := newBench(t)
			b.withUndo, b.withGroups, b.withReruns = true, kind == "groups", kind == "reruns"
			b.runSeeds(t, []string{"deferred job", "job handed over", "undo runs again", "retry", "cancel", "deleted"})
		})
	}
}

var undoBugs = []bug{
	{name: "a retry does not know undo steps", effect: "runs again", seed: 141, read: noUndoSteps},
	{name: "revived jobs are not noted", effect: "runs again", seed: 141, edits: []edit{
		{"flowmark", "if retried then call('HSET', record, 'retried', retried) end", ""}}},
}

// noUndoSteps tells those who retry a dead job that no step has "when: failed".
func noUndoSteps(who string, cmds []redis.Cmder) {
	if fields, ok := cmds[0].(*redis.SliceCmd); ok && who == "operator" {
		if plan, ok := fields.Val()[2].(string); ok {
			fields.Val()[2] = strings.ReplaceAll(plan, `"when":"failed"`, `"when":"ended"`)
		}
	}
}

// undoHistory is what the model knows for this rule.
type undoHistory struct {
	died map[string]bool // by id
}

// retryDead retries some dead jobs of both queues one by one, in any order.
func (w *world) retryDead() {
	var jobs [][2]string
	for _, name := range modelQueues {
		for _, id := range must(w.redis.ZRange(background, w.store.Key(name, "dead"), 0, 20).Result()) {
			jobs = append(jobs, [2]string{name, id})
		}
	}
	for len(jobs) > 0 && w.chance(85) {
		job := take(w, &jobs)
		w.reviveDead(job[0], job[1])
	}
}

var deferredItem = regexp.MustCompile(`W(\d+) \d+ \d+ (\S+)-1  deferred`)

// noteDeferred reads the items of a save. A deferred job is enqueued again without a retry of the flow.
func (w *world) noteDeferred(items []byte) {
	for _, item := range deferredItem.FindAllSubmatch(items, -1) {
		job := flowrules.Job{Number: flowrules.Number(jobdata.ParseInt(string(item[1])))}
		if member := string(item[2]); member != job.Number.String() {
			job.Hash = member
		}
		id := jobdata.FlowJobPrefix + w.uid + ":" + job.Name()
		w.meet("deferred job", id)
		for key := range w.stored {
			if strings.HasPrefix(key, id+"f") {
				delete(w.stored, key)
			}
		}
	}
}

// ancestors returns the names of the steps before a step.
func (w *world) ancestors(s *modelStep) (names []string) {
	for _, name := range s.After {
		names = append(append(names, name), w.ancestors(w.step(name))...)
	}
	return names
}

// workOf returns the names of the steps that a step undoes.
func (w *world) workOf(s *modelStep) (names []string) {
	if s.When == Failed {
		return w.ancestors(s)
	}
	for _, name := range s.After {
		if s.When == Completed {
			names = append(names, w.workOf(w.step(name))...)
		}
	}
	return names
}

// jobsIn returns the ids of a step's jobs in some keys of its queue.
func (w *world) jobsIn(step string, keys ...string) (ids []string) {
	queue := w.step(step).Request.Queue
	for _, key := range keys {
		if key == "active" {
			ids = append(ids, must(w.redis.HKeys(background, w.store.Key(queue, key)).Result())...)
		} else {
			ids = append(ids, must(w.redis.ZRange(background, w.store.Key(queue, key), 0, -1).Result())...)
		}
	}
	prefix := fmt.Sprint(jobdata.FlowJobPrefix, w.uid, ":", step[1:], ":")
	return slices.DeleteFunc(ids, func(id string) bool { return !strings.HasPrefix(id, prefix) })
}

// checkUndo checks the claim of a job that has died before. Lost writes can lose a retry or the note of one.
func (w *world) checkUndo(c *jobrun.Claim) {
	if !w.undo.died[c.ID] || !w.undoing || w.lostWrites || w.cancelled {
		return
	}
	isRetried := func(id string) bool { return w.undo.died[id] }
	work := w.workOf(w.step(c.Step))
	for _, s := range w.steps {
		undoes := slices.Contains(w.workOf(&s), c.Step)
		if (undoes || slices.Contains(work, s.Name)) && slices.ContainsFunc(w.jobsIn(s.Name, "active"), isRetried) {
			w.fail("%s runs again beside a retried job of %s", c.Payload, s.Name)
		}
	}
	if len(work) == 0 {
		return
	}
	w.meet("undo runs again", c.ID)
	f, err := Get(background, w.client, "model")
	isFailed := func(step string) bool {
		return len(w.jobsIn(step, "dead", "cancelled")) > 0 || err != nil || f.Steps[stepIndex(step)].Held > 0
	}
	if !slices.ContainsFunc(work, isFailed) && !w.operated && !w.skipped && !w.rollback {
		w.fail("%s runs again, but no job of its work has failed", c.Payload)
	}
}
