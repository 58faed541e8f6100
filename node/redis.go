package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/rs/zerolog"

	"github.com/kelpiehq/kelpie/internal/flows"
	"github.com/kelpiehq/kelpie/node/internal/fleet"
	"github.com/kelpiehq/kelpie/node/internal/loglimit"
	"github.com/kelpiehq/kelpie/node/internal/waits"
	"github.com/kelpiehq/kelpie/queue"
)

// maxConnections bounds the connections for the requests of the queues.
const maxConnections = 64

// redisConns holds the connections to Redis. Heartbeats, requests of the queues, flows and blocking
// calls have their own pools, so that none has to wait for another.
type redisConns struct {
	controlClient redis.UniversalClient
	clients       []redis.UniversalClient
	control       *queue.Client // heartbeats, lock
	data          *queue.Client // requests of the queues, sweeps, reads
	flows         *queue.Client // the sweeper's work on flows
	nodes         *fleet.Directory

	cfg      Config
	log      zerolog.Logger
	limiter  *loglimit.Limiter
	dials    atomic.Int64 // new connections that may lead to a Redis without its last writes
	waited   atomic.Bool  // the node started during an outage, and has had no session yet
	failures failureTracker
	guard    guard // of all calls but heartbeats
}

func connectRedis(c Config, log zerolog.Logger, limiter *loglimit.Limiter) (r *redisConns, err error) {
	r = &redisConns{cfg: c, log: log, limiter: limiter}
	if r.controlClient, r.control, err = r.connect(4, beatTimeout); err != nil {
		return nil, err
	}
	// An idle connection that broke is replaced without an error. Only the new connection tells
	// that Redis may have come back without its last writes.
	r.controlClient.AddHook(hook{dialed: func(net.Conn) { r.dials.Add(1) }})
	size := min(len(c.Queues), maxConnections) + 8
	if c.HTTPTokens != "" || c.HTTPOpen {
		size += leaseCalls + leaseBeats
	}
	client, data, err := r.connect(size, callTimeout)
	if err != nil {
		return nil, err
	}
	client.AddHook(hook{call: r.guard.call})
	if data.Store().Cluster != nil { // heartbeats reach only one of the masters
		client.AddHook(hook{dialed: func(net.Conn) { r.dials.Add(1) }})
	}
	flowClient, flowSpace, err := r.connect(flows.Connections, callTimeout)
	if err != nil {
		return nil, err
	}
	flowClient.AddHook(hook{call: r.guard.call})
	r.data, r.flows, r.clients = data, flowSpace, []redis.UniversalClient{r.controlClient, client, flowClient}
	r.nodes = fleet.NewDirectory(data.Nodes)
	return r, nil
}

// connect makes a client with its own pool. It does not connect yet.
func (r *redisConns) connect(pool int, timeout time.Duration) (redis.UniversalClient, *queue.Client, error) {
	client, err := queue.Open(r.cfg.Redis, func(o *redis.Options) {
		o.PoolSize, o.ReadTimeout, o.WriteTimeout = pool, timeout, timeout
		if r.cfg.redis != nil {
			r.cfg.redis(o)
		}
	})
	if err != nil {
		return nil, nil, err
	}
	space, err := queue.New(client, queue.Options{Prefix: r.cfg.Prefix})
	return client, space, err
}

func (r *redisConns) isCluster() bool { return r.data.Store().Cluster != nil }

// close ends every connection, blocked ones as well.
func (r *redisConns) close() {
	for _, c := range r.clients {
		_ = c.Close()
	}
}

// failed records that a part of the work failed, and logs it unless there was such a line
// a short time ago.
func (r *redisConns) failed(part string, err error) {
	if !isOwn(err) {
		r.failures.failed(part, err, time.Now())
		r.warn(part, err)
	}
}

// isOwn reports an error that this node has caused itself.
func isOwn(err error) bool {
	return errors.Is(err, queue.ErrClosed) || errors.Is(err, context.Canceled) || errors.Is(err, queue.ErrGone)
}

// warn logs a failure without affecting readiness.
func (r *redisConns) warn(part string, err error) {
	r.limiter.Do(cause(err), func() { r.log.Warn().Err(err).Str("part", part).Msg("Redis: trouble") })
}

// answered records that a part of the work got its reply.
func (r *redisConns) answered(part string) {
	if lasted := r.failures.succeeded(part, time.Now()); lasted > time.Second {
		r.log.Info().Dur("after_ms", lasted).Msg("Redis answers again")
	}
}

// ready returns the longest-lasting Redis failure, or nil.
func (r *redisConns) ready() error { return r.failures.longest(time.Now()) }

