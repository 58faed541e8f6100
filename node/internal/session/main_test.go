package session

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/rs/zerolog"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/nodestore"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/internal/testkit/testpull"
	"github.com/kelpiehq/kelpie/node/internal/breaker"
	"github.com/kelpiehq/kelpie/node/internal/conns"
	"github.com/kelpiehq/kelpie/node/internal/dataloss"
	"github.com/kelpiehq/kelpie/node/internal/gossip"
	"github.com/kelpiehq/kelpie/node/internal/handlers"
	"github.com/kelpiehq/kelpie/node/internal/loglimit"
	"github.com/kelpiehq/kelpie/node/internal/metrics"
	"github.com/kelpiehq/kelpie/node/internal/slots"
	"github.com/kelpiehq/kelpie/node/internal/statedir"
	"github.com/kelpiehq/kelpie/node/internal/waits"
	"github.com/kelpiehq/kelpie/queue"
)

func TestMain(m *testing.M) {
	redistest.SideBySide(6) // most tests wait for timers of seconds
	redistest.Main(m)
}

// patience is for what takes a moment on an idle machine.
const patience = 30 * time.Second

// healed is how soon every loop works again once Redis is well.
const healed = 2 * time.Second

// pass lets time pass: for what must not happen meanwhile.
func pass(d time.Duration) { waits.Sleep(context.Background(), d) }

var eventually = testkit.Within

// space is a namespace of its own, in which a test starts runners.
type space struct {
	testpull.Jobs
	t           *testing.T
	url, prefix string
	client      *queue.Client
	rdb         redis.UniversalClient
}

func spaceAt(t *testing.T, url, prefix string) *space {
	rdb := testkit.Must(queue.Open(url))
	c := testkit.Must(queue.New(rdb, queue.Options{Prefix: prefix}))
	t.Cleanup(func() { _ = c.Close(); _ = rdb.Close() })
	return &space{Jobs: testpull.Jobs{T: t, Client: c}, t: t, url: url, prefix: prefix, client: c, rdb: rdb}
}

func newSpace(t *testing.T) *space { return spaceAt(t, redistest.URL(t), redistest.Prefix(t)) }

// newOwnSpace has a Redis of its own, to be hurt.
func newOwnSpace(t *testing.T, o ...redistest.Option) (*space, *redistest.Server) {
	server := redistest.Dedicated(t, o...)
	return spaceAt(t, server.URL(), redistest.Prefix(t)), server
}

// runner wires a runner as a node does, without gossip. It has so many workers for the default
// queue, and a handler for the kind "work". With 0 workers it serves only pull workers.
func (h *space) runner(name string, workers int, work jobrun.Handler) *Runner {
	r, limits := NewRunner(), slots.Limits{Workers: workers}
	env := Env{
		Handlers: new(handlers.Set),
		Name:     name, Heartbeat: 500 * time.Millisecond, Silence: 2 * time.Second, Lease: 15 * time.Second, DrainTimeout: time.Millisecond,
		Values: context.Background(), Log: zerolog.New(testkit.Log(h.t, name)).With().Timestamp().Logger(), Limiter: loglimit.New(),
		Breakers: breaker.New(), Losses: dataloss.New(NewID(name)), Peers: gossip.NewPeers("test"), State: testkit.Must(statedir.Open("")),
		Declared: func() nodestore.NodeInfo { return nodestore.NodeInfo{} }, Restore: func(context.Context) {}, Step: func(_ string, f func()) { f() },
	}
	if workers > 0 {
		env.Handlers.Replace(map[string]jobrun.Handler{"work": work})
		limits.Queues = []slots.QueueLimits{{Name: queue.DefaultQueue, Weight: 1}}
	}
	env.Pool = slots.New(limits)
	env.Describe = func() nodestore.NodeInfo {
		i := nodestore.NodeInfo{Name: name, MinorFormat: store.MinorFormat, Kinds: env.Handlers.Kinds()}
		i.Workers, i.Queues = env.Pool.Shape()
		return i
	}
	env.Metrics = metrics.New(metrics.Options{HasHandler: func(kind string) bool { return env.Handlers.Of(kind) != nil }})
	env.Redis = testkit.Must(conns.New(conns.Options{Address: h.url, Prefix: h.prefix, Queues: 1, Log: env.Log, Limiter: env.Limiter}))
	h.t.Cleanup(env.Redis.Close)
	env.Breakers.SetModes(func(string) breaker.Mode { return "" })
	env.Breakers.Connect(breaker.Env{
		Node: name, Store: store.Of(env.Redis.Data), Nodes: env.Redis.Nodes, Running: r.RunningAttempts, Warn: env.Redis.Warn, Log: env.Log,
	})
	r.Connect(env)
	return r
}

// untilCancelled is a handler that runs until its context ends.
func untilCancelled(ctx context.Context, _ *jobrun.Claim) error {
	<-ctx.Done()
	return ctx.Err()
}

// lone returns a session that has not started its loops.
func (h *space) lone() *Session {
	r := h.runner("n1", 10, untilCancelled)
	s := testkit.Must(newSession(r.shared, NewID("n1")))
	h.t.Cleanup(func() { s.workers.stop(); s.wake.Close(); s.poke.Close() })
	return s
}

// started is a runner that runs.
type started struct {
	*Runner
	testpull.Gateway
	stop func() error // drains and returns what Run returned
}

// start runs a runner until the test ends, and waits until it takes jobs.
func (h *space) start(r *Runner) *started {
	h.t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- r.Run(ctx, NewID(r.env.Name)) }()
	n := &started{Runner: r, Gateway: testpull.Gateway{Service: r.Leases()}, stop: sync.OnceValue(func() error {
		cancel()
		return <-ended
	})}
	h.t.Cleanup(func() { _ = n.stop() })
	eventually(h.t, patience, "it is ready", func() bool { return r.Current() != nil && r.Current().Ready() == nil })
	return n
}

// gateway starts a runner without handlers.
func (h *space) gateway(name string) *started { return h.start(h.runner(name, 0, nil)) }

func (h *space) enqueue(kind, payload string, o ...queue.JobOptions) string {
	r := queue.Request{Kind: kind, Payload: []byte(payload)}
	if len(o) > 0 {
		r.JobOptions = o[0]
	}
	id, err := h.client.Enqueue(h.t.Context(), r)
	testkit.Check(h.t, err)
	return id
}

// job reads a job of the default queue.
func (h *space) job(id string) queue.Record {
	r, err := h.client.Job(h.t.Context(), queue.DefaultQueue, id)
	testkit.Check(h.t, err)
	return r
}

// totals reads the counters of the default queue.
func (h *space) totals() queue.Totals {
	q, err := h.client.Queue(h.t.Context(), queue.DefaultQueue)
	testkit.Check(h.t, err)
	return q.Totals
}
