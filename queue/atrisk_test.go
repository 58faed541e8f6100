package queue

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/rules/blame"
	"github.com/kelpiehq/kelpie/internal/store"
)

func randomRecord(random *rand.Rand) string {
	notes := []string{"vm1", "vm2;;17", "vm1;00-span;17", "vm1;;17;@web%3A1", "vm2;;;@web%3A1;@web%3A%2A"}
	reasons := []string{"failed", "timeout", "panic", "stalled", "refused", "interrupted:1"}
	record := fmt.Sprintf("%d %d 0 3", random.IntN(3), random.IntN(2))
	for range random.IntN(5) {
		record += fmt.Sprintf("\n5 1 %s %s %q", notes[random.IntN(len(notes))], reasons[random.IntN(len(reasons))], "a\n5 1 vm1 failed x")
	}
	return record
}

// If the two differed, a node would claim a job and hand it back without end.
func TestRedisAndGoAgreeOnWhichJobsATakerLeaves(t *testing.T) {
	for seed, owner := range []blame.Taker{"", "vm1", blame.Worker("web:1"), blame.Worker("web:*"), jobrun.AnyOwner} {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			both(t, func(t *testing.T, s *space) {
				random, records, leave := rand.New(rand.NewPCG(uint64(seed), 0)), map[string]string{}, blame.LeavesOwn
				if owner == "" {
					leave = blame.LeavesAll
				} else if owner == jobrun.AnyOwner {
					leave = blame.LeavesAny
				}
				all := s.addEach(150, func(i int) Request {
					return Request{Kind: "k", JobOptions: JobOptions{Expires: time.Duration(i%5/4) * time.Hour}}
				})
				for _, id := range all {
					records[id] = randomRecord(random)
				}
				s.ok(s.rdb.HSet(s.ctx, s.key("tries"), records).Err())
				claims, err := jobrun.Resume(s.ctx, store.Of(s.c), q, all, all)
				s.ok(err)
				left := map[bool][]string{}
				for _, c := range claims {
					isLeft := leave.Covers(jobrun.RiskOf(c), owner)
					left[isLeft] = append(left[isLeft], c.ID)
				}
				if got := s.claimAll(s.session("first"), map[string]int{jobrun.AtRisk("k", owner): 0}); !slices.Equal(got, left[false]) {
					t.Errorf("%q got %d jobs, want %d", owner, len(got), len(left[false]))
				}
				if got := s.claimAll(s.session("second"), map[string]int{jobrun.AtRisk("k", "vm9"): 0}); !slices.Equal(got, left[true]) || len(got) == 0 {
					t.Errorf("another taker got %d jobs, want %d", len(got), len(left[true]))
				}
			})
		})
	}
}
