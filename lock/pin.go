package lock

import (
	"context"
	_ "embed"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"
)

// A full Redis with a volatile-* policy makes room by evicting keys that have a TTL, and the lock is such a key.
// Each new leader would lose it again at once. So a process whose lock has vanished asks whether Redis evicts keys.
// If so, it pins the lock for the next 10 minutes: it writes the key without a TTL, and stores its deadline in a
// second key. Candidates remove a pinned lock whose deadline has passed (leftover.go).

// pinFor is how long a process pins the lock after an eviction.
const pinFor = 10 * time.Minute

//go:embed pin.lua
var pinSource string

var pinScript = redis.NewScript(pinSource)

// hasEvicted returns 1 if Redis evicts keys with a TTL, and has done so.
const hasEvicted = `return string.find(redis.call('INFO', 'memory'), 'maxmemory_policy:volatile')
and string.find(redis.call('INFO', 'stats'), '\nevicted_keys:[1-9]') and 1 or 0`

// pinKeys returns the key of a lock, and the key that stores the deadline of a pinned lock.
func pinKeys(key string) []string { return []string{key, key + ":deadline"} }

// pinner stands between redislock and Redis. Up to the time in the field "until", it replaces redislock's scripts
// for obtaining and refreshing with pin.lua.
type pinner struct {
	redis.Scripter
	until atomic.Pointer[time.Time]
}

// EvalSha recognizes redislock's scripts by their number of arguments, as fullRedis does.
func (p *pinner) EvalSha(ctx context.Context, hash string, keys []string, args ...any) *redis.Cmd {
	obtains, refreshes := len(args) == 3, len(args) == 2
	if until := p.until.Load(); until == nil || time.Now().After(*until) || !obtains && !refreshes {
		return p.Scripter.EvalSha(ctx, hash, keys, args...)
	}
	value, ttl := args[0], args[len(args)-1]
	return pinScript.Run(ctx, p.Scripter, pinKeys(keys[0]), value, ttl, obtains)
}

// pinIfEvicted is called when the key has vanished during a term, and starts pinning if Redis evicts keys. Its call
// names both keys although the script uses neither. So if Redis would refuse the second key, the call fails, and
// nothing is pinned.
func (l *Lock) pinIfEvicted(ctx context.Context) {
	if evicted, _ := l.rdb.Eval(ctx, hasEvicted, pinKeys(l.opts.Key)).Bool(); evicted { // after an error the next term asks again
		l.pinner.until.Store(new(time.Now().Add(pinFor)))
		l.opts.Log.Warn().Dur("for_ms", pinFor).Msg("Redis evicts keys; the lock is kept without a TTL for a while")
	}
}
