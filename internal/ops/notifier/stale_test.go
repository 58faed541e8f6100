package notifier

import (
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/ops/overview"
)

func TestAnOldReadingOfTheSchedulesCausesNoFalseAlarm(t *testing.T) {
	t.Parallel()
	const never, often, rarely = -1, 10 * time.Second, 200 * time.Second
	missed := overview.Problem{Key: "missed", Rule: overview.RuleMissed}
	late := overview.Problem{Key: "line:dump", Rule: overview.RuleLine}
	failed := overview.Problem{Key: "line:dump", Rule: overview.RuleLine, Repeats: true}
	for name, tt := range map[string]struct {
		problem          overview.Problem
		readEvery, lasts time.Duration
		want             time.Duration // until the message
	}{
		"a gap among few schedules":            {missed, often, time.Hour, 2 * time.Minute},
		"lateness among few schedules":         {late, often, time.Hour, 10 * time.Second},
		"a gap that the hosts close":           {missed, rarely, time.Minute, never},
		"a gap that stays":                     {missed, rarely, time.Hour, rarely},
		"lateness that ends before it is read": {late, rarely, time.Minute, never},
		"lateness that stays":                  {late, rarely, time.Hour, rarely},
		"a failure needs no second reading":    {failed, rarely, time.Hour, 10 * time.Second},
	} {
		var h history
		got := time.Duration(never)
		for since := time.Duration(0); since < 10*time.Minute && got == never; since += time.Second {
			s := &overview.Snapshot{At: noon.Add(since), SchedulesAge: since % tt.readEvery}
			if since-s.SchedulesAge < tt.lasts {
				s.Problems = []overview.Problem{tt.problem}
			}
			if r, _ := h.compare(record{}, s, "kelpie"); len(r.Unsent) > 0 {
				got = since
			}
		}
		if got != tt.want {
			t.Errorf("%s: the message comes after %v, want %v", name, got, tt.want)
		}
	}
}
