package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/node/webhook"
	"github.com/kelpiehq/kelpie/queue"
)

const places = 3 // nodes at a time

// restarts is a cluster whose nodes are started and stopped again and again.
type restarts struct {
	t        *testing.T
	server   *redistest.Server
	client   *queue.Client
	receiver *httptest.Server
	folder   string
	starts   atomic.Int32
	early    atomic.Int32 // stops before the node had joined the cluster
	midJob   atomic.Int32 // deliveries that a stop cut short
	enqueued atomic.Int64
}

// Nodes start under load, and each gets one or two signals at random moments. No job may be lost
// or use an attempt. No goroutine, process, file or key may be left.
func TestStartsAndStopsAtRandomMoments(t *testing.T) {
	testkit.Slow(t)
	t.Parallel()
	times := 12
	if os.Getenv("KELPIE_TEST_LONG") != "" {
		times = 200
	}
	r := newRestarts(t)
	began := time.Now()
	over := make(chan struct{})
	var load, nodes sync.WaitGroup
	load.Go(func() { r.load(over) })
	for place := range places {
		nodes.Go(func() {
			for i := place; i < times && !t.Failed(); i += places {
				r.life(fmt.Sprintf("n%d", place+1))
			}
		})
	}
	nodes.Wait()
	close(over)
	load.Wait()
	r.finish()
	t.Logf("%d starts and stops in %v: %d before the node had joined, %d deliveries cut short, %d jobs",
		r.starts.Load(), time.Since(began).Round(time.Millisecond), r.early.Load(), r.midJob.Load(), r.enqueued.Load())
	if times == 200 && (r.early.Load() == 0 || r.midJob.Load() == 0) {
		t.Error("no stop fell into a start, or none into a job: the moments are not random enough")
	}
	r.judge()
}

func newRestarts(t *testing.T) *restarts {
	r := &restarts{t: t, server: redistest.Dedicated(t), folder: t.TempDir()}
	c, err := queue.New(r.server.Client(t), queue.Options{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	r.client = c
	r.receiver = httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, q *http.Request) {
		took := time.NewTimer(rand.N(600 * time.Millisecond))
		defer took.Stop()
		select {
		case <-took.C:
		case <-q.Context().Done():
			r.midJob.Add(1)
		}
	}))
	t.Cleanup(r.receiver.Close)
	return r
}

// load enqueues jobs until over is closed.
func (r *restarts) load(over <-chan struct{}) {
	tick := time.NewTicker(25 * time.Millisecond)
	defer tick.Stop()
	for last := false; !last; {
		select {
		case <-over:
			last = true // one more job, so that the last node has joined before its signal
		case <-tick.C:
		}
		_, err := r.client.Enqueue(context.Background(), queue.Request{
			Kind: webhook.Kind.Name(), Payload: []byte(`{"url":"` + r.receiver.URL + `"}`),
		})
		if err != nil {
			r.t.Error(err)
			return
		}
		r.enqueued.Add(1)
	}
}

// start starts a node, and returns its log.
func (r *restarts) start(name string, drain time.Duration) (*exec.Cmd, *strings.Builder, error) {
	program, err := os.Executable()
	if err != nil {
		return nil, nil, err
	}
	cmd, said := exec.Command(program), &strings.Builder{}
	cmd.Args = []string{
		"kelpie", "node", "--redis", r.server.URL(), "--name", name, "--webhook-allow", "127.0.0.0/8", "--http", "127.0.0.1:0",
		"--gossip", "127.0.0.1:0", "--state-dir", filepath.Join(r.folder, name), "--drain-timeout", drain.String(), "--workers", "8",
	}
	cmd.Env = append(os.Environ(), leaksEnv+"=1", "TMPDIR="+r.folder)
	cmd.Stderr = said
	r.starts.Add(1)
	return cmd, said, cmd.Start()
}

