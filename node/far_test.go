package node

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/rs/zerolog"

	"github.com/kelpiehq/kelpie/internal/basics/netio"
	"github.com/kelpiehq/kelpie/internal/redis/rediscluster"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/nodestore"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/node/internal/pacing"
	"github.com/kelpiehq/kelpie/node/internal/waits"
	"github.com/kelpiehq/kelpie/queue"
)

// The nodes of these tests are far from Redis. Time is virtual, so a call takes exactly farCall.
const farCall = 7 * time.Millisecond

type farConn struct {
	net.Conn
	call time.Duration
}

func (c farConn) Write(p []byte) (int, error) {
	pass(c.call)
	return c.Conn.Write(p)
}

// far makes each call of a node take farCall.
func far(c *Config) { delayCalls(c, farCall) }

func delayCalls(c *Config, call time.Duration) {
	before := c.redis
	c.redis = func(o *redis.Options) {
		if o.Dialer = netio.Dial; before != nil {
			before(o)
		}
		dial := o.Dialer
		o.Dialer = func(ctx context.Context, network, addr string) (net.Conn, error) {
			conn, err := dial(ctx, network, addr)
			if err != nil {
				return nil, err
			}
			return farConn{conn, call}, nil
		}
	}
}

var sleepKind = queue.Define[time.Duration]("sleep")

// sleeper runs the kind sleep, and notes each start.
type sleeper struct {
	mu            sync.Mutex
	starts        []sleepStart
	running, most int
}

type sleepStart struct {
	queue.Info
	node string
	at   time.Time
	held time.Duration // between its claim and its start
}

func (s sleepStart) wasAhead() bool { return s.held > 2*time.Millisecond } // the time of a claim is in whole ms

func (s *sleeper) handle(n *Node) {
	Handle(n, sleepKind, func(ctx context.Context, j *queue.Job[time.Duration]) error {
		s.mu.Lock()
		s.starts = append(s.starts, sleepStart{j.Info, n.cfg.Name, time.Now(), time.Since(time.UnixMicro(j.Fence))})
		s.running++
		s.most = max(s.most, s.running)
		s.mu.Unlock()
		waits.Sleep(ctx, j.In)
		s.mu.Lock()
		defer s.mu.Unlock()
		s.running--
		return ctx.Err()
	})
}

// find returns the starts that match.
func (s *sleeper) find(matches func(sleepStart) bool) []sleepStart {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(s.starts), func(start sleepStart) bool { return !matches(start) })
}

func (s *sleeper) since(t time.Time) []sleepStart {
	return s.find(func(start sleepStart) bool { return !start.at.Before(t) })
}

func (f *testFleet) addSleeper(s *sleeper, changes ...func(*Config)) *started {
	c := f.config(fmt.Sprint("n", len(f.all)))
	c.Gossip, c.Queues, c.Log = gossipOff, f.queues, c.Log.Level(zerolog.WarnLevel)
	for _, change := range changes {
		change(&c)
	}
	f.all = append(f.all, f.start(c, s.handle))
	pass(time.Second)
	return f.all[len(f.all)-1]
}

func (h *testCluster) enqueueSleeps(n int, d time.Duration, o queue.JobOptions) {
	for _, r := range sleepKind.EnqueueMany(h.t.Context(), h.client, slices.Repeat([]time.Duration{d}, n), o) {
		testkit.Check(h.t, r.Err)
	}
}

const shortJob = 10 * time.Millisecond

func TestFarWorkersStayBusyWithShortJobs(t *testing.T) {
	testkit.Gate(t)
	t.Parallel()
	for _, queues := range []int{1, 20} {
		t.Run(fmt.Sprint(queues, " queues"), func(t *testing.T) {
			inFleet(t, queues, func(t *testing.T, f *testFleet) {
				var s sleeper
				for _, q := range f.queues {
					f.enqueueSleeps(3000/queues, shortJob, queue.JobOptions{Queue: q.Name})
				}
				f.addSleeper(&s, far)
				began := time.Now()
				pass(time.Second)
				if n := len(s.since(began)); n < 950 || s.most > 10 {
					t.Errorf("10 workers started %d jobs of 10 ms in a second, and ran %d at a time", n, s.most)
				}
			})
		})
	}
}

