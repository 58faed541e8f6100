package admin_test

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/ops/admin"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
)

func TestThePauseOfAnEntryKeepsToItsHostsAndTellsOfAFailure(t *testing.T) {
	t.Parallel()
	client := testkit.Must(queue.New(redistest.Shared(t).Client(t), queue.Options{Prefix: redistest.Prefix(t)}))
	t.Cleanup(func() { _ = client.Close() })
	for _, host := range []string{"db1", "db2", "db3"} {
		job := queue.Request{Kind: "backup", JobOptions: queue.JobOptions{Queue: "kelpie.cron." + host}}
		testkit.Check(t, client.SetSchedule(t.Context(), queue.Schedule{Name: "backup." + host, Cron: "@yearly", Job: job}))
	}
	wantPaused := func(want string) {
		t.Helper()
		var got []bool
		for _, s := range testkit.Must(client.Schedules(t.Context())) {
			got = append(got, s.Paused)
		}
		if fmt.Sprint(got) != want {
			t.Errorf("paused: %v, want %s", got, want)
		}
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	o := admin.Operator{Client: client, Recorded: func([]store.AuditEntry, error) { cancel() }} // the call ends after one host
	mayUse := func(q string) bool { return q != "kelpie.cron.db2" }
	done, err := o.SetEntryPaused(ctx, "backup", true, mayUse)
	if len(done) != 1 || !strings.Contains(fmt.Sprint(err), "failed on 1 of 2 hosts") {
		t.Errorf("done on %v, with the error %v", done, err)
	}
	wantPaused("[true false false]")
	testkit.Must(o.SetEntryPaused(t.Context(), "backup", true, mayUse))
	wantPaused("[true false true]")
}
