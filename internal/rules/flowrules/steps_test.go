package flowrules

import (
	"fmt"
	"strings"
	"testing"
)

// step is a definition with its progress.
type step struct {
	Progress
	when  State
	after []int
}

var (
	running   = Progress{StartedAt: 1, Jobs: 2, Sent: 2, Completed: 1}
	failing   = Progress{StartedAt: 1, Jobs: 2, Sent: 2, Failed: 1}
	completed = Progress{StartedAt: 1, Jobs: 2, Sent: 2, Completed: 2}
	failed    = Progress{StartedAt: 1, Jobs: 2, Sent: 2, Completed: 1, Failed: 1}
	unstarted = Progress{Jobs: 1}
	empty     = Progress{}
)

func first(p Progress) step                           { return step{p, Completed, nil} }
func after(p Progress, when State, steps ...int) step { return step{p, when, steps} }

// flowOf returns a running flow whose steps have the names a, b, c ...
func flowOf(steps ...step) *Flow {
	f := &Flow{State: Running}
	for i, s := range steps {
		f.Plan.Steps = append(f.Plan.Steps, Step{Name: string(rune('a' + i)), When: s.when, After: s.after})
		f.Status.Steps = append(f.Status.Steps, s.Progress)
	}
	return f
}

func TestAdvance(t *testing.T) {
	for name, tt := range map[string]struct {
		steps      []step
		cancelling bool
		want       string // the states of the flow and of its steps
	}{
		"first steps start":                     {steps: []step{first(unstarted), first(unstarted)}, want: "running: running running"},
		"a step waits for all before it":        {steps: []step{first(completed), first(running), after(unstarted, Completed, 0, 1)}, want: "running: completed running blocked"},
		"and starts when they have completed":   {steps: []step{first(completed), first(completed), after(unstarted, Completed, 0, 1)}, want: "running: completed completed running"},
		"a batch runs on after a failure":       {steps: []step{first(failing), after(unstarted, Failed, 0), after(unstarted, Ended, 0)}, want: "running: running blocked blocked"},
		"a failure skips all that follows":      {steps: []step{first(failed), after(unstarted, Completed, 0), after(unstarted, Completed, 1)}, want: "failed: failed skipped skipped"},
		"other branches go on":                  {steps: []step{first(failed), first(completed), after(unstarted, Completed, 1)}, want: "running: failed completed running"},
		"ended follows a failed step":           {steps: []step{first(failed), after(unstarted, Ended, 0)}, want: "running: failed running"},
		"ended follows a skipped step":          {steps: []step{first(completed), after(unstarted, Failed, 0), after(unstarted, Ended, 1)}, want: "running: completed skipped running"},
		"failed is skipped without a failure":   {steps: []step{first(completed), after(unstarted, Failed, 0)}, want: "completed: completed skipped"},
		"failed sees the failure of ancestors":  {steps: []step{first(failed), after(unstarted, Completed, 0), after(unstarted, Failed, 1)}, want: "running: failed skipped running"},
		"also behind a completed step":          {steps: []step{first(failed), after(completed, Ended, 0), after(unstarted, Failed, 1)}, want: "running: failed completed running"},
		"but not that of another branch":        {steps: []step{first(failed), first(completed), after(unstarted, Failed, 1)}, want: "failed: failed completed skipped"},
		"failed waits for all before it":        {steps: []step{first(failed), first(running), after(unstarted, Failed, 0, 1)}, want: "running: failed running blocked"},
		"a callback does not undo a failure":    {steps: []step{first(failed), after(completed, Failed, 0)}, want: "failed: failed completed"},
		"a callback stays after a retry":        {steps: []step{first(completed), after(completed, Failed, 0)}, want: "completed: completed completed"},
		"empty batches complete at once":        {steps: []step{first(empty), after(empty, Completed, 0), after(unstarted, Completed, 1)}, want: "running: completed completed running"},
		"an empty batch waits like any other":   {steps: []step{first(running), after(empty, Completed, 0)}, want: "running: running blocked"},
		"a flow without jobs completes":         {steps: []step{first(empty)}, want: "completed: completed"},
		"a cancel waits for the jobs":           {steps: []step{first(running), after(unstarted, Completed, 0)}, cancelling: true, want: "running: running skipped"},
		"a cancel starts no callback":           {steps: []step{first(failed), after(unstarted, Ended, 0), after(unstarted, Failed, 0)}, cancelling: true, want: "cancelled: failed skipped skipped"},
		"a cancel counts if all jobs completed": {steps: []step{first(completed)}, cancelling: true, want: "cancelled: completed"},
	} {
		t.Run(name, func(t *testing.T) {
			f := flowOf(tt.steps...)
			f.Cancelling = tt.cancelling
			f.Advance(7)
			if got := string(f.State) + ": " + strings.Trim(fmt.Sprint(f.States()), "[]"); got != tt.want {
				t.Errorf("got %q, want %q", got, tt.want)
			}
			if (f.FinishedAt == 7) != (f.State != Running) {
				t.Errorf("the flow is %s and has finished at %d", f.State, f.FinishedAt)
			}
		})
	}
}

func TestRetentionCountsFromTheEnd(t *testing.T) {
	const week = 7 * 24 * 3600 * 1000
	for name, tt := range map[string]struct {
		was             State // since the time 5, unless it is running
		now             Progress
		retention, want int64
	}{
		"a completed flow":                          {Running, completed, 1000, 9 + 1000},
		"a failed flow without a retention stays":   {Running, failed, DefaultRetention.Milliseconds(), Never},
		"a completed one does not":                  {Running, completed, DefaultRetention.Milliseconds(), 9 + 3600_000},
		"a failed flow with one stays a week":       {Running, failed, 1000, 9 + week},
		"or longer if it has asked for it":          {Running, failed, 2 * week, 9 + 2*week},
		"a further pass does not move the end":      {Failed, failed, 1000, 5 + week},
		"a revived job completes between two scans": {Failed, completed, 1000, 9 + 1000},
	} {
		t.Run(name, func(t *testing.T) {
			f := flowOf(first(tt.now))
			if f.State, f.Retention = tt.was, tt.retention; tt.was != Running {
				f.FinishedAt = 5
			}
			if f.Advance(9); f.ExpiresAt() != tt.want {
				t.Errorf("it expires at %d, want %d", f.ExpiresAt(), tt.want)
			}
		})
	}
}

func TestNote(t *testing.T) {
	for name, tt := range map[string]struct {
		mark   string
		round  int64
		failed int
		want   State
	}{
		"a mark counts once":                      {"old", 3, 1, Failed},
		"a retry opens the failed jobs":           {"new", 4, 0, Running},
		"a check keeps them, and requires a scan": {"new", 3, 1, Running},
	} {
		t.Run(name, func(t *testing.T) {
			f := flowOf(first(failed))
			f.Mark, f.Round = "old", 3
			f.Note(tt.mark, tt.round)
			if f.Advance(9); f.Status.Steps[0].Failed != tt.failed || f.State != tt.want {
				t.Errorf("%s with %d failed jobs, want %s with %d", f.State, f.Status.Steps[0].Failed, tt.want, tt.failed)
			}
		})
	}
}
