package store

import (
	"context"
	"encoding/json"
	"slices"
	"time"
)

// A problem is something that needs a person, as "kelpie top" and the dashboard show it. An operator who already
// knows of a problem can silence it for some time. The silences are stored in Redis, so that they hold for all
// nodes and all operators.

// Silence hides a problem for some time.
type Silence struct {
	Key   string    `json:"key"` // identifies the problem: the rule that reports it, and its subject
	Who   string    `json:"who"`
	Until time.Time `json:"until"` // by Redis's clock
}

// Silence hides the problem with this key for the duration d, in the name of Actor(ctx). If d is 0, it shows the
// problem again. It also deletes the silences that have expired. It writes no entry into the audit log, so the
// caller must do that.
func (c *Store) Silence(ctx context.Context, key string, d time.Duration) error {
	if isLossKey(key) {
		return c.silenceLosses(ctx, key, d)
	}
	return c.silence(ctx, key, d)
}

func (c *Store) silence(ctx context.Context, key string, d time.Duration) error {
	now, err := c.Now(ctx)
	if err != nil {
		return err
	}
	_, over, err := c.silences(ctx, now)
	if err != nil {
		return err
	}
	return Wrap("silence", "", "", c.ForceTx(ctx, func(pipe Pipe) {
		pipe.HDel(ctx, c.Keys.Shared("silenced"), append(over, key)...)
		if d > 0 {
			text, _ := json.Marshal(Silence{key, Actor(ctx), now.Add(d)}) // plain fields: cannot fail
			pipe.HSet(ctx, c.Keys.Shared("silenced"), key, text)
		}
	}))
}

// IsSilenced reports whether a problem with this key is hidden, so that Silence with d = 0 would show it
// again.
func (c *Store) IsSilenced(ctx context.Context, key string) (bool, error) {
	now, err := c.Now(ctx)
	if err != nil {
		return false, err
	}
	silences, err := c.Silences(ctx, now)
	if _, found := silences[key]; found || err != nil || !isLossKey(key) {
		return found, err
	}
	losses, err := c.Losses(ctx)
	return slices.ContainsFunc(losses, func(l Loss) bool {
		return l.Key() == key && l.Silenced || key == LossRule && silences[l.Key()].Key != ""
	}), err
}

// Silences returns the silences that hold at now, by key, with one command.
func (c *Store) Silences(ctx context.Context, now time.Time) (map[string]Silence, error) {
	valid, _, err := c.silences(ctx, now)
	return valid, err
}

func (c *Store) silences(ctx context.Context, now time.Time) (valid map[string]Silence, over []string, err error) {
	all, err := c.Redis.HGetAll(ctx, c.Keys.Shared("silenced")).Result()
	valid = map[string]Silence{}
	for key, text := range all {
		var s Silence
		if json.Unmarshal([]byte(text), &s) == nil && s.Until.After(now) {
			valid[key] = s
		} else {
			over = append(over, key)
		}
	}
	return valid, over, Wrap("read silences", "", "", err)
}
