package sweeper

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/sweepstore"
	"github.com/kelpiehq/kelpie/queue"
)

func TestNextCheck(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		p    sweepstore.Promoted
		age  time.Duration
		want time.Duration
		due  bool
	}{
		"with nothing delayed the net serves":            {sweepstore.Promoted{Next: -1}, time.Minute, checkEvery, false},
		"the next due time is met by a call just behind": {sweepstore.Promoted{Next: 1234 * ms}, time.Minute, 1234*ms + dueMargin, true},
		"a due time far off is asked for again":          {sweepstore.Promoted{Next: time.Hour}, time.Minute, checkEvery, false},
		"after a full batch there is no pause":           {sweepstore.Promoted{Moved: 100, Next: 0}, time.Minute, 0, true},
		"a call that came too early is made again soon":  {sweepstore.Promoted{Next: 1}, time.Minute, dueMargin + 1, true},
		"a strange answer makes no busy loop":            {sweepstore.Promoted{Moved: 0, Next: 0}, time.Minute, ms, true},
		"at the start of a term a poke may go astray":    {sweepstore.Promoted{Next: time.Hour}, 100 * ms, handoverCheckEvery, false},
		"and a due time before that look is still exact": {sweepstore.Promoted{Next: 7 * ms}, 100 * ms, 7*ms + dueMargin, true},
	} {
		t.Run(name, func(t *testing.T) {
			if got, due := nextCheck(tt.p.Next, tt.p.Moved, tt.age); got != tt.want || due != tt.due {
				t.Errorf("nextCheck = %v, %v, want %v, %v", got, due, tt.want, tt.due)
			}
		})
	}
}

func TestPromotionIsExactToATenthOfAMillisecond(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		n := w.node("n1-a").start()
		w.must(store.Of(w.client).Register(w.ctx, "q"))
		w.pass(5*time.Second + 123456*time.Microsecond)
		var ids []string
		delays := []time.Duration{50 * ms, 52 * ms, 999 * ms, 2345 * ms, 9 * time.Second, 9*time.Second + 2*ms, 34567 * ms}
		for _, d := range delays {
			ids = append(ids, w.enqueue("q", 1, queue.JobOptions{Delay: d})...)
		}
		began, before := time.Now(), n.line.calls("promote")
		for i, d := range delays {
			// Redis counts whole milliseconds of its clock
			due := began.Add(d).Truncate(ms)
			w.pass(time.Until(due) - time.Nanosecond)
			if got := w.state("q", ids[i]); got != queue.Delayed {
				t.Errorf("a nanosecond before its time job %d is %s", i, got)
			}
			w.pass(time.Nanosecond)
			w.pass(dueMargin)
			if got := w.state("q", ids[i]); got != queue.Waiting {
				t.Errorf("%v after its time job %d is %s", dueMargin, i, got)
			}
		}
		if calls := n.line.calls("promote") - before; calls > 2*len(delays)+5 {
			t.Errorf("%d calls for %d due times: that is polling", calls, len(delays))
		}
	})
}

// A new sweeper checks many queues in one call, and runs scripts only where a job is due.
func TestANewSweeperLooksAtManyQueuesInOneCall(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		const queues = 350
		for i := range queues {
			w.must(store.Of(w.client).Register(w.ctx, fmt.Sprint("q", i)))
		}
		overdue := w.enqueue("q349", 1, queue.JobOptions{Delay: ms})[0]
		w.pass(time.Second)
		n := w.node("n1-a").start()
		for !n.Stats().Sweeping {
			w.pass(ms)
		}
		w.pass(ms)
		if got := w.state("q349", overdue); got != queue.Waiting {
			t.Errorf("the job that is due when the term begins is %s", got)
		}
		soon := w.enqueue("q17", 1, queue.JobOptions{Delay: 90 * ms})[0]
		w.pass(91 * ms)
		if got := w.state("q17", soon); got != queue.Waiting {
			t.Errorf("the job that is due soon after is %s", got)
		}
		w.pass(5 * time.Second)
		if calls := n.line.calls("promote"); calls > 10 {
			t.Errorf("%d scripts for 2 due jobs", calls)
		}
		rounds := int(handoverTime/handoverCheckEvery) + 3
		if checks := n.line.calls("time"); checks > rounds*(queues/checkBatch+1)+2 {
			t.Errorf("%d calls to check %d queues %d times", checks, queues, rounds)
		}
	})
}

