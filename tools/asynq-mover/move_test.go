package main

import (
	"bytes"
	"context"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hibiken/asynq"
	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/chaos/redisserver"
	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/node"
	"github.com/kelpiehq/kelpie/queue"
)

func fail(context.Context, *asynq.Task) error { return errors.New("not now") }

// fill makes 10,000 tasks in two queues that use the same ids. It returns them as asynq lists them.
func (w *world) fill() (tasks []*asynq.TaskInfo) {
	queues := []string{"default", "tenant:7"}
	add := func(from, to int, options func(i int) []asynq.Option) {
		for i := from; i < to; i++ {
			o := append(options(i), asynq.Queue(queues[i%2]), asynq.MaxRetry(3+i%5))
			if i%101 == 0 { // some are left on many pages
				o = append(o, asynq.Deadline(time.Now().Add(time.Hour)))
			}
			payload := fmt.Appendf(nil, "\x00\xff\n%d %s", i, bytes.Repeat([]byte{byte(i)}, i%300))
			w.addTask(fmt.Sprint("t", i/2), asynq.NewTask(fmt.Sprint("email:", i%3), payload), o...)
		}
	}
	none := func(int) []asynq.Option { return nil }
	add(0, 3000, none)
	stop := w.serve(fail, queues...)
	redistest.Eventually(w, "3,000 tasks have failed", func() bool {
		return w.rdb.ZCard(w.Context(), key(queues[0], "retry")).Val()+w.rdb.ZCard(w.Context(), key(queues[1], "retry")).Val() == 3000
	})
	stop()
	add(3000, 6000, func(i int) []asynq.Option { return []asynq.Option{asynq.ProcessIn(time.Duration(i) * time.Minute)} })
	add(6000, 10_000, none)
	for _, q := range queues {
		for _, list := range []func(string, ...asynq.ListOption) ([]*asynq.TaskInfo, error){
			w.inspector.ListPendingTasks, w.inspector.ListScheduledTasks, w.inspector.ListRetryTasks,
		} {
			some, err := list(q, asynq.PageSize(10_000))
			w.ok(err)
			tasks = append(tasks, some...)
		}
	}
	return tasks
}

func TestTenThousandTasksSurviveTwoKills(t *testing.T) {
	w := newWorld(t)
	tasks := w.fill()
	if len(tasks) != 10_000 {
		t.Fatalf("asynq lists %d tasks", len(tasks))
	}
	w.mustKill("settle", 25)
	if both := w.queue("default").Totals.Enqueued + int64(len(w.keys("asynq:*:t:*"))) - 10_000; both != pageSize {
		t.Fatalf("%d tasks are in both systems after a kill between enqueue and delete", both)
	}
	w.mustKill("enqueue", 30)
	r := w.mover(exitLeft, nil, "--yes")

	moved, order := map[string]int{}, map[string][]string{}
	for _, task := range tasks {
		to := strings.ReplaceAll(task.Queue, ":", ".")
		job, err := w.kelpie.Job(t.Context(), to, task.ID)
		listed := slices.ContainsFunc(r.Left, func(l leftTask) bool { return l.Queue == task.Queue && l.ID == task.ID })
		if !task.Deadline.IsZero() {
			still, stillErr := w.inspector.GetTaskInfo(task.Queue, task.ID)
			if !listed || !errors.Is(err, queue.ErrNoJob) || stillErr != nil || still.State != task.State {
				t.Fatalf("%s of %s should be left: listed %v, in Kelpie %v, in asynq %v", task.ID, task.Queue, listed, err, stillErr)
			}
			continue
		}
		due := job.State == queue.Delayed && job.DueAt.Equal(task.NextProcessAt)
		if task.State == asynq.TaskStatePending {
			due, order[to] = job.State == queue.Waiting, append(order[to], task.ID)
		}
		if err != nil || listed || !due || !bytes.Equal(job.Payload, task.Payload) ||
			job.Kind != strings.ReplaceAll(task.Type, ":", ".") || job.MaxAttempts != task.MaxRetry-task.Retried+1 {
			t.Fatalf("listed %v, error %v\ntask %+v\njob %+v", listed, err, task, job)
		}
		moved[to]++
	}
	for to, n := range moved {
		w.wantEnqueued(to, n)
		if !slices.Equal(w.waiting(to), order[to]) {
			t.Errorf("the jobs of %s wait in another order than the tasks", to)
		}
	}
	w.wantInAsynq(100)
	t.Logf("moved %v, left %d", moved, len(r.Left))
}

