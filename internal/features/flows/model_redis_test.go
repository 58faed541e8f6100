package flows

import (
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/store"
)

// This file is the model's Redis: a real server behind a hook that sets its clock, decides the order
// of all calls and makes some of them fail.

var background = context.Background()

// bench runs one world at a time.
type bench struct {
	hooked, plain *redis.Client
	scripts       map[string]*store.Script // by SHA-1
	changed       map[string]*redis.Script // by name
	bug           bug
	withGroups    bool // most steps of its worlds have a strict group
	withReruns    bool // its users run outdated steps again
	withUndo      bool // many steps have "when: failed", and jobs fail often
	*world
}

func newBench(t *testing.T) *bench {
	server := redistest.Dedicated(t)
	b := &bench{hooked: server.Client(t), plain: server.Client(t), scripts: map[string]*store.Script{}, changed: map[string]*redis.Script{}}
	b.hooked.AddHook(b)
	b.plant(t, bug{})
	return b
}

// plant gives the scripts a bug, or none. They take their time, and the bytes of one step, from two
// further arguments.
func (b *bench) plant(t *testing.T, planted bug) {
	b.bug = planted
	for _, s := range store.AllScripts() {
		text := s.Text()
		for _, e := range slices.Concat(planted.edits, []edit{{s.Name, "local now = call('TIME')",
			"local step_bytes = table.remove(ARGV)\nlocal now = table.remove(ARGV)\nnow = {math.floor(now / 1000), now % 1000 * 1000}"}}) {
			if e.script != s.Name {
				continue
			}
			if !strings.Contains(text, e.from) {
				t.Fatalf("%s.lua does not have %q any more", s.Name, e.from)
			}
			text = strings.Replace(text, e.from, e.to, 1)
		}
		if s != store.ExchangeScript {
			text = strings.Replace(text, "local most = 1048576", "local most = tonumber(step_bytes)", 1)
		}
		b.scripts[s.Lua().Hash()], b.changed[s.Name] = s, redis.NewScript(text)
	}
}

// task is a sweeper, client or handler at work. It stops before each call to Redis.
type task struct {
	name    string
	began   int64
	step    func() (struct{}, bool) // makes one call; false when the task has ended
	stop    func()
	yield   func(struct{}) bool
	faulted bool // a call has failed
	crashed bool // all further calls fail
}

type taskKey struct{}

// spawn runs work up to its first call.
func (w *world) spawn(name string, work func(context.Context, *task)) *task {
	t := &task{name: name, began: w.now}
	t.step, t.stop = iter.Pull(func(yield func(struct{}) bool) {
		t.yield = yield
		work(context.WithValue(background, taskKey{}, t), t)
	})
	w.spawned = append(w.spawned, t)
	t.step()
	return t
}

func (t *task) finish() {
	for more := true; more; {
		_, more = t.step()
	}
}

var errNetwork = io.ErrUnexpectedEOF

func (b *bench) DialHook(next redis.DialHook) redis.DialHook { return next }

func (b *bench) ProcessHook(redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error { return b.process(ctx, []redis.Cmder{cmd}) }
}

func (b *bench) ProcessPipelineHook(redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return b.process
}

// process lets the call of a task wait for its turn, and decides its fate. Other calls just run.
func (b *bench) process(ctx context.Context, cmds []redis.Cmder) error {
	if b.onCall != nil {
		b.onCall(cmds)
	}
	t, _ := ctx.Value(taskKey{}).(*task)
	key, _ := cmds[0].Args()[min(1, len(cmds[0].Args())-1)].(string)
	if t == nil || strings.Contains(key, "{"+jobdata.SharedName+"}") {
		return b.execute(t, cmds)
	}
	t.crashed = t.crashed || !t.yield(struct{}{})
	switch fate := b.random.IntN(100); {
	case t.crashed:
	case b.calm || fate >= 5*b.faults:
		return b.execute(t, cmds)
	case fate%5 == 0:
		b.meet("crash", t.name)
		t.crashed = true
	case fate%5 == 1:
		b.meet("lost reply", t.name)
		_ = b.execute(t, cmds)
	case fate%5 == 2 && cmds[0].Name() == "evalsha":
		b.meet("copied call", t.name)
		b.delay(t, cmds[0])
		return b.execute(t, cmds)
	case cmds[0].Name() == "evalsha":
		b.meet("late call", t.name)
		b.delay(t, cmds[0])
	}
	t.faulted = true
	for _, cmd := range cmds {
		cmd.SetErr(errNetwork)
	}
	return errNetwork
}

