package admin_test

import (
	"cmp"
	"errors"
	"io"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/ops/admin"
	"github.com/kelpiehq/kelpie/internal/ops/input"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
)

// runAll ends the attempt of each waiting job of a queue with err.
func runAll(t *testing.T, o admin.Operator, q string, err error) {
	session := testkit.Must(jobrun.NewSession(store.Of(o.Client), "n-"+time.Now().Format("150405.000000")))
	var results []*jobrun.Result
	for _, claim := range testkit.Must(session.Fetch(t.Context(), q, jobrun.Fetch{Want: 10})).Claims {
		results = append(results, claim.Settle("n", err))
	}
	if len(results) == 0 {
		t.Fatalf("no job waits in %s", q)
	}
	testkit.Must(session.Fetch(t.Context(), q, jobrun.Fetch{Settle: results}))
}

// deadJobs returns the ids of n new dead jobs in the queue mail.
func deadJobs(t *testing.T, o admin.Operator, n int, options queue.JobOptions) []string {
	options.Queue = "mail"
	ids := enqueue(t, o, n, options)
	runAll(t, o, "mail", queue.Discard(io.EOF))
	return ids
}

func TestOnlyASingleRepairKeepsItsJob(t *testing.T) {
	t.Parallel()
	type way func(t *testing.T, o admin.Operator, a admin.JobAction, ids []string)
	byPlan := func(t *testing.T, o admin.Operator, a admin.JobAction, _ []string) {
		apply(t, o, testkit.Must(o.Count(t.Context(), admin.Plan{Action: a, Parts: admin.Parts([]string{"mail"}, queue.Dead)})))
	}
	byBatch := func(t *testing.T, o admin.Operator, a admin.JobAction, ids []string) {
		b := o.Batch(a)
		b.Expect(int64(len(ids)))
		for _, r := range b.ChangeJobs(t.Context(), "mail", ids) {
			testkit.Check(t, r.Err)
		}
	}
	byID := func(t *testing.T, o admin.Operator, a admin.JobAction, ids []string) {
		testkit.Must(o.ChangeJob(t.Context(), a, "mail", ids[0]))
	}
	for name, tt := range map[string]struct {
		way    way
		jobs   int
		isKept bool
	}{
		"by id": {byID, 1, true}, "a batch of one": {byBatch, 1, true}, "a plan of one": {byPlan, 1, true},
		"a batch of two": {byBatch, 2, false}, "a plan of two": {byPlan, 2, false},
	} {
		for repair, e := range map[string]queue.Edit{"retry": {}, "edit": {Kind: "renamed"}, "move": {Queue: "new"}} {
			t.Run(repair+", "+name, func(t *testing.T) {
				o, q := newOperator(t), cmp.Or(e.Queue, "mail")
				ids := deadJobs(t, o, tt.jobs, queue.JobOptions{})
				if repair == "retry" {
					tt.way(t, o, admin.Retry, ids)
				} else {
					tt.way(t, o, admin.EditWith(e), ids)
					testkit.Check(t, o.Client.Retry(t.Context(), q, ids)[0].Err) // a Go program adds no retention
				}
				runAll(t, o, q, nil)
				j, err := o.Client.Job(t.Context(), q, ids[0])
				isKept := err == nil && j.State == queue.Completed && j.Retention == time.Hour && !j.Forgotten
				if isKept != tt.isKept || !isKept && !errors.Is(err, queue.ErrNoJob) {
					t.Errorf("the job is %+v, %v; want it kept: %v", j, err, tt.isKept)
				}
			})
		}
	}
}