func (w *world) waiting(name string) (ids []string) {
	for job, err := range w.kelpie.Jobs(w.Context(), name, queue.Waiting) {
		w.ok(err)
		ids = append(ids, job.ID)
	}
	return ids
}

// forgetAll does what some hours do to a queue that is not paused: its jobs run, and Kelpie forgets them.
func (w *world) forgetAll() {
	if !w.queue("default").Paused {
		keys := store.Of(w.kelpie).Keys.List("default", []string{"jobs", "fifo", "delayed"})
		w.ok(store.Of(w.kelpie).Redis.Del(w.Context(), keys...).Err())
	}
}

func TestAKillBeforeEachCommandAndALateRestart(t *testing.T) {
	t.Parallel()
	s := redistest.Dedicated(t)
	rdb := s.Client(t)
	for nth, killed := 1, true; killed; nth++ {
		t.Run(strconv.Itoa(nth), func(t *testing.T) {
			killed = false
			w := worldOf(t, rdb, s.URL(), s.URL())
			w.ok(rdb.FlushAll(t.Context()).Err())
			w.addMany(pageSize)
			w.add("later", asynq.ProcessIn(time.Hour))
			if killed = w.kill("any", nth); !killed && nth < 20 {
				t.Errorf("the mover needs only %d commands", nth)
			}
			w.forgetAll()
			w.mover(0, nil, "--yes")
			w.wantEnqueued("default", pageSize+1)
			w.wantInAsynq(0)
		})
	}
}

// work runs a node until the queue has completed n jobs.
func (w *world) work(n int64) {
	worker, err := node.New(node.Config{Redis: w.to, Gossip: "off"})
	w.ok(err)
	node.Handle(worker, queue.Define[[]byte]("email.welcome"), func(context.Context, *queue.Job[[]byte]) error { return nil })
	ctx, cancel := context.WithCancel(w.Context())
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	wg.Go(func() { _ = worker.Run(ctx) })
	redistest.Eventually(w, "the jobs have run", func() bool { return w.queue("default").Totals.Completed == n })
}

func TestTheQueueIsResumedAfterAKill(t *testing.T) {
	t.Parallel()
	doubt := map[string]string{"t0": "in doubt", "t1": "in doubt"}
	t.Run("Kelpie still knows the jobs", func(t *testing.T) {
		w := newWorld(t)
		w.addMany(2)
		w.mustKill("settle", 1)
		w.wantText(strings.Join(w.mover(0, nil).Notes, " "), "an unfinished move keeps the queue default paused")
		w.ok(w.kelpie.Resume(t.Context(), "default"))
		w.work(2)
		w.mover(0, nil, "--yes")
		w.wantEnqueued("default", 2)
		w.wantInAsynq(0)
	})
	for decision, command := range map[string]string{"drop": "settle", "move": "enqueue"} {
		t.Run("the operator decides to "+decision, func(t *testing.T) {
			w := newWorld(t)
			w.addMany(2)
			w.mustKill(command, 1)
			w.ok(w.kelpie.Resume(t.Context(), "default"))
			w.forgetAll()
			w.add("new") // it causes a new pause, which proves nothing
			w.mustKill("take", 1)
			w.wantLeft(w.mover(exitLeft, nil, "--yes"), doubt)
			w.wantLeft(w.mover(exitLeft, nil, "--yes"), doubt)
			w.mover(0, nil, "--yes", "--in-doubt", decision)
			w.wantEnqueued("default", 3)
			w.wantInAsynq(0)
		})
	}
}

func TestARestartWithOtherFlagsDoublesNothing(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.add("a")
	w.mustKill("settle", 1)
	w.wantLeft(w.mover(exitLeft, nil, "--yes", "--prefix", "other"), map[string]string{"a": "in doubt"})
	w.wantLeft(w.mover(exitLeft, nil, "--yes", "--rename-queue", "default=other"), map[string]string{"a": "in doubt"})
	w.mover(0, nil, "--yes", "--rename-type", "email:welcome=other")
	w.wantEnqueued("default", 1)
	w.wantInAsynq(0)
}

