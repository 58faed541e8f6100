package queue

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/logstore"
	"github.com/kelpiehq/kelpie/internal/testkit"
)

func TestAlikeResultsOfAPullWorkerAreSettledLikeAllOthers(t *testing.T) {
	testkit.Gate(t)
	t.Parallel()
	const jobs = 40
	for name, change := range map[string]func(*twin, []*jobrun.Result){
		"nothing special": func(*twin, []*jobrun.Result) {},
		"a retry":         func(w *twin, _ []*jobrun.Result) { w.ok(w.rdb.HSet(w.ctx, w.key("tries"), "k7", "1 0 0 1").Err()) },
		"a lost body":     func(w *twin, _ []*jobrun.Result) { w.ok(w.rdb.HDel(w.ctx, w.key("jobs"), "k33").Err()) },
		"a stale result":  func(w *twin, _ []*jobrun.Result) { w.ok(w.rdb.HSet(w.ctx, w.key("active"), "k9", "1 n-2").Err()) },
		"a cancelled job": func(w *twin, _ []*jobrun.Result) { w.ok(w.rdb.SAdd(w.ctx, w.key("cancels"), "k9").Err()) },
		"a result twice":  func(_ *twin, all []*jobrun.Result) { all[5] = all[4] },
		"a failure":       func(w *twin, all []*jobrun.Result) { all[5] = w.held[5].Settle("n", RetryIn(time.Hour, errBroke)) },
	} {
		t.Run(name, func(t *testing.T) {
			var ends []string
			for _, condition := range []string{"if settle_alike then", "if false then"} {
				s := newSpace(t, sharedRedis(t), "redis-server", editScripts(t, []scriptEdit{{"exchange", "if settle_alike then", condition + " "}}))
				*senderID(s.c) = "client"
				w := &twin{space: s, node: s.session("n-1")}
				w.ok(logstore.Of(w.c.store).KeepLog(w.ctx, q, true))
				for i := range jobs {
					w.enqueueKeyed(fmt.Sprint("k", i), JobOptions{Queue: q})
				}
				w.fetch(jobrun.Fetch{Want: jobs, Terms: &store.ClaimTerms{Lessees: []store.Lessee{{Worker: "w", Silence: time.Minute}}, Order: make([]int, jobs)}}, nil, false, false)
				var results []*jobrun.Result
				for _, c := range w.held {
					c.MarkReported()
					results = append(results, c.Settle("n", nil))
				}
				change(w, results)
				acks := testkit.Must(jobrun.SettleResumed(w.ctx, w.c.store, q, results))
				if settled := strings.Count(string(acks), string(store.AckSettled)); settled < jobs-1 {
					t.Errorf("%d of %d results have counted", settled, jobs)
				}
				ends = append(ends, fmt.Sprint(acks, w.snapshot()))
			}
			if ends[0] != ends[1] {
				t.Errorf("settle_alike has left\n%s\nand settle\n%s", ends[0], ends[1])
			}
		})
	}
}
