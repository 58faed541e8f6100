package sweeper

import (
	"bytes"
	"context"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/alicebob/miniredis/v2"
	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/maintnotifications"
	"github.com/rs/zerolog"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/lock"
	"github.com/kelpiehq/kelpie/queue"
)

// world is a Redis with some nodes. For example, inside inBubble:
//
//	n := w.node("n1-a").start()
//	w.enqueue("q", 3, queue.JobOptions{})
//	w.claim("n3-c", "q", 3) // by a session that sends no heartbeat
//	w.pass(30 * time.Second)
//	got := n.Stats().Reclaimed // 3
type world struct {
	t      *testing.T
	ctx    context.Context
	prefix string
	dial   func() redis.UniversalClient // closed with the test
	rdb    redis.UniversalClient
	client *queue.Client // of somebody who enqueues and looks
	redis  *miniredis.Miniredis
}

// inBubble runs a test in virtual time (testing/synctest), where every duration
// is exact.
func inBubble(t *testing.T, test func(t *testing.T, w *world)) {
	t.Helper()
	t.Parallel()
	testkit.Bubble(t, func(t *testing.T) {
		m := miniredis.NewMiniRedis()
		m.ClockTTL(true)
		t.Cleanup(m.Close)
		w := newWorld(t, "kelpie", func() redis.UniversalClient {
			rdb := redis.NewClient(&redis.Options{
				Dialer:                   func(context.Context, string, string) (net.Conn, error) { return wired(m.Dial()) },
				MaxRetries:               -1,
				PipelinePoolSize:         -1,
				ContextTimeoutEnabled:    true,
				Protocol:                 2,
				DisableIdentity:          true,
				MaintNotificationsConfig: &maintnotifications.Config{Mode: maintnotifications.ModeDisabled},
			})
			t.Cleanup(func() { _ = rdb.Close() })
			return rdb
		})
		w.redis = m
		test(t, w)
	})
}

// onRedis makes a world on the real server that the tests share. Its time is real.
func onRedis(t *testing.T) *world {
	t.Helper()
	testkit.Timed(t)
	return newWorld(t, redistest.Prefix(t), func() redis.UniversalClient {
		if !redistest.OnCluster() {
			return redistest.Client(t)
		}
		rdb, err := queue.Open(redistest.URL(t))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = rdb.Close() })
		return rdb
	})
}

func newWorld(t *testing.T, prefix string, dial func() redis.UniversalClient) *world {
	t.Helper()
	w := &world{t: t, ctx: context.Background(), prefix: prefix, dial: dial}
	w.client, w.rdb = w.space(nil)
	return w
}

// space returns a client with its own connection, through l if it is not nil.
func (w *world) space(l *line) (*queue.Client, redis.UniversalClient) {
	w.t.Helper()
	rdb := w.dial()
	if l != nil {
		rdb.AddHook(l)
	}
	c, err := queue.New(rdb, queue.Options{Prefix: w.prefix})
	w.must(err)
	w.t.Cleanup(func() { _ = c.Close() })
	return c, rdb
}

func (w *world) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

// pass advances virtual time, and waits until every goroutine is idle.
func (w *world) pass(d time.Duration) {
	<-time.After(d)
	synctest.Wait()
}

// eventually waits for something to become true in real time.
func (w *world) eventually(what string, ok func() bool) {
	w.t.Helper()
	redistest.Eventually(w.t, what, ok)
}

// enqueue adds n jobs and returns their ids.
func (w *world) enqueue(q string, n int, o queue.JobOptions) []string {
	w.t.Helper()
	w.must(store.Of(w.client).Register(w.ctx, q))
	o.Queue = q
	requests := make([]queue.Request, n)
	for i := range requests {
		requests[i] = queue.Request{Kind: "k", Payload: []byte("{}"), JobOptions: o}
	}
	ids := make([]string, n)
	for i, r := range w.client.EnqueueMany(w.ctx, requests) {
		w.must(r.Err)
		ids[i] = r.ID
	}
	return ids
}

func (w *world) info(q string) queue.QueueInfo {
	w.t.Helper()
	info, err := w.client.Queue(w.ctx, q)
	w.must(err)
	return info
}

func (w *world) state(q, id string) queue.State {
	w.t.Helper()
	r, err := w.client.Job(w.ctx, q, id)
	w.must(err)
	return r.State
}

func (w *world) key(q, what string) string { return w.prefix + ":{" + q + "}:" + what }

