package queue

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/kelpiehq/kelpie/internal/basics/jsonshape"
	"github.com/kelpiehq/kelpie/internal/basics/lossy"
	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/store"
)

// Redis stores a job as the name of its kind and a payload of bytes. A Kind ties that name to a Go type, so that
// the compiler checks that producers and handlers agree on the input. Its methods encode the input, add the kind's
// default options, and pass the resulting Request to a Client.

// Kind is a type of job whose input has the Go type In. Create a Kind with [Define]. A Kind contains only a name
// and default options, so all goroutines and clients can share it.
type Kind[In any] struct {
	name     string
	defaults JobOptions
}

// Define declares a kind of job, which is a named job type with an input of type In. The input is encoded as
// JSON, except that a []byte is sent as it is. defaults are the options for all jobs of this kind, and each
// enqueue can override them.
//
// A name consists of 1 to 100 of the characters A-Z a-z 0-9 . _ -, such as "email.welcome". Define returns no
// error, so that a kind can be a package variable. An invalid name is reported when the kind is first used.
//
// MaxAttempts, Timeout and Backoff also hold for jobs from other producers, such as the command line, unless the
// producer has chosen them: the node that runs the handler applies them. The other defaults apply only to jobs
// that are enqueued through this Kind.
func Define[In any](name string, defaults ...JobOptions) Kind[In] {
	return Kind[In]{name: name, defaults: merge(defaults)}
}

// Name returns the name given to Define.
func (k Kind[In]) Name() string { return k.name }

// Queue returns the queue that the options of Define name, or "" if they name no queue.
func (k Kind[In]) Queue() string { return k.defaults.Queue }

// Options returns the default options that were given to Define, merged into one value.
func (k Kind[In]) Options() JobOptions { return k.defaults }

// Enqueue adds one job of this kind with the input in, and returns the job's id once Redis has stored the job.
// Each field that is set in o overrides the default from Define.
//
// It returns ErrBadInput if the input cannot be encoded, or if JSON would lose a part of it, such as an unexported
// field that is not zero. Give a field that the handler does not need the tag json:"-". [Client.Enqueue] lists
// the other errors.
func (k Kind[In]) Enqueue(ctx context.Context, c *Client, in In, o ...JobOptions) (string, error) {
	r, err := k.Request(in, o...)
	if err != nil {
		return "", err
	}
	return c.Enqueue(ctx, r)
}

// EnqueueMany adds one job for each input, and returns one result for each input, in the same order. The options
// o apply to all the jobs. Check the Err of every result, because some jobs can be stored while others fail. See
// [Client.EnqueueMany].
func (k Kind[In]) EnqueueMany(ctx context.Context, c *Client, ins []In, o ...JobOptions) []Result {
	requests := make([]Request, 0, len(ins))
	results := make([]Result, len(ins))
	at := make([]int, 0, len(ins)) // where the results of requests belong
	var stops store.Stops
	for i, in := range ins {
		r, err := k.request(in, o)
		if err == nil {
			err = stops.Check(r.inBatch(i))
		}
		if err != nil {
			results[i].Err = err
			stops.Fail(r.inBatch(i), err)
			continue
		}
		requests, at = append(requests, r), append(at, i)
	}
	for i, r := range c.EnqueueMany(ctx, requests) {
		results[at[i]] = r
	}
	return results
}

// Request encodes the input and returns the request that Enqueue would send, without sending it. Use it to pass
// jobs of several kinds to [Client.EnqueueMany]. It returns ErrBadInput if the input cannot be encoded.
func (k Kind[In]) Request(in In, o ...JobOptions) (Request, error) {
	r, err := k.request(in, o)
	if err != nil {
		return Request{}, err
	}
	return r, nil
}

// request builds the request for an input. The request contains its options even if there is an error, because
// EnqueueMany needs the queue and the group of a failed job to stop the later jobs of a strict group.
func (k Kind[In]) request(in In, o []JobOptions) (Request, error) {
	payload, err := encode(k.name, in)
	if err != nil {
		err = fmt.Errorf("kind %s: input cannot be encoded: %w%w", k.name, err, jobdata.BadInput)
	}
	r := Request{Kind: k.name, Payload: payload, JobOptions: k.defaults, typeMark: jsonshape.Of[In]().Mark}
	for i := range o {
		r.apply(&o[i])
	}
	// For a webhook job, the group "host:" stands for the group of the host in the job's URL.
	if r.Group == jobdata.HostGroup {
		if webhook, ok := any(in).(interface{ HostGroup() string }); ok {
			r.Group = webhook.HostGroup()
		}
	}
	return r, err
}

// Decode turns a stored payload, such as Record.Payload, back into the input of the job.
func (k Kind[In]) Decode(payload []byte) (in In, err error) {
	err = jobdata.DecodePayload(payload, &in)
	return in, err
}

// encode turns an input into a payload. It returns an error if JSON would lose a part of the input.
func encode[In any](kind string, in In) ([]byte, error) {
	if _, raw := any((*In)(nil)).(*[]byte); raw { // decide by the type In and not by the value, as Decode does
		return any(in).([]byte), nil
	}
	v := any(in)
	payload, err := json.Marshal(v)
	if err != nil {
		return nil, err
	}
	return payload, lossy.Refuse(lossy.Input, kind, v, payload)
}

// Job is what a handler receives for one attempt: the decoded input, and the job's id, attempt number and other
// details in the embedded Info. The handler may keep the Job and change its fields.
type Job[In any] struct {
	Info
	In In // the decoded payload
}
