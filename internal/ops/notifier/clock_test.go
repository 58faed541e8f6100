package notifier

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/store"
)

// setClock is a hook that gives a real Redis, or a Redis Cluster, a clock that the test sets in both
// directions. Each script reads the time from a key beside its own keys.
type setClock struct {
	now    time.Time
	bug    [2]string         // a text of the scripts, and what replaces it
	hashes map[string]string // of the edited scripts, by the hash of the original
}

func (c *setClock) set(ctx context.Context, rdb redis.UniversalClient, keys store.Keys, queues []string, now time.Time) error {
	c.now = now
	_, err := rdb.Pipelined(ctx, func(pipe redis.Pipeliner) error {
		for _, q := range append(queues, jobdata.SharedName) {
			pipe.HSet(ctx, keys.Of(q, "clock"), "s", now.Unix(), "us", 0)
		}
		return nil
	})
	return err
}

func (c *setClock) DialHook(next redis.DialHook) redis.DialHook { return next }

func (c *setClock) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error {
		defer c.edit(cmd)()
		return next(ctx, cmd)
	}
}

func (c *setClock) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return func(ctx context.Context, cmds []redis.Cmder) error {
		for _, cmd := range cmds {
			defer c.edit(cmd)()
		}
		return next(ctx, cmds)
	}
}

// edit changes a command before it is sent. The function that it returns changes the reply.
func (c *setClock) edit(cmd redis.Cmder) func() {
	switch args := cmd.Args(); cmd.Name() {
	case "time":
		return func() { cmd.(*redis.TimeCmd).SetVal(c.now) }
	case "evalsha":
		edited, isKnown := c.hashes[fmt.Sprint(args[1])]
		if !isKnown {
			edited = strings.Repeat("0", 40) // Redis lacks it, so the client sends the text
		}
		args[1] = edited
	case "eval":
		text := fmt.Sprint(args[1])
		edited := strings.Replace(text, "call('TIME')", "redis.call('HMGET', string.match(KEYS[1], '^.-}') .. ':clock', 's', 'us')", 1)
		if c.bug[0] != "" {
			edited = strings.ReplaceAll(edited, c.bug[0], c.bug[1])
		}
		args[1], c.hashes[redis.NewScript(text).Hash()] = edited, redis.NewScript(edited).Hash()
	}
	return func() {}
}
