package flows

import (
	"errors"
	"flag"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/rules/flowrules"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
)

var strictRetries = flag.Int("strict.retries", 20, "how often TestARetryIsNotOvertakenByBusyWorkers retries its flow")

var (
	inGroup = queue.JobOptions{Queue: "q", Group: "g", Order: queue.OrderStrict}
	errDead = jobrun.Discard(errors.New("declined"))
)

// part is a step of a groupRig. The payload of a job is the name of its step and its index.
type part struct {
	name    string
	jobs    int
	options queue.JobOptions
	when    When
	after   []string
}

// groupRig is a rig for the flow "order" with any steps.
type groupRig struct {
	rig
	client *queue.Client
}

func newGroupRig(t *testing.T, parts ...part) *groupRig {
	t.Parallel()
	server := redistest.Dedicated(t)
	c := testkit.Must(queue.New(server.Client(t), queue.Options{}))
	r := &groupRig{rig{T: t, server: server, store: store.Of(c), runner: NewRunner(c, nil), worker: testkit.Must(jobrun.NewSession(store.Of(c), "n-1"))}, c}
	ctx, d := t.Context(), testkit.Must(NewDraft(c, "order", 0))
	for _, p := range parts {
		testkit.Check(t, d.Step(ctx, Definition{Name: p.name, Request: queue.Request{Kind: "k", JobOptions: p.options}, Batch: true, After: p.after, When: p.when}))
		for i := range p.jobs {
			testkit.Check(t, d.Job(ctx, p.name, fmt.Append(nil, p.name, i)))
		}
	}
	r.flow = testkit.Must(d.Start(ctx))
	return r
}

// blockedRig has a strict batch whose first job is dead, and the job "other" behind the batch.
func blockedRig(t *testing.T, jobs int, more ...part) *groupRig {
	r := newGroupRig(t, append([]part{{name: "a", jobs: jobs, options: inGroup}}, more...)...)
	r.sweep()
	r.enqueue("other")
	r.runs("a0", errDead)
	r.sweep()
	return r
}

func (r *groupRig) enqueue(payload string) {
	testkit.Must(r.client.Enqueue(r.Context(), queue.Request{Kind: "k", Payload: []byte(payload), JobOptions: inGroup}))
}

// sweep works like a sweeper, with the announced ends.
func (r *groupRig) sweep() {
	testkit.Must(r.runner.Settle(r.Context()))
	_ = r.flow.Refresh(r.Context()) // it may be removed
}

// onlyLook works like a sweeper that dies before its save.
func (r *groupRig) onlyLook() {
	p := &pass{runner: r.runner, sender: &sender{store: r.store}, ages: map[string]int64{}}
	testkit.Check(r, p.read(r.Context(), r.flow.record.UID, nil))
	jobs, _, err := p.choose(r.Context())
	testkit.Check(r, err)
	p.decide(r.Context(), jobs)
}

// next returns the jobs that can start. A fetch sorts only so many jobs, so it may take several.
func (r *groupRig) next() []*jobrun.Claim {
	for range 5 {
		if claims := testkit.Must(r.worker.Fetch(r.Context(), "q", jobrun.Fetch{Want: 10})).Claims; len(claims) > 0 {
			return claims
		}
	}
	return nil
}

func (r *groupRig) end(result *jobrun.Result) {
	testkit.Must(r.worker.Fetch(r.Context(), "q", jobrun.Fetch{Settle: []*jobrun.Result{result}}))
}

// runs checks that these jobs start next, each one alone. They end with err.
func (r *groupRig) runs(want string, err error) {
	r.Helper()
	for payload := range strings.FieldsSeq(want) {
		claims := r.next()
		if len(claims) != 1 || string(claims[0].Payload) != payload {
			r.Fatalf("%s start, want %s", payloads(claims), payload)
		}
		r.end(claims[0].Settle("n", err))
	}
}

func (r *groupRig) nothingRuns() {
	r.Helper()
	if claims := r.next(); claims != nil {
		r.Fatalf("%s start, want none", payloads(claims))
	}
}

