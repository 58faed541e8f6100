package sweeper

import (
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/rules/joboutput"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
)

// completeWithOutput completes n jobs that have written 50 kB each, and dates their end two minutes back.
func (w *world) completeWithOutput(q string, n int, retention time.Duration) (ids []string) {
	ids = w.enqueue(q, n, queue.JobOptions{Retention: retention})
	var results []*jobrun.Result
	for _, c := range w.claim("worker-"+q, q, n) {
		piece := joboutput.Piece{Text: []byte(strings.Repeat("x", 50_000))}
		_, err := store.Of(w.client).WriteOutput(w.ctx, q, []store.OutputWrite{{ID: c.ID, Token: c.Token(), Piece: piece}})
		w.must(err)
		c.Output()
		results = append(results, c.Settle("n2", nil))
	}
	s, err := jobrun.NewSession(store.Of(w.client), "settler-"+q)
	w.must(err)
	_, err = s.Fetch(w.ctx, q, jobrun.Fetch{Settle: results})
	w.must(err)
	for _, id := range ids {
		for _, key := range []string{"completed", "texts"} {
			w.must(w.rdb.ZIncrBy(w.ctx, w.key(q, key), -120_000, id).Err())
		}
	}
	return ids
}

func TestTheSweeperMakesRoomInTheQueueWhoseOutputExpiresFirst(t *testing.T) {
	testkit.Gate(t)
	t.Parallel()
	server := redistest.Dedicated(t)
	w := newWorld(t, "kelpie", func() redis.UniversalClient { return server.Client(t) })
	const jobs = 150
	ids := map[string][]string{
		"a-month": w.completeWithOutput("a-month", jobs, 720*time.Hour),
		"b-hour":  w.completeWithOutput("b-hour", jobs, time.Hour),
	}
	used := func() float64 {
		bytes, err := strconv.ParseFloat(server.Client(t).InfoMap(w.ctx, "memory").Item("Memory", "used_memory"), 64)
		w.must(err)
		return bytes
	}
	limit := used() / 0.6
	w.must(w.rdb.ConfigSet(w.ctx, "maxmemory", fmt.Sprintf("%.0f", limit)).Err())

	n := w.node("n1-a").start()
	w.eventually("Redis is half full", func() bool { return n.Stats().OutputsDeleted > 0 && used() <= 0.51*limit })
	n.stop()
	deleted := map[string]int64{}
	for q, all := range ids {
		for _, id := range all {
			out, err := store.Of(w.client).ReadOutput(w.ctx, q, id, store.OutputQuery{})
			w.must(err)
			if out.IsDeleted {
				deleted[q]++
			}
		}
	}
	if deleted["a-month"] > 0 || deleted["b-hour"] == jobs || deleted["b-hour"] < n.Stats().OutputsDeleted {
		t.Errorf("deleted %v, counted %d", deleted, n.Stats().OutputsDeleted)
	}
}
