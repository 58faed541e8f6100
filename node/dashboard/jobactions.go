package dashboard

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/view"
	"github.com/kelpiehq/kelpie/queue"
)

// auditedQueues is the most entries that one action writes, so that it cannot flush the audit log.
const auditedQueues = 20

// jobAction changes jobs that match the filter of the request: with the field all, each of
// them, and otherwise those in the fields job (QUEUE/ID).
type jobAction struct {
	name, verb, past string
	states           []queue.State
	effect, rule     string
}

var (
	retryJobs = jobAction{
		store.ActRetry, "Retry", "Retried", []queue.State{queue.Dead},
		"Each gets all its attempts again.", "Only dead jobs can be retried.",
	}
	cancelJobs = jobAction{
		store.ActCancel, "Cancel", "Cancelled", []queue.State{queue.Delayed, queue.Waiting, queue.Active},
		"A cancelled job never runs again. The handler of an active job is told to stop.", "Only waiting, delayed and active jobs can be cancelled.",
	}
	removeJobs = jobAction{
		store.ActRemove, "Remove", "Removed", []queue.State{queue.Delayed, queue.Waiting, queue.Dead, queue.Completed, queue.Cancelled},
		"Payloads and errors are deleted too. You cannot undo this.", "An active job must be cancelled first.",
	}
)

func (a jobAction) serve(r *request) error {
	f, err := r.jobFilter()
	if err != nil {
		return err
	}
	ids, skipped, err := r.selectedIDs(f)
	if err != nil {
		return err
	}
	note := ""
	if len(skipped) > 0 {
		note = " Some jobs may be left out: " + store.AwayText(skipped) + "."
	}
	parts, err := r.selection(f, ids, a.states)
	total := 0
	for _, p := range parts {
		total += p.Limit
	}
	expected := int(store.ParseInt(r.value("expect")))
	asks, warning := !r.confirmed() || total-expected > expected/10, ""
	for i := 0; asks && a.name == store.ActRetry && i < len(parts) && warning == ""; i++ {
		warning = view.RetryWarning(r.ctx, r.client, parts[i].queue, parts[i].Filter)
	}
	switch {
	case err != nil:
		return err
	case total == 0:
		return fail(http.StatusConflict, "No job matches now, so nothing was changed. %s%s", a.rule, note)
	case a.name == store.ActRetry && total == 1 && warning == "": // it destroys nothing
	case asks:
		q := a.question(r, f, parts, total, warning)
		now, err := r.client.Store().Now(r.ctx)
		if err != nil {
			return err
		}
		q.Hidden.Set("asked", strconv.FormatInt(now.UnixMilli(), 10))
		if q.Text += note; note != "" {
			q.Hidden.Set("skip", strings.Join(skipped, " "))
		}
		return r.ask(q)
	case a.name != store.ActRetry && r.value("all") != "":
		if err := r.spareNewJobs(parts); err != nil {
			return err
		}
	}
	if text := r.value("limit"); text != "" {
		limit, err := strconv.Atoi(strings.ReplaceAll(text, ",", ""))
		if err != nil || limit < 1 {
			return fail(http.StatusBadRequest, "The number of jobs must be 1 or more, not %.40q.", text)
		}
		total = min(total, limit)
	}
	return a.apply(r, parts, total, note)
}

// spareNewJobs leaves out the jobs that came after the question. The time of a delayed job is
// its due time, so for these only their number counts.
func (r *request) spareNewJobs(parts []jobFilter) error {
	asked := store.ParseInt(r.value("asked"))
	now, err := r.client.Store().Now(r.ctx)
	for i := 0; i < len(parts) && asked > 0 && err == nil; i++ {
		there := now
		if r.client.Store().Cluster != nil {
			there, err = r.client.Store().NowOf(r.ctx, parts[i].queue)
		}
		if parts[i].state != queue.Delayed {
			parts[i].Until = time.UnixMilli(asked + 1).Add(there.Sub(now))
		}
	}
	return err
}

// selection returns one filter for each queue and state with selected jobs. Its Limit is their number.
func (r *request) selection(f jobFilter, ids map[string][]string, states []queue.State) (parts []jobFilter, err error) {
	for _, name := range slices.Sorted(maps.Keys(ids)) {
		for _, state := range states {
			if !f.allows(state) {
				continue
			}
			p := f
			p.queue, p.state, p.IDs = name, state, ids[name]
			n, err := r.client.Count(r.ctx, name, state, p.Filter)
			if err != nil {
				return nil, err
			}
			if p.Limit = int(n); n > 0 {
				parts = append(parts, p)
			}
		}
	}
	return parts, nil
}

// selectedIDs returns ids by queue. nil stands for all jobs of a queue. Of all queues it skips
// those whose master is away, or was away at the question.
func (r *request) selectedIDs(f jobFilter) (ids map[string][]string, skipped []string, err error) {
	ids = map[string][]string{}
	if r.value("all") == "" {
		for _, job := range r.Form["job"] {
			name, id, _ := strings.Cut(job, "/")
			if err := cmp.Or(r.mayUse(name), queue.CheckID(id)); err != nil {
				return nil, nil, err
			}
			ids[name] = append(ids[name], id)
		}
		if len(ids) == 0 {
			return nil, nil, fail(http.StatusBadRequest, "Select some jobs first, or all that match.")
		}
		return ids, nil, nil
	}
	names, err := r.client.QueueNames(r.ctx)
	names = where(names, func(name string) bool { return r.caller.MayUse(name) && cmp.Or(f.queue, name) == name })
	up, away := r.client.Store().Reachable(r.ctx, names)
	if len(up) == 0 {
		return nil, nil, cmp.Or(err, away)
	}
	skip := append(strings.Fields(r.value("skip")), store.AwayQueues(away)...)
	for _, name := range names {
		switch {
		case slices.Contains(skip, name):
			skipped = append(skipped, name)
		case f.node == "":
			ids[name] = nil
		default:
			for j, err := range r.client.Store().ActiveJobs(r.ctx, name) {
				if err != nil {
					return nil, nil, err
				}
				if store.NodeName(j.Session) == f.node {
					ids[name] = append(ids[name], j.ID)
				}
			}
		}
	}
	return ids, skipped, nil
}

