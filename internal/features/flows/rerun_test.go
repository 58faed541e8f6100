package flows

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/rules/flowrules"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

func stepAfter(name string, jobs int, when When, after ...string) modelStep {
	s := delayedStep(name, jobs, 0, after...)
	s.When = when
	return s
}

// run works until no job is left, and returns the payloads in the order of their starts. handle may be nil.
func (q *quiet) run(handle func(*jobrun.Claim) error) string {
	var ran []string
	for q.pass(2 * time.Second); ; q.pass(2 * time.Second) {
		claims := must(q.session.Fetch(background, "a", jobrun.Fetch{Want: 1000})).Claims
		if len(claims) == 0 {
			return strings.Join(ran, " ")
		}
		var results []*jobrun.Result
		for _, c := range claims {
			var err error
			if ran = append(ran, string(c.Payload)); handle != nil {
				err = handle(c)
			}
			results = append(results, c.Settle("node", err))
			q.runner.ends.add(q.uid, c.ID)
		}
		must(jobrun.SettleResumed(background, q.store, "a", results))
	}
}

func failing(payloads ...string) func(*jobrun.Claim) error {
	return func(c *jobrun.Claim) error {
		for _, payload := range payloads {
			if string(c.Payload) == payload {
				return jobrun.Discard(errors.New("no"))
			}
		}
		return nil
	}
}

func (q *quiet) wantRun(handle func(*jobrun.Claim) error, ran, outdated string) {
	q.t.Helper()
	if got := q.run(handle); got != ran || strings.Join(q.flow.OutdatedSteps(), " ") != outdated {
		q.t.Fatalf("%q ran and %v are outdated, want %q and [%s]", got, q.flow.OutdatedSteps(), ran, outdated)
	}
}

// newRerun is newQuiet without the model's checks, which know only its own workers.
func newRerun(t *testing.T, steps ...modelStep) *quiet {
	t.Parallel()
	q := newQuiet(t, steps...)
	q.wrong = "not checked"
	return q
}

func TestARetryMakesStepsOutdatedAndARerunDecidesThemAgain(t *testing.T) {
	q := newRerun(t, stepAfter("s0", 2, Completed), stepAfter("s1", 1, Ended, "s0"), stepAfter("s2", 2, Completed, "s1"), stepAfter("s3", 1, Failed, "s2"), stepAfter("s4", 1, Completed))
	q.wantRun(failing("s0.1"), "s4.0 s0.0 s0.1 s1.0 s2.0 s2.1 s3.0", "")
	old := q.allJobs(q.flow, "s1", false)[0].ID
	if must(0, q.flow.Retry(background)); len(q.flow.OutdatedSteps()) != 3 {
		t.Errorf("the retry names %v", q.flow.OutdatedSteps())
	}
	q.wantRun(nil, "s0.1", "s1 s2 s3")
	q.pass(6 * 24 * time.Hour)
	if listed, _, _ := List(background, q.client, Outdated, 0, 2); len(listed) != 1 || q.flow.State != Completed || must(Survey(background, q.store)).Outdated != 1 {
		t.Fatalf("the flow is %s, and %d are listed", q.flow.State, len(listed))
	}
	must(0, q.flow.RetryOutdated(background))
	q.want("running, completed 2+0/2, blocked 0+0/1, blocked 0+0/2, blocked 0+0/1, completed 1+0/1")
	q.wantRun(nil, "s1.0 s2.0 s2.1", "")
	q.want("completed, completed 2+0/2, completed 1+0/1, completed 2+0/2, skipped 0+0/1, completed 1+0/1")
	if q.allJobs(q.flow, "s1", false)[0].ID == old || must(Survey(background, q.store)).Outdated != 0 {
		t.Error("the job has its old id, or the flow counts as outdated")
	}
	if err := q.flow.RetryOutdated(background); !errors.Is(err, jobdata.ErrWrongState) {
		t.Errorf("with nothing to do: %v", err)
	}
}

func TestAnAlarmRunsAgainIfTheRetryFailsToo(t *testing.T) {
	q := newRerun(t, stepAfter("s0", 1, Completed), stepAfter("s1", 1, Failed, "s0"))
	for range 3 {
		q.wantRun(failing("s0.0"), "s0.0 s1.0", "")
		must(0, q.flow.RetryOutdated(background))
	}
	q.wantRun(nil, "s0.0", "")
}

func TestARevivedJobMakesStepsOutdatedWithoutAnyRequest(t *testing.T) {
	q := newRerun(t, stepAfter("s0", 1, Completed), stepAfter("s1", 1, Ended, "s0"))
	q.wantRun(failing("s0.0"), "s0.0 s1.0", "")
	q.pass(time.Hour) // so that no scan sees the job open
	q.onJob(store.ReviveScript, "", 0, 0, 0, "flow:u:0:0")
	q.wantRun(nil, "s0.0", "s1")
	must(0, q.flow.RetryOutdated(background))
	q.wantRun(nil, "s1.0", "")
}

