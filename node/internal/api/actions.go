package api

import (
	"cmp"
	"encoding/json"
	"errors"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/internal/basics/access"
	"github.com/kelpiehq/kelpie/internal/ops/admin"
	"github.com/kelpiehq/kelpie/internal/ops/input"
	"github.com/kelpiehq/kelpie/internal/ops/view"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

// These routes let a caller cancel, retry, reschedule or remove jobs. One form names a single job in its path. The
// other form acts on all jobs that match a filter, and takes two requests as a guard against mistakes. The first
// request only counts the jobs. The second request repeats that number in the field expect, and is carried out (see
// plan.go). Package admin does the work, and writes the audit log.

type jobState struct {
	ID    string      `json:"id"`
	Queue string      `json:"queue"`
	State queue.State `json:"state"`
}

type newDueTime struct {
	Delay string `json:"delay,omitempty" doc:"The job is due after this duration; 0s is now."`
	At    string `json:"at,omitempty" doc:"The job is due at this time."`
}

// manyJobs holds the fields that the bodies of all actions on many jobs share.
type manyJobs struct {
	admin.Selection
	Expect  *int64 `json:"expect,omitempty" minimum:"0" doc:"The number of jobs that you counted. Without it nothing is changed."`
	Counted string `json:"counted,omitempty" doc:"With expect: the field counted of the count. The call then changes no other jobs."`
}

func (m manyJobs) jobs() manyJobs { return m }

// bulkBody is the body of an action on many jobs.
type bulkBody interface {
	jobs() manyJobs
	withOptions(*call, admin.JobAction) (admin.JobAction, error)
}

type dueSelection struct {
	manyJobs
	newDueTime
	Over string `json:"over,omitempty" doc:"Spreads the due times evenly over this duration, such as 10m. Without delay and at it begins now."`
}

type selection struct {
	manyJobs

	Over     string `json:"over,omitempty" doc:"Only for a retry: spreads the due times evenly over this duration, such as 2h."`
	Priority *int   `json:"priority,omitempty" minimum:"0" maximum:"9" doc:"Only for a retry: replaces the priority of the jobs. Below 5, new jobs go first."`

	FromStart bool `json:"from_start,omitempty" doc:"Only for a retry: deletes the saved values and signals of the jobs."`
}

type jobCount struct {
	Queue string      `json:"queue"`
	State queue.State `json:"state" enum:"waiting,delayed,active,completed,dead,cancelled,unfinished"`
	Jobs  int64       `json:"jobs" doc:"Send this number as expect to act on the jobs."`

	Counted string `json:"counted,omitempty" doc:"After a search with 1 to 5,000 hits, or a count of unfinished jobs: send this with expect, so that only these jobs are changed."`

	Warning string `json:"warning,omitempty" doc:"Why the filter may select more jobs than you meant."`

	*actionProgress // set after an action, if the caller wants one JSON value and not a stream
}

type actionProgress struct {
	Action   string   `json:"action"`
	Done     int64    `json:"done"`
	Failed   int      `json:"failed" doc:"Jobs that refuse the action, such as a dead job that has expired."`
	Refusal  string   `json:"refusal,omitempty" doc:"Why the first of them has."`
	Left     int      `json:"left,omitempty" doc:"Jobs that have moved to a state that the call does not cover."`
	LeftIDs  []string `json:"left_ids,omitempty" doc:"In the last line: the first 1,000 of them."`
	Complete bool     `json:"complete" doc:"If the last line has false, repeat the call."`
	Error    string   `json:"error,omitempty"`
}

func actionRoutes() []route {
	const job = " /v1/queues/{queue}/jobs/{id}"
	operate := needs(access.Operate)
	return []route{{
		pattern: "POST" + job + "/cancel", id: "cancelJob", summary: "Cancel a job", doc: "An active job stays active until its handler has stopped.",
		roles: needs(access.Operate, access.Cancel), answers: answers{200: jobState{}}, serve: cancelJob,
	}, {
		pattern: "POST" + job + "/retry", id: "retryJob", summary: "Retry a dead job", doc: "It gets all its attempts again, and goes on with its saved values. It is kept for at least an hour after its end.",
		params: []param{
			{in: "query", name: "priority", doc: "Replaces its priority: 0 to 9.", values: strings.Split("0123456789", "")},
			{in: "query", name: "from_start", doc: "true deletes its saved values and signals.", values: []string{"true", "false"}},
		},
		roles: needs(access.Operate, access.Retry), answers: answers{200: jobState{}}, serve: retryJob,
	}, {
		pattern: "POST" + job + "/reschedule", id: "rescheduleJob", summary: "Change when a waiting or delayed job is due",
		roles: operate, orAll: [][]access.Role{{access.Enqueue, access.Cancel}}, // such a caller could replace the job anyway
		body: newDueTime{}, example: `{"delay":"10m"}`, answers: answers{200: view.Due{}}, serve: rescheduleJob,
	}, {
		pattern: "DELETE" + job, id: "removeJob", summary: "Remove a job",
		params: []param{{in: "query", name: "force", doc: "true also removes an active job. Its result is then refused.", values: []string{"true", "false"}}},
		roles:  operate, answers: answers{204: nil}, serve: removeJob,
	},
		bulkRoute[selection]("Retry", admin.Retry), bulkRoute[selection]("Cancel", admin.Cancel), bulkRoute[selection]("Remove", admin.Remove),
		rescheduleManyRoute(),
	}
}

// jobQueue returns the queue of the job that the path names. It differs from the queue in the path if the job has
// moved, and the call has followed it.
func (c *call) jobQueue() string { return cmp.Or(c.movedTo, c.queue()) }

// jobProblem converts the error of an action on one job to an error response. For a conflict, the response includes
// the job's current state.
func (c *call) jobProblem(id string, err error) error { return c.jobProblemIn(c.queue(), id, err) }

func (c *call) jobProblemIn(name, id string, err error) error {
	p := problemOf(err, true)
	switch p.Status {
	case http.StatusNotFound:
		return whyNoJob(id, err)
	case http.StatusConflict:
		r, _ := c.readJob(name, id) // the state is optional
		p.ID, p.State = id, r.State
	case outcomeUnknown.status:
		p.ID = id
	}
	return p
}

func cancelJob(c *call) error {
	id := c.r.PathValue("id")
	state, err := c.operator().ChangeJob(c.ctx, admin.Cancel, c.queue(), id)
	if err != nil {
		return c.jobProblem(id, err)
	}
	return c.reply(http.StatusOK, jobState{id, c.jobQueue(), state})
}

// mayRetryWith refuses the options that edit a job, "priority" and "from_start", unless the caller has the role
// "operate".
func (c *call) mayRetryWith(o queue.RetryOptions) error {
	if admin.EditsJobs(o) && !c.caller.Has(access.Operate) {
		return forbidden.errorf("%s lacks the role operate, which it needs for priority and from_start", c.caller.Label())
	}
	return nil
}

func retryJob(c *call) error {
	id := c.r.PathValue("id")
	o := queue.RetryOptions{FromStart: c.query.Get("from_start") == "true"}
	if p, err := strconv.Atoi(c.query.Get("priority")); err == nil { // the router has checked a given one
		o.Priority = &p
	}
	if err := c.mayRetryWith(o); err != nil {
		return err
	}
	_, err := c.operator().ChangeJob(c.ctx, admin.RetryWith(o), c.queue(), id)
	// no dead job has this id; find out why
	if _, hasMoved := errors.AsType[*store.MovedError](err); errors.Is(err, queue.ErrNoJob) && !hasMoved {
		var r queue.Record
		if r, err = c.findJob(); r.WaitsFor != "" {
			err = wrongState.errorf("job %s is not dead: it waits for the signal %s, which /signals/%[2]s sends", id, r.WaitsFor)
		} else if err == nil {
			err = wrongState.errorf("job %s is %s, and only a dead job can be retried; /reschedule runs a delayed job earlier", id, r.State)
		}
	}
	if err != nil {
		return c.jobProblem(id, err)
	}
	return c.reply(http.StatusOK, jobState{id, c.jobQueue(), queue.Waiting})
}

func (in newDueTime) parse(all *faults) (time.Duration, time.Time) {
	delay, at := parseField(all, "delay", in.Delay, input.Duration), parseField(all, "at", in.At, input.Time)
	if (in.Delay == "") == (in.At == "") {
		all.add("body", "delay and at: give one of them")
	}
	return delay, at
}

func rescheduleManyRoute() route {
	rt := bulkRoute[dueSelection]("Reschedule", admin.RescheduleWith(0, time.Time{}, 0))
	rt.example = `{"failed":"yes","delay":"0s","expect":30}`
	return rt
}

func (in dueSelection) withOptions(*call, admin.JobAction) (admin.JobAction, error) {
	if in.Over != "" && in.newDueTime == (newDueTime{}) {
		in.Delay = "0s"
	}
	var all faults
	delay, at := in.parse(&all)
	over := parseField(&all, "over", in.Over, input.Duration)
	return admin.RescheduleWith(delay, at, over), all.err()
}

func rescheduleJob(c *call) error {
	var in newDueTime
	if err := c.decode(&in); err != nil {
		return err
	}
	var all faults
	delay, at := in.parse(&all)
	if all != nil {
		return all.err()
	}
	id := c.r.PathValue("id")
	before, _ := c.readJob(c.queue(), id) // only for the warning
	due, err := c.operator().Reschedule(c.ctx, c.queue(), id, delay, at)
	if err != nil {
		return c.jobProblem(id, err)
	}
	return c.reply(http.StatusOK, view.Due{ID: id, Queue: c.jobQueue(), DueAt: view.Time(due), Warning: view.WaitWarning(before)})
}

func removeJob(c *call) error {
	id, action := c.r.PathValue("id"), admin.Remove
	if c.query.Get("force") == "true" {
		action = admin.ForceRemove
	}
	if _, err := c.operator().ChangeJob(c.ctx, action, c.queue(), id); err != nil {
		return c.jobProblem(id, err)
	}
	return c.send(http.StatusNoContent, mediaJSON, nil)
}

func bulkRoute[B bulkBody](verb string, a admin.JobAction) route {
	states, doc := a.States, join(a.States, ", ")
	if covered := statesOf(a, queue.Unfinished); len(covered) > 0 {
		states = append(slices.Clone(states), queue.Unfinished)
		doc += "; or unfinished for " + join(covered, ", ") + " together, which also finds the jobs that move between them"
	}
	roles := needs(access.Operate)
	if a.Name == admin.Retry.Name {
		roles = append(roles, access.Retry)
	}
	return route{
		pattern: "POST /v1/queues/{queue}/{state}/" + a.Name, id: a.Name + "Jobs", summary: verb + " all jobs that match a filter",
		doc: "Without expect the call only counts. With it the call acts and streams its progress, unless over 10 % more jobs match. " +
			`With "Accept: application/json" the answer is one value, with the fields of the last line. ` +
			"It also changes jobs that came after the count. To leave those out, give both calls the same until, or send counted. " +
			"An empty payload or meta gets 422, and any other empty field is no filter. " +
			"If an empty group is the whole filter, a cancel or removal in a queue with groups gets 422.",
		params: []param{{in: "path", name: "state", doc: doc, values: texts(states)}},
		roles:  roles, body: *new(B), example: `{"kind":"mail.send","expect":4210}`,
		answers: answers{200: either{jobCount{}, media{mediaLines, actionProgress{}}}},
		serve:   func(c *call) error { return actOnMany[B](c, a) },
	}
}

// withOptions adds the options in the body to a retry. For any other action it refuses these options.
func (s selection) withOptions(c *call, a admin.JobAction) (admin.JobAction, error) {
	var all faults
	o := queue.RetryOptions{Over: parseField(&all, "over", s.Over, input.Duration), Priority: s.Priority, FromStart: s.FromStart}
	switch {
	case all != nil:
		return a, all.err()
	case a.Name == admin.Retry.Name:
		return admin.RetryWith(o), c.mayRetryWith(o)
	case s.Over != "":
		return a, badField("body.over", "over: only a retry takes it")
	case s.Priority != nil:
		return a, badField("body.priority", "priority: only a retry takes it")
	case s.FromStart:
		return a, badField("body.from_start", "from_start: only a retry takes it")
	}
	return a, nil
}

func actOnMany[B bulkBody](c *call, a admin.JobAction) error {
	var body B
	text, err := c.readJSON()
	if err == nil {
		err = c.unmarshal(text, &body)
	}
	in := body.jobs()
	if err == nil {
		err = c.checkBodySearch(text, in.Selection)
	}
	if err == nil {
		a, err = body.withOptions(c, a)
	}
	if err != nil {
		return err
	}
	warning, err := c.checkEmptyGroup(text, in, a)
	if err != nil {
		return err
	}
	f, err := c.filter("body", in.Selection)
	if err != nil {
		return err
	}
	state := queue.State(c.r.PathValue("state"))
	plan := admin.Plan{Action: a, Filter: f, Parts: admin.Parts([]string{c.queue()}, statesOf(a, state)...), Words: in.words()}
	return c.countOrApply(plan, in, jobCount{Queue: c.queue(), State: state, Warning: warning})
}

// checkEmptyGroup handles "group":"" in the body of an action. An empty group means no filter, and must be allowed
// because some callers send every field. But if it is the only filter, it probably comes from a variable that was
// not set, and the action would hit the jobs of all groups. In a queue with groups, any such action but a retry is
// therefore refused. In all other cases the caller gets a warning.
func (c *call) checkEmptyGroup(body []byte, in manyJobs, a admin.JobAction) (warning string, err error) {
	var sent map[string]*json.RawMessage
	if _ = json.Unmarshal(body, &sent); sent["group"] == nil || in.Group != "" { // the body is known to be valid
		return "", nil
	}
	const rule = `leave the field out for all groups, or send "-" for the jobs without one`
	alone := !in.Searches() && !slices.ContainsFunc(admin.Fields, func(f admin.Field) bool { return f.Name != "group" && sent[f.Name] != nil })
	if alone && in.Expect != nil && a.Name != admin.Retry.Name {
		start, err := store.Of(c.client).Snapshot(c.ctx, c.queue())
		if err != nil {
			return "", problemOf(err, false)
		} else if start.Grouped {
			return "", badField("body.group", `group "": it would %s the jobs of all groups; %s`, a.Name, rule)
		}
	}
	return `group "" selects the jobs of all groups; ` + rule, nil
}

// words describes the filter for the audit log, with the values as the caller wrote them. The text of the error
// filter is not quoted, so it comes last.
func (s manyJobs) words() string {
	var parts, last []string
	for _, f := range admin.Fields {
		if text := *f.In(&s.Selection); text != "" && f.Name == "error" {
			last = append(last, f.Name+" "+text)
		} else if text != "" {
			parts = append(parts, f.Name+" "+text)
		}
	}
	return strings.Join(slices.Concat(parts, s.SearchWords(false), last), ", ")
}