func TestWhenANodeTakesNoJobAhead(t *testing.T) {
	testkit.Gate(t)
	t.Parallel()
	for name, c := range map[string]struct {
		changes []func(*Config)
		handler time.Duration
		options queue.JobOptions
	}{
		"Redis is near":        {nil, shortJob, queue.JobOptions{}},
		"it is turned off":     {[]func(*Config){far, func(c *Config) { c.NoAhead = true }}, shortJob, queue.JobOptions{}},
		"the kind has a limit": {[]func(*Config){far, func(c *Config) { c.KindMax = map[string]int{"sleep": 5} }}, shortJob, queue.JobOptions{}},
		"jobs are long":        {[]func(*Config){far}, 200 * time.Millisecond, queue.JobOptions{}},
		"one attempt":          {[]func(*Config){far}, shortJob, queue.JobOptions{MaxAttempts: 1}},
		"an expiry":            {[]func(*Config){far}, shortJob, queue.JobOptions{Expires: time.Hour}},
	} {
		t.Run(name, func(t *testing.T) {
			inFleet(t, 1, func(t *testing.T, f *testFleet) {
				var s sleeper
				f.enqueueSleeps(1200, c.handler, c.options)
				f.addSleeper(&s, c.changes...)
				if all, ahead := s.since(time.Time{}), s.find(sleepStart.wasAhead); len(all) < 40 || len(ahead) > 0 {
					t.Errorf("%d of %d jobs were taken ahead", len(ahead), len(all))
				}
			})
		})
	}
}

func TestJobsTakenAheadGoToAFreeNodeIfHandlersBlock(t *testing.T) {
	inFleet(t, 1, func(t *testing.T, f *testFleet) {
		var s sleeper
		f.enqueueSleeps(200, shortJob, queue.JobOptions{})
		f.enqueueSleeps(10, time.Hour, queue.JobOptions{})
		f.enqueueSleeps(100, shortJob, queue.JobOptions{})
		f.addSleeper(&s, far, func(c *Config) { c.DrainTimeout = time.Millisecond })
		if q := f.queue("default"); q.Active != 10 || q.Waiting != 100 || len(s.find(sleepStart.wasAhead)) == 0 {
			t.Fatalf("beside 10 long jobs %d are active and %d wait, want 10 and 100", q.Active, q.Waiting)
		}
		began := time.Now()
		f.addSleeper(&s, func(c *Config) { c.Workers = 1 })
		pass(time.Second)
		rest := s.since(began)
		isSpoilt := func(j sleepStart) bool { return j.Attempt != 1 }
		inOrder := slices.IsSortedFunc(rest, func(a, b sleepStart) int { return strings.Compare(a.ID, b.ID) })
		if len(rest) != 100 || slices.ContainsFunc(rest, isSpoilt) || !inOrder {
			t.Errorf("the free node started %d jobs, want 100 first attempts in their order", len(rest))
		}
	})
}

func TestJobsTakenAheadGoBackWhenWorkMustStop(t *testing.T) {
	testkit.Gate(t)
	t.Parallel()
	for name, stop := range map[string]func(*testFleet, *started){
		"a pause": func(f *testFleet, _ *started) { testkit.Check(f.t, f.client.Pause(f.t.Context(), "default")) },
		"a drain": func(f *testFleet, n *started) { f.mark(n.cfg.Name, nodestore.Of(f.client).DrainNodes) },
		"a stop":  func(f *testFleet, n *started) { testkit.Check(f.t, n.stop()) },
	} {
		t.Run(name, func(t *testing.T) {
			inFleet(t, 1, func(t *testing.T, f *testFleet) {
				var s sleeper
				f.enqueueSleeps(3000, shortJob, queue.JobOptions{})
				n := f.addSleeper(&s, far)
				if f.queue("default").Active <= 10 {
					t.Fatal("no job was taken ahead")
				}
				stop(f, n)
				pass(2 * time.Second)
				q, started := f.queue("default"), len(s.since(time.Time{}))
				if q.Active != 0 || int(q.Waiting) != 3000-started || int(q.Totals.Completed) != started || started == 3000 {
					t.Errorf("%d jobs have started, and Redis has %+v", started, q)
				}
			})
		})
	}
}

