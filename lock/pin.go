package lock

import (
	"context"
	_ "embed"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"
)

// pinFor is how long a process pins the lock after an eviction.
const pinFor = 10 * time.Minute

//go:embed pin.lua
var pinSource string

var pinScript = redis.NewScript(pinSource)

// hasEvicted returns 1 if Redis evicts keys with a TTL, and has done so.
const hasEvicted = `return string.find(redis.call('INFO', 'memory'), 'maxmemory_policy:volatile')
and string.find(redis.call('INFO', 'stats'), '\nevicted_keys:[1-9]') and 1 or 0`

// pinKeys returns the key of a lock and that of its deadline.
func pinKeys(key string) []string { return []string{key, key + ":deadline"} }

// pinner replaces the scripts of redislock with pin.lua for a while.
type pinner struct {
	redis.Scripter
	until atomic.Pointer[time.Time]
}

// EvalSha knows the scripts by their arguments, as fullRedis does.
func (p *pinner) EvalSha(ctx context.Context, hash string, keys []string, args ...any) *redis.Cmd {
	obtains, refreshes := len(args) == 3, len(args) == 2
	if until := p.until.Load(); until == nil || time.Now().After(*until) || !obtains && !refreshes {
		return p.Scripter.EvalSha(ctx, hash, keys, args...)
	}
	value, ttl := args[0], args[len(args)-1]
	return pinScript.Run(ctx, p.Scripter, pinKeys(keys[0]), value, ttl, obtains)
}

// pinIfEvicted is called when the key has vanished during a term. It names both keys, so nothing
// is pinned if Redis would refuse the second one.
func (l *Lock) pinIfEvicted(ctx context.Context) {
	if evicted, _ := l.rdb.Eval(ctx, hasEvicted, pinKeys(l.opts.Key)).Bool(); evicted { // after an error the next term asks again
		l.pinner.until.Store(new(time.Now().Add(pinFor)))
		l.opts.Log.Warn().Dur("for_ms", pinFor).Msg("Redis evicts keys; the lock is kept without a TTL for a while")
	}
}
