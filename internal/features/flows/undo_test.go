package flows

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/rules/flowrules"
	"github.com/kelpiehq/kelpie/internal/store/bulkstore"
	"github.com/kelpiehq/kelpie/internal/store/sweepstore"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
)

// outageRig has dead jobs of the steps a and undo.
func outageRig(t *testing.T, more ...part) *groupRig {
	r, _ := undoRig(t, more...)
	r.runs("undo0", errDead)
	r.sweep()
	return r
}

func (r *groupRig) retryIDs(o queue.RetryOptions, ids ...string) {
	r.Helper()
	for i, result := range r.client.Retry(r.Context(), "q", ids, o) {
		if result.Err != nil || result.ID != ids[i] {
			r.Fatalf("the retry of %s returns %+v", ids[i], result)
		}
	}
}

// retriesOfBoth are the ways to retry the first jobs of the first two steps.
var retriesOfBoth = map[string]func(r *groupRig){
	"the flow":    func(r *groupRig) { testkit.Check(r, r.flow.Retry(r.Context())) },
	"ids":         func(r *groupRig) { r.retryIDs(queue.RetryOptions{}, r.id(0, 0), r.id(1, 0)) },
	"ids in turn": func(r *groupRig) { r.retryIDs(queue.RetryOptions{}, r.id(1, 0), r.id(0, 0)) },
	"all": func(r *groupRig) {
		var last queue.Progress
		for progress, err := range r.client.RetryAll(r.Context(), "q", queue.Filter{}) {
			last = testkit.Must(progress, err)
		}
		if last.Done != 2 || last.Looked != 2 {
			r.Fatalf("the retry ends with %+v", last)
		}
	},
	"work, then undo": func(r *groupRig) {
		testkit.Check(r, errors.Join(r.revive(0, 0), r.revive(1, 0)))
	},
	"work, a pass, then undo": func(r *groupRig) {
		testkit.Check(r, r.revive(0, 0))
		r.sweep()
		testkit.Check(r, r.revive(1, 0))
	},
	"undo, then work": func(r *groupRig) {
		testkit.Check(r, errors.Join(r.revive(1, 0), r.revive(0, 0)))
	},
	"both at once": func(r *groupRig) {
		other := testkit.Must(queue.New(r.server.Client(r.T), queue.Options{}))
		testkit.Must(other.Count(r.Context(), "q", queue.Dead, queue.Filter{})) // it connects
		undo, done := r.id(1, 0), make(chan error)
		go func() { done <- other.Retry(r.Context(), "q", []string{undo})[0].Err }()
		testkit.Check(r, errors.Join(r.revive(0, 0), <-done))
	},
	"undo, a pass, then work": func(r *groupRig) {
		testkit.Check(r, r.revive(1, 0))
		r.sweep()
		testkit.Check(r, r.revive(0, 0))
	},
}

func TestARetryRunsTheUndoOnlyIfTheWorkFailsAgain(t *testing.T) {
	t.Parallel()
	for name, retry := range retriesOfBoth {
		for _, options := range []queue.JobOptions{inNoGroup, inGroup} {
			failed := func(t *testing.T) *groupRig {
				r := newGroupRig(t, part{name: "a", jobs: 1, options: options}, part{"undo", 1, options, Failed, []string{"a"}},
					part{"refund", 1, inNoGroup, Completed, []string{"undo"}})
				for _, job := range []string{"a0", "undo0"} {
					r.sweep()
					r.runs(job, errDead)
				}
				r.sweep()
				retry(r)
				r.sweep()
				r.is("running, running 0 0 0 0, blocked 0 0 0 0, blocked 0 0 0 0")
				return r
			}
			t.Run(name+"/succeeds/"+options.Group, func(t *testing.T) {
				r := failed(t)
				r.runs("a0", nil)
				r.sweep()
				r.nothingRuns()
				r.is("completed, completed 1 0 0 0, skipped 0 0 0 0, skipped 0 0 0 0")
				r.hasOutdated()
				r.isFree()
			})
			t.Run(name+"/fails/"+options.Group, func(t *testing.T) {
				r := failed(t)
				r.runs("a0", errDead)
				for _, job := range []string{"undo0", "refund0"} {
					r.sweep()
					r.runs(job, nil)
				}
				r.sweep()
				r.is("failed, failed 0 1 0 0, completed 1 0 0 0, completed 1 0 0 0")
				r.hasOutdated()
			})
		}
	}
}

func (r *groupRig) hasOutdated(steps ...string) {
	r.Helper()
	if got := r.flow.OutdatedSteps(); !slices.Equal(got, steps) {
		r.Fatalf("the outdated steps are %v, want %v", got, steps)
	}
}

