package waits

import (
	"context"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/testkit"
)

func TestSleepEndsWithItsTimeOrItsContext(t *testing.T) {
	t.Parallel()
	testkit.Bubble(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		began := time.Now()
		if slept := Sleep(ctx, time.Second); !slept || time.Since(began) != time.Second {
			t.Errorf("got %v after %v, want true after 1s", slept, time.Since(began))
		}
		if slept := Sleep(ctx, time.Hour); slept || time.Since(began) != 3*time.Second {
			t.Errorf("got %v after %v, want false after 3s", slept, time.Since(began))
		}
	})
}

func TestBackoffDoublesUpToFiveSeconds(t *testing.T) {
	t.Parallel()
	for try, bound := range map[int]time.Duration{
		0: 100 * time.Millisecond, 1: 200 * time.Millisecond, 5: 3200 * time.Millisecond, 6: 5 * time.Second, 1000: 5 * time.Second,
	} {
		seen := map[time.Duration]bool{}
		for range 100 {
			pause := Backoff(try)
			if pause < bound/2 || pause >= bound {
				t.Fatalf("try %d: %v, want from %v to %v", try, pause, bound/2, bound)
			}
			seen[pause] = true
		}
		if len(seen) == 1 {
			t.Errorf("try %d: all pauses are equal, so nodes would retry together", try)
		}
	}
}

func TestNotifyKeepsOneSignalAndNeverBlocks(t *testing.T) {
	t.Parallel()
	event := make(chan struct{}, 1)
	Notify(event)
	Notify(event)
	Notify(nil)
	if len(event) != 1 {
		t.Errorf("%d signals wait, want 1", len(event))
	}
}

func TestClosedDoesNotWait(t *testing.T) {
	t.Parallel()
	c := make(chan struct{})
	if Closed(c) || Closed(nil) {
		t.Error("an open or a nil channel counts as closed")
	}
	close(c)
	if !Closed(c) {
		t.Error("a closed channel counts as open")
	}
}

func TestWhileChecksItsConditionAfterEachEvent(t *testing.T) {
	t.Parallel()
	const s = time.Second
	for name, tt := range map[string]struct{ holds, context, want time.Duration }{
		"a false condition needs no event":   {0, time.Hour, 0},
		"the next event ends the wait":       {3 * s, time.Hour, 4 * s},
		"events do not extend the limit":     {time.Hour, time.Hour, 7 * s},
		"the end of the context ends it too": {time.Hour, 5 * s, 5 * s},
	} {
		t.Run(name, func(t *testing.T) {
			testkit.Bubble(t, func(t *testing.T) {
				ctx, cancel := context.WithTimeout(t.Context(), tt.context)
				defer cancel()
				event, began := make(chan struct{}, 1), time.Now()
				go func() {
					for Sleep(ctx, 2*s) {
						Notify(event)
					}
				}()
				While(ctx, event, 7*s, func() bool { return time.Since(began) < tt.holds })
				if took := time.Since(began); took != tt.want {
					t.Errorf("it waited %v, want %v", took, tt.want)
				}
			})
		})
	}
}