func payloads(claims []*jobrun.Claim) (all []string) {
	for _, c := range claims {
		all = append(all, string(c.Payload))
	}
	return all
}

// is compares the flow's state, and for each step its state and its completed, failed, held and skipped jobs.
func (r *groupRig) is(want string) {
	r.Helper()
	got := string(r.flow.State)
	for _, s := range r.flow.Steps {
		got += fmt.Sprintf(", %s %d %d %d %d", s.State, s.Completed, s.Failed, s.Held, s.Skipped)
	}
	if got != want {
		r.Fatalf("the flow is\n%s, want\n%s", got, want)
	}
}

func (r *groupRig) id(step, index int) string {
	return r.flow.record.jobID(&flowrules.Job{Number: flowrules.NumberOf(step, index)})
}

func (r *groupRig) revive(step, index int) error {
	return r.client.Retry(r.Context(), "q", []string{r.id(step, index)})[0].Err
}

// isFree checks that the flow has left nothing in the groups of the queue.
func (r *groupRig) isFree() {
	r.Helper()
	if left := r.store.Redis.HGet(r.Context(), r.store.Keys.Of("q", "groups"), "flow g").Val(); left != "" {
		r.Errorf("the group is stopped by %s", left)
	}
}

var alarm = part{"alarm", 1, queue.JobOptions{Queue: "q"}, Failed, []string{"a"}}

func TestJobsBehindADeadHeadAreHeldAndFailTheirStep(t *testing.T) {
	r := blockedRig(t, 1100, alarm)
	r.runs("alarm0", nil)
	r.sweep()
	r.is("failed, failed 0 1100 1099 0, completed 1 0 0 0")
	r.nothingRuns()
	jobs, _, err := r.flow.Jobs(r.Context(), "a", true, 0)
	if err != nil || jobs[0].Error != "declined" || jobs[1].Error != "held behind the dead job "+r.id(0, 0) {
		t.Errorf("the jobs are %+v, %v", jobs[:2], err)
	}
}

func TestEachRetryFreesHeldJobsInOrder(t *testing.T) {
	for name, retry := range map[string]func(*groupRig) error{
		"of the flow": func(r *groupRig) error { return r.flow.Retry(r.Context()) },
		"of the job":  func(r *groupRig) error { return r.revive(0, r.flow.Steps[0].Completed) },
		"on a full Redis": func(r *groupRig) error {
			r.server.Config("maxmemory", "1")
			return r.flow.Retry(r.Context())
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := blockedRig(t, 3)
			testkit.Check(t, retry(r))
			r.sweep()
			r.is("running, running 0 0 0 0")
			r.runs("a0", nil)
			r.runs("a1", errDead)
			r.sweep()
			r.is("failed, failed 1 2 1 0") // the first retry does not count for a1
			r.nothingRuns()
			testkit.Check(t, retry(r))
			r.sweep()
			r.runs("a1 a2 other", nil)
			r.sweep()
			r.is("completed, completed 3 0 0 0")
			r.isFree()
		})
	}
}

func TestARetryKeepsItsOrderIfTheSweeperDiesAfterItsLook(t *testing.T) {
	r := blockedRig(t, 3)
	testkit.Check(t, r.flow.Retry(r.Context()))
	r.onlyLook()
	r.runs("a0 a1 a2 other", nil)
	r.sweep()
	r.is("completed, completed 3 0 0 0")
}

func TestAStrictBatchKeepsItsOrderIfAnEnqueueIsLost(t *testing.T) {
	r := newGroupRig(t, part{name: "a", jobs: flowrules.PageJobs + 1, options: inGroup})
	r.flow.record.Status.Steps[0].Sent, r.flow.record.Revision = flowrules.PageJobs, r.flow.record.UID
	if !testkit.Must(r.flow.record.save(r.Context(), nil, nil, 0)) {
		t.Fatal("the first page is not taken")
	}
	r.sweep()
	r.pass(true)
	r.runs("a0 a1", nil)
	if q := testkit.Must(r.client.Queue(r.Context(), "q")); q.Totals.Enqueued != flowrules.PageJobs+1 {
		t.Errorf("%d jobs were enqueued", q.Totals.Enqueued)
	}
}

