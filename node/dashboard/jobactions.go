package dashboard

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/internal/basics/access"
	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/ops/admin"
	"github.com/kelpiehq/kelpie/internal/ops/overview"
	"github.com/kelpiehq/kelpie/internal/ops/view"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/bulkstore"
	"github.com/kelpiehq/kelpie/queue"
)

// An operator selects jobs in a list, or all jobs that match its filter, and presses a button such as Retry or
// Remove. The first POST counts the jobs, and answers with a question such as "Remove 182 jobs?". The confirmation
// is a second POST to the same address. The server remembers nothing in between, so the question's hidden fields
// carry the count, the counted jobs and the time. With them, the action leaves alone the jobs that arrived while
// the operator was deciding.
//
// joboptions.go defines the individual actions.

// jobAction is an action on jobs that match the filter of the request. If the form has the field "all", it changes
// all matching jobs. Otherwise it changes the jobs named in the fields "job", each as QUEUE/ID.
type jobAction struct {
	admin.JobAction
	path              string
	verb, after, past string // words for buttons and notices, such as "Run", " now" and "Rescheduled"
	effect, rule      string // sentences for the user: what it does, and to which jobs it applies
	harms             bool   // it cannot be undone

	// For an action with options, the function "offer" adds their fields to the question, and "read" takes their
	// values from the confirmation.
	offer func(r *request, q *question, jobs int)
	read  func(*request) (_ admin.JobAction, sequel string, _ error)

	sequel string // sentences, after a space, that tell the user what the options have done
}

func (a jobAction) role() access.Role {
	if a.Name == store.ActionRetry {
		return access.Retry
	}
	return access.Operate
}

// serve handles both requests of an action. It counts the jobs each time, and then either asks for confirmation or
// carries out the action.
func (a jobAction) serve(r *request) error {
	f, err := r.selection()
	if err == nil && a.Name == store.ActionEdit {
		err = r.needToEdit()
	}
	if err != nil {
		return err
	}
	a, wrongOption := a.withOptions(r)
	limit, wrongLimit := r.number("limit", 1, math.MaxInt32)
	if wrongLimit != nil {
		wrongOption = wrongField("limit", "%.40q must be a number of jobs, 1 or more", r.value("limit"))
	}
	ids, skipped, err := r.selectedIDs(f)
	if err != nil {
		return err
	}
	note := leftOutNote(skipped)
	plan, err := r.operator().Count(r.ctx, admin.Plan{
		Action: a.JobAction, Filter: f.Filter, IDs: ids, Words: f.words(r.snapshot(), false), Brief: true, Counted: bulkstore.NewIDSet(jobsInForm),
		Parts: admin.Parts(slices.Sorted(maps.Keys(ids)), where(a.States, f.allows)...),
	})
	hasGrown := r.confirmed() && plan.Exceeds(jobdata.ParseInt(r.value("expect")))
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
	// retrying one job destroys nothing, so do not ask
	case a.Name == store.ActionRetry && plan.Total() == 1 && warning == "" && wrongOption == nil && !r.fromStart():
	case asks:
		q := a.question(r, plan, f.words(r.snapshot(), true), warning)
		now, err := r.operator().CountedAt(r.ctx, plan)
		if err != nil {
			return err
		}
		f.pinTime(q.Hidden)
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
	total, err := r.keepToAnswer(&plan, limit)
	if err != nil {
		return err
	}
	return a.apply(r, plan, total, skipped)
}

// leftOutNote returns a sentence, with a leading space, that names the queues which an action cannot reach.
func leftOutNote(skipped []string) string {
	if len(skipped) == 0 {
		return ""
	}
	return " Some jobs may be left out: " + store.AwayText(skipped) + "."
}

// withOptions returns the action with the options of the request. If an option is invalid, it returns the action
// without options, and the error.
func (a jobAction) withOptions(r *request) (jobAction, error) {
	if a.read == nil {
		return a, nil
	}
	chosen, sequel, err := a.read(r)
	if err == nil {
		a.JobAction, a.sequel = chosen, sequel
	}
	return a, err
}

// jobsInForm is how many jobs the hidden field of a question can identify. Each job takes 11 bytes.
const jobsInForm = 5000

