package errorhook

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"

	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/node/internal/loglimit"
	"github.com/kelpiehq/kelpie/node/internal/waits"
)

type counter struct {
	prometheus.Counter
	n atomic.Int64
}

func (c *counter) Inc() { c.n.Add(1) }

type valueKey struct{}

func newHook(call func(context.Context, *jobrun.Result)) (h *Hook, panics, dropped *counter) {
	panics, dropped = &counter{}, &counter{}
	values := context.WithValue(context.Background(), valueKey{}, "of the node")
	return New(Options{Call: call, Values: values, Panics: panics, Dropped: dropped, Log: zerolog.Nop(), Limiter: loglimit.New()}), panics, dropped
}

func failure(payload []byte) *jobrun.Result {
	return (&jobrun.Claim{Info: jobrun.Info{Payload: payload}}).Settle("n1", errors.New("failed"))
}

func TestOnlyFailuresReachTheFunction(t *testing.T) {
	t.Parallel()
	testkit.Bubble(t, func(t *testing.T) {
		failed, got := failure(nil), make(chan *jobrun.Result, 2)
		h, _, _ := newHook(func(ctx context.Context, r *jobrun.Result) {
			if ctx.Value(valueKey{}) == nil {
				t.Error("the call lacks the values of the node")
			}
			got <- r
		})
		h.Report((&jobrun.Claim{}).Settle("n1", nil))
		h.Report(failed)
		h.Stop(nil)
		if len(got) != 1 || <-got != failed {
			t.Error("want one call, with the failure")
		}
	})
}

func TestANilHookIgnoresFailures(t *testing.T) {
	t.Parallel()
	var h *Hook
	h.Report(failure(nil))
}

func TestAPanicIsCountedAndFreesItsSlot(t *testing.T) {
	t.Parallel()
	testkit.Bubble(t, func(t *testing.T) {
		h, panics, dropped := newHook(func(context.Context, *jobrun.Result) { panic("boom") })
		for range 2 * maxCalls {
			h.Report(failure(nil))
		}
		h.Stop(nil)
		if panics.n.Load() != 2*maxCalls || dropped.n.Load() != 0 {
			t.Errorf("%d panics and %d drops, want %d and 0", panics.n.Load(), dropped.n.Load(), 2*maxCalls)
		}
	})
}

func TestCallsAboveTheBacklogAreDropped(t *testing.T) {
	t.Parallel()
	testkit.Bubble(t, func(t *testing.T) {
		const size, fit = 1 << 20, hookBacklog >> 20
		var calls atomic.Int64
		release, payload := make(chan struct{}), make([]byte, size-callSize)
		h, _, dropped := newHook(func(context.Context, *jobrun.Result) { calls.Add(1); <-release })
		for range fit + 3 {
			h.Report(failure(payload))
		}
		synctest.Wait()
		if calls.Load() != maxCalls || dropped.n.Load() != 3 {
			t.Errorf("%d calls run and %d are dropped, want %d and 3", calls.Load(), dropped.n.Load(), maxCalls)
		}
		close(release)
		synctest.Wait()
		h.Report(failure(payload))
		h.Stop(nil)
		if calls.Load() != fit+1 {
			t.Errorf("%d calls in all, want the backlog of %d and one after it", calls.Load(), fit)
		}
	})
}

func TestStopWaitsOnlyForALimitedTime(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		call, abort, want time.Duration
		dropped           int64
	}{
		"quick calls finish":         {time.Second, time.Hour, 2 * time.Second, 0},
		"slow calls are given up":    {time.Hour, time.Hour, grace, 1},
		"an abort shortens the wait": {time.Hour, time.Second, time.Second, 1},
	} {
		t.Run(name, func(t *testing.T) {
			testkit.Bubble(t, func(t *testing.T) {
				h, _, dropped := newHook(func(ctx context.Context, _ *jobrun.Result) { waits.Sleep(ctx, tt.call) })
				for range maxCalls + 1 { // one has to wait
					h.Report(failure(nil))
				}
				abort, cancel := context.WithTimeout(t.Context(), tt.abort)
				defer cancel()
				began := time.Now()
				h.Stop(abort.Done())
				synctest.Wait()
				if took := time.Since(began).Round(time.Second); took != tt.want || dropped.n.Load() != tt.dropped {
					t.Errorf("it took %v and dropped %d calls, want %v and %d", took, dropped.n.Load(), tt.want, tt.dropped)
				}
				if h.backlog.Load() != 0 {
					t.Error("calls still run or wait")
				}
			})
		})
	}
}
