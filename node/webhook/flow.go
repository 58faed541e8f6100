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
	"github.com/kelpiehq/kelpie/internal/ops/view"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

// Limits for the steps of a flow, in bytes.
const (
	maxBodyWithInputs = 1 << 20
	maxAnswerWithAdd  = 4 * store.MaxAddedBytes // room for base64, names and indentation
)

// addInputs changes the body to {"body":...,"inputs":[...]}, if the step of job has inputs. Its
// error is ready for the handler to return.
func (p *plan) addInputs(ctx context.Context, job *queue.Info, r Request) error {
	if !store.MarkOf(job).Inputs {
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
		if writeJSON(&b, view.FlowJobOf(in)); b.Len() > maxBodyWithInputs {
			break
		}
	}
	if b.WriteString("]}"); b.Len() > maxBodyWithInputs {
		return queue.Discard(errors.New(`the body with its inputs is over the limit of 1 MiB: use "after" in place of "inputs", and read the results from the HTTP API`))
	}
	if p.body = b.Bytes(); !isJSON(p.header) {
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

// needsAnswer reports whether somebody depends on the body of a 2xx answer: it may add jobs, it is
// an input of a step, or it is JSON and a flow or a caller gets it.
func needsAnswer(job *queue.Info, resp *http.Response) bool {
	mark := store.MarkOf(job)
	return len(mark.AddsTo) > 0 || store.IsInput(job) || (mark.Flow != "" || store.IsAwaited(job)) && isJSON(resp.Header)
}

func isJSON(h http.Header) bool {
	return strings.Contains(strings.ToLower(h.Get("Content-Type")), "json")
}

// meantAsJSON reports whether a body is declared as JSON, or begins like an object or array.
func meantAsJSON(h http.Header, text []byte) bool {
	text = bytes.TrimSpace(text)
	return isJSON(h) || len(text) > 0 && (text[0] == '{' || text[0] == '[')
}

// takeAnswer reads such a body. err means that it did not arrive completely. bad means that it did
// arrive, and is wrong.
func takeAnswer(job *queue.Info, resp *http.Response) (bad, err error) {
	body, err := io.ReadAll(io.LimitReader(resp.Body, maxAnswerWithAdd+1))
	// Without a length or chunks, a broken connection looks like the end of the body.
	whole := resp.Body == http.NoBody || resp.ContentLength >= 0 || len(resp.TransferEncoding) > 0
	if len(store.MarkOf(job).AddsTo) == 0 {
		text := bytes.TrimPrefix(body, []byte("\ufeff"))
		if err == nil && !whole && resp.ProtoMajor == 1 && len(body) <= queue.MaxResult && meantAsJSON(resp.Header, text) && !json.Valid(text) {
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
	if err == nil {
		body, err = plaintext.Decode(body)
	}
	switch {
	case err != nil:
		return nil, err
	case whole && len(bytes.TrimSpace(body)) == 0:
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

func addJobs(job *queue.Info, array json.RawMessage) error {
	var all []json.RawMessage
	if json.Unmarshal(array, &all) != nil {
		return errors.New("add of the answer: must be an array")
	}
	for i, text := range all {
		step, payload, err := flows.ParseAdded(text)
		if err == nil {
			err = store.AddJob(job, step, payload)
		}
		if err != nil {
			return fmt.Errorf("add[%d] of the answer: %w", i, err)
		}
	}
	return nil
}
