package outboxtest

import (
	"context"
	"errors"
	"fmt"
	"math"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/chaos/fault/proxy"
	"github.com/kelpiehq/kelpie/chaos/redisserver"
	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/sweepstore"
	"github.com/kelpiehq/kelpie/queue"
	"github.com/kelpiehq/kelpie/queue/outbox"
)

var impatient = queue.Options{Patience: time.Millisecond}

func aFailingQueueBlocksNoOther(f *fixture) {
	key := store.Of(f.client).Key("broken", "jobs")
	f.ok(f.redis().Set(f.ctx, key, "of another program", 0).Err())
	f.insertMany("ping", "broken")
	f.commit(job("good"))
	var reads atomic.Int64
	f.intercept(steps{afterRead: func(string) { reads.Add(1) }})
	f.background(f.relay.Run)
	relayed := func() bool { return f.relay.Info().Relayed == 1 }
	redistest.Eventually(f, "the other queue has its job", func() bool { return relayed() || reads.Load() > 50 })
	if !relayed() {
		f.Fatal("after 50 reads the other queue has no job")
	}
	redistest.Eventually(f, "the relay names the queue", func() bool { // it notes the error after the count
		info := f.relay.Info()
		return strings.Contains(info.Error, "broken") && info.Errors > 0
	})
	f.equal("bad rows", f.status().Bad, int64(0))
	f.ok(f.redis().Del(f.ctx, key).Err())
	redistest.Eventually(f, "the queue works again", func() bool { return f.status().Pending == 0 && f.relay.Info().Error == "" })
	f.want(0, 501)
}

func rowsWaitWhileRedisIsAway(f *fixture) {
	server := redistest.Dedicated(f)
	f.use(f.connect(server.URL(), impatient))
	server.Kill()
	f.commit(job(""))
	f.background(f.relay.Run)
	redistest.Eventually(f, "the relay reports the failure", func() bool { return f.relay.Info().Error != "" })
	f.equal("pending rows", f.status().Pending, int64(1))
	server.Restart()
	redistest.Eventually(f, "the relay works again", func() bool { return f.status().Pending == 0 && f.relay.Info().Error == "" })
	redistest.Eventually(f, "Redis answers", func() bool { return f.redis().Ping(f.ctx).Err() == nil })
	f.want(0, 1)
}

func rowsWaitWhileRedisIsFull(f *fixture) {
	server := redistest.Dedicated(f)
	f.use(f.connect(server.URL(), queue.Options{}))
	f.commit(job("")) // registers the queue
	f.flush()
	server.Config("maxmemory", "1")
	f.commit(job(""))
	if err := f.try(); !errors.Is(err, queue.ErrFull) {
		f.Fatalf("got %v, want ErrFull", err)
	}
	server.Config("maxmemory", "0")
	f.want(1, 1)
	f.flush()
	f.want(0, 2)
}

func rowsWaitWhileTheirQueueIsFull(f *fixture) {
	ids := f.commit(job("", queue.JobOptions{Unique: "a"}))
	f.flush()
	f.ok(f.client.SetLimits(f.ctx, queue.DefaultQueue, queue.Limits{Capacity: new(2)}))
	ids = append(ids, f.commit(job(""), job(""), job(""))...)
	f.commit(job("newer", queue.JobOptions{Unique: "a", OnDuplicate: queue.DuplicateReplace})) // it needs no room, but must not overtake
	if err := f.try(); !errors.Is(err, queue.ErrQueueFull) {
		f.Fatalf("got %v, want ErrQueueFull", err)
	}
	f.want(3, 2)
	info := f.relay.Info()
	f.equal("the report of the relay", fmt.Sprint(info.FullQueue, info.Error, info.Errors), fmt.Sprint(queue.DefaultQueue, "", int64(0)))

	f.commit(job("", queue.JobOptions{Queue: "other"}))
	ctx, stop := context.WithCancel(f.ctx)
	ran := make(chan error, 1)
	go func() { ran <- f.relay.Run(ctx) }()
	redistest.Eventually(f, "the row of another queue is relayed", func() bool { return f.status().Pending == 3 })
	stop()
	f.ok(<-ran)

	f.ok(f.client.SetLimits(f.ctx, queue.DefaultQueue, queue.Limits{Capacity: new(4)}))
	f.flush()
	f.equal("the waiting jobs", fmt.Sprint(f.waiting(queue.DefaultQueue)), fmt.Sprint(ids))
	f.equal("the payload", string(f.record(ids[0]).Payload), "newer")
	f.equal("the full queue", f.relay.Info().FullQueue, "")
}

