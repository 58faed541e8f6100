package admin_test

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/ops/admin"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
)

func TestMain(m *testing.M) { redistest.Main(m) }

func newOperator(t *testing.T) admin.Operator {
	c := testkit.Must(queue.New(redistest.Client(t), queue.Options{Prefix: redistest.Prefix(t)}))
	t.Cleanup(func() { _ = c.Close() })
	return admin.Operator{Client: c, Name: "ann", Recorded: func(_ []store.AuditEntry, err error) { testkit.Check(t, err) }}
}

func enqueue(t *testing.T, o admin.Operator, n int, options queue.JobOptions) (ids []string) {
	for _, r := range o.Client.EnqueueMany(t.Context(), slices.Repeat([]queue.Request{{Kind: "mail", JobOptions: options}}, n)) {
		testkit.Check(t, r.Err)
		ids = append(ids, r.ID)
	}
	return ids
}

func apply(t *testing.T, o admin.Operator, p admin.Plan) (ids []string) {
	for step, err := range o.Apply(t.Context(), p) {
		testkit.Check(t, err)
		ids = append(ids, step.IDs...)
	}
	return ids
}

// wantLog compares the audit log, oldest first. All entries must be ann's.
func wantLog(t *testing.T, o admin.Operator, want ...store.AuditEntry) {
	t.Helper()
	got := testkit.Must(store.Of(o.Client).AuditLog(t.Context(), store.MaxAuditEntries))
	slices.Reverse(got)
	for i := range min(len(got), len(want)) {
		want[i].At, want[i].Who = got[i].At, "ann"
	}
	if !slices.Equal(got, want) {
		t.Errorf("the audit log has %+v\nwant %+v", got, want)
	}
}

// A field without a row would be accepted by the API and then ignored: an action would take all jobs.
func TestEachFieldOfASelectionHasARowAndReachesTheFilter(t *testing.T) {
	t.Parallel()
	samples := map[string]string{"kind": "a, b", "group": "t1", "reason": "panic", "error": "a, b", "cause": "ABCD2345", "failed": "yes", "since": "90m", "until": "2027-01-31T08:30:00Z"}
	for field := range reflect.TypeFor[admin.Selection]().Fields() {
		name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
		s := admin.Select(func(other string) string { return map[string]string{name: samples[name]}[other] })
		if search, ok := map[string]admin.Selection{"payload": {Payload: "4711"}, "meta": {Meta: []string{"a=b"}}}[name]; ok {
			s = search
		}
		f := s.Filter(time.Now(), nil)
		f.Shift = nil
		if reflect.ValueOf(s).FieldByIndex(field.Index).IsZero() || s.Faults() != nil || reflect.ValueOf(f).IsZero() {
			t.Errorf("%s needs a sample here, a row in Fields, and a place in Filter: %+v has the faults %v and gives %+v", name, s, s.Faults(), f)
		}
	}
	const want = `kind a or b, group t1, reason panic, error "a, b", cause abcd2345, failed yes, since 90m ago, until 2027-01-31T08:30:00Z`
	if got := admin.Select(func(name string) string { return samples[name] }).Words(); got != want {
		t.Errorf("words: %s\nwant   %s", got, want)
	}
}

// Old jobs that become delayed look like counted ones, so only the count keeps them out.
func TestAPartChangesNoMoreJobsThanWereCounted(t *testing.T) {
	t.Parallel()
	o := newOperator(t)
	enqueue(t, o, 2, queue.JobOptions{Queue: "mail", Delay: time.Hour})
	waiting := enqueue(t, o, 5, queue.JobOptions{Queue: "mail"})
	plan := testkit.Must(o.Count(t.Context(), admin.Plan{Action: admin.Remove, Parts: admin.Parts([]string{"mail"}, queue.Delayed)}))
	for _, id := range waiting {
		testkit.Must(o.Client.Reschedule(t.Context(), "mail", id, 2*time.Hour, time.Time{}))
	}
	if removed := apply(t, o, plan); len(removed) != 2 {
		t.Errorf("removed %d jobs, counted 2", len(removed))
	}
}

func TestTheLimitIsForAllParts(t *testing.T) {
	t.Parallel()
	for _, counts := range []bool{false, true} {
		o, queues := newOperator(t), []string{"a", "b", "c"}
		for _, q := range queues {
			enqueue(t, o, 150, queue.JobOptions{Queue: q})
		}
		plan := admin.Plan{Action: admin.Cancel, Filter: queue.Filter{Limit: 170}, Parts: admin.Parts(queues, admin.Cancel.States...), Words: "kind mail"}
		if counts {
			plan = testkit.Must(o.Count(t.Context(), plan))
		}
		apply(t, o, plan)
		wantLog(t, o, store.AuditEntry{What: "cancel", Queue: "a", Count: 150, Detail: "waiting, kind mail"}, store.AuditEntry{What: "cancel", Queue: "b", Count: 20, Detail: "waiting, kind mail"})
	}
}

func TestAnInterruptedActionIsRecorded(t *testing.T) {
	t.Parallel()
	o := newOperator(t)
	enqueue(t, o, 250, queue.JobOptions{Queue: "mail"})
	for range o.Apply(t.Context(), admin.Plan{Action: admin.Remove, Parts: admin.Parts([]string{"mail"}, queue.Waiting)}) {
		break
	}
	wantLog(t, o, store.AuditEntry{What: "remove", Queue: "mail", Count: 100, Detail: "waiting"})
}

func TestABriefPlanNamesOneJobAndJoinsManyEntries(t *testing.T) {
	t.Parallel()
	o := newOperator(t)
	var queues []string
	for i := range 22 {
		queues = append(queues, fmt.Sprint("q", i))
		enqueue(t, o, 1, queue.JobOptions{Queue: queues[i]})
	}
	remove := func(queues []string) []string {
		return apply(t, o, testkit.Must(o.Count(t.Context(), admin.Plan{Action: admin.Remove, Parts: admin.Parts(queues, queue.Waiting), Brief: true})))
	}
	one := remove(queues[:1])
	remove(queues)
	wantLog(t, o, store.AuditEntry{What: "remove", Queue: "q0", Target: one[0], Count: 1, Detail: "waiting"}, store.AuditEntry{What: "remove", Count: 21, Detail: "in several queues"})
}

func TestLimitsAreStoredAndRecordedAllOrNone(t *testing.T) {
	t.Parallel()
	o := newOperator(t)
	enqueue(t, o, 1, queue.JobOptions{Queue: "mail"})
	if o.LimitQueue(t.Context(), "mail", queue.Limits{Active: new(7), GroupActive: new(-1)}) == nil || testkit.Must(o.Client.Queue(t.Context(), "mail")).Limit != 0 {
		t.Error("limits with a negative one were stored")
	}
	if err := o.LimitQueue(t.Context(), "mail", queue.Limits{Active: new(5), DeadLimit: new(0)}); err != nil {
		t.Fatal(err)
	}
	wantLog(t, o, store.AuditEntry{What: "limit", Queue: "mail", Detail: "limit 5, dead limit 0"})
}
