// Package overview watches a namespace, and reports the problems that need an operator. It supplies
// the dashboard, the event stream of the API, the notifications, "kelpie top" and "kelpie doctor".
//
// While somebody is looking, a Monitor polls Redis twice a second and publishes a Snapshot after each
// poll. All viewers share that snapshot, so the load on Redis does not grow with their number.
//
// A Monitor aims at about 20 commands a second. Each poll sends one command for the nodes, up to
// three to find the changed queues, and one to count their jobs. The rest goes to Cached and to the
// background tasks, which read dead jobs, stopped groups, stuck jobs, history, schedules and flows.
package overview

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/kelpiehq/kelpie/queue"
)

const (
	pollInterval = 500 * time.Millisecond
	linger       = 10 * time.Second      // how long polling continues after the last look
	keepFor      = 10 * time.Minute      // after which an unused Monitor frees its memory
	firstWait    = 25 * time.Millisecond // how long Snapshot waits for the first poll
	refreshWait  = 2 * time.Second
)

// Monitor watches one namespace. It is safe for concurrent use.
type Monitor struct {
	ctx    context.Context
	client *queue.Client
	budget budget
	cache  cache
	wake   chan struct{}

	mu        sync.Mutex
	snapshot  *Snapshot
	published chan struct{} // closed when snapshot is replaced
	running   bool          // the goroutine exists
	polling   bool          // snapshot is current
	lookedAt  time.Time
	listeners map[chan *Snapshot]bool
	shown     map[string]time.Time // the queues that a page shows, with the time of the last look
	refreshes []chan struct{}      // closed after the next whole poll
}

// New returns a Monitor that works until ctx ends. It does nothing until somebody looks.
func New(ctx context.Context, c *queue.Client) *Monitor {
	m := &Monitor{
		ctx: ctx, wake: make(chan struct{}, 1), snapshot: emptySnapshot(), published: make(chan struct{}),
		listeners: map[chan *Snapshot]bool{}, shown: map[string]time.Time{},
	}
	m.client = batchingClient(ctx, c, &m.budget)
	return m
}

func emptySnapshot() *Snapshot {
	return &Snapshot{Counting: Counting{Nodes: true, Queues: true, Dead: true, History: true, Schedules: true}, Total: Queue{Counting: true}}
}

// Snapshot returns the newest snapshot, and keeps the Monitor polling for 10 s. If the Monitor was idle, the call
// waits up to 25 ms for the first poll. The queues named in shown are counted before all others.
func (m *Monitor) Snapshot(shown ...string) *Snapshot {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, name := range shown {
		m.shown[name] = time.Now()
	}
	if m.look(); !m.polling {
		published := m.published
		m.mu.Unlock()
		select {
		case <-published:
		case <-time.After(firstWait):
		}
		m.mu.Lock()
	}
	return m.snapshot
}

// Listen returns a channel with each new snapshot, and keeps the Monitor polling until ctx ends.
// A slow listener misses older snapshots.
func (m *Monitor) Listen(ctx context.Context) <-chan *Snapshot {
	m.mu.Lock()
	defer m.mu.Unlock()
	l := make(chan *Snapshot, 1)
	if m.listeners[l] = true; m.polling {
		l <- m.snapshot
	}
	m.look()
	context.AfterFunc(ctx, func() {
		m.mu.Lock()
		defer m.mu.Unlock()
		delete(m.listeners, l)
	})
	return l
}

// Refresh empties the cache and waits up to 2 s for a new poll. Call it after an action, with the queues that the
// action has changed, so that the next page shows the effect.
func (m *Monitor) Refresh(ctx context.Context, queues ...string) {
	m.cache.clear()
	done := make(chan struct{})
	m.mu.Lock()
	for _, name := range queues {
		m.shown[name] = time.Now()
	}
	m.refreshes = append(m.refreshes, done)
	m.look()
	m.pollNow()
	m.mu.Unlock()
	select {
	case <-done:
	case <-ctx.Done():
	case <-time.After(refreshWait):
	}
}

// look notes that somebody is looking, and starts polling if it has stopped. The caller holds mu.
func (m *Monitor) look() {
	switch m.lookedAt = time.Now(); {
	case !m.running:
		m.running = true
		go m.run()
	case !m.polling:
		m.pollNow()
	}
}

func (m *Monitor) pollNow() {
	select {
	case m.wake <- struct{}{}:
	default:
	}
}

func (m *Monitor) run() {
	r := newReader(m.client)
	for {
		next := time.After(pollInterval)
		switch idle := m.checkIdle(); {
		case idle > keepFor:
			return
		case idle > linger:
			next = time.After(keepFor)
		default:
			m.poll(r)
		}
		select {
		case <-next:
		case <-m.wake:
		case <-m.ctx.Done():
			return
		}
	}
}

// checkIdle returns the time since the last look, and drops what is too old to show.
func (m *Monitor) checkIdle() time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(m.listeners) > 0 {
		m.lookedAt = time.Now()
	}
	idle := time.Since(m.lookedAt)
	if idle > linger {
		m.running, m.polling, m.snapshot = idle <= keepFor, false, emptySnapshot()
		m.cache.clear()
	}
	return idle
}

func (m *Monitor) poll(r *reader) {
	m.mu.Lock()
	refreshes, first, shown := m.refreshes, !m.polling, map[string]bool{}
	m.refreshes = nil
	for name, at := range m.shown {
		if shown[name] = true; time.Since(at) > linger {
			delete(m.shown, name)
		}
	}
	m.mu.Unlock()

	start := time.Now()
	err := r.poll(m.ctx, shown)
	if err == nil {
		if first && len(r.queues) > countsPerCall { // the tasks would take too long for the first page
			m.publish(r.snapshot(nil))
		}
		forced := 1 // at least one task runs, so that many open pages cannot starve the tasks
		if len(refreshes) > 0 {
			r.schedulesDue, r.flowsDue, forced = time.Time{}, time.Time{}, len(tasks)
			r.searchAgain()
		}
		err = r.work(m.ctx, func(done int) bool {
			return done < forced || m.budget.add(0) > 0 && time.Since(start) < pollInterval/2
		})
	}
	m.publish(r.snapshot(err))
	for _, done := range refreshes {
		close(done)
	}
}

func (m *Monitor) publish(s *Snapshot) {
	m.mu.Lock()
	defer m.mu.Unlock()
	close(m.published)
	m.snapshot, m.polling, m.published = s, true, make(chan struct{})
	for l := range m.listeners {
		select {
		case <-l:
		default:
		}
		l <- s
	}
}

// ReadNodes reads only the nodes, once and without a Monitor.
func ReadNodes(ctx context.Context, c *queue.Client) ([]Node, error) {
	r := newReader(c)
	err := r.readCluster(ctx)
	return r.known.Nodes, err
}

// Read returns one snapshot without a Monitor, and reads as fast as Redis answers. When limit has passed, it stops
// counting and returns what it has read so far.
func Read(ctx context.Context, c *queue.Client, limit time.Duration) (*Snapshot, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	r, start := newReader(batchingClient(ctx, c, &budget{})), time.Now()
	r.flowSearch.whole = true
	err := r.poll(ctx, nil)
	if err == nil {
		err = r.work(ctx, func(done int) bool { return done < len(tasks) || time.Since(start) < limit })
	}
	if r.inspected != nil {
		r.known.Reserve = <-r.inspected
	}
	s := r.snapshot(err)
	s.Counting.Queues = s.Counting.Queues || slices.ContainsFunc(s.Queues, func(q *Queue) bool { return q.CountingStuck })
	return s, err
}
