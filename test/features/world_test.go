package features

import (
	"context"
	"database/sql"
	"encoding/json"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	_ "modernc.org/sqlite"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/features/flows"
	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/ops/admin"
	"github.com/kelpiehq/kelpie/internal/ops/view"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/logstore"
	"github.com/kelpiehq/kelpie/internal/store/nodestore"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
	"github.com/kelpiehq/kelpie/queue/outbox"
)

var (
	ctx    = context.Background()
	queues = []string{"a", "b"}
	table  = outbox.Table{Dialect: outbox.SQLite}
	work   = queue.Define[int]("work") // the payload is the number of the model's job
)

const epoch = 1

// world is one run of the model. For example:
//
//	w := newWorld(t, seed)
//	for moves, left := w.moves(), 150; left > 0; left-- {
//		w.pass(oneOf(w, 0, time.Millisecond, 2*time.Second))
//		oneOf(w, moves...)() // such as w.enqueue or w.startFlow
//	}
//	w.mendAll()
type world struct {
	t       *testing.T
	random  *rand.Rand
	redis   *redis.Client
	db      *sql.DB
	now     atomic.Int64      // ms
	hashes  map[string]string // of the scripts that read the model's clock, by those of the real ones
	changed sync.Map          // the queues in which a script has run since their log was read
	full    bool

	client    *queue.Client  // of producers, workers and checks
	operator  admin.Operator // its calls and those of runner can be interrupted
	runner    *flows.Runner
	watchedAt time.Time // when the runner's watch has last checked the flows
	relay     *outbox.Relay
	session   *jobrun.Session
	sessions  int
	claims    []*jobrun.Claim

	interrupt bool // workers run between the calls of operator and runner
	callsLeft int  // until these two fail, if it is positive
	cut       bool

	ledger
	finding string // the broken rule
}

func newWorld(t *testing.T, seed int) *world {
	server := redistest.Dedicated(t, redistest.WithArgs("maxmemory-policy", "noeviction"))
	w := &world{t: t, random: rand.New(rand.NewPCG(uint64(seed), 42)), redis: server.Client(t), hashes: map[string]string{}, ledger: newLedger()}
	for _, s := range store.AllScripts() {
		text := strings.Replace(s.Text(), "call('TIME')", "call('HMGET', 'clock', 's', 'us')", 1)
		w.hashes[s.Lua().Hash()] = testkit.Must(w.redis.ScriptLoad(ctx, text).Result())
	}
	connect := func(interruptible bool) *queue.Client {
		rdb := server.Client(t)
		rdb.AddHook(hook{w, interruptible})
		c := testkit.Must(queue.New(rdb, queue.Options{}))
		t.Cleanup(func() { _ = c.Close() })
		return c
	}
	w.client, w.operator = connect(false), admin.Operator{Client: connect(true), Name: "model", Recorded: func([]store.AuditEntry, error) {}}
	w.runner = flows.NewRunner(w.operator.Client, nil)
	w.db = testkit.Must(sql.Open("sqlite", ":memory:"))
	w.db.SetMaxOpenConns(1) // each connection would have a database of its own
	t.Cleanup(func() { _ = w.db.Close() })
	testkit.Must(w.db.Exec(testkit.Must(table.Schema())))
	w.now.Store(time.Date(2025, 1, 1, 0, 0, 0, 0, time.UTC).UnixMilli())
	w.pass(0)
	w.ok(store.Of(w.client).Register(ctx, queues...))
	for _, q := range queues {
		w.ok(logstore.Of(w.client).KeepLog(ctx, q, true))
	}
	w.restartRelay()
	w.newSession()
	return w
}

func (w *world) time() time.Time { return time.UnixMilli(w.now.Load()) }

// withRoom lifts the limit of a full Redis for the model's own writes.
func (w *world) withRoom(write func()) {
	defer w.fill(w.full)
	w.fill(false)
	write()
}

func (w *world) fill(full bool) {
	if full != w.full {
		w.full = full
		w.ok(w.redis.ConfigSet(ctx, "maxmemory", store.Flag(full)).Err())
	}
}

// pass moves the clock.
func (w *world) pass(d time.Duration) {
	now := w.now.Add(d.Milliseconds())
	w.withRoom(func() { w.ok(w.redis.HSet(ctx, "clock", "s", now/1000, "us", now%1000*1000).Err()) })
	for _, c := range []*queue.Client{w.client, w.operator.Client} { // else Redis refuses their calls as too old
		store.Of(c).ClockOf(jobdata.SharedName).Saw(now)
		for _, q := range queues {
			store.Of(c).ClockOf(q).Saw(now)
		}
	}
}

func (w *world) restartRelay() {
	w.relay = testkit.Must(outbox.NewRelay(w.db, table, w.client, outbox.RelayOptions{Logger: slog.New(slog.DiscardHandler)}))
}

