package overview

import (
	"fmt"
	"strings"
	"testing"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/ops/stuck"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

func TestAJobThatWaitsBehindAnotherKindSaysSo(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		count        int
		other        func(i int) queue.Request
		problem, job string
	}{
		"an ordered group": {1, func(int) queue.Request {
			return queue.Request{Kind: "old", JobOptions: queue.JobOptions{Group: "a", Order: queue.OrderStrict}}
		}, "Jobs wait behind a job of kind old in the ordered group a.", "of kind old, which comes first in the order of group a and waits for a handler"},
		"too many kinds": {1700, func(i int) queue.Request {
			return queue.Request{Kind: fmt.Sprint("old", i)}
		}, "Jobs wait behind jobs of more kinds", "it may wait behind jobs of more kinds"},
		"too many groups": {1100, func(i int) queue.Request {
			return queue.Request{Kind: "old", JobOptions: queue.JobOptions{Group: fmt.Sprint("g", i), Priority: new(9)}}
		}, "such as old, in more groups", "such as old, in more groups"},
	} {
		t.Run(name, func(t *testing.T) {
			s, jobs := newSpace(t, redistest.Client(t)), make([]queue.Request, tt.count)
			must(store.Of(s).Heartbeat(s.ctx, store.Heartbeat{Session: "n1-a", Info: []byte(`{"queues":{},"pulled":{"mail":["send"]}}`)}))
			s.kill("mail", 1, "no") // so the queue has started a job lately
			for i := range jobs {
				jobs[i] = tt.other(i)
				jobs[i].Queue = "mail"
			}
			s.EnqueueMany(s.ctx, jobs)
			id := must(s.Enqueue(s.ctx, queue.Request{Kind: "send", JobOptions: queue.JobOptions{Queue: "mail", Group: jobs[tt.count-1].Group, Order: jobs[0].Order}}))
			for range 3 {
				s.exchange(jobrun.Fetch{}) // sorts the jobs into their groups
			}
			for calls := 0; !must(store.Of(s).Redis.HExists(s.ctx, store.Of(s).Key("mail", "meta"), "obstacle").Result()) && calls < 5; calls++ {
				s.exchange(jobrun.Fetch{Want: 1, Kinds: map[string]int{"send": 1, jobdata.AnyKind: 0}})
			}
			got := s.snapshot()
			if all := fmt.Sprintf("%+v", got.Problems); !strings.Contains(all, tt.problem) {
				t.Errorf("the problems are %s", all)
			}
			if wait := must(stuck.Explain(s.ctx, store.Of(s), got.Served, "mail", id))[0]; !strings.Contains(wait.For, tt.job) || strings.Contains(wait.For, "priority") {
				t.Errorf("the job waits for %s", wait.For)
			}
		})
	}
}
