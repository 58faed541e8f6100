package queuetest

import (
	"context"
	"errors"
	"net"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/alicebob/miniredis/v2"
	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/features/flows"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/redis/embedded"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/sweepstore"
	"github.com/kelpiehq/kelpie/queue"
)

// A test needs queues that behave as in production, but without a server and without waiting for real time. A Space
// runs Kelpie's real Lua scripts on miniredis, a Redis in memory, and sets that server's clock to the test's clock
// before each command. No node runs in the background. So whenever the test moves the clock, the Space itself does
// what the sweeper would do: it fires schedules, advances flows, promotes due jobs and deletes expired jobs.

// Options configures a Space. The zero value suits most tests.
type Options struct {
	// Now is the clock that the Space follows. Advance adds to its time. By default, time is frozen at the
	// call of New.
	Now func() time.Time

	// Middleware wraps the handlers of Work and Drain, as node.Config.Middleware does. The default is none.
	Middleware []queue.Middleware

	// MoveAtSave makes a job yield each time that it saves a new value: Job.Save returns queue.ErrMove, the
	// run ends early, and the next run resumes from the saved values. So Drain shows whether a handler resumes
	// correctly from each of its saves. It is off by default.
	MoveAtSave bool

	twice   bool // see Twice
	overlap bool // see Overlap
}

// nodeName is the node name in failure records.
const nodeName = "queuetest"

// sessionID is the session that owns all active jobs.
const sessionID = nodeName + "-1"

// epoch is the sweeper epoch. It is constant, since only the Space sweeps.
const epoch = 1

// Space is a set of in-memory queues with its own clock. It takes the place of Redis in one test. Create a
// Space with [New]. It is safe for concurrent use.
type Space struct {
	t       testing.TB
	store   *miniredis.Miniredis
	rdb     *redis.Client // for the code under test
	own     *redis.Client // for the Space itself
	jobs    *queue.Client // uses own
	client  *queue.Client
	session *jobrun.Session
	picking sync.Mutex // held while searching for a job to claim
	sending sync.Mutex // held during a fetch, because Redis refuses fetches that arrive out of order

	reporting   sync.Mutex // keeps reports in their order
	middleware  []queue.Middleware
	moveAtSave  bool
	twice       bool
	dropped     map[[3]string]bool // the saves that Twice has dropped; guarded by mu
	overlap     bool
	validTokens sync.Map // for Overlap: claimKey of a stale attempt -> token of the valid attempt

	settling sync.Mutex    // held while the flows are advanced
	runner   *flows.Runner // nil until the first flow starts

	mu       sync.Mutex
	now      func() time.Time
	ahead    time.Duration // how far Advance and Outage have moved the clock in total
	last     time.Time     // the latest time that was read, so that the clock never goes back
	clients  []*queue.Client
	attempts map[*attempt]bool
}

// New returns an empty Space, which is closed when the test ends. Pass Space.Client to the code under test.
//
// You can pass several options, such as an Options value and Twice. They are combined: their middleware is
// appended in order, and the last clock wins.
func New(t testing.TB, o ...Options) *Space {
	t.Helper()
	s := &Space{t: t, store: miniredis.NewMiniRedis(), attempts: map[*attempt]bool{}}
	begun := time.Now().Truncate(time.Millisecond) // so that Advance by whole milliseconds is exact
	s.now = func() time.Time { return begun }
	for _, one := range o {
		if one.Now != nil {
			s.now = one.Now
		}
		s.middleware = append(s.middleware, one.Middleware...)
		s.moveAtSave = s.moveAtSave || one.MoveAtSave
		s.twice = s.twice || one.twice
		s.overlap = s.overlap || one.overlap
	}
	t.Cleanup(s.close)
	if err := s.open(); err != nil {
		t.Fatalf("queuetest: %v", err)
	}
	s.client = s.NewClient(queue.Options{})
	return s
}

// open starts the store without a listener and connects to it.
func (s *Space) open() error {
	first, err := s.store.Dial() // starts it
	if err != nil {
		return err
	}
	if err := first.Close(); err != nil {
		return err
	}
	s.store.SetTime(s.Now())
	s.store.ClockTTL(true)
	embedded.ReportMemory(s.store)
	if s.rdb, err = s.connect(true); err != nil {
		return err
	}
	if s.own, err = s.connect(false); err != nil {
		return err
	}
	if s.twice || s.overlap {
		s.dropped = map[[3]string]bool{}
		s.own.AddHook(saveDropper{s})
	}
	if s.jobs, err = queue.New(s.own, queue.Options{}); err != nil {
		return err
	}
	s.session, err = jobrun.NewSession(store.Of(s.jobs), sessionID)
	return err
}

