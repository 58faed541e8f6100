package overview

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/sweepstore"
	"github.com/kelpiehq/kelpie/queue"
)

func TestDroppedYoungJobsAreAProblemForADay(t *testing.T) {
	t.Parallel()
	rdb := redistest.Client(t)
	s := newSpace(t, rdb)
	meta := s.Store().Key("mail", "meta")
	s.enqueue(1, queue.JobOptions{Queue: "mail", Group: "account", Order: queue.OrderStrict})
	head := must(s.session.Fetch(s.ctx, "mail", store.Fetch{Want: 1})).Claims[0]
	must(s.session.Fetch(s.ctx, "mail", store.Fetch{Settle: []*store.Result{head.Settle("n1", queue.Discard(queue.ErrNoJob))}}))
	check(s.LimitDead(s.ctx, "mail", 1))
	want := func(deaths int, jobs int64) {
		t.Helper()
		s.kill("mail", deaths, "refused")
		s.read()
		must(sweepstore.Of(s.Store()).Trim(s.ctx, "mail", 1, sweepstore.TrimCursor{}))
		check(s.reader.poll(s.ctx, nil))
		if must(s.reader.readDead(s.ctx)); s.reader.queues[0].dead.partial {
			t.Error("a drop behind a head makes the reader start anew")
		}
		s.wantGroups("after a drop")
		problems, got := s.snapshot().Problems, int64(0)
		if i := slices.IndexFunc(problems, func(p Problem) bool { return p.Key == "dropped:mail" }); i >= 0 {
			got = problems[i].Jobs
		}
		if got != jobs {
			t.Errorf("%+v, want %d dropped jobs", problems, jobs)
		}
	}
	want(9, 0)
	want(3, 3)
	want(2, 5)
	check(rdb.HSet(s.ctx, meta, "young_drops", fmt.Sprint("5 ", time.Now().Add(-droppedFor-time.Minute).UnixMilli())).Err())
	want(0, 0)
	want(1, 1)
}
