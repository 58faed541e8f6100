package api

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/internal/basics/access"
	"github.com/kelpiehq/kelpie/internal/ops/admin"
	"github.com/kelpiehq/kelpie/internal/ops/input"
	"github.com/kelpiehq/kelpie/internal/ops/stuck"
	"github.com/kelpiehq/kelpie/internal/ops/view"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

// These routes read jobs: one job by its id, a filtered list, or a summary of the dead jobs. With ?wait=, a request
// stays open until its job has ended, which is how a producer gets a result.
//
// What a caller sees depends on its roles. With only the role "enqueue", it gets the state and the result of a job.
// The role "read" adds the details and the errors, and the role "payload" adds the content.

const (
	maxJobWait      = time.Minute // the longest wait that a request may ask for
	maxWaiters      = 10_000      // the most requests that may wait at one node at the same time
	jobsPerPage     = 50
	maxFilterValues = 1000 // kinds or reasons in a filter; each job is compared with all of them
)

type jobList struct {
	Jobs []view.JobItem `json:"jobs"`
	Next *string        `json:"next" doc:"The cursor of the next page; null at the end. With a filter, a page before the end can be empty."`

	Error string `json:"error,omitempty" doc:"In a list of several queues: names those that cannot be read."`
}

// jobOutcome is what a caller without the role read sees of a job.
type jobOutcome struct {
	ID            string          `json:"id"`
	Queue         string          `json:"queue"`
	State         queue.State     `json:"state"`
	Reason        string          `json:"reason,omitempty" doc:"Why the job is dead, or expired for one that was cancelled for that. The text of the error needs the role read."`
	Result        json.RawMessage `json:"result,omitempty"`
	ResultBase64  []byte          `json:"result_base64,omitempty" doc:"A result that is not JSON."`
	ResultNotKept string          `json:"result_not_kept,omitempty" doc:"Why a completed job has no result although its handler returned one."`
}

type deadGroups struct {
	Groups     []view.DeadGroup `json:"groups" doc:"The 200 largest groups."`
	MoreGroups int64            `json:"more_groups"`
	MoreJobs   int64            `json:"more_jobs"`
	Error      string           `json:"error,omitempty" doc:"Names the queues that cannot be read."`
}

var (
	cursorParam = param{in: "query", name: "cursor", doc: "The field next of the previous page."}
	stateParam  = param{in: "query", name: "state", doc: "Some of " + join(queue.States, ", ") + ". Default: all.", check: oneOf(queue.States...), list: true}
	queuesParam = param{in: "query", name: "queues", doc: "Only these queues, between commas.", check: named("queue"), list: true}
)

func waitParam(what string) param {
	return param{in: "query", name: "wait", doc: "Answer when the " + what + " has ended, or after this duration: up to 60s. Check state.", check: checkWait}
}

func checkWait(s string) error {
	if d, err := input.Duration(s); err != nil || d > maxJobWait {
		return errors.New("must be a duration such as 30s, at most 60s")
	}
	return nil
}

func jobRoutes() []route {
	wait := []param{waitParam("job")}
	const doc = `A completed job is found only if it has "await": true or a retention. The role enqueue sees only state, reason and result.`
	job := answers{200: either{view.Job{}, jobOutcome{}}}
	return []route{{
		pattern: "GET /v1/queues/{queue}/jobs/{id}", id: "getJob", summary: "Read a job, or wait for its end", doc: doc,
		roles: needs(access.Read, access.Enqueue), params: wait, answers: job, serve: getJob,
	}, {
		pattern: "GET /v1/jobs/{id}", id: "findJob", summary: "Find a job in any queue", doc: doc,
		roles: needs(access.Read, access.Enqueue), params: wait, answers: job, serve: getJob,
	}, {
		pattern: "GET /v1/queues/{queue}/jobs/{id}/payload", id: "getPayload", summary: "Download the payload of a job",
		roles: needs(access.Payload), answers: answers{200: media{name: mediaBytes}}, serve: getPayload,
	}, {
		pattern: "GET /v1/queues/{queue}/jobs", id: "listJobs", summary: "List jobs, 50 at a time",
		params: append(filterParams(), cursorParam, stateParam),
		roles:  needs(access.Read), answers: answers{200: jobList{}}, serve: listJobs,
	}, {
		pattern: "GET /v1/jobs", id: "listAllJobs", summary: "List or search the jobs of all queues, 50 at a time",
		doc:    "A search with payload or meta reads every job. A call ends after a few seconds, also without a hit: go on until next is null.",
		params: append(filterParams(), cursorParam, stateParam, queuesParam),
		roles:  needs(access.Read), answers: answers{200: jobList{}}, serve: listAllJobs,
	}, {
		pattern: "GET /v1/dead/groups", id: "listDeadGroups", summary: "Group dead jobs by queue, kind and error",
		doc:   "The cause of a group selects its jobs in lists and actions.",
		roles: needs(access.Read), params: append(filterParams(), queuesParam), answers: answers{200: deadGroups{}}, serve: listDeadGroups,
	}}
}

