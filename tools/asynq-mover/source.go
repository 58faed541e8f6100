package main

import (
	"context"
	"crypto/rand"
	"crypto/sha1"
	"errors"
	"fmt"
	"slices"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/store"
)

// source is the mover's access to the Redis of asynq. It reads asynq's keys directly, and uses Lua scripts to take
// tasks out of asynq and later to delete them or give them back (see main.go). A taken task keeps its data, but is
// in none of asynq's lists, so asynq cannot run it while the mover enqueues its job.
//
// The mover adds these keys while it works:
//
//	asynq:{QUEUE}:kelpie-owner  the token of the mover that may change the queue
//	asynq:{QUEUE}:kelpie-taken  LIST of the ids of taken tasks
//	asynq:kelpie-queues         SET of the queues that a mover has begun, because asynq would
//	                            delete a queue as empty if all its tasks are taken
//
// A taken task has the state "kelpie". Its field "kelpie" holds a receipt, from which a later run can finish the
// move or give the task back.
type source struct {
	rdb   redis.UniversalClient
	token string
}

const begunKey = "asynq:kelpie-queues"

func newSource(rdb redis.UniversalClient) source { return source{rdb, rand.Text()} }

func key(queue, what string) string { return "asynq:{" + queue + "}:" + what }

func inAsynq(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("Redis of asynq: %w", err)
}

func (s source) exec(ctx context.Context, pipe redis.Pipeliner) error {
	return inAsynq(store.PipelineError(pipe.Exec(ctx)))
}

func (s source) queues(ctx context.Context) ([]string, error) {
	pipe := s.rdb.Pipeline()
	known, begun := pipe.SMembers(ctx, "asynq:queues"), pipe.SMembers(ctx, begunKey)
	err := s.exec(ctx, pipe)
	all := slices.Concat(known.Val(), begun.Val())
	slices.Sort(all)
	return slices.Compact(all), err
}

// servers returns the host and process id of each live asynq server that serves one of the queues.
func (s source) servers(ctx context.Context, queues []string) (found []string, err error) {
	keys, err := s.rdb.ZRange(ctx, "asynq:servers", 0, -1).Result()
	for _, k := range keys {
		data, err := s.rdb.Get(ctx, k).Bytes()
		if errors.Is(err, redis.Nil) { // the key of a dead server expires 10 s after its last heartbeat
			continue
		} else if err != nil {
			return nil, inAsynq(err)
		}
		server, err := decode(data)
		if err != nil || slices.ContainsFunc(server.bytes[serverQueues], func(b []byte) bool {
			entry, _ := decode(b)
			return slices.Contains(queues, entry.text(mapKey))
		}) {
			found = append(found, fmt.Sprintf("%s (pid %d)", server.text(serverHost), server.numbers[serverPID]))
		}
	}
	return found, inAsynq(err)
}

// listing is the content of a queue.
type listing struct {
	ids                 []string // the tasks that have not ended; pending tasks in the order in which they would run
	archived, completed int64
	paused, hasTaken    bool
}

// list returns the ids of a queue's tasks. It reads each state with a single command, because with pages, a task
// that changes meanwhile could shift another task out of its page. It reads the states in the order in which tasks
// pass through them, so that it also sees a task that advances meanwhile.
func (s source) list(ctx context.Context, queue string) (l listing, err error) {
	pipe := s.rdb.Pipeline()
	groups, sets := pipe.SMembers(ctx, key(queue, "groups")), pipe.ZRange(ctx, key(queue, "aggregation_sets"), 0, -1)
	if err := s.exec(ctx, pipe); err != nil {
		return l, err
	}
	sorted := []string{key(queue, "scheduled"), key(queue, "retry")}
	for _, g := range groups.Val() {
		sorted = append(sorted, key(queue, "g:"+g))
	}
	var others []*redis.StringSliceCmd
	for _, k := range append(sorted, sets.Val()...) {
		others = append(others, pipe.ZRange(ctx, k, 0, -1))
	}
	pending := pipe.LRange(ctx, key(queue, "pending"), 0, -1)
	active, taken := pipe.LRange(ctx, key(queue, "active"), 0, -1), pipe.LRange(ctx, key(queue, "kelpie-taken"), 0, -1)
	archived, completed := pipe.ZCard(ctx, key(queue, "archived")), pipe.ZCard(ctx, key(queue, "completed"))
	paused := pipe.Exists(ctx, key(queue, "paused"))
	if err := s.exec(ctx, pipe); err != nil {
		return l, err
	}
	slices.Reverse(pending.Val())
	l = listing{archived: archived.Val(), completed: completed.Val(), paused: paused.Val() > 0, hasTaken: len(taken.Val()) > 0}
	seen := map[string]bool{}
	for _, part := range append(slices.Insert(others, 0, pending), active, taken) {
		for _, id := range part.Val() {
			if !seen[id] {
				seen[id], l.ids = true, append(l.ids, id)
			}
		}
	}
	return l, nil
}

