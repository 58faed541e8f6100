package queuecontrol

import (
	"cmp"
	"context"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/queue"
)

// Handler returns the untyped form of a handler for the input In, which is the form that nodes run. It decodes the
// job's payload and then calls h. If the payload cannot be decoded, or has a field that In seems to have renamed, it
// does not call h, and returns the error of queue.Undecodable.
func Handler[In any](h func(context.Context, *queue.Job[In]) error) jobrun.Handler {
	return func(ctx context.Context, c *jobrun.Claim) error {
		job := &queue.Job[In]{Info: c.Info}
		if err := cmp.Or(jobdata.DecodePayload(c.Payload, &job.In), jobrun.CheckFields[In](c)); err != nil {
			return jobrun.Undecodable(err)
		}
		return h(ctx, job)
	}
}
