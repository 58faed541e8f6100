package machine

import (
	"context"
	"time"

	"github.com/kelpiehq/kelpie/internal/machine/aof"
	"github.com/kelpiehq/kelpie/internal/redis/health"
)

// The keeper writes two things into a hash in Redis. One is the facts of all three machines, so that nodes and
// "kelpie top" can show them from anywhere. The other is the master's stamp, which says each second how long the
// master's append-only file is. The stamp is replicated like any write, so after a power cut the files of a replica
// can prove that the master's file has lost its end: see package aof.

// storeScript sets one field of the hash, even if Redis is out of memory. The hash expires after factsTTL seconds
// if no keeper writes to it.
const storeScript = `#!lua flags=allow-oom
redis.call('HSET', KEYS[1], ARGV[1], ARGV[2])
return redis.call('EXPIRE', KEYS[1], ARGV[3])`

const (
	factsEvery = 3 // seconds
	factsTTL   = 30
)

// storeFacts runs until ctx ends. It writes a stamp each second if this machine is the master and syncs each write
// ("appendfsync always"). It writes the facts every 3 seconds if this keeper is the one chosen for that.
func (k *keeper) storeFacts(ctx context.Context) {
	servers := k.links(redisPort, ownTimeout)
	defer servers.close()
	for second := 0; sleep(ctx, time.Second); second++ {
		var s observation
		var facts string
		k.locked(func() { s, facts = k.last, k.lastFacts })
		master, epoch := s.newest()
		key := health.Key(k.prefix())
		// A master without a replica refuses these writes. Errors are ignored, because the loop tries again.
		if files, _ := aof.List(k.aofDir()); s.isTheMaster() && s.facts.Fsync == "always" && files.End() != (aof.End{}) {
			servers[master].ask(ctx, "eval", storeScript, 1, key, aof.StampField, aof.Stamp{Epoch: epoch, End: files.End()}.String(), factsTTL)
		}
		if second%factsEvery == 0 && master != "" && s.storesFacts() {
			servers[master].ask(ctx, "eval", storeScript, 1, key, health.FactsField, facts, factsTTL)
		}
	}
}
