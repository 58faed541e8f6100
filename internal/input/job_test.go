package input

import (
	"fmt"
	"reflect"
	"slices"
	"testing"

	"github.com/kelpiehq/kelpie/queue"
)

func TestEachJobOptionCanBeGivenInJSON(t *testing.T) {
	samples := map[string]string{
		"Queue":        `"queue":"mail"`,
		"ID":           `"id":"invoice-17"`,
		"Delay":        `"delay":"1m"`,
		"At":           `"at":"2036-01-01T00:00:00Z"`,
		"Priority":     `"priority":0`,
		"MaxAttempts":  `"max_attempts":7`,
		"Timeout":      `"timeout":"1m"`,
		"Retention":    `"retention":"1m"`,
		"Await":        `"await":true`,
		"Expires":      `"expires":"1m"`,
		"Group":        `"group":"tenant-17"`,
		"Order":        `"order":"strict"`,
		"Unique":       `"unique":"customer:17"`,
		"UniqueFor":    `"unique_for":"1m"`,
		"UniqueWhile":  `"unique_while":"waiting"`,
		"Backoff":      `"backoff":"constant","backoff_base":"2s","backoff_max":"1m"`,
		"WaitReplicas": `"wait_replicas":1`,
		"OnDuplicate":  `"on_duplicate":"replace"`,
	}
	for option := range reflect.TypeFor[queue.JobOptions]().Fields() {
		if samples[option.Name] == "" {
			t.Errorf("%s has no sample: give it a name in JobFields", option.Name)
			continue
		}
		r, err := Job(fmt.Appendf(nil, `{"kind":"a",%s}`, samples[option.Name]), queue.Request{})
		var set []string
		for field, value := range reflect.ValueOf(r.JobOptions).Fields() {
			if !value.IsZero() {
				set = append(set, field.Name)
			}
		}
		if err != nil || !slices.Equal(set, []string{option.Name}) {
			t.Errorf("%s sets %v, %v, want %s", samples[option.Name], set, err, option.Name)
		}
	}
}
