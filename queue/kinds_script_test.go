package queue

import (
	"slices"
	"strings"
	"testing"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/jobrun"
)

// stores enqueues jobs in this order, named by their kind and a number: "a1 b1
// a2" has two of kind a.
func (s *space) stores(ids string) {
	s.t.Helper()
	var all []Request
	for _, id := range strings.Fields(ids) {
		all = append(all, Request{Kind: strings.TrimRight(id, "0123456789"), JobOptions: JobOptions{ID: id, Queue: q}})
	}
	for _, r := range s.c.EnqueueMany(s.ctx, all) {
		s.ok(r.Err)
	}
}

func TestClaimsStayWithinTheBoundsOfKinds(t *testing.T) {
	tests := map[string]struct {
		waiting string
		want    int
		bounds  map[string]int
		claims  string
		passed  string
	}{
		"without bounds the first ones are claimed":          {"a1 a2 b1 a3", 3, nil, "a1 a2 b1", ""},
		"a full kind is passed over":                         {"a1 a2 b1 a3 b2", 2, map[string]int{"a": 0}, "b1 b2", ""},
		"a kind gets what its bound leaves, in its order":    {"a1 b1 a2 a3 b2", 4, map[string]int{"a": 1}, "a1 b1 b2", "a"},
		"what was passed over is not told when all was got":  {"a1 b1 b2 a2", 2, map[string]int{"a": 0}, "b1 b2", ""},
		"each full kind is told once":                        {"a1 b1 a2 b2", 2, map[string]int{"a": 0, "b": 0}, "", "a b"},
		"a bound above what waits changes nothing":           {"a1 a2 b1", 5, map[string]int{"a": 9, "x": 0}, "a1 a2 b1", ""},
		"nothing wanted, nothing looked at":                  {"a1 b1", 0, map[string]int{"a": 0}, "", ""},
		"a kind whose name begins like another is not bound": {"a1 aa1 a.1 a2", 4, map[string]int{"a": 0}, "aa1 a.1", "a"},
		"a bound below nothing is nothing":                   {"a1 b1", 2, map[string]int{"a": -3}, "b1", "a"},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			both(t, func(t *testing.T, s *space) {
				s.stores(tt.waiting)
				before := strings.Fields(s.waiting())
				x := s.exchange(s.session("n-1"), jobrun.Fetch{Want: tt.want, Kinds: tt.bounds})
				if got := ids(x.Claims); got != tt.claims || strings.Join(x.Passed, " ") != tt.passed {
					t.Errorf("claimed %q, passed %q; want %q and %q", got, x.Passed, tt.claims, tt.passed)
				}
				left := slices.DeleteFunc(before, func(id string) bool { return slices.Contains(strings.Fields(tt.claims), id) })
				s.wantWaiting(strings.Join(left, " "))
				s.conserved()
			})
		})
	}
}

// What a claim finds besides (an id without a body, a job without attempts left,
// one that killed two nodes) it mends behind a full kind as well.
func TestAClaimMendsBehindAFullKindToo(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		s.stores("a1 b1 b2 b3 b4")
		s.ok(s.rdb.HDel(s.ctx, s.key("jobs"), "b1").Err())
		s.ok(s.rdb.HSet(s.ctx, s.key("tries"), "b2", "3 0 0 0\n", "b3", "2 2 0 0\n", "a1", "2 2 0 0\n").Err())
		x := s.exchange(s.session("n-1"), jobrun.Fetch{Want: 5, Kinds: map[string]int{"a": 0}})
		if ids(x.Claims) != "b4" {
			t.Errorf("claimed %q, want b4", ids(x.Claims))
		}
		s.wantState("b2", Dead)
		s.wantState("b3", Delayed)
		s.wantWaiting("a1")
		if got := s.totals(); got.Orphans != 1 || got.Dead != 1 {
			t.Errorf("totals %+v, want an orphan and a dead one", got)
		}
	})
}

// BenchmarkExchangePastAFullKind prints what an exchange costs that looks past
// 500 jobs of a full kind, and one without bounds in the same queue.
func BenchmarkExchangePastAFullKind(b *testing.B) {
	for name, bounds := range map[string]map[string]int{"500 passed": {"a": 0}, "no bound": nil} {
		b.Run(name, func(b *testing.B) {
			s := newSpace(b, redistest.Dedicated(b).Client(b), "redis-server", nil)
			var all []Request
			for i := range 500 + b.N {
				kind := "a"
				if bounds == nil || i >= 500 {
					kind = "b"
				}
				all = append(all, Request{Kind: kind, Payload: []byte(strings.Repeat("x", 200)), JobOptions: JobOptions{Queue: q}})
			}
			s.c.EnqueueMany(s.ctx, all)
			n := s.session("n-1")
			b.ResetTimer()
			for range b.N {
				if got := s.exchange(n, jobrun.Fetch{Want: 1, Kinds: bounds}).Claims; len(got) != 1 {
					b.Fatal("nothing was claimed")
				}
			}
		})
	}
}
