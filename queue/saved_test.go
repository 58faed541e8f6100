package queue

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/store"
)

// wantPage compares the value "page" that an attempt loads; 0 stands for none.
func (s *space) wantPage(c *jobrun.Claim, want int) {
	s.t.Helper()
	page := 0
	if found, err := c.Load(s.ctx, "page", &page); err != nil || page != want || found != (want != 0) {
		s.t.Errorf("loaded page %d, %v, %v; want %d", page, found, err, want)
	}
}

// wait ends an attempt as a handler does that waits an hour for the signal "go".
func (s *space) wait(n *jobrun.Session, c *jobrun.Claim) {
	s.t.Helper()
	_, err := c.WaitFor(s.ctx, "go", time.Hour, nil)
	if outcome, _ := OutcomeOf(err); outcome != OutcomeSnooze {
		s.t.Fatalf("WaitFor: %v", err)
	}
	s.settle(n, c.Settle("n", err))
}

func (s *space) wantError(what string, err, want error) {
	s.t.Helper()
	if !errors.Is(err, want) {
		s.t.Errorf("%s: %v, want %v", what, err, want)
	}
}

func TestOnlyTheCurrentAttemptSaves(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		s.add(JobOptions{Retention: time.Hour})
		old, b := s.one(s.session("a-1")), s.session("b-1")
		s.wantPage(old, 0)
		s.wantNoKeys("after a load", "saved")
		s.ok(old.Save(s.ctx, "page", 1))
		s.ok(old.Save(s.ctx, "page", 2))
		if isNew, ack, err := s.c.store.Save(s.ctx, q, old.ID, old.Token(), 1, "page", []byte("1")); ack != store.AckSettled {
			t.Errorf("a late copy: %v, %c, %v", isNew, ack, err)
		}
		s.reclaim(s.epoch("b-1"), "a-1")
		s.wantError("before the next claim", old.Save(s.ctx, "page", 8), ErrSessionLost)
		current := s.one(b)
		err := old.Save(s.ctx, "page", 9)
		if result := old.Settle("a", err); !errors.Is(err, ErrSessionLost) || result.Err != nil {
			t.Errorf("the replaced attempt: %v, result %v", err, result.Verb)
		}
		s.wantPage(current, 2)
		s.settle(b, current.Settle("b", nil))
		s.wantNoKeys("at the end", "saved")
	})
}

func TestOnlyANewValueResetsTheCrashes(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		id, epoch := s.add(JobOptions{}), s.epoch("sweeper-1")
		for i, page := range []int{1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 10} {
			session := fmt.Sprint("n-", i)
			s.ok(s.one(s.session(session)).Save(s.ctx, "page", page))
			s.reclaim(epoch, session)
			if r, want := s.record(id), 1+i/10; r.State != Waiting || r.Stalls != want || r.Attempts != 0 {
				t.Fatalf("crash %d: %s with %d crashes and %d attempts spent; want %d crashes", i+1, r.State, r.Stalls, r.Attempts, want)
			}
		}
		n := s.session("last-1")
		c := s.one(n)
		s.ok(c.Save(s.ctx, "page", 11))
		s.settle(n, c.Settle("n", RetryIn(0, errors.New("no"))))
		if r := s.record(id); r.Stalls != 0 || r.Attempts != 1 {
			t.Errorf("after a failure: %d crashes, %d attempts spent", r.Stalls, r.Attempts)
		}

		s.ok(s.rdb.HSet(s.ctx, s.key("tries"), id, "0 1 0 100").Err())
		s.promote(epoch)
		s.ok(s.one(n).Save(s.ctx, "page", 12))
		if r := s.record(id); r.Stalls != 1 {
			t.Errorf("with 100 errors: %d crashes", r.Stalls)
		}
	})
}

