package lossy

import (
	"encoding/json"
	"log/slog"
	"strings"
	"testing"
	"time"
)

type cursor struct {
	Next  *cursor
	At    time.Time
	page  int
	cache int `json:"-"`
}

func TestAChangedValueWarnsOnce(t *testing.T) {
	defer slog.SetDefault(slog.Default())
	for _, c := range []struct {
		use  Use
		v    any
		want string
	}{
		{Saved, map[int]string{1: "ok"}, ""},
		{Saved, cursor{At: time.Now(), cache: 1}, ""},
		{Saved, map[string]any{"a": []any{1.5, "b", nil}}, ""},
		{Saved, `\ufffd`, ""},
		{Saved, json.RawMessage(`{}`), ""},
		{Result, map[string]any{"pages": 3}, ""},
		{Input, map[string]any{"pages": 3}, "type int is in an interface"},
		{Saved, []any{time.Now()}, "type time.Time is in an interface"},
		{Saved, []cursor{{}, {Next: &cursor{page: 7}}}, "the field page of lossy.cursor is not stored"},
		{Result, map[string]any{"at": cursor{page: 7}}, "the field page"},
		{Signal, "\xff", "not UTF-8"},
	} {
		var log strings.Builder
		slog.SetDefault(slog.New(slog.NewTextHandler(&log, nil)))
		states.Clear()
		encoded, _ := json.Marshal(c.v)
		Check(c.use, "x", c.v, encoded)
		Check(c.use, "x", c.v, encoded)
		if got := log.String(); !strings.Contains(got, c.want) || strings.Count(got, "\n") != min(len(c.want), 1) {
			t.Errorf("%#v: logged %q, want %q", c.v, got, c.want)
		}
	}
}