func TestAKillWhileTwoQueuesBecomeOne(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.add("a")
	w.mustKill("enqueue", 1)
	w.add("b", asynq.Queue("also"))
	w.mover(0, nil, "--yes", "--rename-queue", "also=default")
	w.wantEnqueued("default", 2)
}

func TestAsynqCannotTouchTakenTasks(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.add("a")
	w.add("b", asynq.ProcessIn(time.Hour))
	w.mustKill("settle", 1)
	_, again := w.producer.Enqueue(asynq.NewTask("x", nil), asynq.TaskID("a"))
	for what, err := range map[string]error{
		"enqueue": again, "delete": w.inspector.DeleteTask("default", "a"), "run": w.inspector.RunTask("default", "b"),
		"update": w.inspector.UpdateTaskPayload("default", "b", nil),
	} {
		if err == nil {
			t.Errorf("asynq can %s a taken task", what)
		}
	}
	w.add("last")
	ran := make(chan string, 3)
	stop := w.serve(func(_ context.Context, task *asynq.Task) error { ran <- string(task.Payload()); return nil }, "default")
	if first := <-ran; first != "last" {
		t.Errorf("asynq has run %s", first)
	}
	stop()
	w.ok(w.inspector.DeleteQueue("default", true))
	w.add("c", asynq.Queue("other"))
	w.mover(0, nil, "--yes")
	w.wantEnqueued("default", 2)
	w.wantInAsynq(0)
}

func TestASecondMoverTakesOver(t *testing.T) {
	t.Parallel()
	for _, command := range []string{"take", "enqueue", "settle"} {
		t.Run(command, func(t *testing.T) {
			w := newWorld(t)
			ids := w.addMany(250)
			r := w.mover(exitFailed, before(command, 2, func() { w.mover(0, nil, "--yes") }), "--yes")
			w.wantText(r.Error, "another mover")
			w.wantEnqueued("default", 250)
			w.wantInAsynq(0)
			if !slices.Equal(w.waiting("default"), ids) {
				t.Error("the order has changed")
			}
		})
	}
}

func TestMoversAtTheSameTime(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.addMany(1000)
	var wg sync.WaitGroup
	var finished atomic.Int32
	for range 4 {
		wg.Go(func() {
			if run(t.Context(), w.args("--yes"), io.Discard, io.Discard) != exitFailed {
				finished.Add(1)
			}
		})
	}
	wg.Wait()
	if finished.Load() == 0 {
		t.Error("no mover has finished")
	}
	w.wantEnqueued("default", 1000)
	w.wantInAsynq(0)
}

func TestProducersChangeTasksDuringTheMove(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	for _, id := range []string{"deleted", "replaced", "updated", "hurried", "archived"} {
		w.add(id, asynq.ProcessIn(time.Hour))
	}
	r := w.mover(exitLeft, before("take", 1, func() {
		w.ok(errors.Join(w.inspector.DeleteTask("default", "deleted"), w.inspector.DeleteTask("default", "replaced"),
			w.inspector.UpdateTaskPayload("default", "updated", []byte("new")),
			w.inspector.RunTask("default", "hurried"), w.inspector.ArchiveTask("default", "archived")))
		w.addTask("replaced", asynq.NewTask("email:welcome", []byte("new")))
		w.add("late", asynq.Queue("new"))
	}), "--yes")
	w.wantLeft(r, map[string]string{"replaced": "run again", "updated": "run again", "late": "run again"})
	w.mover(0, nil, "--yes")
	w.wantEnqueued("default", 3)
	w.wantEnqueued("new", 1)
	w.wantInAsynq(1)
	if string(w.job("default", "replaced").Payload) != "new" || string(w.job("default", "updated").Payload) != "new" ||
		w.job("default", "hurried").State != queue.Waiting {
		t.Error("a job has the old content of its task")
	}
}

