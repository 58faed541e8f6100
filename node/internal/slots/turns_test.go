package slots

import (
	"fmt"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/testkit"
)

// poolInTurns returns a pool in which all queues have a backlog, and the first ones have short jobs.
func poolInTurns(workers, queues, short int) *Pool {
	c := Limits{Workers: workers}
	for i := range queues {
		c.Queues = append(c.Queues, QueueLimits{Name: fmt.Sprint("q", i), Weight: 1})
	}
	p := New(c)
	for i, s := range p.queues {
		p.SetBacklog(s, true)
		p.SetTakesTurns(s, i < short)
	}
	p.Commit(p.queues[0], Reservation{}, nil, true, nil)
	return p
}

func rooms(p *Pool) (all []int) {
	for _, s := range p.queues {
		room, _, _ := p.Available(s)
		all = append(all, room)
	}
	return all
}

func TestWhoGetsTheSlotsOfATurn(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		workers, queues, short int
		want                   string
	}{
		"one queue gets all workers but the last":    {10, 4, 4, "[9 0 0 0]"},
		"a queue with long jobs keeps its share":     {12, 4, 3, "[9 0 0 3]"},
		"two queues gain too little":                 {10, 2, 2, "[5 5]"},
		"with few workers the last one is too much":  {4, 4, 4, "[1 1 1 1]"},
		"shares that are whole batches already stay": {300, 3, 3, "[100 100 100]"},
	} {
		t.Run(name, func(t *testing.T) {
			testkit.Bubble(t, func(t *testing.T) {
				if got := fmt.Sprint(rooms(poolInTurns(tt.workers, tt.queues, tt.short))); got != tt.want {
					t.Errorf("the queues may take %s, want %s", got, tt.want)
				}
			})
		})
	}
}

func TestATurnEnds(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		end  func(p *Pool, holder *Queue)
		want string
	}{
		"when its time is over": {func(p *Pool, s *Queue) {
			p.Commit(s, p.Reserve(s, 1), []string{""}, true, nil)
			p.Release(s, "")
			time.Sleep(longestTurn)
			p.Reserve(s, 100)
		}, "[0 9 0 0]"},
		"when its queue is empty": {func(p *Pool, s *Queue) { p.Commit(s, p.Reserve(s, 100), nil, false, nil) }, "[3 9 0 0]"},
		"when its call hangs": {func(p *Pool, s *Queue) {
			p.Reserve(s, 100)
			time.Sleep(StuckTurn + time.Millisecond)
		}, "[0 1 0 0]"},
		"when its holder never asks": {func(*Pool, *Queue) { time.Sleep(StuckTurn + time.Millisecond) }, "[3 7 0 0]"},
	} {
		t.Run(name, func(t *testing.T) {
			testkit.Bubble(t, func(t *testing.T) {
				p := poolInTurns(10, 4, 4)
				tt.end(p, p.queues[0])
				if got := fmt.Sprint(rooms(p)); got != tt.want {
					t.Errorf("the queues may take %s, want %s", got, tt.want)
				}
			})
		})
	}
}
