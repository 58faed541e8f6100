package main

import (
	"context"
	"crypto/rand"
	"errors"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/lab/measure"
	"github.com/kelpiehq/kelpie/queue"
)

// bareSystem shows the least that a single job can cost in Kelpie's data format. It sends only
// the commands that the promises need: the clock of Redis, sequence numbers, tokens, pauses,
// and a wake token for an immediate start. It has no logic around them, no counters and no
// heartbeats, and it reports results for free with the next claim. It is no usable queue.
type bareSystem struct{ rdb *redis.Client }

var (
	bareKeys    = []string{"bare:jobs", "bare:fifo", "bare:meta", "bare:senders", "bare:wake", "bare:active"}
	bareEnqueue = redis.NewScript(`local call, jobs, fifo, meta, senders, wake = redis.call, unpack(KEYS)
call('TIME') call('HGET', senders, 'client') call('HGET', meta, 'retired') call('LLEN', fifo)
local tokens = call('LLEN', wake)
call('HSET', jobs, ARGV[1], ARGV[2]) call('RPUSH', fifo, ARGV[1]) call('HSET', senders, 'client', ARGV[1])
return tokens > 0 and 1 or call('LPUSH', wake, '1')`)
	bareClaim = redis.NewScript(`local call, jobs, fifo, meta, senders, wake, active = redis.call, unpack(KEYS)
call('HGET', senders, 'session') call('HMGET', meta, 'paused', 'fence')
if call('HGET', active, ARGV[1]) then call('HDEL', jobs, ARGV[1]) call('HDEL', active, ARGV[1]) end
local id = call('LPOP', fifo)
if not id then return {} end
call('HSET', active, id, 'token') call('HSET', meta, 'fence', '1')
if call('LLEN', fifo) > 0 then call('LPUSH', wake, '1') end
return {id, call('HGET', jobs, id)}`)
)

func openBare(c contender) (measure.System, func() error, error) {
	rdb, err := queue.Connect(c.Address)
	if err != nil {
		return nil, nil, err
	}
	return bareSystem{rdb}, rdb.Close, nil
}

func (b bareSystem) Enqueue(ctx context.Context, jobs []measure.Job) (err error) {
	for _, j := range jobs {
		err = errors.Join(err, bareEnqueue.Run(ctx, b.rdb, bareKeys[:5], rand.Text(), j.Payload).Err())
	}
	return err
}

func (b bareSystem) Work(ctx context.Context, _ int, handle func([]byte)) error {
	err := bareClaim.Load(ctx, b.rdb).Err()
	for done := ""; err == nil; {
		pipe := b.rdb.Pipeline()
		pipe.BLPop(ctx, time.Second, bareKeys[4])
		claim := bareClaim.EvalSha(ctx, pipe, bareKeys, done)
		_, _ = pipe.Exec(ctx) // claim has the error
		var job []string
		if job, err = claim.StringSlice(); len(job) == 2 {
			done = job[0]
			handle([]byte(job[1]))
		}
	}
	if ctx.Err() != nil {
		return nil
	}
	return err
}

func (b bareSystem) Unfinished(ctx context.Context) (int, error) {
	n, err := b.rdb.HLen(ctx, bareKeys[0]).Result()
	return int(n), err
}
