package conns

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/rs/zerolog"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/redis/rediscluster"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/node/internal/loglimit"
	"github.com/kelpiehq/kelpie/node/internal/waits"
	"github.com/kelpiehq/kelpie/queue"
)

func TestMain(m *testing.M) { redistest.Main(m) }

func connect(t *testing.T, server *redistest.Server) *Set {
	r := testkit.Must(New(Options{Address: server.URL(), Prefix: redistest.Prefix(t), Log: zerolog.Nop(), Limiter: loglimit.New()}))
	t.Cleanup(r.Close)
	return r
}

func TestDataOfAnotherFormatStopsAllCallsButHeartbeats(t *testing.T) {
	t.Parallel()
	r := connect(t, redistest.Shared(t))
	w := testkit.Must(r.NewWaiter())
	defer w.Close()
	rdb, api, err := r.Connect(2, CallTimeout)
	testkit.Check(t, err)
	defer rdb.Close()
	expect := func(when string, want error) {
		t.Helper()
		testkit.Check(t, r.ControlClient.Ping(t.Context()).Err())
		for name, c := range map[string]*queue.Client{"data": r.Data, "flows": r.Flows, "waiter": w.Client, "api": api} {
			if err := store.Of(c).Redis.Ping(t.Context()).Err(); !errors.Is(err, want) {
				t.Errorf("%s: %s got %v, want %v", when, name, err, want)
			}
		}
		for _, enqueued := range api.EnqueueMany(t.Context(), []queue.Request{{Kind: "a"}, {Kind: "b", JobOptions: queue.JobOptions{Queue: "other"}}}) {
			if !errors.Is(enqueued.Err, want) {
				t.Errorf("%s: an enqueue got %v, want %v", when, enqueued.Err, want)
			}
		}
	}
	r.SeeHeartbeat(queue.ErrFormat)
	expect("after a heartbeat found another format", queue.ErrFormat)
	r.SeeHeartbeat(queue.ErrUnreachable)
	expect("after a heartbeat without a reply", queue.ErrFormat)
	r.SeeHeartbeat(nil)
	expect("after a good heartbeat", nil)
}

func TestOnlyLastingFailuresOfRedisAffectReadiness(t *testing.T) {
	t.Parallel()
	testkit.Bubble(t, func(t *testing.T) {
		r := &Set{o: Options{Log: zerolog.Nop(), Limiter: loglimit.New()}}
		r.Failed("stopping", context.Canceled)
		r.Warn("optional", queue.ErrBusy)
		time.Sleep(2 * failureAfter) // virtual
		r.Failed("heartbeat", queue.ErrUnreachable)
		if err := r.Ready(); err != nil || !r.IsFailing("heartbeat") {
			t.Errorf("at the first failure: %v, want a ready node whose heartbeat fails", err)
		}
		time.Sleep(2 * failureAfter) // virtual
		if err := r.Ready(); !errors.Is(err, queue.ErrUnreachable) {
			t.Errorf("while it lasts: %v", err)
		}
		r.Answered("heartbeat")
		testkit.Check(t, r.Ready())
	})
}

func TestAwaitLastsUntilRedisAnswersOrTheNodeStops(t *testing.T) {
	t.Parallel()
	server := redistest.Dedicated(t)
	r := connect(t, server)
	server.Kill()
	await := func(ctx context.Context, result chan<- error) {
		_, err := r.Await(ctx)
		result <- err
	}
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	stopped, patient := make(chan error, 1), make(chan error, 1)
	go await(ctx, stopped)
	go await(t.Context(), patient)
	testkit.Eventually(t, "the outage is noticed", r.Waited.Load)
	stop()
	if err := <-stopped; !errors.Is(err, waits.ErrStopped) {
		t.Errorf("a stopped wait returned %v", err)
	}
	server.Restart()
	testkit.Check(t, <-patient)
}

func TestCallsAreMeasuredByTheirScript(t *testing.T) {
	t.Parallel()
	r := connect(t, redistest.Shared(t))
	mark := func() {
		testkit.Must(store.Of(r.Data).Mark(t.Context(), jobdata.SharedName, store.Marker{Owner: "n1"}))
	}
	var calls []string
	r.Measure(func(name string, _ time.Duration, cause string) { calls = append(calls, name+cause) })
	mark() // connects, and loads the script
	calls = nil
	mark()
	rdb := store.Of(r.Data).Redis
	testkit.Must(rediscluster.Whole(rdb).Pipelined(t.Context(), func(p redis.Pipeliner) error {
		p.Ping(t.Context())
		p.Ping(t.Context())
		return nil
	}))
	rdb.XRead(t.Context(), &redis.XReadArgs{Streams: []string{redistest.Prefix(t), "0"}, Block: -1})
	if want := []string{"mark", "plain"}; !slices.Equal(calls, want) {
		t.Errorf("measured %q, want %q", calls, want)
	}
}

func TestAWaiterEndsItsBlockingCall(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		end  func(*Waiter)
		next error // of the next call
	}{
		"an interrupt allows further calls": {(*Waiter).Interrupt, nil},
		"a closed waiter refuses them":      {(*Waiter).Close, redis.ErrClosed},
	} {
		t.Run(name, func(t *testing.T) {
			server := redistest.Dedicated(t)
			w, observer := testkit.Must(connect(t, server).NewWaiter()), server.Client(t)
			defer w.Close()
			ended := make(chan error, 1)
			go func() { ended <- w.client.BLPop(t.Context(), 0, "empty").Err() }()
			testkit.Eventually(t, "the call blocks", func() bool {
				return strings.Contains(observer.Info(t.Context(), "clients").Val(), "blocked_clients:1")
			})
			tt.end(w)
			testkit.Eventually(t, "the call ends", func() bool { return len(ended) == 1 })
			if err := w.client.Ping(t.Context()).Err(); !errors.Is(err, tt.next) {
				t.Errorf("the next call got %v, want %v", err, tt.next)
			}
		})
	}
}
