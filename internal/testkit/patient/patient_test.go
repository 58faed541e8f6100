package patient_test

import (
	"context"
	"os"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/internal/testkit/patient"
	"github.com/kelpiehq/kelpie/queue"
)

func TestACallTimesOutOnlyWhileTheTestHasPausedItsServer(t *testing.T) {
	if !patient.IsOn() {
		testkit.NotApplicable(t, `only "make test" with -short turns it on`)
	}
	server := redistest.Dedicated(t)
	rdb := testkit.Must(queue.Connect(server.URL() + "?read_timeout=10ms"))
	defer rdb.Close()
	ping := func() error {
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
		defer cancel()
		return rdb.Ping(ctx).Err()
	}
	testkit.Check(t, server.Client(t).ClientPause(t.Context(), 200*time.Millisecond).Err())
	testkit.Check(t, ping())
	server.Pause()
	if err := ping(); !os.IsTimeout(err) {
		t.Errorf("got %v, want a time-out", err)
	}
}
