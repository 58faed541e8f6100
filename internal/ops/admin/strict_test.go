package admin_test

import (
	"fmt"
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

// A delayed job becomes due after the question. It would run behind the cancelled waiting jobs.
func TestAPlanEndsAStrictGroupFromItsBackOverAllStates(t *testing.T) {
	t.Parallel()
	o, ctx := newOperator(t), t.Context()
	strict := queue.JobOptions{Queue: "q", Group: "g", Order: queue.OrderStrict}
	all := enqueue(t, o, 150, strict)
	session := testkit.Must(jobrun.NewSession(store.Of(o.Client), "n-1"))
	testkit.Must(session.Fetch(ctx, "q", jobrun.Fetch{Want: 1}))
	for i := range 3 {
		strict.Delay = time.Duration(i+1) * time.Hour
		all = append(all, enqueue(t, o, 1, strict)...)
	}
	plan := testkit.Must(o.Count(ctx, admin.Plan{Action: admin.Cancel, Parts: admin.Parts([]string{"q"}, admin.Cancel.States...), Counted: bulkstore.NewIDSet(999)}))
	testkit.Must(o.Client.Reschedule(ctx, "q", all[150], 0, time.Time{}))
	left := slices.Clone(all)
	var sizes []int
	for step, err := range o.Apply(ctx, plan) {
		testkit.Check(t, err)
		if left = slices.DeleteFunc(left, func(id string) bool { return slices.Contains(step.IDs, id) }); slices.Equal(left, all[:len(left)]) {
			sizes = append(sizes, len(left))
		}
	}
	if got := fmt.Sprint(slices.Compact(sizes)); got != "[153 53 0]" {
		t.Errorf("so many first jobs of the group were left after the steps: %s", got)
	}
	entry := func(count int, state string) store.AuditEntry {
		return store.AuditEntry{What: store.ActionCancel, Queue: "q", Count: count, Detail: state}
	}
	wantLog(t, o, entry(2, "delayed"), entry(150, "waiting"), entry(1, "active"))
}