func TestASignalArrivesAtAnyMoment(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		n, epoch := s.session("n-1"), s.epoch("n-1")
		for _, moment := range []string{"before the start", "before the result", "in the wait"} {
			id := s.add(JobOptions{})
			send := func(now string) {
				if now == moment {
					s.ok(s.c.Signal(s.ctx, q, id, "go", []byte("{\n \"by\": \"<ada>\"\n}")))
				}
			}
			send("before the start")
			c := s.one(n)
			if moment != "before the start" {
				_, err := c.WaitFor(s.ctx, "go", time.Hour, nil)
				send("before the result")
				s.settle(n, c.Settle("n", err))
				send("in the wait")
				s.promote(epoch)
				c = s.one(n)
			}
			var got json.RawMessage
			if came, err := c.WaitFor(s.ctx, "go", time.Hour, &got); !came || string(got) != `{"by":"<ada>"}` || c.Attempt != 1 {
				t.Errorf("%s: %v, %v, %s in attempt %d", moment, came, err, got, c.Attempt)
			}
			s.ok(s.c.Signal(s.ctx, q, id, "go", got))
			s.wantError("another signal", s.c.Signal(s.ctx, q, id, "go", nil), ErrExists)
			s.settle(n, c.Settle("n", nil))
			s.wantError("after the end", s.c.Signal(s.ctx, q, id, "go", nil), ErrNoJob)
			s.wantNoKeys(moment, "saved", "delayed", "tries")
		}
	})
}

func TestAWaitKeepsItsDeadlineAndItsOutcome(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		id, n, epoch := s.add(JobOptions{}), s.session("n-1"), s.epoch("n-1")
		s.wait(n, s.one(n))
		s.pass(time.Minute)
		s.ok(s.c.Signal(s.ctx, q, id, "other", nil))
		s.wantState(id, Delayed)
		_, err := s.c.Reschedule(s.ctx, q, id, 0, time.Time{})
		s.ok(err)
		s.promote(epoch)
		s.wait(n, s.one(n))
		if r := s.record(id); r.WaitsFor != "go" || !r.DueAt.Equal(noon.Add(time.Hour)) {
			t.Errorf("waits for %q until %v", r.WaitsFor, r.DueAt)
		}
		for r, err := range s.c.Jobs(s.ctx, q, Delayed) {
			if r.WaitsFor != "go" {
				t.Errorf("in a list: %q, %v", r.WaitsFor, err)
			}
		}
		s.setTime(noon.Add(time.Hour))
		s.wantError("at the deadline", s.c.Signal(s.ctx, q, id, "go", nil), ErrExists)
		s.promote(epoch)
		c := s.one(n)
		for range 2 {
			if came, err := c.WaitFor(s.ctx, "go", time.Hour, nil); came || err != nil {
				t.Errorf("after the deadline: %v, %v", came, err)
			}
			s.wantError("after the timeout", s.c.Signal(s.ctx, q, id, "go", nil), ErrExists)
		}
	})
}