func aRowStaysIfItsOutcomeIsUnknown(f *fixture) {
	server := redistest.Dedicated(f)
	way := f.proxy(server.Addr())
	f.use(f.connect("redis://"+way.Addr(), impatient))
	for i, fault := range []proxy.Action{proxy.Lose, proxy.DropReply} {
		f.commit(job(""))
		shot := way.Aim(proxy.Shot{Script: "enqueue", Times: math.MaxInt, Do: fault})
		if err := f.try(); !queue.IsUnknown(err) {
			f.Fatalf("got %v, want ErrUnknown", err)
		}
		shot.Cancel()
		f.equal("pending rows", f.status().Pending, int64(1))
		f.flush()
		f.want(0, i+1)
	}
}

// dieBeforeDelete enqueues the rows and leaves them in the table. A new relay follows.
func (f *fixture) dieBeforeDelete() {
	f.Helper()
	f.intercept(steps{beforeDelete: func() error { return errors.New("the relay has died") }})
	f.fails(f.try(), "the relay has died")
	f.use(f.client)
}

func aRowThatIsReadAgainMakesNoJob(f *fixture) {
	s, work := f.inMemory()
	f.commit(must(count.Request(1)), must(count.Request(2, queue.JobOptions{ID: "chosen"})), must(count.Request(3, queue.JobOptions{Unique: "key"})))
	f.dieBeforeDelete()
	f.equal("jobs", work(), []int{1, 2, 3})
	s.Advance(29 * 24 * time.Hour)
	f.want(3, 3)
	f.flush()
	f.want(0, 3)
}

func aRefusedUniqueJobHasAReceipt(f *fixture) {
	unique := queue.JobOptions{Unique: "key"}
	holder := must(f.client.Enqueue(f.ctx, job("holder", unique)))
	f.commit(job("refused", unique))
	f.dieBeforeDelete()
	must(f.client.Remove(f.ctx, queue.DefaultQueue, holder, false))
	f.flush()
	f.want(0, 1)
}

// A restore or a failover of the database gives a seq away again, and so does SQLite.
func aNewRowWithAnOldSeqIsNotDeleted(f *fixture) {
	ids := f.commit(job("old"))
	restore := sync.OnceFunc(func() {
		f.exec("DROP TABLE {table}")
		f.exec(must(f.table.Schema()))
		ids = append(ids, f.commit(job("new"))...)
	})
	f.intercept(steps{beforeDelete: func() error { restore(); return nil }})
	f.flush()
	f.equal("jobs", f.waiting("default"), ids)
}

// The relay pauses after its read, until another has relayed the row and the receipt has expired.
func aPausedRelayMakesNoSecondJob(f *fixture) {
	s, work := f.inMemory()
	other, pause := f.relay, func() {}
	f.intercept(steps{afterRead: func(string) { pause() }})
	f.commit(must(count.Request(1))) // now the relay knows the clock of Redis
	f.flush()
	f.commit(must(count.Request(2)))
	pause = sync.OnceFunc(func() {
		check(other.Flush(f.ctx))
		work()
		s.Advance(11 * time.Minute)
	})
	err := f.try()
	f.equal("receipts", f.redis().ZCard(f.ctx, f.key("relayed")).Val(), int64(0))
	f.want(0, 2)
	f.fails(err, "5 min")
	f.commit(must(count.Request(3)))
	f.flush()
	f.equal("jobs", work(), []int{3})
}