func TestAnIDThatKelpieHasIsLeft(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	enqueue := func(id, payload string) {
		_, err := w.kelpie.Enqueue(t.Context(), queue.Request{Kind: "email.welcome", Payload: []byte(payload), JobOptions: queue.JobOptions{ID: id}})
		w.ok(err)
	}
	due := time.Now().Add(time.Hour).Truncate(time.Second)
	w.add("equal")
	w.add("raced", asynq.ProcessAt(due))
	enqueue("equal", "equal")
	w.wantLeft(w.mover(exitLeft, nil), map[string]string{"equal": idUsed})
	r := w.mover(exitLeft, before("take", 1, func() { enqueue("raced", "other") }), "--yes")
	w.wantLeft(r, map[string]string{"equal": idUsed, "raced": idUsed})

	w.add("during a kill")
	w.mustKill("enqueue", 1)
	enqueue(jobID("during a kill"), "other")
	w.wantLeft(w.mover(exitLeft, nil, "--yes"), map[string]string{"equal": idUsed, "raced": idUsed, "during a kill": idUsed})
	w.wantEnqueued("default", 3)
	w.wantInAsynq(3)
	if task, err := w.inspector.GetTaskInfo("default", "raced"); err != nil || !task.NextProcessAt.Equal(due) {
		t.Errorf("the returned task: %+v, %v", task, err)
	}
}

func TestNamesThatCollideStopTheMove(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.add("first", asynq.Queue("a"))
	w.add("same", asynq.Queue("b:1"))
	w.add("same", asynq.Queue("b.1"))
	w.addTask("other", asynq.NewTask("email.welcome", nil), asynq.Queue("b.1"))
	w.wantText(w.mover(exitUsage, nil, "--yes").Error, `the queues "b.1" and "b:1" both become`, "--rename-queue")
	w.wantText(w.mover(exitUsage, nil, "--yes", "--rename-queue", "b:1=b.1").Error, "both become the kind email.welcome", "--rename-type")
	w.wantInAsynq(4)
	r := w.mover(exitLeft, nil, "--yes", "--rename-queue", "b:1=b.1", "--rename-type", "email.welcome=email.old")
	w.wantLeft(r, map[string]string{"same": idUsed})
	w.wantEnqueued("b.1", 2)
	if kind := w.job("b.1", "other").Kind; kind != "email.old" {
		t.Errorf("kind %s", kind)
	}
}

func TestPausesOfTheOperatorStay(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.add("a")
	w.ok(w.inspector.PauseQueue("default"))
	w.wantLeft(w.mover(exitLeft, nil, "--yes"), map[string]string{"a": "paused in asynq"})
	w.ok(store.Of(w.kelpie).Register(t.Context(), "default"))
	w.ok(w.kelpie.Pause(t.Context(), "default"))
	w.mustKill("enqueue", 1)
	w.wantText(strings.Join(w.mover(0, nil, "--yes").Notes, " "), "stays paused")
	if info := w.queue("default"); !info.Paused || info.Waiting != 1 {
		t.Errorf("%+v", info)
	}
}

func TestAFullRedisLosesNothing(t *testing.T) {
	t.Parallel()
	for _, command := range []string{"take", "enqueue", "settle"} {
		t.Run(command, func(t *testing.T) {
			w := newWorld(t)
			limit := func(bytes string) { _ = w.rdb.ConfigSet(t.Context(), "maxmemory", bytes).Err() }
			ids := w.addMany(350)
			r := w.mover(exitFailed, before(command, 2, func() { limit("1") }), "--yes")
			w.wantText(r.Error, "memory", "again")
			w.mover(exitFailed, nil, "--yes")
			limit("0")
			moved := r.Queues[0].Moved
			w.wantEnqueued("default", moved)
			if pending, err := w.inspector.ListPendingTasks("default", asynq.PageSize(350)); err != nil || len(pending) != 350-moved {
				t.Errorf("%d moved, %d pending in asynq, %v", moved, len(pending), err)
			}
			w.mover(0, nil, "--yes")
			if !slices.Equal(w.waiting("default"), ids) {
				t.Error("jobs are missing or in another order")
			}
		})
	}
}

func TestTheRedisOfKelpieDiesDuringAnEnqueue(t *testing.T) {
	t.Parallel()
	from, to := redistest.Dedicated(t), redistest.Dedicated(t, redistest.WithAOF("always"))
	w := worldOf(t, from.Client(t), from.URL(), to.URL())
	w.addMany(250)
	w.mover(exitFailed, before("enqueue", 2, to.Kill), "--yes")
	to.Restart()
	w.mover(0, nil, "--yes")
	w.wantEnqueued("default", 250)
	w.wantInAsynq(0)
}

