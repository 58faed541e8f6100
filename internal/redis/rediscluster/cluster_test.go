package rediscluster_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/rs/zerolog"

	"github.com/kelpiehq/kelpie/chaos/redisserver"
	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/redis/rediscluster"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/nodestore"
	"github.com/kelpiehq/kelpie/internal/store/redisurl"
	"github.com/kelpiehq/kelpie/internal/store/sweepstore"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/node"
	"github.com/kelpiehq/kelpie/queue"
)

func TestMain(m *testing.M) {
	redistest.SideBySide(8)
	redistest.Main(m)
}

// on has a queue of each master. The last one also has the shared keys.
var on = []string{"b", "c", "a"}

const home, patience = 2, 30 * time.Second

// world is a cluster with a client. For example:
//
//	w := newWorld(t, redisserver.ClusterOptions{Replicas: true})
//	w.enqueue("quick", queue.JobOptions{Queue: on[0]})
//	w.replaceFirstMaster()
//	w.enqueue("quick", queue.JobOptions{Queue: on[0]}) // fails the test unless the client finds the new master
type world struct {
	*redisserver.Cluster
	t     *testing.T
	ctx   context.Context
	url   string
	jobs  *queue.Client
	ended chan string // the queues of jobs of the kind hold whose context has ended
}

func newWorld(t *testing.T, o redisserver.ClusterOptions) *world {
	testkit.Slow(t)
	t.Parallel()
	w := &world{Cluster: redistest.Cluster(t, o), t: t, ctx: t.Context(), ended: make(chan string, 100)}
	w.url = w.URL()
	w.jobs = w.client(must(queue.Open(w.url)))
	return w
}

func must[T any](v T, err error) T { return testkit.Must(v, err) }

func (w *world) ok(what string, err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatalf("%s: %v", what, err)
	}
}

func (w *world) client(rdb redis.UniversalClient) *queue.Client {
	c := must(queue.New(rdb, queue.Options{Patience: patience}))
	w.t.Cleanup(func() { _ = c.Close(); _ = rdb.Close() })
	return c
}

func (w *world) admin(server int) *redis.Client {
	rdb := redisserver.NewClient(w.Servers()[server].Addr(), "")
	w.t.Cleanup(func() { _ = rdb.Close() })
	return rdb
}

func (w *world) try(kind string, o queue.JobOptions) error {
	_, err := w.jobs.Enqueue(w.ctx, queue.Request{Kind: kind, JobOptions: o})
	return err
}

func (w *world) enqueue(kind string, o queue.JobOptions) {
	w.t.Helper()
	w.ok("enqueue", w.try(kind, o))
}

func (w *world) until(what string, ok func() bool) {
	w.t.Helper()
	testkit.Within(w.t, patience, what, ok)
}

func (w *world) counts(name string) queue.QueueInfo {
	all, _ := store.Of(w.jobs).Describe(w.ctx, name)
	return append(all, queue.QueueInfo{})[0]
}

// start runs a node. The kind quick returns at once, and hold when its context ends.
func (w *world) start(queues ...string) {
	c := node.Config{Redis: w.url, Name: "n1", Gossip: "off", Lease: 9 * time.Second, DrainTimeout: time.Millisecond, Log: zerolog.New(testkit.Log(w.t, "n1"))}
	for _, name := range queues {
		c.Queues = append(c.Queues, node.Queue{Name: name})
	}
	n := must(node.New(c))
	node.Handle(n, queue.Define[[]byte]("quick"), func(context.Context, *queue.Job[[]byte]) error { return nil })
	node.Handle(n, queue.Define[[]byte]("hold"), func(ctx context.Context, j *queue.Job[[]byte]) error {
		<-ctx.Done()
		w.ended <- j.Queue
		return ctx.Err()
	})
	var running sync.WaitGroup
	running.Go(func() {
		if err := n.Run(w.ctx); w.ctx.Err() == nil {
			w.t.Errorf("the node has ended: %v", err)
		}
	})
	w.t.Cleanup(running.Wait)
	w.until("the node sweeps", func() bool { return n.Status().Sweeper })
}

