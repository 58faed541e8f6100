package sweeper

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/sweepstore"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
)

// conserved checks that each job is in exactly one list, and that the queue has
// no others.
func (w *world) conserved(q string, ids []string) {
	w.t.Helper()
	places := map[string]int{}
	for _, place := range []string{"waiting", "delayed", "dead", "completed", "cancelled"} {
		members, err := w.rdb.ZRange(w.ctx, w.key(q, place), 0, -1).Result()
		w.must(err)
		for _, id := range members {
			places[id]++
		}
	}
	gaps, err := w.rdb.SMembersMap(w.ctx, w.key(q, "gaps")).Result()
	w.must(err)
	line, err := w.rdb.LRange(w.ctx, w.key(q, "fifo"), 0, -1).Result()
	w.must(err)
	for _, id := range line {
		if _, gap := gaps[id]; !gap {
			places[id]++
		}
	}
	held, err := w.rdb.HKeys(w.ctx, w.key(q, "active")).Result()
	w.must(err)
	for _, id := range held {
		places[id]++
	}
	bodies, err := w.rdb.HKeys(w.ctx, w.key(q, "jobs")).Result()
	w.must(err)
	if len(bodies) != len(ids) || len(places) != len(ids) {
		w.t.Errorf("%s: %d ids, %d bodies, %d placed", q, len(ids), len(bodies), len(places))
	}
	for _, id := range ids {
		if places[id] != 1 {
			w.t.Errorf("%s: %s is in %d places", q, id, places[id])
		}
	}
}

// recovered adds up what the log says of a node's jobs. An interrupted recovery has several lines.
func (b *logbook) recovered(node string) (sum int) {
	for _, m := range regexp.MustCompile(`recovered (\d+) jobs of node `+node).FindAllStringSubmatch(b.String(), -1) {
		sum += testkit.Must(strconv.Atoi(m[1]))
	}
	return sum
}

// C048: the jobs of a dead node are moved in bounded batches, from all queues.
func TestADeadNodesJobsAreRecoveredQuicklyFromAllQueues(t *testing.T) {
	w := onRedis(t)
	ids := map[string][]string{}
	for i, held := range []int{0, 1, 100, 450} {
		q := fmt.Sprint("q", i)
		ids[q] = w.enqueue(q, held+5, queue.JobOptions{})
		if held > 0 {
			w.claim("n9-z", q, held)
		}
	}
	n := w.node("n1-a").start().sweeping()
	w.register("n9-z")
	began := time.Now()
	n.witness.dead.Store("n9-z", true)
	w.eventually("551 jobs are back", func() bool { return n.Stats().Reclaimed == 551 })
	if took := time.Since(began); testkit.TimesCount() && took > 3*time.Second {
		t.Errorf("the recovery took %v", took)
	}
	w.eventually("it is told", func() bool { return n.log.recovered("n9") == 551 })
	for q, all := range ids {
		w.conserved(q, all)
		if i := w.info(q); int(i.Waiting) != len(all) || i.Active != 0 {
			t.Errorf("%s: %+v", q, i)
		}
		// A queue that the node never used gets its mark after the log line.
		w.eventually(q+" has the mark", func() bool {
			return strings.HasPrefix(w.rdb.HGet(w.ctx, w.key(q, "holders"), "n9-z").Val(), "gone ")
		})
	}
	if calls, least := n.line.calls("reclaim"), 4+1+1+5; calls < least {
		t.Errorf("%d calls moved all, want at least %d bounded ones", calls, least)
	}
}

