package logstore

import (
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/store"
)

var noon = time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)

func TestEntriesOfTheLogAreReadWhole(t *testing.T) {
	t.Parallel()
	settle := LogMove{What: "settle", ID: "a", From: jobdata.Active, To: jobdata.Delayed, Fence: 7, Session: "n-1", Shown: 5, Verb: "R", Again: true, Due: 9, Spent: 2}
	for text, want := range map[string]LogEntry{
		"exchange 1772366400000001 n-2 3\nsettle a delayed 7 n-1 r 2 9 - 5": {At: noon.Add(time.Microsecond), Who: "n-2", Turn: 3, Moves: []LogMove{settle}},
		"reclaim 1772366400000000 - 8\nreclaim a - 7 n-1 1 - -": {At: noon, Epoch: 8,
			Moves: []LogMove{{What: "reclaim", ID: "a", From: jobdata.Active, Fence: 7, Session: "n-1", Spent: 1}}},
		"trim 1772366400000000 - 8\ndrop a completed 9": {At: noon, Epoch: 8, Moves: []LogMove{{What: "drop", ID: "a", From: jobdata.Dead, To: jobdata.Completed, Until: 9}}},
		"promote 1772366400000000 - 8":                  {At: noon, Epoch: 8},
	} {
		want.Raw, want.Script = text, strings.Fields(text)[0]
		if got, err := parseEntry(text); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%q is read as\n%+v, %v, want\n%+v", text, got, err, want)
		}
	}
	for _, text := range []string{"", "exchange", "exchange x n-1 1", "exchange 1 n-1 x", "exchange 1 n-1 1\n", "exchange 1 n-1 1\nclaim a 1 n-1",
		"exchange 1 n-1 1\nclaim a x n-1 0", "exchange 1 n-1 1\nsteal a", "exchange 1 n-1 1\njoin  n-1"} {
		if got, err := parseEntry(text); err == nil {
			t.Errorf("%q is read as %+v", text, got)
		}
	}
}

func TestScriptsAreKnownByTheirHash(t *testing.T) {
	t.Parallel()
	names := store.Scripts()
	if len(names) != len(store.AllScripts())+1 || names[store.ForcedEnqueueScript.Lua().Hash()] != "enqueue" || names[store.ExchangeScript.Lua().Hash()] != "exchange" {
		t.Errorf("Scripts are %v", names)
	}
}

func FuzzLogEntry(f *testing.F) {
	for _, s := range []string{"", "exchange 1 n-1 1", "exchange 1 n-1 1\nsettle a dead 1 n-1 D 1 - - 5", "promote 1 - 5\npromote a 9\n\n",
		"trim 1 - 99999999999999999999", "x -1 - -1\nstore - - - -"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, raw string) {
		e, err := parseEntry(raw)
		if err != nil {
			if len(err.Error()) > 4000 {
				t.Errorf("the error has no bound: %d bytes", len(err.Error()))
			}
			return
		}
		if e.Raw != raw || len(e.Moves) != strings.Count(raw, "\n") || e.Turn != 0 && e.Epoch != 0 {
			t.Errorf("%q is read as %+v", raw, e)
		}
	})
}