// A queue that cannot be read does not block others, and is reported until it can be read.
func TestAQueueThatCannotBeReadDoesNotBlockOthers(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		w.must(store.Of(w.client).Register(w.ctx, "bad"))
		w.must(w.rdb.Set(w.ctx, w.key("bad", "delayed"), "x", 0).Err())
		id := w.enqueue("good", 1, queue.JobOptions{Delay: ms})[0]
		w.pass(time.Second)
		n := w.node("n1-a").start()
		for !n.Stats().Sweeping {
			w.pass(ms)
		}
		w.pass(ms)
		if got := w.state("good", id); got != queue.Waiting {
			t.Errorf("in the sound queue it is %s", got)
		}
		if n.Stats().Failing == "" {
			t.Error("the failure is not reported")
		}
		w.must(w.rdb.Del(w.ctx, w.key("bad", "delayed")).Err())
		late := w.enqueue("bad", 1, queue.JobOptions{Delay: ms})[0]
		w.pass(1100 * ms)
		if got := w.state("bad", late); got != queue.Waiting {
			t.Errorf("in the mended queue it is %s", got)
		}
		w.pass(checkEvery)
		if s := n.Stats(); s.Failing != "" {
			t.Errorf("still failing: %s", s.Failing)
		}
	})
}

func TestWorkInAHealthyQueueDoesNotHideTheFailureOfAnother(t *testing.T) {
	for step, key := range map[string]string{"look for due jobs": "delayed", "promote": "fifo", "survey": "holders", "audit": "fifo", "trim": "fifo"} {
		t.Run(step, func(t *testing.T) {
			inBubble(t, func(t *testing.T, w *world) {
				w.enqueue("bad", 1, queue.JobOptions{Delay: ms})
				w.must(w.rdb.Set(w.ctx, w.key("bad", key), "x", 0).Err())
				n := w.node("n1-a").start()
				w.pass(time.Second)
				for i := range 20 { // in five new queues, so that each step has work there
					w.enqueue(fmt.Sprint("good", i/4), 1, queue.JobOptions{Delay: ms})
					w.pass(330 * ms)
					if got := n.Stats().Failing; !strings.Contains(got, step+": ") {
						t.Fatalf("after %d jobs in healthy queues, this fails: %q", i+1, got)
					}
				}
			})
		})
	}
}

func TestAPokeEndsTheWait(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		w.node("n1-a").start()
		w.enqueue("q", 1, queue.JobOptions{Delay: time.Hour})
		w.pass(5 * time.Second)
		for range 3 {
			id := w.enqueue("q", 1, queue.JobOptions{Delay: 300 * ms})[0]
			w.pass(299 * ms)
			if got := w.state("q", id); got != queue.Delayed {
				t.Errorf("before its time it is %s", got)
			}
			w.pass(2 * ms)
			if got := w.state("q", id); got != queue.Waiting {
				t.Errorf("after its time it is %s", got)
			}
			w.pass(time.Second)
		}
	})
}

func TestANewQueueIsServedWithinASecond(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		w.node("n1-a").start()
		w.pass(5 * time.Second)
		id := w.enqueue("new", 1, queue.JobOptions{Delay: 2500 * ms})[0]
		w.pass(2501 * ms)
		if got := w.state("new", id); got != queue.Waiting {
			t.Errorf("it is %s", got)
		}
	})
}

// After a lost poke, the job is found by the next regular check.
func TestALostPokeCostsSeconds(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		n := w.node("n1-a")
		n.line.breakBy(func(command string) error {
			if command == "blpop" {
				return errors.New("i/o timeout")
			}
			return nil
		})
		n.start()
		w.must(store.Of(w.client).Register(w.ctx, "q"))
		w.pass(5 * time.Second)
		id := w.enqueue("q", 1, queue.JobOptions{Delay: ms})[0]
		w.pass(checkEvery)
		if got := w.state("q", id); got != queue.Waiting {
			t.Errorf("it is %s", got)
		}
		if n.Stats().Failing == "" {
			t.Error("the failing wait is not reported")
		}
	})
}

// One blocking call waits for all queues. If one of them has a key of the wrong type,
// Redis refuses the call.
func TestAStrangePokeKeyDelaysNoOtherQueue(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		w.node("n1-a").start()
		w.must(store.Of(w.client).Register(w.ctx, "bad", "good"))
		for i := range 50 {
			w.must(store.Of(w.client).Register(w.ctx, fmt.Sprint("more", i)))
		}
		w.must(w.rdb.Set(w.ctx, w.key("bad", "poke"), "x", 0).Err())
		w.pass(5 * time.Second)
		id := w.enqueue("good", 1, queue.JobOptions{Delay: ms})[0]
		w.pass(time.Second)
		if got := w.state("good", id); got != queue.Waiting {
			t.Errorf("a second later it is %s", got)
		}
	})
}

