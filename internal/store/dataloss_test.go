package store

import (
	"errors"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/testkit"
)

func TestAMarkerShowsOnlyLostWrites(t *testing.T) {
	redistest.Both(t, func(t *testing.T, rdb *redis.Client, _ string) {
		c, ctx := New(rdb, redistest.Prefix(t)), t.Context()
		for tag, send := range map[string]func(Marker) MarkerReply{
			"0": func(m Marker) MarkerReply { return testkit.Must(c.Mark(ctx, "0", m)) },
			jobdata.SharedName: func(m Marker) MarkerReply {
				return testkit.Must(c.Heartbeat(ctx, Heartbeat{Session: "a-1", Marker: m})).Marker
			},
		} {
			key := c.Key(tag, "markers")
			set := func(value int64) {
				testkit.Check(t, rdb.ZAdd(ctx, key, redis.Z{Score: float64(value), Member: "a"}).Err())
			}
			check := func(when string, confirmed int64, lost bool) int64 {
				t.Helper()
				got := send(Marker{"a", confirmed})
				if got.Lost != lost || got.Lost != (got.Value <= confirmed) {
					t.Fatalf("{%s}, %s: %+v after %d, want lost: %v", tag, when, got, confirmed, lost)
				}
				return got.Value
			}
			first := check("at first", 0, false)
			second := check("in order", first, false)
			check("after a lost reply", first, false)
			check("a late copy", 0, false)
			set(first)
			check("after a step back", second, true)
			check("after a lost reply about it", second, true)
			testkit.Check(t, rdb.Del(ctx, key).Err())
			check("on an empty Redis", second, true)
			ahead := second + time.Hour.Milliseconds()
			set(ahead)
			check("after the clock was set back", ahead, false)

			old := first - 2*time.Hour.Milliseconds()
			set(old)
			send(Marker{Owner: "b"})
			if err := rdb.ZScore(ctx, key, "a").Err(); !IsNil(err) {
				t.Errorf("a new marker has left an old one: %v", err)
			}
			check("after the backup's marker was deleted", old+1, true)
			check("after its last marker was deleted", old, false)
		}
	})
}

func TestEachLossIsRecordedOnce(t *testing.T) {
	t.Parallel()
	c, ctx := New(redistest.Client(t), redistest.Prefix(t)), t.Context()
	before := testkit.Must(c.Now(ctx))
	for _, master := range []string{"a:1", "b:1", "a:1", "b:1"} {
		testkit.Check(t, c.RecordLoss(ctx, Loss{Master: master, Back: time.Second}, before))
	}
	all := testkit.Must(c.Losses(ctx))
	if len(all) != 2 || all[0].Master != "b:1" || all[0].Back != time.Second || all[0].Key() == all[1].Key() {
		t.Fatalf("%+v, want one loss of each master", all)
	}
	for range 110 {
		testkit.Check(t, c.RecordLoss(ctx, Loss{Master: "a:1"}, before.Add(time.Hour)))
	}
	all = testkit.Must(c.Losses(ctx))
	if len(all) != 100 || all[99].Back != 0 {
		t.Errorf("%d losses, want the newest 100", len(all))
	}
}

func TestASilenceCoversNoLaterLoss(t *testing.T) {
	t.Parallel()
	c, ctx := New(redistest.Client(t), redistest.Prefix(t)), t.Context()
	check := func(when string, newer, older bool) {
		t.Helper()
		if all := testkit.Must(c.Losses(ctx)); all[0].Silenced != newer || all[1].Silenced != older {
			t.Errorf("%s: %+v, want silenced: %v, %v", when, all, newer, older)
		}
	}
	testkit.Check(t, c.RecordLoss(ctx, Loss{Master: "a:1"}, noon))
	testkit.Check(t, c.Silence(ctx, LossRule, time.Nanosecond))
	testkit.Check(t, c.RecordLoss(ctx, Loss{Master: "a:1"}, noon)) // by a node that was cut off
	testkit.Check(t, c.RecordLoss(ctx, Loss{Master: "b:1"}, noon))
	check("after a later loss", false, true)
	testkit.Check(t, c.Silence(ctx, testkit.Must(c.Losses(ctx))[0].Key(), time.Hour))
	check("silenced by its key", true, true)
	testkit.Check(t, c.Silence(ctx, LossRule, 0))
	check("after the silences were lifted", false, true)
	if err := c.Silence(ctx, LossRule+":1", time.Hour); !errors.Is(err, jobdata.ErrBadInput) {
		t.Errorf("an unknown loss: %v", err)
	}
}
