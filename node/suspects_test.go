package node

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/internal/testkit/virtual"
	"github.com/kelpiehq/kelpie/node/internal/waits"
	"github.com/kelpiehq/kelpie/queue"
)

// crashingFleet has nodes that start again a second after each crash. A payload is a
// duration. With "poison " before it, the job then crashes its node.
type crashingFleet struct{ *testFleet }

func (h *testCluster) startCrashingFleet(workers int, names ...string) *crashingFleet {
	f := &crashingFleet{&testFleet{testCluster: h}}
	for _, name := range names {
		c := f.config(name)
		c.Workers, c.Gossip, c.DrainTimeout = workers, gossipOff, time.Millisecond
		c.Breaker = map[string]BreakerMode{"*": BreakerOff} // they would hold jobs too
		c.Log = c.Log.Level(zerolog.ErrorLevel)
		var dying sync.WaitGroup
		h.t.Cleanup(dying.Wait)
		f.repeat(func(ctx context.Context) {
			f.runNode(ctx, c, &dying)
			waits.Sleep(ctx, time.Second)
		})
	}
	return f
}

// runNode returns when the node is killed.
func (f *crashingFleet) runNode(ctx context.Context, c Config, dying *sync.WaitGroup) {
	host := &machine{}
	life, end := context.WithCancel(ctx)
	defer end()
	c.redis, c.Abort = host.redis, life.Done()
	n := testkit.Must(New(c))
	Handle(n, raw, func(_ context.Context, j *queue.Job[[]byte]) error {
		text, isPoison := strings.CutPrefix(string(j.In), "poison ")
		if waits.Sleep(life, testkit.Must(time.ParseDuration(text))) && isPoison {
			host.die()
			end()
		}
		return life.Err()
	})
	dying.Go(func() { _ = n.Run(life) })
	<-life.Done()
}

// await returns how long it takes until the default queue is in a state. It fails after most.
func (f *crashingFleet) await(most time.Duration, what string, holds func(queue.QueueInfo) bool) time.Duration {
	f.t.Helper()
	began := time.Now()
	for q := f.queue("default"); !holds(q); q = f.queue("default") {
		if time.Since(began) > most {
			f.t.Fatalf("not within %v: %s; %d active, %d completed, %d dead", most, what, q.Active, q.Totals.Completed, q.Dead)
		}
		pass(time.Second)
	}
	return time.Since(began)
}

// addSuspects enqueues jobs that have seen two crashes, and returns their ids.
func (h *testCluster) addSuspects(count int, payload string, o queue.JobOptions) (ids []string) {
	records := map[string]string{}
	for _, r := range raw.EnqueueMany(h.t.Context(), h.client, slices.Repeat([][]byte{[]byte(payload)}, count), o) {
		testkit.Check(h.t, r.Err)
		ids, records[r.ID] = append(ids, r.ID), "0 2 0 2"
	}
	testkit.Check(h.t, h.rdb.HSet(h.t.Context(), h.prefix+":{default}:tries", records).Err())
	return ids
}

func TestAllWorkersSoonRunAgainAfterTwoCrashes(t *testing.T) {
	testkit.Slow(t)
	t.Parallel()
	for _, tt := range []struct {
		workers, jobs int
		payload       string
		most          time.Duration
	}{{200, 200, "2s", 10 * time.Second}, {4, 4, "1h", 70 * time.Second}} {
		t.Run(fmt.Sprint(tt.jobs, " jobs of ", tt.payload), func(t *testing.T) {
			virtual.Only(t, func(t *testing.T) {
				h := newTestCluster(t)
				h.addSuspects(tt.jobs, tt.payload, queue.JobOptions{Timeout: 2 * time.Hour})
				f := h.startCrashingFleet(tt.workers, "a")
				took := f.await(tt.most, "all jobs have started", func(q queue.QueueInfo) bool { return q.Waiting+q.Delayed == 0 })
				t.Logf("the last job starts after %v", took)
			})
		})
	}
}

// The poison is late, so that the nodes have made more room when it crashes them. Two attempts
// allow the fewest crashes.
func TestAPoisonJobAmongManySuspectsDiesAlone(t *testing.T) {
	testkit.Slow(t)
	t.Parallel()
	for _, tt := range []struct {
		workers, jobs   int
		healthy, poison string
	}{{64, 120, "2s", "poison 1s"}, {4, 4, "40s", "poison 35s"}} {
		t.Run(fmt.Sprint(tt.jobs, " jobs of ", tt.healthy), func(t *testing.T) {
			virtual.Only(t, func(t *testing.T) {
				h, o := newTestCluster(t), queue.JobOptions{MaxAttempts: 2, Retention: 24 * time.Hour}
				healthy := h.addSuspects(tt.jobs, tt.healthy, o)
				poison := h.addSuspects(1, tt.poison, o)[0]
				f := h.startCrashingFleet(tt.workers, "a", "b")
				took := f.await(15*time.Minute, "all jobs have ended", func(q queue.QueueInfo) bool { return q.Waiting+q.Delayed+q.Active == 0 })
				r := f.job(poison)
				t.Logf("all have ended after %v; the poison has seen %d crashes", took, r.Stalls)
				if r.State != queue.Dead || r.Stalls > 7 {
					t.Errorf("the poison is %s after %d crashes", r.State, r.Stalls)
				}
				isHarmed := func(id string) bool { r := f.job(id); return r.State != queue.Completed || r.Attempts > 0 }
				if at := slices.IndexFunc(healthy, isHarmed); at >= 0 {
					t.Errorf("a healthy job has lost an attempt: %+v", f.job(healthy[at]))
				}
			})
		})
	}
}