// systemd restarts a killed node after 2 s, so the new process often marks the old session dead
// just before the sweeper would. The jobs must not wait for the next look at the registry.
func TestASilentSessionThatItsSuccessorMarksDeadIsRecoveredAtOnce(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		n := w.node("n1-a").start()
		w.enqueue("q", 10, queue.JobOptions{})
		w.pass(5 * time.Second)
		for i := range 10 { // each round meets another moment between two looks
			session := fmt.Sprint("n2-", i)
			w.register(session)
			w.claim(session, "q", 1)
			w.pass(1900 * ms)
			beat, _, err := store.Of(w.client).LastBeat(w.ctx, session)
			w.must(err)
			_, err = store.Of(w.client).MarkDead(w.ctx, session, beat)
			w.must(err)
			w.pass(200 * ms)
			if got := n.Stats().Reclaimed; got != int64(i+1) {
				t.Fatalf("round %d: %d jobs are recovered after 0.2 s, want %d", i, got, i+1)
			}
		}
	})
}

// A session that another node has marked dead is recovered within a second.
func TestASessionMarkedDeadByAnotherNodeIsRecovered(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		n := w.node("n1-a").start()
		w.enqueue("q", 3, queue.JobOptions{})
		w.enqueue("other", 1, queue.JobOptions{})
		w.pass(5 * time.Second)
		w.register("n2-b")
		w.claim("n2-b", "q", 3)
		_, err := store.Of(w.client).Heartbeat(w.ctx, store.Heartbeat{Session: "n2-b", Bye: true})
		w.must(err)
		w.pass(registryEvery + 10*ms)
		if i := w.info("q"); i.Waiting != 3 || i.Active != 0 {
			t.Errorf("%+v\n%s", i, n.log)
		}
	})
}

// A new sweeper finishes the recovery that the last one has begun.
func TestANewSweeperFinishesWhatTheLastOneBegan(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		for _, q := range []string{"a", "b", "c", "d", "e", "f", "g"} {
			w.enqueue(q, 3, queue.JobOptions{})
			w.register("n2-b")
			w.claim("n2-b", q, 3)
		}
		_, err := store.Of(w.client).MarkDead(w.ctx, "n2-b", w.beatOf("n2-b"))
		w.must(err)
		// the last one came as far as the mark in a, and half of b
		_, err = sweepstore.Of(w.client).Reclaim(w.ctx, "a", 1, "n2-b", "n2", nil)
		w.must(err)
		w.must(w.rdb.HSet(w.ctx, w.key("b", "holders"), "n2-b", "gone 1").Err())
		w.node("n1-a").start()
		w.pass(500 * ms)
		for _, q := range []string{"a", "b", "c", "d", "e", "f", "g"} {
			if i := w.info(q); i.Waiting != 3 || i.Active != 0 {
				t.Errorf("%s: %+v", q, i)
			}
		}
	})
}

// A recovery continues after errors until all jobs are back.
func TestARecoveryGoesOnAfterErrors(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		n := w.node("n1-a").start()
		for _, q := range []string{"a", "b"} {
			w.enqueue(q, 250, queue.JobOptions{})
			w.register("n2-b")
			w.claim("n2-b", q, 250)
		}
		chance := rand.New(rand.NewPCG(1, 2)) // under the lock of the line
		n.line.breakBy(func(command string) error {
			if (command == "reclaim" || command == "hscan") && chance.IntN(5) < 2 {
				return errors.New("i/o timeout")
			}
			return nil
		})
		n.witness.dead.Store("n2-b", true)
		w.pass(time.Minute)
		for _, q := range []string{"a", "b"} {
			if i := w.info(q); i.Waiting != 250 || i.Active != 0 || i.Totals.Stalled != 250 {
				t.Errorf("%s: %+v", q, i)
			}
		}
	})
}

