package sweeper

import (
	"errors"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/historystore"
	"github.com/kelpiehq/kelpie/internal/store/sweepstore"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
)

var foldTime = time.Date(2030, 5, 6, 12, 20, 2, 0, time.UTC)

// counted sets counters as the scripts do, for some minutes before a time.
func (w *world) counted(q string, before time.Time, minutes, n int64, names string) {
	var fields []any
	for i := range minutes {
		for name := range strings.FieldsSeq(names) {
			fields = append(fields, fmt.Sprint(before.Unix()/60-1-i, " ", name), n)
		}
	}
	w.must(w.rdb.HSet(w.ctx, w.key(q, "minutes"), fields...).Err())
}

func (w *world) foldAt(at time.Time, queues ...string) {
	w.t.Helper()
	w.must(historystore.Of(w.client).Fold(w.ctx, queues, at))
}

func (w *world) wantEnqueued(q string, hour, day, week int64) {
	w.t.Helper()
	h, err := historystore.Of(w.client).History(w.ctx, q)
	w.must(err)
	if got := [3]int64{h.Hour.Sum().Enqueued, h.Day.Sum().Enqueued, h.Week.Sum().Enqueued}; got != [3]int64{hour, day, week} {
		w.t.Errorf("%s has %v in hour, day and week, want %d %d %d", q, got, hour, day, week)
	}
}

// An older sweeper leaves hours of counters. The fold is cut off at each of its calls in turn.
func TestHistoryCountsOnceAfterAFoldThatFailed(t *testing.T) {
	w, l := onRedis(t), &line{}
	failing, _ := w.space(l)
	for calls, err := 0, net.ErrClosed; err != nil; calls++ {
		for _, name := range []string{"a", "b", jobdata.SharedName} {
			w.must(w.rdb.Del(w.ctx, w.key(name, "rates")).Err())
		}
		w.counted("a", foldTime, 200, 1, "enqueued")
		w.counted("b", foldTime, 200, 2, "enqueued")
		left := calls
		l.breakBy(func(string) error {
			if left--; left < 0 {
				return net.ErrClosed
			}
			return nil
		})
		if err = historystore.Of(failing).Fold(w.ctx, []string{"a", "b"}, foldTime); left >= 0 {
			w.must(err)
		}
		w.foldAt(foldTime.Add(time.Minute), "a", "b")
		w.wantEnqueued("a", 59, 200, 200)
		w.wantEnqueued(jobdata.SharedName, 177, 600, 600)
		if n := w.rdb.HLen(w.ctx, w.key("b", "minutes")).Val(); n != 59 {
			t.Fatalf("%d counters are left, want those of the last hour", n)
		}
	}
}

func TestHistoryTakesLateCountsAndAges(t *testing.T) {
	w, later := onRedis(t), foldTime.Add(time.Minute)
	w.must(w.rdb.Set(w.ctx, w.key("a", "rates"), "damaged", 0).Err())
	w.counted("a", later, 2, 1, "enqueued")
	w.foldAt(foldTime, "a")
	w.wantEnqueued("a", 1, 1, 1)
	stale := w.rdb.Get(w.ctx, w.key("a", "rates")).Val()
	w.counted("a", foldTime, 1, 5, "enqueued") // the clock of this queue is behind
	w.foldAt(later, "a")
	w.must(w.rdb.Set(w.ctx, w.key("a", "rates"), stale, 0).Err()) // a late write of a former sweeper
	w.foldAt(foldTime, "a")
	for i, after := range []time.Duration{0, time.Hour, 24 * time.Hour, 7 * 24 * time.Hour} {
		want := []int64{6, 6, 6}
		clear(want[:i])
		w.foldAt(later.Add(after), "a")
		w.wantEnqueued(jobdata.SharedName, want[0], want[1], want[2])
		if i < 3 { // then the key expires
			w.wantEnqueued("a", want[0], want[1], want[2])
		}
	}
	if w.rdb.Exists(w.ctx, w.key("a", "minutes"), w.key(jobdata.SharedName, "rates")).Val() > 0 || w.rdb.TTL(w.ctx, w.key("a", "rates")).Val() <= 0 {
		t.Error("an idle queue keeps a key for ever")
	}
}

func TestHistorySkipsIdleAndBrokenQueues(t *testing.T) {
	w := onRedis(t)
	w.counted("a", foldTime, 1, 3, "enqueued")
	w.must(w.rdb.Set(w.ctx, w.key("broken", "minutes"), "foreign", 0).Err())
	if err := historystore.Of(w.client).Fold(w.ctx, []string{"broken", "idle", "a"}, foldTime); !errors.Is(err, queue.ErrWrongType) {
		t.Errorf("got %v, want a wrong type", err)
	}
	w.wantEnqueued(jobdata.SharedName, 3, 3, 3)
	if keys := w.rdb.Keys(w.ctx, w.key("idle", "*")).Val(); len(keys) > 0 {
		t.Errorf("an idle queue has %v", keys)
	}
}

func TestHistoryOfABusyWeekIsSmall(t *testing.T) {
	testkit.Gate(t)
	w := onRedis(t)
	size := func(key string) int64 { return w.rdb.MemoryUsage(w.ctx, w.key("a", key), 0).Val() }
	var day int64
	at := foldTime
	for i := range 7 {
		at = at.Add(24 * time.Hour)
		w.counted("a", at, 1440, 60_000, "enqueued completed failed retried dead stalled promoted cancelled")
		if i == 0 {
			day = size("minutes")
		}
		w.counted("a", at, 60, 60_000, "w0 w1 w2 w3 w4 w5 w6 w7")
		w.foldAt(at, "a")
	}
	w.wantEnqueued("a", 60*60_000, (95*15+5)*60_000, (167*60+20)*60_000)
	for range 20 { // Redis shrinks a hash in steps, while it is used
		w.counted("a", at, 60, 60_000, "enqueued completed")
	}
	t.Logf("a day of minutes: %d bytes; after the fold: minutes %d, rates %d", day, size("minutes"), size("rates"))
	if n := w.rdb.StrLen(w.ctx, w.key("a", "rates")).Val(); n > 12<<10 {
		t.Errorf("rates has %d bytes, want at most 12 KB", n)
	}
}

func TestHistoryAndDeathsOutliveTheSweeper(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		w.enqueue("a", 3, queue.JobOptions{})
		first := w.node("n1-a").start()
		w.pass(63 * time.Second)
		w.wantEnqueued("a", 3, 3, 3)
		second := w.node("n2-a").start()
		w.claim("n1-a", "a", 2)
		w.enqueue("b", 1, queue.JobOptions{})
		w.pass(time.Second)
		second.witness.dead.Store("n1-a", true)
		first.kill()
		w.pass(10 * time.Second)
		_, err := store.Of(w.client).Heartbeat(w.ctx, store.Heartbeat{Session: "n3-a", Bye: true})
		w.must(err)
		w.pass(50 * time.Second)
		w.wantEnqueued(jobdata.SharedName, 4, 4, 4)
		deaths, err := sweepstore.Of(w.client).Deaths(w.ctx)
		if err != nil || len(deaths) != 1 {
			t.Fatalf("deaths %+v, %v", deaths, err)
		}
		if d := deaths[0]; d.Node() != "n1" || d.By != "n2" || d.Why != sweepstore.DeathWitnessed || d.Jobs != 2 || d.Took() < 2*time.Second || d.Took() > 10*time.Second {
			t.Errorf("death %+v", d)
		}
	})
}
