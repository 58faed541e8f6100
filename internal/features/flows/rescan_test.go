package flows

import (
	"context"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/store/bulkstore"
	"github.com/kelpiehq/kelpie/internal/testkit"
)

func TestTheLockOfARetryDoesNotOutliveAClockThatWasSetBack(t *testing.T) {
	r := outageRig(t)
	key := r.store.Keys.Flow(r.flow.UID(), "retrying")
	testkit.Check(t, r.store.Redis.Set(t.Context(), key, "1", time.Hour).Err())
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	go func() { _, _ = bulkstore.Of(r.store).LockFlows(ctx, []string{r.id(0, 0)}) }()
	testkit.Eventually(t, "the lock is shortened", func() bool { return r.store.Redis.PTTL(ctx, key).Val() <= 10*time.Second })
}
