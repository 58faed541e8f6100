package queue

import (
	"errors"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/testkit"
)

func TestALongPollHasTheNextJobAsSoonAsItIsThere(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		n := s.session("n-1")
		s.exchange(n, jobrun.Fetch{})
		type answer struct {
			out *jobrun.FetchReply
			err error
		}
		polled := make(chan answer, 1)
		go func() {
			out, err := n.Poll(s.ctx, s.c.store, q, jobrun.Fetch{Want: 1}, 20*time.Second)
			polled <- answer{out, err}
		}()
		began := time.Now()
		s.adds("a", "b")
		a := <-polled
		if a.err != nil || len(a.out.Claims) != 1 || a.out.Claims[0].ID != "a" || a.out.Backlog != 1 && a.out.Backlog != 0 {
			t.Fatalf("%+v, %v: want the first job", a.out, a.err)
		}
		if took := time.Since(began); testkit.TooSlow(took, 10*time.Second) {
			t.Errorf("the job came after %v", took)
		}
		if got := s.settle(n, a.out.Claims[0].Settle("n", nil)); got != "O" {
			t.Errorf("its settlement: %s", got)
		}
	})
}

func TestALongPollWithoutAJobEndsAfterItsWait(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		n := s.session("n-1")
		s.exchange(n, jobrun.Fetch{})
		before := s.snapshot()
		out, err := n.Poll(s.ctx, s.c.store, q, jobrun.Fetch{Want: 1}, time.Millisecond)
		if err != nil || len(out.Claims) != 0 {
			t.Errorf("%+v, %v: want an answer without a job", out, err)
		}
		s.unchanged(before)
	})
}

// Exchanges go on beside a poll with lower turns. What has to hold is that a poll
// which was given up claims nothing after the next exchange.
func TestALongPollThatWasGivenUpIsRefusedLater(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		s.tap.keep = true
		n := s.session("n-1")
		poll := func() (*jobrun.FetchReply, error) {
			return n.Poll(s.ctx, s.c.store, q, jobrun.Fetch{Want: 1}, time.Second)
		}
		s.exchange(n, jobrun.Fetch{})
		s.adds("a", "b", "c")
		if out, err := poll(); err != nil || len(out.Claims) != 1 {
			t.Fatalf("%+v, %v", out, err)
		}
		copied := s.tap.last(t, "exchange")
		s.claim(n, 1)
		if r := s.tap.again(t, s.rdb, copied); r.Status() != "OK" || len(r.List(3)) != 2 {
			t.Fatalf("beside exchanges a poll got %v, want the last job", r)
		}
		s.ok(s.rdb.Set(s.ctx, s.key("wake"), "no list", 0).Err())
		if _, err := poll(); !errors.Is(err, ErrWrongType) {
			t.Fatalf("a poll that cannot wait: %v", err)
		}
		s.ok(s.rdb.Del(s.ctx, s.key("wake")).Err())
		s.adds("d")
		s.exchange(n, jobrun.Fetch{})
		if r := s.tap.again(t, s.rdb, copied); r.Status() != "STALE" {
			t.Errorf("after an exchange that knew of its failure the poll got %v", r)
		}
		s.wantWaiting("d")
	})
}

func TestALongPollDoesNotJoin(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		n := s.session("n-1")
		s.adds("a")
		before := s.snapshot()
		s.wake()
		if _, err := n.Poll(s.ctx, s.c.store, q, jobrun.Fetch{Want: 1}, time.Second); !errors.Is(err, jobdata.ErrOvertaken) {
			t.Errorf("%v, want ErrOvertaken: whose claims would the sweeper look for?", err)
		}
		delete(before, "wake") // the token is taken: who is told so exchanges
		s.rdb.Del(s.ctx, s.key("wake"))
		after := s.snapshot()
		delete(after, "wake")
		for k := range before {
			if before[k] != after[k] {
				t.Errorf("%s changed from %s to %s", k, before[k], after[k])
			}
		}
		s.claim(n, 0)
		s.wake()
		if out, err := n.Poll(s.ctx, s.c.store, q, jobrun.Fetch{Want: 1}, time.Second); err != nil || len(out.Claims) != 1 {
			t.Errorf("once it has joined: %+v, %v", out, err)
		}
	})
}

// Redis forgets scripts when it restarts.
func TestALongPollBringsItsScriptAlong(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		n := s.session("n-1")
		s.exchange(n, jobrun.Fetch{})
		s.adds("a")
		s.tap.forgetScripts()
		if out, err := n.Poll(s.ctx, s.c.store, q, jobrun.Fetch{Want: 1}, time.Second); err != nil || len(out.Claims) != 1 {
			t.Errorf("%+v, %v: want the job", out, err)
		}
	})
}

// poll finds a token: it would be a slow machine that waited for one.
func (a *machine) poll(t *rapid.T) {
	name, want, room := a.name(t), rapid.IntRange(0, 2).Draw(t, "want"), room(t)
	a.s.wake()
	out, err := a.nodes[name].Poll(a.s.ctx, a.s.c.store, q, jobrun.Fetch{Want: want, Suspects: room}, time.Second)
	if err == nil {
		a.claims = append(a.claims, out.Claims...)
	}
	turn := a.nodes[name].Sequence(q).N + jobrun.PollAhead + 1
	a.did(t, "exchange", func() string { return said(a.m.poll(name, turn, want, room)) })
	if errors.Is(err, jobdata.ErrOvertaken) { // it has the token
		a.exchangeOf(t, name)
	}
}
