package queue_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
)

// TestDataOfFormat19OpensWhole reads what release 1.9 wrote: testdata/format-1.9.rdb has schedules with a
// failed run, with a gap and with a pause, a job that is kept for its output, and two waiting jobs.
func TestDataOfFormat19OpensWhole(t *testing.T) {
	t.Parallel()
	c := queue.OpenSaved(t, "format-1.9.rdb")
	var got []string
	for _, listed := range testkit.Must(c.Schedules(t.Context())) {
		s := testkit.Must(c.Schedule(t.Context(), listed.Name)) // with all runs
		line := fmt.Sprintf("%s: paused %v, expect %v, error %q, runs", s.Name, s.Paused, s.Expect, s.FailedError)
		for _, run := range s.Runs {
			line += " " + string(run.State)
		}
		if s.MissedTicks > 0 {
			line += fmt.Sprintf(", %d missed ticks", s.MissedTicks)
		}
		got = append(got, line)
	}
	for _, id := range []string{"default-1", "chosen-1"} {
		job := testkit.Must(c.Job(t.Context(), "later", id))
		got = append(got, fmt.Sprintf("%s: %s, %d attempts of %v", id, job.State, job.MaxAttempts, job.Timeout))
	}
	output := testkit.Must(store.Of(c).ReadOutput(t.Context(), "mail", "output-1", store.OutputQuery{}))
	wantLines(t, append(got, output.Displayed()),
		`close: paused false, expect 6h0m0s, error "exit 1: no disk", runs dead`,
		`leap.db1: paused true, expect -1ns, error "", runs`,
		`poll: paused true, expect 5s, error "", runs`+strings.Repeat(" completed", 6)+", 7 missed ticks",
		"default-1: waiting, 3 attempts of 30m0s",
		"chosen-1: waiting, 7 attempts of 2h0m0s",
		"done\n")
}
