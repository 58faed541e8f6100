package admin_test

import (
	"io"
	"slices"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/ops/admin"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/bulkstore"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
)

// Four waiting jobs are counted. Then each moves to the state that is its id.
func TestAPlanFollowsItsJobsAsFarAsItsStatesAllow(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		action     admin.JobAction
		states     []queue.State
		done, left []string
	}{
		"a cancel":   {admin.Cancel, admin.Cancel.States, []string{"waiting", "delayed", "active"}, []string{"dead"}},
		"a removal":  {admin.Remove, admin.Remove.States, []string{"waiting", "delayed", "dead"}, []string{"active"}},
		"one state":  {admin.Cancel, []queue.State{queue.Waiting}, []string{"waiting"}, []string{"delayed", "active", "dead"}},
		"two states": {admin.Cancel, []queue.State{queue.Waiting, queue.Active}, []string{"waiting", "active"}, []string{"delayed", "dead"}},
	} {
		o, ctx := newOperator(t), t.Context()
		for _, id := range []string{"dead", "active", "delayed", "waiting"} {
			enqueue(t, o, 1, queue.JobOptions{Queue: "q", ID: id})
		}
		f := queue.Filter{Until: time.Now().Add(time.Hour)} // the delayed job will no longer match
		plan := testkit.Must(o.Count(ctx, admin.Plan{Action: tt.action, Filter: f, Parts: admin.Parts([]string{"q"}, tt.states...), Counted: bulkstore.NewIDSet(9)}))
		session := testkit.Must(jobrun.NewSession(store.Of(o.Client), "n-1"))
		first := testkit.Must(session.Fetch(ctx, "q", jobrun.Fetch{Want: 2})).Claims[0]
		testkit.Must(session.Fetch(ctx, "q", jobrun.Fetch{Settle: []*jobrun.Result{first.Settle("n", queue.Discard(io.EOF))}}))
		testkit.Must(o.Client.Reschedule(ctx, "q", "delayed", 2*time.Hour, time.Time{}))
		var done, left []string
		for step, err := range o.Apply(ctx, plan) {
			testkit.Check(t, err)
			done, left = append(done, step.IDs...), append(left, step.Left...)
		}
		if !slices.Equal(done, tt.done) || !slices.Equal(left, tt.left) {
			t.Errorf("%s changed %v and named %v, want %v and %v", name, done, left, tt.done, tt.left)
		}
	}
}

func TestACancelReachesTheJobsOfAnUnfinishedMove(t *testing.T) {
	t.Parallel()
	for _, isCounted := range []bool{true, false} {
		o, ctx := newOperator(t), t.Context()
		ids := enqueue(t, o, 3, queue.JobOptions{Queue: "old"})
		enqueue(t, o, 1, queue.JobOptions{Queue: "new"})
		testkit.Must(store.Of(o.Client).Link(ctx, "old", "new"))
		testkit.Must(store.Of(o.Client).Run(ctx, store.EditScript, "old", "killed", 1, time.Now().UnixMilli(), "", "", "", "", "", "new", "token", "old", "", ids[0], ids[1]))
		plan := admin.Plan{Action: admin.Cancel, Parts: admin.Parts([]string{"new"}, admin.Cancel.States...)}
		if isCounted {
			plan = testkit.Must(o.Count(ctx, plan))
		}
		var done []string
		for step, err := range o.Apply(ctx, plan) {
			testkit.Check(t, err)
			done = append(done, step.IDs...)
		}
		if len(done) != 3 || !slices.Equal(done[1:], ids[:2]) {
			t.Errorf("counted %v: cancelled %v, want one job and %v", isCounted, done, ids[:2])
		}
	}
}