func (w *world) hold(name string) {
	w.enqueue("hold", queue.JobOptions{Queue: name})
	w.until("the job runs", func() bool { return w.counts(name).Active == 1 })
}

func TestSlots(t *testing.T) {
	for key, want := range map[string]int{"123456789": 0x31c3, "kelpie:{a}:jobs": 15495, "{b}{c}": 3300, "": 0} {
		if got := rediscluster.Slot(key); got != want {
			t.Errorf("slot of %q: %d, want %d", key, got, want)
		}
	}
	if got := rediscluster.Slot(jobdata.SharedName) * redisserver.Masters / rediscluster.Slots; got != home {
		t.Errorf("master %d has the shared keys", got)
	}
}

func TestAddressesNameTheirFaults(t *testing.T) {
	for address, want := range map[string]string{
		"redis+cluster://u:secret@a,,b":      "host:port",
		"redis+cluster://u:secret@a,b:x":     "port",
		"redis+cluster://u:secret@a/3":       "database 0",
		"redis+cluster://u:secret?x@a":       "percent-encoded",
		"redis+cluster://u:secret@a?ca=file": "rediss",
	} {
		if _, err := queue.Open(address); !errors.Is(err, queue.ErrBadInput) || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "secret") {
			t.Errorf("%s: %v, want %q and no password", address, err, want)
		}
	}
	if _, got, err := redisurl.Endpoints("rediss+cluster://a, [::1]:7000/0"); fmt.Sprint(got) != "[a:6379 [::1]:7000]" {
		t.Errorf("servers %v, %v", got, err)
	}
	w := &world{t: t, ctx: t.Context()}
	w.jobs = w.client(must(queue.Open("redis+cluster://" + redistest.Shared(t).Addr())))
	if err := w.try("quick", queue.JobOptions{}); !errors.Is(err, queue.ErrBadInput) || !strings.Contains(err.Error(), "leave +cluster out") {
		t.Errorf("a single server: %v", err)
	}
}

// More queues than get a blocking call, with one address and the user of deploy/users.acl.
func TestManyQueuesWithTheLeastRights(t *testing.T) {
	w := newWorld(t, redisserver.ClusterOptions{})
	line := regexp.MustCompile(`(?m)^user kelpie-cluster off (.*)$`).FindSubmatch(must(os.ReadFile("../../../deploy/users.acl")))[1]
	for i := range on {
		w.ok("make the user", w.admin(i).ACLSetUser(w.ctx, "least", strings.Fields(string(line)+" on >pw -cluster|slots")...).Err())
	}
	w.url = "redis+cluster://least:pw@" + w.Servers()[0].Addr()
	w.jobs = w.client(must(queue.Open(w.url)))
	if err := w.try("quick", queue.JobOptions{}); !errors.Is(err, queue.ErrRefused) || !strings.Contains(err.Error(), "ACL SETUSER least +cluster|slots") {
		t.Errorf("without the right: %v", err)
	}
	for i := range on {
		w.ok("give the right", w.admin(i).ACLSetUser(w.ctx, "least", strings.Fields(string(line)+" on")...).Err())
	}
	w.ok("optional rights", store.Of(w.jobs).CheckOptional(w.ctx))
	var names []string
	for i := range store.MaxBlocking + 8 {
		names = append(names, fmt.Sprint("q", i))
		w.enqueue("quick", queue.JobOptions{Queue: names[i], ID: "1", Await: true})
	}
	woken, waiter := map[string]bool{"": true}, must(queue.Open(w.url, func(o *redis.Options) { o.PoolSize = 50 }))
	waits := store.Of(w.client(waiter))
	w.until("each token is taken", func() bool {
		woken[must(waits.WaitForJobs(w.ctx, names, time.Second))] = true
		return len(woken) > len(names)
	})
	_ = waiter.Close()
	var callers sync.WaitGroup
	defer callers.Wait()
	for _, name := range names {
		callers.Go(func() {
			ctx, cancel := context.WithTimeout(w.ctx, patience)
			defer cancel()
			if r, err := w.jobs.Wait(ctx, name, "1"); r.State != queue.Completed {
				t.Errorf("queue %s: %s, %v", name, r.State, err)
			}
		})
	}
	w.start(names...)
}

