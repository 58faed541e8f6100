package dashboard

import (
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/ops/view"
	"github.com/kelpiehq/kelpie/internal/store/historystore"
)

func TestTheAxisOfAChartHasRoundNumbers(t *testing.T) {
	for want, counts := range map[string]historystore.Counts{
		"0 1":                  {Completed: 1},
		"0 500 1,000":          {Completed: 1481},
		"0 500 1,000 500":      {Completed: 1481, Failed: 400},
		"0 1M 2M 3M":           {Enqueued: 3_100_000},
		"0 10k 20k 30k 10k":    {Failed: 12_000},
		"0 500 1,000 1,500 50": {Completed: 1500, Failed: 1},
	} {
		var v historyView
		v.draw(historystore.Series{Step: time.Minute, Slots: []historystore.Counts{counts}}, "minute", zone{time.UTC})
		if got := strings.Join(view.Map(v.Scale, func(m scaleMark) string { return m.Text }), " "); got != want {
			t.Errorf("%+v has the marks %s, want %s", counts, got, want)
		}
		for _, m := range v.Scale {
			if m.Percent < 0 || m.Percent > 100 {
				t.Errorf("%+v: mark %+v is outside the chart", counts, m)
			}
		}
	}
}

func TestTheWaitForAStartNamesItsTrueShare(t *testing.T) {
	const last = len(historystore.Waits{}) - 1
	for want, waits := range map[string]historystore.Waits{
		" for ":                 {},
		"< 10 ms for 95 %":      {1: 96, last: 4},
		"> 10 min for 47 %":     {0: 53, last: 47},
		"> 10 min for 6 %":      {2: 94, last: 6},
		"> 10 min for > 99.9 %": {0: 1, last: 9999},
	} {
		if wait, share := waitText(waits); wait+" for "+share != want {
			t.Errorf("%v: %s for %s, want %s", waits, wait, share, want)
		}
	}
}
