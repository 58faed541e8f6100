package queue_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
)

// TestDataOfFormat18OpensWhole reads what release 1.8 wrote: testdata/format-1.8.rdb has the output
// of a dead job, a postponed retry, a moved job, a schedule with expect, and the line of a crontab.
func TestDataOfFormat18OpensWhole(t *testing.T) {
	t.Parallel()
	c := queue.OpenSaved(t, "format-1.8.rdb")
	checkSavedOutput(t, c)
	checkSavedDelayedJobs(t, c)
	checkSavedSchedulesWithExpect(t, c)
}

func checkSavedOutput(t *testing.T, c *queue.Client) {
	want := "try 2 é\n"
	for n := 1; n <= 200; n++ {
		want += fmt.Sprintln(n)
	}
	output := testkit.Must(store.Of(c).ReadOutput(t.Context(), "mail", "output-1", store.OutputQuery{}))
	if got := output.Displayed(); got != want {
		t.Errorf("the output of the dead job is %q, want %q", got, want)
	}
}

func checkSavedDelayedJobs(t *testing.T, c *queue.Client) {
	for id, attempts := range map[string]int{"postponed-1": 1, "moved-1": 0} {
		job := testkit.Must(c.Job(t.Context(), "mail", id))
		if job.State != queue.Delayed || job.DueAt.UTC().Format(time.DateOnly) != "2036-01-01" || job.Attempts != attempts {
			t.Errorf("%s is %+v", id, job)
		}
	}
}

func checkSavedSchedulesWithExpect(t *testing.T, c *queue.Client) {
	var got []string
	for _, s := range testkit.Must(c.Schedules(t.Context())) {
		line := fmt.Sprintf("%s: %s in %s, expect %v, synced by %q", s.Name, s.Cron, s.Job.Queue, s.Expect, s.SyncedBy)
		for _, run := range s.Runs {
			line += fmt.Sprintf(", %s at %s", run.State, run.Tick.UTC().Format(time.DateTime))
		}
		got = append(got, line)
	}
	wantLines(t, got,
		`close: 0 3 1 1 * in default, expect 6h0m0s, synced by ""`,
		`leap.db1: 0 0 29 FEB * in kelpie.cron.db1, expect 2h0m0s, synced by "cron.db1", completed at 2027-01-04 01:27:10`)
}
