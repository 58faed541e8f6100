package queue_test

import (
	"fmt"
	"testing"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/historystore"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
)

// TestDataOfFormat16OpensWhole reads what release 1.6 wrote: testdata/format-1.6.rdb has 600 jobs
// that claims have passed over, one job behind them, an error of a pull worker and run times by kind.
func TestDataOfFormat16OpensWhole(t *testing.T) {
	t.Parallel()
	for name, check := range map[string]func(*testing.T, *queue.Client){
		"jobs":      checkSavedMixedJobs,
		"order":     checkSavedOrder,
		"bookmark":  checkSavedBookmark,
		"run times": checkSavedRunTimes,
	} {
		// Claims change the data, so each check has a Redis of its own.
		t.Run(name, func(t *testing.T) { check(t, queue.OpenSaved(t, "format-1.6.rdb")) })
	}
}

func checkSavedMixedJobs(t *testing.T, c *queue.Client) {
	var got []string
	for _, id := range []string{"passed-000", "passed-599", "behind-1", "done-1", "dead-1"} {
		r, err := c.Job(t.Context(), "mixed", id)
		testkit.Check(t, err)
		got = append(got, fmt.Sprintf("%s: %s %s, %s", r.ID, r.Kind, r.Payload, r.State))
		for _, f := range r.Errors {
			got = append(got, fmt.Sprintf("%s by %s at node %s: %s", f.Reason, f.Worker, f.Node, f.Error))
		}
	}
	wantLines(t, got,
		"passed-000: renamed {}, waiting",
		"passed-599: renamed {}, waiting",
		"behind-1: new {}, waiting",
		"done-1: new {}, completed",
		"dead-1: new {}, dead",
		"refused by app1:77 at node old: no such customer")

	q, err := c.Queue(t.Context(), "mixed")
	testkit.Check(t, err)
	if q.Waiting != 601 || q.Active != 0 || q.Completed != 1 || q.Dead != 1 {
		t.Errorf("the queue is %+v", q)
	}
}

// claimMixed sends one claim, and returns the ids of its jobs.
func claimMixed(t *testing.T, s *jobrun.Session, kinds map[string]int) (ids []string) {
	reply, err := s.Fetch(t.Context(), "mixed", jobrun.Fetch{Want: 100, Kinds: kinds})
	testkit.Check(t, err)
	for _, claim := range reply.Claims {
		ids = append(ids, claim.ID)
	}
	return ids
}

func checkSavedOrder(t *testing.T, c *queue.Client) {
	s := testkit.Must(jobrun.NewSession(store.Of(c), "new-1"))
	var got, want []string
	for range 7 {
		got = append(got, claimMixed(t, s, nil)...)
	}
	for i := range 600 {
		want = append(want, fmt.Sprintf("passed-%03d", i))
	}
	wantLines(t, got, append(want, "behind-1")...)
}

// One claim reads only 500 jobs in vain, so it needs the bookmark to reach the job behind 600.
func checkSavedBookmark(t *testing.T, c *queue.Client) {
	s := testkit.Must(jobrun.NewSession(store.Of(c), "new-1"))
	wantLines(t, claimMixed(t, s, map[string]int{"new": 100, jobdata.AnyKind: 0}), "behind-1")
}

// Redis expires the run times on 9 January 2027. From then on the test writes the file's value back.
func checkSavedRunTimes(t *testing.T, c *queue.Client) {
	s := store.Of(c)
	testkit.Check(t, s.Redis.HSetNX(t.Context(), "kelpie:{mixed}:kindruns", "new", "1798683285628 1 1 12\n").Err())
	runs, err := historystore.Of(s).KindRuns(t.Context(), "mixed")
	testkit.Check(t, err)
	var got []string
	for kind, r := range runs {
		got = append(got, fmt.Sprintf("%s at %d: %d completed in %v, %d failed", kind, r.LastAt.UnixMilli(), r.Latest.Completed, r.Latest.Took, r.Latest.Failed))
	}
	wantLines(t, got, "new at 1798683285628: 1 completed in 12ms, 1 failed")
}
