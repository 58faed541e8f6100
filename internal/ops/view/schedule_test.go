package view

import (
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/queue"
)

func TestAnOverdueScheduleBlamesTheSweeperOnlyWithoutAKnownCause(t *testing.T) {
	for problem, want := range map[string]bool{"": true, "No live node declares it.": false} {
		if why := ScheduleOf(queue.ScheduleInfo{Overdue: time.Minute}, problem).Why; strings.Contains(why, "sweeper") != want {
			t.Errorf("with the problem %q: overdue%s", problem, why)
		}
	}
}
