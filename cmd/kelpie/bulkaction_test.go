package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
)

// graveyard is a namespace with dead jobs in queue mail.
type graveyard struct {
	t      *testing.T
	rdb    *redis.Client
	c      *queue.Client
	server *redistest.Server
	n      int
	space  []string // flags
}

func newGraveyard(t *testing.T, n int) *graveyard {
	t.Helper()
	server := redistest.Dedicated(t)
	g := &graveyard{t: t, rdb: server.Client(t), server: server, n: n, space: []string{"--redis", server.URL()}}
	c, err := queue.New(g.rdb, queue.Options{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	g.c = c
	requests := make([]queue.Request, n)
	for i := range requests { // the long ids fill a pipe, so a command with --ids cannot end before its reader acts
		requests[i].Kind, requests[i].Queue, requests[i].ID = "echo", "mail", fmt.Sprintf("m%099d", i)
	}
	for _, r := range c.EnqueueMany(t.Context(), requests) {
		if r.Err != nil {
			t.Fatal(r.Err)
		}
	}
	g.bury()
	return g
}

// bury fails all waiting jobs for good, as a node does.
func (g *graveyard) bury() {
	g.t.Helper()
	s, err := jobrun.NewSession(store.Of(g.c), "n1-test")
	if err != nil {
		g.t.Fatal(err)
	}
	var e jobrun.Fetch
	for {
		e.Want = 500
		a, err := s.Fetch(g.t.Context(), "mail", e)
		if err != nil {
			g.t.Fatal(err)
		}
		if e = (jobrun.Fetch{}); len(a.Claims) == 0 {
			return
		}
		for _, claim := range a.Claims {
			e.Settle = append(e.Settle, claim.Settle("n1", queue.Discard(fmt.Errorf("550 no such user"))))
		}
	}
}

func (g *graveyard) info() queue.QueueInfo {
	g.t.Helper()
	q, err := g.c.Queue(g.t.Context(), "mail")
	if err != nil {
		g.t.Fatal(err)
	}
	return q
}

// kelpie returns a command in a process of its own.
func (g *graveyard) kelpie(args ...string) *exec.Cmd {
	g.t.Helper()
	program, err := os.Executable()
	if err != nil {
		g.t.Fatal(err)
	}
	cmd := exec.Command(program)
	cmd.Args = append(append([]string{"kelpie"}, args...), g.space...)
	return cmd
}

// C006: a bulk retry is killed at any moment. The next run continues with the rest. Each job is
// moved once, and none is lost or doubled.
func TestAKilledBulkRetryCanBeRepeated(t *testing.T) {
	testkit.Slow(t)
	t.Parallel()
	g := newGraveyard(t, 4000)
	kills := 0
	for left := int64(g.n); left > 0 && kills < 10; kills++ {
		cmd := g.kelpie("dead", "retry", "--all", "--yes", "--ids")
		out, err := cmd.StdoutPipe()
		if err != nil {
			t.Fatal(err)
		}
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		_, _ = out.Read(make([]byte, 1)) // the first batch is through
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
		q := g.info()
		if q.Waiting+q.Dead != int64(g.n) {
			t.Fatalf("after a kill %d wait and %d are dead, of %d", q.Waiting, q.Dead, g.n)
		}
		if q.Dead >= left {
			t.Errorf("kill %d: %d were dead, %d are", kills, left, q.Dead)
		}
		left = q.Dead
	}
	if out, err := g.kelpie("dead", "retry", "--all", "--yes").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	if q := g.info(); q.Dead != 0 || q.Waiting != int64(g.n) || q.Totals.Revived != int64(g.n) {
		t.Errorf("%d killed runs: %+v", kills, q)
	}
}

// C078: two operators retry all jobs while a third removes all. Each job is retried or removed
// once, and their reports add up.
func TestTwoOperatorsRetryAndRemoveAtOnce(t *testing.T) {
	testkit.Gate(t)
	t.Parallel()
	g := newGraveyard(t, 3000)
	commands := [][]string{
		{"dead", "retry", "--all", "--yes", "--json"},
		{"dead", "retry", "--queue", "mail", "--all", "--yes", "--json"},
		{"dead", "purge", "--kind", "echo", "--yes", "--json"},
	}
	views := make([]struct{ Done int64 }, len(commands))
	var all sync.WaitGroup
	for i, args := range commands {
		all.Go(func() {
			out, err := g.kelpie(args...).Output()
			if err == nil {
				err = json.Unmarshal(out, &views[i])
			}
			if err != nil {
				t.Errorf("kelpie %v: %v: %s", args, err, out)
			}
		})
	}
	all.Wait()
	q := g.info()
	retried, removed := views[0].Done+views[1].Done, views[2].Done
	if retried+removed != int64(g.n) || q.Waiting != retried || q.Totals.Revived != retried || q.Totals.Removed != removed || q.Dead != 0 {
		t.Errorf("reported %d retried and %d removed of %d, Redis has %+v", retried, removed, g.n, q)
	}
}

// C077: a bulk action works if Redis allows three more connections.
func TestABulkActionNeedsThreeConnections(t *testing.T) {
	testkit.Gate(t)
	t.Parallel()
	g := newGraveyard(t, 2000)
	_ = g.c.Close()
	others, err := g.rdb.Do(t.Context(), "CLIENT", "LIST").Text()
	if err != nil {
		t.Fatal(err)
	}
	most := strings.Count(others, "\n") + 3
	if err := g.rdb.ConfigSet(t.Context(), "maxclients", fmt.Sprint(most)).Err(); err != nil {
		t.Fatal(err)
	}
	for _, args := range [][]string{
		{"dead", "retry", "--all", "--yes"}, {"jobs", "cancel", "--kind", "echo", "--yes", "--limit", "500"}, {"queues", "purge", "mail", "--yes"},
	} {
		if out, err := g.kelpie(args...).CombinedOutput(); err != nil {
			t.Errorf("kelpie %v: %v: %s", args, err, out)
		}
	}
	stats, err := g.rdb.InfoMap(t.Context(), "stats").Result()
	if err != nil || stats["Stats"]["rejected_connections"] != "0" {
		t.Errorf("rejected connections %v, %v", stats["Stats"]["rejected_connections"], err)
	}
}

// The first Ctrl-C ends a bulk action after the current batch. It says how many jobs are done,
// and the same command does the rest.
func TestASignalEndsABulkActBehindABatch(t *testing.T) {
	testkit.Gate(t)
	t.Parallel()
	g := newGraveyard(t, 4000)
	cmd := g.kelpie("dead", "purge", "--yes", "--ids")
	var errOut bytes.Buffer
	cmd.Stderr = &errOut
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	ids, buf := 0, make([]byte, 1<<16)
	for first := true; ; first = false {
		n, err := out.Read(buf)
		ids += bytes.Count(buf[:n], []byte("\n"))
		if first {
			_ = cmd.Process.Signal(syscall.SIGINT)
		}
		if err != nil {
			break
		}
	}
	_ = cmd.Wait()
	left := g.info().Dead
	if code := cmd.ProcessState.ExitCode(); code != 130 || int64(ids)+left != int64(g.n) || left == 0 {
		t.Errorf("exit code %d, %d ids, %d left of %d: %s", code, ids, left, g.n, &errOut)
	}
	want := fmt.Sprintf("kelpie: cut short by a signal (interrupt); %s removed\nhint: run the same command again to continue\n", cli.CountJobs(int64(ids), "dead"))
	if errOut.String() != want {
		t.Errorf("stderr %q, want %q", &errOut, want)
	}
	if text, err := g.kelpie("dead", "purge", "--yes").CombinedOutput(); err != nil || !strings.HasPrefix(string(text), cli.CountJobs(left, "dead")+" of all queues removed") {
		t.Errorf("%v: %s", err, text)
	}
}
