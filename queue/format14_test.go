package queue_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/features/queuecontrol"
	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
	"github.com/kelpiehq/kelpie/queue/flow"
)

// TestDataOfFormat14OpensWhole reads what release 1.4 wrote: testdata/format-1.4.rdb has three
// groups, two flows, a job from an outbox and a durable lease.
func TestDataOfFormat14OpensWhole(t *testing.T) {
	t.Parallel()
	c := queue.OpenSaved(t, "format-1.4.rdb")
	t.Run("jobs", func(t *testing.T) { checkSavedJobs(t, c) })
	t.Run("groups", func(t *testing.T) { checkSavedGroups(t, c) })
	t.Run("flows", func(t *testing.T) { checkSavedFlows(t, c) })
	t.Run("durable lease", func(t *testing.T) { checkSavedLease(t, c) })
	t.Run("receipt", func(t *testing.T) { checkSavedReceipt(t, c) })
}

// The ids of the jobs of the two flows begin like this.
const (
	runningFlow = "flow:7fbe9706ba15060526606417:"
	failedFlow  = "flow:655cf079ea9a775e5f234009:"
)

func wantLines(t *testing.T, got []string, want ...string) {
	t.Helper()
	if !slices.Equal(got, want) {
		t.Errorf("got\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

func checkSavedJobs(t *testing.T, c *queue.Client) {
	for _, want := range []struct {
		queue, id, kind, payload string
		state                    queue.State
		group                    string
		order                    queue.Order
		flow, step               string
	}{
		{"ledger", "head-1", "bad", "1", queue.Dead, "account:9", jobdata.OrderStrict, "", ""},
		{"ledger", "next-2", "ok", "2", queue.Waiting, "account:9", jobdata.OrderStrict, "", ""},
		{"ledger", "next-3", "ok", "3", queue.Waiting, "account:9", jobdata.OrderStrict, "", ""},
		{"ledger", "paused-1", "ok", "1", queue.Waiting, "tenant-1", "", "", ""},
		{"default", runningFlow + "0:0", "ok", "", queue.Completed, "", "", "running-1", "first"},
		{"later", runningFlow + "1:0", "ok", "1", queue.Waiting, "", "", "running-1", "many"},
		{"later", runningFlow + "1:1", "ok", "2", queue.Waiting, "", "", "running-1", "many"},
		{"default", failedFlow + "0:0", "bad", "1", queue.Dead, "", "", "failed-1", "first"},
		{"later", "outbox-1", "ok", "1", queue.Waiting, "", "", "", ""},
		{"pulled", "leased-1", "pulled", "1", queue.Active, "", "", "", ""},
	} {
		r, err := c.Job(t.Context(), want.queue, want.id)
		got := want
		got.kind, got.payload, got.state = r.Kind, string(r.Payload), r.State
		got.group, got.order, got.flow, got.step = r.Group, r.Order, r.Flow, r.Step
		if err != nil || got != want {
			t.Errorf("job is %+v, %v, want %+v", got, err, want)
		}
		if r.State == queue.Dead && (len(r.Errors) != 1 || r.Errors[0].Error != "exit 65: no such customer") {
			t.Errorf("%s has the errors %+v", want.id, r.Errors)
		}
	}

	queues, err := c.Queues(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, q := range queues {
		got = append(got, fmt.Sprintf("%s: %d waiting, %d active, %d dead, %d completed", q.Name, q.Waiting, q.Active, q.Dead, q.Completed))
	}
	wantLines(t, got,
		"default: 0 waiting, 0 active, 1 dead, 1 completed",
		"later: 3 waiting, 0 active, 0 dead, 0 completed",
		"ledger: 3 waiting, 0 active, 1 dead, 0 completed",
		"pulled: 0 waiting, 1 active, 0 dead, 0 completed")
}

func checkSavedGroups(t *testing.T, c *queue.Client) {
	var got []string
	for g, err := range c.Groups("ledger").All(t.Context()) {
		if err != nil {
			t.Fatal(err)
		}
		got = append(got, fmt.Sprintf("%s: %s, %d waiting, head %q, limit %d, weight %d, rate %q", g.Name, g.State, g.Waiting, g.Head, g.Limit, g.Weight, g.Rate))
	}
	slices.Sort(got)
	wantLines(t, got,
		`account:9: blocked, 2 waiting, head "head-1", limit 2, weight 1, rate "0"`,
		`tenant-1: paused, 1 waiting, head "", limit 2, weight 1, rate "0"`,
		`tenant-2: idle, 0 waiting, head "", limit 4, weight 3, rate "50/s"`)
}

func checkSavedFlows(t *testing.T, c *queue.Client) {
	var got []string
	for f, err := range flow.List(t.Context(), c, "") {
		if err != nil {
			t.Fatal(err)
		}
		got = append(got, fmt.Sprintf("%s: %s", f.ID, f.State))
		for _, s := range f.Steps {
			got = append(got, fmt.Sprintf("  %s in %s: %s, after %v, inputs %v", s.Name, s.Queue, s.State, s.After, s.Inputs))
			for j, err := range flow.Jobs(t.Context(), c, f.ID, s.Name) {
				if err != nil {
					t.Fatal(err)
				}
				got = append(got, strings.TrimRight(fmt.Sprintf("    %s %s%s", j.State, j.Result, j.Error), " \n"))
			}
		}
	}
	wantLines(t, got,
		"failed-1: failed",
		"  first in default: failed, after [], inputs []",
		"    failed exit 65: no such customer",
		"  last in default: skipped, after [first], inputs []",
		"    open",
		"running-1: running",
		"  first in default: completed, after [], inputs []",
		`    completed {"pages":10}`,
		"  many in later: running, after [first], inputs []",
		"    open",
		"    open",
		"  last in default: blocked, after [first many], inputs [first many]",
		"    open")
}

// checkSavedLease reads what a node needs to take the lease over from its killed node.
func checkSavedLease(t *testing.T, c *queue.Client) {
	reports, _, err := store.Of(c).LastReports(t.Context(), "pulled", []string{"leased-1"})
	r := reports["leased-1"]
	if err != nil || r.Token != "1798301523301921 old-fmi7d7zpie" || r.Worker != "w" || r.Terms == nil {
		t.Fatalf("the lease is %+v, %v", r, err)
	}
	if r.Terms.Silence != 30*time.Second || r.Terms.Deadline.UnixMilli() != 1798303323301 {
		t.Errorf("the lease has the terms %+v", *r.Terms)
	}
}

// checkSavedReceipt relays the row of outbox-1 again. Only a sweeper or a relay deletes a receipt.
func checkSavedReceipt(t *testing.T, c *queue.Client) {
	now, err := store.Of(c).NowOf(t.Context(), "later")
	if err != nil {
		t.Fatal(err)
	}
	job := queue.Request{Kind: "ok", JobOptions: queue.JobOptions{Queue: "later", ID: "outbox-1"}}
	rows := []store.OutboxRow{{UUID: "d0140412afbd7011801f402f6c724b77"}}
	if err := queuecontrol.Private.EnqueueRows(t.Context(), c, []queue.Request{job}, rows, now.UnixMilli()); err != nil || !rows[0].Repeat {
		t.Errorf("the row does not count as relayed: %+v, %v", rows[0], err)
	}
}
