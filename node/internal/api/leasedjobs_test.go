package api

import (
	"encoding/json"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/basics/access"
	"github.com/kelpiehq/kelpie/internal/features/pull"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
)

func TestALeasedJobIsWrittenAsItsSchemaSays(t *testing.T) {
	due := time.UnixMilli(1798301523300).UTC()
	for name, change := range map[string]func(*jobrun.Claim){
		"a plain job":            func(*jobrun.Claim) {},
		"an id with escapes":     func(c *jobrun.Claim) { c.ID = "a\"\\<ü\u2028" },
		"a timeout":              func(c *jobrun.Claim) { c.Timeout = time.Minute },
		"a group":                func(c *jobrun.Claim) { c.Group, c.Order = "tenant", queue.OrderStrict },
		"a payload without JSON": func(c *jobrun.Claim) { c.Payload = []byte{0xff} },
		"an empty payload":       func(c *jobrun.Claim) { c.Payload = nil },
	} {
		c := &jobrun.Claim{Info: queue.Info{ID: "1", Queue: "q", Kind: "k", Attempt: 2, MaxAttempts: 3, Fence: 7, DueAt: due, Timeout: queue.DefaultTimeout, Payload: []byte(`{"a":1}`)}}
		change(c)
		want := leasedJob{
			ID: c.ID, Queue: "q", Kind: "k", Attempt: 2, MaxAttempts: 3, Options: optionsOf(c), DueAt: due, Deadline: due.Add(c.Timeout),
			Lease: pull.LeaseOf(c).String(), Fence: 7, leasedExtras: extrasOf(c),
		}
		if json.Valid(c.Payload) {
			want.Payload = c.Payload
		} else {
			want.PayloadBase64 = append([]byte{}, c.Payload...)
		}
		got, encoded := appendLeased(nil, c, due), testkit.Must(json.Marshal(want))
		var gotFields, wantFields map[string]any
		if json.Unmarshal(got, &gotFields) != nil || json.Unmarshal(encoded, &wantFields) != nil || !reflect.DeepEqual(gotFields, wantFields) {
			t.Errorf("%s:\n%s, want\n%s", name, got, encoded)
		}
	}
}

func TestOnlyValidPlainCompletionsSkipTheDecoder(t *testing.T) {
	c := &call{caller: &access.Caller{Queues: []string{"mail"}}}
	entry := func(l pull.Lease) string { return `{"lease":"` + l.String() + `","outcome":"completed"}` }
	one, hidden := entry(exampleLease), entry(pull.Lease{Queue: "other", ID: "1", Token: "1 node-a"})
	for list, want := range map[string]int{
		one:                                     1,
		strings.Repeat(one+",", 99) + one:       100,
		strings.Repeat(one+",", 100) + one:      0,
		"":                                      0,
		one + one:                               0,
		one + ",":                               0,
		one + "," + hidden:                      0,
		strings.Replace(one, "_", "_\n", 1):     0,
		strings.Replace(one, "klq", "other", 1): 0,
		strings.Replace(one, "}", `,"result":1}`, 1) + "," + one:   0,
		strings.Replace(one, "completed", "failed", 1) + "," + one: 0,
	} {
		got := c.plainCompletions("[" + list + "]")
		if len(got) != want || want > 0 && !reflect.DeepEqual(got[want-1], pull.Settlement{Lease: exampleLease}) {
			t.Errorf("%.200s: %+v, want %d completions", list, got, want)
		}
	}
}