func (a jobAction) question(r *request, f jobFilter, parts []jobFilter, total int, warning string) question {
	byState, queues := map[queue.State]int{}, map[string]bool{}
	for _, p := range parts {
		byState[p.state], queues[p.queue] = byState[p.state]+p.Limit, true
	}
	var counts []string
	for _, s := range slices.Sorted(maps.Keys(byState)) {
		counts = append(counts, plural(byState[s], string(s)+" job"))
	}
	where := "queue " + parts[0].queue
	if len(queues) > 1 {
		where = plural(len(queues), "queue")
	}
	q := question{Button: a.verb + " " + plural(total, "job"), Harm: a.name != store.ActRetry, Hidden: url.Values{"expect": {strconv.Itoa(total)}}}
	q.Title = q.Button + "?"
	q.Text = strings.Join(append([]string{strings.Join(counts, " and ") + " in " + where}, r.conditions(f)...), ", ") + ". " + a.effect
	if total < len(r.Form["job"]) {
		q.Text += " The other selected jobs stay as they are. " + a.rule
	}
	if r.confirmed() {
		q.Text = "More jobs match now, so nothing was changed yet. " + q.Text
	}
	if !q.Harm && r.value("all") != "" {
		q.Button, q.Fields = a.verb, []field{{"At most", "limit", cmp.Or(r.value("limit"), strconv.Itoa(total)), "jobs. You can try a few first."}}
	}
	if warning != "" {
		q.Text, q.Harm = warning+" "+q.Text, true
	}
	return q
}

// conditions describes a filter in words, without its queue and state.
func (r *request) conditions(f jobFilter) (words []string) {
	for _, c := range [][2]string{
		{"kind", "of kind %s"}, {"group", "in group %s"}, {"node", "on node %.100s"}, {"error", "with “%.100s” in the error"},
		{"since", "enqueued, due or ended later than %.40s ago"},
	} {
		if value := r.value(c[0]); value != "" {
			words = append(words, fmt.Sprintf(c[1], value))
		}
	}
	if f.Cause == "" {
		return words
	}
	for _, g := range r.snapshot().Dead {
		if g.Cause == f.Cause {
			return append(words, fmt.Sprintf("with cause %s (%s: “%s”)", g.Cause, g.Kind, g.Error))
		}
	}
	return append(words, "with cause "+f.Cause)
}

// apply changes up to total jobs. It goes on if the browser leaves. note ends its message.
func (a jobAction) apply(r *request, parts []jobFilter, total int, note string) error {
	ctx, conditions := context.WithoutCancel(r.ctx), r.conditions(parts[0])
	var acts []store.Act
	var failure, refusal error
	done := 0
	for _, p := range parts {
		if p.Limit = min(p.Limit, total-done); p.Limit == 0 || failure != nil {
			break
		}
		act := store.Act{What: a.name, Queue: p.queue, Detail: strings.Join(append([]string{string(p.state)}, conditions...), ", ")}
		for step, err := range a.steps(ctx, r.client, p) {
			if act.Count = int(step.Done); total == 1 && len(step.IDs) == 1 {
				act.Target = step.IDs[0]
			}
			if len(step.Failed) > 0 {
				refusal = step.Failed[0].Err
			}
			if r.source.Stopping.Err() != nil {
				err = errors.New("the node stops; repeat the action at another node")
			}
			if failure = err; err != nil {
				break
			}
		}
		if done += act.Count; act.Count > 0 {
			acts = append(acts, act)
		}
	}
	if len(acts) > auditedQueues {
		acts = []store.Act{{What: a.name, Count: done, Detail: strings.Join(append([]string{"in several queues"}, conditions...), ", ")}}
	}
	for _, act := range acts {
		r.record(act)
	}
	next := localAddress(cmp.Or(r.value("next"), r.back()))
	why := cmp.Or(refusal, fail(http.StatusConflict, "a job has changed its state, came after the question, or only its id is left"))
	switch {
	case done == total:
		return r.done(next, "%s %s.%s", a.past, plural(done, "job"), note)
	case failure != nil || done == 0:
		return fmt.Errorf("%s %s of %s: %w", a.past, number(done), plural(total, "job"), cmp.Or(failure, why))
	}
	return r.done(next, "%s %s of %s: %v.%s", a.past, number(done), plural(total, "job"), why, note)
}

func (a jobAction) steps(ctx context.Context, c *queue.Client, p jobFilter) iter.Seq2[queue.Progress, error] {
	switch a.name {
	case store.ActRetry:
		return c.RetryAll(ctx, p.queue, p.Filter)
	case store.ActCancel:
		return c.CancelAll(ctx, p.queue, p.state, p.Filter)
	}
	return c.RemoveAll(ctx, p.queue, p.state, p.Filter, false)
}

func runJobNow(r *request) error {
	name, id := r.jobOfPath()
	if !r.confirmed() {
		return r.ask(question{Title: "Run this job now?", Text: "Job " + id + " will not wait for its due time.", Button: "Run now"})
	}
	if _, err := r.client.Reschedule(r.ctx, name, id, 0, time.Time{}); err != nil {
		return err
	}
	r.record(store.Act{What: store.ActReschedule, Queue: name, Target: id, Count: 1, Detail: "now"})
	return r.done(jobURL(name, id), "The job is due now.")
}