func TestASignalFinishesThePageAndResumesTheQueue(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.addMany(250)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var out bytes.Buffer
	if code := run(ctx, w.args("--yes"), &out, &out, before("enqueue", 1, cancel)); code != exitFailed {
		t.Errorf("exit code %d", code)
	}
	w.wantText(out.String(), "100 moved. The move is not finished", "interrupted")
	w.wantEnqueued("default", 100)
	w.wantInAsynq(150)
}

func TestALiveServerStopsTheMoveOfItsQueues(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.add("a")
	w.add("running", asynq.Queue("busy"))
	started, end := make(chan struct{}), make(chan struct{})
	defer close(end)
	w.serve(func(context.Context, *asynq.Task) error { close(started); <-end; return nil }, "busy")
	<-started
	w.wantText(w.mover(exitFailed, nil, "--yes").Error, "asynq servers are running", fmt.Sprint("pid ", os.Getpid()))
	r := w.mover(exitLeft, nil)
	w.wantLeft(r, map[string]string{"running": "active"})
	w.wantText(strings.Join(r.Notes, " "), "asynq servers are running")
	w.wantInAsynq(2)
	w.mover(0, nil, "--yes", "--queue", "default")
	w.wantEnqueued("default", 1)
}

func TestWhatIsMovedAndWhatIsLeft(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.add("options", asynq.MaxRetry(0), asynq.Timeout(time.Minute), asynq.Retention(time.Hour), asynq.Unique(time.Hour))
	w.add("extremes", asynq.MaxRetry(math.MaxInt32), asynq.Timeout(math.MaxInt64), asynq.Retention(math.MaxInt64))
	w.add("an id with spaces")
	w.addTask("empty", asynq.NewTask("ping", nil))
	w.addTask("headers", asynq.NewTaskWithHeaders("ping", nil, map[string]string{"a": "b"}))
	w.addTask("large", asynq.NewTask("ping", make([]byte, 2<<20)))
	w.addTask("type", asynq.NewTask("mail/send", nil))
	w.add("queue", asynq.Queue("cluster"))
	w.add("deadline", asynq.Deadline(time.Now().Add(time.Hour)))
	w.add("grouped", asynq.Group("g"))
	w.add("grouped later", asynq.Group("g"), asynq.ProcessIn(time.Hour))
	w.add("broken")
	w.ok(w.rdb.HSet(t.Context(), key("default", "t:broken"), "msg", "\xff").Err())
	w.add("newer")
	message := w.rdb.HGet(t.Context(), key("default", "t:newer"), "msg").Val()
	w.ok(w.rdb.HSet(t.Context(), key("default", "t:newer"), "msg", message+"\x80\x01\x01").Err()) // field 16
	left := map[string]string{
		"headers": "--drop-headers", "large": "1 MiB", "type": "--rename-type", "queue": "--rename-queue", "deadline": "deadline",
		"grouped": "group", "grouped later": "group", "broken": "cannot be read", "newer": "newer than",
	}

	changes := func() string {
		_, after, _ := strings.Cut(w.rdb.Info(t.Context(), "persistence").Val(), "rdb_changes_since_last_save:")
		return strings.Fields(after)[0]
	}
	unchanged := changes()
	w.wantLeft(w.mover(exitLeft, nil), left)
	if changes() != unchanged {
		t.Error("the count has written to Redis")
	}

	w.add("too late", asynq.ProcessAt(queue.MaxDue.AddDate(1, 0, 0)))
	left["too late"] = "Kelpie refuses it"
	w.wantLeft(w.mover(exitLeft, nil, "--yes"), left)
	w.wantEnqueued("default", 4)
	if j := w.job("default", "options"); j.MaxAttempts != 1 || j.Timeout != time.Minute || j.Retention != time.Hour || len(w.keys("*:unique:*")) > 0 {
		t.Errorf("%+v, unique locks %q", j, w.keys("*:unique:*"))
	}
	j := w.job("default", jobID("an id with spaces"))
	var span time.Duration
	for n := 1; n < j.MaxAttempts; n++ {
		span += j.Backoff.Delay(n)
	}
	if j.MaxAttempts != 26 || j.Timeout != 30*time.Minute || span/(24*time.Hour) != 14 {
		t.Errorf("with asynq's defaults: %+v, retries for %v", j, span)
	}

	w.mover(exitLeft, nil, "--yes", "--drop-headers", "--rename-type", "mail/send=mail.send", "--rename-queue", "cluster=default")
	w.wantEnqueued("default", 7)
	w.wantInAsynq(7)
}

