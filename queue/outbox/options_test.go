package outbox

import (
	"context"
	"errors"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/basics/jsonshape"
	"github.com/kelpiehq/kelpie/internal/features/queuecontrol"
	"github.com/kelpiehq/kelpie/internal/ops/input"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

func TestEachJobOptionSurvivesARow(t *testing.T) {
	samples := []queue.JobOptions{
		{ID: "invoice-17", Delay: time.Minute, Priority: queue.Priority(0), MaxAttempts: 7, Timeout: 2 * time.Minute, Retention: 3 * time.Minute,
			Backoff: queue.Backoff{Growth: queue.Exponential, Base: 2 * time.Second, Max: time.Hour}, Await: true, Expires: 1500 * time.Millisecond},
		{At: time.Date(2036, 1, 1, 0, 0, 0, 5e6, time.UTC), Meta: queue.Meta{}.With("a", "ü <"), Group: "tenant-17", Order: queue.OrderSkipDead,
			Unique: "ü<\x00", UniqueFor: 5 * time.Minute, UniqueWhile: queue.Waiting, OnDuplicate: queue.DuplicateReplace},
	}
	covered := map[string]bool{"Queue": true, "WaitReplicas": true} // a column, and refused
	for _, want := range samples {
		s, err := Table{Dialect: SQLite}.Insert(queue.Request{Kind: "k", JobOptions: want})
		if err != nil {
			t.Fatal(err)
		}
		got := queue.Request{Kind: "k"}
		if _, err := readOptions([]byte(s.Args[4].(string)), &got); err != nil || !reflect.DeepEqual(got.JobOptions, want) {
			t.Errorf("%s is read as %+v, %v", s.Args[4], got.JobOptions, err)
		}
		for field, value := range reflect.ValueOf(want).Fields() {
			covered[field.Name] = covered[field.Name] || !value.IsZero()
		}
	}
	for name, ok := range covered {
		if !ok {
			t.Errorf("no sample has the option %s: add it here and to input.Options", name)
		}
	}
}

func TestTheMarkOfAPayloadsTypeSurvivesARow(t *testing.T) {
	type invoice struct{ Customer string }
	want := queue.Request{Kind: "k", JobOptions: queue.JobOptions{Meta: queue.Meta{}.With("tenant", "a")}}
	*queuecontrol.Private.TypeMark(&want) = jsonshape.Of[invoice]().Mark
	s, err := Table{Dialect: SQLite}.Insert(want)
	if err != nil {
		t.Fatal(err)
	}
	stored := row{outcome: store.OutboxRow{UUID: "a"}, request: queue.Request{Kind: "k", JobOptions: queue.JobOptions{Queue: "q"}}, options: []byte(s.Args[4].(string))}
	if err := stored.parse(); err != nil || *queuecontrol.Private.TypeMark(&stored.request) != *queuecontrol.Private.TypeMark(&want) || stored.request.Meta != want.Meta {
		t.Errorf("%s is read as %+v, %v", s.Args[4], stored.request, err)
	}
}

func TestInsertRefusesWhatARelayWouldRefuse(t *testing.T) {
	good := queue.Request{Kind: "k"}
	with := func(o queue.JobOptions) []queue.Request { return []queue.Request{good, {Kind: "k", JobOptions: o}} }
	for want, tt := range map[string]struct {
		table    Table
		requests []queue.Request
	}{
		`dialect ""`:                 {Table{}, nil},
		`table "a;b"`:                {Table{Dialect: MySQL, Name: "a;b"}, nil},
		`table "a.b.c"`:              {Table{Dialect: MySQL, Name: "a.b.c"}, nil},
		`table "a\n"`:                {Table{Dialect: MySQL, Name: "a\n"}, nil},
		`kind ""`:                    {Table{Dialect: MySQL}, []queue.Request{{}}},
		"payload of 3 bytes":         {Table{Dialect: MySQL, MaxPayload: 2}, []queue.Request{{Kind: "k", Payload: []byte("abc")}}},
		"job 2: priority 10":         {Table{Dialect: MySQL}, with(queue.JobOptions{Priority: queue.Priority(10)})},
		"job 2: wait replicas 1":     {Table{Dialect: MySQL}, with(queue.JobOptions{WaitReplicas: 1})},
		"must be UTF-8":              {Table{Dialect: MySQL}, with(queue.JobOptions{Unique: "\xff"})},
		"1001 jobs in one statement": {Table{Dialect: MySQL}, make([]queue.Request, 1001)},
	} {
		if _, err := tt.table.Insert(tt.requests...); !errors.Is(err, queue.ErrBadInput) || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want bad input with %s", err, want)
		}
	}
}

func TestABadRowNamesTheGroupThatItBlocks(t *testing.T) {
	tests := map[string]string{
		`{"grop":"a","order":"strict"}`:                 "a",
		`{"Group":"a","ordr":"strict"}`:                 "a",
		`{"order":"strict","group_id":"a"}`:             "a",
		`{"timout":"30s","gruop":"a","order":"strict"}`: "a",
		`{"grop":"b","group":"a","order":"strict"}`:     "a",
		`{"grop":"a"}`:                     "",
		`{"grop":"a","order":"skip-dead"}`: "",
		`{"tenant":"a","order":"strict"}`:  "",
	}
	for _, o := range input.Options {
		if o.Name != "group" {
			tests[`{"`+o.Name+`":"a","order":"strict"}`] = ""
		}
	}
	for options, want := range tests {
		r := row{options: []byte(options)}
		if r.readGroup(); r.request.Group != want {
			t.Errorf("%s blocks the group %q, want %q", options, r.request.Group, want)
		}
	}
}

func TestAHookSetsTheMetadataOfARow(t *testing.T) {
	type key struct{}
	plain := Table{Dialect: SQLite}
	box := plain.OnEnqueue(func(ctx context.Context, _ queue.Request) map[string]string {
		return map[string]string{"request_id": ctx.Value(key{}).(string), "tenant": "none"}
	})
	r := queue.Request{Kind: "k", JobOptions: queue.JobOptions{Meta: queue.Meta{}.With("tenant", "acme")}}
	for table, want := range map[Table]string{box: `{"meta":{"request_id":"r1","tenant":"acme"}}`, plain: `{"meta":{"tenant":"acme"}}`} {
		if s, err := table.InsertContext(context.WithValue(t.Context(), key{}, "r1"), r); err != nil || s.Args[4] != want {
			t.Errorf("got %v, %v, want %s", s.Args, err, want)
		}
	}
	if s, err := box.InsertContext(context.WithValue(t.Context(), key{}, strings.Repeat("x", 257)), r); err != nil || s.Args[4] != `{"meta":{"tenant":"acme"}}` {
		t.Errorf("a value that is too long: %v", err)
	}
}