// A recovery that fails in a broken queue does not delay the recovery of other sessions.
func TestABrokenQueueDelaysNoRecovery(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		n := w.node("n1-a").start()
		w.must(store.Of(w.client).Register(w.ctx, "bad"))
		w.must(w.rdb.Set(w.ctx, w.key("bad", "holders"), "x", 0).Err())
		w.enqueue("good", 3, queue.JobOptions{})
		w.pass(registryEvery)                           // who left before the term's first look is the survey's to find
		for _, left := range []string{"n2-b", "n3-c"} { // nodes that were restarted
			w.register(left)
			_, err := store.Of(w.client).Heartbeat(w.ctx, store.Heartbeat{Session: left, Bye: true})
			w.must(err)
		}
		w.pass(10 * time.Second)
		w.register("n4-d")
		w.claim("n4-d", "good", 3)
		w.pass(5 * time.Second) // its silence began before
		before := n.line.calls("reclaim")
		if i := w.info("good"); i.Active != 3 {
			t.Fatalf("without a witness: %+v", i)
		}
		n.witness.dead.Store("n4-d", true)
		w.pass(time.Second)
		if i := w.info("good"); i.Waiting != 3 {
			t.Errorf("a second after its death: %+v\n%s", i, n.log)
		}
		if calls := n.line.calls("reclaim") - before; calls > 12 {
			t.Errorf("%d calls in that second, want those to the broken queue only", calls)
		}
		w.must(w.rdb.Del(w.ctx, w.key("bad", "holders")).Err())
		w.pass(2 * time.Second)
		if marks := w.rdb.HLen(w.ctx, w.key("bad", "holders")).Val(); marks != 3 {
			t.Errorf("the mended queue has marks of %d dead sessions, want 3", marks)
		}
	})
}

// Nodes that were stopped by a deployment have no jobs in most queues. With a distant Redis
// it takes a while to check that. A node that dies meanwhile does not wait for it.
func TestNodesThatHaveLeftDelayNoRecovery(t *testing.T) {
	testkit.Slow(t)
	inBubble(t, func(t *testing.T, w *world) {
		n := w.node("n1-a")
		n.wires[0].AddHook(distance(10 * ms))
		n.start()
		for i := range 200 {
			w.must(store.Of(w.client).Register(w.ctx, fmt.Sprint("q", i)))
		}
		w.enqueue("work", 6, queue.JobOptions{})
		w.pass(time.Minute)
		for _, dies := range []string{"n2-b", "n3-c"} {
			w.register(dies)
			w.claim(dies, "work", 3)
		}
		w.pass(5 * time.Second) // their silence began before
		for i := range 50 {
			left := fmt.Sprintf("s%d-x", i)
			w.register(left)
			_, err := store.Of(w.client).Heartbeat(w.ctx, store.Heartbeat{Session: left, Bye: true})
			w.must(err)
		}
		w.pass(registryEvery + 500*ms)
		_, err := store.Of(w.client).MarkDead(w.ctx, "n2-b", w.beatOf("n2-b"))
		w.must(err)
		w.pass(registryEvery + 500*ms)
		if i := w.info("work"); i.Waiting != 3 {
			t.Errorf("condemned by another: %+v", i)
		}
		n.witness.dead.Store("n3-c", true)
		w.pass(time.Second)
		if i := w.info("work"); i.Waiting != 6 {
			t.Errorf("a second after its death: %+v", i)
		}
		if marks := w.rdb.HLen(w.ctx, w.key("q199", "holders")).Val(); marks == 52 {
			t.Error("all was done before anybody died: this shows nothing")
		}
		w.pass(time.Minute)
		if marks := w.rdb.HLen(w.ctx, w.key("q199", "holders")).Val(); marks != 52 {
			t.Errorf("the last queue has marks of %d sessions, want all 52", marks)
		}
	})
}

// A job is dead when its nodes have died in all its attempts. That is logged.
func TestAJobThatStallsTooOftenIsDeadAndLogged(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		n := w.node("n1-a").start()
		id := w.enqueue("q", 1, queue.JobOptions{MaxAttempts: 1})[0]
		w.register("n2-b")
		w.claim("n2-b", "q", 1)
		n.witness.dead.Store("n2-b", true)
		w.pass(4 * time.Second)
		if got := w.state("q", id); got != queue.Dead {
			t.Errorf("it is %s", got)
		}
		if n.log.count("job dead") != 1 || n.log.count(`"dead":1`) != 1 {
			t.Errorf("the log:\n%s", n.log)
		}
	})
}
