package dashboard_test

import (
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/features/flows"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
)

func TestACancelledFlowTellsCancelledJobsFromFailedOnes(t *testing.T) {
	testkit.Slow(t)
	t.Parallel()
	c, ctx := newSite(t).start("n1"), t.Context()
	d := must(flows.NewDraft(c.jobs, "f", 0))
	for step, request := range map[string]queue.Request{"broken": {Kind: "fail"}, "idle": {Kind: "echo", JobOptions: queue.JobOptions{Queue: "unserved"}}} {
		check(t, d.Step(ctx, flows.Definition{Name: step, Request: request, Batch: true}))
		for range 2 {
			check(t, d.Job(ctx, step, []byte("no luck")))
		}
	}
	f := must(d.Start(ctx))
	c.until("/flows/f", "0 of 4 jobs completed, 2 failed.")
	check(t, f.Cancel(ctx))
	c.awaitEnd(f)
	c.until("/flows/f", "0 of 4 jobs completed, 2 failed, 2 cancelled.", "1 cancelled", "broken #1", "no luck").without("idle #0", "idle: 2")
	c.until("/flows/f/steps/idle", "cancelled 0 of 2 jobs completed, 2 cancelled.", "Failed 0", "idle #1 cancelled")
	c.until("/flows/f/steps/idle?failed=yes", "No job of this step has failed.")
	c.until("/flows", `data-l="failed">2<`)
}

func TestAJobThatIsCancelledWhileItRunsShowsItsAttempt(t *testing.T) {
	t.Parallel()
	c := newSite(t).start("n1")
	kept := queue.JobOptions{Retention: time.Hour}
	ran, unkept := c.addJobs(1, "hold", "", kept)[0], c.addJobs(1, "hold", "", queue.JobOptions{ID: "unkept"})[0]
	c.awaitJobs("default", queue.Active, 2)
	kept.Delay = time.Hour
	waited := c.addJobs(1, "hold", "", kept)[0]
	for _, id := range []string{ran, unkept, waited} {
		c.post("/jobs/cancel", "job", "default/"+id).confirm().want(200)
	}
	const job = "/queues/default/jobs/"
	c.until(job+ran, "after it had run for", "Attempts: 1 of 3", "1: cancelled while it ran on n1", "1: cancelled on n1").without("stopping")
	c.until(job+waited, "Attempts: 0 of 3", "No attempt has failed.").without("while it ran", "may have been running")
	c.until(job+unkept, "may have been running").without("Attempts: 0")
	c.until("/jobs?state=cancelled", "1 of 3", "0 of 3", `data-l="attempts">–`)
}

func TestACancelledJobThatStillRunsIsStopping(t *testing.T) {
	t.Parallel()
	c := newSite(t).start("n1")
	id := c.addJobs(1, "hold", "", queue.JobOptions{Queue: "slow"})[0]
	must(must(jobrun.NewSession(store.Of(c.jobs), "deaf-1")).Fetch(t.Context(), "slow", jobrun.Fetch{Want: 1})) // it never reports the job
	job := "/queues/slow/jobs/" + id
	c.until(job, "If it fails", "/jobs/cancel").without("stopping")
	c.post("/jobs/cancel", "job", "slow/"+id).confirm().want(200)
	c.until(job, "it was cancelled, and is stopping").without("If it fails", "/jobs/cancel")
	c.until("/jobs?state=active", "it was cancelled, and is stopping")
}
