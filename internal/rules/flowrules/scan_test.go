package flowrules

import (
	"fmt"
	"slices"
	"testing"
)

func sent(sent, jobs int) step { return first(Progress{StartedAt: 1, Jobs: jobs, Sent: sent}) }

func TestUnsent(t *testing.T) {
	for name, tt := range map[string]struct {
		steps       []step
		size        int
		first, last Number
	}{
		"it begins behind the sent jobs": {[]step{sent(2, 5)}, 3, 2, 4},
		"it ends after a page":           {[]step{sent(0, 2000)}, PageJobs, 0, PageJobs - 1},
		"small steps come first":         {[]step{sent(0, 2000), sent(1, 1), sent(0, 1)}, PageJobs, NumberOf(2, 0), PageJobs - 2},
		"a blocked step has none":        {[]step{sent(0, 1), first(unstarted)}, 1, 0, 0},
	} {
		t.Run(name, func(t *testing.T) {
			page := flowOf(tt.steps...).Unsent()
			if len(page) != tt.size || page[0] != tt.first || page[len(page)-1] != tt.last {
				t.Errorf("got %v, want %d jobs from %d to %d", page, tt.size, tt.first, tt.last)
			}
		})
	}
}

func TestToScan(t *testing.T) {
	b := NumberOf(1, 0)
	nearlyDone := first(Progress{StartedAt: 1, Jobs: 2000, Sent: 2000, Completed: 1999})
	for name, tt := range map[string]struct {
		steps []step
		next  Number
		want  []Span
		last  bool
	}{
		"only sent jobs":                {[]step{sent(2, 5), first(unstarted)}, 0, []Span{{0, 2}}, true},
		"failed steps, not completed":   {[]step{first(completed), first(failed)}, 0, []Span{{b, b + 2}}, true},
		"it goes on behind the cursor":  {[]step{sent(2, 2), sent(3, 3)}, b + 1, []Span{{b + 1, b + 3}}, true},
		"a large step has its own page": {[]step{sent(2000, 2000), sent(1, 1)}, 0, []Span{{0, 2000}}, false},
		"only its open jobs count":      {[]step{nearlyDone, sent(1, 1)}, 0, []Span{{0, 2000}, {b, b + 1}}, true},
		"nothing is open":               {[]step{first(completed)}, 0, nil, true},
	} {
		t.Run(name, func(t *testing.T) {
			f := flowOf(tt.steps...)
			f.Scan.Next = tt.next
			if spans, last := f.ToScan(); !slices.Equal(spans, tt.want) || last != tt.last {
				t.Errorf("got %v %v, want %v %v", spans, last, tt.want, tt.last)
			}
		})
	}
}

func TestPausesBetweenScansDouble(t *testing.T) {
	for state, want := range map[State]string{
		Running: "[1 2 4 8 16 32 60 60 60 60 60 60 60 60]",
		Failed:  "[1 2 4 8 16 32 64 128 256 512 1024 2048 3600 3600]",
	} {
		f, seconds := &Flow{State: state}, []int64{}
		for range 14 {
			f.EndScan(0)
			seconds = append(seconds, f.Scan.At/1000)
		}
		if got := fmt.Sprint(seconds); got != want {
			t.Errorf("%s: got %s, want %s", state, got, want)
		}
		if f.ScanSoon(5); f.Scan.At != 1005 || f.Scan.Pause != 1000 {
			t.Errorf("%s: after a call to a queue the scan is %+v", state, f.Scan)
		}
	}
}

func TestARequiredScanMustReachAllQueues(t *testing.T) {
	f := flowOf(first(failed))
	f.Cancelling = true
	f.Note("cancel", 0)
	for _, missed := range []bool{true, false} {
		f.Scan.Missed = missed
		f.EndScan(1)
		if f.Advance(1); (f.State == Running) != missed {
			t.Errorf("a queue was missed: %v, and the flow is %s", missed, f.State)
		}
	}
}

func TestAFailedFlowThatRunsAgainIsScannedSoon(t *testing.T) {
	f := flowOf(first(running))
	f.State, f.FinishedAt, f.Scan = Failed, 1, Scan{At: maxPauseIfEnded, Pause: maxPauseIfEnded}
	if f.Advance(5); f.State != Running || f.FinishedAt != 0 || f.NextPass(5, false) != 1005 {
		t.Errorf("the flow is %s, has finished at %d, and gets a pass at %d", f.State, f.FinishedAt, f.NextPass(5, false))
	}
}

func TestUnsentJobsWithoutRoomGetAPassEachSecond(t *testing.T) {
	f := flowOf(sent(0, 1))
	f.State, f.Scan.At = Running, 5000
	if got := f.NextPass(100, true); got != 1100 {
		t.Errorf("got %d, want 1100", got)
	}
}

func TestNextPass(t *testing.T) {
	const now, week = 100, 7 * 24 * 3600 * 1000
	for name, tt := range map[string]struct {
		state      State
		steps      []step
		scan, want int64
	}{
		"at the next scan":              {Running, []step{sent(1, 1), first(unstarted)}, 5000, 5000},
		"at once for unsent jobs":       {Running, []step{sent(0, 1)}, 5000, now},
		"a failed flow is scanned":      {Failed, []step{first(failed)}, 500_000, 500_000},
		"until it expires":              {Failed, []step{first(failed)}, 2 * week, 50 + week},
		"a completed flow only expires": {Completed, []step{first(completed)}, 200, 50 + 9000},
		"so does a cancelled flow":      {Cancelled, []step{first(failed)}, 200, 50 + 9000},
	} {
		t.Run(name, func(t *testing.T) {
			f := flowOf(tt.steps...)
			f.State, f.Scan.At, f.FinishedAt, f.Retention = tt.state, tt.scan, 50, 9000
			if got := f.NextPass(now, false); got != tt.want {
				t.Errorf("got %d, want %d", got, tt.want)
			}
		})
	}
}
