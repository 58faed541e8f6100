package queuetest

import (
	"context"

	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

// Twice is an option of New that tests whether handlers are idempotent. When a handler has returned
// nil, its result is dropped, as after a crash, and it runs again at once with a higher fence.
//
//	s := queuetest.New(t, queuetest.Twice)
//
// Work and Drain return only the Outcome of the second run, which may be a failure. That run has the
// same attempt number and the values that the first one saved. Only its result, its hold and the jobs
// that it adds to a flow count. The job stays active in between, so its unique key, its expiry,
// pauses and rates have no effect on the second run.
//
// A job with one attempt runs once. So does an attempt that fails, snoozes, moves or is cancelled.
var Twice = Options{twice: true}

// newToken gives an active job the next fence of its queue, unless it was cancelled or removed.
const newToken = `
local active, cancels, meta, id, session = KEYS[1], KEYS[2], KEYS[3], ARGV[1], ARGV[2]
if redis.call('HEXISTS', active, id) == 0 or redis.call('SISMEMBER', cancels, id) == 1 then return '' end
redis.call('HINCRBY', meta, 'fence', 1)
local token = redis.call('HGET', meta, 'fence') .. ' ' .. session
redis.call('HSET', active, id, token)
return token`

// secondRun returns the claim with which the job of a result runs again, or nil if the result counts.
func (s *Space) secondRun(ctx context.Context, result *store.Result) (*queue.Claim, error) {
	c, jobs := result.Claim(), s.jobs.Store()
	if !s.twice || result.Verb != store.OutcomeComplete || c.MaxAttempts == 1 {
		return nil, nil
	}
	keys := []string{jobs.Keys.Of(c.Queue, "active"), jobs.Keys.Of(c.Queue, "cancels"), jobs.Keys.Of(c.Queue, "meta")}
	token, err := s.own.Eval(ctx, newToken, keys, c.ID, sessionID).Text()
	if err != nil || token == "" {
		return nil, err
	}
	claims, err := jobs.Resume(ctx, c.Queue, []string{c.ID}, []string{token})
	if err != nil {
		return nil, err
	}
	claims[0].MarkReported() // so that its end deletes the progress of the first run
	// The first run may have changed the bytes of its payload.
	_, claims[0].Payload, err = store.ParseBody([]byte(s.store.HGet(jobs.Keys.Of(c.Queue, "jobs"), c.ID)))
	return claims[0], err
}
