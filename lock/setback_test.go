package lock

import (
	"strings"
	"testing"
	"time"
)

// setBack does what a failover to a Redis with a slower clock does: each key lives longer by d.
func (w *world) setBack(d time.Duration) {
	w.redis.SetTTL(testKey, w.redis.TTL(testKey)+d)
	w.redis.SetTime(time.Now().Add(-d))
	w.redis.ClockTTL(true) // TTLs count from the new time
	go func() {
		for tick := time.Tick(50 * time.Millisecond); w.t.Context().Err() == nil; <-tick {
			w.redis.SetTime(time.Now().Add(-d))
		}
	}()
	w.t.Cleanup(func() { w.pass(time.Second) })
}

func alwaysHeld(o *Options) { o.Held = func() bool { return true } }

func TestALockDoesNotOutliveAClockThatWasSetBack(t *testing.T) {
	for _, back := range []time.Duration{20 * time.Second, 50 * time.Second, time.Hour} {
		t.Run("its holder removes it, "+back.String(), func(t *testing.T) {
			inWorld(t, func(t *testing.T, w *world) {
				a := w.peer("a", alwaysHeld).run()
				a.next()
				a.line.state.Store(lineRefused)
				w.setBack(back)
				w.pass(5 * time.Second)
				a.line.state.Store(lineUp)
				up := w.now()
				if took := a.next().began - up; took > 7*time.Second {
					t.Errorf("the next term began after %v", took)
				}
			})
		})
		t.Run("another process shortens it, "+back.String(), func(t *testing.T) {
			inWorld(t, func(t *testing.T, w *world) {
				a := w.peer("a").run()
				a.next()
				b := w.peer("b").run()
				w.pass(10 * time.Second)
				a.line.state.Store(lineRefused)
				w.setBack(back)
				at := w.now()
				if took := b.next().began - at; took > 11*time.Second {
					t.Errorf("the next term began after %v", took)
				}
			})
		})
	}
}

func TestANewProcessShortensALockThatIsFarTooLong(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		_ = w.redis.Set(testKey, strings.Repeat("t", tokenLen)+"gone")
		w.redis.SetTTL(testKey, time.Hour)
		if began := w.peer("a").run().next().began; began > 8*time.Second {
			t.Errorf("the term began after %v", began)
		}
	})
}

func TestAHolderWithALongerTTLKeepsItsLock(t *testing.T) {
	for _, ttl := range []time.Duration{10 * time.Second, 30 * time.Second, time.Minute} {
		t.Run(ttl.String(), func(t *testing.T) {
			inWorld(t, func(t *testing.T, w *world) {
				term := w.peer("a", func(o *Options) { o.TTL = ttl }).run().next()
				b := w.peer("b").run()
				w.pass(3 * time.Minute)
				if lines := b.log.lines(); !term.Valid() || lines[0] != "" {
					t.Errorf("valid: %v, log: %q", term.Valid(), lines)
				}
			})
		})
	}
}

func TestAPinnedLockCanBeShortened(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		value := strings.Repeat("t", tokenLen) + "gone"
		if err := pinScript.Run(t.Context(), w.client(), pinKeys(testKey), value, time.Hour.Milliseconds(), true).Err(); err != nil {
			t.Fatal(err)
		}
		if began := w.peer("a").run().next().began; began > 8*time.Second {
			t.Errorf("the term began after %v", began)
		}
	})
}
