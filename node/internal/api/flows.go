package api

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"strconv"

	"github.com/kelpiehq/kelpie/internal/basics/access"
	"github.com/kelpiehq/kelpie/internal/features/flows"
	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/ops/admin"
	"github.com/kelpiehq/kelpie/internal/ops/input"
	"github.com/kelpiehq/kelpie/internal/ops/stuck"
	"github.com/kelpiehq/kelpie/internal/ops/view"
)

// These routes let a caller watch a flow, and repair it when jobs have failed: retry them, skip them, or cancel the
// flow. A flow can span several queues, while a token may be limited to some queues. A caller sees a flow only if
// it may use all the flow's queues. The route that starts a flow is in flowstart.go.

const flowsPerPage = 50

type flowList struct {
	Flows []view.FlowInfo `json:"flows" doc:"The newest first."`
	Next  *string         `json:"next" doc:"The cursor of the next page; null at the end. A page before the end can be empty."`
}

type flowJobList struct {
	Jobs []view.FlowJob `json:"jobs" doc:"In the order of index."`
	Next *string        `json:"next" doc:"The cursor of the next page; null at the end. With failed, a page before the end can be empty."`
}

func flowRoutes() []route {
	const flow = " /v1/flows/{id}"
	read, operate, one := needs(access.Read), needs(access.Operate), answers{200: view.FlowInfo{}}
	return []route{startFlowRoute(), {
		pattern: "GET /v1/flows", id: "listFlows", summary: "List flows, 50 at a time", doc: "A token sees a flow only if it has all its queues.",
		params: []param{cursorParam, {in: "query", name: "state", doc: "One of " + join(flows.States, ", ") + ", or outdated for the completed flows that have an outdated step. Default: all.", values: append(texts(flows.States), string(flows.Outdated))}},
		roles:  read, answers: answers{200: flowList{}}, serve: listFlows,
	}, {
		pattern: "GET" + flow, id: "getFlow", summary: "Read a flow, or wait for its end",
		roles: needs(access.Read, access.Enqueue), params: []param{waitParam("flow")}, answers: one, serve: getFlow,
	}, {
		pattern: "GET" + flow + "/steps/{step}", id: "listFlowJobs", summary: "List the jobs of a step, up to 500 at a time",
		params: []param{cursorParam, {in: "query", name: "failed", doc: "true lists only failed jobs.", values: []string{"true", "false"}}},
		roles:  read, answers: answers{200: flowJobList{}}, serve: listFlowJobs,
	}, {
		pattern: "POST" + flow + "/retry", id: "retryFlow", summary: "Run the failed jobs of a flow again",
		doc:    "The flow must be running or failed. A failed step that undoes work runs only if that work fails again.",
		params: []param{{in: "query", name: "outdated", doc: "true also runs the outdated steps again. Then the flow may have completed.", values: []string{"true", "false"}}},
		roles:  operate, answers: one, serve: retryFlow,
	}, {
		pattern: "POST" + flow + "/steps/{step}/skip", id: "skipFlowJobs", summary: "Give up failed jobs of a step",
		doc:    "The flow goes on as if they had completed, and so do the jobs that were held behind them.",
		params: []param{{in: "query", name: "index", doc: "Only the job with this index. Default: all failed jobs that are not held.", check: checkIndex}},
		roles:  operate, answers: one, serve: skipFlowJobs,
	}, {
		pattern: "POST" + flow + "/cancel", id: "cancelFlow", summary: "Cancel a flow", doc: "This is final. The flow stays running until its jobs have ended.",
		roles: needs(access.Operate, access.Cancel), answers: one, serve: actOnFlow(admin.Operator.CancelFlow),
	}, {
		pattern: "DELETE" + flow, id: "removeFlow", summary: "Remove a flow that has ended", doc: "Its id is free at once, and its jobs are deleted later.",
		roles: operate, answers: answers{204: nil}, serve: actOnFlow(admin.Operator.RemoveFlow),
	}}
}

func (c *call) hiddenFlow(f *flows.Flow) bool { return slices.ContainsFunc(f.Queues(), c.hidden) }

