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

// A Redis that has reached maxmemory ("a full Redis") refuses each command that may need memory, and each MULTI.
// That is right for new jobs. But nodes must still send heartbeats and finish jobs, and operators must still pause
// queues, or Redis would never become free again.
//
// Redis checks its memory only at the first write of a script, and always allows a delete. So a script that must
// work on a full Redis begins its writes with an opener: a delete that finds nothing. Force gives plain commands
// the same ability, by sending them again in such a script if Redis has refused them.

// forceSource is a script that runs an opener and then other commands. KEYS contains a key that never exists, and
// then the key of each command. ARGV contains, for each command, the number of its arguments, its name and these
// arguments.
const forceSource = `redis.call('DEL', KEYS[1])
local at = 1
for i = 2, #KEYS do
  local last = at + 1 + ARGV[at]
  redis.call(ARGV[at + 1], KEYS[i], unpack(ARGV, at + 2, last))
  at = last + 1
end
return 1`

// Force sends small writes that must also work on a full Redis. add puts the writes into the pipeline. Each write
// must have one key, and at most a few thousand arguments. The caller cannot rely on their replies.
//
// Force first sends the plain commands, which is all that a Redis with free memory needs. It then sends the
// commands that Redis has refused again, in a script with an opener.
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
		// A full Redis accepts EXPIRE and LTRIM. If such a command followed a refused write, it is repeated too, so
		// that it also applies to what that write adds.
		if cmd.Err() != nil || i > first && (cmd.Name() == "expire" || cmd.Name() == "ltrim") {
			refused = append(refused, cmd)
		}
	}
	err = c.sendOpened(ctx, refused)
	// a Redis user that may only enqueue lacks the permission for the opener
	if kind, _ := Explain(err); kind == jobdata.ErrRefused {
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

// withOpener returns a copy of a script that begins with an opener, and so works on a full Redis. The script must
// have the key waiting.
func (s *Script) withOpener() *Script {
	opened := *s
	opened.code = buildOnce(s.Name, func() string {
		return fmt.Sprintf("redis.call('ZREM', KEYS[%d], '')\n%s", slices.Index(s.Keys, "waiting")+1, s.Text())
	})
	return &opened
}

// ForcedEnqueueScript stores jobs even on a full Redis. Redis then sets no bound, so the caller must limit the
// number of these jobs.
var ForcedEnqueueScript = EnqueueScript.withOpener()

// ForceEnqueues lets the client of this store enqueue jobs with a chosen id even on a full Redis. Package notifier
// needs that, because its messages are jobs, and must also go out while Redis is full.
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
