package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/hibiken/asynq"
	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

// killEnv makes the test binary a mover that gets SIGKILL. Its value is a command and its number.
const killEnv = "TEST_MOVER_KILL"

func TestMain(m *testing.M) {
	if at := os.Getenv(killEnv); at != "" {
		h := &hook{do: func() { _ = syscall.Kill(os.Getpid(), syscall.SIGKILL); select {} }}
		if _, err := fmt.Sscan(at, &h.command, &h.nth); err != nil {
			panic(err)
		}
		os.Exit(runProcess(h))
	}
	for _, name := range []string{"KELPIE_REDIS", "KELPIE_PREFIX", "ASYNQ_REDIS"} {
		_ = os.Unsetenv(name)
	}
	redistest.Main(m)
}

// hook calls do before the mover sends its nth command of a name: take, enqueue, settle or any.
type hook struct {
	command string
	nth     int
	do      func()
	mu      sync.Mutex
}

func before(command string, nth int, do func()) *hook {
	return &hook{command: command, nth: nth, do: do}
}

func nameOf(cmd redis.Cmder) string {
	if cmd.Name() != "evalsha" {
		return cmd.Name()
	}
	switch args := cmd.Args(); {
	case args[1] == takeScript.Hash():
		return "take"
	case args[1] == settleScript.Hash():
		return "settle"
	case args[1] == store.EnqueueScript.Lua().Hash():
		return "enqueue"
	}
	return ""
}

func (h *hook) see(cmd redis.Cmder) {
	if h.command != "any" && h.command != nameOf(cmd) {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.nth--; h.nth == 0 {
		h.do()
	}
}

func (*hook) DialHook(next redis.DialHook) redis.DialHook { return next }

func (h *hook) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error { h.see(cmd); return next(ctx, cmd) }
}

func (h *hook) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return func(ctx context.Context, cmds []redis.Cmder) error { h.see(cmds[0]); return next(ctx, cmds) }
}

// world is a real asynq and a Kelpie. For example:
//
//	w := newWorld(t)
//	w.add("a")              // a task in asynq
//	w.mustKill("settle", 1) // run the mover, and kill it at its first "settle"
//	w.mover(0, nil, "--yes")
//	w.wantEnqueued("default", 1)
//	w.wantInAsynq(0)
type world struct {
	*testing.T
	from, to  string
	rdb       redis.UniversalClient // of asynq
	producer  *asynq.Client
	inspector *asynq.Inspector
	kelpie    *queue.Client
}

// newWorld has one Redis for both.
func newWorld(t *testing.T) *world {
	t.Helper()
	s := redistest.Dedicated(t)
	return worldOf(t, s.Client(t), s.URL(), s.URL())
}

func worldOf(t *testing.T, rdb redis.UniversalClient, from, to string) *world {
	t.Helper()
	w := &world{T: t, from: from, to: to, rdb: rdb}
	w.producer, w.inspector = asynq.NewClientFromRedisClient(rdb), asynq.NewInspectorFromRedisClient(rdb)
	target, err := queue.Open(to)
	w.ok(err)
	w.kelpie, err = queue.New(target, queue.Options{})
	w.ok(err)
	t.Cleanup(func() { _ = errors.Join(w.kelpie.Close(), target.Close()) })
	return w
}

func (w *world) ok(err error) {
	w.Helper()
	if err != nil {
		w.Fatal(err)
	}
}

// add enqueues a task in asynq. Its payload is its id.
func (w *world) add(id string, options ...asynq.Option) {
	w.Helper()
	w.addTask(id, asynq.NewTask("email:welcome", []byte(id)), options...)
}

func (w *world) addTask(id string, task *asynq.Task, options ...asynq.Option) {
	w.Helper()
	_, err := w.producer.Enqueue(task, append(options, asynq.TaskID(id))...)
	w.ok(err)
}