// life starts a node, signals it and waits for its end.
func (r *restarts) life(name string) {
	cmd, said, err := r.start(name, rand.N(500*time.Millisecond)+time.Millisecond)
	if err != nil {
		r.t.Error(err)
		return
	}
	defer func() { _ = cmd.Process.Kill() }()
	ended := make(chan error, 1)
	go func() { ended <- cmd.Wait() }()
	signals := []os.Signal{[]os.Signal{syscall.SIGTERM, os.Interrupt}[rand.IntN(2)]}
	if rand.IntN(4) == 0 {
		signals = append(signals, syscall.SIGTERM)
	}
	most := []time.Duration{200 * time.Millisecond, time.Second, 3 * time.Second}[rand.IntN(3)]
	for i, s := range signals {
		moment := time.NewTimer(rand.N(most) + time.Duration(i)*120*time.Millisecond)
		select {
		case <-moment.C:
			_ = cmd.Process.Signal(s) // it may have ended
		case <-ended:
			moment.Stop()
			ended <- nil
		}
	}
	select {
	case <-ended:
	case <-time.After(30 * time.Second):
		_ = cmd.Process.Signal(syscall.SIGQUIT)
		<-ended
		r.t.Errorf("%s does not end:\n%s", name, said)
		return
	}
	joined := strings.Contains(said.String(), "node joined the cluster")
	if !joined {
		r.early.Add(1)
	}
	switch code := cmd.ProcessState.ExitCode(); {
	case code == cli.ExitOK, code == 130, code == 143:
	case code == -1 && said.Len() == 0: // the signal came before the node knew signals
	case code == -1 && len(signals) == 2 && strings.Contains(said.String(), `"step":"stop http"`): // the second came after the last step
	default:
		r.t.Errorf("%s ended with %v:\n%s", name, cmd.ProcessState, said)
	}
}

// finish lets a last node run the remaining jobs, and stops it.
func (r *restarts) finish() {
	cmd, said, err := r.start("last", 20*time.Second)
	if err != nil {
		r.t.Fatal(err)
	}
	defer func() { _ = cmd.Process.Kill() }()
	until := time.After(time.Minute)
	for left := int64(1); left != 0; {
		q, err := r.client.Queue(context.Background(), queue.DefaultQueue)
		if err != nil {
			r.t.Fatal(err)
		}
		left = q.Waiting + q.Delayed + q.Active
		select {
		case <-until:
			_ = cmd.Process.Kill()
			_ = cmd.Wait()
			r.t.Fatalf("%d jobs are left after a minute:\n%s", left, said)
		case <-time.After(20 * time.Millisecond):
		}
	}
	_ = cmd.Process.Signal(syscall.SIGTERM)
	if err := cmd.Wait(); err != nil {
		r.t.Errorf("the last node: %v\n%s", err, said)
	}
}

// judge checks the jobs, keys and files after all nodes have ended.
func (r *restarts) judge() {
	ctx := context.Background()
	q, err := r.client.Queue(ctx, queue.DefaultQueue)
	if err != nil {
		r.t.Fatal(err)
	}
	if n := q.Totals; n.Completed != r.enqueued.Load() || n.Stalled+n.Failed+n.Dead+n.Stale != 0 {
		r.t.Errorf("of %d jobs: %+v, want all completed and no attempt spent", r.enqueued.Load(), n)
	}
	rdb := r.server.Client(r.t)
	for _, key := range []string{"sessions", "nodes", "sweeper"} {
		if rdb.Exists(ctx, "kelpie:{cluster}:"+key).Val() != 0 {
			r.t.Errorf("the key %s has stayed: %s", key, dump(ctx, rdb, "kelpie:{cluster}:"+key))
		}
	}
	var files []string
	err = filepath.WalkDir(r.folder, func(path string, d os.DirEntry, err error) error {
		if err == nil && !d.IsDir() {
			files = append(files, strings.TrimPrefix(path, r.folder))
		}
		return err
	})
	if err != nil {
		r.t.Fatal(err)
	}
	meantToStay := []string{"lock", "markers"} // in the state directory
	files = slices.DeleteFunc(files, func(f string) bool { return slices.Contains(meantToStay, filepath.Base(f)) })
	if len(files) > 0 {
		r.t.Errorf("these files have stayed: %v", files)
	}
}

func dump(ctx context.Context, rdb *redis.Client, key string) string {
	for _, command := range []string{"ZRANGE", "HGETALL", "GET"} {
		args := []any{command, key}
		if command == "ZRANGE" {
			args = append(args, 0, -1)
		}
		if v, err := rdb.Do(ctx, args...).Result(); err == nil {
			return fmt.Sprint(v)
		}
	}
	return "?"
}
