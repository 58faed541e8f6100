package queue

import (
	"strings"
	"testing"
	"time"
)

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