// read returns the tasks with these ids, except those that have ended.
func (s source) read(ctx context.Context, queue string, ids []string) (tasks []*task, err error) {
	pipe, replies := s.rdb.Pipeline(), make([]*redis.SliceCmd, len(ids))
	for i, id := range ids {
		replies[i] = pipe.HMGet(ctx, key(queue, "t:"+id), "state", "msg", "kelpie")
	}
	if err := s.exec(ctx, pipe); err != nil {
		return nil, err
	}
	for i, reply := range replies {
		t := &task{id: ids[i]}
		t.state, _ = reply.Val()[0].(string)
		t.message, _ = reply.Val()[1].(string)
		if note, taken := reply.Val()[2].(string); taken {
			if t.taken, err = parseReceipt(note); err != nil {
				return nil, err
			}
			t.state = t.taken.state
		}
		if t.state != "archived" && t.state != "completed" {
			tasks = append(tasks, t)
		}
	}
	return tasks, nil
}

// own makes this mover the owner of a queue, and returns the ids of the tasks that earlier movers have left taken.
func (s source) own(ctx context.Context, queue string) ([]string, error) {
	pipe := s.rdb.Pipeline()
	pipe.SAdd(ctx, begunKey, queue)
	pipe.Set(ctx, key(queue, "kelpie-owner"), s.token, 0)
	taken := pipe.LRange(ctx, key(queue, "kelpie-taken"), 0, -1)
	err := s.exec(ctx, pipe)
	return taken.Val(), err
}

// owned is the beginning of each script that changes tasks. It refuses a mover that does not own the queue. KEYS[1]
// to KEYS[5] are the owner, the taken list, and asynq's pending, scheduled and retry keys. The keys from KEYS[6] on
// are the tasks. ARGV holds the mover's token, followed by a fixed number of values for each task.
//
// The first write of each script frees memory. A full Redis allows such a write, and then lets the script run to
// its end.
const owned = `
local owner, taken, places = KEYS[1], KEYS[2], {pending = KEYS[3], scheduled = KEYS[4], retry = KEYS[5]}
if redis.call('GET', owner) ~= ARGV[1] then return false end
`

// takeScript takes tasks out of asynq's lists. For each task it gets the id, the SHA-1 of the message that the
// mover has read, and the last fields of the receipt. It returns the receipts, with "" for a task that it has not
// taken because the task has changed since it was read.
var takeScript = redis.NewScript(owned + `
local receipts = {}
for i = 1, #KEYS - 5 do
  local task, id, digest, rest = KEYS[i + 5], unpack(ARGV, 3 * i - 1, 3 * i + 1)
  local state, message = unpack(redis.call('HMGET', task, 'state', 'msg'))
  local place, due = places[state], false
  if place and message and redis.sha1hex(message) == digest then
    if state == 'pending' then
      due = redis.call('LREM', place, -1, id) == 1 and 0
    else
      due = redis.call('ZSCORE', place, id)
      redis.call('ZREM', place, id)
    end
  end
  receipts[i] = due and string.format('%s %.0f %s', state, due, rest) or ''
  if due then
    redis.call('HSET', task, 'state', 'kelpie', 'kelpie', receipts[i])
    redis.call('RPUSH', taken, id)
  end
end
return receipts`)

