package queue

import (
	"errors"
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/jobrun"
)

func TestAClaimAheadStopsAtTheFirstJobThatMustNotWait(t *testing.T) {
	third := func(o JobOptions) func(*space) { return func(s *space) { o.ID = "x"; s.add(o) } }
	sameKind := func(o JobOptions) func(*space) {
		o.Queue, o.ID = q, "x"
		return func(s *space) { s.ok(s.c.EnqueueMany(s.ctx, []Request{{Kind: "a", JobOptions: o}})[0].Err) }
	}
	history := func(tries string) func(*space) {
		return func(s *space) { s.adds("x"); s.ok(s.rdb.HSet(s.ctx, s.key("tries"), "x", tries).Err()) }
	}
	for name, tt := range map[string]struct {
		prepare func(*space)
		claims  string
	}{
		"half of the backlog stays":           {third(JobOptions{}), "a1 a2 x a3 a4"},
		"a timeout of 10 s is enough":         {third(JobOptions{Timeout: 10 * time.Second}), "a1 a2 x a3 a4"},
		"a retry with a further attempt":      {history("1 0 0 1"), "a1 a2 x a3 a4"},
		"a kind that is not named is skipped": {func(s *space) { s.stores("other1") }, "a1 a2 a3 a4 a5"},
		"one attempt":                         {third(JobOptions{MaxAttempts: 1}), "a1 a2"},
		"the last attempt":                    {history("2 0 0 2"), "a1 a2"},
		"a crash":                             {history("0 1 0 1"), "a1 a2"},
		"an expiry":                           {third(JobOptions{Expires: time.Hour}), "a1 a2"},
		"a short timeout":                     {third(JobOptions{Timeout: 9 * time.Second}), "a1 a2"},
		"a job of the same kind":              {sameKind(JobOptions{}), "a1 a2 x a3 a4"},
		"an expiry of the same kind":          {sameKind(JobOptions{Expires: time.Hour}), "a1 a2"},
		"a timeout of the same kind":          {sameKind(JobOptions{Timeout: time.Second}), "a1 a2"},
		"one attempt of the same kind":        {sameKind(JobOptions{MaxAttempts: 1}), "a1 a2"},
		"a kind that must not wait":           {func(s *space) { s.stores("once1") }, "a1 a2"},
		"a limit":                             {func(s *space) { s.ok(s.c.Limit(s.ctx, q, 100)) }, "a1"},
		"a rate": {func(s *space) {
			s.ok(s.c.SetLimits(s.ctx, q, Limits{Rate: &Rate{Jobs: 100, Per: time.Second, Burst: 100}}))
		}, "a1"},
		"a group": {third(JobOptions{Group: "g", Priority: Priority(0)}), "a1"},
		"a pause": {func(s *space) { s.ok(s.c.Pause(s.ctx, q)) }, ""},
	} {
		t.Run(name, func(t *testing.T) {
			both(t, func(t *testing.T, s *space) {
				s.stores("a1 a2")
				tt.prepare(s)
				s.stores("a3 a4 a5 a6 a7 a8")
				kinds := map[string]int{jobdata.AnyKind: 0, "a": 49, "k": 49, "once": 49}
				x := s.exchange(s.session("n-1"), jobrun.Fetch{Want: 1, Ahead: 48, NotAhead: []string{"b", "once"}, Kinds: kinds})
				if got := ids(x.Claims); got != tt.claims || len(x.Passed) > 0 {
					t.Errorf("claimed %q and passed %v, want %q", got, x.Passed, tt.claims)
				}
				s.conserved()
			})
		})
	}
}

func TestJobsLeaveTheListOnlyIfOtherKindsAreInTheWay(t *testing.T) {
	t.Parallel()
	s := newSpace(t, sharedRedis(t), "redis-server", editScripts(t, []scriptEdit{{"exchange", "= short()", "= nil"}}))
	s.stores("a1 a2 b1 b2 a3 a4")
	n := s.session("n-1")
	for _, want := range []string{"a1 a2: 0", "a3 a4: 2"} {
		x := s.exchange(n, jobrun.Fetch{Want: 2, Kinds: map[string]int{jobdata.AnyKind: 0, "a": 2}})
		if got := fmt.Sprint(ids(x.Claims), ": ", s.rdb.ZCard(s.ctx, s.key("waiting")).Val()); got != want {
			t.Errorf("claimed and moved %q, want %q", got, want)
		}
	}
	s.wantWaiting("b1 b2")
}

// The users of users.acl take the short path. One without the right to ZSCORE takes the long one.
func TestAnIdempotencyKeyNeedsNoFurtherRights(t *testing.T) {
	t.Parallel()
	server := redistest.Dedicated(t)
	admin := server.Client(t)
	file, err := os.ReadFile("../deploy/users.acl")
	if err != nil {
		t.Fatal(err)
	}
	for i, tt := range []struct{ user, change string }{{"kelpie", "on"}, {"enqueue", "on"}, {"enqueue", "-zscore"}} {
		name, words := fmt.Sprint("u", i), []any{"acl", "setuser"}
		rules := regexp.MustCompile(`(?m)^user ` + tt.user + ` \S+ \S+ (.*)$`).FindStringSubmatch(string(file))[1]
		for word := range strings.FieldsSeq(name + " on >pw " + rules + " " + tt.change) {
			words = append(words, word)
		}
		rdb, err := Connect("redis://" + name + ":pw@" + server.Addr())
		if err = errors.Join(err, admin.Do(t.Context(), words...).Err()); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = rdb.Close() })
		c, err := New(rdb, Options{})
		if err != nil {
			t.Fatal(err)
		}
		for n, id := range []string{"a", "b", "c", "c"} {
			got := c.EnqueueMany(t.Context(), []Request{{Kind: "k", keyed: &jobdata.Keyed{ID: name + id}}})[0].Err
			if n < 3 && got != nil || n == 3 && !errors.Is(got, ErrExists) {
				t.Errorf("%v, job %d: %v", tt, n, got)
			}
		}
		if refused := fmt.Sprint(admin.Do(t.Context(), "acl", "log").Val()); tt.change == "on" && refused != "[]" {
			t.Errorf("Redis refused %s", refused)
		}
	}
}
