package slots

import (
	"slices"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/testkit"
)

// free returns how many slots nobody has.
func (p *Pool) free() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.shut() {
		return 0
	}
	return max(p.size-p.used, 0)
}

func TestPoolSharesBySeat(t *testing.T) {
	t.Parallel()
	tests := map[string]struct {
		size     int
		strict   bool
		queues   []QueueLimits
		withJobs []string
		want     map[string]int
	}{
		"a queue alone gets all":                         {10, false, []QueueLimits{{Name: "a", Weight: 1}, {Name: "b", Weight: 3}}, nil, map[string]int{"a": 10, "b": 10}},
		"queues with jobs share by weight":               {12, false, []QueueLimits{{Name: "a", Weight: 1}, {Name: "b", Weight: 3}}, []string{"a", "b"}, map[string]int{"a": 3, "b": 9}},
		"a queue without work takes no share":            {12, false, []QueueLimits{{Name: "a", Weight: 1}, {Name: "b", Weight: 3}, {Name: "c", Weight: 8}}, []string{"a", "b"}, map[string]int{"a": 3, "b": 9, "c": 8}},
		"a small share is never nothing":                 {10, false, []QueueLimits{{Name: "a", Weight: 1}, {Name: "b", Weight: 1000}}, []string{"a", "b"}, map[string]int{"a": 1, "b": 10}},
		"a queue gets no more than its bound":            {10, false, []QueueLimits{{"a", 1, 4}, {"b", 1, 0}}, []string{"a"}, map[string]int{"a": 4, "b": 5}},
		"strict: an earlier queue's bound holds too":     {10, true, []QueueLimits{{"a", 1, 4}, {"b", 1, 0}}, []string{"a"}, map[string]int{"a": 4, "b": 0}},
		"strict: the first may have all":                 {10, true, []QueueLimits{{Name: "a", Weight: 1}, {Name: "b", Weight: 9}}, []string{"a", "b"}, map[string]int{"a": 10, "b": 0}},
		"strict: the second too, once the first is idle": {10, true, []QueueLimits{{Name: "a", Weight: 1}, {Name: "b", Weight: 9}}, []string{"b"}, map[string]int{"a": 10, "b": 10}},
		"strict: those behind do not count":              {10, true, []QueueLimits{{Name: "a", Weight: 1}, {Name: "b", Weight: 1}, {Name: "c", Weight: 1}}, []string{"c"}, map[string]int{"a": 10, "b": 10, "c": 10}},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			p := New(Limits{Workers: tt.size, Strict: tt.strict, Queues: tt.queues})
			for _, q := range tt.withJobs {
				p.SetBacklog(p.Queue(q), true)
			}
			for _, s := range p.queues {
				got := p.Reserve(s, 100)
				if want := tt.want[s.Name]; got.Slots != want {
					t.Errorf("queue %s gets %d slots, want %d", s.Name, got.Slots, want)
				}
				p.Commit(s, got, make([]string, got.Slots), s.hasBacklog, nil)
				for range got.Slots {
					p.Release(s, "")
				}
			}
		})
	}
}

func TestClosedPoolGivesNothing(t *testing.T) {
	t.Parallel()
	p := New(Limits{Workers: 10, Strict: false, Queues: []QueueLimits{{Name: "a", Weight: 1}}})
	taken := p.Reserve(p.Queue("a"), 4)
	p.Close()
	room, _, _ := p.Available(p.Queue("a"))
	if g := p.Reserve(p.Queue("a"), 1); g.Slots != 0 || p.free() != 0 || room != 0 {
		t.Errorf("a closed pool gave %d slots, has %d free", g.Slots, p.free())
	}
	if p.Commit(p.Queue("a"), taken, nil, false, nil); p.Active() != 0 {
		t.Errorf("%d slots used after all were released", p.Active())
	}
}

func TestReleasedSlotRingsWhoWaits(t *testing.T) {
	t.Parallel()
	p := New(Limits{Workers: 1, Strict: false, Queues: []QueueLimits{{Name: "a", Weight: 1}, {Name: "b", Weight: 1}}})
	a, b := p.Queue("a"), p.Queue("b")
	p.SetBacklog(b, true)
	p.Reserve(a, 1)
	p.Release(a, "k")
	for name, bell := range map[string]chan struct{}{"the queue with jobs": b.Offered, "the wake loop": p.Freed} {
		select {
		case <-bell:
		default:
			t.Errorf("%s was not told", name)
		}
	}
}

// More queues with jobs than slots: they take turns by weight, whoever is quickest.
func TestQueuesTakeTurnsWhereSlotsAreFew(t *testing.T) {
	t.Parallel()
	p := New(Limits{Workers: 1, Strict: false, Queues: []QueueLimits{{Name: "quick", Weight: 1}, {Name: "slow", Weight: 1}, {Name: "heavy", Weight: 2}}})
	got := map[string]int{}
	for _, s := range p.queues {
		p.SetBacklog(s, true)
	}
	for range 400 {
		for _, s := range p.queues { // "quick" always asks first
			if g := p.Reserve(s, 10); g.Slots > 0 {
				got[s.Name] += g.Slots
				p.Commit(s, g, make([]string, g.Slots), true, nil)
				for range g.Slots {
					p.Release(s, "")
				}
				break
			}
		}
	}
	if got["quick"] < 99 || got["quick"] > 101 || got["slow"] < 99 || got["slow"] > 101 || got["heavy"] < 199 || got["heavy"] > 201 {
		t.Errorf("slots given: %v, want 100, 100 and 200", got)
	}
}

func TestAQuarterOfTheWorkersMayRunSuspects(t *testing.T) {
	t.Parallel()
	for workers, want := range map[int]int{1: 1, 4: 1, 10: 2, 20: 5, 64: 16, 1000: 16} {
		p := New(Limits{Workers: workers, Queues: []QueueLimits{{Name: "a", Weight: 1}}})
		first := p.ReserveSuspects()
		if first != (jobrun.Room{Free: want, All: want}) || p.ReserveSuspects().Free != 0 {
			t.Errorf("%d workers have room for %+v, want %d once", workers, first, want)
		}
		if p.CommitSuspects(first, nil); p.ReserveSuspects() != first {
			t.Errorf("%d workers: the places that were not taken are not free again", workers)
		}
	}
}

func TestThePlacesOfSuspectsDoubleAndReturnToTheirFirstNumber(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		p := New(Limits{Workers: 100})
		// placesAfter lets so many suspects end, and then some time pass.
		placesAfter := func(ended int, d time.Duration) int {
			for range ended {
				p.SuspectEnded()
				p.ReleaseSuspect(&jobrun.Claim{})
			}
			<-time.After(d)
			r := p.ReserveSuspects()
			p.CommitSuspects(r, nil)
			return r.All
		}
		got := []int{placesAfter(0, time.Hour), placesAfter(15, 0), placesAfter(1, 0), placesAfter(31, 0), placesAfter(1, 0)}
		inFlight := p.ReserveSuspects()
		got = append(got, placesAfter(64, 0))
		p.CommitSuspects(inFlight, nil)
		got = append(got, placesAfter(0, 0), placesAfter(500, forgetAfter/2), placesAfter(0, forgetAfter/2))
		if want := []int{16, 16, 32, 32, 64, 64, 100, 100, 16}; !slices.Equal(got, want) {
			t.Errorf("places: %v, want %v", got, want)
		}
	})
}