func TestARetryOfOnlyTheUndoRunsOnlyTheUndo(t *testing.T) {
	r := outageRig(t)
	for _, end := range []error{errDead, nil} {
		testkit.Check(t, r.revive(1, 0))
		r.runs("undo0", end) // without a sweeper
		r.sweep()
		r.nothingRuns()
	}
	r.is("failed, failed 0 1 0 0, completed 1 0 0 0")
}

func TestARetryOfOnlyTheWorkLeavesTheUndoDead(t *testing.T) {
	r := outageRig(t)
	testkit.Check(t, r.revive(0, 0))
	r.runs("a0", errDead)
	r.sweep()
	r.nothingRuns()
	testkit.Check(t, r.revive(1, 0))
	r.runs("undo0", nil)
}

func TestARetrySkipsAnUndoWhoseWorkHasSucceeded(t *testing.T) {
	t.Parallel()
	for name, retry := range map[string]func(r *groupRig) error{
		"the flow": func(r *groupRig) error { return r.flow.Retry(r.Context()) },
		"the job":  func(r *groupRig) error { return r.revive(1, 0) },
	} {
		t.Run(name, func(t *testing.T) {
			r := outageRig(t, part{"refund", 1, inNoGroup, Completed, []string{"undo"}})
			testkit.Check(t, r.revive(0, 0))
			r.runs("a0", nil)
			r.sweep()
			testkit.Check(t, retry(r))
			r.sweep()
			r.nothingRuns()
			r.is("completed, completed 1 0 0 0, skipped 0 0 0 0, skipped 0 0 0 0")
		})
	}
}

func TestTheSecondStepOfAnUndoWaitsForTheWorkToo(t *testing.T) {
	r, _ := undoRig(t, part{"refund", 1, inNoGroup, Completed, []string{"undo"}})
	r.runs("undo0", nil)
	for _, end := range []error{errDead, nil} {
		r.sweep()
		r.runs("refund0", errDead)
		r.sweep()
		testkit.Check(t, r.flow.Retry(t.Context()))
		r.sweep()
		r.runs("a0", end)
	}
	r.sweep()
	r.nothingRuns()
	r.is("completed, completed 1 0 0 0, completed 1 0 0 0, skipped 0 0 0 0")
	r.hasOutdated("undo")
}

func TestAnUndoThatIsHeldBehindTheWorkDoesNotFollowItsRetry(t *testing.T) {
	r := newGroupRig(t, part{name: "a", jobs: 1, options: inGroup}, part{"undo", 1, inNoGroup, Failed, []string{"a"}},
		part{"refund", 1, inGroup, Completed, []string{"undo"}})
	r.sweep()
	r.runs("a0", errDead)
	r.sweep()
	r.runs("undo0", nil)
	testkit.Eventually(t, "the refund is held", func() bool {
		r.sweep()
		r.nothingRuns()
		return r.flow.State == Failed
	})
	testkit.Check(t, r.revive(0, 0))
	r.sweep()
	r.runs("a0", nil)
	r.sweep()
	r.nothingRuns()
	r.is("completed, completed 1 0 0 0, completed 1 0 0 0, skipped 0 0 0 0")
}

func TestTheCompletedJobsOfADeferredStepDoNotRunAgain(t *testing.T) {
	const jobs = flowrules.PageJobs + 20
	r := newGroupRig(t, part{name: "a", jobs: 1, options: inNoGroup}, part{"undo", jobs, inNoGroup, Failed, []string{"a"}})
	// runAll returns how many jobs have run. Those whose payloads end with the suffix complete.
	runAll := func(suffix string) (n int) {
		r.sweep()
		for claims := r.next(); claims != nil; claims = r.next() {
			for _, c := range claims {
				var err error
				if !strings.HasSuffix(string(c.Payload), suffix) {
					err = errDead
				}
				r.end(c.Settle("n", err))
			}
			n += len(claims)
		}
		r.sweep()
		return n
	}
	ran := []int{runAll("none"), runAll("1")}
	testkit.Check(t, r.flow.Retry(t.Context()))
	ran = append(ran, runAll("none"), runAll("2"))
	testkit.Check(t, r.flow.Retry(t.Context()))
	ran = append(ran, runAll(""), runAll(""))
	if want := []int{1, jobs, 1, jobs - jobs/10, 1, 0}; !slices.Equal(ran, want) {
		t.Errorf("so many jobs ran in turn: %v, want %v", ran, want)
	}
	r.is(fmt.Sprintf("completed, completed 1 0 0 0, skipped %d 0 0 0", jobs/5))
	r.hasOutdated("undo")
}

