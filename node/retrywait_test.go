package node

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/kelpiehq/kelpie/internal/features/pull"
	"github.com/kelpiehq/kelpie/internal/ops/overview"
	"github.com/kelpiehq/kelpie/internal/ops/stuck"
	"github.com/kelpiehq/kelpie/internal/store/historystore"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/internal/testkit/virtual"
	"github.com/kelpiehq/kelpie/node/internal/waits"
	"github.com/kelpiehq/kelpie/queue"
	"github.com/kelpiehq/kelpie/queue/flow"
)

// shop has takers of the kind raw that share a database. A job with the payload "bad" always fails.
type shop struct {
	*testFleet
	isDown atomic.Bool
	log    logBook

	mu        sync.Mutex
	runs      map[string]int // by job
	firstWait time.Duration  // the longest wait for a first attempt
}

var errDatabaseDown = errors.New("the database is starting up")

// shopWays start one taker.
var shopWays = map[string]func(*shop, Config){
	"handlers": func(s *shop, c Config) {
		s.start(c, func(n *Node) {
			Handle(n, raw, func(_ context.Context, j *queue.Job[[]byte]) error { return s.store(j.Info) })
		})
	},
	"calls of many": func(s *shop, c Config) {
		c.Workers = 200
		s.start(c, func(n *Node) {
			HandleMany(n, raw, Many{Size: 100}, func(_ context.Context, jobs []*queue.Job[[]byte]) (err error) {
				for _, j := range jobs {
					err = errors.Join(err, s.note(j.Info))
				}
				pass(20 * time.Millisecond)
				return err
			})
		})
	},
	"pull workers": func(s *shop, c Config) {
		c.Workers = NoWorkers
		leases := s.start(c, func(*Node) {}).sessions.Leases()
		request := pull.Request{Queues: []string{"default"}, Kinds: []string{"raw"}, Max: 1, Wait: patience, Silence: time.Minute, Worker: c.Name + ":1"}
		for range 4 {
			s.repeat(func(ctx context.Context) {
				claims, _ := leases.Lease(ctx, request)
				for _, c := range claims {
					_, _ = leases.Settle(ctx, []pull.Settlement{{Lease: pull.LeaseOf(c), Err: s.store(c.Info)}})
				}
				waits.Sleep(ctx, time.Millisecond)
			})
		}
	},
}

// inShop runs a test in virtual time with two takers. One may have completed all jobs so far, so the test starts
// when the other can read in Redis that the kind has worked. Nodes write that every 10 s.
func inShop(t *testing.T, way string, mode BreakerMode, test func(*testing.T, *shop)) {
	virtual.Only(t, func(t *testing.T) {
		s := &shop{testFleet: &testFleet{testCluster: newTestCluster(t)}, runs: map[string]int{}}
		for _, name := range []string{"a", "b"} {
			c := s.config(name)
			c.Gossip, c.DrainTimeout, c.Breaker = gossipOff, time.Millisecond, map[string]BreakerMode{"*": mode}
			c.Log = zerolog.New(&s.log).With().Str("name", name).Logger()
			shopWays[way](s, c)
		}
		pass(2 * time.Second)
		s.enqueueRaw(30, "good", queue.JobOptions{})
		pass(3 * time.Second)
		eventually(t, time.Minute, "the history in Redis has a completion", func() bool {
			runs, _, err := historystore.Of(s.client).Runs(t.Context(), "default", "raw")
			return err == nil && runs.NewestStart != 0
		})
		test(t, s)
	})
}

func (s *shop) note(j queue.Info) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.runs[j.ID]++
	if s.runs[j.ID] > j.MaxAttempts {
		s.t.Errorf("job %s has run %d times", j.ID, s.runs[j.ID])
	}
	if s.runs[j.ID] == 1 {
		s.firstWait = max(s.firstWait, time.Since(j.EnqueuedAt))
	}
	if s.isDown.Load() || string(j.Payload) == "bad" {
		return errDatabaseDown
	}
	return nil
}

func (s *shop) store(j queue.Info) error {
	defer pass(20 * time.Millisecond)
	return s.note(j)
}

func (s *shop) runsOf(id string) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.runs[id]
}

// recoverWithin ends the outage, and waits until no job can run any more.
func (s *shop) recoverWithin(most time.Duration, mostDead int64) queue.QueueInfo {
	s.t.Helper()
	s.isDown.Store(false)
	q, began := s.queue("default"), time.Now()
	for ; q.Waiting-q.Throttled+q.Active+q.Delayed > 0 && time.Since(began) < most; q = s.queue("default") {
		pass(time.Second)
	}
	s.t.Logf("%d jobs are dead, and the last one ended %v after the outage", q.Dead, time.Since(began))
	if q.Dead > mostDead || q.Active+q.Delayed > 0 {
		s.t.Errorf("%d jobs are dead, want at most %d; %d are left", q.Dead, mostDead, q.Active+q.Delayed)
	}
	return q
}

