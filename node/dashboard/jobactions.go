package dashboard

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/internal/basics/access"
	"github.com/kelpiehq/kelpie/internal/ops/admin"
	"github.com/kelpiehq/kelpie/internal/ops/overview"
	"github.com/kelpiehq/kelpie/internal/ops/view"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/bulkstore"
	"github.com/kelpiehq/kelpie/queue"
)

// jobAction changes jobs that match the filter of the request: with the field all, each of
// them, and otherwise those in the fields job (QUEUE/ID).
type jobAction struct {
	admin.JobAction
	path              string
	verb, after, past string // "Run", " now", "Rescheduled"
	effect, rule      string
	harms             bool // it cannot be undone

	// An action with options offers them in its question, and reads them from the answer.
	offer func(r *request, q *question, jobs int)
	read  func(*request) (admin.JobAction, error)
}

func (a jobAction) role() access.Role {
	if a.Name == store.ActionRetry {
		return access.Retry
	}
	return access.Operate
}

// serve counts the jobs for the question, and again for its answer.
func (a jobAction) serve(r *request) error {
	f, err := r.jobFilter()
	if err == nil && a.Name == store.ActionEdit {
		err = r.needToEdit()
	}
	if err != nil {
		return err
	}
	a, wrongOption := a.withOptions(r)
	ids, skipped, err := r.selectedIDs(f)
	if err != nil {
		return err
	}
	note := leftOutNote(skipped)
	plan, err := r.operator().Count(r.ctx, admin.Plan{
		Action: a.JobAction, Filter: f.Filter, IDs: ids, Words: r.filterWords(f, false), Brief: true, Counted: bulkstore.NewIDSet(jobsInForm),
		Parts: admin.Parts(slices.Sorted(maps.Keys(ids)), where(a.States, f.allows)...),
	})
	hasGrown := r.confirmed() && plan.Exceeds(store.ParseInt(r.value("expect")))
	asks, warning := !r.confirmed() || hasGrown || wrongOption != nil, ""
	for i := 0; asks && a.Name == store.ActionRetry && i < len(plan.Parts) && warning == ""; i++ {
		f.IDs = ids[plan.Parts[i].Queue]
		warning = view.RetryWarning(r.ctx, r.client, plan.Parts[i].Queue, f.Filter)
	}
	switch {
	case err != nil:
		return err
	case plan.Total() == 0:
		return cmp.Or(wrongOption, fail(http.StatusConflict, "No job matches now, so nothing was changed. %s%s", a.rule, note))
	case a.Name == store.ActionRetry && plan.Total() == 1 && warning == "" && wrongOption == nil && !r.fromStart(): // it destroys nothing
	case asks:
		q := a.question(r, plan, r.filterWords(f, true), warning)
		now, err := r.operator().CountedAt(r.ctx, plan)
		if err != nil {
			return err
		}
		q.Hidden.Set("counted", plan.Counted.String())
		q.Hidden.Set("asked", strconv.FormatInt(now.UnixMilli(), 10))
		if q.Text += note; len(skipped) > 0 {
			q.Hidden.Set("skip", strings.Join(skipped, " "))
		}
		if hasGrown {
			q.Text = "More jobs match now, so nothing was changed yet. " + q.Text
		}
		q.Refusal = wrongOption
		return r.ask(q)
	}
	if err := r.keepToAnswer(&plan); err != nil {
		return err
	}
	return a.apply(r, plan, note)
}

// leftOutNote returns a sentence about the queues that an action cannot reach, behind a space.
func leftOutNote(skipped []string) string {
	if len(skipped) == 0 {
		return ""
	}
	return " Some jobs may be left out: " + store.AwayText(skipped) + "."
}

// withOptions returns the action with the options of the request, or without any if one is wrong.
func (a jobAction) withOptions(r *request) (jobAction, error) {
	if a.read == nil {
		return a, nil
	}
	chosen, err := a.read(r)
	if err == nil {
		a.JobAction = chosen
	}
	return a, err
}