func receiptsAreShortenedAndDeleted(f *fixture) {
	key := f.key("relayed")
	wantLife := func(id string, life time.Duration) {
		f.Helper()
		expiry := time.UnixMilli(int64(f.redis().ZScore(f.ctx, key, id).Val()))
		if left := expiry.Sub(f.redis().Time(f.ctx).Val()); left > life || left < life-5*time.Minute {
			f.Fatalf("the receipt expires in %v, want %v", left, life)
		}
	}
	expire := func(id string) { f.ok(f.redis().ZAdd(f.ctx, key, redis.Z{Score: 1, Member: id}).Err()) }
	first := f.commit(job(""))[0]
	f.dieBeforeDelete()
	wantLife(first, 30*24*time.Hour)
	f.flush()
	wantLife(first, 10*time.Minute)

	expire(first)
	ids := f.commit(job(""), job(""))
	f.flush()
	f.equal("receipts after a pass", f.redis().ZRange(f.ctx, key, 0, -1).Val(), ids)
	expire(ids[0])
	must(sweepstore.Of(f.client).Trim(f.ctx, queue.DefaultQueue, 1, sweepstore.TrimCursor{}))
	f.equal("receipts after a trim", f.redis().ZRange(f.ctx, key, 0, -1).Val(), ids[1:])
}

func aRowStaysUntilAReplicaHasItsJob(f *fixture) {
	if !everything {
		f.Skip("WAIT takes seconds: make test-outbox runs it")
	}
	master := redistest.Dedicated(f, redistest.WithArgs("repl-diskless-sync-delay", "0"))
	f.client = f.connect(master.URL(), queue.Options{})
	f.relay = must(outbox.NewRelay(f.db, f.table, f.client, outbox.RelayOptions{Replicas: 1, Logger: silent}))
	id := f.commit(job(""))[0]
	for range 2 { // the second time the row has a receipt
		if err := f.try(); !errors.Is(err, queue.ErrUnconfirmed) {
			f.Fatalf("got %v, want ErrUnconfirmed", err)
		}
		f.want(1, 1)
	}
	replica := redistest.Dedicated(f).Client(f)
	host, port, _ := net.SplitHostPort(master.Addr())
	f.ok(replica.ReplicaOf(f.ctx, host, port).Err())
	redistest.Eventually(f, "the replica confirms the job", func() bool { return f.try() == nil })
	f.want(0, 1)
	f.equal("the replica has the job", replica.HExists(f.ctx, f.key("jobs"), id).Val(), true)
}

func TestAMasterThatHangsBlocksNoQueueOfAnother(t *testing.T) {
	needEverything(t)
	cluster := redistest.Cluster(t, redisserver.ClusterOptions{})
	f := newFixture(t, &server{name: "sqlite"})
	f.use(f.connect(cluster.URL(), queue.Options{}))
	masterOf := func(name string) *redisserver.Server {
		return must(cluster.MasterOf(f.ctx, store.Of(f.client).Key(name, "jobs")))
	}
	var requests []queue.Request
	var hanging, working string
	for i := range 12 {
		name := fmt.Sprint("q", i)
		requests = append(requests, job("", queue.JobOptions{Queue: name}), job("", queue.JobOptions{Queue: name, Unique: "key"}))
		if masterOf(name) == masterOf(jobdata.SharedName) {
			working = name
		} else {
			hanging = name
		}
	}
	f.commit(requests...)
	f.dieBeforeDelete()
	f.flush()
	f.want(0, 24)

	master := masterOf(hanging)
	master.Pause()
	f.insertMany("ping", hanging)
	f.commit(job("", queue.JobOptions{Queue: working}))
	f.background(f.relay.Run)
	redistest.Eventually(f, "the other queue has its job", func() bool { return f.status().Pending == 500 })
	master.Resume()
	redistest.Eventually(f, "all rows are relayed", func() bool { return f.status().Pending == 0 })
	f.want(0, 525)
}