func (s *shop) problem(key string) (found overview.Problem) {
	for _, p := range testkit.Must(overview.Read(s.t.Context(), s.client, time.Minute)).Problems {
		if p.Key == key {
			found = p
		}
	}
	return found
}

func TestAnOutageOfTheUsersDatabaseMakesAtMostFiveJobsDead(t *testing.T) {
	testkit.Slow(t)
	t.Parallel()
	for way := range shopWays {
		t.Run(way, func(t *testing.T) {
			inShop(t, way, BreakerHalf, func(_ *testing.T, s *shop) {
				s.isDown.Store(true)
				s.enqueueRaw(200, "good", queue.JobOptions{})
				pass(20 * time.Second)
				s.recoverWithin(40*time.Second, 5)
			})
		})
	}
}

func TestAnOutageBlocksAtMostFiveOfFortyOrderedGroups(t *testing.T) {
	testkit.Slow(t)
	t.Parallel()
	inShop(t, "handlers", BreakerHalf, func(_ *testing.T, s *shop) {
		s.isDown.Store(true)
		for i := range 40 {
			s.enqueueRaw(3, "good", queue.JobOptions{Group: fmt.Sprint("customer-", i), Order: queue.OrderStrict})
		}
		pass(20 * time.Second)
		s.recoverWithin(40*time.Second, 5) // each dead job blocks one group
	})
}

func TestAnOutageFailsAtMostFiveOfFortyFlows(t *testing.T) {
	testkit.Slow(t)
	t.Parallel()
	inShop(t, "handlers", BreakerHalf, func(t *testing.T, s *shop) {
		s.isDown.Store(true)
		var ids []string
		for range 40 {
			steps := []flow.Step{flow.Job("charge", raw, []byte("good")), flow.Job("ship", raw, []byte("good")).After("charge")}
			ids = append(ids, testkit.Must(flow.Start(t.Context(), s.client, flow.Flow{Steps: steps})))
		}
		pass(20 * time.Second)
		s.isDown.Store(false)
		failed := 0
		for _, id := range ids {
			if info, _ := flow.Wait(t.Context(), s.client, id); info.State != flow.Completed {
				failed++
			}
		}
		t.Logf("%d flows have failed", failed)
		if failed > 5 {
			t.Error("that is more than 5")
		}
	})
}

func TestARetryThatIsPutOffSpendsNoTokenOfARate(t *testing.T) {
	testkit.Slow(t)
	t.Parallel()
	inShop(t, "handlers", BreakerHalf, func(t *testing.T, s *shop) {
		testkit.Check(t, s.client.SetLimits(t.Context(), "default", queue.Limits{Rate: &queue.Rate{Jobs: 5, Per: time.Second}}))
		s.isDown.Store(true)
		s.enqueueRaw(50, "good", queue.JobOptions{})
		pass(30 * time.Second)
		id := s.enqueue("raw", "good") // at 5 a second, it would wait behind the 50 retries
		pass(time.Second)
		if s.runsOf(id) == 0 {
			t.Error("a new job has not started within a second")
		}
		s.recoverWithin(time.Minute, 5)
	})
}

// The simulation in package blame covers the wait of 15 minutes.
func TestEachShortWaitForAnOutageEnds(t *testing.T) {
	testkit.Slow(t)
	t.Parallel()
	inShop(t, "handlers", BreakerHalf, func(t *testing.T, s *shop) {
		s.isDown.Store(true)
		s.enqueueRaw(40, "good", queue.JobOptions{})
		s.repeat(func(ctx context.Context) { // these keep showing that the outage lasts, so no other job has to test it
			_, _ = raw.Enqueue(ctx, s.client, []byte("good"), queue.JobOptions{MaxAttempts: 1})
			waits.Sleep(ctx, 400*time.Millisecond)
		})
		pass(3 * time.Second)
		cases := map[string]struct {
			options     queue.JobOptions
			from, until time.Duration
		}{
			"an awaited job":                 {queue.JobOptions{Await: true}, time.Minute, 75 * time.Second},
			"a job that expires":             {queue.JobOptions{Expires: 2 * time.Minute}, 55 * time.Second, 70 * time.Second},
			"a job that expires at once":     {queue.JobOptions{Expires: 6 * time.Second}, 5 * time.Second, 6 * time.Second},
			"a job with a longest backoff":   {queue.JobOptions{Backoff: queue.Backoff{Max: time.Minute}}, 5 * time.Second, 12 * time.Second},
			"a job whose group skips a dead": {queue.JobOptions{Group: "g", Order: queue.OrderSkipDead}, 5 * time.Second, 12 * time.Second},
		}
		ids := map[string]string{}
		for name, c := range cases {
			ids[name] = s.enqueue("raw", "good", c.options)
		}
		pass(80 * time.Second)
		for name, c := range cases {
			j := s.job(ids[name])
			if took := j.FinishedAt.Sub(j.EnqueuedAt); j.State != queue.Dead || j.Attempts != 3 || took < c.from || took > c.until {
				t.Errorf("%s is %s after %d attempts and %v, want dead after 3 attempts and %v to %v", name, j.State, j.Attempts, took, c.from, c.until)
			}
		}
	})
}

