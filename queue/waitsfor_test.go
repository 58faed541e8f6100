package queue

import (
	"strings"
	"testing"
	"time"
)

func TestWhatAJobWaitsFor(t *testing.T) {
	mail := []NodeInfo{{Name: "a", Queues: map[string]int{q: 1}, Kinds: []string{"k"}}}
	failing := []NodeInfo{{Queues: map[string]int{q: 1}, Kinds: []string{"k"}, Breakers: []BreakerInfo{{Kind: "k", Queue: q, Open: true}}}}
	for name, tt := range map[string]struct {
		state State
		kind  string
		due   time.Duration
		stall int
		nodes []NodeInfo
		queue QueueInfo
		want  Wait
	}{
		"a delayed job waits for its time":                   {Delayed, "k", time.Hour, 0, mail, QueueInfo{}, WaitsForTime},
		"also where no node serves its queue yet":            {Delayed, "k", time.Hour, 0, nil, QueueInfo{}, WaitsForTime},
		"one without a handler waits for that":               {Delayed, "other", time.Minute, 0, mail, QueueInfo{}, WaitsForHandler},
		"after two crashes it waits for a place":             {Delayed, "k", time.Second, 2, mail, QueueInfo{}, WaitsForSuspect},
		"unless it has a due time of its own":                {Delayed, "k", time.Minute, 2, mail, QueueInfo{}, WaitsForTime},
		"a paused queue comes before all else":               {Waiting, "k", 0, 0, nil, QueueInfo{Paused: true}, WaitsForResume},
		"a queue without a node":                             {Waiting, "k", 0, 0, nil, QueueInfo{}, WaitsForNode},
		"a kind without a handler that nobody has tried yet": {Waiting, "other", 0, 0, mail, QueueInfo{}, WaitsForHandler},
		"a limit that is reached":                            {Waiting, "k", 0, 0, mail, QueueInfo{Limit: 2, Active: 2}, WaitsForLimit},
		"a kind that a breaker pauses":                       {Waiting, "k", 0, 0, failing, QueueInfo{}, WaitsForBreaker},
		"a limit that is not":                                {Waiting, "k", 0, 0, mail, QueueInfo{Limit: 2, Active: 1}, WaitsForWorker},
	} {
		t.Run(name, func(t *testing.T) {
			r := Record{Queue: q, Kind: tt.kind, State: tt.state, DueAt: noon.Add(tt.due), Stalls: tt.stall}
			if got := r.waitsFor(noon, ServedBy(tt.nodes), tt.queue); got != tt.want {
				t.Errorf("%q, want %q", got, tt.want)
			}
		})
	}
}

func TestWaitsForReadsRedis(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		s.add(JobOptions{ID: "w"})
		s.add(JobOptions{ID: "d", Delay: time.Hour})
		look := func(id string, want Wait) {
			t.Helper()
			r, err := s.c.Job(s.ctx, q, id)
			s.ok(err)
			if got, err := s.c.WaitsFor(s.ctx, &r); got != want || err != nil {
				t.Errorf("%s waits for %q, %v; want %q", id, got, err, want)
			}
		}
		look("w", WaitsForNode)
		look("d", WaitsForTime)
		s.ok(s.c.Pause(s.ctx, q))
		look("w", WaitsForResume)
	})
}

func TestAnActiveJobTellsItsNodeAndStart(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		n := s.session("n-1-abc")
		for _, id := range []string{"a", "b", "c"} {
			s.add(JobOptions{ID: id})
		}
		s.one(n)
		s.pass(time.Minute)
		s.claim(n, 2)
		var got []string
		for r, err := range s.c.Jobs(s.ctx, q, Active) {
			s.ok(err)
			got = append(got, r.ID+" "+r.Node()+" "+r.StartedAt().Sub(noon).String())
		}
		if want := "a n-1 0s, b n-1 1m0s, c n-1 1m0s"; strings.Join(got, ", ") != want {
			t.Errorf("%v, want %s", got, want)
		}
	})
}