func TestAnOpenBreakerLetsOtherKindsBeTakenAhead(t *testing.T) {
	testkit.Gate(t)
	inFleet(t, 1, func(t *testing.T, f *testFleet) {
		var s sleeper
		c := f.config("a")
		c.Gossip, c.Breaker, c.Log = gossipOff, map[string]BreakerMode{"*": BreakerAll}, c.Log.Level(zerolog.ErrorLevel)
		far(&c)
		n := f.start(c, func(n *Node) {
			s.handle(n)
			Handle(n, raw, func(context.Context, *queue.Job[[]byte]) error { return errDiskFull })
		})
		f.enqueueRaw(300, "", queue.JobOptions{})
		n.awaitOpen(t, "", true)
		f.enqueueSleeps(1500, shortJob, queue.JobOptions{})
		pass(time.Second)
		if all, ahead := s.since(time.Time{}), s.find(sleepStart.wasAhead); len(ahead) < len(all)/2 || len(all) == 0 {
			t.Errorf("%d of %d jobs were taken ahead", len(ahead), len(all))
		}
	})
}

func TestATrickleInAStrictQueueLeavesIdleWorkersToTheNext(t *testing.T) {
	testkit.Gate(t)
	inFleet(t, 2, func(t *testing.T, f *testFleet) {
		var s sleeper
		later := f.queues[1].Name
		f.enqueueSleeps(2000, 50*time.Millisecond, queue.JobOptions{Queue: later})
		f.addSleeper(&s, far, func(c *Config) { c.Strict, c.Workers = true, 20 })
		began := time.Now()
		const seconds = 3 // the workers start in waves, which one second does not even out
		for range 100 * seconds {
			f.enqueueSleeps(1, shortJob, queue.JobOptions{})
			pass(10 * time.Millisecond)
		}
		all := s.since(began)
		first := slices.DeleteFunc(slices.Clone(all), func(j sleepStart) bool { return j.Queue == later })
		isLate := func(j sleepStart) bool { return j.at.Sub(j.EnqueuedAt) > 50*time.Millisecond+4*farCall }
		if len(first) < 95*seconds || len(all)-len(first) < 250*seconds || slices.ContainsFunc(first, isLate) { // with calls, about 300 a second are possible
			t.Errorf("the first queue started %d jobs, some late: %v; the next started %d", len(first), slices.ContainsFunc(first, isLate), len(all)-len(first))
		}
		t.Log(len(first), len(all)-len(first))
	})
}

func TestLongJobsGetNoShareOfAQueueThatWaitsForJobsAhead(t *testing.T) {
	testkit.Gate(t)
	inFleet(t, 2, func(t *testing.T, f *testFleet) {
		var s sleeper
		f.queues[0].Weight = 3
		f.enqueueSleeps(12_000, time.Millisecond, queue.JobOptions{})
		f.addSleeper(&s, far, func(c *Config) { c.Workers, c.DrainTimeout = 8, time.Millisecond })
		f.enqueueSleeps(20, time.Hour, queue.JobOptions{Queue: f.queues[1].Name})
		pass(200 * time.Millisecond)
		if long := s.find(func(j sleepStart) bool { return j.Queue != "default" }); len(long) != 2 || f.queue("default").Waiting == 0 {
			t.Errorf("%d long jobs run beside a backlog, want 2", len(long))
		}
	})
}

