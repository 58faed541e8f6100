package flows

import (
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/rules/flowrules"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

// loseStart returns a flow that has lost the start of its step s1. The first job of that step is the
// head of the group, and snoozes for its inputs.
func loseStart(t *testing.T) *quiet {
	first, second := stepAfter("s0", 1, Completed), stepAfter("s1", 2, Completed, "s0")
	first.Request.Group, first.Request.Order = "g", queue.OrderStrict
	second.Request, second.Inputs = first.Request, second.After
	q := newRerun(t, first, second)
	q.victim = store.FlowsName
	q.pass(0)
	replica := must(dumpScript.Run(background, q.redis, nil, q.store.Keys.Of(q.victim, "*")).Slice())
	q.attempt("s0.0")
	q.pass(time.Minute)
	must(restoreScript.Run(background, q.redis, nil, append([]any{q.store.Keys.Of(q.victim, "*")}, replica...)...).Result())
	q.attempt("s1.0")
	return q
}

// attempt checks which job starts next. It completes if it has no inputs, or can read them.
func (q *quiet) attempt(want string) {
	q.t.Helper()
	claims := must(q.session.Fetch(background, "a", jobrun.Fetch{Want: 1})).Claims
	if len(claims) != 1 || string(claims[0].Payload) != want {
		q.t.Fatalf("%s start, want %s", payloads(claims), want)
	}
	var err error
	if jobrun.MarkOf(claims[0]).Inputs {
		_, _, err = Inputs(background, claims[0], "", "")
	}
	must(jobrun.SettleResumed(background, q.store, "a", []*jobrun.Result{claims[0].Settle("node", err)}))
}

func TestJobsFromALostStartGoOnIfTheStepStartsAgain(t *testing.T) {
	q := loseStart(t)
	q.pass(time.Minute)
	q.attempt("s1.0")
	q.attempt("s1.1")
	q.pass(time.Minute)
	q.want("completed, completed 1+0/1, completed 2+0/2")
}

func TestJobsFromALostStartDoNotBlockTheirGroup(t *testing.T) {
	for name, tt := range map[string]struct {
		away time.Duration // of the sweeper
		want string
	}{
		"the step is skipped":                  {0, "failed, failed 0+1/1, skipped 0+0/2"},
		"the step waits for a job behind them": {2 * flowrules.MinRetention, "running, running 0+0/1, blocked 0+0/2"},
	} {
		t.Run(name, func(t *testing.T) {
			q := loseStart(t)
			q.onJob(store.RemoveScript, "", "1", "flow:u:0:0")
			q.wait(tt.away.Milliseconds())
			q.trim()
			q.pass(time.Minute)
			if q.want(tt.want); q.flow.State == Failed {
				must(0, q.flow.Retry(background))
			}
			q.wantRun(nil, "s0.0", "")
			q.want("failed, completed 1+0/1, failed 0+2/2")
			must(0, q.flow.Retry(background))
			q.wantRun(nil, "s1.0 s1.1", "")
		})
	}
}