func (s *Space) connect(external bool) (*redis.Client, error) {
	return queue.Connect("redis://queuetest", func(o *redis.Options) {
		o.ReadTimeout, o.WriteTimeout = time.Minute, time.Minute // the store in memory is slow on a busy machine
		o.Dialer = func(context.Context, string, string) (net.Conn, error) {
			ours, its := newPipe()
			s.store.Server().ServeConn(its)
			return wire{ours, s, external}, nil
		}
	})
}

// wire is a connection to the in-memory server that sets the server's clock before each write. external is set for
// the code under test. Each reply on such a connection wakes the running attempts, because the command may have
// cancelled their jobs.
type wire struct {
	net.Conn
	s        *Space
	external bool
}

func (w wire) Write(p []byte) (int, error) {
	w.s.tick()
	if w.external {
		w.s.sendReports()
	}
	return w.Conn.Write(p)
}

func (w wire) Read(p []byte) (int, error) {
	n, err := w.Conn.Read(p)
	if w.external {
		w.s.wakeAttempts()
	}
	return n, err
}

func (s *Space) close() {
	s.mu.Lock()
	clients := s.clients
	s.mu.Unlock()
	for _, c := range clients {
		_ = c.Close() // never fails
	}
	for _, rdb := range []*redis.Client{s.rdb, s.own} {
		if rdb != nil {
			_ = rdb.Close() // there is no socket that could fail
		}
	}
	s.store.Close()
}

// tick sets the store's clock.
func (s *Space) tick() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.store.SetTime(s.time())
}

// time is Now for a caller that holds mu.
func (s *Space) time() time.Time {
	if now := s.now().Add(s.ahead); now.After(s.last) {
		s.last = now
	}
	return s.last
}

// Now returns the time of the Space's clock, in UTC.
func (s *Space) Now() time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.time().UTC()
}

// Client returns a client that enqueues jobs into the Space. Pass it to the code under test. The client has
// the default queue.Options, with the prefix "kelpie".
func (s *Space) Client() *queue.Client { return s.client }

// NewClient returns another client of the Space, with the options o. It fails the test if o is invalid. The
// client is closed when the test ends.
func (s *Space) NewClient(o queue.Options) *queue.Client {
	s.t.Helper()
	c, err := queue.New(s.rdb, o)
	if err != nil {
		s.t.Fatalf("queuetest: %v", err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.clients = append(s.clients, c)
	return c
}

// Redis returns a go-redis client for the in-memory store, for code that calls queue.New itself. The client is
// closed when the test ends.
func (s *Space) Redis() *redis.Client { return s.rdb }

// Outage moves the clock forward by d like Advance, but as if no node were running meanwhile. The ticks of
// schedules on the way are missed, and the Missed policy of each schedule decides which of them get a job.
func (s *Space) Outage(d time.Duration) {
	s.t.Helper()
	s.mu.Lock()
	s.ahead += max(d, 0)
	now, clients := s.time(), slices.Clone(s.clients)
	for a := range s.attempts {
		if !now.Before(a.deadline) {
			a.cancel(queue.ErrTimeout)
		}
	}
	s.mu.Unlock()
	ctx := context.WithoutCancel(s.t.Context())
	err := s.sweep(ctx)
	for _, c := range clients { // otherwise their next command would be rejected as too old
		_, clockErr := store.Of(c).Now(ctx)
		err = errors.Join(err, clockErr)
	}
	if err != nil {
		s.t.Errorf("queuetest: the clock could not be moved: %v", err)
	}
}

// sweep fires due ticks, advances flows, and promotes due jobs and deletes expired ones in every queue.
func (s *Space) sweep(ctx context.Context) error {
	if _, err := s.fire(ctx); err != nil {
		return err
	}
	if _, err := s.runFlows(ctx); err != nil {
		return err
	}
	queues, err := s.jobs.QueueNames(ctx)
	if err != nil {
		return err
	}
	for _, q := range queues {
		if err := s.promote(ctx, q); err != nil {
			return err
		}
		if err := s.trim(ctx, q); err != nil {
			return err
		}
	}
	return nil
}

func (s *Space) promote(ctx context.Context, name string) error {
	for {
		p, err := sweepstore.Of(s.jobs).Promote(ctx, name, epoch)
		if err != nil || p.Moved < sweepstore.PromoteBatch {
			return err
		}
	}
}

// trim deletes the expired jobs of a queue. Each call of Trim deletes a limited number, so trim repeats it until
// nothing is left.
func (s *Space) trim(ctx context.Context, name string) error {
	var from sweepstore.TrimCursor
	for {
		done, err := sweepstore.Of(s.jobs).Trim(ctx, name, epoch, from)
		if err != nil || done.Forgotten+done.Excess == 0 {
			return err
		}
		from = done.Next
	}
}
