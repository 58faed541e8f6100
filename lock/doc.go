// Package lock elects one leader among many processes, with a lock in Redis.
//
//	l, err := lock.New(rdb, lock.Options{Key: "my-lock", Session: sessionID})
//	err = l.Run(ctx, func(ctx context.Context, t *lock.Tenure) error {
//		for t.Valid() { ... } // this process is the leader until ctx ends
//		return nil
//	})
//
// One stretch of time as the leader is a term (type Tenure). Run tries to obtain
// the lock, calls the function for each term, waits until it has returned, and
// then releases the lock and competes again:
//
//	candidate ─obtain▶ term ─lost, expired, stalled, resigned, failed▶ candidate
//	                        └─context of Run ends▶ lock released, Run returns
//
// # The key
//
// The lock is one key, written by bsm/redislock v0.10.0. Its value is a random token, which is new for each term,
// followed by the holder's session as metadata. Because the token is random, a restarted process never mistakes the
// lock of its previous run for its own. The caller must not choose the token, because redislock takes over any key
// whose value begins with that token.
//
// The lock can also be obtained while Redis is above its maxmemory.
//
// With a volatile-* policy, a full Redis evicts keys that have a TTL, including the lock. A process that has lost
// the lock in this way pins it for the next 10 minutes: it writes the key without a TTL, and writes its deadline to
// KEY:deadline. Look reports the time until that deadline as the TTL, and candidates remove an overdue lock within
// two TTLs. On a Redis Cluster this needs a key with a hash tag.
//
// # How long a term is valid
//
// With the default TTL of 3 s, the leader refreshes the key every second. If the last successful refresh was sent
// at 12:00:00, the term is valid until 12:00:02, and the key expires at 12:00:03 or a little later.
//
// In general, a term is valid until the start of its last successful refresh plus two thirds of the TTL, by the
// monotonic clock of this process. Redis counts the TTL from a later moment, so a slow network shortens a term, and
// never extends it beyond the life of the key. Each refresh is one attempt with a short timeout:
//
//   - Success extends the term.
//   - If Redis has another value or none, the term ends at once.
//   - After an error or a timeout, the refresh is retried until the term expires.
//
// No refresh is sent while Options.Alive reports that the work is stalled, so the
// term and then the key expire. At the end of a term its context is cancelled with
// a cause, and the lock is released after the function has returned. A function
// that ignores its context blocks only this process: the others can obtain the
// lock when the key expires.
//
// # Competing for the lock
//
// A candidate tries about once per Options.Retry, with jitter, and half as often
// while Redis fails. While Options.Held reports that somebody holds the lock, it
// makes no calls, except one attempt every two TTLs, since Held may be wrong.
// Nudge triggers an attempt at once. A process whose function returned or failed
// waits longer after each such term, and ignores Nudge, so that others get the
// lock.
//
// A key that has another type, or that has no TTL and is not a pinned lock, is neither taken nor removed, since it
// may hold somebody's data. Each candidate logs one error for it, with the remedy, within two TTLs. Stats.Blocked
// reports it until it is gone.
//
// # A clock that is set back
//
// Redis stores the time at which a key expires. After a failover to a Redis whose clock is an hour behind, a lock
// that nobody refreshes would therefore last for an hour. To prevent that, each candidate inspects the key within
// two TTLs:
//
//   - It removes the lock of its own last term.
//   - If the clock was set back since its last inspection, it shortens the lock by that
//     much, but not below its own TTL. Otherwise a holder with a longer TTL is left alone.
//   - It shortens a lock to its own TTL if Found.Blocks calls it too long.
//
// A process that starts after such a failover has no earlier inspection to compare with. So it may wait up to the
// limit that Found.Blocks accepts: ten TTLs, but at least a minute.
//
// # Not promised
//
// The lock does not guarantee mutual exclusion. For a moment two processes can both act as the leader: after a
// pause of the process, a suspended machine (its monotonic clock stands still), a clock step on the Redis host, or
// a failover. The lock only saves duplicate work. For safety, each term has an epoch, a rising number. A queue
// that has seen a higher epoch refuses to promote or recover jobs for an earlier leader. The caller creates the
// epoch, and keeps it with Tenure.SetEpoch.
//
// The lock is not fair. Also, if the reply to a successful attempt is lost, nobody can obtain the lock until the
// key expires.
package lock