// jobsInForm is how many jobs the form of a question can name. Each takes 11 bytes.
const jobsInForm = 5000

// keepToAnswer limits a plan to the jobs that the user has confirmed. Of more than jobsInForm it
// knows only the number, and the time of the question.
func (r *request) keepToAnswer(plan *admin.Plan) error {
	plan.KeepTo(r.value("counted"))
	plan.Filter.Limit = int(max(store.ParseInt(r.value("expect")), 0))
	if text := r.value("limit"); text != "" {
		limit, err := strconv.Atoi(strings.ReplaceAll(text, ",", ""))
		if err != nil || limit < 1 {
			return fail(http.StatusBadRequest, "The number of jobs must be 1 or more, not %.40q.", text)
		}
		plan.Filter.Limit = min(limit, int(plan.Total()))
	}
	if asked := store.ParseInt(r.value("asked")); asked > 0 && (r.selectsAll() || plan.Action.Name != store.ActionRetry) {
		return r.operator().Rewind(r.ctx, plan, time.UnixMilli(asked))
	}
	return nil
}

// selectedIDs returns ids by queue. nil stands for all jobs of a queue. Of all queues it skips
// those whose master is away, or was away at the question.
func (r *request) selectedIDs(f jobFilter) (ids map[string][]string, skipped []string, err error) {
	ids = map[string][]string{}
	if !r.selectsAll() {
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

func (a jobAction) question(r *request, plan admin.Plan, filter, warning string) question {
	total, byState, queues := int(plan.Total()), map[queue.State]int64{}, map[string]bool{}
	for _, p := range plan.Parts {
		byState[p.State], queues[p.Queue] = byState[p.State]+p.Jobs, true
	}
	var counts []string
	for _, s := range slices.Sorted(maps.Keys(byState)) {
		counts = append(counts, plural(byState[s], string(s)+" job"))
	}
	where := "queue " + plan.Parts[0].Queue
	if len(queues) > 1 {
		where = plural(len(queues), "queue")
	}
	q := question{Button: a.verb + " " + plural(total, "job") + a.after, Harm: a.harms, Hidden: url.Values{"expect": {strconv.Itoa(total)}}}
	q.Title = q.Button + "?"
	q.Text = strings.TrimSuffix(strings.Join(counts, " and ")+" in "+where+", "+filter, ", ") + ". " + a.effect
	if a.Name == store.ActionRetry && slices.ContainsFunc(r.snapshot().Dead, func(g overview.DeadGroup) bool { return g.Undoes && queues[g.Queue] }) {
		q.Text += " A job that undoes the work of a flow does not run while that work is retried."
	}
	if a.Name == store.ActionRetry && slices.ContainsFunc(r.snapshot().Schedules, func(s queue.ScheduleInfo) bool { return queues[s.Job.Queue] && retryOverlaps(s) }) {
		q.Text += " A retry ignores the overlap policy of a schedule. “Run again” on the page of its job obeys it."
	}
	if total < len(r.Form["job"]) {
		q.Text += " The other selected jobs stay as they are. " + a.rule
	}
	if a.offer != nil {
		a.offer(r, &q, total)
	}
	if warning != "" {
		q.Text, q.Harm = warning+" "+q.Text, true
	}
	return q
}

// filterWords describes a filter, without its queue and state. The audit log must not get the texts of a search.
func (r *request) filterWords(f jobFilter, texts bool) string {
	words := r.conditions(f)
	for _, part := range r.search().SearchWords(texts) {
		words = append(words, "with "+part)
	}
	return strings.Join(words, ", ")
}

// conditions describes the filterParams.
func (r *request) conditions(f jobFilter) (words []string) {
	for _, c := range [][2]string{
		{"kind", "of kind %s"}, {"group", "in group %s"}, {"node", "on node %.100s"}, {"error", "with “%.100s” in the error"},
		{"since", "enqueued, due or ended later than %.40s ago"},
	} {
		if value := r.value(c[0]); value != "" {
			words = append(words, fmt.Sprintf(c[1], value))
		}
	}
	if f.HasFailed != nil {
		words = append(words, map[bool]string{true: "with a failed attempt", false: "without a failed attempt"}[*f.HasFailed])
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

// apply carries out a plan. It goes on if the browser leaves. note ends its message.
func (a jobAction) apply(r *request, plan admin.Plan, note string) error {
	var failure error
	var refused refusals
	var left []string
	done, total := 0, int(plan.Total())
	for step, err := range r.operator().Apply(context.WithoutCancel(r.ctx), plan) {
		done += len(step.IDs)
		left = append(left, step.Left...)
		refused.add(step.Failed)
		if r.source.Stopping.Err() != nil {
			err = errors.New("the node stops; repeat the action at another node")
		}
		if failure = err; err != nil {
			break
		}
	}
	note = leftNote(left) + note
	if a.Words != "" {
		note = " Options: " + a.Words + "." + note
	}
	next := localAddress(cmp.Or(r.value("next"), r.back()))
	why := cmp.Or(refused.err(), a.whySkipped())
	switch {
	case done >= total:
		return r.done(next, "%s %s.%s", a.past, plural(done, "job"), note)
	case failure != nil || done == 0:
		return fmt.Errorf("%s %s of %s: %w.%s", a.past, number(done), plural(total, "job"), cmp.Or(failure, why), leftNote(left))
	}
	return r.done(next, "%s %s of %s: %v.%s", a.past, number(done), plural(total, "job"), why, note)
}

// whySkipped explains the jobs that an action has neither changed nor refused.
func (a jobAction) whySkipped() error {
	if a.Name == store.ActionEdit {
		return fail(http.StatusConflict, "a job has these values already, has changed its state, or came after the question")
	}
	return fail(http.StatusConflict, "a job has changed its state, came after the question, or only its id is left")
}

// refusals are the jobs that an action has refused, by cause.
type refusals []refusal

type refusal struct {
	cause error
	first string // the id of a job
	jobs  int
}

func (all *refusals) add(failed []queue.Result) {
	for _, job := range failed {
		cause := withoutContext(job.Err)
		i := slices.IndexFunc(*all, func(r refusal) bool { return r.cause.Error() == cause.Error() })
		if i < 0 {
			i = len(*all)
			*all = append(*all, refusal{cause: cause, first: job.ID})
		}
		(*all)[i].jobs++
	}
}

// err names the first causes, or is nil.
func (all refusals) err() error {
	if len(all) == 0 {
		return nil
	}
	texts := view.Map(firstOf(all, 4), func(r refusal) string {
		if r.jobs == 1 {
			return fmt.Sprintf("job %s was refused (%v)", r.first, r.cause)
		}
		return fmt.Sprintf("job %s and %s more were refused (%v)", r.first, number(r.jobs-1), r.cause)
	})
	return reworded{all[0].cause, strings.Join(texts, ", and ")}
}

// leftNote names the first of the jobs that an action had to leave.
func leftNote(ids []string) string {
	const most = 5 // the message travels in a cookie
	if len(ids) == 0 {
		return ""
	}
	names := strings.Join(ids[:min(len(ids), most)], ", ")
	if len(ids) > most {
		names += " and " + number(len(ids)-most) + " more"
	}
	return " Left out " + plural(len(ids), "job") + " whose state has changed: " + names + "."
}

func runJobNow(r *request) error {
	name, id := r.jobOfPath()
	if !r.confirmed() {
		j, _ := r.client.Job(r.ctx, name, id) // only for the warning
		return r.ask(question{Title: "Run this job now?", Text: cmp.Or(view.WaitWarning(j), "Job "+id+" will not wait for its due time."), Button: "Run now"})
	}
	if err := r.operator().RunNow(r.ctx, name, id); err != nil {
		return err
	}
	return r.done(jobURL(name, id), "The job is due now.")
}
