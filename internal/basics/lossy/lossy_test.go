package lossy

import (
	"encoding/json"
	"errors"
	"log/slog"
	"math/big"
	"net/url"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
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
		{Saved, []cursor{{}, {Next: &cursor{page: 7}}}, "the field Next.page is not stored"},
		{Result, map[string]any{"at": cursor{page: 7}}, "the field at.page"},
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

type refund struct {
	Order int
	cents int
}

type guarded struct {
	sync.Mutex
	mu    sync.RWMutex
	other *sync.Mutex
	seen  map[string]bool
	Order int
}

type money struct{ cents int }

func (m money) MarshalJSON() ([]byte, error) { return json.Marshal(m.cents) }

type optionalTime struct {
	time.Time
	Valid bool
}

func (o *optionalTime) UnmarshalJSON(text []byte) error {
	o.Valid = true
	return o.Time.UnmarshalJSON(text)
}

type stamped struct {
	time.Time
	Cents int
}

type (
	base    struct{ ID, Note string }
	sibling struct{ ID string }
	amount  int
)

func refuse(t testing.TB, use Use, v any) error {
	encoded, err := json.Marshal(v)
	if err != nil {
		t.Fatal(err)
	}
	return Refuse(use, "x", v, encoded)
}

func TestAValueThatLosesNothingIsAccepted(t *testing.T) {
	locked := &guarded{Order: 17, other: &sync.Mutex{}, seen: map[string]bool{}}
	locked.Lock()
	locked.mu.RLock()
	message := durationpb.New(time.Second)
	_ = message.String() // it fills the caches
	for name, v := range map[string]any{
		"an unexported field that is zero":         refund{Order: 17},
		"locks, and an empty map":                  locked,
		"protobuf":                                 []*durationpb.Duration{message},
		"an embedded message of protobuf":          struct{ *durationpb.Duration }{message},
		"its own encoding":                         map[string]money{"a": {500}},
		"a time, and a left out field":             cursor{At: time.Now(), cache: 1},
		"a pointer with its own encoding":          struct{ N *big.Int }{big.NewInt(7)},
		"an addressable value of it":               &struct{ N big.Int }{*big.NewInt(7)},
		"an embedded struct":                       struct{ base }{base{"a", "b"}},
		"its own decoding beside an embedded time": optionalTime{time.Now(), true},
		"an embedded nil":                          struct{ *refund }{},
		"a URL without a user":                     url.URL{Host: "a"},
		"only other forms":                         map[string]any{"n": 3, "at": time.Now(), "round": int64(1) << 60, "keys": map[int64]int{1<<53 + 1: 1}},
		"a large integer with its type":            struct{ ID int64 }{1<<53 + 1},
		"the replacement character":                "\uFFFD",
		"an empty field that is hidden": struct {
			base
			ID int
		}{base{Note: "b"}, 1},
	} {
		if err := refuse(t, Input, v); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
	if err := refuse(t, Signal, map[string]any{"id": int64(1<<53 + 1)}); err != nil {
		t.Errorf("the reader of a signal chooses its own type: %v", err)
	}
}

func TestAValueThatLosesDataIsRefusedEachTime(t *testing.T) {
	for want, v := range map[string]any{
		`the field cents is not stored, because it is unexported in lossy.refund; export it, or give it the tag json:"-"`: refund{17, 500},

		"the field a.cents is not stored":       map[string][]any{"a": {1, &refund{17, 500}}},
		"the field cents is not stored":         struct{ *refund }{&refund{17, 500}},
		"the field amount is not stored":        struct{ amount }{500},
		"the field Err.s is not stored":         struct{ Err error }{errors.New("declined")},
		"the field Cents is not stored":         []*stamped{{time.Now(), 500}},
		"use *big.Int":                          struct{ N big.Int }{*big.NewInt(7)},
		"the field id loses digits":             map[string]any{"id": int64(-1<<53 - 1)},
		"the field Note has a string that is n": base{Note: "M\xfcller"},
		`have the name "ID" in JSON`: struct {
			base
			sibling
		}{sibling: sibling{"a"}},
	} {
		for range 2 {
			if err := refuse(t, Input, v); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("%+v: got %v, want %q", v, err, want)
			}
		}
	}
}
