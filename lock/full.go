package lock

import (
	"context"
	"strings"

	"github.com/redis/go-redis/v9"
)

// A Redis that has reached maxmemory refuses new keys, and so would refuse the lock. But a leader is needed most at
// that time, because Kelpie's leader deletes old jobs and so frees memory. So when Redis refuses redislock's script
// for lack of memory, the lock is obtained with a script that a full Redis accepts.

// obtainWhenFull writes the same key as obtain.lua of redislock, and takes the same arguments: the value, the
// length of its token, and the TTL in ms. Its DEL deletes nothing, but counts as a write. Redis never refuses DEL,
// and lets a script continue above maxmemory once the script has written.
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

// orObtain runs obtainWhenFull if cmd is a call of obtain.lua that Redis has refused for lack of memory. Otherwise
// it returns cmd. It recognizes obtain.lua by its three arguments. The other scripts of redislock have fewer, and
// need no memory.
func (r fullRedis) orObtain(ctx context.Context, cmd *redis.Cmd, keys []string, args []any) *redis.Cmd {
	if err := cmd.Err(); err != nil && strings.Contains(err.Error(), "OOM ") && len(args) == 3 {
		return r.Scripter.Eval(ctx, obtainWhenFull, keys, args...)
	}
	return cmd
}
