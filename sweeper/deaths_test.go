package sweeper

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/sweepstore"
	"github.com/kelpiehq/kelpie/queue"
)

// lives reports whether a session is one in Redis.
func (w *world) lives(session string) bool {
	w.t.Helper()
	_, ok, err := store.Of(w.client).LastBeat(w.ctx, session)
	w.must(err)
	return ok
}

func TestASessionIsDeadAfterSilenceAndAWitness(t *testing.T) {
	for name, tt := range map[string]struct {
		beats   bool          // it goes on beating
		witness bool          // somebody says that it is dead
		alive   time.Duration // then it is still a session
		dead    time.Duration // and then no more; 0: never
	}{
		"silence and a witness kill after silence":       {witness: true, alive: 1900 * ms, dead: 2700 * ms},
		"silence alone kills after a lease":              {alive: 14900 * ms, dead: 16500 * ms},
		"a witness alone is not enough":                  {beats: true, witness: true, alive: time.Minute},
		"neither silence nor a witness is the usual way": {beats: true, alive: time.Minute},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, w *world) {
				n := w.node("n1-a").start()
				other := w.node("n2-b")
				w.pass(5 * time.Second)
				if tt.beats {
					other.start()
				} else {
					w.register("n2-b")
				}
				if tt.witness {
					n.witness.dead.Store("n2-b", true)
				}
				w.pass(tt.alive)
				if !w.lives("n2-b") {
					t.Fatalf("dead after %v", tt.alive)
				}
				if tt.dead == 0 {
					return
				}
				w.pass(tt.dead - tt.alive)
				if w.lives("n2-b") {
					t.Errorf("alive after %v", tt.dead)
				}
				if n.Stats().Condemned != 1 || n.log.count("marked node n2 dead") != 1 {
					t.Errorf("%+v\n%s", n.Stats(), n.log)
				}
			})
		})
	}
}

// During an outage of Redis no heartbeat changes, but no session is marked dead.
func TestAnOutageCondemnsNobody(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		nodes := []*node{w.node("n1-a"), w.node("n2-b"), w.node("n3-c")}
		for _, n := range nodes {
			for _, other := range nodes {
				n.witness.dead.Store(other.o.Session, true) // a witness that is always wrong
			}
			n.start()
		}
		w.pass(5 * time.Second)
		for _, n := range nodes {
			n.heart.breakBy(func(string) error { return errors.New("connection refused") })
			n.line.breakBy(func(string) error { return errors.New("connection refused") })
		}
		w.pass(time.Minute)
		for _, n := range nodes {
			n.heart.breakBy(nil)
			n.line.breakBy(nil)
		}
		w.pass(10 * time.Second)
		for _, n := range nodes {
			if s := n.Stats(); s.Condemned != 0 || !w.lives(n.o.Session) {
				t.Errorf("%s: %+v", n.o.Session, s)
			}
		}
	})
}

// A session that sends a heartbeat while the witness is being asked stays alive.
func TestASessionThatComesBackMeanwhileLives(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		n := w.node("n1-a")
		n.o.Witness = testimony(func() bool {
			w.register("n2-b")
			return true
		})
		n.start()
		w.register("n2-b")
		w.pass(10 * time.Second)
		if !w.lives("n2-b") || n.Stats().Condemned != 0 {
			t.Errorf("it is dead: %+v", n.Stats())
		}
	})
}

type testimony func() bool

func (f testimony) Testify(context.Context, string) bool { return f() }

// A witness that hangs delays neither other checks nor the loops.
func TestAWitnessThatHangsDelaysNothing(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		n := w.node("n1-a")
		n.o.Witness = hanging{}
		n.start()
		w.register("n2-b")
		w.pass(5 * time.Second)
		w.register("n3-c")
		id := w.enqueue("q", 1, queue.JobOptions{Delay: 100 * ms})[0]
		w.pass(2700 * ms)
		if w.lives("n3-c") || !w.lives("n2-b") {
			t.Errorf("n2 lives: %v, want true; n3 lives: %v, want false", w.lives("n2-b"), w.lives("n3-c"))
		}
		if got := w.state("q", id); got != queue.Waiting {
			t.Errorf("the job is %s", got)
		}
	})
}

// hanging knows of n3 at once and never of anybody else.
type hanging struct{}

func (hanging) Testify(ctx context.Context, session string) bool {
	if session == "n3-c" {
		return true
	}
	<-ctx.Done()
	return false
}

