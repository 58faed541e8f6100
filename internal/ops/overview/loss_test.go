package overview

import (
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/store"
)

func TestALossIsAProblemUntilItIsSilenced(t *testing.T) {
	t.Parallel()
	now := time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)
	open := store.Loss{At: now.AddDate(-1, 0, 0), Master: "10.0.0.5:6379", Back: 39600 * time.Millisecond}
	silenced, over := store.Loss{At: now.Add(-time.Hour), Silenced: true}, store.Loss{At: now.AddDate(0, 0, -2), Silenced: true}
	s := Snapshot{At: now, Losses: []store.Loss{silenced, over, open}}
	s.judge(facts{silences: map[string]store.Silence{
		silenced.Key(): {Key: silenced.Key(), Until: now.Add(time.Hour)}, over.Key(): {Key: over.Key(), Until: now},
	}})
	if len(s.Problems) != 1 || len(s.Silenced) != 1 || s.Silenced[0].Key != silenced.Key() {
		t.Fatalf("problems %+v, silenced %+v", s.Problems, s.Silenced)
	}
	p, want := s.Problems[0], "Redis master 10.0.0.5:6379 has lost data, noticed on 2025-03-01 at 12:00:00 UTC. It went back by about 40 seconds."
	if text := p.Title + " " + p.Detail; !strings.HasPrefix(text, want) || CheckKey(p.Key) != nil {
		t.Errorf("%s [%s], want %s", text, p.Key, want)
	}
}
