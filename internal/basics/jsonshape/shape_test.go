package jsonshape

import (
	"encoding/json"
	"strings"
	"testing"
	"time"
)

type delivery struct {
	Customer string `json:"customer"`
	Event    string `json:"event"`
}

type renamed struct {
	Customer string `json:"customer"`
	EventID  string `json:"event_id"`
}

// check returns the error with which a Reader checks the JSON of a value.
func check[Reader, Writer any](value Writer) error {
	payload, _ := json.Marshal(value)
	return Of[Reader]().Check(Of[Writer]().Mark, payload)
}

func TestARenamedFieldIsFound(t *testing.T) {
	t.Parallel()
	old := delivery{"ada", "paid"}
	type moved struct {
		Customer string                 `json:"customer"`
		Details  struct{ Event string } `json:"details"`
	}
	type embedding struct{ renamed }
	for name, tt := range map[string]struct {
		err            error
		dropped, unset string
	}{
		"at the top":        {check[renamed](old), "event", "event_id"},
		"in the other way":  {check[delivery](renamed{"ada", "paid"}), "event_id", "event"},
		"behind a pointer":  {check[*renamed](&old), "event", "event_id"},
		"in a list":         {check[struct{ All []renamed }](struct{ All []delivery }{[]delivery{old}}), "All.event", "All.event_id"},
		"in a map":          {check[map[string]renamed](map[string]delivery{"a": old}), "event", "event_id"},
		"in an embedding":   {check[embedding](old), "event", "event_id"},
		"into a new struct": {check[moved](old), "event", "details"},
	} {
		for _, want := range []string{`job's field "` + tt.dropped + `"`, `type's field "` + tt.unset + `"`, "omitempty"} {
			if tt.err == nil || !strings.Contains(tt.err.Error(), want) {
				t.Errorf("%s: the error is %v, want one with %s", name, tt.err, want)
			}
		}
	}
}

type anyEvent struct{ Text string }

func (a *anyEvent) UnmarshalJSON(data []byte) error { a.Text = string(data); return nil }

type tree struct {
	Name     string
	Children []*tree
}

func TestHealthyChangesPass(t *testing.T) {
	t.Parallel()
	old := delivery{"ada", "paid"}
	type wide struct {
		delivery
		Note string `json:"note,omitempty"`
	}
	type part struct {
		Customer string `json:"customer"`
		Note     string `json:"note"`
	}
	for name, err := range map[string]error{
		"the same type": check[delivery](old),
		"a field was only added": check[struct {
			delivery
			Retries int
		}](old),
		"a field was only removed": check[struct{ Customer string }](old),
		"the new field has omitempty": check[struct {
			Customer string
			Source   string `json:"source,omitempty"`
		}](old),
		"the new field has omitzero": check[struct {
			Customer string
			At       time.Time `json:"at,omitzero"`
		}](old),
		"the new field is a pointer": check[struct {
			Customer string
			Source   *string
		}](old),
		"a consumer takes a part":                        check[part](wide{old, "urgent"}),
		"and the producer has omitted one of its fields": check[part](wide{delivery: old}),
		"only the case of a name has changed":            check[struct{ CUSTOMER, EVENT string }](old),
		"the dropped value is empty":                     check[renamed](delivery{Customer: "ada"}),
		"the reader decodes itself":                      check[anyEvent](old),
		"the reader is a map":                            check[map[string]any](old),
		"the writer is a map":                            check[renamed](map[string]string{"event": "paid"}),
		"a recursive type has got a field": check[struct {
			tree
			Size int
		}](tree{"a", []*tree{{Name: "b"}}}),
		"JSON from elsewhere": Of[renamed]().Check("", []byte(`{"customer":"ada","event":"paid"}`)),
	} {
		if err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestEqualTypesNeedNoSecondDecoding(t *testing.T) {
	type twin delivery
	reader, writer := Of[twin](), Of[delivery]().Mark
	payload := []byte(`{"customer":"ada","event":"paid"}`)
	if allocations := testing.AllocsPerRun(10, func() { _ = reader.Check(writer, payload) }); allocations > 0 {
		t.Errorf("the check allocates %v times", allocations)
	}
}

// Marks are stored with jobs, so the mark of a type must not change from one release of Kelpie to the next.
func TestAMarkIsShortAndStable(t *testing.T) {
	t.Parallel()
	type optional struct {
		Note string `json:"note,omitempty"`
	}
	got := []Mark{Of[delivery]().Mark, Of[optional]().Mark, Of[string]().Mark, Of[[]byte]().Mark, Of[any]().Mark}
	if text, _ := json.Marshal(got); string(text) != `["Mu1dh","hC9vzz73","","",""]` || !got[1].IsValid() || Mark("ab cde").IsValid() {
		t.Errorf("the marks are %s", text)
	}
}

func TestGarbageIsToldFromJobsThatAFormerReleaseCouldRead(t *testing.T) {
	t.Parallel()
	type before struct {
		Customer string
		Count    int64
		At       time.Time
	}
	type after struct {
		Customer struct{ Name string }
		Count    int8
		At       time.Time
	}
	for payload, want := range map[string]bool{
		`{"Customer":"ada"}`: true,
		`{"Count":1000}`:     true,
		`{"Customer":5}`:     false,
		`{"At":"yesterday"}`: false,
		`[1]`:                false,
		`not JSON`:           false,
	} {
		if got := Of[after]().Shape.CouldRead(Of[before]().Shape, "", []byte(payload)); got != want {
			t.Errorf("could the former release read %s: %v, want %v", payload, got, want)
		}
	}
	fromWithdrawn := []byte(`{"customer":"ada","event_id":"paid"}`)
	if Of[before]().Shape.CouldRead(Of[delivery]().Shape, Of[renamed]().Mark, fromWithdrawn) {
		t.Error("the former release could not read a job with a renamed field either")
	}
}