// await waits until Redis responds and accepts writes, or an error is permanent.
func (r *redisConns) await(ctx context.Context) (queue.Server, error) {
	for try := 0; ; try++ {
		call, cancel := context.WithTimeout(ctx, callTimeout)
		s, err := r.data.Store().Server(call)
		if err == nil && !s.Embedded() || errors.Is(err, queue.ErrRefused) {
			err = cmp.Or(r.data.Store().CheckRights(call), err) // it names all that is missing
		}
		if err == nil && !s.Embedded() {
			if lacks := r.data.Store().CheckOptional(call); errors.Is(lacks, queue.ErrRefused) {
				r.log.Warn().Msg(lacks.Error())
			}
		}
		cancel()
		if err == nil || permanent(err) {
			r.answered("check the Redis server")
			return s, err
		}
		if ctx.Err() != nil {
			return s, waits.ErrStopped
		}
		r.failed("check the Redis server", err)
		r.waited.Store(true)
		if !waits.Sleep(ctx, waits.Backoff(try)) {
			return s, waits.ErrStopped
		}
	}
}

// permanent reports an error that waiting does not solve.
func permanent(err error) bool {
	return errors.Is(err, queue.ErrRefused) || errors.Is(err, queue.ErrCluster) || errors.Is(err, queue.ErrFormat) ||
		errors.Is(err, queue.ErrWrongType) || errors.Is(err, queue.ErrBadInput) || errors.Is(err, queue.ErrGone)
}

// cause names a kind of error for the log limiter.
func cause(err error) string {
	for _, kind := range []error{queue.ErrBusy, queue.ErrReadOnly, queue.ErrFull, queue.ErrRefused, queue.ErrWrongType, queue.ErrUnreachable} {
		if errors.Is(err, kind) {
			return kind.Error()
		}
	}
	if op, ok := errors.AsType[*net.OpError](err); ok {
		return op.Op
	}
	return err.Error()
}

// hook is a redis.Hook that sees each call and each new connection. Both functions may be nil.
type hook struct {
	call   func(ctx context.Context, cmd redis.Cmder, next func() error) error // cmd is nil for a pipeline
	dialed func(net.Conn)
}

func (h hook) DialHook(next redis.DialHook) redis.DialHook {
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		conn, err := next(ctx, network, addr)
		if err == nil && h.dialed != nil {
			h.dialed(conn)
		}
		return conn, err
	}
}

func (h hook) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	if h.call == nil {
		return next
	}
	return func(ctx context.Context, cmd redis.Cmder) error {
		return h.call(ctx, cmd, func() error { return next(ctx, cmd) })
	}
}

func (h hook) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	if h.call == nil {
		return next
	}
	return func(ctx context.Context, cmds []redis.Cmder) error {
		return h.call(ctx, nil, func() error { return next(ctx, cmds) })
	}
}

const (
	// failureAfter is how long a part may fail before the node is not ready.
	failureAfter = time.Second
	// failureStale is longer than the pause between two tries of any loop: a part that has
	// not failed for so long is no longer tried.
	failureStale = 10 * time.Second
)

// failureTracker records which parts of the work with Redis fail now. A part is a loop or a
// queue: heartbeats may succeed while the keys of one queue cannot be read.
type failureTracker struct {
	mu    sync.Mutex
	parts map[string]failure
}

// failure is a part of the work that fails.
type failure struct {
	since, last time.Time
	err         error
}

// failed records a failure of a part.
func (t *failureTracker) failed(part string, err error, now time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.parts == nil {
		t.parts = map[string]failure{}
	}
	f, ok := t.parts[part]
	if !ok || now.Sub(f.last) > failureStale {
		f.since = now
	}
	f.last, f.err = now, err
	t.parts[part] = f
}

// succeeded records a success of a part. If no part fails any more, it returns how long this
// one had failed, else 0.
func (t *failureTracker) succeeded(part string, now time.Time) time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	f, ok := t.parts[part]
	if !ok {
		return 0
	}
	delete(t.parts, part)
	for _, other := range t.parts {
		if now.Sub(other.last) <= failureStale {
			return 0
		}
	}
	return now.Sub(f.since)
}

// isFailing reports that the last try of a part failed.
func (t *failureTracker) isFailing(part string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	_, ok := t.parts[part]
	return ok
}

// longest describes the part that has failed for the longest time, or returns nil.
func (t *failureTracker) longest(now time.Time) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	oldest := ""
	for _, part := range slices.Sorted(maps.Keys(t.parts)) {
		f := t.parts[part]
		if now.Sub(f.last) <= failureStale && (oldest == "" || f.since.Before(t.parts[oldest].since)) {
			oldest = part
		}
	}
	f := t.parts[oldest]
	if oldest == "" || now.Sub(f.since) <= failureAfter {
		return nil
	}
	return fmt.Errorf("%s fails for %v: %w", oldest, now.Sub(f.since).Round(time.Second), f.err)
}

// guard protects data of another major format version. After a heartbeat reports such data,
// the node sends only heartbeats until one succeeds, as during an outage.
type guard struct{ foreign atomic.Bool }

// observe learns from the result of a heartbeat.
func (g *guard) observe(err error) {
	switch queue.Cause(err) {
	case "":
		g.foreign.Store(false)
	case "format":
		g.foreign.Store(true)
	}
}

func (g *guard) check() error {
	if g.foreign.Load() {
		return queue.ErrFormat
	}
	return nil
}

func (g *guard) call(_ context.Context, _ redis.Cmder, next func() error) error {
	if err := g.check(); err != nil {
		return err
	}
	return next()
}