func TestARetryIsNotOvertakenByBusyWorkers(t *testing.T) {
	r := blockedRig(t, 3)
	for range *strictRetries {
		testkit.Check(t, r.flow.Retry(r.Context()))
		swept := make(chan error)
		go func() {
			_, err := r.runner.Settle(r.Context())
			swept <- err
		}()
		var claims []*jobrun.Claim
		for began := time.Now(); claims == nil && time.Since(began) < time.Minute; {
			claims = r.next()
		}
		if testkit.Check(t, <-swept); len(claims) != 1 || string(claims[0].Payload) != "a0" {
			t.Fatalf("%s start, want a0", payloads(claims))
		}
		r.end(claims[0].Settle("n", errDead))
		r.sweep()
		r.is("failed, failed 0 3 2 0")
	}
}

func TestRemovingTheHeadCancelsHeldJobs(t *testing.T) {
	for name, remove := range map[string]func(*groupRig){
		"remove": func(r *groupRig) { testkit.Must(r.client.Remove(r.Context(), "q", r.id(0, 0), false)) },
		"purge": func(r *groupRig) {
			for _, err := range r.client.Purge(r.Context(), "q", queue.Dead) {
				testkit.Check(r, err)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := blockedRig(t, 600)
			remove(r)
			r.nothingRuns()
			r.sweep()
			r.is("failed, failed 0 600 0 0")
			r.runs("other", nil)
			r.nothingRuns()
			r.isFree()
			testkit.Check(t, r.flow.Retry(r.Context()))
			r.sweep()
			r.runs("a0 a1", nil)
		})
	}
}

func TestAGroupGoesOnAfterTheRemovalOfAHeadThatTheFlowHasLost(t *testing.T) {
	r := blockedRig(t, 2)
	ctx, uid := r.Context(), r.flow.record.UID
	record := testkit.Must(readRecord(ctx, r.store, uid))
	record.Status.Steps[0].Completed, record.Status.Steps[0].Failed = 1, 1 // as if the queue had run it again after a failover
	testkit.Must(record.save(ctx, []flowrules.Write{{Verb: flowrules.Complete, Job: flowrules.Job{Completed: true}}}, nil, 0))
	testkit.Must(r.client.Remove(ctx, "q", r.id(0, 0), false))
	r.pass(true)
	r.sweep()
	r.runs("other", nil)
}

func TestTheEndOfAFlowEndsItsDeadAndHeldJobs(t *testing.T) {
	for word, end := range map[string]func(*groupRig) error{
		"cancelled": func(r *groupRig) error { return r.flow.Cancel(r.Context()) },
		"removed":   func(r *groupRig) error { return r.flow.Remove(r.Context()) },
	} {
		t.Run(word, func(t *testing.T) {
			r := blockedRig(t, 600, part{name: "plain", jobs: 1, options: queue.JobOptions{Queue: "q"}, when: Failed, after: []string{"a"}})
			r.runs("plain0", errDead)
			r.sweep()
			testkit.Check(t, end(r))
			refusals := []error{r.revive(0, 0), r.revive(1, 0)}
			for p, err := range r.client.RetryAll(r.Context(), "q", queue.Filter{}) {
				testkit.Check(t, err)
				for _, failed := range p.Failed {
					refusals = append(refusals, failed.Err)
				}
			}
			r.nothingRuns()
			r.sweep()
			for _, err := range append(refusals, r.revive(0, 0)) {
				if len(refusals) != 4 || !errors.Is(err, queue.ErrWrongState) || !strings.Contains(err.Error(), "its flow order was "+word) {
					t.Errorf("one of %d refusals is %v", len(refusals), err)
				}
			}
			r.runs("other", nil)
			if q := testkit.Must(r.client.Queue(r.Context(), "q")); q.Dead+q.Waiting > 0 {
				t.Errorf("%d jobs are dead, and %d wait", q.Dead, q.Waiting)
			}
			r.isFree()
		})
	}
}

