package queuetest

import (
	"context"
	"fmt"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/store"
)

// Jobs are delivered at least once: if a node crashes just before it reports a result, the job runs again. That is
// rare in production, so a handler that is not idempotent can go unnoticed for a long time. The option Twice
// simulates such a crash whenever a job of a test succeeds, unless the job has only one attempt. It gives the
// finished job a new token and runs it again. It also makes saves fail by changing their token, so that Redis
// refuses them as stale.

// Twice is an option of New that tests whether handlers are idempotent. When a handler has returned nil, its
// result is dropped, as if the node had crashed, and the handler runs again at once with a higher Job.Fence.
//
//	s := queuetest.New(t, queuetest.Twice)
//
// Work and Drain return only the Outcome of the second run, which may be a failure. The second run has the
// same attempt number, and sees the values that the first run saved. Only the second run's result, its hold of
// a group and the jobs that it adds to a flow count. The job stays active between the runs, so its unique key,
// its expiry, pauses and rates have no effect on the second run.
//
// The first save of each name is dropped too, as if the node had crashed just before the save. The handler
// then starts again from the values that it saved earlier. So the function of queue.Once runs twice.
//
// A job with one attempt runs once. An attempt that fails, snoozes, yields or is cancelled is not repeated
// either.
var Twice = Options{twice: true}

// newToken is a Lua script that gives an active job a token with the next fence of its queue. It returns an empty
// string if the job was cancelled or removed.
const newToken = `
local active, cancels, meta, id, session = KEYS[1], KEYS[2], KEYS[3], ARGV[1], ARGV[2]
if redis.call('HEXISTS', active, id) == 0 or redis.call('SISMEMBER', cancels, id) == 1 then return '' end
redis.call('HINCRBY', meta, 'fence', 1)
local token = redis.call('HGET', meta, 'fence') .. ' ' .. session
redis.call('HSET', active, id, token)
return token`

// dropsSave reports whether a save must fail, as if the node had crashed just before it. That applies to the first
// save of each name in a job, and to all later saves of the same run.
func (s *Space) dropsSave(jobsKey, token, name string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	for a := range s.attempts {
		if c := a.claim; c.Token() == token && store.Of(s.jobs).Keys.Of(c.Queue, "jobs") == jobsKey && c.MaxAttempts != 1 {
			if save := [3]string{jobsKey, c.ID, name}; !a.dropped.Load() && !s.dropped[save] {
				s.dropped[save] = true
				a.dropped.Store(true)
			}
			return a.dropped.Load()
		}
	}
	return false
}

// saveDropper is a hook of the Redis client through which handlers save values. For Twice, it gives a save an
// invalid token, so that the save is refused. For Overlap, it gives the reads of a stale attempt the valid token,
// so that they succeed.
type saveDropper struct{ *Space }

func (saveDropper) DialHook(next redis.DialHook) redis.DialHook { return next }

func (saveDropper) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return next
}

func (d saveDropper) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	script := store.SaveScript
	id := 3 + len(script.Keys) // the index of the job's id in the command; token, name, number and value follow
	return func(ctx context.Context, cmd redis.Cmder) error {
		args := cmd.Args()
		if len(args) < id+2 {
			return next(ctx, cmd)
		}
		isSaveScript := args[1] == script.Lua().Hash() || args[1] == script.Text() // by EVALSHA or by EVAL
		if !isSaveScript {
			return next(ctx, cmd)
		}
		key := claimKey{fmt.Sprint(args[3]), fmt.Sprint(args[id+1])}
		valid, isStale := d.validTokens.Load(key)
		switch isRead := len(args) == id+2; {
		case isRead && isStale:
			args[id+1] = valid
		case !isRead && !isStale && d.twice && d.dropsSave(key.jobsKey, key.token, fmt.Sprint(args[id+2])):
			args[id+1] = "0 dropped"
		}
		return next(ctx, cmd)
	}
}

// nextRun returns the claim with which a job runs again, or nil if it was cancelled or removed.
func (s *Space) nextRun(ctx context.Context, c *jobrun.Claim) (*jobrun.Claim, error) {
	jobs := store.Of(s.jobs)
	keys := []string{jobs.Keys.Of(c.Queue, "active"), jobs.Keys.Of(c.Queue, "cancels"), jobs.Keys.Of(c.Queue, "meta")}
	token, err := s.own.Eval(ctx, newToken, keys, c.ID, sessionID).Text()
	if err != nil || token == "" {
		return nil, err
	}
	claims, err := jobrun.Resume(ctx, jobs, c.Queue, []string{c.ID}, []string{token})
	if err != nil {
		return nil, err
	}
	claims[0].MarkReported() // so that its end deletes the progress of the first run
	// The first run may have changed the bytes of its payload.
	_, claims[0].Payload, err = jobdata.ParseBody([]byte(s.store.HGet(jobs.Keys.Of(c.Queue, "jobs"), c.ID)))
	return claims[0], err
}
