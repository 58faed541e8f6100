package rediscluster_test

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/chaos/redisserver"
	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

// dialWith returns a client of the cluster with its own way to connect.
func (w *world) dialWith(parameters string, dial func(ctx context.Context, addr string) (net.Conn, error)) *queue.Client {
	return w.client(must(queue.Open(w.url+parameters, func(o *redis.Options) {
		o.Dialer = func(ctx context.Context, _, addr string) (net.Conn, error) { return dial(ctx, addr) }
	})))
}

// A server of another cluster gets the address of a master, which is also a seed. Its first
// server has the slot of the queue, and its second one redirects.
func TestAClientStaysWithItsCluster(t *testing.T) {
	w := newWorld(t, redisserver.ClusterOptions{Replicas: true})
	other := &world{Cluster: redistest.Cluster(t, redisserver.ClusterOptions{}), t: t, ctx: w.ctx}
	other.jobs = other.client(must(queue.Open(other.URL())))
	o, admin := queue.JobOptions{Queue: on[0]}, w.jobs
	var reused atomic.Bool
	var idle []*queue.Client
	for _, successor := range other.Servers()[:2] {
		w.jobs = w.dialWith("", func(ctx context.Context, addr string) (net.Conn, error) {
			if reused.Load() && addr == w.Servers()[0].Addr() {
				addr = successor.Addr()
			}
			return new(net.Dialer).DialContext(ctx, "tcp", addr)
		})
		w.until("the replica has a job", func() bool { return w.try("quick", queue.JobOptions{Queue: on[0], WaitReplicas: 1}) == nil })
		idle = append(idle, w.jobs)
	}
	w.replaceFirstMaster()
	reused.Store(true)
	w.jobs = admin
	before := w.counts(on[0]).Waiting
	for _, w.jobs = range idle {
		w.enqueue("quick", o)
	}
	if here, there := w.counts(on[0]).Waiting-before, other.counts(on[0]).Waiting; here != 2 || there != 0 {
		t.Fatalf("%d jobs are in the cluster, and %d in the other one", here, there)
	}
	for _, s := range w.Servers()[1:] {
		s.Kill()
	}
	w.until("a seed leads to the cluster that has replaced it", func() bool { return w.try("quick", o) == nil })
	if got := other.counts(on[0]).Waiting; got == 0 {
		t.Error("the new cluster has no job")
	}
}

func TestServersNeedNotAnnounceAHost(t *testing.T) {
	w := newWorld(t, redisserver.ClusterOptions{Options: redisserver.Options{Args: []string{"--cluster-preferred-endpoint-type", "unknown-endpoint"}}})
	for _, name := range on {
		w.enqueue("quick", queue.JobOptions{Queue: name})
	}
	w.ok("move", w.MoveSlot(w.ctx, on[0], w.Servers()[1], nil))
	w.enqueue("quick", queue.JobOptions{Queue: on[0]})
	w.start(on...)
	w.until("the jobs run", func() bool { return w.counts(on[0]).Totals.Completed == 2 })
}

// slowConn delays each request.
type slowConn struct{ net.Conn }

func (c slowConn) Write(p []byte) (int, error) {
	<-time.After(550 * time.Millisecond)
	return c.Conn.Write(p)
}

func TestTheTimeoutsOfTheAddressApply(t *testing.T) {
	w := newWorld(t, redisserver.ClusterOptions{})
	far := w.dialWith("?dial_timeout=60s&read_timeout=60s", func(ctx context.Context, addr string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, "tcp", addr)
		return slowConn{conn}, err
	})
	_, err := store.Of(far).Info(w.ctx)
	w.ok("ask the masters", err)
}