func TestALostSessionLeavesNoJobAheadInThePool(t *testing.T) {
	testkit.Gate(t)
	inFleet(t, 2, func(t *testing.T, f *testFleet) {
		var s sleeper
		f.enqueueSleeps(1500, shortJob, queue.JobOptions{})
		n := f.addSleeper(&s, far, func(c *Config) { c.Strict = true })
		testkit.Check(t, rediscluster.Whole(store.Of(f.client).Redis).FlushAll(t.Context()).Err())
		pass(5 * time.Second)
		f.enqueueSleeps(1, 0, queue.JobOptions{Queue: f.queues[1].Name})
		pass(time.Second)
		if later := s.find(func(j sleepStart) bool { return j.Queue != "default" }); len(later) != 1 || n.pool.Active() != 0 {
			t.Errorf("the later queue has started %d jobs, and the pool has %d", len(later), n.pool.Active())
		}
	})
}

func TestAFarFleetHasNoErrorAfterABurst(t *testing.T) {
	testkit.Gate(t)
	inFleet(t, 2, func(t *testing.T, f *testFleet) {
		f.add(12, far)
		pass(10 * time.Second) // the nodes count each other
		f.startsWithin(time.Second, f.enqueue("work", "{}"))
		for range 120 {
			pass(50 * time.Millisecond)
			if i := slices.IndexFunc(f.all, func(n *started) bool { return n.redis.IsFailing("wait for jobs") }); i >= 0 {
				t.Fatalf("the wait of node %d has failed", i)
			}
		}
	})
}

func TestAFarNodeOfManyQueuesStartsEachJobWithinAFewCalls(t *testing.T) {
	testkit.Gate(t)
	t.Parallel()
	for name, backlog := range map[string]int{"idle": 0, "beside a backlog": 5000} {
		t.Run(name, func(t *testing.T) {
			inFleet(t, 20, func(t *testing.T, f *testFleet) {
				var s sleeper
				f.enqueueSleeps(backlog, shortJob, queue.JobOptions{})
				f.addSleeper(&s, far)
				random := rand.New(rand.NewPCG(1, 1))
				for range 400 {
					f.enqueueSleeps(1, 0, queue.JobOptions{Queue: f.queues[1+random.IntN(19)].Name})
					pass(5 * time.Millisecond)
				}
				pass(time.Second)
				var waited []time.Duration
				for _, j := range s.find(func(j sleepStart) bool { return j.Queue != "default" }) {
					waited = append(waited, j.at.Sub(j.EnqueuedAt))
				}
				if slices.Sort(waited); len(waited) != 400 || waited[200] > 4*farCall || waited[395] > 10*farCall {
					t.Errorf("%d jobs have started, after %v", len(waited), waited)
				}
				t.Log("median", waited[200], "p99", waited[395])
			})
		})
	}
}

// burst runs short jobs and a few long ones on the takers of a differential run, so that far nodes
// take some ahead. No job may lose an attempt by that, or wait long for the slot of its node.
func (r *harmRun) burst() {
	const jobs = 150
	r.enqueueSleeps(jobs/2, shortJob, queue.JobOptions{})
	r.enqueueSleeps(2, time.Second, queue.JobOptions{})
	r.enqueueSleeps(jobs/2, shortJob, queue.JobOptions{})
	eventually(r.t, patience, "the burst has ended", func() bool { return r.queue(queue.DefaultQueue).Totals.Completed == jobs+2 })
	for _, j := range r.sleeper.since(time.Time{}) {
		if j.Attempt != 1 || j.held > pacing.LongestAhead+time.Millisecond || r.isPlain && j.wasAhead() {
			r.t.Errorf("a job of the burst has started its attempt %d at %s, %v after its claim; plain run: %v", j.Attempt, j.node, j.held, r.isPlain)
		}
	}
}