func TestARetryOfSomeJobsLeavesOutThoseOfACancelledFlow(t *testing.T) {
	r := blockedRig(t, 1)
	id := testkit.Must(r.client.Enqueue(r.Context(), queue.Request{Kind: "k", Payload: []byte("plain"), JobOptions: queue.JobOptions{Queue: "q"}}))
	r.runs("plain", errDead)
	testkit.Check(t, r.flow.Cancel(r.Context()))
	got := r.client.Retry(r.Context(), "q", []string{"unknown", r.id(0, 0), id})
	if !errors.Is(got[0].Err, queue.ErrNoJob) || !errors.Is(got[1].Err, queue.ErrWrongState) || got[2].Err != nil {
		t.Errorf("the results are %v", got)
	}
	r.runs("plain", nil)
}

func TestAStepForFailuresPassesTheDeadHead(t *testing.T) {
	for _, when := range []When{Failed, Ended} {
		t.Run(string(when), func(t *testing.T) {
			r := blockedRig(t, 2, part{"undo", 2, inGroup, when, []string{"a"}})
			r.end(r.next()[0].Released())
			r.runs("undo0", nil)
			r.nothingRuns()
			r.sweep()
			r.runs("undo1", nil)
			r.sweep()
			r.is("failed, failed 0 2 1 0, completed 2 0 0 0")
			r.nothingRuns()
			if g := testkit.Must(r.client.Groups("q").Get(r.Context(), "g")); g.State != queue.GroupBlocked || g.Head != r.id(0, 0) {
				t.Errorf("the group is %+v", g)
			}
			testkit.Check(t, r.revive(0, 0))
			r.runs("a0 a1 other", nil)
			r.sweep()
			r.isFree()
		})
	}
}

func TestAHeadThatIsRetriedWaitsForTheJobThatPassesIt(t *testing.T) {
	r := blockedRig(t, 2, part{"undo", 1, inGroup, Failed, []string{"a"}})
	undo := r.next()[0]
	testkit.Check(t, r.revive(0, 0))
	r.sweep()
	r.nothingRuns()
	r.end(undo.Settle("n", nil))
	r.nothingRuns()
	r.sweep()
	r.runs("a0 a1 other", nil)
}

func TestNoJobStartsBetweenTheRemovalOfItsFlowAndItsCancel(t *testing.T) {
	r := blockedRig(t, 1, part{"undo", 1, inGroup, Failed, []string{"a"}})
	undo := r.next()[0]
	testkit.Check(t, r.revive(0, 0))
	r.end(undo.Settle("n", errDead))
	r.sweep()
	r.nothingRuns()
	testkit.Check(t, r.flow.Remove(r.Context()))
	testkit.Must(r.client.Remove(r.Context(), "q", r.id(1, 0), false))
	r.onlyLook()
	r.nothingRuns()
	r.sweep()
	r.runs("other", nil)
	r.isFree()
}

func TestAPassingJobThatDiesHoldsItsStep(t *testing.T) {
	r := blockedRig(t, 2, part{"undo", 2, inGroup, Failed, []string{"a"}})
	r.runs("undo0", errDead)
	r.sweep()
	r.is("failed, failed 0 2 1 0, failed 0 2 1 0")
	testkit.Must(r.client.Remove(r.Context(), "q", r.id(1, 0), false))
	r.sweep()
	r.is("failed, failed 0 2 1 0, failed 0 2 0 0")
	r.nothingRuns()
	testkit.Check(t, r.flow.Cancel(r.Context()))
	r.sweep()
	r.runs("other", nil)
	r.isFree()
}

