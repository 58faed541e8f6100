package api

import (
	"cmp"
	"encoding/json"
	"errors"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/internal/basics/access"
	"github.com/kelpiehq/kelpie/internal/ops/admin"
	"github.com/kelpiehq/kelpie/internal/ops/view"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

// An operator may know only something inside a job, such as an order number, and not its queue. GET /v1/jobs
// searches all queues for it. That can mean reading every job, so one request goes on to no further queue after a
// second, and returns a cursor with which the caller continues. A search of payloads or metadata reveals their
// content, so it needs the role payload.

const (
	searchTime   = time.Second // after this time, a request begins no further queue
	countedLimit = 5000        // the most jobs in jobCount.Counted; each takes 11 bytes
)

// checkSearch checks the filters payload and meta, if the caller has sent them. They need the role payload. An
// empty value is refused, because it probably comes from a variable that was not set, and would select all jobs.
func (c *call) checkSearch(in string, s admin.Selection, hasPayload, hasMeta bool) error {
	var all faults
	switch {
	case (hasPayload || hasMeta) && !c.caller.Has(access.Payload):
		return forbidden.errorf("%s lacks the role payload, which the filters payload and meta need", c.caller.Label())
	case hasPayload && s.Payload == "":
		all.check(in, "payload", "", admin.CheckPayload(""))
	case hasMeta && len(s.Meta) == 0:
		all.add(in+".meta", "meta: must have at least one KEY=VALUE")
	}
	return all.err()
}

// checkBodySearch is checkSearch for a body that was decoded to s.
func (c *call) checkBodySearch(body []byte, s admin.Selection) error {
	var sent struct{ Payload, Meta json.RawMessage }
	_ = json.Unmarshal(body, &sent) // it was read before
	return c.checkSearch("body", s, sent.Payload != nil, sent.Meta != nil)
}

// listedStates returns the states of the query. None stands for all.
func (c *call) listedStates() []queue.State {
	return view.Map(c.list("state"), func(s string) queue.State { return queue.State(s) })
}

// listAllJobs lists the jobs of several queues. Its cursor has the form QUEUE~CURSOR, where CURSOR comes from
// JobPage.
func listAllJobs(c *call) error {
	f, err := c.queryFilter()
	if err != nil {
		return err
	}
	from, after, ok := strings.Cut(cmp.Or(c.query.Get("cursor"), "~"), "~")
	if !ok {
		return badCursor(from)
	}
	names, err := c.queueNames()
	if err != nil {
		return err
	}
	names = slices.DeleteFunc(slices.Sorted(slices.Values(names)), func(name string) bool { return name < from })
	names, skipped := store.Of(c.client).Reachable(c.ctx, names)
	if len(names) == 0 || names[0] != from { // that queue is gone or away
		after = ""
	}
	var jobs []queue.Record
	for began := time.Now(); len(names) > 0 && len(jobs) < jobsPerPage && time.Since(began) < searchTime; names = names[1:] {
		var found []queue.Record
		f.Limit = jobsPerPage - len(jobs)
		found, after, err = c.client.JobPage(c.ctx, names[0], f, after, c.listedStates()...)
		if errors.Is(err, queue.ErrWrongType) {
			skipped = errors.Join(skipped, err)
		} else if err != nil && (!errors.Is(err, queue.ErrNoQueue) || c.query.Has("queues")) {
			return err
		}
		if jobs = append(jobs, found...); after != "" {
			break
		}
	}
	if len(names) > 0 {
		after = names[0] + "~" + after
	}
	return c.replyJobs(jobs, after, skipped)
}

// replyJobs answers with a page of jobs, without the fields that the caller may not see.
func (c *call) replyJobs(jobs []queue.Record, next string, skipped error) error {
	out := jobList{Jobs: view.Map(jobs, view.JobItemOf)}
	for i := range out.Jobs {
		job := &out.Jobs[i]
		if job.Session = c.session(job.Session); !c.caller.Has(access.Payload) {
			job.PayloadStart, job.Meta = "", nil
		}
	}
	if next != "" {
		out.Next = &next
	}
	if skipped != nil {
		out.Error = skipped.Error()
	}
	text, err := encode(out)
	if err != nil {
		return err
	}
	return c.send(http.StatusOK, mediaJSON, view.EscapeControls(text))
}
