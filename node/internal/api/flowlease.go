package api

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"

	"github.com/kelpiehq/kelpie/internal/features/flows"
	"github.com/kelpiehq/kelpie/internal/features/pull"
	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/ops/input"
	"github.com/kelpiehq/kelpie/internal/ops/view"
	"github.com/kelpiehq/kelpie/queue"
)

// A job that belongs to a flow can read the results of earlier steps (its inputs), and can add jobs to later steps.
// A pull worker does both over HTTP. Its lease says what the job may do. It reads the inputs page by page with a
// route of their own, and sends the added jobs together with the job's completion.

// leasedStep holds the fields of a leased job that are set only for a job of a flow.
type leasedStep struct {
	Flow   string   `json:"flow,omitempty" doc:"The id of the job's flow."`
	Step   string   `json:"step,omitempty" doc:"The job's step in that flow."`
	Inputs bool     `json:"inputs,omitempty" doc:"The step has inputs. /v1/lease/inputs reads them."`
	AddsTo []string `json:"adds_to,omitempty" doc:"The steps to which the settlement may add jobs."`
}

type inputsRequest struct {
	Lease  string `json:"lease"`
	Step   string `json:"step,omitempty" doc:"Only the inputs from this step. Default: all."`
	Cursor string `json:"cursor,omitempty" doc:"The field next of the previous page."`
}

type inputList struct {
	Inputs []view.FlowJob `json:"inputs" doc:"In the order of the step's inputs, then of index."`
	Next   string         `json:"next,omitempty" doc:"The cursor of the next page. The last page has none."`
}

func leaseInputs(c *call) error {
	var in inputsRequest
	if err := c.decode(&in); err != nil {
		return err
	}
	l, err := c.parseLease(in.Lease)
	if err != nil {
		return err
	}
	page, next, err := c.source.Workers.Inputs(c.ctx, l, in.Step, in.Cursor)
	switch {
	case errors.Is(err, pull.ErrLost):
		return wrongState.errorf("%v", err)
	case errors.Is(err, flows.ErrInputsLater):
		return unavailable.errorf("%v. Settle the job as snoozed.", err)
	case errors.Is(err, jobdata.ErrNoFlow):
		return flowGone.errorf("%v", err)
	case err != nil:
		return problemOf(err, false)
	}
	return c.reply(http.StatusOK, inputList{view.Map(page, view.FlowJobOf), next})
}

// addedJob describes an element of addedJobs in the OpenAPI schema.
type addedJob struct {
	Step          string          `json:"step" doc:"One of adds_to of the lease."`
	Payload       json.RawMessage `json:"payload,omitempty" doc:"Its bytes are kept."`
	PayloadBase64 []byte          `json:"payload_base64,omitempty" doc:"A payload that is not JSON."`
}

// addedJobs is the unparsed JSON of a list of addedJob. bodyCheck skips it on purpose. A mistake in the list must
// only make its own job dead. If the request were refused, all jobs that it settles would run again.
type addedJobs struct{ json.RawMessage }

// parse returns the added jobs, or an error that makes the job dead. Their steps and the limits are checked later,
// by jobrun.AddJob.
func (a addedJobs) parse() (jobs []jobdata.AddedJob, _ error) {
	if a.RawMessage == nil || string(a.RawMessage) == "null" {
		return nil, nil
	}
	if a.RawMessage[0] != '[' {
		return nil, queue.Discard(errors.New(`add: must be an array such as [{"step":"resize","payload":1}]`))
	}
	for i, text := range input.Elements(a.RawMessage) {
		step, payload, err := flows.ParseAdded(text)
		if err != nil {
			return nil, queue.Discard(fmt.Errorf("add[%d]: %w", i, err))
		}
		if jobs = append(jobs, jobdata.AddedJob{Step: step, Payload: payload}); len(jobs) > jobdata.MaxAdded {
			break
		}
	}
	return jobs, nil
}
