package jobs

import (
	"testing"
	"time"

	"github.com/spf13/cobra"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/queue"
)

func TestFilterFlags(t *testing.T) {
	now := time.UnixMilli(1_800_000_000_000).UTC()
	for name, tt := range map[string]struct {
		since, until string
		from, before time.Time
		wrong        bool
	}{
		"nothing is all":                         {"", "", time.Time{}, time.Time{}, false},
		"an age counts back from Redis's clock":  {"90m", "", now.Add(-90 * time.Minute), time.Time{}, false},
		"a time stands for itself":               {"2027-01-01T00:00:00+01:00", "", time.Date(2026, 12, 31, 23, 0, 0, 0, time.UTC), time.Time{}, false},
		"ages run backwards":                     {"2h", "1h", now.Add(-2 * time.Hour), now.Add(-time.Hour), false},
		"a younger begin than end is wrong":      {"1h", "2h", time.Time{}, time.Time{}, true},
		"an age can meet a time in wrong order":  {"0", "2027-01-01T00:00:00Z", time.Time{}, time.Time{}, true},
		"an age can meet a time in right order":  {"2027-01-01T00:00:00Z", "0", time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC), now, false},
		"the same moment leaves nothing between": {"2027-01-01T00:00:00Z", "2027-01-01T00:00:00Z", time.Time{}, time.Time{}, true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var f filter
			cmd := &cobra.Command{}
			f.flags(cmd)
			for flag, text := range map[string]string{"since": tt.since, "until": tt.until} {
				if text == "" {
					continue
				}
				if err := cmd.Flags().Set(flag, text); err != nil {
					t.Fatal(err)
				}
			}
			q := f.selection().Filter(now, nil)
			if err := f.order(q); (err != nil) != tt.wrong {
				t.Fatalf("order: %v", err)
			}
			if !tt.wrong && (!q.Since.Equal(tt.from) || !q.Until.Equal(tt.before)) {
				t.Errorf("from %v before %v, want %v and %v", q.Since, q.Until, tt.from, tt.before)
			}
		})
	}
}

func TestCountsAsAPersonReadsThem(t *testing.T) {
	t.Parallel()
	for want, got := range map[string]string{
		"0": cli.FormatCount(0), "999": cli.FormatCount(999), "1,000": cli.FormatCount(1000), "12,345,678": cli.FormatCount(12345678),
		"1 dead job": cli.CountJobs(1, "dead"), "2 jobs": cli.CountJobs(2, ""), "no jobs": tally{}.String(),
		"1,200 dead jobs":                      tally{queue.Dead: 1200}.String(),
		"1 waiting, 2 delayed and 3 dead jobs": tally{queue.Dead: 3, queue.Delayed: 2, queue.Waiting: 1}.String(),
	} {
		if got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
