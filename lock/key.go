package lock

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"time"

	"github.com/redis/go-redis/v9"
)

// When an attempt to obtain the lock fails, redislock only says that the key is taken. That is normal while a
// leader lives. But if somebody has written a key of that name by hand, or without an expiry, no leader would ever
// be elected, and nobody would know why. So candidates regularly inspect the key, and log an error with the remedy.
// Look and Remove let an operator do the same with "kelpie sweeper unlock".

//go:embed look.lua
var inspectSource string

var inspectScript = redis.NewScript(inspectSource)

// headLen is how many bytes of a value the scripts read and compare.
const headLen = 256

// Found describes what the key of a lock holds.
type Found struct {
	Kind  string        // its type, as Redis names it; "" if there is no key
	TTL   time.Duration // until it expires; negative if it never does
	Value string        // the first 256 bytes, if it is a string
}

// Blocks explains why nobody can obtain the lock by waiting. It returns "" if
// the key is a lock that will expire. Another process may use a longer TTL than
// ttl, so up to ten times as much (at least a minute) is accepted.
func (f Found) Blocks(ttl time.Duration) string {
	switch {
	case f.Kind == "":
		return ""
	case f.Kind != "string":
		return fmt.Sprintf("the key holds a %s, not a lock", f.Kind)
	case f.TTL < 0:
		return "the key has no expiry, so it is not the lock of a live process"
	case f.TTL > longestTTL(ttl):
		return fmt.Sprintf("the key expires only in %v, so no live process has refreshed it", f.TTL.Round(time.Second))
	}
	return ""
}

func longestTTL(ttl time.Duration) time.Duration { return max(10*ttl, time.Minute) }

// inspect reads the key, and removes or shortens a leftover lock. It logs an error if the key can never become free
// by waiting, and logs again when that is over. It ignores its own errors, because the attempt just before it has
// already logged that Redis fails.
func (c *elector) inspect(ctx context.Context) {
	s, err := c.readKey(ctx)
	if err != nil {
		return
	}
	f := c.endLeftover(ctx, s)
	why := f.Blocks(c.opts.TTL)
	if why == "" {
		c.clearBlocked()
		return
	}
	if c.count.blocked.Swap(&why) == nil {
		c.opts.Log.Error().Str("reason", why).Str("value", f.Value).
			Str("hint", fmt.Sprintf("remove it: kelpie sweeper unlock, or redis-cli DEL '%s'", c.opts.Key)).
			Msg("nobody can obtain the lock")
	}
}

func (l *Lock) clearBlocked() {
	if l.count.blocked.Swap(nil) != nil {
		l.opts.Log.Info().Msg("the lock can be obtained again")
	}
}

func (l *Lock) readKey(ctx context.Context) (sighting, error) {
	ctx, cancel := callContext(ctx, l.opts.Attempt)
	defer cancel()
	return sight(ctx, l.rdb, l.opts.Key)
}

// Look reads the key of a lock and changes nothing.
func Look(ctx context.Context, rdb redis.Scripter, key string) (Found, error) {
	s, err := sight(ctx, rdb, key)
	return s.Found, err
}

// sight reads the key of a lock. A string without a TTL may be a pinned lock (see pin.go), so sight then reads it
// again, together with the key of its deadline.
func sight(ctx context.Context, rdb redis.Scripter, key string) (sighting, error) {
	s, err := look(ctx, rdb, []string{key})
	if err != nil || s.Kind != "string" || s.TTL >= 0 {
		return s, err
	}
	pinned, err := look(ctx, rdb, pinKeys(key))
	// a Redis Cluster refuses both keys together if they have no hash tag
	if _, refused := errors.AsType[redis.Error](err); refused {
		return s, nil
	}
	return pinned, err
}

func look(ctx context.Context, rdb redis.Scripter, keys []string) (sighting, error) {
	sent := time.Now()
	reply, err := inspectScript.Run(ctx, rdb, keys).Slice()
	if err != nil {
		return sighting{}, err
	}
	s, err := parseSighting(reply)
	s.sent, s.got = sent, time.Now()
	return s, err
}

func parseSighting(reply []any) (sighting, error) {
	if len(reply) == 1 && reply[0] == "FREE" {
		return sighting{}, nil
	}
	if len(reply) == 5 && reply[0] == "HELD" {
		kind, isKind := reply[1].(string)
		ms, isNumber := reply[2].(int64)
		value, isValue := reply[3].(string)
		at, isTime := reply[4].(int64)
		if isKind && isNumber && isValue && isTime {
			return sighting{Found: Found{Kind: kind, TTL: time.Duration(ms) * time.Millisecond, Value: value}, at: time.UnixMilli(at)}, nil
		}
	}
	return sighting{}, fmt.Errorf("lock: unexpected reply of look: %v", reply)
}

//go:embed remove.lua
var removeSource string

var removeScript = redis.NewScript(removeSource)

// ErrChanged means that Remove deleted nothing, because the key had changed.
var ErrChanged = errors.New("the key has changed meanwhile")

// Remove deletes the key if it is still what f describes: the same type and the
// same first bytes. It lets an operator remove a key for which Blocks gives a
// reason. If the key is a valid lock, its holder loses it. If the key has
// changed, Remove deletes nothing and returns ErrChanged.
func Remove(ctx context.Context, rdb redis.Scripter, key string, f Found) error {
	reply, err := removeScript.Run(ctx, rdb, []string{key}, f.Kind, f.Value).StringSlice()
	switch {
	case err != nil:
		return err
	case len(reply) == 1 && reply[0] == "DONE":
		return nil
	case len(reply) == 1 && reply[0] == "CHANGED":
		return ErrChanged
	}
	return fmt.Errorf("lock: unexpected reply of remove: %v", reply)
}