func TestWaitAsksTheMasterThatWrote(t *testing.T) {
	w := newWorld(t, redisserver.ClusterOptions{Replicas: true})
	confirmed := queue.JobOptions{Queue: on[0], WaitReplicas: 1}
	line := regexp.MustCompile(`(?m)^user enqueue off (.*)$`).FindSubmatch(must(os.ReadFile("../../../deploy/users.acl")))[1]
	for i := range on {
		w.ok("make the user", w.admin(i).ACLSetUser(w.ctx, "enqueue", strings.Fields(string(line)+" on >pw")...).Err())
	}
	w.jobs = w.client(must(queue.Open("redis+cluster://enqueue:pw@" + w.Servers()[0].Addr())))
	w.until("the replica confirms", func() bool { return w.try("quick", confirmed) == nil })
	theirs := w.client(redis.NewClusterClient(&redis.ClusterOptions{Addrs: []string{w.Servers()[0].Addr()}}))
	w.Servers()[redisserver.Masters].Kill()
	for _, w.jobs = range []*queue.Client{w.jobs, theirs} {
		if err := w.try("quick", confirmed); !errors.Is(err, queue.ErrUnconfirmed) {
			t.Errorf("confirmed without a replica: %v", err)
		}
	}
}

func TestEachMasterHasItsClock(t *testing.T) {
	ahead := func(i int) time.Duration { return time.Duration(i) * 10 * time.Minute }
	w := newWorld(t, redisserver.ClusterOptions{Each: func(i int, o *redisserver.Options) error { return o.ShiftClock(ahead(i)) }})
	for _, name := range on {
		w.enqueue("quick", queue.JobOptions{Queue: name, Delay: time.Hour})
	}
	for i, due := range sweepstore.Of(w.jobs).NextDue(w.ctx, on) {
		if due.In.Round(5*time.Minute) != time.Hour {
			t.Errorf("wrong due time: %+v", due)
		}
		if got := time.Until(time.UnixMilli(must(store.Of(w.jobs).ServerTime(w.ctx, on[i])))); got.Round(5*time.Minute) != ahead(i) {
			t.Errorf("commands to master %d carry the wrong clock: %v ahead", i, got)
		}
	}
	w.ok("move", w.MoveSlot(w.ctx, on[0], w.Servers()[1], nil))
	w.enqueue("quick", queue.JobOptions{Queue: on[0]}) // by the old clock it is 10 minutes old
}

func TestRedirectsMeanAgainSoon(t *testing.T) {
	w := newWorld(t, redisserver.ClusterOptions{})
	o, done := queue.JobOptions{Queue: on[0]}, make(chan error, 1)
	w.enqueue("quick", o)
	// refused returns when the client has been told so more often than it repeats at once.
	refused := func(admin *redis.Client, words string) {
		go func() { done <- w.try("quick", o) }()
		often := regexp.MustCompile(`errorstat_(` + words + `):count=\d\d`)
		w.until("it is refused", func() bool { return len(done) > 0 || often.MatchString(admin.Info(w.ctx, "errorstats").Val()) })
	}
	w.ok("move", w.MoveSlot(w.ctx, on[0], w.Servers()[1], func() { refused(w.admin(0), "TRYAGAIN|ASK") }))
	w.ok("enqueue while the slot moves", <-done)
	slot, owner := rediscluster.Slot(on[0]), w.admin(1)
	w.ok("drop the slot", owner.ClusterDelSlots(w.ctx, slot).Err())
	w.until("the slot has no master", func() bool { _, err := w.jobs.Job(w.ctx, on[0], "1"); return !errors.Is(err, queue.ErrNoJob) })
	if _, err := w.jobs.Job(w.ctx, on[0], "1"); !errors.Is(err, queue.ErrBusy) {
		t.Errorf("a slot without a master is not busy: %v", err)
	}
	go func() { done <- w.try("quick", o) }()
	w.ok("serve the slot", owner.Do(w.ctx, "cluster", "setslot", slot, "node", owner.ClusterMyID(w.ctx).Val()).Err())
	w.ok("enqueue without a master", <-done)
	w.until("each job is there once", func() bool { return w.counts(on[0]).Waiting == 3 })
}