// A key of the wrong type does not count as a stuck sweeper: another node could not
// repair it either.
func TestABrokenQueueDoesNotMakeTheSweeperStuck(t *testing.T) {
	for name, c := range map[string]struct {
		fault func(w *world, n *node)
		stuck bool
	}{
		"one key holds something else": {func(w *world, _ *node) { w.must(w.rdb.Set(w.ctx, w.key("q", "delayed"), "x", 0).Err()) }, false},
		"no check is answered": {func(_ *world, n *node) {
			n.line.breakBy(func(command string) error {
				if command == "time" { // which a look begins with
					return errors.New("read tcp: i/o timeout")
				}
				return nil
			})
		}, true},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, w *world) {
				n := w.node("n1-a").start()
				w.must(store.Of(w.client).Register(w.ctx, "q"))
				w.pass(5 * time.Second)
				c.fault(w, n)
				w.pass(time.Minute)
				s := n.Stats()
				if age := time.Since(s.LastSweep); s.Errors == 0 || !s.Sweeping || (age > 30*time.Second) != c.stuck {
					t.Errorf("it came round %v ago: %+v", age, s)
				}
			})
		})
	}
}

// C050: promotion continues after any error.
func TestPromotionContinuesAfterAnyError(t *testing.T) {
	for name, text := range map[string]string{
		"a long script":           "BUSY Redis is busy running a script",
		"a script that is lost":   "NOSCRIPT No matching script",
		"a time-out":              "read tcp: i/o timeout",
		"a restart":               "LOADING Redis is loading the dataset in memory",
		"a full disk":             "MISCONF Redis is configured to save RDB snapshots",
		"something else there":    "WRONGTYPE Operation against a key holding the wrong kind of value",
		"a reply that is strange": "redis: can't parse reply",
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, w *world) {
				n := w.node("n1-a").start()
				w.must(store.Of(w.client).Register(w.ctx, "q"))
				w.pass(5 * time.Second)
				n.line.breakBy(func(command string) error {
					if command == "promote" {
						return errors.New(text)
					}
					return nil
				})
				id := w.enqueue("q", 1, queue.JobOptions{Delay: 10 * ms})[0]
				w.pass(3 * time.Second)
				if got := w.state("q", id); got != queue.Delayed {
					t.Fatalf("during the fault it is %s", got)
				}
				s := n.Stats()
				if s.Failing == "" || s.Errors == 0 || !s.Sweeping || !n.Alive() {
					t.Errorf("during the fault: %+v, alive %v", s, n.Alive())
				}
				n.line.breakBy(nil)
				w.pass(time.Second)
				if got := w.state("q", id); got != queue.Waiting {
					t.Errorf("a second after the fault it is %s", got)
				}
				if s := n.Stats(); s.Failing != "" {
					t.Errorf("after the fault: still failing: %s", s.Failing)
				}
				if lines := n.log.count("trying again"); lines < 1 || lines > 4 {
					t.Errorf("%d lines about 3 s of faults:\n%s", lines, n.log)
				}
			})
		})
	}
}

// After an outage longer than the lock lasts, the sweeper continues.
func TestAnOutageIsSurvived(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		n := w.node("n1-a").start()
		w.must(store.Of(w.client).Register(w.ctx, "q"))
		w.pass(5 * time.Second)
		refused := func(string) error { return fmt.Errorf("dial tcp: connection refused") }
		n.line.breakBy(refused)
		n.heart.breakBy(refused)
		w.pass(time.Minute)
		id := w.enqueue("q", 1, queue.JobOptions{Delay: 10 * ms})[0]
		n.line.breakBy(nil)
		n.heart.breakBy(nil)
		w.pass(4 * time.Second)
		if got := w.state("q", id); got != queue.Waiting {
			t.Errorf("after the outage it is %s", got)
		}
		if s := n.Stats(); !s.Sweeping || s.Tenures != 2 || s.Condemned != 0 {
			t.Errorf("after the outage: %+v", s)
		}
	})
}

func TestTheIdleLoadIsSmall(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		n := w.node("n1-a").start()
		w.must(store.Of(w.client).Register(w.ctx, "default"))
		w.pass(15 * time.Second)
		before := n.line.calls("")
		w.pass(time.Minute)
		perSecond := float64(n.line.calls("")-before) / 60
		t.Logf("%.1f calls a second", perSecond)
		if perSecond >= 5 {
			t.Errorf("%.1f calls a second, want fewer than 5: %v", perSecond, n.line.sent)
		}
	})
}

func TestRunRefusesASecondCall(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		n := w.node("n1-a").start()
		synctest.Wait()
		if err := n.Run(w.ctx); err == nil {
			t.Error("a second Run was allowed")
		}
	})
}

// A sweeper that stops releases the lock, so another node can take over at once.
func TestAStopHandsOverAtOnce(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		first := w.node("n1-a").start()
		w.pass(2 * time.Second)
		second := w.node("n2-b").start()
		w.pass(2 * time.Second)
		if first.Stats().Epoch == 0 || second.Stats().Sweeping {
			t.Fatal("the first one should sweep, alone")
		}
		epoch := first.Stats().Epoch
		first.cancel()
		w.pass(50 * ms)
		second.o.Lock.Nudge() // what the direct message of the one that stops does
		w.pass(50 * ms)
		if s := second.Stats(); !s.Sweeping || s.Epoch <= epoch {
			t.Errorf("0.1 s after the stop: %+v", s)
		}
	})
}
