package queue

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/store"
)

// printing runs an attempt whose handler writes text, and then returns what end returns.
func (s *space) printing(n *jobrun.Session, text string, end func(*jobrun.Claim) error) {
	s.t.Helper()
	s.settle(n, run(s.one(n), func(_ context.Context, c *jobrun.Claim) error {
		if text != "" {
			fmt.Fprint(c.Output(), text)
		}
		return end(c)
	}))
	s.pass(time.Minute + time.Second) // the end of each delay
}

// newParts returns what a follower at the position at gets next.
func (s *space) newParts(id string, at *store.OutputQuery) string {
	s.t.Helper()
	out, err := s.c.store.ReadOutput(s.ctx, q, id, *at)
	s.ok(err)
	return fmt.Sprint(out.Parts(at))
}

func (s *space) waitsFor(name string) func(*jobrun.Claim) error {
	return func(c *jobrun.Claim) error {
		_, err := c.WaitFor(s.ctx, name, time.Minute, nil)
		return err
	}
}

func (s *space) savesAndReturns(err error) func(*jobrun.Claim) error {
	return func(c *jobrun.Claim) error {
		s.ok(c.Save(s.ctx, "page", c.Fence))
		return err
	}
}

func returns(err error) func(*jobrun.Claim) error { return func(*jobrun.Claim) error { return err } }

func TestOutputGoesOnOnlyIfTheJobResumes(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		const goesOn, startsOver = "[{two 0 false false}]", "[{two 0 true false}]"
		n := s.session("n-1")
		for name, tt := range map[string]struct {
			end        func(*jobrun.Claim) error
			next, want string
		}{
			"a wait":                    {s.waitsFor("go"), goesOn, "one two\n"},
			"a yield":                   {s.savesAndReturns(jobrun.ErrMove), goesOn, "one two\n"},
			"a snooze after a save":     {s.savesAndReturns(Snooze(time.Minute)), goesOn, "one two\n"},
			"a snooze without any save": {returns(Snooze(time.Minute)), startsOver, "two\n"},
			"a failure after a save":    {s.savesAndReturns(errBroke), startsOver, "two\n"},
		} {
			id, at := s.add(JobOptions{Retention: week}), store.OutputQuery{}
			s.printing(n, "one ", tt.end)
			s.newParts(id, &at)
			s.printing(n, "two", returns(nil))
			if got, all := s.newParts(id, &at), s.text(id).Displayed(); got != tt.next || all != tt.want {
				t.Errorf("after %s the follower gets %s, and the output is %q", name, got, all)
			}
		}
	})
}

func TestOutputOutlastsSilentAttemptsAndRepeatedWrites(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		id, n, at := s.add(JobOptions{}), s.session("n-1"), store.OutputQuery{}
		s.printing(n, "one ", s.waitsFor("first"))
		s.newParts(id, &at)
		s.printing(n, "", s.waitsFor("second"))
		c := s.one(n)
		if got := s.newParts(id, &at); got != "[]" {
			t.Errorf("before the first write of an attempt the follower gets %s", got)
		}
		s.write(c, 0, "tw")
		s.write(c, 0, "two")
		s.write(c, 0, "tw")
		s.settle(n, run(c, func(_ context.Context, c *jobrun.Claim) error { return s.savesAndReturns(jobrun.ErrMove)(c) }))
		s.settle(n, s.one(n).Settle("n", nil))
		if got := s.newParts(id, &at); got != "[{two 0 false false}]" {
			t.Errorf("after the end the follower gets %s", got)
		}
		s.wantText(id, "one two\n")
		s.pass(jobdata.KeepIDFor)
		s.trim(s.epoch("n-1"))
		s.trimOutput()
		s.wantNoKeys("after the minute for followers", "output", "texts")
	})
}

func TestAFailureAfterAWaitBeginsANewOutput(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		id, n := s.add(JobOptions{Retention: week}), s.session("n-1")
		s.printing(n, "one ", s.waitsFor("go"))
		s.printing(n, "two", returns(errBroke))
		s.wantText(id, "one two\n")
		s.printing(n, "three", returns(nil))
		s.wantText(id, "three\n")
	})
}

func TestAllAttemptsOfAResumedJobShareOneLimitOfOutput(t *testing.T) {
	onRedis(t, func(t *testing.T, s *space) {
		id, n, all := s.add(JobOptions{Retention: week}), s.session("n-1"), ""
		for i, size := range []int{1500, 100_000, 300_000, 70_001} {
			text := strings.Repeat(fmt.Sprint(i), size)
			s.printing(n, text, s.savesAndReturns(jobrun.ErrMove))
			all += text
			s.wantEnds(id, all, len(all), 0)
		}
	})
}