// addMany adds n pending tasks, and returns their ids.
func (w *world) addMany(n int) (ids []string) {
	for i := range n {
		ids = append(ids, fmt.Sprint("t", i))
		w.add(ids[i])
	}
	return ids
}

// serve starts an asynq server. A task that fails is due again in an hour.
func (w *world) serve(handler asynq.HandlerFunc, queues ...string) (stop func()) {
	config := asynq.Config{
		Queues: map[string]int{}, LogLevel: asynq.FatalLevel, TaskCheckInterval: 10 * time.Millisecond,
		RetryDelayFunc: func(int, error, *asynq.Task) time.Duration { return time.Hour },
	}
	for _, q := range queues {
		config.Queues[q] = 1
	}
	server := asynq.NewServerFromRedisClient(w.rdb, config)
	w.ok(server.Start(handler))
	w.Cleanup(server.Shutdown)
	redistest.Eventually(w, "the server has announced itself", func() bool {
		servers, _ := w.inspector.Servers()
		return len(servers) > 0
	})
	return server.Shutdown
}

func (w *world) args(more ...string) []string {
	return append([]string{"--asynq", w.from, "--redis", w.to}, more...)
}

// mover runs the command with --json, and checks its exit code. It may be called from a hook.
func (w *world) mover(code int, h *hook, flags ...string) (r report) {
	w.Helper()
	var hooks []redis.Hook
	if h != nil {
		hooks = append(hooks, h)
	}
	var stdout, stderr bytes.Buffer
	got := run(w.Context(), w.args(append(flags, "--json")...), &stdout, &stderr, hooks...)
	if err := json.Unmarshal(stdout.Bytes(), &r); err != nil || got != code {
		w.Errorf("%v: exit code %d, want %d; %v\n%.2000s\n%s", flags, got, code, err, &stdout, &stderr)
	}
	if h != nil && h.nth > 0 {
		w.Errorf("the mover has sent too few commands %s", h.command)
	}
	return r
}

// kill runs the mover as a process that gets SIGKILL before a command. It returns false if the
// mover has finished before that.
func (w *world) kill(command string, nth int) bool {
	w.Helper()
	cmd := exec.CommandContext(w.Context(), os.Args[0], w.args("--yes")...)
	cmd.Env = append(os.Environ(), fmt.Sprintf("%s=%s %d", killEnv, command, nth))
	out, err := cmd.CombinedOutput()
	if err != nil && (cmd.ProcessState == nil || cmd.ProcessState.Sys().(syscall.WaitStatus).Signal() != syscall.SIGKILL) {
		w.Fatalf("%v\n%.2000s", err, out)
	}
	return err != nil
}

func (w *world) mustKill(command string, nth int) {
	w.Helper()
	if !w.kill(command, nth) {
		w.Fatalf("the mover has finished before %s %d", command, nth)
	}
}

func (w *world) queue(name string) queue.QueueInfo {
	w.Helper()
	info, err := store.Of(w.kelpie).DescribeOne(w.Context(), name)
	w.ok(err)
	return info
}

func (w *world) job(name, id string) queue.Record {
	w.Helper()
	job, err := w.kelpie.Job(w.Context(), name, id)
	w.ok(err)
	return job
}

// wantEnqueued checks how many jobs a queue has ever got, and that it is not paused.
func (w *world) wantEnqueued(name string, n int) {
	w.Helper()
	if info := w.queue(name); info.Totals.Enqueued != int64(n) || info.Paused {
		w.Errorf("queue %s got %d jobs, want %d; paused: %v", name, info.Totals.Enqueued, n, info.Paused)
	}
}

func (w *world) keys(pattern string) []string {
	w.Helper()
	keys, err := w.rdb.Keys(w.Context(), pattern).Result()
	w.ok(err)
	return keys
}

// wantInAsynq checks the number of tasks, and that the mover has removed its own keys.
func (w *world) wantInAsynq(n int) {
	w.Helper()
	if tasks, own := w.keys("asynq:*:t:*"), w.keys("asynq:*kelpie*"); len(tasks) != n || len(own) > 0 {
		w.Errorf("asynq has %d tasks, want %d; keys of the mover: %q", len(tasks), n, own)
	}
}