// The new master lacks the result of a job. The node would notice only after a minute.
func TestAFailoverStartsAReconciliation(t *testing.T) {
	w := newWorld(t, redisserver.ClusterOptions{Replicas: true})
	w.start(on...)
	w.hold(on[0])
	w.enqueue("quick", queue.JobOptions{Queue: on[0], ID: "lost", Delay: time.Hour})
	s := store.Of(w.jobs)
	w.ok("make it active", s.Redis.Eval(w.ctx, "redis.call('DEL', KEYS[1]) return redis.call('HSET', KEYS[2], 'lost', ARGV[1])",
		s.Keys.List(on[0], []string{"delayed", "active"}), "1 "+must(nodestore.Of(w.jobs).Nodes(w.ctx))[0].Session).Err())
	w.ok("fail over", w.admin(redisserver.Masters).ClusterFailover(w.ctx).Err())
	w.until("the job runs again", func() bool { return w.counts(on[0]).Totals.Completed == 1 })
}

func TestAnIdleClientFindsTheNewMaster(t *testing.T) {
	w := newWorld(t, redisserver.ClusterOptions{Replicas: true})
	w.enqueue("quick", queue.JobOptions{Queue: on[0]})
	w.replaceFirstMaster()
	w.enqueue("quick", queue.JobOptions{Queue: on[0]})
}

func (w *world) replaceFirstMaster() {
	w.Servers()[0].Kill()
	w.ok("take over", w.admin(redisserver.Masters).Do(w.ctx, "cluster", "failover", "takeover").Err())
	for i := 1; i < len(w.Servers()); i++ {
		admin := w.admin(i)
		w.until("all know it", func() bool {
			//lint:ignore SA1019 Redis 6.2 has no CLUSTER SHARDS
			return !strings.Contains(fmt.Sprint(admin.ClusterSlots(w.ctx).Val()), w.Servers()[0].Addr())
		})
	}
}

func TestHandlersGoOnWithoutTheSharedKeys(t *testing.T) {
	w := newWorld(t, redisserver.ClusterOptions{})
	w.start(on...)
	w.hold(on[0])
	w.hold(on[home])
	w.Servers()[home].Pause()
	defer w.Servers()[home].Resume()
	w.until("a handler is cancelled", func() bool { return len(w.ended) > 0 })
	w.enqueue("quick", queue.JobOptions{Queue: on[0], Delay: 10 * time.Millisecond})
	w.until("a delayed job runs", func() bool { return len(w.ended) > 1 || w.counts(on[0]).Totals.Completed == 1 })
	if <-w.ended != on[home] || len(w.ended) > 0 {
		t.Error("a handler of a healthy master was cancelled")
	}
}

func TestTheSweeperGoesOnWhileAMasterIsAway(t *testing.T) {
	w := newWorld(t, redisserver.ClusterOptions{})
	w.enqueue("quick", queue.JobOptions{Queue: on[0]})
	w.enqueue("quick", queue.JobOptions{Queue: on[1], Delay: time.Hour})
	w.start(on[home])
	w.Servers()[1].Pause()
	defer w.Servers()[1].Resume()
	s := store.Of(w.jobs)
	must(s.Heartbeat(w.ctx, store.Heartbeat{Session: "n2-1"}))
	must(must(jobrun.NewSession(s, "n2-1")).Fetch(w.ctx, on[0], jobrun.Fetch{Want: 1}))
	must(s.Heartbeat(w.ctx, store.Heartbeat{Session: "n2-1", Bye: true}))
	// A sweeper that waits for the other master each time would need a minute.
	w.until("the sweeper recovers a job and promotes 100, one after the other", func() bool {
		q := w.counts(on[0])
		if q.Delayed == 0 {
			w.enqueue("quick", queue.JobOptions{Queue: on[0], Delay: 120 * time.Millisecond})
		}
		return q.Totals.Stalled == 1 && q.Totals.Promoted >= 100
	})
}
