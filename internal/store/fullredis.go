package store

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/redis/rediscluster"
)

// Above maxmemory Redis refuses each command that may need memory, and each MULTI. But it lets a
// script go on once that has written. So a script that must work on a full Redis begins its writes
// with an opener: a command that only deletes, and finds nothing. This file gives an opener to the
// writes that have none.

// forceSource runs commands behind an opener. KEYS has a key that never exists, and then the key of
// each command. ARGV has for each command the number of its arguments, its name and these arguments.
const forceSource = `redis.call('DEL', KEYS[1])
local at = 1
for i = 2, #KEYS do
  local last = at + 1 + ARGV[at]
  redis.call(ARGV[at + 1], KEYS[i], unpack(ARGV, at + 2, last))
  at = last + 1
end
return 1`

// Force sends small writes that must also work on a full Redis. add puts them into the pipeline.
// Each has one key, and at most some thousand arguments. Their replies are not available.
//
// A Redis with free memory gets only the plain commands. The refused ones are sent again in a script.
func (c *Store) Force(ctx context.Context, add func(Pipe)) error {
	return c.force(ctx, c.Pipeline(), add)
}

// ForceTx is Force for writes to one hash slot that must happen together.
func (c *Store) ForceTx(ctx context.Context, add func(Pipe)) error {
	if !c.Sentinel.Confirms() {
		return c.force(ctx, rediscluster.Whole(c.Redis).TxPipeline(), add)
	}
	pipe := c.Pipeline() // a transaction cannot be confirmed, but a script can
	add(pipe)
	return c.sendOpened(ctx, pipe.Cmds())
}

func (c *Store) force(ctx context.Context, pipe Pipe, add func(Pipe)) error {
	add(pipe)
	cmds, err := pipe.Exec(ctx)
	first := slices.IndexFunc(cmds, func(cmd redis.Cmder) bool { return IsFullError(cmd.Err()) })
	if first < 0 {
		return PipelineError(cmds, err)
	}
	var refused []redis.Cmder
	for i, cmd := range cmds {
		// A command that limits a key must follow the write again, although Redis has accepted it.
		if cmd.Err() != nil || i > first && (cmd.Name() == "expire" || cmd.Name() == "ltrim") {
			refused = append(refused, cmd)
		}
	}
	err = c.sendOpened(ctx, refused)
	if kind, _ := Explain(err); kind == jobdata.ErrRefused { // a user who only enqueues has no right to the opener
		return cmds[first].Err()
	}
	return err
}

// sendOpened sends the commands of each hash slot in one script, behind an opener.
func (c *Store) sendOpened(ctx context.Context, cmds []redis.Cmder) error {
	bySlot := map[string][]redis.Cmder{}
	for _, cmd := range cmds {
		slot, _, _ := strings.Cut(fmt.Sprint(cmd.Args()[1]), "}")
		bySlot[slot] = append(bySlot[slot], cmd)
	}
	pipe := c.Pipeline()
	for slot, some := range bySlot {
		keys, args := []string{slot + "}:absent"}, []any{}
		for _, cmd := range some {
			words := cmd.Args()
			keys, args = append(keys, fmt.Sprint(words[1])), append(append(args, len(words)-2, words[0]), words[2:]...)
		}
		pipe.Eval(ctx, forceSource, keys, args...)
	}
	return PipelineError(pipe.Exec(ctx))
}

// IsFullError reports whether err is the reply with which Redis refuses a write at maxmemory.
func IsFullError(err error) bool {
	kind, _ := Explain(err)
	return kind == jobdata.ErrFull
}

// withOpener returns a copy of a script of a queue that also works on a full Redis.
func (s *Script) withOpener() *Script {
	opened := *s
	opened.code = buildOnce(s.Name, func() string {
		return fmt.Sprintf("redis.call('ZREM', KEYS[%d], '')\n%s", slices.Index(s.Keys, "waiting")+1, s.Text())
	})
	return &opened
}

// ForcedEnqueueScript stores jobs also on a full Redis. The caller limits their number.
var ForcedEnqueueScript = EnqueueScript.withOpener()

// ForceEnqueues lets the client of this store enqueue jobs with a chosen id on a full Redis.
func (c *Store) ForceEnqueues() { c.forces.Store(true) }

// Variant returns ForcedEnqueueScript for EnqueueScript if ForceEnqueues was called. Otherwise it returns s.
func (c *Store) Variant(s *Script) *Script {
	if s == EnqueueScript && c.forces.Load() {
		return ForcedEnqueueScript
	}
	return s
}

// IsFull reports whether the Redis of a queue is out of memory. It writes nothing.
func (c *Store) IsFull(ctx context.Context, queue string) (bool, error) {
	err := c.probeWrite(ctx, queue)
	if IsFullError(err) {
		return true, nil
	}
	return false, Wrap("ask Redis", queue, "", err)
}

// probeWrite sends a write without an effect to the Redis of a queue.
func (c *Store) probeWrite(ctx context.Context, queue string) error {
	if err := c.Redis.Do(checking(ctx), "set", c.Keys.Of(queue, "absent"), "", "xx").Err(); !IsNil(err) {
		return err
	}
	return nil
}
