package sweeper

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/testkit"
)

func TestScheduleTake(t *testing.T) {
	t.Parallel()
	now := time.Now()
	at := func(d time.Duration, due bool, failures int) *queuePlan {
		return &queuePlan{at: now.Add(d), due: due, failures: failures}
	}
	for name, tt := range map[string]struct {
		looks     map[string]*queuePlan
		due, look []string
		next      nextWake
	}{
		"nothing before its time": {
			looks: map[string]*queuePlan{"a": at(ms, false, 0), "b": at(3*ms, true, 0)}, next: nextWake{ms, false},
		},
		"a job that is due then": {
			looks: map[string]*queuePlan{"a": at(3*ms, false, 0), "b": at(2*ms, true, 0)}, next: nextWake{2 * ms, true},
		},
		"the longest due first, those with a job apart": {
			looks: map[string]*queuePlan{"a": at(-ms, false, 0), "b": at(-3*ms, false, 0), "c": at(-2*ms, true, 0)},
			due:   []string{"c"}, look: []string{"b", "a"}, next: nextWake{time.Second, false},
		},
		"one check brings those of the next second along": {
			looks: map[string]*queuePlan{"a": at(0, false, 0), "b": at(checkAhead, false, 0), "c": at(checkAhead+ms, false, 0)},
			look:  []string{"a", "b"}, next: nextWake{time.Second, false},
		},
		"none with a job that is due": {
			looks: map[string]*queuePlan{"a": at(0, true, 0), "b": at(ms, false, 0)}, due: []string{"a"}, next: nextWake{ms, false},
		},
		"no job before it is due, no failed check before its pause is over": {
			looks: map[string]*queuePlan{"a": at(0, false, 0), "b": at(2*ms, true, 0), "c": at(3*ms, false, 1)},
			look:  []string{"a"}, next: nextWake{2 * ms, true},
		},
		"a queue that is being handled is left out": {
			looks: map[string]*queuePlan{"a": at(0, false, 0), "b": {}}, look: []string{"a"}, next: nextWake{time.Second, false},
		},
	} {
		t.Run(name, func(t *testing.T) {
			a := newDueSchedule()
			a.queue, a.plans = []string{"a", "b", "c"}, tt.looks
			for _, q := range a.queue {
				if a.plans[q] == nil {
					a.plans[q] = &queuePlan{}
				}
			}
			due, checks, next := a.take(now, time.Second)
			if !slices.Equal(due, tt.due) || !slices.Equal(checks, tt.look) || next != tt.next {
				t.Errorf("took %v and %v, next %+v", due, checks, next)
			}
			for _, q := range slices.Concat(due, checks) {
				if !a.plans[q].at.IsZero() {
					t.Error(fmt.Sprint(q, " is not in hand"))
				}
			}
		})
	}
}

func TestNextWakeSleep(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		rest       nextWake
		wake, ends time.Duration // after the begin; 0: never
		want       time.Duration
	}{
		"it lasts until the next check": {rest: nextWake{7 * ms, false}, want: 7 * ms},
		"it lasts until a job is due":   {rest: nextWake{7*ms + 3, true}, want: 7*ms + 3},
		"a short one is no shorter":     {rest: nextWake{3, true}, want: 3},
		"an earlier due time ends it":   {rest: nextWake{7 * ms, true}, wake: 2 * ms, want: 2 * ms},
		"the end of the term ends it":   {rest: nextWake{7 * ms, true}, ends: 2 * ms, want: 2 * ms},
		"before a check, both end it":   {rest: nextWake{7 * ms, false}, wake: 3 * ms, ends: 2 * ms, want: 2 * ms},
	} {
		t.Run(name, func(t *testing.T) {
			testkit.Bubble(t, func(t *testing.T) {
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				wake := make(chan struct{}, 1)
				if tt.wake > 0 {
					time.AfterFunc(tt.wake, func() { notify(wake) })
				}
				if tt.ends > 0 {
					time.AfterFunc(tt.ends, cancel)
				}
				began := time.Now()
				tt.rest.sleep(ctx, wake)
				if got := time.Since(began); got != tt.want {
					t.Errorf("it took %v, want %v", got, tt.want)
				}
			})
		})
	}
}
