package queue

import (
	"cmp"
	"errors"
	"reflect"
	"strings"
	"testing"
	"time"
)

// optionSamples has a valid value for each option. None is the default.
var optionSamples = JobOptions{
	Queue:        "mail",
	ID:           "invoice-17",
	Delay:        time.Minute,
	At:           time.Date(2036, 1, 1, 0, 0, 0, 0, time.UTC),
	Priority:     Priority(0),
	MaxAttempts:  7,
	Backoff:      Backoff{Growth: Exponential, Base: 2 * time.Second, Max: time.Hour},
	Timeout:      2 * time.Minute,
	Retention:    3 * time.Minute,
	WaitReplicas: 1,
	Await:        true,
	Expires:      4 * time.Minute,
	Meta:         Meta{}.With("tenant", "17"),
	Group:        "tenant-17",
	Order:        OrderSkipDead,
	Unique:       "customer:17",
	UniqueFor:    5 * time.Minute,
	UniqueWhile:  Waiting,
	OnDuplicate:  DuplicateReplace,
}

// TestNoJobOptionGetsLost checks the functions that list the options by hand.
// TestEachJobOptionCanBeGivenInJSON in internal/ops/input does the same for JSON.
func TestNoJobOptionGetsLost(t *testing.T) {
	t.Parallel()
	notInTerms := map[string]bool{"Queue": true, "WaitReplicas": true} // these belong to the whole command
	for field, sample := range reflect.ValueOf(optionSamples).Fields() {
		t.Run(field.Name, func(t *testing.T) {
			if sample.IsZero() {
				t.Fatal("the option has no value in optionSamples")
			}
			option := func(o *JobOptions) reflect.Value { return reflect.ValueOf(o).Elem().FieldByIndex(field.Index) }
			var only JobOptions
			option(&only).Set(sample)

			if got := merge([]JobOptions{{}, only, {}}); !reflect.DeepEqual(got, only) {
				t.Errorf("merge returns %+v: add the option to apply", got)
			}

			without := Request{Kind: "a"}
			if field.Name == "OnDuplicate" || strings.HasPrefix(field.Name, "Unique") && field.Name != "Unique" {
				without.Unique = optionSamples.Unique // the option needs a key
			}
			if field.Name == "Order" {
				without.Group = optionSamples.Group
			}
			with := without
			option(&with.JobOptions).Set(sample)
			if err := errors.Join(without.prepare(0), with.prepare(0)); err != nil {
				t.Fatal(err)
			}
			if a, b := with.terms(), without.terms(); a.Encode() == b.Encode() && !notInTerms[field.Name] {
				t.Error("the option does not reach Redis: add it to Request.terms, and to jobdata.Terms and its AppendOptions")
			}

			only.Group = cmp.Or(only.Group, without.Group)
			d, err := Schedule{Name: "s", Cron: "@daily", Job: Request{Kind: "a", JobOptions: only}}.definition()
			if errors.Is(err, ErrBadInput) {
				return // a schedule refuses the option
			}
			back := scheduleOf(d).Job.JobOptions
			if got := option(&back).Interface(); err != nil || !reflect.DeepEqual(got, sample.Interface()) {
				t.Errorf("a schedule returns %v, %v: add the option to scheduleOf, or refuse it in Schedule.prepare", got, err)
			}
		})
	}
}