// wantLeft checks all tasks that a report lists, each by a part of its reason.
func (w *world) wantLeft(r report, reasons map[string]string) {
	w.Helper()
	if len(r.Left) != len(reasons) {
		w.Errorf("%d tasks are left, want %d: %.2000s", len(r.Left), len(reasons), fmt.Sprint(r.Left))
	}
	for _, t := range r.Left {
		if want, ok := reasons[t.ID]; !ok || !strings.Contains(t.Reason, want) {
			w.Errorf("%s is left since %q, want %q", t.ID, t.Reason, want)
		}
	}
}

func (w *world) wantText(text string, parts ...string) {
	w.Helper()
	for _, part := range parts {
		if !strings.Contains(strings.Join(strings.Fields(text), " "), part) {
			w.Errorf("%q is missing in:\n%s", part, text)
		}
	}
}

func TestUsage(t *testing.T) {
	t.Parallel()
	s := redistest.Dedicated(t, redistest.WithArgs("requirepass", "secret"))
	w := worldOf(t, s.Client(t), s.URL(), s.URL())
	w.add("a")
	wrong := "redis://:other-secret@" + s.Addr()
	for name, tt := range map[string]struct {
		args []string
		code int
		want string
	}{
		"help":                {[]string{"--help"}, 0, "Exit codes:"},
		"no address":          {nil, exitUsage, "give --redis URL"},
		"an unknown flag":     {w.args("--force"), exitUsage, "not defined: --force"},
		"a URL as argument":   {[]string{w.to}, exitUsage, "must be flags"},
		"asynq's address":     {w.args("--asynq", s.Addr()), exitUsage, "the scheme is missing"},
		"another database":    {w.args("--asynq", strings.TrimSuffix(w.from, "0")+"1"), exitUsage, "no queues of asynq"},
		"an unknown queue":    {w.args("--queue", "mail"), exitUsage, `only the queues ["default"]`},
		"half a new name":     {w.args("--rename-type", "a"), exitUsage, "must be OLD=NEW"},
		"an invalid new name": {w.args("--rename-queue", "a=b:c"), exitUsage, `queue "b:c"`},
		"an invalid prefix":   {w.args("--prefix", "a b"), exitUsage, `prefix "a b"`},
		"an invalid decision": {w.args("--in-doubt", "yes"), exitUsage, "must be move or drop"},
		"asynq's password":    {w.args("--asynq", wrong), exitFailed, "Redis of asynq"},
		"Kelpie's password":   {w.args("--redis", wrong), exitFailed, "Redis of Kelpie"},
		"a count":             {w.args(), 0, "default default 1 0 0 1 0 TYPE KIND email:welcome email.welcome"},
	} {
		var out bytes.Buffer
		if code := run(t.Context(), tt.args, &out, &out); code != tt.code || strings.Contains(out.String(), "secret") {
			t.Errorf("%s: exit code %d, want %d and no password:\n%s", name, code, tt.code, &out)
		}
		w.wantText(out.String(), tt.want)
	}
}

func TestTheEnvironmentNamesRedisAndPrefix(t *testing.T) {
	w := newWorld(t)
	w.add("a b")
	w.add("with deadline", asynq.Deadline(time.Now().Add(time.Hour)))
	t.Setenv("KELPIE_REDIS", w.to)
	t.Setenv("KELPIE_PREFIX", "shop")
	var out bytes.Buffer
	if code := run(t.Context(), []string{"--yes"}, &out, &out); code != exitLeft || len(w.keys("shop:{default}:jobs")) != 1 {
		t.Errorf("exit code %d, keys %q", code, w.keys("*"))
	}
	w.wantText(out.String(), `default "with deadline" email:welcome pending it has a deadline`,
		"no node of Kelpie serves the queue default", "1 moved, 1 left.")
}