func TestAJobThatExpiresWhileThrottledFailsItsFlow(t *testing.T) {
	r := newGroupRig(t, part{name: "a", jobs: 1, options: queue.JobOptions{Queue: "q", Group: "g", Expires: time.Millisecond}})
	r.sweep()
	testkit.Check(t, r.client.Groups("q").Pause(r.Context(), "g"))
	redistest.Eventually(t, "the flow ends", func() bool {
		r.pass(true)
		return r.flow.State != Running
	})
	r.is("failed, failed 0 1 0 0")
	job := testkit.Must(r.client.Job(r.Context(), "q", r.id(0, 0)))
	if q := testkit.Must(r.client.Queue(r.Context(), "q")); job.State != queue.Cancelled || job.Errors[0].Reason != queue.ReasonExpired || q.Totals.Expired != 1 {
		t.Errorf("the job is %+v, and %d have expired", job, q.Totals.Expired)
	}
}

func TestAFlowThatStopsAGroupOutlastsItsRetention(t *testing.T) {
	r := blockedRig(t, 2)
	record := testkit.Must(readRecord(r.Context(), r.store, r.flow.record.UID))
	r.setRetention(time.Hour, true)
	record.FinishedAt -= 2 * flowrules.FailedRetention.Milliseconds()
	testkit.Must(record.save(r.Context(), nil, nil, 0))
	r.pass(true)
	r.is("failed, failed 0 2 1 0")
	testkit.Check(t, r.revive(0, 0))
	r.runs("a0 a1 other", nil)
}

// A sweeper of an older release has not noted that the flow stops a group.
func TestTheDeletionOfAFlowLeavesADeadStrictHead(t *testing.T) {
	r := blockedRig(t, 1)
	record := testkit.Must(readRecord(r.Context(), r.store, r.flow.record.UID))
	record.Stop, record.FinishedAt = flowrules.Stop{}, 1
	r.setRetention(time.Hour, true)
	r.store.Redis.HDel(r.Context(), r.store.Keys.Of("q", "groups"), "flow g")
	testkit.Must(record.save(r.Context(), nil, nil, 0))
	r.sweep()
	if _, err := Get(r.Context(), r.client, "order"); !errors.Is(err, jobdata.ErrNoFlow) {
		t.Fatalf("the flow is not deleted: %v", err)
	}
	r.nothingRuns()
	testkit.Must(r.client.Remove(r.Context(), "q", r.id(0, 0), false))
	r.runs("other", nil)
}

func TestASkipLetsTheFlowAndTheGroupGoOn(t *testing.T) {
	r := blockedRig(t, 3, part{name: "b", jobs: 1, options: inGroup, after: []string{"a"}})
	for want, index := range map[string]int{"is held behind the dead job": 1, "no job with the index 3": 3, "no job with the index -1": -1} {
		if _, err := r.flow.Skip(r.Context(), "a", &index); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("index %d: %v", index, err)
		}
	}
	if n, err := r.flow.Skip(r.Context(), "a", nil); n != 1 || err != nil {
		t.Fatalf("%d jobs are skipped: %v", n, err)
	}
	testkit.Check(t, r.flow.Retry(r.Context())) // it does not take the skip back
	r.sweep()
	r.is("running, running 0 0 0 1, blocked 0 0 0 0")
	r.runs("a1", errDead)
	r.sweep()
	testkit.Must(r.flow.Skip(r.Context(), "a", new(1)))
	r.sweep()
	r.runs("a2 other", nil)
	r.sweep()
	r.runs("b0", nil)
	r.sweep()
	r.is("completed, completed 1 0 0 2, completed 1 0 0 0")
	r.isFree()
	if jobs, _, err := r.flow.Jobs(r.Context(), "a", false, 0); err != nil || jobs[0].State != Failed || !jobs[0].Skipped || jobs[0].Error != "declined" {
		t.Errorf("the jobs are %+v, %v", jobs, err)
	}
	if _, err := r.flow.Skip(r.Context(), "a", nil); !errors.Is(err, queue.ErrWrongState) {
		t.Errorf("a skip without a failed job: %v", err)
	}
}