func (w *world) newSession() {
	w.sessions++
	w.session, w.claims = testkit.Must(jobrun.NewSession(store.Of(w.client), fmt.Sprint("node-", w.sessions))), nil
	w.beat()
}

// beat makes the session a live node that serves all queues, relays the outbox and is the sweeper.
func (w *world) beat() {
	info := nodestore.NodeInfo{
		Name: "node", Queues: map[string]int{"a": 1, "b": 1}, Kinds: []string{work.Name()}, Workers: 100, Active: len(w.claims),
		MinorFormat: store.MinorFormat, Since: time.Date(2025, 1, 1, 0, 0, 0, 0, time.UTC), Outboxes: []nodestore.OutboxInfo{w.relay.Info()},
	}
	testkit.Must(store.Of(w.client).Heartbeat(ctx, store.Heartbeat{Session: w.session.ID(), Info: testkit.Must(json.Marshal(info))}))
	w.withRoom(func() {
		w.ok(w.redis.Set(ctx, store.Of(w.client).SweeperKey(), strings.Repeat("x", store.LockTokenLength)+w.session.ID(), view.LockTTL).Err())
	})
}

// disturbed lets workers run between the calls of act, and sometimes ends it at one of them.
func (w *world) disturbed(act func()) {
	if !w.calm {
		w.interrupt, w.callsLeft = true, oneOf(w, 0, 0, 0, 0, 1+w.random.IntN(8))
	}
	if act(); w.t.Failed() {
		w.t.FailNow()
	}
	w.interrupt, w.callsLeft, w.cut = false, 0, false
	w.follow()
}

// hook gives a client the model's clock.
type hook struct {
	*world
	interruptible bool
}

func (hook) DialHook(next redis.DialHook) redis.DialHook { return next }

func (h hook) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error {
		return h.process([]redis.Cmder{cmd}, func() error { return next(ctx, cmd) })
	}
}

func (h hook) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return func(ctx context.Context, cmds []redis.Cmder) error {
		return h.process(cmds, func() error { return next(ctx, cmds) })
	}
}

// refusal is an error of Redis. After one of the network, a client would send the call again.
type refusal struct{}

func (refusal) Error() string { return "ERR the model has ended this call" }
func (refusal) RedisError()   {}

func (w *world) fetchAll() {
	w.pass(oneOf(w, 0, time.Second)) // a fetch checks its blocked groups once a second
	for _, q := range queues {
		w.fetch(q)
	}
}

func (h hook) process(cmds []redis.Cmder, send func() error) error {
	if h.interruptible && h.interrupt {
		if h.callsLeft--; h.callsLeft == 0 || h.cut || h.t.Failed() {
			h.cut = true
			for _, cmd := range cmds {
				cmd.SetErr(refusal{})
			}
			return refusal{}
		}
		if h.chance(40) {
			apart(h.fetchAll)
		}
	}
	if args := cmds[0].Args(); len(args) > 1 && args[1] == store.ArriveScript.Lua().Hash() {
		apart(h.follow) // the ledger must see a job leave before it arrives
	}
	for _, cmd := range cmds {
		if args := cmd.Args(); cmd.Name() == "evalsha" && h.hashes[args[1].(string)] != "" {
			args[1] = h.hashes[args[1].(string)]
		}
	}
	err := send()
	for _, cmd := range cmds {
		if clock, ok := cmd.(*redis.TimeCmd); ok {
			clock.SetVal(h.time())
		} else if args := cmd.Args(); strings.HasPrefix(cmd.Name(), "eval") && len(args) > 3 {
			_, tag, _ := strings.Cut(fmt.Sprint(args[3]), "{")
			q, _, _ := strings.Cut(tag, "}")
			h.changed.Store(q, true)
		}
	}
	return err
}

// apart calls do on a goroutine of its own. A finding ends that one, and an action waits for the caller's.
func apart(do func()) {
	var done sync.WaitGroup
	done.Go(do)
	done.Wait()
}

func oneOf[T any](w *world, from ...T) T { return from[w.random.IntN(len(from))] }

func (w *world) chance(percent int) bool { return w.random.IntN(100) < percent }

func (w *world) ok(err error) {
	if err != nil {
		w.t.Helper()
		w.t.Fatalf("error: %v", err)
	}
}

// obey ends the run if a rule is broken.
func (w *world) obey(holds bool, format string, args ...any) {
	if !holds {
		w.t.Helper()
		w.finding = fmt.Sprintf(format, args...)
		w.t.Fatal(w.finding)
	}
}

func (w *world) log(format string, args ...any) {
	if *oneSeed > 0 {
		w.t.Logf(w.time().UTC().Format("02 15:04:05.000 ")+format, args...)
	}
}
