package overview

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/features/flows"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/queue"
)

func TestTheMemoryProblemRanksQueuesByMemory(t *testing.T) {
	t.Parallel()
	server := redistest.Dedicated(t)
	rdb := server.Client(t)
	s := newSpace(t, rdb)
	s.enqueue(90, queue.JobOptions{Queue: "mail", Delay: time.Hour})
	for range 40 {
		must(s.Enqueue(s.ctx, queue.Request{Kind: "k", Payload: make([]byte, 50_000), JobOptions: queue.JobOptions{Queue: "orders", Retention: time.Hour}}))
		claim := must(s.session.Fetch(s.ctx, "orders", jobrun.Fetch{Want: 1})).Claims[0]
		must(s.session.Fetch(s.ctx, "orders", jobrun.Fetch{Settle: []*jobrun.Result{claim.Settle("n1", nil)}}))
	}
	if size := s.snapshot().Queue("orders").size; !size.at.IsZero() {
		t.Errorf("a Redis with room was measured: %v", size)
	}
	server.Config("maxmemory", "2mb")
	want := func(texts ...string) {
		t.Helper()
		all := must(Read(s.ctx, s.Client, patience)).Problems
		p := all[slices.IndexFunc(all, func(p Problem) bool { return p.Rule == RuleMemory })]
		for _, text := range texts {
			if !strings.Contains(p.Detail+p.Advice, text) {
				t.Errorf("%+v lacks %q", p, text)
			}
		}
	}
	want("The largest queue is orders", "MiB in 40 completed jobs. Next: mail", "kelpie queues purge orders --state completed")
	check(rdb.Do(s.ctx, "acl", "setuser", "default", "-memory").Err())
	want("The queue with the most jobs is mail")
}

func TestTheAdviceOnMemoryFitsTheJobs(t *testing.T) {
	for want, tt := range map[string]struct {
		jobs  queue.QueueInfo
		bytes int64
	}{
		"delete its dead jobs: kelpie dead purge -q q":                 {queue.QueueInfo{Dead: 500, Waiting: 10}, 900},
		"delete its cancelled jobs":                                    {queue.QueueInfo{Cancelled: 5}, 900},
		"delete its delayed jobs":                                      {queue.QueueInfo{Delayed: 5}, 900},
		"let its jobs run: kelpie queues resume q":                     {queue.QueueInfo{Waiting: 5, Paused: true}, 900},
		"add workers; or delete its waiting jobs: kelpie queues purge": {queue.QueueInfo{Waiting: 500, Dead: 1}, 900},
		"look for ended flows and other data":                          {queue.QueueInfo{Waiting: 5}, 9},
	} {
		tt.jobs.Name = "q"
		s, p := Snapshot{Queues: []*Queue{{QueueInfo: tt.jobs, size: queueSize{bytes: tt.bytes}}}}, Problem{}
		s.Redis.Bytes = 1000
		s.explainMemory(&p)
		if !strings.HasPrefix(p.Advice, fmt.Sprint("raise maxmemory, or ", want)) {
			t.Errorf("got %q, want %q", p.Advice, want)
		}
	}
}

func TestTheMemoryProblemNamesDeadJobsOutsideTheLargestQueue(t *testing.T) {
	queueOf := func(name string, bytes, delayed, dead int64) *Queue {
		return &Queue{QueueInfo: queue.QueueInfo{Name: name, Delayed: delayed, Dead: dead}, size: queueSize{bytes: bytes}}
	}
	healthy := queueOf("big", 400, 1000, 0)
	for name, tt := range map[string]struct {
		others      []*Queue
		failedFlows int64
		detail, end string // of the advice
	}{
		"a few dead jobs are not the cause": {[]*Queue{queueOf("a", 10, 0, 5000)}, 3, "Next: a with 10 B.", "--capacity N"},
		"one queue has them":                {[]*Queue{queueOf("a", 300, 0, 20)}, 0, "Queue a keeps 20 dead jobs", "kelpie dead purge -q a"},
		"they are spread":                   {[]*Queue{queueOf("a", 300, 0, 20), queueOf("b", 300, 0, 30)}, 0, "2 queues keep 50 dead jobs", "kelpie dead purge"},
		"Redis tells no sizes":              {[]*Queue{queueOf("a", 0, 0, 500)}, 0, "Queue a keeps 500 dead jobs", "kelpie dead purge -q a"},
		"flows have failed":                 {nil, 5000, "5,000 failed flows", "kelpie flows remove ID"},
	} {
		s, p := Snapshot{Queues: append([]*Queue{healthy}, tt.others...)}, Problem{}
		s.Redis.Bytes, s.Flows.Counts = 1000, map[flows.State]int64{flows.Failed: tt.failedFlows}
		s.explainMemory(&p)
		if !strings.Contains(p.Detail, tt.detail) || !strings.HasSuffix(p.Advice, tt.end) {
			t.Errorf("%s: %q, with the advice %q", name, p.Detail, p.Advice)
		}
	}
}
