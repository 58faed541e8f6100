package queue

import (
	"github.com/kelpiehq/kelpie/internal/store"

	"fmt"
	"testing"
	"time"
)

// TestC075: the dead are bounded to the number, and the newest ones stay.
// Case C075.
func TestExactlyTheNewestDeadStay(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		n, epoch := s.session("n-1"), s.epoch("n-9")
		for _, most := range []int{0, 1, 2, 10, 12, 13} {
			var want string
			for i := range 12 {
				s.pass(time.Second)
				id := s.add(JobOptions{})
				s.settle(n, s.one(n).Settle("n", Discard(errBroke)))
				if i >= 12-most {
					want += fmt.Sprint(id, " ")
				}
			}
			s.pass(week)
			_, err := s.c.store.RunAsSweeper(s.ctx, store.TrimScript, q, []any{epoch, most, "0", "0", "0"})
			s.ok(err)
			got := ""
			for r, err := range s.c.Jobs(s.ctx, q, Dead) {
				s.ok(err)
				got += r.ID + " "
			}
			if got != want {
				t.Errorf("of 12, with room for %d, there are left\n%q, want\n%q", most, got, want)
			}
			finish(t, s.c.Purge(s.ctx, q, Dead))
		}
	})
}