// claim lets a session take jobs of a queue until it has n.
func (w *world) claim(session, q string, n int) []*jobrun.Claim {
	w.t.Helper()
	s, err := jobrun.NewSession(store.Of(w.client), session)
	w.must(err)
	var claims []*jobrun.Claim
	for len(claims) < n {
		x, err := s.Fetch(w.ctx, q, jobrun.Fetch{Want: n - len(claims)})
		w.must(err)
		if len(x.Claims) == 0 {
			w.t.Fatalf("%s got %d of %d jobs", session, len(claims), n)
		}
		claims = append(claims, x.Claims...)
	}
	return claims
}

// register makes a session that sends one heartbeat.
func (w *world) register(session string) {
	w.t.Helper()
	_, err := store.Of(w.client).Heartbeat(w.ctx, store.Heartbeat{Session: session})
	w.must(err)
}

// node is a process as far as this package is concerned: heartbeats and a
// Sweeper.
type node struct {
	*Sweeper
	w       *world
	line    *line // of the moves
	heart   *line
	log     *logbook
	witness witness
	holder  atomic.Pointer[string]
	wires   []redis.UniversalClient
	cancel  context.CancelFunc
	done    sync.WaitGroup
}

func (w *world) node(session string) *node {
	w.t.Helper()
	n := &node{w: w, line: &line{}, heart: &line{}, log: &logbook{}}
	testkit.ShowLog(w.t, session, n.log.String)
	space, rdb := w.space(n.line)
	blocking, wire := w.space(n.line)
	n.wires = []redis.UniversalClient{rdb, wire}
	l, err := lock.New(rdb, lock.Options{Key: store.Of(space).SweeperKey(), Session: session,
		Alive: func() bool { return n.Alive() }, Held: func() bool { return n.held() != "" }})
	w.must(err)
	n.Sweeper, err = New(Options{Space: space, Poke: blocking, Lock: l, Session: session, Watch: NewWatch(),
		Witness: &n.witness, Held: n.held, Log: zerolog.New(n.log)})
	w.must(err)
	return n
}

func (n *node) held() string {
	if h := n.holder.Load(); h != nil {
		return *h
	}
	return ""
}

// start runs heart and Sweeper until the test ends, or stop.
func (n *node) start() *node {
	ctx, cancel := context.WithCancel(n.w.ctx)
	n.cancel = cancel
	beats, _ := n.w.space(n.heart)
	n.done.Go(func() { n.beat(ctx, beats) })
	n.done.Go(func() {
		if err := n.Run(ctx); err != nil {
			n.w.t.Errorf("Run: %v", err)
		}
	})
	n.w.t.Cleanup(n.stop)
	return n
}

func (n *node) stop() {
	n.cancel()
	n.done.Wait()
}

// kill stops the node like kill -9: nothing reaches Redis any more.
func (n *node) kill() {
	n.line.breakBy(func(string) error { return net.ErrClosed })
	n.heart.breakBy(func(string) error { return net.ErrClosed })
	n.hangUp()
	n.stop()
}

// hangUp closes the connections, as the kernel does for a dead process.
func (n *node) hangUp() {
	for _, rdb := range n.wires {
		_ = rdb.Close()
	}
}

func (n *node) beat(ctx context.Context, beats *queue.Client) {
	for ctx.Err() == nil {
		sent := time.Now()
		b, err := store.Of(beats).Heartbeat(ctx, store.Heartbeat{Session: n.o.Session, All: true})
		if err == nil {
			n.holder.Store(&b.Holder)
			if b.Lock == "" {
				n.o.Lock.Nudge() // as a real node: the lock may expire before its holder is marked dead
			}
			n.o.Watch.See(sent, time.Now(), b.All)
		}
		every := 500 * ms
		if n.o.Watch.Suspicious(sent) {
			every = 100 * ms
		}
		pause(ctx, time.Until(sent.Add(every)), nil)
	}
}

// sweeping waits until the node is the sweeper, in real time.
func (n *node) sweeping() *node {
	n.w.t.Helper()
	n.w.eventually("it sweeps", func() bool { return n.Stats().Sweeping })
	return n
}

type witness struct{ dead sync.Map }

func (v *witness) Testify(_ context.Context, session string) bool {
	_, dead := v.dead.Load(session)
	return dead
}

// logbook keeps log lines.
type logbook struct {
	mu  sync.Mutex
	buf bytes.Buffer
}

func (b *logbook) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.buf.Write(p)
}

func (b *logbook) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.buf.String()
}

// count is the number of lines that contain the words.
func (b *logbook) count(words string) (n int) {
	for line := range strings.Lines(b.String()) {
		if strings.Contains(line, words) {
			n++
		}
	}
	return n
}
