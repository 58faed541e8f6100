package notifier

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/ops/overview"
)

func TestAKnownFailureIsSentAgainAtMostEvery12Hours(t *testing.T) {
	for name, tt := range map[string]struct {
		repeats bool
		every   int // hours between two dead runs
		want    string
	}{
		"each hour":            {true, 1, "0 12 24 36"},
		"each night":           {true, 24, "0 24"},
		"no newer run is dead": {true, 100, "0"},
		"without expect":       {false, 1, "0"},
	} {
		var h history
		var r record
		var hours []string
		for second := 0; second < 47*3600; second += 30 {
			p := overview.Problem{Key: "schedule:backup", Title: "backup failed.", Repeats: tt.repeats, Job: fmt.Sprint(second / 3600 / tt.every)}
			s := &overview.Snapshot{At: noon.Add(time.Duration(second) * time.Second), Problems: []overview.Problem{p}}
			r, _ = h.compare(record{Problems: r.Problems}, s, "kelpie")
			if len(r.Unsent) > 0 {
				hours = append(hours, fmt.Sprint(second/3600))
			}
		}
		if got := strings.Join(hours, " "); got != tt.want {
			t.Errorf("%s: messages at the hours %s, want %s", name, got, tt.want)
		}
	}
}

func TestAMessageLinksToItsSchedule(t *testing.T) {
	p := overview.Problem{Key: "schedule:backup", Title: "backup failed.", Detail: "“<!channel> [a](b)\n=1+1”", Schedule: "backup"}
	m := messageOf(reported{Problem: p}, "kelpie")
	m.link("https://kelpie.example.com/")
	if want := "kelpie: backup failed. “‹!channel› [a] (b) =1+1” [schedule:backup]\n> https://kelpie.example.com/schedules/backup"; m.Text != want {
		t.Errorf("%q, want %q", m.Text, want)
	}
}
