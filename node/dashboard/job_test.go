package dashboard

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/queue"
)

func TestTimelineShowsEveryPhase(t *testing.T) {
	at := func(seconds int64) time.Time { return time.Unix(1e9+seconds, 0) }
	failed := []queue.Failure{{Attempt: 1, At: at(7201), Reason: "failed"}}
	for want, j := range map[string]queue.Record{
		"delayed 2 h, 1: failed 1 s, waited 4 s, 2: active 5 s": {State: queue.Active, DueAt: at(7200), Errors: failed, Attempts: 1, Fence: at(7205).UnixMicro()},

		"waited 2 h, 1: failed 1 s, waiting 6 s": {State: queue.Waiting, Errors: []queue.Failure{{Attempt: 1, At: at(7204), Reason: "failed"}}},

		"ran or waited 2 h, waiting 10 s": {State: queue.Waiting, Saved: queue.Saved{Waits: map[string]time.Time{"approved": at(7200)}}},

		"1: failed 2 h, delayed 30 s": {State: queue.Delayed, DueAt: at(7231), Errors: failed},
		"1: completed 3 s":            {State: queue.Completed, DueAt: at(600), FinishedAt: at(3)}, // it was rescheduled
		"cancelled 0 s":               {State: queue.Cancelled, FinishedAt: at(-5)},                // the clock was set back
		"waiting 2 h":                 {State: queue.Waiting, DueAt: at(0)},
	} {
		j.EnqueuedAt = at(0)
		var got []string
		for _, p := range timeline(&j, map[int64]time.Time{at(7204).UnixMilli(): at(7203)}, nil, at(7210)) {
			if got = append(got, fmt.Sprint(p.Label, " ", duration(p.Length))); !(p.Width > 5 && p.X+p.Width <= 100) {
				t.Errorf("%s: %+v cannot be seen", want, p)
			}
		}
		if strings.Join(got, ", ") != want {
			t.Errorf("got %q, want %s", got, want)
		}
	}
}

func TestJSONKeepsItsNumbersAndOrder(t *testing.T) {
	c := contentOf([]byte(`{"z":9007199254740993, "a":["\",{",{}]}`))
	want := "{\n  <b>'z'</b>: <u>9007199254740993</u>,\n  <b>'a'</b>: [\n    <i>'\\',{'</i>,\n    <u>{}</u>\n  ]\n}"
	if string(c.HTML) != strings.ReplaceAll(want, "'", "&#34;") || c.Cut || c.Escaped {
		t.Errorf("got %+v, want %s", c, want)
	}
}
