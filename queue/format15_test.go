package queue_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
)

// TestDataOfFormat15OpensWhole reads what release 1.5 wrote: testdata/format-1.5.rdb has saved
// values, a wait, a signal, metadata, declared limits and a synced schedule.
func TestDataOfFormat15OpensWhole(t *testing.T) {
	t.Parallel()
	c := queue.OpenSaved(t, "format-1.5.rdb")
	t.Run("jobs", func(t *testing.T) { checkSavedValues(t, c) })
	t.Run("wait", func(t *testing.T) { checkSavedWait(t, c) })
	t.Run("limits", func(t *testing.T) { checkSavedLimits(t, c) })
	t.Run("schedule", func(t *testing.T) { checkSyncedSchedule(t, c) })
}

func checkSavedValues(t *testing.T, c *queue.Client) {
	var got []string
	for _, job := range [][2]string{{"default", "saved-1"}, {"default", "waits-1"}, {"later", "early-1"}, {"later", "meta-1"}} {
		r, err := c.Job(t.Context(), job[0], job[1])
		testkit.Check(t, err)
		got = append(got, fmt.Sprintf("%s: %s %s, %s, values %s, signals %s, tenant %q",
			r.ID, r.Kind, r.Payload, r.State, r.Saved.Values, r.Saved.Signals, r.Meta.Get("tenant")))
	}
	wantLines(t, got,
		`saved-1: export 1, active, values map[page:7], signals map[], tenant ""`,
		`waits-1: order 1, delayed, values map[charge:"c-1"], signals map[], tenant ""`,
		`early-1: order 1, waiting, values map[], signals map[approved:{"by":"ada"}], tenant ""`,
		`meta-1: export {"order":4711}, waiting, values map[], signals map[], tenant "t-17"`)
}

func checkSavedWait(t *testing.T, c *queue.Client) {
	r, err := c.Job(t.Context(), "default", "waits-1")
	testkit.Check(t, err)
	if r.WaitsFor != "approved" || r.Saved.Waits["approved"].UnixMilli() != 1830048675648 {
		t.Errorf("it waits for %q, and has the waits %v", r.WaitsFor, r.Saved.Waits)
	}
}

// An operator has overridden the declared limit. A reset brings it back.
func checkSavedLimits(t *testing.T, c *queue.Client) {
	q, err := c.Queue(t.Context(), "later")
	testkit.Check(t, err)
	if q.Limit != 5 || q.Capacity != 2 || q.DeadLimit != 50 || q.Retention != 365*24*time.Hour {
		t.Errorf("the queue is %+v", q)
	}
	testkit.Check(t, c.ResetLimits(t.Context(), "later"))
	q, err = c.Queue(t.Context(), "later")
	testkit.Check(t, err)
	if q.Limit != 20 || q.Capacity != 2 || q.DeadLimit != 50 || q.Retention != 365*24*time.Hour {
		t.Errorf("after a reset the queue is %+v", q)
	}
}

func checkSyncedSchedule(t *testing.T, c *queue.Client) {
	all, err := c.Schedules(t.Context())
	testkit.Check(t, err)
	var got []string
	for _, s := range all {
		got = append(got, fmt.Sprintf("%s: %s at %q in %s, synced by %s at %s%s", s.Name, s.Job.Kind, s.Cron, s.Zone, s.SyncedBy, s.Revision, s.Broken))
	}
	wantLines(t, got, `close: close at "0 3 29 2 *" in Europe/Berlin, synced by billing at 42`)
}