func TestBadValuesMakeTheJobDead(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		half, n := strings.Repeat("x", jobdata.MaxSaved/2), s.session("n-1")
		wait := func(c *jobrun.Claim, name string) error { _, err := c.WaitFor(s.ctx, name, time.Hour, nil); return err }
		once := func(c *jobrun.Claim) error {
			_, err := Once(s.ctx, c, "a", func(context.Context) (int, error) { return 1, nil })
			return err
		}
		fill := func(c *jobrun.Claim) error {
			text := "0 0 -"
			for i := range jobdata.MaxNames - 1 {
				text += fmt.Sprintf("\nn%d =1.1 1", i)
			}
			s.ok(c.Save(s.ctx, "n0", 1))
			s.ok(s.rdb.HSet(s.ctx, s.key("saved"), c.ID, text).Err())
			s.ok(c.Save(s.ctx, "last", 1))
			return c.Save(s.ctx, "last", 2)
		}
		for cause, handle := range map[string]func(c *jobrun.Claim) error{
			"save a: the values of a job are over": func(c *jobrun.Claim) error { return c.Save(s.ctx, "a", half+half) },
			"save b: the values of a job are over": func(c *jobrun.Claim) error { s.ok(c.Save(s.ctx, "a", half)); return c.Save(s.ctx, "b", half) },
			"save a: not JSON":                     func(c *jobrun.Claim) error { return c.Save(s.ctx, "a", func() {}) },
			`save a b: name "a b": must be`:        func(c *jobrun.Claim) error { return c.Save(s.ctx, "a b", 1) },
			`wait: name "": must be`:               func(c *jobrun.Claim) error { return wait(c, "") },
			"wait for a: this name is used":        func(c *jobrun.Claim) error { s.ok(c.Save(s.ctx, "a", 1)); return wait(c, "a") },
			"save a: this name is used":            func(c *jobrun.Claim) error { s.ok(s.c.Signal(s.ctx, q, c.ID, "a", 1)); return c.Save(s.ctx, "a", 1) },
			"once a: an attempt can use a name":    func(c *jobrun.Claim) error { s.ok(once(c)); return once(c) },
			"save more: a job can have 200":        func(c *jobrun.Claim) error { s.ok(fill(c)); return c.Save(s.ctx, "more", 1) },
			"wait for more: a job can have 200":    func(c *jobrun.Claim) error { s.ok(fill(c)); return wait(c, "more") },
		} {
			id := s.add(JobOptions{})
			c := s.one(n)
			s.settle(n, c.Settle("n", handle(c)))
			if r := s.record(id); r.State != Dead || !strings.HasPrefix(r.Errors[0].Error, cause) {
				t.Errorf("%s: %s, %v", cause, r.State, r.Errors)
			}
		}

		s.add(JobOptions{})
		c := s.one(n)
		s.ok(c.Save(s.ctx, "page", "seven"))
		_, err := c.Load(s.ctx, "page", new(int))
		if result := c.Settle("n", err); result.Verb != OutcomeRetry || !strings.Contains(err.Error(), "--from-start") {
			t.Errorf("another type: %v, %v", result.Verb, err)
		}
	})
}

func TestBadSignalsStoreNothing(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		id, half := s.add(JobOptions{}), strings.Repeat("x", jobdata.MaxSaved/2)
		s.ok(s.c.Signal(s.ctx, q, id, "first", half))
		s.ok(s.one(s.session("n-1")).Save(s.ctx, "page", half))
		before := s.snapshot()
		s.wantError("null", s.c.Signal(s.ctx, q, id, "a", (*int)(nil)), ErrBadInput)
		s.wantError("no JSON", s.c.Signal(s.ctx, q, id, "a", []byte("yes")), ErrBadInput)
		s.wantError("no UTF-8", s.c.Signal(s.ctx, q, id, "a", []byte("\"\xff\"")), ErrBadInput)
		s.wantError("a bad name", s.c.Signal(s.ctx, q, id, "a\nb", nil), ErrBadInput)
		s.wantError("too large", s.c.Signal(s.ctx, q, id, "a", half+half), ErrTooLarge)
		s.wantError("too large together", s.c.Signal(s.ctx, q, id, "a", half), ErrTooLarge)
		s.wantError("the name of a value", s.c.Signal(s.ctx, q, id, "page", nil), ErrExists)
		s.wantError("no job", s.c.Signal(s.ctx, q, "none", "a", nil), ErrNoJob)
		s.unchanged(before)
	})
}

func TestADeadJobGoesOnUnlessItIsRetriedFromTheStart(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		id, n := s.add(JobOptions{}), s.session("n-1")
		c := s.one(n)
		s.ok(c.Save(s.ctx, "page", 7))
		for want, o := range []RetryOptions{{}, {FromStart: true, Priority: Priority(9)}} {
			s.settle(n, c.Settle("n", Discard(errors.New("no"))))
			s.ok(s.c.Signal(s.ctx, q, id, "go", nil))
			s.pass(time.Hour)
			s.trim(s.epoch("n-1"))
			s.ok(s.c.Retry(s.ctx, q, []string{id}, o)[0].Err)
			c = s.one(n)
			s.wantPage(c, 7*(1-want))
		}
		if jobrun.HasSaved(c) || c.Priority != 9 || string(c.Payload) != "payload of " {
			t.Errorf("from the start: %+v", c.Info)
		}
		s.wantNoKeys("from the start", "saved")
	})
}

