package queue

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"

	"github.com/kelpiehq/kelpie/internal/basics/lossy"
	"github.com/kelpiehq/kelpie/internal/store"
)

// Kind is a type of job with input In. It has no state and can be shared.
type Kind[In any] struct {
	name     string
	defaults JobOptions
}

// Define names a kind of job with an input of type In. The input is encoded as JSON, but
// a []byte is sent as it is. defaults are options for all jobs of this kind; an enqueue
// can override them. A name has 1 to 100 of A-Z a-z 0-9 . _ -, such as "email.welcome". An
// invalid name is reported at the first use, so that kinds can be package variables.
//
// Other producers, such as the command line, do not know the defaults, and their jobs keep their
// own options. The exception is MaxAttempts 1: the handler's node applies it to all jobs of the
// kind that have DefaultMaxAttempts.
func Define[In any](name string, defaults ...JobOptions) Kind[In] {
	return Kind[In]{name: name, defaults: merge(defaults)}
}

// Name returns the name given to Define.
func (k Kind[In]) Name() string { return k.name }

// Queue returns the queue from the options of Define, or "".
func (k Kind[In]) Queue() string { return k.defaults.Queue }

// Options returns the options of Define.
func (k Kind[In]) Options() JobOptions { return k.defaults }

// Enqueue adds one job and returns its id. It returns once Redis has stored the
// job; see Client.Enqueue for errors.
func (k Kind[In]) Enqueue(ctx context.Context, c *Client, in In, o ...JobOptions) (string, error) {
	r, err := k.Request(in, o...)
	if err != nil {
		return "", err
	}
	return c.Enqueue(ctx, r)
}

// EnqueueMany adds one job for each input and returns a result for each, in the
// same order.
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

// Request returns what Enqueue would send.
func (k Kind[In]) Request(in In, o ...JobOptions) (Request, error) {
	r, err := k.request(in, o)
	if err != nil {
		return Request{}, err
	}
	return r, nil
}

// request returns the options also with an error.
func (k Kind[In]) request(in In, o []JobOptions) (Request, error) {
	payload, err := encode(k.name, in)
	if err != nil {
		err = fmt.Errorf("kind %s: input cannot be encoded: %w%w", k.name, err, store.BadInput)
	}
	r := Request{Kind: k.name, Payload: payload, JobOptions: k.defaults}
	for i := range o {
		r.apply(&o[i])
	}
	if r.Group == store.HostGroup {
		if webhook, ok := any(in).(interface{ HostGroup() string }); ok {
			r.Group = webhook.HostGroup()
		}
	}
	return r, err
}

// Decode turns a payload into an In.
func (k Kind[In]) Decode(payload []byte) (in In, err error) {
	err = decode(payload, &in)
	return in, err
}

// byteOrderMark is written by some editors, but is not valid in JSON.
var byteOrderMark = []byte("\ufeff")

func decode[In any](payload []byte, in *In) error {
	if raw, ok := any(in).(*[]byte); ok {
		*raw = payload
		return nil
	}
	return json.Unmarshal(bytes.TrimPrefix(payload, byteOrderMark), in)
}

func encode[In any](kind string, in In) ([]byte, error) {
	if _, raw := any((*In)(nil)).(*[]byte); raw { // the type counts, as it does for decode
		return any(in).([]byte), nil
	}
	v := any(in)
	payload, err := json.Marshal(v)
	if err == nil {
		lossy.Check(lossy.Input, kind, v, payload)
	}
	return payload, err
}

// Job is one attempt of a job, as a handler gets it. The handler may keep and change it.
type Job[In any] struct {
	Info
	In In // the decoded payload
}

// Handler returns a Handler that decodes the input and calls h. If an input cannot be
// decoded, h is not called and the job is dead.
func (k Kind[In]) Handler(h func(context.Context, *Job[In]) error) Handler {
	return func(ctx context.Context, c *Claim) error {
		job := &Job[In]{Info: c.Info}
		if err := decode(c.Payload, &job.In); err != nil {
			return Undecodable(err)
		}
		return h(ctx, job)
	}
}
