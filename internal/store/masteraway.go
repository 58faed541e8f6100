package store

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/redis/go-redis/v9"
)

// On a Redis Cluster, each queue is stored on one master. If one master is down, the queues on the other masters
// still work, and an operator needs to see them more than ever. So a call that reads many queues does not fail as a
// whole. It returns what it could read, together with an AwayError that names the missing queues.

// AwayError accompanies a partial result. It lists the queues that are missing because their master in a
// Redis Cluster is unreachable or busy.
type AwayError struct {
	Queues []string // sorted
	cause  error
}

func (e *AwayError) Error() string { return AwayText(e.Queues) }
func (e *AwayError) Unwrap() error { return e.cause }

// OrNil returns nil if no queue is missing.
func (e *AwayError) OrNil() error {
	if len(e.Queues) == 0 {
		return nil
	}
	return e
}

// AwayText returns the message of an AwayError for these queues, or "" if there are none.
func AwayText(queues []string) string {
	const named = 10
	list := strings.Join(queues[:min(len(queues), named)], ", ")
	switch n := len(queues); {
	case n == 0:
		return ""
	case n == 1:
		return "queue " + list + " cannot be read, because its Redis master does not answer"
	case n > named:
		list += fmt.Sprintf(" and %d more", n-named)
	}
	return "queues " + list + " cannot be read, because their Redis master does not answer"
}

// AwayQueues returns the queues of an AwayError, and nil for other errors.
func AwayQueues(err error) []string {
	if away, ok := errors.AsType[*AwayError](err); ok {
		return away.Queues
	}
	return nil
}

// OnlyAway limits an AwayError to the queues that a caller may see. It returns nil if no queue is left.
// Other errors are returned unchanged.
func OnlyAway(err error, visible func(queue string) bool) error {
	if away, ok := errors.AsType[*AwayError](err); ok {
		return (&AwayError{slices.DeleteFunc(slices.Clone(away.Queues), func(q string) bool { return !visible(q) }), away.cause}).OrNil()
	}
	return err
}

// SkipAway reports whether err means that the queue's master is unreachable or busy. If so, it adds the
// queue to away.
func (c *Store) SkipAway(away *AwayError, queue string, err error) bool {
	if err = Wrap("read", queue, "", err); !c.IsMasterAway(err) {
		return false
	}
	if i, found := slices.BinarySearch(away.Queues, queue); !found {
		away.Queues, away.cause = slices.Insert(away.Queues, i, queue), err
	}
	return true
}

// Reachable returns the queues whose master answers. Its only error is an AwayError with the others.
func (c *Store) Reachable(ctx context.Context, queues []string) (up []string, _ error) {
	if c.Cluster == nil {
		return queues, nil
	}
	pipe, probes := c.Pipeline(), make([]*redis.BoolCmd, len(queues))
	for i, q := range queues {
		probes[i] = pipe.HExists(ctx, c.Keys.Of(q, "jobs"), "")
	}
	SendPipeline(ctx, pipe)
	var away AwayError
	for i, q := range queues {
		if !c.SkipAway(&away, q, probes[i].Err()) {
			up = append(up, q)
		}
	}
	return up, away.OrNil()
}
