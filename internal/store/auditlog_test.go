package store

import (
	"context"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/chaos/redistest"
)

func TestTheAuditLogKeepsTheNewestEntries(t *testing.T) {
	t.Parallel()
	c := New(redistest.Client(t), redistest.Prefix(t))
	ended, cancel := context.WithCancel(WithActor(t.Context(), "ann"))
	cancel()
	for _, isRoutine := range []bool{false, true} { // the calls of programs push out no action of a person
		for i := range auditListSize + 1 {
			redistest.Eventually(t, "it is recorded", func() bool {
				return c.Record(ended, AuditEntry{What: ActionRetry, Count: i, IsRoutine: isRoutine}) == nil
			})
		}
	}
	acts, err := c.AuditLog(t.Context(), 2*MaxAuditEntries)
	if err != nil || len(acts) != MaxAuditEntries || acts[0].Count != auditListSize || acts[0].Who != "ann" {
		t.Errorf("%d entries, the first %+v, %v", len(acts), acts[:min(len(acts), 1)], err)
	}
}

func TestSilencesEnd(t *testing.T) {
	t.Parallel()
	c, ctx := New(redistest.Client(t), redistest.Prefix(t)), WithActor(t.Context(), "ann")
	for i, key := range []string{"lifted", "long", "short", "lifted"} {
		if err := c.Silence(ctx, key, time.Duration(3-i)*time.Hour); err != nil {
			t.Fatal(err)
		}
	}
	if got, err := c.Silences(ctx, time.Now().Add(90*time.Minute)); err != nil || len(got) != 1 || got["long"].Who != "ann" {
		t.Errorf("silences %+v, %v", got, err)
	}
}