func TestARepairRaisesOnlyAShorterRetention(t *testing.T) {
	t.Parallel()
	const day = 24 * time.Hour
	for name, tt := range map[string]struct {
		own, ofQueue, want time.Duration
	}{
		"none":                     {0, 0, time.Hour},
		"a shorter one of its own": {time.Minute, 0, time.Hour},
		"a longer one of its own":  {day, 0, day},
		"a shorter default":        {0, time.Minute, time.Hour},
		"a longer default":         {0, day, day},
	} {
		for _, target := range []string{"mail", "new"} {
			t.Run(name+" in "+target, func(t *testing.T) {
				o, ctx := newOperator(t), t.Context()
				enqueue(t, o, 1, queue.JobOptions{Queue: target, Delay: day}) // creates the queue
				testkit.Check(t, o.Client.SetRetention(ctx, target, tt.ofQueue))
				id := deadJobs(t, o, 1, queue.JobOptions{Retention: tt.own})[0]
				testkit.Must(o.ChangeJob(ctx, admin.EditWith(queue.Edit{Kind: "renamed", Queue: target}), "mail", id))
				testkit.Must(o.ChangeJob(ctx, admin.Retry, target, id))
				if got := testkit.Must(o.Client.Job(ctx, target, id)).Retention; got != tt.want {
					t.Errorf("the retention is %v, want %v", got, tt.want)
				}
				copied := testkit.Must(o.CopyJob(ctx, target, id, queue.Edit{Queue: "copies"}))
				if got := testkit.Must(o.Client.Job(ctx, "copies", copied.ID)).Retention; got != tt.own {
					t.Errorf("the copy has the retention %v, want %v", got, tt.own)
				}
			})
		}
	}
}

func TestARepairKeepsNoIDOrKeyTaken(t *testing.T) {
	t.Parallel()
	o, ctx := newOperator(t), t.Context()
	deadJobs(t, o, 1, queue.JobOptions{ID: "order-17"})
	for _, id := range append(deadJobs(t, o, 1, queue.JobOptions{Unique: "key"}), "order-17") {
		testkit.Must(o.ChangeJob(ctx, admin.Retry, "mail", id))
	}
	runAll(t, o, "mail", nil)
	enqueue(t, o, 1, queue.JobOptions{Queue: "mail", Unique: "key"})

	again := queue.Request{Kind: "mail", JobOptions: queue.JobOptions{Queue: "mail", ID: "order-17"}}
	if _, err := o.Client.Enqueue(ctx, again); err == nil {
		t.Fatal("the id is free at once, want it taken for 10 minutes")
	}
	s := store.Of(o.Client)
	testkit.Check(t, s.Redis.ZIncrBy(ctx, s.Key("mail", "completed"), -float64(jobdata.KeepIDFor.Milliseconds()), "order-17").Err())
	if _, err := o.Client.Enqueue(ctx, again); err != nil {
		t.Errorf("10 minutes after the end: %v", err)
	}
}

func TestOnlyJSONReplacesJSON(t *testing.T) {
	t.Parallel()
	o, ctx := newOperator(t), t.Context()
	for _, tt := range []struct {
		old, next string
		isRefused bool
	}{
		{`{"to":"ada"}`, `"to":"ada"}`, true}, {`{"to":"ada"}`, `{"to":"ada"`, true}, {`{"to":"ada"}`, "", true}, {`[1]`, " \n", true},
		{"\ufeff{}", "}", true}, {`{}`, "\"\xfc\"", true},
		{`{"to":"ada"}`, `null`, false}, {`{to:ada}`, `{"to":"ada"}`, false}, {"a,b", "a,c", false}, {"a,b", "", false}, {"", "text", false},
	} {
		id := testkit.Must(o.Client.Enqueue(ctx, queue.Request{Kind: "mail", Payload: []byte(tt.old)}))
		e := queue.Edit{Payload: []byte(tt.next)}
		_, copyErr := o.CopyJob(ctx, queue.DefaultQueue, id, e)
		_, editErr := o.ChangeJob(ctx, admin.EditWith(e), queue.DefaultQueue, id)
		want, wantErr := tt.next, error(nil)
		if tt.isRefused {
			want, wantErr = tt.old, input.ErrNotJSON
		}
		got := string(testkit.Must(o.Client.Job(ctx, queue.DefaultQueue, id)).Payload)
		if got != want || !errors.Is(copyErr, wantErr) || !errors.Is(editErr, wantErr) {
			t.Errorf("%q in place of %q: the payload is %q, the copy says %v, and the edit %v", tt.next, tt.old, got, copyErr, editErr)
		}
	}
}