// settleScript deletes taken tasks or gives them back. For each task it gets the id, and "delete" or "return". It
// handles the tasks in reverse, so that returned tasks keep their order at the front of the pending list.
var settleScript = redis.NewScript(owned + `
for i = #KEYS - 5, 1, -1 do
  local task, id, action = KEYS[i + 5], unpack(ARGV, 2 * i, 2 * i + 1)
  local receipt, unique = unpack(redis.call('HMGET', task, 'kelpie', 'unique_key'))
  redis.call('LREM', taken, -1, id)
  if receipt and action == 'delete' then
    if unique and unique ~= '' and redis.call('GET', unique) == id then redis.call('DEL', unique) end
    redis.call('DEL', task)
  elseif receipt then
    local state, due = string.match(receipt, '^(%S+) (%S+)')
    redis.call('HDEL', task, 'kelpie')
    redis.call('HSET', task, 'state', state)
    if state == 'pending' then redis.call('RPUSH', places.pending, id) else redis.call('ZADD', places[state], due, id) end
  end
end
return {}`)

// releaseScript gives up the ownership of a queue, and returns the number of its taken tasks. It refuses if another
// mover owns the queue.
var releaseScript = redis.NewScript(`
if (redis.call('GET', KEYS[1]) or ARGV[1]) ~= ARGV[1] then return false end
redis.call('DEL', KEYS[1])
return redis.call('LLEN', KEYS[2])`)

var errTakenOver = errors.New("another mover has started and continues the work")

func (s source) run(ctx context.Context, script *redis.Script, queue string, tasks []*task, args ...any) *redis.Cmd {
	var keys []string
	for _, what := range []string{"kelpie-owner", "kelpie-taken", "pending", "scheduled", "retry"} {
		keys = append(keys, key(queue, what))
	}
	for _, t := range tasks {
		keys = append(keys, key(queue, "t:"+t.id))
	}
	reply := script.Run(ctx, s.rdb, keys, slices.Insert(args, 0, any(s.token))...)
	if errors.Is(reply.Err(), redis.Nil) {
		reply.SetErr(errTakenOver)
	} else {
		reply.SetErr(inAsynq(reply.Err()))
	}
	return reply
}

// take takes the tasks out of asynq, and returns those that it has taken. It skips a task that has changed since it
// was read.
func (s source) take(ctx context.Context, queue string, tasks []*task, p pause) (taken []*task, err error) {
	var args []any
	for _, t := range tasks {
		args = append(args, t.id, fmt.Sprintf("%x", sha1.Sum([]byte(t.message))), fmt.Sprintf("%s %s %d", t.job.Kind, p.queue, p.since))
	}
	receipts, err := s.run(ctx, takeScript, queue, tasks, args...).StringSlice()
	for i, text := range receipts {
		if text == "" {
			continue
		}
		if tasks[i].taken, err = parseReceipt(text); err != nil {
			return nil, err
		}
		taken = append(taken, tasks[i])
	}
	return taken, err
}

// settle deletes some taken tasks, and returns others to asynq.
func (s source) settle(ctx context.Context, queue string, deleted, returned []*task) error {
	var args []any
	for _, t := range deleted {
		args = append(args, t.id, "delete")
	}
	for _, t := range returned {
		args = append(args, t.id, "return")
	}
	return s.run(ctx, settleScript, queue, slices.Concat(deleted, returned), args...).Err()
}

// release gives up a queue, and returns how many of its tasks are still taken.
func (s source) release(ctx context.Context, queue string) (int64, error) {
	return s.run(ctx, releaseScript, queue, nil).Int64()
}

// finish removes a queue from the set of begun queues. Call it only when no task is taken and the mover's pause has
// ended.
func (s source) finish(ctx context.Context, queue string) error {
	return inAsynq(s.rdb.SRem(ctx, begunKey, queue).Err())
}
