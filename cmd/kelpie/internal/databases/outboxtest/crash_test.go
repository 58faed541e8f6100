package outboxtest

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/chaos/fault/cluster"
	"github.com/kelpiehq/kelpie/chaos/fault/proxy"
	"github.com/kelpiehq/kelpie/chaos/process"
	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/store/nodestore"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/internal/testkit/testdb"
	"github.com/kelpiehq/kelpie/node"
	"github.com/kelpiehq/kelpie/queue"
	"github.com/kelpiehq/kelpie/queue/outbox"
)

// A crash run has rounds. In each, writers run transactions while a relay is killed.
const (
	rowsPerTx  = 10
	txPerRound = 200
	writers    = 6
	lateTxs    = 3 // the first transactions of each round
)

func rolledBack(tx int) bool { return tx%10 == 9 }

func buildKelpie(t *testing.T) string {
	dir := t.TempDir()
	program := filepath.Join(dir, "kelpie")
	if err := cluster.Build(t.Context(), "../../../../..", dir, program, nil); err != nil {
		t.Fatal(err)
	}
	return program
}

// startRelay starts a node that relays the table and runs none of its jobs.
func (f *fixture) startRelay(g *process.Group, program, name, redisURL string) *process.Child {
	return must(g.Start(process.Command{Name: name, Program: program, Args: []string{
		"node", "--name", name, "--redis", redisURL, "--gossip", "off", "--queues", "idle", "--outbox", f.url, "--outbox-table", f.table.Name,
	}}))
}

// startWorker runs the jobs of the kind count in this process.
func (f *fixture) startWorker(redisURL string, handle func(int)) {
	n := must(node.New(node.Config{Redis: redisURL, Name: "worker", Gossip: "off", Workers: 50, Queues: []node.Queue{{Name: "default"}, {Name: "other"}}, Logger: silent}))
	node.Handle(n, count, func(_ context.Context, j *queue.Job[int]) error {
		handle(j.In)
		return nil
	})
	f.background(n.Run)
	f.awaitNode("worker")
}

func (f *fixture) awaitNode(name string) {
	f.await("the node "+name+" runs", func() bool {
		nodes, _ := nodestore.Of(f.client).Nodes(f.ctx)
		return slices.ContainsFunc(nodes, func(n nodestore.NodeInfo) bool { return n.Name == name })
	})
}

// await is redistest.Eventually for long runs.
func (f *fixture) await(what string, done func() bool) {
	f.Helper()
	testkit.Within(f, 3*time.Minute, what, done)
}

type crashRun struct {
	*fixture
	program string
	group   *process.Group
	ways    [3]*proxy.Proxy // of each relay to Redis
	relays  [3]*process.Child
	started int

	runs   []atomic.Int32 // of the handler, by row
	newest atomic.Int64   // the highest row that has run, roughly

	lateCommits               atomic.Int64
	beforeDelete, afterDelete int // kills
}

// The id of a job is free again when it has completed, so only its receipt stops a second job.
func TestEachCommittedRowMakesOneJobThroughCrashes(t *testing.T) {
	needEverything(t)
	program := buildKelpie(t)
	onServers(t, func(t *testing.T, s *server) {
		rounds := 10
		if os.Getenv("KELPIE_TEST_LONG") != "" {
			rounds = 50
		}
		if s.name == "pgbouncer" {
			rounds /= 2
		}
		redis := redistest.Dedicated(t, redistest.WithAOF("always"))
		r := &crashRun{fixture: newFixture(t, s), program: program, group: testdb.Group(t), runs: make([]atomic.Int32, rounds*txPerRound*rowsPerTx)}
		r.client = r.connect(redis.URL(), queue.Options{})
		r.exec("CREATE TABLE orders (tx int PRIMARY KEY)")
		r.startWorker(redis.URL(), func(row int) {
			r.runs[row].Add(1)
			r.newest.Store(max(r.newest.Load(), int64(row)))
		})
		for i := range r.ways {
			r.ways[i] = r.proxy(redis.Addr())
			r.replace(i)
		}
		for round := range rounds {
			r.round(round, map[int]func(){rounds / 3: s.restart, 2 * rounds / 3: redis.Restart}[round])
		}
		r.judge(rounds)
	})
}

// replace starts relay i, and waits until it runs.
func (r *crashRun) replace(i int) {
	r.started++
	name := fmt.Sprint("relay-", r.started)
	r.relays[i] = r.startRelay(r.group, r.program, name, "redis://"+r.ways[i].Addr())
	r.awaitNode(name)
}

// round writes its transactions and kills a relay meanwhile. restart may be nil.
func (r *crashRun) round(round int, restart func()) {
	first := round * txPerRound
	var next atomic.Int64
	next.Store(int64(first))
	var late, others sync.WaitGroup
	held, release := context.WithCancel(r.ctx)
	defer release()
	if r.table.Dialect != outbox.SQLite { // it has one writer at a time
		for range lateTxs {
			tx := int(next.Add(1) - 1)
			var inserts atomic.Int64
			late.Go(func() {
				r.write(tx, func() { inserts.Add(1); <-held.Done() })
				if inserts.Load() == 1 { // else a restart has ended it
					r.lateCommits.Add(1)
				}
			})
			r.await("an insert", func() bool { return inserts.Load() > 0 })
		}
	}
	kill := r.aim(round)
	for range writers {
		others.Go(func() {
			for tx := int(next.Add(1) - 1); tx < first+txPerRound; tx = int(next.Add(1) - 1) {
				r.write(tx, func() {})
			}
		})
	}
	victim := kill()
	if restart != nil {
		restart()
	}
	r.replace(victim)
	r.await("a later row has run", func() bool { return r.newest.Load() >= int64(first+lateTxs)*rowsPerTx })
	release()
	late.Wait()
	others.Wait()
}

