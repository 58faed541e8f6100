package input

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/kelpiehq/kelpie/queue"
	"github.com/kelpiehq/kelpie/queue/queuetest"
)

// samples has JSON for each field of queue.JobOptions.
var samples = map[string]string{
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
	"Meta":         `"meta":{"tenant":"17"}`,
	"Order":        `"order":"strict"`,
	"Unique":       `"unique":"customer:17"`,
	"UniqueFor":    `"unique_for":"1m"`,
	"UniqueWhile":  `"unique_while":"waiting"`,
	"Backoff":      `"backoff":"constant","backoff_base":"2s","backoff_max":"1m"`,
	"WaitReplicas": `"wait_replicas":1`,
	"OnDuplicate":  `"on_duplicate":"replace"`,
}

func TestEachJobOptionCanBeGivenInJSON(t *testing.T) {
	for option := range reflect.TypeFor[queue.JobOptions]().Fields() {
		if samples[option.Name] == "" {
			t.Errorf("%s has no sample: give it one here, and a row in Options", option.Name)
			continue
		}
		var r queue.Request
		err := Job(fmt.Appendf(nil, `{"kind":"a",%s}`, samples[option.Name]), &r)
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

func TestMetadataMayHaveNoValue(t *testing.T) {
	for text, want := range map[string]string{`null`: "", `{}`: "", `[]`: "", `{"a":null,"b":""}`: `b=""`} {
		var r queue.Request
		if err := Job([]byte(`{"kind":"a","meta":`+text+`}`), &r); err != nil || r.Meta.String() != want {
			t.Errorf("%s is read as %s, %v", text, r.Meta, err)
		}
	}
}

func TestTheTableAllowsWhatSchedulesAndStepsAccept(t *testing.T) {
	t.Parallel()
	c := queuetest.New(t).Client()
	for _, sample := range samples {
		text := `"kind":"a",` + sample
		if strings.HasPrefix(sample, `"order"`) {
			text += "," + samples["Group"]
		}
		s := queue.Schedule{Name: "s", Cron: "@daily"}
		if err := Job([]byte("{"+text+"}"), &s.Job); err != nil {
			t.Fatal(err)
		}
		_, inStep := readFlow(t, c, strings.NewReader(`{"step":"a",`+text+"}"), nil)
		for name := range Fields([]byte("{" + sample + "}")) {
			for in, refusal := range map[Scope]error{InSchedule: s.Check(), InStep: inStep} {
				if allowed := slices.Contains(FieldNames(in), name); allowed != (refusal == nil) {
					t.Errorf("%s in scope %d: the table allows it: %t, but the error is %v", name, in, allowed, refusal)
				}
			}
		}
	}
}

func BenchmarkReadALine(b *testing.B) {
	for _, tt := range []struct{ name, line string }{
		{"plain", `{"kind":"mail.send","payload":{"to":"a@example.org"}}`},
		{"options", `{"kind":"mail.send","queue":"mail","payload":{"to":"a@example.org"},"delay":"90s","priority":7,"backoff":"constant","group":"t17","order":"strict"}`},
	} {
		b.Run(tt.name, func(b *testing.B) {
			jobs := NewJobs(strings.NewReader(strings.Repeat(tt.line+"\n", b.N)))
			b.ReportAllocs()
			b.ResetTimer()
			for c := (Chunk{}); c.Err == nil; {
				if c = jobs.Chunk(queue.Request{}, c.Items); len(c.Items) > 0 && c.Items[0].Err != nil {
					b.Fatal(c.Items[0].Err)
				}
			}
		})
	}
}