// findJob reads the job that the path names. If the path names no queue, it searches all queues that the caller may
// use.
func (c *call) findJob() (queue.Record, error) {
	id, names := c.r.PathValue("id"), []string{c.queue()}
	if c.queue() == "" {
		homes, err := store.Of(c.client).FindQueues(c.ctx, id)
		if err = store.OnlyAway(err, c.caller.MayUse); store.AwayQueues(err) != nil {
			return queue.Record{}, unavailable.errorf("%v; /v1/queues/{queue}/jobs/{id} reads a job of another queue", err)
		} else if err != nil {
			return queue.Record{}, err
		}
		names = slices.DeleteFunc(homes[0], c.hidden)
	}
	var missing error
	for _, name := range names {
		r, err := c.readJob(name, id)
		if !errors.Is(err, queue.ErrNoJob) {
			return r, err
		}
		missing = errors.Join(missing, err)
	}
	return queue.Record{}, whyNoJob(id, missing)
}

// whyNoJob returns the 404 response for a job, and says so if err shows that the job is not kept or has moved. It
// does not name the new queue, because the caller may not be allowed to know it.
func whyNoJob(id string, err error) error {
	if errors.Is(err, errOnlyID) {
		return notFound.errorf("no such job: %s has completed and is %s: %s", id, view.NotKept, view.WhyNotKept)
	}
	if _, hasMoved := errors.AsType[*store.MovedError](err); hasMoved {
		return notFound.errorf("no such job: %s was moved to another queue", id)
	}
	return noJob(id)
}

var errOnlyID = fmt.Errorf("%w: only its id is left", queue.ErrNoJob)

// readJob reads a job, and follows it if it has moved. It treats a completed job of which only the id is left as
// missing, because clients would mistake its lost result for null.
func (c *call) readJob(name, id string) (queue.Record, error) {
	r, err := admin.ReadJob(c.ctx, c.client, name, id)
	if err == nil && r.State == queue.Completed && view.HasOnlyID(r) {
		return queue.Record{}, errOnlyID
	}
	return r, err
}

func noJob(id string) error {
	return notFound.errorf(`no such job: %s has completed, was removed or cancelled, or never existed; "await": true or a retention keeps a completed job`, id)
}

func getJob(c *call) error {
	r, err := c.findJob()
	if wait, _ := input.Duration(c.query.Get("wait")); err == nil && wait > 0 {
		r.Payload, r.Saved = nil, queue.Saved{} // free this memory, because thousands of calls may wait
		r, err = c.awaitEnd(r, wait)
	}
	if err != nil {
		return err
	}
	if !c.caller.Has(access.Read) {
		o := view.OutputOf(r)
		return c.reply(http.StatusOK, jobOutcome{r.ID, r.Queue, r.State, endReason(r), o.Result, o.ResultBase64, o.ResultNotKept})
	}
	why, err := stuck.Why(c.ctx, c.client, r)
	if err != nil {
		return err
	}
	job := stuck.JobView(r, why)
	if job.Session = c.session(job.Session); !c.caller.Has(access.Payload) || r.Forgotten {
		job.Payload, job.PayloadBase64, job.Values, job.Signals = nil, nil, nil, nil
	}
	if !c.caller.Has(access.Payload) {
		job.Meta = nil
	}
	text, err := job.JSON(encode)
	if err != nil {
		return err
	}
	return c.reply(http.StatusOK, text)
}

func endReason(r queue.Record) string {
	if len(r.Errors) > 0 && (r.State == queue.Dead || r.State == queue.Cancelled && r.Errors[0].Reason == queue.ReasonExpired) {
		return r.Errors[0].Reason
	}
	return ""
}

