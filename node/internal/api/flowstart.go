package api

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net/http"

	"github.com/kelpiehq/kelpie/internal/basics/access"
	"github.com/kelpiehq/kelpie/internal/features/flows"
	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/ops/input"
	"github.com/kelpiehq/kelpie/internal/ops/view"
)

// A caller starts a flow by uploading its definition, with one line for each step or job. The upload can be too
// large for memory, so its lines go into a flows.Draft as they arrive. The flow starts only when the whole body has
// been read. If a line is wrong, the connection breaks, or the token loses its rights during the upload, nothing
// starts.

// flowLine exists only for the OpenAPI schema. The lines are really parsed by input.ReadFlowUpload.
type flowLine struct {
	Step   string   `json:"step" doc:"The first line with a name defines the step. A later one adds a job to a batch, and has only a payload."`
	Kind   string   `json:"kind,omitempty" doc:"Says which handler runs the jobs. The first line of a step needs it."`
	Queue  string   `json:"queue,omitempty" doc:"Default: default."`
	Batch  bool     `json:"batch,omitempty" doc:"The step has any number of jobs, and this line is none of them."`
	After  []string `json:"after,omitempty" doc:"Earlier steps to wait for."`
	Inputs []string `json:"inputs,omitempty" doc:"Like after, and the jobs get the results of these steps."`
	When   string   `json:"when,omitempty" enum:"completed,ended,failed" doc:"How those steps must have ended. Default completed."`
	AddsTo []string `json:"adds_to,omitempty" doc:"Steps to which its jobs may add jobs: its own, or batches that wait for it."`
	payloadFields
}

func (flowLine) options() []input.Option { return input.OptionsIn(input.InStep) }

func startFlowRoute() route {
	return route{
		pattern: "POST /v1/flows", id: "startFlow", summary: "Start a flow", roles: needs(access.Enqueue), serve: startFlow,
		doc: "Send the lines of a flow file (curl --data-binary @FILE), or a JSON array. If one line is wrong or the upload breaks, nothing starts. " +
			"An Idempotency-Key has no effect here. After 504 the flow may have started: repeat the call with the id of the answer.",
		params: []param{
			{in: "query", name: "id", doc: "Makes a repeat safe: a second flow with this id gets 409 until the first is deleted. Default: random.", check: checkID},
			{in: "query", name: "retention", doc: "How long the flow is kept after its end. At least 10m, or 7d if it failed. Default 1h, and no limit if it failed.", check: func(s string) error {
				_, err := input.Positive(s)
				return err
			}},
			traceParam,
		},
		body: either{[]flowLine{}, media{mediaLines, flowLine{}}}, example: `{"step":"publish","kind":"publish","payload":17}`,
		answers: answers{201: view.FlowInfo{}},
	}
}

// flowUpload reads the body of a request that starts a flow.
type flowUpload struct {
	upload // its budget is renewed whenever the draft has grown
	draft  *flows.Draft
	size   int      // the size of the draft when the budget was last renewed
	queues []string // the queues of the steps read so far
	err    error    // the error that ended the reading
}

func (u *flowUpload) allow(queue, group string) error {
	u.queues = append(u.queues, queue)
	if err := u.mayUse(queue); err != nil {
		return err
	}
	return u.checkGroup(queue, group)
}

// Read reads the body. io.EOF makes the flow start, so Read returns it only if the caller still has its rights.
// After an error, each later call returns the same error, so that a partial body never looks complete.
func (u *flowUpload) Read(p []byte) (n int, _ error) {
	if u.err != nil {
		return 0, u.err
	}
	if size := u.draft.Size(); size != u.size {
		u.size, u.budget = size, chunkBudget
	}
	if n, u.err = u.upload.Read(p); u.err == io.EOF {
		u.err = cmp.Or(u.checkRights(), io.EOF)
	}
	return n, u.err
}

func (u *flowUpload) checkRights() error {
	err := u.checkToken()
	for i := 0; err == nil && i < len(u.queues); i++ {
		err = u.mayUse(u.queues[i])
	}
	return err
}

func startFlow(c *call) error {
	if err := c.checkEncoding(); err != nil {
		return err
	}
	retention, _ := input.Duration(c.query.Get("retention")) // it was checked
	draft, err := flows.NewDraft(c.client, c.query.Get("id"), retention)
	if err != nil {
		return err
	}
	ctx := context.WithoutCancel(c.traced())
	defer draft.Abandon(ctx)
	body := &flowUpload{draft: draft, upload: upload{
		call: c, budget: chunkBudget, resend: "the whole request again",
		tooLong: tooLarge.errorf("a line is %v", input.ErrLongLine),
	}}
	defer body.interruptOnStop()()
	f, err := input.ReadFlowUpload(ctx, body, draft, body.allow)
	if err != nil {
		if body.err == nil {
			body.skipRest()
		}
		return startProblem(draft.ID(), err)
	}
	c.locate("/v1/flows/", f.ID)
	return c.reply(http.StatusCreated, view.FlowOf(f.Info))
}

func startProblem(id string, err error) error {
	p := problemOf(err, true)
	switch line, bad := errors.AsType[*input.LineError](err); {
	case bad:
		p.Errors.add(line.Place.To(line.Place), "%v", line.Err)
	case errors.Is(err, jobdata.ErrFlowExists):
		p.ID = id
	case p.Status == outcomeUnknown.status:
		p = outcomeUnknown.errorf("%v. The flow may have started: repeat the call with the id of this answer as ?id=.", err)
		p.ID = id
	}
	return p
}