func TestNoRetryWaitsWithTheBreakerOff(t *testing.T) {
	testkit.Gate(t)
	t.Parallel()
	inShop(t, "handlers", BreakerOff, func(t *testing.T, s *shop) {
		s.enqueueRaw(50, "bad", queue.JobOptions{})
		pass(7 * time.Second)
		if s.queue("default").Dead != 50 {
			t.Errorf("%d of 50 jobs are dead", s.queue("default").Dead)
		}
	})
}

func TestBadJobsAreDeadSoonAfterAGoodOneHasCompleted(t *testing.T) {
	testkit.Slow(t)
	t.Parallel()
	inShop(t, "handlers", BreakerHalf, func(t *testing.T, s *shop) {
		s.enqueueRaw(200, "bad", queue.JobOptions{})
		pass(20 * time.Second)
		for range 40 {
			s.enqueue("raw", "good")
			pass(time.Second)
		}
		if q := s.queue("default"); q.Dead != 200 || s.firstWait > 3*time.Second {
			t.Errorf("%d of 200 bad jobs are dead, and a job has waited %v for its first attempt", q.Dead, s.firstWait)
		}
	})
}

func TestAWaitingRetryIsExplainedAndCanBeRunNow(t *testing.T) {
	testkit.Gate(t)
	t.Parallel()
	inShop(t, "handlers", BreakerHalf, func(t *testing.T, s *shop) {
		s.isDown.Store(true)
		s.enqueueRaw(40, "good", queue.JobOptions{})
		pass(12 * time.Second)
		p := s.problem("failing:kind:raw")
		if p.Jobs < 25 || p.Jobs > 40 || !strings.Contains(p.Detail, errDatabaseDown.Error()) || !strings.Contains(p.Advice, "kelpie queues pause default") {
			t.Errorf("the problem is %+v", p)
		}
		var job queue.Record
		for j, err := range s.client.Jobs(t.Context(), "default", queue.Delayed) {
			testkit.Check(t, err)
			if j.Attempts == 1 || job.ID == "" {
				job = j
			}
		}
		wait := testkit.Must(stuck.OfJob(t.Context(), s.client, job))
		latest := job.Errors[len(job.Errors)-1].At.Add(15 * time.Minute).Format("15:04:05")
		if wait.Stuck || !strings.Contains(wait.For, "every attempt of its kind has failed") || !strings.Contains(wait.For, latest) {
			t.Errorf("it waits for %q, want a wait until %s", wait.For, latest)
		}
		before := s.runsOf(job.ID)
		testkit.Must(s.client.Reschedule(t.Context(), "default", job.ID, 0, time.Time{}))
		pass(time.Second)
		if s.runsOf(job.ID) != before+1 {
			t.Errorf("after Reschedule, the job has run %d more times", s.runsOf(job.ID)-before)
		}
		s.recoverWithin(time.Minute, 5)
		pass(12 * time.Second) // a node may have to learn of the completions from Redis
		if p := s.problem("failing:kind:raw"); p.Key != "" {
			t.Errorf("after the outage there is still the problem %+v", p)
		}
		for text, want := range map[string]int{"its retries wait until a job completes": 2, "no longer put off: a job has completed": 2} {
			if got := strings.Count(s.log.String(), text); got != want {
				t.Errorf("the two nodes have logged %q %d times, want %d", text, got, want)
			}
		}
	})
}

// The free node pauses, because it guesses that its discards are its own fault. Its peer is busy, and proves nothing.
func TestAPauseWithoutProofLetsJobsThatExpireStart(t *testing.T) {
	inFleet(t, 1, func(t *testing.T, f *testFleet) {
		started := make(chan time.Time, 1)
		for _, name := range []string{"a", "b"} {
			c := f.config(name)
			c.Gossip, c.Workers, c.DrainTimeout = gossipOff, 1, time.Millisecond
			f.start(c, func(n *Node) {
				Handle(n, raw, func(ctx context.Context, j *queue.Job[[]byte]) error {
					switch string(j.In) {
					case "long":
						waits.Sleep(ctx, time.Hour)
					case "valid":
						started <- time.Now()
					default:
						pass(100 * time.Millisecond)
						return queue.Discard(errors.New("no such customer"))
					}
					return nil
				})
			})
		}
		pass(2 * time.Second)
		f.enqueue("raw", "long")
		pass(time.Second)
		f.enqueueRaw(30, "invalid", queue.JobOptions{})
		began := time.Now()
		f.enqueue("raw", "valid", queue.JobOptions{Expires: 20 * time.Second})
		select {
		case <-started:
		case <-time.After(3 * time.Second):
			t.Fatalf("the valid job has not started within %v", time.Since(began))
		}
		if q := f.queue("default"); q.Waiting < 10 {
			t.Errorf("only %d jobs still wait, so the node has not paused", q.Waiting)
		}
	})
}
