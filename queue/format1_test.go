package queue

import (
	"crypto/sha256"
	"encoding/hex"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/kelpiehq/kelpie/chaos/redistest"
)

// TestDataOfFormat1OpensWhole reads what the first release wrote: testdata/format-1.rdb
// has 14 jobs in six states, in three queues. Two were active on a node that was killed.
func TestDataOfFormat1OpensWhole(t *testing.T) {
	t.Parallel()
	if os.Getenv("KELPIE_TEST_BACKEND") == "container" {
		t.Skip("a Redis in a container does not see the file")
	}
	if strings.HasPrefix(redistest.Shared(t).Version(), "6.") {
		t.Skip("the file has RDB version 10, which came with Redis 7.0")
	}
	saved, err := os.ReadFile("testdata/format-1.rdb")
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "format-1.rdb"), saved, 0o600); err != nil {
		t.Fatal(err)
	}
	server := redistest.Dedicated(t, redistest.WithArgs("dir", dir, "dbfilename", "format-1.rdb"))
	c, err := New(server.Client(t), Options{})
	if err != nil {
		t.Fatal(err)
	}
	if err := c.store.CheckFormat(t.Context()); err != nil {
		t.Fatal(err)
	}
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
