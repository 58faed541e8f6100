package flows

import (
	"errors"
	"strings"
	"testing"

	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
)

var inNoGroup = queue.JobOptions{Queue: "q"}

// undoRig has a dead job of the step a, and the step undo has started.
func undoRig(t *testing.T, more ...part) (r *groupRig, beforeTheFailure Flow) {
	r = newGroupRig(t, append([]part{{name: "a", jobs: 1, options: inNoGroup}, {"undo", 1, inNoGroup, Failed, []string{"a"}}}, more...)...)
	r.sweep()
	beforeTheFailure = *r.flow
	r.runs("a0", errDead)
	r.sweep()
	return r, beforeTheFailure
}

func (r *groupRig) refusesRetry(f *Flow, why string) {
	r.Helper()
	if err := f.Retry(r.Context()); !errors.Is(err, queue.ErrWrongState) || !strings.Contains(err.Error(), why) {
		r.Fatalf("the retry returns %v, want %s", err, why)
	}
	r.sweep()
}

func TestARetryIsRefusedUntilTheCompensationHasEnded(t *testing.T) {
	r, stale := undoRig(t, part{"refund", 1, inNoGroup, Completed, []string{"undo"}})
	r.refusesRetry(&stale, "step undo still handles the failure")
	r.runs("undo0", nil)
	r.sweep()
	r.refusesRetry(r.flow, "step refund still handles the failure")
	r.runs("refund0", nil)
	r.sweep()
	testkit.Check(t, r.flow.Retry(t.Context()))
	r.sweep()
	r.runs("a0", nil)
	r.sweep()
	r.is("completed, completed 1 0 0 0, completed 1 0 0 0, completed 1 0 0 0")
}

func TestARetryWithOutdatedStepsRemovesAWaitingCompensation(t *testing.T) {
	r, _ := undoRig(t)
	testkit.Check(t, r.flow.RetryOutdated(t.Context()))
	r.sweep()
	r.runs("a0", nil)
	r.sweep()
	r.is("completed, completed 1 0 0 0, skipped 0 0 0 0")
}

func TestAHeldJobNamesTheDeadJobThatHoldsItNow(t *testing.T) {
	r := blockedRig(t, 2, part{"undo", 1, inGroup, Failed, []string{"a"}})
	r.runs("undo0", errDead)
	r.sweep()
	testkit.Must(r.flow.Skip(t.Context(), "a", nil))
	r.sweep()
	r.is("failed, failed 0 1 1 1, failed 0 1 0 0")
	want := "held behind the dead job " + r.id(1, 0)
	if jobs, _, err := r.flow.Jobs(t.Context(), "a", true, 0); err != nil || len(jobs) != 1 || jobs[0].Error != want {
		t.Errorf("the failed jobs are %+v, %v; want %s", jobs, err, want)
	}
	if _, err := r.flow.Skip(t.Context(), "a", nil); err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("the skip returns %v, want %s", err, want)
	}
	testkit.Must(r.flow.Skip(t.Context(), "undo", nil))
	r.sweep()
	r.runs("a1 other", nil)
}

func TestAnInputSaysThatItsStepIsSkipped(t *testing.T) {
	undo := stepAfter("s2", 1, Failed, "s0", "s1")
	undo.Inputs = undo.After
	q := newRerun(t, stepAfter("s0", 1, Completed), stepAfter("s1", 1, Completed, "s0"), undo)
	var inputs []Job
	q.wantRun(func(c *jobrun.Claim) (err error) {
		if c.Step == "s2" {
			inputs, _, err = Inputs(background, c, "", "")
			return err
		}
		return errDead
	}, "s0.0 s2.0", "")
	if len(inputs) != 2 || inputs[0].State != Failed || inputs[0].Skipped || inputs[1].State != Open || !inputs[1].Skipped {
		t.Errorf("the inputs are %+v", inputs)
	}
}
