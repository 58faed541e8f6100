package lock

import (
	"context"
	"strings"

	"github.com/redis/go-redis/v9"
)

// obtainWhenFull takes the same arguments as obtain.lua of redislock, and writes the same key: the
// value, the length of its token, and the TTL in ms. Redis lets a script go on above maxmemory once
// it has written, and it never refuses DEL.
const obtainWhenFull = `if redis.call('EXISTS', KEYS[1]) == 1 then return false end
redis.call('DEL', KEYS[1])
return redis.call('SET', KEYS[1], ARGV[1], 'PX', ARGV[3])`

// fullRedis lets redislock obtain a lock when Redis is out of memory.
type fullRedis struct{ redis.Scripter }

func (r fullRedis) EvalSha(ctx context.Context, hash string, keys []string, args ...any) *redis.Cmd {
	return r.orObtain(ctx, r.Scripter.EvalSha(ctx, hash, keys, args...), keys, args)
}

func (r fullRedis) Eval(ctx context.Context, script string, keys []string, args ...any) *redis.Cmd {
	return r.orObtain(ctx, r.Scripter.Eval(ctx, script, keys, args...), keys, args)
}

// orObtain replaces a call of obtain.lua that Redis has refused. The other scripts of redislock
// need no memory, and have fewer arguments.
func (r fullRedis) orObtain(ctx context.Context, cmd *redis.Cmd, keys []string, args []any) *redis.Cmd {
	if err := cmd.Err(); err != nil && strings.Contains(err.Error(), "OOM ") && len(args) == 3 {
		return r.Scripter.Eval(ctx, obtainWhenFull, keys, args...)
	}
	return cmd
}
