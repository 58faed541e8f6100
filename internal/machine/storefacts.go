package machine

import (
	"context"
	"time"

	"github.com/kelpiehq/kelpie/internal/machine/aof"
	"github.com/kelpiehq/kelpie/internal/redis/health"
)

// storeScript sets one field, also on a full Redis. The key expires when no keeper is left.
const storeScript = `#!lua flags=allow-oom
redis.call('HSET', KEYS[1], ARGV[1], ARGV[2])
return redis.call('EXPIRE', KEYS[1], ARGV[3])`

const (
	factsEvery = 3 // seconds
	factsTTL   = 30
)

// storeFacts writes into Redis the stamps of a master, and the facts for programs on other machines.
func (k *keeper) storeFacts(ctx context.Context) {
	servers := k.links(redisPort, ownTimeout)
	defer servers.close()
	for second := 0; sleep(ctx, time.Second); second++ {
		var s observation
		var facts string
		k.locked(func() { s, facts = k.last, k.lastFacts })
		master, epoch := s.newest()
		key := health.Key(k.prefix())
		// Without a replica, Redis refuses these writes. The next second tries again.
		if files, _ := aof.List(k.aofDir()); s.isTheMaster() && s.facts.Fsync == "always" && files.End() != (aof.End{}) {
			servers[master].ask(ctx, "eval", storeScript, 1, key, aof.StampField, aof.Stamp{Epoch: epoch, End: files.End()}.String(), factsTTL)
		}
		if second%factsEvery == 0 && master != "" && s.storesFacts() {
			servers[master].ask(ctx, "eval", storeScript, 1, key, health.FactsField, facts, factsTTL)
		}
	}
}
