// Package alerts runs the background loops with which a node tells people about problems, so that nobody has to
// watch the dashboard. Package notifier words the messages and delivers them.
//
// [Set.Start] starts three loops, which all need Redis. One looks for problems and enqueues a job for each message,
// and one runs those jobs. The third regularly calls an outside monitor, which raises an alarm if the calls stop.
// [Set.WatchRedis] reports an outage of Redis itself, so it already runs while a starting node waits for Redis.
package alerts

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"github.com/kelpiehq/kelpie/internal/features/pull"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/ops/notifier"
	"github.com/kelpiehq/kelpie/node/internal/conns"
	"github.com/kelpiehq/kelpie/node/internal/gossip"
	"github.com/kelpiehq/kelpie/node/internal/handlers"
	"github.com/kelpiehq/kelpie/queue"
)

// Env is what the notifications need from their node.
type Env struct {
	Name     string // the name of the node
	ID       string // identifies this process among the nodes
	Prefix   string
	StateDir string // the node's state directory, or ""

	Target    notifier.Target // where messages go (the setting "notify"), or ""
	Monitor   notifier.Target // the URL of the outside monitor (the setting "notify_alive"), or ""
	Dashboard string          // the URL of the dashboard, for links in messages, or ""

	Log      zerolog.Logger
	Redis    *conns.Set
	Peers    *gossip.Peers
	Handlers *handlers.Set
	Jobs     pull.Service

	HasJoined func() bool  // Redis has answered a heartbeat of the present session
	Ready     func() error // why the node takes no jobs, or nil
}

// Set runs the notification loops of one node.
type Set struct {
	env Env

	// client is nil until Start is called. Until then the node may still be starting its gossip, so env.Peers
	// must not be used.
	client atomic.Pointer[queue.Client]
}

// New returns a Set whose loops do not run yet.
func New(env Env) *Set { return &Set{env: env} }

// Start starts the loops that need Redis. Call it once, after gossip has started.
func (s *Set) Start(ctx context.Context) (stop func(), err error) {
	e := s.env
	if e.Target == "" && e.Monitor == "" {
		return func() {}, nil
	}
	// a pool of its own, so that notifications cannot delay jobs
	rdb, client, err := e.Redis.Connect(2, conns.CallTimeout)
	if err != nil {
		return nil, err
	}
	s.client.Store(client)
	failed := func(err error) { e.Redis.Warn("notify", err) }
	working, cancel := context.WithCancel(context.WithoutCancel(ctx)) // a delivery may finish during the drain
	watching, stopWatching := context.WithCancel(ctx)
	var running sync.WaitGroup
	if e.Monitor != "" {
		refused := func(err error) { e.Log.Warn().Err(err).Msg("notify_alive: the monitor could not be called") }
		running.Go(func() { e.Monitor.KeepCalling(watching, client, e.Ready, refused) })
	}
	if e.Target != "" {
		running.Go(func() { notifier.Watch(watching, client, e.ID, e.Target, e.Dashboard, failed) })
		if handler := s.handler(); handler != nil {
			running.Go(func() { notifier.Work(working, e.Jobs, e.Target.Kind(), handler, failed) })
		} else {
			e.Log.Warn().Msg("notify: its kind has no handler here; another node or a pull worker must serve the queue " + notifier.Queue)
		}
	}
	return func() {
		stopWatching()
		cancel()
		_ = rdb.Close()
		running.Wait()
		_ = client.Close()
	}, nil
}

// handler returns the handler for the jobs of notifications, or nil if this node has none.
func (s *Set) handler() jobrun.Handler {
	switch target := s.env.Target; {
	case target.IsURL():
		return target.Post()
	case s.env.Handlers.Of(target.Kind()) == nil:
		return nil
	}
	// looks the handler up for each job, because a reload may replace it
	return func(ctx context.Context, c *jobrun.Claim) error {
		if h := s.env.Handlers.Of(c.Kind); h != nil {
			return h(ctx, c)
		}
		return queue.Snooze(time.Minute)
	}
}