// The sweeper is killed while it runs jobs. After Options.Silence the next one has the
// lock, and the jobs are waiting again.
func TestTheNextSweeperTakesOverAfterADeath(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		first := w.node("n1-a").start()
		w.pass(2*time.Second + 100*ms) // so they see each beat of the first 0.1 s later
		second, third := w.node("n2-b").start(), w.node("n3-c").start()
		w.pass(2 * time.Second)
		ids := w.enqueue("q", 7, queue.JobOptions{})
		w.claim("n1-a", "q", 7)
		w.pass(time.Second + 100*ms)
		second.witness.dead.Store("n1-a", true)
		third.witness.dead.Store("n1-a", true)
		killed := time.Now()
		first.kill()
		w.pass(time.Until(killed.Add(2100 * ms)))
		if a, b := second.Stats().Sweeping, third.Stats().Sweeping; a == b {
			t.Fatalf("after 2.1 s n2 sweeps: %v, n3 sweeps: %v", a, b)
		}
		for _, id := range ids {
			if got := w.state("q", id); got != queue.Waiting {
				t.Errorf("%s is %s", id, got)
			}
		}
		if lines := second.log.count("recovered 7 jobs of node n1") + third.log.count("recovered 7 jobs of node n1"); lines != 1 {
			t.Errorf("%d lines about it:\n%s\n%s", lines, second.log, third.log)
		}
	})
}

// A candidate marks only the holder of the lock dead.
func TestACandidateChecksOnlyTheHolderOfTheLock(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		w.node("n1-a").start()
		w.pass(2 * time.Second)
		n := w.node("n2-b")
		n.witness.dead.Store("n3-c", true)
		n.start()
		w.register("n3-c")
		w.pass(10 * time.Second)
		if !w.lives("n3-c") {
			t.Error("the candidate condemned it")
		}
	})
}

// When Redis loses its latest writes, live nodes keep their jobs although their sessions
// are missing for a while. A node that does not come back loses them.
func TestAfterARollBackLiveNodesKeepTheirJobs(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		n := w.node("n1-a").start()
		w.pass(time.Second)
		w.node("n2-b").start()
		w.enqueue("q", 6, queue.JobOptions{})
		w.claim("n2-b", "q", 3)
		w.claim("n3-c", "q", 3) // of a node that is no more, and was never condemned
		forget := func() { w.must(w.rdb.Del(w.ctx, w.key("cluster", "sessions")).Err()) }
		forget()
		w.pass(800 * ms)
		if got := n.Stats().Reclaimed; got != 0 {
			t.Fatalf("%d jobs were reclaimed at once", got)
		}
		for range 30 {
			w.pass(333 * ms)
			forget()
		}
		if s := n.Stats(); s.Reclaimed != 3 {
			t.Errorf("%d jobs were reclaimed, want the 3 of the node that is no more\n%s", s.Reclaimed, n.log)
		}
		if i := w.info("q"); i.Active != 3 || i.Waiting != 3 {
			t.Errorf("%+v", i)
		}
	})
}

// After FLUSHALL all nodes continue, and none is marked dead.
func TestAFlushCondemnsNobody(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		nodes := []*node{w.node("n1-a").start(), w.node("n2-b").start()}
		w.pass(5 * time.Second)
		w.redis.FlushAll()
		w.pass(5 * time.Second)
		id := w.enqueue("q", 1, queue.JobOptions{Delay: 1500 * ms})[0]
		w.pass(1502 * ms)
		if got := w.state("q", id); got != queue.Waiting {
			t.Errorf("a job after the flush is %s", got)
		}
		sweepers := 0
		for _, n := range nodes {
			s := n.Stats()
			if s.Sweeping {
				sweepers++
			}
			if s.Condemned+s.Reclaimed != 0 || !w.lives(n.o.Session) {
				t.Errorf("%s: %+v", n.o.Session, s)
			}
		}
		if sweepers != 1 {
			t.Errorf("%d sweepers", sweepers)
		}
	})
}

// C015: jobs finish after the recovery has listed them. They are not reclaimed.
func TestAStaleListReclaimsNothing(t *testing.T) {
	w := onRedis(t)
	ids := w.enqueue("q", 10, queue.JobOptions{})
	claims := w.claim("n2-b", "q", 10)
	s, err := jobrun.NewSession(store.Of(w.client), "n3-c")
	w.must(err)
	var settled []*jobrun.Result
	for _, c := range claims {
		settled = append(settled, c.Settle("n2", nil))
	}
	n2, err := jobrun.NewSession(store.Of(w.client), "n2-b")
	w.must(err)
	for range 2 { // turn 1 was the claim's
		_, err = n2.Fetch(w.ctx, "q", jobrun.Fetch{Settle: settled})
	}
	w.must(err)
	got, err := sweepstore.Of(w.client).Reclaim(w.ctx, "q", 1, "n2-b", "n2", ids)
	w.must(err)
	x, err := s.Fetch(w.ctx, "q", jobrun.Fetch{Want: 10})
	w.must(err)
	if got.Jobs() != 0 || len(x.Claims) != 0 {
		t.Errorf("%d were reclaimed, %d ran again", got.Jobs(), len(x.Claims))
	}
}