// keepToAnswer limits a plan to the jobs that the user has confirmed, and returns their number. If there were more
// than jobsInForm, it can only limit the plan by their number and by the time of the question. limit is the value
// of the field "At most", or nil.
func (r *request) keepToAnswer(plan *admin.Plan, limit *int) (total int, err error) {
	plan.KeepTo(r.value("counted"))
	total = cmp.Or(int(max(jobdata.ParseInt(r.value("expect")), 0)), int(plan.Total()))
	if limit != nil {
		total = min(total, *limit)
	}
	plan.Filter.Limit = total
	retriesChosenJobs := plan.Action.Name == store.ActionRetry && !r.selectsAll()
	if asked := jobdata.ParseInt(r.value("asked")); asked > 0 && !retriesChosenJobs {
		err = r.operator().Rewind(r.ctx, plan, time.UnixMilli(asked))
	}
	return total, err
}

// selectedIDs returns the ids of the selected jobs, by queue. A nil list stands for all jobs of that queue. When
// all matching jobs are selected, it skips the queues whose Redis master is unreachable now, or was unreachable at
// the time of the question.
func (r *request) selectedIDs(f selection) (ids map[string][]string, skipped []string, err error) {
	ids = map[string][]string{}
	if !r.selectsAll() {
		for _, job := range r.Form["job"] {
			name, id, _ := strings.Cut(job, "/")
			if err := cmp.Or(r.mayUse(name), jobdata.CheckID(id)); err != nil {
				return nil, nil, err
			}
			ids[name] = append(ids[name], id)
		}
		if len(ids) == 0 {
			return nil, nil, fail(http.StatusConflict, "Select some jobs first, or all that match.")
		}
		return ids, nil, nil
	}
	names, err := r.client.QueueNames(r.ctx)
	names = where(names, func(name string) bool { return r.caller.MayUse(name) && cmp.Or(f.queue, name) == name })
	up, away := store.Of(r.client).Reachable(r.ctx, names)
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
			for j, err := range store.Of(r.client).ActiveJobs(r.ctx, name) {
				if err != nil {
					return nil, nil, err
				}
				if jobdata.NodeName(j.Session) == f.node {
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

// apply carries out a plan, and continues even if the browser disconnects. total is the number of jobs that the
// user expects, and skipped are the queues that the plan leaves out.
func (a jobAction) apply(r *request, plan admin.Plan, total int, skipped []string) error {
	var failure error
	var refused refusals
	var left []string
	done := 0
	for step, err := range r.operator().Apply(context.WithoutCancel(r.ctx), plan) {
		done += len(step.IDs)
		left = append(left, step.Left...)
		refused.add(step.Failed)
		if r.source.Stopping.Err() != nil {
			err = errors.New("the node stops")
		}
		if failure = err; err != nil {
			break
		}
	}
	next := localAddress(cmp.Or(r.value("next"), r.back()))
	why, notes := cmp.Or(failure, refused.err(), a.whySkipped()), leftNote(left)+leftOutNote(skipped)
	hasChangedNothing := done == 0 && !errors.Is(failure, queue.ErrUnknown)
	switch {
	case done >= total && notes == "":
		return r.done(next, "%s %s.%s", a.past, plural(done, "job"), a.sequel)
	case done >= total:
		return r.warn(next, "%s %s.%s%s Look at the list, and repeat the action for the rest.", a.past, plural(done, "job"), a.sequel, notes)
	case hasChangedNothing:
		return fmt.Errorf("%s 0 of %s: %w.%s", a.past, plural(total, "job"), why, notes)
	}
	if failure != nil {
		r.source.Failed(r.Pattern, failure)
	}
	if done == 0 {
		a.sequel = ""
	}
	return r.warn(next, "%s %s of %s: %s.%s%s Look at the other jobs before you repeat the action.",
		a.past, number(done), plural(total, "job"), strings.TrimSuffix(why.Error(), "."), a.sequel, notes)
}

// whySkipped explains the jobs that an action has neither changed nor refused.
func (a jobAction) whySkipped() error {
	if a.Name == store.ActionEdit {
		return fail(http.StatusConflict, "the others have these values already, have changed their state, or were removed")
	}
	return fail(http.StatusConflict, "the others have changed their state or were removed since the question")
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

// err returns an error that names the first four causes, or nil if no job was refused.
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

// leftNote returns a sentence about the jobs that an action has left out because their state has changed. It names
// the first few.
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
