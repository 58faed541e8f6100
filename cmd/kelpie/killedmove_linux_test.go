package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os/exec"
	"sync"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/chaos/redisserver"
	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/node"
	"github.com/kelpiehq/kelpie/queue"
)

// Each round kills a move of delayed jobs, while a second command cancels jobs by id there.
// Nobody repeats a move, or touches its jobs afterwards.
func TestAKilledMoveNeedsNoPerson(t *testing.T) {
	testkit.Slow(t)
	t.Run("one Redis", func(t *testing.T) { killMoves(t, redistest.Dedicated(t).URL()) })
	t.Run("a cluster", func(t *testing.T) { killMoves(t, redistest.Cluster(t, redisserver.ClusterOptions{}).URL()) })
}

func killMoves(t *testing.T, url string) {
	const rounds, perRound = 20, 600
	ctx, prefix, random := t.Context(), redistest.Prefix(t), rand.New(rand.NewPCG(1, 2))
	rdb := testkit.Must(queue.Open(url))
	defer rdb.Close()
	c := testkit.Must(queue.New(rdb, queue.Options{Prefix: prefix}))
	defer c.Close()
	runs := runMoved(t, url, prefix)
	kelpie := func(args ...string) *exec.Cmd {
		return exec.CommandContext(ctx, "kelpie", append(args, "--redis", url, "--prefix", prefix)...)
	}
	queues, cancelled, hits := map[string]string{}, map[string]bool{}, 0
	for round := range rounds {
		old := fmt.Sprint("old", round)
		jobs := make([]queue.Request, perRound)
		for i := range jobs {
			jobs[i] = queue.Request{Kind: "moved", JobOptions: queue.JobOptions{Queue: old, Delay: time.Hour}}
			if i%2 == 0 {
				jobs[i].ID = fmt.Sprint(old, "-", i)
			}
		}
		cancel := []string{"jobs", "cancel", "-q", old}
		for i, r := range c.EnqueueMany(ctx, jobs) {
			testkit.Check(t, r.Err)
			queues[r.ID] = old
			if round%2 == 0 && i%7 == 0 { // in the other rounds only the sweeper helps
				cancel, cancelled[r.ID] = append(cancel, r.ID), true
			}
		}
		move, moved := kelpie("jobs", "edit", "-q", old, "--all", "--set-queue", "new", "--yes"), make(chan error, 1)
		testkit.Check(t, move.Start())
		go func() { moved <- move.Wait() }()
		var second sync.WaitGroup
		if round%2 == 0 {
			second.Go(func() {
				if out, err := kelpie(cancel...).CombinedOutput(); err != nil {
					t.Errorf("cancel: %v: %s", err, out)
				}
			})
		}
		left := int64(perRound - 100 - random.IntN(300))
		for len(moved) == 0 && store.Of(c).Redis.ZCard(ctx, store.Of(c).Key(old, "delayed")).Val() > left {
		}
		for range random.IntN(4) {
			store.Of(c).Redis.Ping(ctx)
		}
		_ = move.Process.Kill() // it may have ended
		<-moved
		hits += len(testkit.Must(store.Of(c).Transfers(ctx, old)))
		second.Wait()
	}
	testkit.Within(t, 2*time.Minute, "the sweeper finishes the moves", func() bool { return len(testkit.Must(store.Of(c).AllTransfers(ctx))) == 0 })
	t.Logf("%d of %d kills have left jobs between the queues", hits, rounds)
	if hits == 0 {
		t.Error("no kill has interrupted a move")
	}

	if out, err := kelpie("jobs", "reschedule", "--all", "--delay", "0", "--yes").CombinedOutput(); err != nil {
		t.Fatalf("reschedule: %v: %s", err, out)
	}
	testkit.Within(t, 2*time.Minute, "all jobs end", func() bool {
		for _, q := range testkit.Must(c.Queues(ctx)) {
			if q.Waiting+q.Delayed+q.Active > 0 {
				return false
			}
		}
		return true
	})
	for id, old := range queues {
		if got, want := runs(id), map[bool]int{true: 0, false: 1}[cancelled[id]]; got != want {
			t.Errorf("job %s of %s has run %d times, want %d", id, old, got, want)
		}
	}
}

// runMoved starts a node for the queues of that test. It returns a function that says how often a job has run.
func runMoved(t *testing.T, url, prefix string) func(id string) int {
	cfg := node.Config{Redis: url, Prefix: prefix, Name: "n1", Gossip: "off", Queues: []node.Queue{{Name: "new"}}}
	for round := range 20 {
		cfg.Queues = append(cfg.Queues, node.Queue{Name: fmt.Sprint("old", round)})
	}
	n := testkit.Must(node.New(cfg))
	var mu sync.Mutex
	runs := map[string]int{}
	node.Handle(n, queue.Define[[]byte]("moved"), func(_ context.Context, j *queue.Job[[]byte]) error {
		mu.Lock()
		defer mu.Unlock()
		runs[j.ID]++
		return nil
	})
	var running sync.WaitGroup
	running.Go(func() { _ = n.Run(t.Context()) })
	t.Cleanup(running.Wait)
	return func(id string) int {
		mu.Lock()
		defer mu.Unlock()
		return runs[id]
	}
}