func TestTheWorkWaitsForAnActiveJobOfItsRetriedUndo(t *testing.T) {
	r := outageRig(t)
	testkit.Check(t, r.revive(1, 0))
	active := r.next()[0]
	for range 2 { // the second time, the flow stops the undo already
		testkit.Check(t, r.revive(0, 0))
		r.sweep()
		r.nothingRuns()
	}
	r.end(active.Settle("n", nil))
	testkit.Eventually(t, "the work is enqueued", func() bool {
		r.sweep()
		return testkit.Must(r.client.Count(t.Context(), "q", queue.Waiting, queue.Filter{})) == 1
	})
	r.runs("a0", errDead)
	r.sweep()
	r.nothingRuns()
	r.is("failed, failed 0 1 0 0, completed 1 0 0 0")
}

func TestADeferredJobKeepsItsIDAndItsSavedValues(t *testing.T) {
	r, _ := undoRig(t)
	first := r.next()[0]
	testkit.Check(t, first.Save(t.Context(), "paid", true))
	r.end(first.Settle("n", errDead))
	r.sweep()
	testkit.Check(t, r.flow.Retry(t.Context()))
	r.sweep()
	r.ageValues(first.ID, time.Hour)
	testkit.Must(sweepstore.Of(r.store).Trim(t.Context(), "q", 1, sweepstore.TrimCursor{}))
	r.runs("a0", errDead)
	r.sweep()
	second := r.next()[0]
	var paid bool
	if _, err := second.Load(t.Context(), "paid", &paid); second.ID != first.ID || !paid {
		t.Errorf("job %s has the value %v, %v; want true in job %s", second.ID, paid, err, first.ID)
	}
}

// ageValues makes the saved values of a job older.
func (r *groupRig) ageValues(id string, by time.Duration) {
	key := r.store.Keys.Of("q", "saved")
	text := testkit.Must(r.store.Redis.HGet(r.Context(), key, id).Result())
	var first, written int64
	testkit.Must(fmt.Sscan(text, &first, &written))
	text = strings.Replace(text, fmt.Sprint(first, " ", written), fmt.Sprint(first, " ", written-by.Milliseconds()), 1)
	testkit.Check(r, r.store.Redis.HSet(r.Context(), key, id, text).Err())
}

func TestASkippedUndoIsNotOutdated(t *testing.T) {
	r := outageRig(t)
	testkit.Must(r.flow.Skip(t.Context(), "undo", nil))
	r.sweep()
	testkit.Check(t, r.flow.Retry(t.Context()))
	r.hasOutdated()
	r.sweep()
	r.runs("a0", nil)
	r.sweep()
	r.is("completed, completed 1 0 0 0, completed 0 0 0 1")
	r.hasOutdated()
}

func TestADeferredStepRetriesNoOtherJob(t *testing.T) {
	r := outageRig(t, part{"mail", 1, queue.JobOptions{Queue: "other"}, Completed, nil})
	mail := testkit.Must(r.worker.Fetch(t.Context(), "other", jobrun.Fetch{Want: 1})).Claims[0]
	testkit.Must(r.worker.Fetch(t.Context(), "other", jobrun.Fetch{Settle: []*jobrun.Result{mail.Settle("n", errDead)}}))
	r.sweep()
	retriesOfBoth["ids"](r)
	r.sweep()
	r.runs("a0", errDead)
	r.sweep()
	r.runs("undo0", nil)
	testkit.Must(r.flow.Skip(t.Context(), "a", nil)) // so that a scan looks at all jobs
	r.sweep()
	r.is("failed, completed 0 0 0 1, completed 1 0 0 0, failed 0 1 0 0")
	if dead := testkit.Must(r.client.Count(t.Context(), "other", queue.Dead, queue.Filter{})); dead != 1 {
		t.Errorf("%d jobs are dead in the other queue, want 1", dead)
	}
}

func TestARetryOfDeadJobsWaitsForAnotherInItsFlow(t *testing.T) {
	r := outageRig(t)
	unlock := testkit.Must(bulkstore.Of(r.store).LockFlows(t.Context(), []string{r.id(0, 0)}))
	if left := r.store.Redis.PTTL(t.Context(), r.store.Keys.Flow(r.flow.UID(), "retrying")).Val(); left <= 0 {
		t.Errorf("the lock has the lease %v", left)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	if err := r.client.Retry(ctx, "q", []string{r.id(1, 0)})[0].Err; err == nil {
		t.Error("the retry has not waited")
	}
	r.nothingRuns()
	unlock()
	testkit.Check(t, r.revive(1, 0))
	r.runs("undo0", nil)
}