func TestARedisCluster(t *testing.T) {
	t.Parallel()
	cluster := redistest.Cluster(t, redisserver.ClusterOptions{})
	rdb := redis.NewClusterClient(&redis.ClusterOptions{Addrs: []string{cluster.Servers()[0].Addr()}})
	defer rdb.Close()
	w := worldOf(t, rdb, cluster.URL(), cluster.URL())
	queues := []string{"a", "b", "c"} // on three masters
	for _, q := range queues {
		w.add("now", asynq.Queue(q), asynq.Unique(time.Hour))
		w.add("later", asynq.Queue(q), asynq.ProcessIn(time.Hour))
	}
	w.mustKill("settle", 2)
	w.mover(0, nil, "--yes")
	for _, q := range queues {
		w.wantEnqueued(q, 2)
		if info, err := w.inspector.GetQueueInfo(q); err != nil || info.Size != 0 {
			t.Errorf("asynq's queue %s: %+v, %v", q, info, err)
		}
	}
}

func TestTLSAndAPassword(t *testing.T) {
	t.Parallel()
	web := httptest.NewTLSServer(nil) // for its certificate, which is valid for 127.0.0.1
	web.Close()
	private, err := x509.MarshalPKCS8PrivateKey(web.TLS.Certificates[0].PrivateKey)
	port, portErr := redisserver.FreePort("127.0.0.1")
	certFile, keyFile := filepath.Join(t.TempDir(), "cert"), filepath.Join(t.TempDir(), "key")
	if err := errors.Join(err, portErr,
		os.WriteFile(certFile, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: web.Certificate().Raw}), 0o600),
		os.WriteFile(keyFile, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: private}), 0o600)); err != nil {
		t.Fatal(err)
	}
	s := redistest.Dedicated(t, redistest.WithArgs("requirepass", "secret", "tls-port", strconv.Itoa(port),
		"tls-cert-file", certFile, "tls-key-file", keyFile, "tls-auth-clients", "no"))
	url := "rediss://:secret@" + net.JoinHostPort("127.0.0.1", strconv.Itoa(port))
	w := worldOf(t, s.Client(t), url+"/0?ca="+certFile, url+"/1?ca="+certFile)
	w.add("a")
	w.mover(0, nil, "--yes")
	w.wantEnqueued("default", 1)
	w.wantInAsynq(0)
}

func TestTheRightsOfANodeAndOfAsynqAreEnough(t *testing.T) {
	t.Parallel()
	s := redistest.Dedicated(t)
	w := worldOf(t, s.Client(t), "redis://asynq:secret@"+s.Addr(), s.URL())
	acl, err := os.ReadFile("../../deploy/users.acl")
	w.ok(err)
	_, rights, _ := strings.Cut(string(acl), "user kelpie off ")
	rights, _, _ = strings.Cut(rights, "\n")
	w.ok(w.rdb.ACLSetUser(t.Context(), "kelpie", append(strings.Fields(rights), "on")...).Err())
	w.ok(w.rdb.ACLSetUser(t.Context(), "asynq", "on", ">secret", "~asynq:*", "+@all", "-@dangerous").Err())
	w.to = "redis://kelpie:PASSWORD@" + s.Addr()
	w.add("a")
	w.mustKill("settle", 1)
	w.mover(0, nil, "--yes")
	w.wantEnqueued("default", 1)
}

func TestTasksThatAFullQueueRefusesStayInAsynq(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	ids := w.addMany(250)
	w.ok(store.Of(w.kelpie).Register(w.Context(), "default"))
	w.ok(w.kelpie.SetLimits(w.Context(), "default", queue.Limits{Capacity: new(30)}))
	r := w.mover(exitLeft, nil, "--yes")
	w.wantEnqueued("default", 30)
	w.wantInAsynq(220)
	if left := r.Left[len(r.Left)-1]; left.Reason != queueFull || w.queue("default").Paused {
		t.Errorf("the last task is left as %+v, and the queue is %+v", left, w.queue("default"))
	}
	w.ok(w.kelpie.SetLimits(w.Context(), "default", queue.Limits{Capacity: new(0)}))
	w.mover(0, nil, "--yes")
	if !slices.Equal(w.waiting("default"), ids) {
		t.Error("jobs are missing or in another order")
	}
}