func TestARerunReplacesTheJobsThatAStepHasAdded(t *testing.T) {
	fresh, stale := stepAfter("s1", 1, Completed), stepAfter("s2", 1, Ended, "s0")
	fresh.AddsTo, stale.AddsTo = []string{"s3"}, []string{"s2", "s3"}
	q := newRerun(t, stepAfter("s0", 1, Completed), fresh, stale, stepAfter("s3", 1, Completed, "s1", "s2"))
	adding := func(run string, dead ...string) func(*jobrun.Claim) error {
		return func(c *jobrun.Claim) error {
			for _, to := range jobrun.MarkOf(c).AddsTo {
				if job := string(c.Payload); len(job) == len("s0.0") {
					must(0, jobrun.AddJob(c, to, fmt.Append(nil, to, "<", job, run)))
				}
			}
			return failing(dead...)(c)
		}
	}
	q.wantRun(adding("a", "s0.0", "s1.0"), "s0.0 s1.0 s2.0 s2<s2.0a", "")
	must(0, q.flow.Retry(background))
	q.wantRun(adding("b"), "s0.0 s1.0 s3.0 s3<s2.0a s3<s1.0b", "s2 s3")
	must(0, q.flow.RetryOutdated(background))
	q.wantRun(adding("c"), "s2.0 s2<s2.0c s3.0 s3<s1.0b s3<s2.0c", "")
	q.want("completed, completed 1+0/1, completed 1+0/1, completed 2+0/2, completed 3+0/3")
}

func TestARerunOfSeveralPagesKeepsEachPayloadAndLeavesNothing(t *testing.T) {
	q := newRerun(t, stepAfter("s0", 1, Completed), stepAfter("s1", flowrules.PageJobs+2, Ended, "s0"))
	first := q.run(failing("s0.0", "s1.7"))
	must(0, q.flow.RetryOutdated(background))
	q.wantRun(nil, first, "")
	q.wait(2 * time.Hour.Milliseconds())
	for range 4 { // the pages of the deletion
		q.spawn("sweeper", func(ctx context.Context, _ *task) { must(q.runner.Pass(ctx, q.uid, nil)) }).finish()
	}
	q.wrong = ""
	if q.checkDeleted(); q.wrong != "" {
		t.Error(q.wrong)
	}
}

func TestARerunWaitsForAnActiveJobOfTheOldRun(t *testing.T) {
	q := newRerun(t, stepAfter("s0", 1, Completed), stepAfter("s1", 2, Ended, "s0"))
	fetch := func() *jobrun.Claim {
		q.pass(2 * time.Second)
		return must(q.session.Fetch(background, "a", jobrun.Fetch{Want: 1})).Claims[0]
	}
	must(jobrun.SettleResumed(background, q.store, "a", []*jobrun.Result{fetch().Settle("node", jobrun.Discard(errors.New("no")))}))
	q.walk()
	active := fetch()
	must(0, q.flow.RetryOutdated(background))
	q.wantRun(nil, "s0.0", "")
	q.want("running, completed 1+0/1, blocked 0+0/2")
	must(jobrun.SettleResumed(background, q.store, "a", []*jobrun.Result{active.Settle("node", nil)}))
	q.wantRun(nil, "s1.0 s1.1", "")
}

func TestARerunIsRefusedIfItCannotBeDoneRight(t *testing.T) {
	strict := stepAfter("s1", 2, Ended, "s0")
	strict.Request.Group, strict.Request.Order = "g", queue.OrderStrict
	q := newRerun(t, stepAfter("s0", 1, Completed), strict)
	refused := func(why string) {
		t.Helper()
		round := q.flow.record.Round
		if err := q.flow.RetryOutdated(background); !errors.Is(err, jobdata.ErrWrongState) || !strings.Contains(err.Error(), why) || q.flow.record.Round != round {
			t.Errorf("%v, want %s", err, why)
		}
	}
	q.wantRun(failing("s0.0", "s1.0"), "s0.0 s1.0", "")
	refused("step s1 has a place in the order of its group")
	must(0, q.flow.Retry(background))
	q.run(nil)
	key := q.store.Keys.Flow(q.uid, "record")
	status := q.redis.HGet(background, key, "status").Val()
	q.redis.HSet(background, key, "status", strings.ReplaceAll(status, `"kept"`, `"dropped"`))
	q.pass(0)
	refused("has not kept its payloads")
	q.redis.HSet(background, key, "status", status)
	q.pass(0)
	must(0, q.flow.RetryOutdated(background))
	q.wantRun(nil, "s1.0 s1.1", "")
}

func TestAFlowThatAnOlderProgramHasRemovedLeavesTheOutdatedOnes(t *testing.T) {
	q := newRerun(t, stepAfter("s0", 1, Completed), stepAfter("s1", 1, Ended, "s0"))
	q.run(failing("s0.0"))
	must(0, q.flow.Retry(background))
	q.run(nil)
	for _, want := range []int64{1, 0} {
		if must(0, q.runner.tidyOutdated(background)); must(Survey(background, q.store)).Outdated != want {
			t.Errorf("want %d outdated flows", want)
		}
		q.redis.HSet(background, q.store.Keys.Flow(q.uid, "record"), "state", "removed")
	}
}

func TestARetriedJobPassesTheDeadJobThatHadPassedIt(t *testing.T) {
	strict := func(s modelStep) modelStep {
		s.Request.Group, s.Request.Order = "g", queue.OrderStrict
		return s
	}
	later := delayedStep("s2", 1, time.Hour)
	q := newRerun(t, stepAfter("s0", 1, Completed), strict(stepAfter("s1", 2, Ended, "s0")), later, strict(stepAfter("s3", 1, Ended, "s2")))
	q.wantRun(failing("s1.0"), "s0.0 s1.0", "")
	q.onJob(store.RescheduleScript, "", 0, "", 0, 0, 0, "flow:u:2:0")
	q.wantRun(failing("s3.0"), "s2.0 s3.0", "")
	must(0, q.flow.Retry(background))
	q.wantRun(failing("s3.0"), "s3.0 s1.0 s1.1", "")
	q.want("failed, completed 1+0/1, completed 2+0/2, completed 1+0/1, failed 0+1/1")
}