// write runs a transaction until its outcome is the planned one. The table orders tells whether a
// commit without a reply has happened.
func (r *crashRun) write(n int, beforeEnd func()) {
	requests := make([]queue.Request, rowsPerTx)
	for i := range requests {
		row := n*rowsPerTx + i
		requests[i] = must(count.Request(row, []queue.JobOptions{{}, {}, {}, {Queue: "other"}, {Unique: fmt.Sprint(row)}}[i%5]))
	}
	attempt := func() error {
		tx, err := r.db.BeginTx(r.ctx, nil)
		if err != nil {
			return err
		}
		defer tx.Rollback() // does nothing after a commit
		if _, err := tx.Exec(r.sql("INSERT INTO orders VALUES (?)"), n); err != nil {
			return err
		}
		if _, err := r.table.Enqueue(r.ctx, tx, requests...); err != nil {
			return err
		}
		if beforeEnd(); rolledBack(n) {
			return nil
		}
		return tx.Commit()
	}
	for attempt() != nil && r.ctx.Err() == nil {
		time.Sleep(20 * time.Millisecond)
		if r.db.QueryRowContext(r.ctx, r.sql("SELECT tx FROM orders WHERE tx = ?"), n).Scan(new(int)) == nil {
			return
		}
	}
}

// aim prepares the kill of a round. kill waits for its moment, and returns the relay that it has hit.
// Of five kills, three come between the enqueue and the DELETE, one before the receipts are
// shortened, and one at any moment. The proxy keeps the relay at that step until it is dead.
func (r *crashRun) aim(round int) (kill func() int) {
	if round%5 == 4 {
		return func() int {
			time.Sleep(rand.N(200 * time.Millisecond))
			i := rand.N(len(r.relays))
			r.kill(i)
			return i
		}
	}
	var shots [3]*proxy.Aimed
	var lastRow [3]atomic.Value
	for i, way := range r.ways {
		shot := proxy.Shot{Script: "receipts", Times: math.MaxInt, Do: proxy.Lose}
		if round%5 != 3 {
			shot.Script, shot.Do = "enqueue", proxy.DropReply
			shot.If = func(args []string) bool {
				_, uuid, _ := strings.Cut(args[len(args)-2], " ")
				lastRow[i].Store(uuid)
				return true
			}
		}
		shots[i] = way.Aim(shot)
	}
	return func() (i int) {
		r.await("a relay comes to the step", func() bool {
			i = slices.IndexFunc(shots[:], func(a *proxy.Aimed) bool { return a.Hits() > 0 })
			return i >= 0
		})
		r.kill(i)
		if uuid := lastRow[i].Load(); uuid != nil {
			r.beforeDelete += r.count("SELECT count(*) FROM {table} WHERE uuid = ?", uuid)
		} else {
			r.afterDelete++
		}
		for _, shot := range shots {
			shot.Cancel()
		}
		return i
	}
}

func (r *crashRun) kill(i int) {
	if r.relays[i].HasEnded() {
		r.Fatalf("%s has ended by itself", r.relays[i].Name())
	}
	r.relays[i].Kill()
}

// judge compares rows and jobs. If each committed row has run and Redis has stored as many jobs,
// each has made one. A job can run twice after the restart of Redis.
func (r *crashRun) judge(kills int) {
	r.await("all rows are relayed, and all jobs have run", func() bool {
		time.Sleep(100 * time.Millisecond)
		if r.status().Pending > 0 {
			return false
		}
		queues, err := r.client.Queues(r.ctx)
		return err == nil && !slices.ContainsFunc(queues, func(q queue.QueueInfo) bool { return q.Waiting+q.Delayed+q.Active > 0 })
	})
	for i := range r.relays {
		r.kill(i)
	}
	var committed, lost, uncommitted, ranAgain int
	for row := range r.runs {
		runs := int(r.runs[row].Load())
		if rolledBack(row / rowsPerTx) {
			uncommitted += runs
			continue
		}
		committed++
		lost += 1 - min(runs, 1)
		ranAgain += max(runs-1, 0)
	}
	r.Logf("%s: %d rows, %d committed, %d late commits; %d kills, %d between enqueue and DELETE, %d after it; %d jobs, %d lost, %d of rolled back rows, %d ran again",
		r.server.name, len(r.runs), committed, r.lateCommits.Load(), kills, r.beforeDelete, r.afterDelete, r.stored(), lost, uncommitted, ranAgain)
	r.equal("committed rows", r.count("SELECT count(*) FROM orders")*rowsPerTx, committed)
	r.equal("lost jobs, jobs of rolled back rows, and bad rows", []int{lost, uncommitted, int(r.status().Bad)}, []int{0, 0, 0})
	r.want(0, committed)
	if r.beforeDelete == 0 {
		r.Error("no kill has come between the enqueue and the DELETE")
	}
}
