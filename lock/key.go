package lock

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"time"

	"github.com/redis/go-redis/v9"
)

//go:embed look.lua
var inspectSource string

var inspectScript = redis.NewScript(inspectSource)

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
	limit := max(10*ttl, time.Minute)
	switch {
	case f.Kind == "":
		return ""
	case f.Kind != "string":
		return fmt.Sprintf("the key holds a %s, not a lock", f.Kind)
	case f.TTL < 0:
		return "the key has no expiry, so it is not the lock of a live process"
	case f.TTL > limit:
		return fmt.Sprintf("the key expires only in %v, so it is not the lock of a live process", f.TTL.Round(time.Second))
	}
	return ""
}

// inspect logs an error when the key can never become free by waiting, and logs
// when that is over. Its own errors are ignored: the attempt before has logged
// them. It also removes a pinned lock that is past its deadline.
func (l *Lock) inspect(ctx context.Context) {
	f, err := l.readKey(ctx)
	if err != nil {
		return
	}
	if f.Kind == "string" && f.TTL == 0 {
		ctx, cancel := callContext(ctx, l.opts.Attempt)
		defer cancel()
		if Remove(ctx, l.rdb, l.opts.Key, f) == nil {
			l.Nudge()
		}
	}
	why := f.Blocks(l.opts.TTL)
	if why == "" {
		l.clearBlocked()
		return
	}
	if l.count.blocked.Swap(&why) == nil {
		l.opts.Log.Error().Str("reason", why).Str("value", f.Value).
			Str("hint", fmt.Sprintf("remove it: kelpie sweeper unlock, or redis-cli DEL '%s'", l.opts.Key)).
			Msg("nobody can obtain the lock")
	}
}

func (l *Lock) clearBlocked() {
	if l.count.blocked.Swap(nil) != nil {
		l.opts.Log.Info().Msg("the lock can be obtained again")
	}
}

func (l *Lock) readKey(ctx context.Context) (Found, error) {
	ctx, cancel := callContext(ctx, l.opts.Attempt)
	defer cancel()
	return Look(ctx, l.rdb, l.opts.Key)
}

// Look reads the key of a lock and changes nothing.
func Look(ctx context.Context, rdb redis.Scripter, key string) (Found, error) {
	f, err := look(ctx, rdb, []string{key})
	if err != nil || f.Kind != "string" || f.TTL >= 0 {
		return f, err
	}
	pinned, err := look(ctx, rdb, pinKeys(key))
	if _, refused := errors.AsType[redis.Error](err); refused { // such as for a key without a hash tag
		return f, nil
	}
	return pinned, err
}

func look(ctx context.Context, rdb redis.Scripter, keys []string) (Found, error) {
	reply, err := inspectScript.Run(ctx, rdb, keys).Slice()
	if err != nil {
		return Found{}, err
	}
	return parseFound(reply)
}

func parseFound(reply []any) (Found, error) {
	if len(reply) == 1 && reply[0] == "FREE" {
		return Found{}, nil
	}
	if len(reply) == 4 && reply[0] == "HELD" {
		kind, isKind := reply[1].(string)
		ms, isNumber := reply[2].(int64)
		value, isValue := reply[3].(string)
		if isKind && isNumber && isValue {
			return Found{Kind: kind, TTL: time.Duration(ms) * time.Millisecond, Value: value}, nil
		}
	}
	return Found{}, fmt.Errorf("lock: unexpected reply of look: %v", reply)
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
