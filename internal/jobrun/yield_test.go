package jobrun

import (
	"encoding/json"
	"os"
	"testing"
	"time"
)

func TestAJobMovesAsTheSharedCasesSay(t *testing.T) {
	var table struct {
		Defaults json.RawMessage
		Cases    []json.RawMessage
	}
	text, err := os.ReadFile("../../clients/conformance/moves.json")
	if err != nil || json.Unmarshal(text, &table) != nil || len(table.Cases) == 0 {
		t.Fatalf("the table cannot be read: %v", err)
	}
	for _, raw := range table.Cases {
		var c map[string]any
		_, _ = json.Unmarshal(table.Defaults, &c), json.Unmarshal(raw, &c)
		seconds := func(field string) time.Duration { return time.Duration(c[field].(float64)) * time.Second }
		is := func(field string) bool { return c[field].(bool) }
		s := situation{
			Timing:  Timing{Age: seconds("age"), Left: seconds("timeout") - seconds("age"), IsLeaving: is("is_leaving"), GraceLeft: seconds("grace_left")},
			timeout: seconds("timeout"), mayMove: c["max_attempts"] != 1.0, hasAdvanced: is("has_advanced"), isOnceOpen: is("is_once_open"),
		}
		move := s.afterSave(is("is_new"))
		if c["at"] == "once" {
			move = s.beforeOnce(is("is_nested"))
		}
		if got := map[error]string{nil: "stay", ErrMove: "move", errMoveAtStop: "leave"}[move]; got != c["want"] {
			t.Errorf("%s: %s, want %s", c["name"], got, c["want"])
		}
	}
}
