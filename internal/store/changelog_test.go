package store

import (
	"reflect"
	"strings"
	"testing"
	"time"
)

func TestEntriesOfTheLogAreReadWhole(t *testing.T) {
	t.Parallel()
	settle := LogMove{What: "settle", ID: "a", From: Active, To: Delayed, Fence: 7, Session: "n-1", Shown: 5, Verb: "R", Again: true, Due: 9, Spent: 2}
	for text, want := range map[string]LogEntry{
		"exchange 1772366400000001 n-2 3\nsettle a delayed 7 n-1 r 2 9 - 5": {At: noon.Add(time.Microsecond), Who: "n-2", Turn: 3, Moves: []LogMove{settle}},
		"reclaim 1772366400000000 - 8\nreclaim a - 7 n-1 1 - -": {At: noon, Epoch: 8,
			Moves: []LogMove{{What: "reclaim", ID: "a", From: Active, Fence: 7, Session: "n-1", Spent: 1}}},
		"trim 1772366400000000 - 8\ndrop a completed 9": {At: noon, Epoch: 8, Moves: []LogMove{{What: "drop", ID: "a", From: Dead, To: Completed, Until: 9}}},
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
	names := Scripts()
	if len(names) != len(AllScripts())+1 || names[ForcedEnqueueScript.Lua().Hash()] != "enqueue" || names[ExchangeScript.Lua().Hash()] != "exchange" {
		t.Errorf("Scripts are %v", names)
	}
}