func (b *bench) delay(t *task, cmd redis.Cmder) {
	args := slices.Clone(cmd.Args())
	b.later = append(b.later, func() { _, _ = b.runScript(&task{name: "late", began: t.began}, args) })
}

func (b *bench) execute(t *task, cmds []redis.Cmder) error {
	if cmd, ok := cmds[0].(*redis.Cmd); ok && cmd.Name() == "evalsha" {
		reply, err := b.runScript(t, cmd.Args())
		cmd.SetVal(reply)
		return err
	}
	pipe := b.plain.Pipeline()
	for _, cmd := range cmds {
		if clock, ok := cmd.(*redis.TimeCmd); ok {
			clock.SetVal(time.UnixMilli(b.now))
		} else {
			_ = pipe.Process(background, cmd)
		}
	}
	_, err := pipe.Exec(background)
	if t != nil && b.bug.read != nil {
		b.bug.read(t.name, cmds)
	}
	return err
}

func (b *bench) runScript(t *task, command []any) (any, error) {
	script, n := b.scripts[command[1].(string)], command[2].(int)
	keys, args := make([]string, n), command[3+n:]
	for i := range keys {
		keys[i] = fmt.Sprint(command[3+i])
	}
	value, err := b.changed[script.Name].Run(background, b.plain, keys, slices.Concat(args, []any{b.now, b.stepBytes})...).Result()
	if err != nil {
		b.fail("script %s: %v", script.Name, err)
		return nil, err
	}
	reply, _ := store.ParseReply(script.Name, value)
	if b.trace != nil && t != nil {
		b.log("%s %s %.600s -> %.300s", t.name, script.Name, fmt.Sprint(printable(args)), fmt.Sprint(value))
	}
	b.observe(t, script, args, reply)
	return value, nil
}

func printable(args []any) []any {
	out := slices.Clone(args)
	for i, arg := range args {
		if bytes, ok := arg.([]byte); ok {
			out[i] = string(bytes)
		}
	}
	return out
}

var (
	dumpScript = redis.NewScript(`local all = {}
for _, key in ipairs(redis.call('KEYS', ARGV[1])) do
  all[#all + 1] = key
  all[#all + 1] = redis.call('DUMP', key)
end
return all`)
	restoreScript = redis.NewScript(`for _, key in ipairs(redis.call('KEYS', ARGV[1])) do redis.call('DEL', key) end
for i = 2, #ARGV, 2 do redis.call('RESTORE', ARGV[i], 0, ARGV[i + 1]) end
return 1`)
)

// replicate keeps the keys of the shard that may fail.
func (w *world) replicate() {
	keys := must(dumpScript.Run(background, w.redis, nil, w.store.Keys.Of(w.victim, "*")).Slice())
	w.replicas = append(w.replicas[max(len(w.replicas)-5, 0):], keys)
}

// failOver sets these keys back.
func (w *world) failOver() {
	if len(w.replicas) == 0 {
		return
	}
	w.replicas = w.replicas[:1+w.random.IntN(len(w.replicas))]
	must(restoreScript.Run(background, w.redis, nil, append([]any{w.store.Keys.Of(w.victim, "*")}, w.replicas[len(w.replicas)-1]...)...).Result())
	w.meet("failover of "+w.victim, "")
	w.failures = w.failures || w.cancelled // the jobs of a lost cancel have failed
	if w.lostWrites = true; w.chance(50) { // the workers are quicker than the sweepers
		for _, name := range modelQueues {
			w.claim(name)
		}
		w.finishTasks()
	}
}

func must[T any](value T, err error) T {
	if err != nil && !errors.Is(err, redis.Nil) {
		panic(err)
	}
	return value
}
