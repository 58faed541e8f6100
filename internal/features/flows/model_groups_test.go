package flows

import (
	"context"
	"regexp"
	"strconv"
	"testing"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/rules/flowrules"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

// This file has the model's strict groups: one in each queue.

func TestRandomFlowsKeepTheOrderOfGroups(t *testing.T) {
	t.Parallel()
	b := newBench(t)
	b.withGroups = true
	b.runSeeds(t, []string{"held job", "passed head", "skip", "retry", "cancel", "remove", "removed head", "deleted"})
}

var groupBugs = []bug{
	{name: "a retry deletes the dead head", effect: "overtakes", seed: 497, edits: []edit{
		{"flowlook", "if place == dead and string.find(options(body), ' qs', 1, true) then\n    revive", "if false then\n    revive"},
		{"exchange", "if is_flow_head(g.name, g.head) then", "if false then"}}},
	{name: "the removal of a head frees held jobs", effect: "is held", seed: 355, edits: []edit{
		{"exchange", "if is_flow_head(g.name, g.head) then", "if false then"}}},
}

func (w *world) giveGroup(s *modelStep) {
	if w.chance(80) {
		s.Request.Group, s.Request.Order, s.jobs = "g", queue.OrderStrict, s.jobs+w.random.IntN(3)
	}
	if len(s.After) > 0 && w.chance(30) {
		s.When = oneOf(w, Ended, Failed)
	}
}

// skip gives up the failed jobs of a step.
func (w *world) skip() {
	step := oneOf(w, w.steps...).Name
	w.ask("skip", func(f *Flow, ctx context.Context) error {
		_, err := f.Skip(ctx, step, nil)
		return err
	})
}

// removeHead removes a dead job while others are held, and lets a worker be quicker than the sweepers.
func (w *world) removeHead() {
	if name := oneOf(w, modelQueues...); len(w.held) > 0 && w.removeDead(name) {
		w.claim(name)
	}
}

// removeDead removes a dead job of a queue, and reports whether there was one.
func (w *world) removeDead(name string) bool {
	dead := must(w.redis.ZRange(background, w.store.Key(name, "dead"), 0, -1).Result())
	if len(dead) == 0 {
		return false
	}
	id := oneOf(w, dead...)
	w.meet("removed head", id)
	w.turn, w.operated, w.excused[id] = w.turn+1, true, true
	must(w.store.Run(background, store.RemoveScript, name, "operator", w.turn, w.now, "", "0", id))
	return true
}

// free notes that a user may have freed the held jobs.
func (w *world) free() {
	clear(w.held)
	w.freedAt = w.now
}

var heldItem = regexp.MustCompile(`F(\d+) \d+ \d+ \S+  held `)

// noteHeld reads the items of a save. It leaves out added jobs, whose ids have no index.
func (w *world) noteHeld(by *task, items []byte) {
	for _, item := range heldItem.FindAllSubmatch(items, -1) {
		if job := (flowrules.Job{Number: flowrules.Number(jobdata.ParseInt(string(item[1])))}); by.began > w.freedAt {
			w.meet("held job", job.Name())
			w.held[jobdata.FlowJobPrefix+w.uid+":"+job.Name()] = true
		}
	}
}

// checkOrder checks that a job of a strict group may start.
func (w *world) checkOrder(c *jobrun.Claim) {
	s := w.step(c.Step)
	if s.Request.Group == "" || w.lostWrites {
		return
	}
	if w.held[c.ID] && !w.wasHead[c.ID] { // a revived head goes on when the job that has passed it is removed
		w.fail("%s starts, but it is held", c.Payload)
	}
	w.wasHead[c.ID] = true
	for _, id := range must(w.redis.ZRange(background, w.store.Key(c.Queue, "dead"), 0, -1).Result()) {
		_, name, _ := jobdata.FlowOfJob(id)
		if of := w.step("s" + name); of.Request.Group != "" && (of == s || s.When == Completed) {
			w.fail("%s overtakes the dead job %s", c.Payload, id)
		} else if of.Request.Group != "" {
			w.meet("passed head", c.ID)
		}
	}
	if index, err := strconv.Atoi(string(c.Payload[3:])); err == nil && index > 0 && !w.skipped && !w.operated && !w.cancelled {
		if before := firstJob(s.Name, index-1); len(w.completions[before]) == 0 && !w.excused[jobdata.FlowJobPrefix+w.uid+":"+s.Name[1:]+":"+strconv.Itoa(index-1)] {
			w.fail("%s overtakes %s", c.Payload, before)
		}
	}
}
