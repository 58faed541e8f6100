package webhook

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"

	"github.com/kelpiehq/kelpie/internal/basics/plaintext"
	"github.com/kelpiehq/kelpie/internal/basics/weburl"
	"github.com/kelpiehq/kelpie/internal/features/flows"
	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/ops/view"
	"github.com/kelpiehq/kelpie/queue"
)

// This file lets a webhook job be a step of a flow. The receiver of a webhook cannot call flow.Results or
// flow.Add, so the results of earlier steps travel in the request, and the jobs to add travel in the answer.
//
// For example, a step with inputs sends {"body":{"album":17},"inputs":[...]} instead of {"album":17}. If the
// step may add jobs, the receiver can answer {"add":[...],"count":2}. The jobs under "add" join the flow, and
// {"count":2} becomes the result of the job.

// Limits for the steps of a flow, in bytes.
const (
	maxBodyWithInputs = 1 << 20
	maxAnswerWithAdd  = 4 * jobdata.MaxAddedBytes // room for base64, names and indentation
)

// addInputs changes the body of the request to {"body":...,"inputs":[...]}, if the job's step has inputs. The
// handler can return its error unchanged: the error already says whether the job runs again later or is dead.
func (p *plan) addInputs(ctx context.Context, job *queue.Info, r Request) error {
	if !jobrun.MarkOf(job).Inputs {
		return nil
	}
	var b bytes.Buffer
	switch {
	case len(r.Body) > 0:
		b.WriteString(`{"body":` + string(r.Body))
	case r.BodyText != "":
		b.WriteString(`{"body":`)
		writeJSON(&b, r.BodyText)
	case len(r.BodyBase64) > 0:
		b.WriteString(`{"body_base64":`)
		writeJSON(&b, r.BodyBase64)
	default:
		b.WriteString(`{"body":null`)
	}
	b.WriteString(`,"inputs":[`)
	comma := ""
	for in, err := range flows.AllInputs(ctx, job, "") {
		if err != nil {
			return err
		}
		b.WriteString(comma)
		comma = ","
		writeJSON(&b, view.FlowJobOf(in))
		if b.Len() > maxBodyWithInputs {
			break
		}
	}
	b.WriteString("]}")
	if b.Len() > maxBodyWithInputs {
		return queue.Discard(errors.New(`the body with its inputs is over the limit of 1 MiB: use "after" in place of "inputs", and read the results from the HTTP API`))
	}
	p.body = b.Bytes()
	if !isJSON(p.header) {
		p.header.Set("Content-Type", "application/json")
	}
	return nil
}

// writeJSON appends v, which must be encodable, without escapes for HTML.
func writeJSON(b *bytes.Buffer, v any) {
	e := json.NewEncoder(b)
	e.SetEscapeHTML(false)
	if e.Encode(v) == nil {
		b.Truncate(b.Len() - len("\n"))
	}
}

// needsAnswer reports whether something depends on the body of a 2xx answer. If so, the attempt fails when the body
// does not arrive completely. For other jobs an incomplete body does no harm.
func needsAnswer(job *queue.Info, resp *http.Response) bool {
	mark := jobrun.MarkOf(job)
	if len(mark.AddsTo) > 0 || jobrun.IsInput(job) { // the body may add jobs, or a later step reads it
		return true
	}
	// A flow or a waiting caller gets the result, but here only a JSON body becomes a result.
	resultIsRead := mark.Flow != "" || jobrun.IsAwaited(job)
	return resultIsRead && isJSON(resp.Header)
}

func isJSON(h http.Header) bool {
	return strings.Contains(strings.ToLower(h.Get("Content-Type")), "json")
}

// meantAsJSON reports whether a body is declared as JSON, or begins like an object or array.
func meantAsJSON(h http.Header, text []byte) bool {
	text = bytes.TrimSpace(text)
	beginsLikeJSON := bytes.HasPrefix(text, []byte("{")) || bytes.HasPrefix(text, []byte("["))
	return isJSON(h) || beginsLikeJSON
}

// takeAnswer reads the body of an answer for which needsAnswer is true. It adds the jobs that the body lists
// under "add", if the step may add jobs, and makes the rest of the body the job's result.
//
// It returns two kinds of error. err means that the body may not have arrived completely, so another attempt
// can help. bad means that the body has arrived, and is wrong.
func takeAnswer(job *queue.Info, resp *http.Response) (bad, err error) {
	body, err := io.ReadAll(io.LimitReader(resp.Body, maxAnswerWithAdd+1))
	// Without a length or chunks, a broken connection looks like the end of the body.
	endIsCertain := resp.Body == http.NoBody || resp.ContentLength >= 0 || len(resp.TransferEncoding) > 0
	if len(jobrun.MarkOf(job).AddsTo) == 0 {
		text := plaintext.Decode(body)
		// HTTP/2 marks the end of a body itself. In HTTP/1, invalid JSON is the only sign of a break. A body
		// that is too large for a result is left to takeResult.
		mayBeCutOff := err == nil && !endIsCertain && resp.ProtoMajor == 1
		if mayBeCutOff && len(body) <= queue.MaxResult && meantAsJSON(resp.Header, text) && !json.Valid(text) {
			err = errors.New("it is cut off or not JSON")
		}
		if err != nil {
			return nil, err
		}
		return takeResult(job, resp.Header, bytes.NewReader(body)), nil
	}
	if len(body) > maxAnswerWithAdd {
		return fmt.Errorf("the answer is over the limit of %d MiB", maxAnswerWithAdd>>20), nil
	}
	body = plaintext.Decode(body)
	switch {
	case err != nil:
		return nil, err
	case endIsCertain && len(bytes.TrimSpace(body)) == 0: // the receiver adds no jobs
		return nil, nil
	case !json.Valid(body):
		return nil, fmt.Errorf("it is cut off or not JSON; to add no jobs, answer with {} or 204: %q", weburl.Clip(string(body), 200))
	}
	var fields map[string]json.RawMessage
	if json.Unmarshal(body, &fields) == nil && fields["add"] != nil {
		if bad := addJobs(job, fields["add"]); bad != nil {
			return bad, nil
		}
		delete(fields, "add")
		var rest bytes.Buffer
		writeJSON(&rest, fields)
		body = rest.Bytes()
	}
	return takeResult(job, resp.Header, bytes.NewReader(body)), nil
}

// addJobs adds the jobs in the field "add" of an answer to the job's flow. They count only if this attempt
// completes.
func addJobs(job *queue.Info, array json.RawMessage) error {
	var all []json.RawMessage
	if json.Unmarshal(array, &all) != nil {
		return errors.New("add of the answer: must be an array")
	}
	for i, text := range all {
		step, payload, err := flows.ParseAdded(text)
		if err == nil {
			err = jobrun.AddJob(job, step, payload)
		}
		if err != nil {
			return fmt.Errorf("add[%d] of the answer: %w", i, err)
		}
	}
	return nil
}
