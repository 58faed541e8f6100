package queue

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/testkit"
)

// openSaved returns a client of a Redis that has loaded a file of testdata. No node runs there,
// so the jobs keep their states on any date.
func openSaved(t *testing.T, file string) *Client {
	t.Helper()
	if os.Getenv("KELPIE_TEST_BACKEND") == "container" {
		testkit.NotApplicable(t, "a Redis in a container does not see the file")
	}
	if strings.HasPrefix(redistest.Shared(t).Version(), "6.") {
		testkit.NotApplicable(t, "the file has RDB version 10, which came with Redis 7.0")
	}
	saved, err := os.ReadFile(filepath.Join("testdata", file))
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, file), saved, 0o600); err != nil {
		t.Fatal(err)
	}
	server := redistest.Dedicated(t, redistest.WithArgs("dir", dir, "dbfilename", file))
	c, err := New(server.Client(t), Options{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	if err := c.store.CheckFormat(t.Context()); err != nil {
		t.Fatal(err)
	}
	return c
}

// OpenSaved is for the tests outside of this package, which can import queue/flow.
var OpenSaved = openSaved

// TestDataOfFormat1OpensWhole reads what release 1.0 wrote: testdata/format-1.rdb
// has 14 jobs in six states, in three queues. Two were active on a node that was killed.
func TestDataOfFormat1OpensWhole(t *testing.T) {
	t.Parallel()
	c := openSaved(t, "format-1.rdb")
	want := map[string]State{
		"default done-1": Completed, "default done-2": Completed, "default done-3": Completed,
		"default dead-1": Dead, "default dead-2": Dead, "default active-1": Active, "default active-2": Active,
		"later waiting-1": Waiting, "later waiting-2": Waiting, "later waiting-3": Waiting,
		"later prio-9": Waiting, "later binary-1": Waiting, "later cancelled-1": Cancelled,
		"mail wait-prio": Delayed,
	}
	for name, state := range want {
		q, id, _ := strings.Cut(name, " ")
		r, err := c.Job(t.Context(), q, id)
		if err != nil || r.State != state {
			t.Errorf("%s is %q, %v, want %s", name, r.State, err, state)
		}
		switch id {
		case "binary-1":
			if sum := sha256.Sum256(r.Payload); len(r.Payload) != 300 || hex.EncodeToString(sum[:4]) != "e13ce9eb" {
				t.Errorf("binary-1 has another payload: %d bytes", len(r.Payload))
			}
		case "prio-9":
			if r.Priority != 9 {
				t.Errorf("prio-9 has priority %d", r.Priority)
			}
		case "wait-prio":
			if r.DueAt.Year() != 2036 {
				t.Errorf("wait-prio is due %v, want 2036", r.DueAt)
			}
		case "dead-1", "dead-2":
			if len(r.Errors) == 0 {
				t.Errorf("%s has lost its errors", id)
			}
		}
	}
	queues, err := c.Queues(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	total := int64(0)
	for _, q := range queues {
		total += q.Waiting + q.Delayed + q.Active + q.Dead + q.Completed + q.Cancelled
		if q.Name == "later" && q.Limit != 5 || q.Name == "mail" && !q.Paused {
			t.Errorf("queue %s has lost its limit or its pause: %+v", q.Name, q)
		}
	}
	if total != int64(len(want)) {
		t.Errorf("%d jobs, want %d", total, len(want))
	}
}

// TestDataOfFormat13OpensWhole reads what release 1.3 wrote: testdata/format-1.3.rdb has
// 8 jobs in three queues, two schedules and an audit log.
func TestDataOfFormat13OpensWhole(t *testing.T) {
	t.Parallel()
	c, ctx := openSaved(t, "format-1.3.rdb"), t.Context()
	const uniqueID = "01a2ad55-b788-75c6-8e67-9068943f04ca"
	for _, want := range []struct {
		queue, id, kind string
		state           State
		intact          func(Record) bool
	}{
		{"default", "result-1", "ok", Completed, func(r Record) bool {
			return strings.TrimSpace(string(r.Result)) == `{"pages":10}` && slices.Equal(r.Log, []string{"page 3"}) && r.Retention == 365*24*time.Hour
		}},
		{"default", "dead-1", "bad", Dead, func(r Record) bool {
			return len(r.Errors) == 1 && r.Errors[0].Error == "exit 65: no such customer"
		}},
		{"default", "active-1", "slow", Active, func(r Record) bool {
			return r.Node() == "old" && r.Progress != nil && r.Progress.Percent == 40
		}},
		{"default", "leased-1", "pulled", Delayed, func(r Record) bool { return r.Attempts == 0 }}, // nobody served its kind
		{"later", uniqueID, "ok", Waiting, func(r Record) bool { return r.Unique == "customer:17" }},
		{"later", "awaited-1", "ok", Waiting, func(r Record) bool { return r.Await }},
		{"later", "expired-1", "ok", Waiting, func(r Record) bool { return r.ExpiresAt.Equal(r.EnqueuedAt.Add(time.Second)) }},
		{"mail", "delayed-1", "ok", Delayed, func(r Record) bool { return r.DueAt.Year() == 2036 }},
	} {
		r, err := c.Job(ctx, want.queue, want.id)
		if err != nil || r.Kind != want.kind || r.State != want.state || string(r.Payload) != "1" || !want.intact(r) {
			t.Errorf("%s has changed: %+v, %v", want.id, r, err)
		}
	}

	for _, want := range []QueueInfo{
		{Name: "default", Completed: 1, Dead: 1, Active: 1, Delayed: 1},
		{Name: "later", Waiting: 3, Limit: 5},
		{Name: "mail", Delayed: 1, Paused: true, PausedBy: "cli:root@vm1"},
	} {
		q, err := c.Queue(ctx, want.Name)
		got := QueueInfo{
			Name: q.Name, Waiting: q.Waiting, Delayed: q.Delayed, Active: q.Active, Dead: q.Dead, Completed: q.Completed, Cancelled: q.Cancelled,
			Limit: q.Limit, Paused: q.Paused, PausedBy: q.PausedBy,
		}
		if err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("queue is %+v, %v, want %+v", got, err, want)
		}
	}

	schedules, err := c.Schedules(ctx)
	var got []string
	for _, s := range schedules {
		got = append(got, fmt.Sprintf("%s: %s in %s, missed %s, paused %t, job %s %s in %s%s",
			s.Name, s.Cron, s.Zone, s.Missed, s.Paused, s.Job.Kind, s.Job.Payload, s.Job.Queue, s.Broken))
	}
	if want := []string{
		"stopped: @every 1h in UTC, missed once, paused true, job ok 1 in default",
		"yearly: 30 2 1 7 * in Europe/Berlin, missed skip, paused false, job ok 1 in default",
	}; err != nil || !slices.Equal(got, want) {
		t.Errorf("schedules are %q, %v, want %q", got, err, want)
	}

	acts, err := c.store.AuditLog(ctx, 10)
	got = nil
	for _, a := range acts {
		got = append(got, a.What+" "+cmp.Or(a.Target, a.Queue))
	}
	if want := []string{"pause schedule stopped", "set schedule stopped", "set schedule yearly", "limit later", "pause mail"}; err != nil || !slices.Equal(got, want) {
		t.Errorf("the audit log is %q, %v, want %q", got, err, want)
	}

	id, err := c.Enqueue(ctx, Request{Kind: "ok", JobOptions: JobOptions{Queue: "later", Unique: "customer:17"}})
	if id != uniqueID || !errors.Is(err, ErrDuplicate) {
		t.Errorf("the unique key is not held: Enqueue returned %q, %v", id, err)
	}
}
