package queue

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/store/queuestore"
	"github.com/kelpiehq/kelpie/internal/testkit"
)

// addTenants gives each of the groups tenant-0, tenant-1, ... as many jobs as size says.
func (s *space) addTenants(count int, size func(tenant int) int) {
	s.t.Helper()
	var requests []Request
	for i := range count {
		one := Request{Kind: "k", JobOptions: JobOptions{Queue: q, Group: fmt.Sprint("tenant-", i)}}
		requests = append(requests, slices.Repeat([]Request{one}, size(i))...)
	}
	for _, r := range s.c.EnqueueMany(s.ctx, requests) {
		s.ok(r.Err)
	}
}

func (s *space) sortIntoGroups() {
	for n := s.session("sorter"); testkit.Must(s.c.store.Unsorted(s.ctx, q)) > 0; {
		s.exchange(n, jobrun.Fetch{})
	}
}

func (s *space) largest(part string, most int) []queuestore.RankedGroup {
	s.t.Helper()
	groups, _, err := queuestore.Of(s.c.store).LargestGroups(s.ctx, q, part, most)
	s.ok(err)
	return groups
}

func (s *space) wantLargest(part string, most int, want string) {
	s.t.Helper()
	var got []string
	for _, g := range s.largest(part, most) {
		got = append(got, fmt.Sprint(g.Name, "=", g.Backlog()))
	}
	if strings.Join(got, " ") != want {
		s.t.Errorf("the %d largest groups with %q are %q, want %s", most, part, got, want)
	}
}

func TestAPartOfANameFindsAGroup(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		s.addMany(1, JobOptions{Group: "Acme"})
		s.addMany(3, JobOptions{Group: "acme-eu"})
		s.addMany(2, JobOptions{Group: `a[*]\?^`})
		s.ok(s.c.Groups(q).Pause(s.ctx, "no-jobs"))
		for range 2 { // in the inbox, and then in their lanes
			s.wantLargest("", 9, `acme-eu=3 a[*]\?^=2 Acme=1 no-jobs=0`)
			s.wantLargest("CM", 9, "acme-eu=3 Acme=1")
			s.wantLargest("Acme", 1, "Acme=1")
			s.wantLargest(`[*]\`, 9, `a[*]\?^=2`)
			s.wantLargest("JOBS", 9, "no-jobs=0")
			for _, part := range []string{"set", "lane", "a*e", "a e", "ä"} {
				s.wantLargest(part, 9, "")
			}
			s.sortIntoGroups()
		}
	})
}

func TestTheLargestOfThousandsOfGroupsAreExact(t *testing.T) {
	testkit.Gate(t)
	onRedis(t, func(t *testing.T, s *space) {
		random, sizes := rand.New(rand.NewPCG(1, 2)), make([]int, 2500)
		for i := range sizes {
			sizes[i] = 1 + int(random.ExpFloat64()*2)
		}
		s.addTenants(len(sizes), func(i int) int { return sizes[i] })
		s.sortIntoGroups()
		for _, part := range []string{"", "NANT-1", "77"} {
			var got, want []int
			for i, n := range sizes {
				if queuestore.GroupMatches(fmt.Sprint("tenant-", i), part) {
					want = append(want, -n)
				}
			}
			for _, g := range s.largest(part, 30) {
				got = append(got, -int(g.Waiting))
			}
			slices.Sort(want)
			if !slices.Equal(got, want[:30]) {
				t.Errorf("with %q the sizes are %v, want %v", part, got, want[:30])
			}
		}
		s.wantLargest("tenant-1", 1, fmt.Sprint("tenant-1=", sizes[1])) // over 1,000 names contain it
	})
}

func TestAFloodIsFoundBeforeItIsSorted(t *testing.T) {
	t.Parallel()
	for name, priority := range map[string]int{"in the list": 5, "in the sorted set": 7} {
		t.Run(name, func(t *testing.T) {
			onRedis(t, func(t *testing.T, s *space) {
				s.addTenants(600, func(int) int { return 1 })
				s.addMany(1000, JobOptions{Group: "flood", Priority: Priority(priority)})
				if got := s.largest("", 9); len(got) != 1 || got[0].Name != "flood" || got[0].Unsorted < 950 || got[0].Unsorted > 1050 {
					t.Errorf("got %+v", got)
				}
			})
		})
	}
}

func TestTheLargestOf100000Groups(t *testing.T) {
	testkit.Slow(t)
	testkit.Timed(t)
	s := newSpace(t, redistest.Dedicated(t).Client(t), "redis-server", nil)
	s.addTenants(100_000, func(i int) int { return max(1, map[int]int{71_828: 3, 99_999: 2}[i]) })
	s.sortIntoGroups()
	s.ok(s.rdb.ConfigSet(s.ctx, "slowlog-log-slower-than", "500").Err())
	s.ok(s.rdb.ConfigSet(s.ctx, "slowlog-max-len", "10000").Err())
	s.ok(s.rdb.Do(s.ctx, "slowlog", "reset").Err())
	s.wantLargest("", 2, "tenant-71828=3 tenant-99999=2")
	s.wantLargest("TENANT", 1, "tenant-71828=3")
	s.wantLargest("1828", 1, "tenant-71828=3")
	var slowest, sum time.Duration
	entries := testkit.Must(s.rdb.SlowLogGet(s.ctx, 10000).Result())
	for _, entry := range entries {
		slowest, sum = max(slowest, entry.Duration), sum+entry.Duration
	}
	t.Logf("three searches: %d calls of over 0.5 ms took %v in Redis, the slowest %v", len(entries), sum, slowest)
	if testkit.TooSlow(slowest, 100*time.Millisecond) {
		t.Errorf("a call has blocked Redis for %v", slowest)
	}
}