// C016: jobs of live sessions are never reclaimed, although sessions come and go while
// surveys run in a tight loop.
func TestJobsOfLiveSessionsAreNeverReclaimed(t *testing.T) {
	w := onRedis(t)
	const workers, rounds = 4, 60
	w.enqueue("q", workers*rounds*5, queue.JobOptions{})
	n := w.node("n1-a")
	value := lockValue("c016", "n1-a") // a lock that a loaded machine does not lose
	w.must(w.rdb.Set(w.ctx, store.Of(w.client).SweeperKey(), value, 0).Err())
	n.occupy(value)
	n.sweeping()
	survey := &auditor{term: n.term.Load(), absent: map[string]time.Time{}}
	survey.setQueues([]string{"q"}, time.Now())
	done := make(chan struct{})
	var surveys sync.WaitGroup
	surveys.Go(func() {
		for {
			select {
			case <-done:
				return
			default:
				survey.survey(w.ctx, []string{"q"})
			}
		}
	})
	var nodes sync.WaitGroup
	for i := range workers {
		nodes.Go(func() { w.liveShort(fmt.Sprint("w", i), rounds) })
	}
	nodes.Wait()
	close(done)
	surveys.Wait()
	i := w.info("q")
	if s := n.Stats(); s.Reclaimed != 0 || s.Condemned != 0 || i.Totals.Stalled+i.Totals.Stale != 0 {
		t.Errorf("%+v, %+v", s, i.Totals)
	}
	if i.Totals.Completed != workers*rounds*5 {
		t.Errorf("%d were completed", i.Totals.Completed)
	}
}

// liveShort is a node that takes a new session for every five jobs.
func (w *world) liveShort(name string, rounds int) {
	c, _ := w.space(nil)
	for r := range rounds {
		session := fmt.Sprintf("%s-%d", name, r)
		if _, err := store.Of(c).Heartbeat(w.ctx, store.Heartbeat{Session: session}); err != nil {
			w.t.Error(err)
			return
		}
		s, err := jobrun.NewSession(store.Of(c), session)
		if err != nil {
			w.t.Error(err)
			return
		}
		x, err := s.Fetch(w.ctx, "q", jobrun.Fetch{Want: 5})
		if err != nil {
			w.t.Error(err)
			return
		}
		var settled []*jobrun.Result
		for _, claim := range x.Claims {
			settled = append(settled, claim.Settle(name, nil))
		}
		if _, err := s.Fetch(w.ctx, "q", jobrun.Fetch{Settle: settled, Bye: true}); err != nil {
			w.t.Error(err)
			return
		}
		if _, err := store.Of(c).Heartbeat(w.ctx, store.Heartbeat{Session: session, Bye: true}); err != nil {
			w.t.Error(err)
			return
		}
	}
}

// A restarted process accepts connections a moment before the witness knows that it is a new one.
func TestTheWitnessIsAskedOftenAtFirstAndThenRarely(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		n, asked := w.node("n1-a"), make(chan time.Time, 1000)
		n.o.Witness = testimony(func() bool {
			asked <- time.Now()
			return false
		})
		n.start()
		w.register("n2-b")
		first, second := <-asked, <-asked
		w.pass(10 * time.Second)
		if second.Sub(first) > 200*time.Millisecond || len(asked) > 30 {
			t.Errorf("it is asked again after %v, and %d times in 10 s", second.Sub(first), len(asked))
		}
	})
}

// Redis never works for a whole lease in one piece.
func TestASilentSessionIsDeadHoweverOftenRedisStalls(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		nodes := []*node{w.node("n1-a").start(), w.node("n2-b").start()}
		w.register("n3-c")
		for round := 1; round <= 5; round++ {
			w.pass(11 * time.Second)
			if got, want := w.lives("n3-c"), round < 5; got != want {
				t.Fatalf("after %d times 11 s it lives: %v, want %v", round, got, want)
			}
			for _, n := range nodes {
				n.heart.breakBy(func(string) error { return errors.New("i/o timeout") })
			}
			w.pass(2500 * ms)
			for _, n := range nodes {
				n.heart.breakBy(nil)
			}
		}
		if !w.lives("n1-a") || !w.lives("n2-b") {
			t.Error("a healthy node was marked dead")
		}
	})
}