// findFlow reads the flow that the path names. A flow that the caller may not see gets the same answer as a missing
// flow.
func (c *call) findFlow() (*flows.Flow, error) {
	id := c.r.PathValue("id")
	f, err := flows.Get(c.ctx, c.client, id)
	switch {
	case errors.Is(err, jobdata.ErrNoFlow), err == nil && c.hiddenFlow(f):
		return nil, notFound.errorf("no such flow: %s was deleted, never existed, or has a queue that the token lacks", id)
	case err != nil:
		return nil, problemOf(err, false)
	}
	return f, nil
}

// numberCursor parses the parameter cursor as a positive number. It returns 0 if the parameter is missing.
func (c *call) numberCursor() (int64, error) {
	cursor := c.query.Get("cursor")
	n, err := strconv.ParseInt(cursor, 10, 64)
	if cursor != "" && (err != nil || n <= 0) {
		return 0, badCursor(cursor)
	}
	return n, nil
}

// nextCursor returns nil for 0, the end of a list.
func nextCursor(n int64) *string {
	if n == 0 {
		return nil
	}
	return new(strconv.FormatInt(n, 10))
}

func listFlows(c *call) error {
	before, err := c.numberCursor()
	if err != nil {
		return err
	}
	page, next, err := flows.List(c.ctx, c.client, flows.State(c.query.Get("state")), before, flowsPerPage)
	if err != nil {
		return err
	}
	visible := view.Map(slices.DeleteFunc(page, c.hiddenFlow), func(f *flows.Flow) view.FlowInfo { return view.FlowOf(f.Info) })
	return c.reply(http.StatusOK, flowList{visible, nextCursor(next)})
}

func getFlow(c *call) error {
	f, err := c.findFlow()
	if wait, _ := input.Duration(c.query.Get("wait")); err == nil && wait > 0 {
		err = c.await(wait, f.Wait, func() error { return f.Refresh(c.ctx) })
	}
	var waits map[string]stuck.Wait
	if err == nil && c.caller.Has(access.Read) { // a wait can quote the error of another job
		waits, err = stuck.OfFlow(c.ctx, c.client, f)
	}
	if err != nil {
		return err
	}
	return c.reply(http.StatusOK, stuck.FlowView(f.Info, waits))
}

func listFlowJobs(c *call) error {
	from, err := c.numberCursor()
	if err != nil {
		return err
	}
	f, err := c.findFlow()
	if err != nil {
		return err
	}
	page, next, err := f.Jobs(c.ctx, c.r.PathValue("step"), c.query.Get("failed") == "true", int(from))
	if err != nil {
		return err
	}
	return c.reply(http.StatusOK, flowJobList{view.Map(page, view.FlowJobOf), nextCursor(int64(next))})
}

func checkIndex(s string) error {
	if n, err := strconv.Atoi(s); err != nil || n < 0 {
		return errors.New("must be a whole number, 0 or more")
	}
	return nil
}

func skipFlowJobs(c *call) error {
	var index *int
	if c.query.Has("index") {
		text := c.query.Get("index")
		if err := checkIndex(text); err != nil { // an empty value must not mean all jobs
			return badInput.errorf("index %q: %v", text, err)
		}
		index = new(int(jobdata.ParseInt(text)))
	}
	return actOnFlow(func(o admin.Operator, ctx context.Context, f *flows.Flow) error {
		_, err := o.SkipInFlow(ctx, f, c.r.PathValue("step"), index)
		return err
	})(c)
}

func retryFlow(c *call) error {
	if c.query.Get("outdated") == "true" {
		return actOnFlow(admin.Operator.RetryOutdatedFlow)(c)
	}
	return actOnFlow(admin.Operator.RetryFlow)(c)
}

func actOnFlow(act func(admin.Operator, context.Context, *flows.Flow) error) func(*call) error {
	return func(c *call) error {
		f, err := c.findFlow()
		if err != nil {
			return err
		}
		if err := act(c.operator(), c.ctx, f); err != nil {
			return err
		}
		if c.r.Method == http.MethodDelete {
			return c.send(http.StatusNoContent, mediaJSON, nil)
		}
		return c.reply(http.StatusOK, view.FlowOf(f.Info))
	}
}
