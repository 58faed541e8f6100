package pull

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/testkit"
)

func TestFreeSlotsAreFilledBeforeAJobGoesAhead(t *testing.T) {
	for name, tt := range map[string]struct {
		claims     int
		secondGone bool
		want       string // the fences of each poll, and how many jobs return
	}{
		"too few jobs for the slots":                    {2, false, "[[0] [1]] 0"},
		"the rest waits in the poll that asks ahead":    {5, false, "[[0 3 4] [1 2]] 0"},
		"a job that was claimed for a slot never waits": {5, true, "[[0] []] 4"},
	} {
		testkit.Bubble(t, func(t *testing.T) {
			var b Board
			q, got := b.NewQueue("q", func() {}), make([][]int64, 2)
			for i, r := range []Request{{Max: 4, Ahead: 3, Wait: time.Minute}, {Max: 2, Wait: time.Second}} {
				go func() {
					claims, _ := b.Poll(t.Context(), r, []*Queue{q})
					for _, c := range claims {
						got[i] = append(got[i], c.Fence)
					}
				}()
				synctest.Wait()
			}
			o, reply := q.Offer(time.Now(), 500), &jobrun.FetchReply{}
			for fence := range int64(tt.claims) {
				reply.Claims = append(reply.Claims, &jobrun.Claim{Info: jobrun.Info{Fence: fence}})
			}
			if tt.secondGone {
				<-time.After(2*time.Second + lastLookTimeout)
			}
			left := o.Deliver(reply, reply.Claims, func(*jobrun.Claim, Grant) {})
			synctest.Wait()
			if got := fmt.Sprint(got, len(left)); got != tt.want || o.Want != 3 || o.Ahead != 3 {
				t.Errorf("%s: %s after a request for %d and %d, want %s", name, got, o.Want, o.Ahead, tt.want)
			}
		})
	}
}

func TestAskingAheadLeavesSlotsToOtherQueues(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		var b Board
		plain, limited := b.NewQueue("q", func() {}), b.NewQueue("q", func() {})
		// ask sends a poll for both queues, which q answers with so many jobs. It returns how many q was asked for ahead.
		ask := func(slots int, q *Queue, jobs, backlog int) int {
			ctx, cancel := context.WithCancel(t.Context())
			defer synctest.Wait()
			defer cancel()
			go func() { _, _ = b.Poll(ctx, Request{Max: slots + 5, Ahead: 5}, []*Queue{plain, limited}) }()
			synctest.Wait()
			o, reply := q.Offer(time.Now(), 500), &jobrun.FetchReply{Backlog: backlog}
			if o == nil {
				return 0
			}
			for range jobs {
				reply.Claims = append(reply.Claims, &jobrun.Claim{})
			}
			o.Deliver(reply, reply.Claims, func(*jobrun.Claim, Grant) {})
			return o.Ahead
		}
		got := []int{
			ask(0, limited, 0, 2), ask(0, plain, 0, 99), ask(1, plain, 1, 99), // two jobs wait for a slot
			ask(1, limited, 1, 1), ask(1, plain, 1, 99), // one
			ask(1, limited, 1, 0), ask(0, plain, 5, 99), // none
			ask(0, limited, 0, 1), ask(1, limited, 0, 1), ask(1, plain, 6, 99), // one waits for the limit
		}
		if want := []int{5, 0, 0, 5, 0, 5, 5, 5, 5, 5}; !slices.Equal(got, want) {
			t.Errorf("asked ahead for %v jobs, want %v", got, want)
		}
	})
}

func TestTermsArePlannedForThePollThatGetsTheClaim(t *testing.T) {
	durable := func(slots, ahead int) Request { return Request{Max: slots + ahead, Ahead: ahead, Durable: true} }
	for name, tt := range map[string]struct {
		polls     []Request
		skipFirst bool // the first claim cannot run
		want      int  // claims whose terms are right
	}{
		"one poll":                            {[]Request{durable(2, 98)}, false, 100},
		"polls of different sizes":            {[]Request{durable(1, 7), durable(4, 0), durable(2, 3)}, false, 17},
		"more polls than a request names":     {slices.Repeat([]Request{durable(2, 0)}, 30), false, store.MaxLessees},
		"one poll is not durable":             {[]Request{durable(2, 0), {Max: 2}}, false, 0},
		"the claims go to other polls":        {[]Request{durable(2, 0), durable(2, 0)}, true, 0},
		"a single poll gets the other claims": {[]Request{durable(4, 0)}, true, 3},
	} {
		testkit.Bubble(t, func(t *testing.T) {
			var b Board
			defer b.SetClosed(true)
			q := b.NewQueue("q", func() {})
			for i, r := range tt.polls {
				r.Worker, r.Wait = fmt.Sprint("w", i), time.Minute
				go func() { _, _ = b.Poll(t.Context(), r, []*Queue{q}) }()
				synctest.Wait()
			}
			o, reply := q.Offer(time.Now(), 500), &jobrun.FetchReply{}
			for fence := range int64(o.Want + o.Ahead) {
				reply.Claims = append(reply.Claims, &jobrun.Claim{Info: jobrun.Info{Fence: fence}})
			}
			claims, got := reply.Claims, 0
			if tt.skipFirst {
				claims = claims[1:]
			}
			o.Deliver(reply, claims, func(c *jobrun.Claim, g Grant) {
				if g.HasTerms && o.Terms.Lessees[o.Terms.Order[c.Fence]].Worker == g.Worker {
					got++
				} else if g.HasTerms {
					t.Errorf("%s: claim %d goes to %s with the terms of another worker", name, c.Fence, g.Worker)
				}
			})
			if got != tt.want {
				t.Errorf("%s: %d claims have their terms, want %d", name, got, tt.want)
			}
		})
	}
}
