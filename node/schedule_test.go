package node

import (
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

func TestNextAttempt(t *testing.T) {
	t.Parallel()
	now := time.Now()
	in := func(d time.Duration) time.Time { return now.Add(d) }
	pool := func(room int, hasBacklog bool, unwatched int) func() (int, bool, int) {
		return func() (int, bool, int) { return room, hasBacklog, unwatched }
	}
	idle := pool(10, false, 0)
	for name, tt := range map[string]struct {
		schedule schedule
		state    fetchState
		want     time.Duration
	}{
		"an idle queue is left alone":                            {want: noRequest},
		"results are sent at once":                               {state: fetchState{results: 1, available: pool(0, false, 0)}, want: 0},
		"but not before the pause after a failure":               {schedule{retryAt: in(50)}, fetchState{results: 1}, 50},
		"nor beside another request":                             {state: fetchState{results: 1, inFlight: 1}, want: noRequest},
		"known jobs are claimed at once":                         {state: fetchState{available: pool(1, true, 0)}, want: 0},
		"but not without a free slot":                            {state: fetchState{available: pool(0, true, 0)}, want: noRequest},
		"a wake token needs no free slot":                        {state: fetchState{woken: true, available: pool(0, false, 0)}, want: 0},
		"running jobs need a request each second":                {schedule{answered: in(-time.Second / 4)}, fetchState{running: 1}, time.Second * 3 / 4},
		"a delayed job is fetched when it is due":                {schedule{dueAt: in(70)}, fetchState{}, 70},
		"a queue that gave nothing is asked again":               {schedule{askAgainAt: in(90), dueAt: in(99)}, fetchState{}, 90},
		"unwatched queues share the requests":                    {schedule{answered: now}, fetchState{available: pool(1, false, 3)}, 3 * unwatchedPause},
		"claims are compared at once":                            {state: fetchState{mustCheck: true}, want: 0},
		"but after the reply to a poll":                          {state: fetchState{mustCheck: true, polling: true}, want: noRequest},
		"a lost session only sends results":                      {state: fetchState{phase: phaseGone, woken: true}, want: noRequest},
		"a session that ends hands back":                         {state: fetchState{phase: phaseHandBack}, want: 0},
		"a far Redis gets a second request for many results":     {schedule{sent: now}, fetchState{inFlight: 1, remote: true, limit: 100, results: 25}, pipelineGap},
		"or for many jobs":                                       {schedule{sent: in(-1e9)}, fetchState{inFlight: 1, remote: true, limit: 100, available: pool(25, true, 0)}, 0},
		"but not for few":                                        {state: fetchState{inFlight: 1, remote: true, limit: 100, results: 24}, want: noRequest},
		"nor a third one":                                        {state: fetchState{inFlight: 2, remote: true, limit: 100, results: 99}, want: noRequest},
		"nor while claims are to be compared, which comes later": {state: fetchState{inFlight: 1, remote: true, limit: 100, results: 99, mustCheck: true}, want: noRequest},
	} {
		t.Run(name, func(t *testing.T) {
			tt.state.mayClaim = true
			if tt.state.available == nil {
				tt.state.available = idle
			}
			if got := tt.schedule.nextAttempt(now, tt.state); got != tt.want {
				t.Errorf("wait %v, want %v", got, tt.want)
			}
		})
	}
}

func TestNextPoll(t *testing.T) {
	t.Parallel()
	now := time.Now()
	ready := fetchState{mayClaim: true, oneQueue: true}
	for name, tt := range map[string]struct {
		schedule schedule
		change   func(*fetchState)
		want     time.Duration
	}{
		"an idle node of one queue polls":         {change: func(*fetchState) {}, want: 0},
		"once at a time":                          {change: func(st *fetchState) { st.polling = true }, want: noRequest},
		"not beside a request":                    {change: func(st *fetchState) { st.inFlight = 1 }, want: noRequest},
		"not with other queues":                   {change: func(st *fetchState) { st.oneQueue = false }, want: noRequest},
		"not while it drains":                     {change: func(st *fetchState) { st.mayClaim = false }, want: noRequest},
		"it waits after a failure of either kind": {schedule{retryAt: now.Add(5), pollRetryAt: now.Add(9)}, func(*fetchState) {}, 9},
	} {
		t.Run(name, func(t *testing.T) {
			st := ready
			tt.change(&st)
			if got := tt.schedule.nextPoll(now, st); got != tt.want {
				t.Errorf("wait %v, want %v", got, tt.want)
			}
		})
	}
}

func TestAReplyPlansTheNextRequest(t *testing.T) {
	t.Parallel()
	now := time.Now()
	for name, tt := range map[string]struct {
		reply store.FetchReply
		rests bool
		again time.Duration // 0: no plan
	}{
		"the queue is empty":                    {reply: store.FetchReply{Next: -1}},
		"it gave a job and has more":            {reply: store.FetchReply{Next: -1, Backlog: 9, Claims: []*queue.Claim{{}}}},
		"it has jobs and gave none":             {store.FetchReply{Next: -1, Backlog: 5}, true, 3 * emptyPause},
		"it put some aside, so others are next": {store.FetchReply{Next: -1, Backlog: 4}, false, shrunkPause},
		"it is paused":                          {store.FetchReply{Next: -1, Backlog: 4, Paused: true}, true, 3 * emptyPause},
		"limits of kinds hold its jobs back":    {store.FetchReply{Next: -1, Backlog: 5, Passed: []string{"k"}}, true, 3 * kindLimitPause},
	} {
		t.Run(name, func(t *testing.T) {
			s := schedule{backlog: 5}
			rests := s.replied(now, true, &tt.reply, func() int { return 2 })
			want := time.Time{}
			if tt.again > 0 {
				want = now.Add(tt.again)
			}
			if rests != tt.rests || s.askAgainAt != want || !s.dueAt.IsZero() {
				t.Errorf("rests %v, asks again after %v, want %v and %v", rests, s.askAgainAt.Sub(now), tt.rests, tt.again)
			}
		})
	}
}

func TestResultsWaitOnlyWhereNoJobWaitsForThem(t *testing.T) {
	t.Parallel()
	const since = 3 * time.Millisecond // the last request
	for name, tt := range map[string]struct {
		reply  store.FetchReply
		change func(*fetchState)
		want   time.Duration
	}{
		"an idle node waits for the rest of the gap": {want: resultGap - since},
		"the queue has a backlog":                    {reply: store.FetchReply{Backlog: 1}},
		"the queue has a limit":                      {reply: store.FetchReply{Limited: true}},
		"a result is urgent":                         {change: func(st *fetchState) { st.urgent = true }},
		"more than half of the slots have jobs":      {change: func(st *fetchState) { st.running = 5 }},
		"the node drains":                            {change: func(st *fetchState) { st.mayClaim = false }},
		"other queues share the slots":               {change: func(st *fetchState) { st.oneQueue = false }},
	} {
		now, s := time.Now(), newSchedule()
		s.sent, s.answered = now.Add(-since), now
		s.replied(now, false, &tt.reply, nil)
		st := fetchState{mayClaim: true, oneQueue: true, polling: true, results: 1, limit: 10, available: func() (int, bool, int) { return 9, false, 0 }}
		if tt.change != nil {
			tt.change(&st)
		}
		if got := s.nextAttempt(now, st); got != tt.want || s.nextAttempt(now.Add(resultGap), st) > 0 {
			t.Errorf("%s: waits %v, want %v", name, got, tt.want)
		}
	}
}