func TestEachEndDeletesTheValues(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		n, epoch := s.session("n-1"), s.epoch("n-1")
		cancel := func(c *jobrun.Claim) { _, err := s.c.Cancel(s.ctx, q, c.ID); s.ok(err) }
		for name, end := range map[string]func(c *jobrun.Claim){
			"cancel in a wait": func(c *jobrun.Claim) { s.wait(n, c); cancel(c) },
			"cancel while it runs": func(c *jobrun.Claim) {
				cancel(c)
				err := c.Save(s.ctx, "page", 2)
				s.wantError("Save", err, ErrCancelled)
				s.settle(n, c.Settle("n", err))
			},
			"cancel and crash": func(c *jobrun.Claim) {
				s.settle(n, c.Released())
				cancel(s.one(s.session("other-1")))
				s.reclaim(epoch, "other-1")
			},
			"remove": func(c *jobrun.Claim) { _, err := s.c.Remove(s.ctx, q, c.ID, true); s.ok(err) },
			"purge": func(c *jobrun.Claim) {
				s.wait(n, c)
				for _, err := range s.c.Purge(s.ctx, q, Delayed) {
					s.ok(err)
				}
			},
			"an attempt that does not load": func(c *jobrun.Claim) { s.settle(n, c.Released()); s.settle(n, s.one(n).Settle("n", nil)) },
			"expiry": func(c *jobrun.Claim) {
				s.wait(n, c)
				s.pass(2 * time.Minute)
				s.wantError("too late", s.c.Signal(s.ctx, q, c.ID, "go", nil), ErrNoJob)
				s.pass(time.Hour)
				s.promote(epoch)
				s.settle(n, s.one(n).Expired("n"))
			},
		} {
			id := s.add(JobOptions{Retention: 24 * time.Hour, Expires: time.Minute})
			c := s.one(n)
			s.ok(c.Save(s.ctx, "page", 1))
			end(c)
			s.wantNoKeys(name, "saved")
			s.wantError(name, s.c.Signal(s.ctx, q, id, "go", nil), ErrNoJob)
		}
	})
}

// A node of 1.4 ends a job and leaves its values.
func TestValuesThatAreLeftBehindDoNotCount(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		id, n, epoch := s.add(JobOptions{ID: "a"}), s.session("n-1"), s.epoch("n-1")
		s.ok(s.one(n).Save(s.ctx, "page", 7))
		for _, key := range []string{"jobs", "active"} {
			s.ok(s.rdb.HDel(s.ctx, s.key(key), id).Err())
		}
		s.pass(9 * time.Minute)
		s.trim(epoch)
		if s.rdb.HLen(s.ctx, s.key("saved")).Val() != 1 {
			t.Error("deleted before 10 minutes")
		}
		s.add(JobOptions{ID: id})
		c := s.one(n)
		s.wantPage(c, 0)
		s.settle(n, c.Settle("n", nil))
		s.pass(2 * time.Minute)
		s.trim(epoch)
		s.wantNoKeys("after 11 minutes", "saved")
	})
}

func TestUniqueJobsWithValues(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		n := s.session("n-1")
		for _, policy := range []Duplicate{DuplicateReplace, DuplicateUpdate} {
			id := s.add(JobOptions{Unique: "u"})
			c := s.one(n)
			s.ok(c.Save(s.ctx, "page", 7))
			s.wait(n, c)
			_, err := s.c.Enqueue(s.ctx, Request{Kind: "k", JobOptions: JobOptions{Queue: q, Unique: "u"}})
			s.wantError("while it waits", err, ErrDuplicate)
			s.add(JobOptions{Unique: "u", OnDuplicate: policy})
			if r := s.record(id); r.WaitsFor != "" || r.State != Waiting {
				t.Errorf("%v: %s, waits for %q", policy, r.State, r.WaitsFor)
			}
			c = s.one(n)
			s.wantPage(c, 0)
			s.ok(c.Save(s.ctx, "other", 1))
			s.wantPage(c, 0)
			s.settle(n, c.Settle("n", nil))
		}

		o := JobOptions{Unique: "w", UniqueWhile: Waiting}
		first := s.add(o)
		c := s.one(n)
		s.ok(c.Save(s.ctx, "page", 7))
		s.settle(n, c.Settle("n", ErrMove))
		if s.add(o) == first {
			t.Error("a job that has saved still holds its key")
		}
	})
}