// await calls wait, and cancels it when limit has passed or the server stops. In these two cases it then calls read
// to get the current state. It fails if the caller's token is revoked or expires during the wait.
func (c *call) await(limit time.Duration, wait func(context.Context) error, read func() error) error {
	defer c.waiters.Add(-1)
	if c.waiters.Add(1) > maxWaiters {
		return tooMany.errorf("%d requests wait for jobs or flows on this node; use another node", maxWaiters)
	}
	ctx, end := c.untilStop()
	defer end()
	ctx, endChecks := c.whileAllowed(ctx)
	defer endChecks()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer time.AfterFunc(limit, cancel).Stop()
	if err := wait(ctx); err == nil || ctx.Err() == nil {
		return err
	}
	if err := refusalOf(ctx); err != nil {
		return err
	}
	return read()
}

// awaitEnd returns the job when it has ended, the time is over, or the server stops.
func (c *call) awaitEnd(r queue.Record, limit time.Duration) (queue.Record, error) {
	name, id := r.Queue, r.ID
	err := c.await(limit, func(ctx context.Context) (err error) {
		r, err = c.client.Wait(ctx, name, id)
		return err
	}, func() (err error) {
		r, err = c.readJob(name, id)
		return err
	})
	if errors.Is(err, queue.ErrNoJob) {
		err = whyNoJob(id, err)
	}
	return r, err
}

func getPayload(c *call) error {
	r, err := c.findJob()
	if err != nil {
		return err
	}
	if r.Forgotten {
		return notFound.errorf("job %s has ended and its payload is deleted; a retention keeps it", r.ID)
	}
	c.w.Header().Set("Content-Disposition", "attachment")
	return c.send(http.StatusOK, mediaBytes, r.Payload)
}

func listJobs(c *call) error {
	f, err := c.queryFilter()
	if err != nil {
		return err
	}
	f.Limit = jobsPerPage
	jobs, next, err := c.client.JobPage(c.ctx, c.queue(), f, c.query.Get("cursor"), c.listedStates()...)
	if err != nil {
		return err
	}
	return c.replyJobs(jobs, next, nil)
}

func listDeadGroups(c *call) error {
	f, err := c.queryFilter()
	if err != nil {
		return err
	}
	names, err := c.queueNames()
	var found queue.DeadGroups
	if len(names) > 0 { // no name would mean all queues
		found, err = c.client.DeadGroups(c.ctx, f, names...)
	}
	broken, err := partly(err)
	if err != nil {
		return err
	}
	return c.reply(http.StatusOK, deadGroups{view.Map(found.Groups, view.DeadGroupOf), found.MoreGroups, found.MoreJobs, broken})
}

func filterParams() (all []param) {
	for f := range reflect.TypeFor[admin.Selection]().Fields() {
		name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
		all = append(all, param{in: "query", name: name, doc: f.Tag.Get("doc"), repeats: f.Type.Kind() == reflect.Slice})
	}
	return all
}

func (c *call) queryFilter() (queue.Filter, error) {
	s := admin.Select(c.query.Get)
	s.Payload, s.Meta = c.query.Get("payload"), c.query["meta"]
	if err := c.checkSearch("query", s, c.query.Has("payload"), c.query.Has("meta")); err != nil {
		return queue.Filter{}, err
	}
	return c.filter("query", s)
}

var (
	errFilterTime = errors.New("must be a time such as 2027-01-31T08:30:00Z (in a URL, + is %2B), or how long ago, such as 90m")

	// filterRules replace those error texts of admin.Fields that are worded for the command line.
	filterRules = map[string]error{"cause": errors.New("must be a code from /v1/dead/groups"), "since": errFilterTime, "until": errFilterTime}
)

// filter checks a selection and converts it to a filter. in says where it came from: "body" or "query". An age such
// as 90m counts back from the time of Redis.
func (c *call) filter(in string, s admin.Selection) (queue.Filter, error) {
	for _, f := range admin.Fields {
		if n := strings.Count(*f.In(&s), ",") + 1; f.List && n > maxFilterValues {
			return queue.Filter{}, badField(in+"."+f.Name, "%s: %d values; a filter takes at most %d", f.Name, n, maxFilterValues)
		}
	}
	var all faults
	for _, f := range s.Faults() {
		all.check(in, f.Field, f.Value, cmp.Or(filterRules[f.Field], f.Rule))
	}
	if all != nil {
		return queue.Filter{}, all.err()
	}
	f, err := s.Resolve(c.ctx, store.Of(c.client))
	return f, store.WrapError("read the time", err)
}
