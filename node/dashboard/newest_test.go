package dashboard_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/historystore"
	"github.com/kelpiehq/kelpie/node"
	"github.com/kelpiehq/kelpie/queue"
)

func TestEndedJobsOfAllQueuesComeNewestFirst(t *testing.T) {
	t.Parallel()
	s, ended := newSite(t), map[string]time.Time{}
	for i := range 260 {
		o := []queue.JobOptions{{Queue: "a", Retention: time.Hour}, {Queue: "z", Retention: 48 * time.Hour}}[i/7%2]
		id := s.addJobs(1, "send", "", o)[0]
		must(s.jobs.Cancel(t.Context(), o.Queue, id))
		ended[id] = must(s.jobs.Job(t.Context(), o.Queue, id)).FinishedAt
	}
	c := s.start("n1")
	for address, want := range map[string]int{"/jobs?state=cancelled": 260, "/jobs?state=cancelled&queue=a&kind=send": 133} {
		ids := c.listed(address)
		isSorted := slices.IsSortedFunc(ids, func(a, b string) int { return ended[b].Compare(ended[a]) })
		if distinct := len(slices.Compact(slices.Sorted(slices.Values(ids)))); !isSorted || len(ids) != want || distinct != want {
			t.Errorf("%s: %d rows of %d jobs, want %d; sorted: %v", address, len(ids), distinct, want, isSorted)
		}
	}
}

func TestAQueueNamesTheKindsThatFailOrHaveBecomeSlow(t *testing.T) {
	t.Parallel()
	s, now := newSite(t), time.Now()
	jobs := store.Of(s.jobs)
	earlier := fmt.Sprintln(now.Add(-time.Hour).UnixMilli(), 10, 0, 2000)
	check(t, jobs.Redis.HSet(t.Context(), jobs.Keys.Of("a", "kindruns"), "steady", earlier, "upload", earlier).Err())
	for kind, took := range map[string]int64{"steady": 250, "upload": 3000} {
		a := &historystore.Activity{Queue: "a", Kind: kind}
		a.Ran(now.UnixMilli()-took, now)
		check(t, historystore.Of(jobs).SendActivity(t.Context(), []*historystore.Activity{a}))
	}
	s.addJobs(1, "fail", "", queue.JobOptions{Queue: "a", MaxAttempts: 1})
	c := s.start("n1", func(c *node.Config) { c.Queues = []node.Queue{{Name: "a"}} })
	redistest.Eventually(t, "the node has reported the failure", func() bool {
		p := c.get("/queues/a").want(200)
		return fmt.Sprint(p.matches(`id="kind/(\w+)"`), p.matches(`(fails|slower)</span>`)) == "[fail upload steady] [fails slower]"
	})
}
