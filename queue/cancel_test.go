package queue

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/store/sweepstore"
)

// TestC042: a job is cancelled wherever it is, and never comes back as a retry.
// Case C042.
func TestACancelledJobIsNotTriedAgain(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		n, epoch := s.session("n-1"), s.epoch("n-9")
		s.adds("waits")
		s.add(JobOptions{ID: "delayed", Delay: time.Hour})
		plain := s.add(JobOptions{Delay: time.Minute})
		for id, want := range map[string]State{"waits": Cancelled, "delayed": Cancelled, plain: Cancelled} {
			if got, err := s.c.Cancel(s.ctx, q, id); err != nil || got != want {
				t.Errorf("%s: %s, %v, want %s", id, got, err, want)
			}
		}
		s.wantState("waits", Cancelled)
		s.wantState("delayed", Cancelled)
		s.wantState(plain, "")
		s.pass(2 * time.Hour)
		s.promote(epoch)
		if got := s.claim(n, 5); len(got) != 0 {
			t.Errorf("a cancelled job runs: %s", ids(got))
		}
		for name, err := range map[string]error{"ok": nil, "fails": errBroke, "discards": Discard(errBroke), "snoozes": Snooze(time.Second)} {
			s.add(JobOptions{ID: name, Retention: time.Hour})
			c := s.one(n)
			for range 2 { // again is harmless
				if got, err := s.c.Cancel(s.ctx, q, name); err != nil || got != Active {
					t.Errorf("an active job: %s, %v", got, err)
				}
			}
			if told := s.exchange(n, jobrun.Fetch{}).Cancel; fmt.Sprint(told) != fmt.Sprint([]string{name}) {
				t.Errorf("the holder is told to end %v, want %s", told, name)
			}
			if v := s.settle(n, c.Settle("n", err)); v != "X" {
				t.Errorf("%s: verdict %s", name, v)
			}
			s.wantState(name, Cancelled)
		}
		s.adds("strays")
		s.one(s.session("n-2"))
		_, err := s.c.Cancel(s.ctx, q, "strays")
		s.ok(err)
		s.reclaim(epoch, "n-2")
		s.wantState("strays", Cancelled)
		if got := s.totals(); got.Cancelled != 8 || got.Retried != 0 || got.Dead != 0 || got.Completed != 0 {
			t.Errorf("totals %+v", got)
		}
		s.conserved()
	})
}

// Case C042.
func TestCancelSaysWhyNot(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		n := s.session("n-1")
		s.adds("dead", "done", "waits")
		got := s.claim(n, 2)
		s.settle(n, got[0].Settle("n", Discard(errBroke)), got[1].Settle("n", nil))
		_, err := s.c.Cancel(s.ctx, q, "waits")
		s.ok(err)
		before := s.snapshot()
		for id, want := range map[string]error{"dead": ErrWrongState, "done": ErrWrongState, "waits": ErrWrongState, "never": ErrNoJob, "a b": ErrBadInput} {
			if _, err := s.c.Cancel(s.ctx, q, id); !errors.Is(err, want) || IsUnknown(err) {
				t.Errorf("%s: %v, want %v", id, err, want)
			}
		}
		if _, err := s.c.Cancel(s.ctx, "misspelt", "waits"); !errors.Is(err, ErrNoJob) {
			t.Errorf("in a queue that nobody used: %v", err)
		}
		after := s.snapshot()
		before["senders"] = after["senders"]
		s.unchanged(before)
		if keys := s.keysLike(s.c.store.Keys.Of("misspelt", "*")); len(keys) != 0 {
			t.Errorf("a misspelt name left %v", keys)
		}
	})
}

// TestAChosenIDIsRememberedAfterACancel: as after any end, for 10 minutes.
func TestAChosenIDIsRememberedAfterACancel(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		s.adds("j")
		_, err := s.c.Cancel(s.ctx, q, "j")
		s.ok(err)
		if r := s.record("j"); !r.Forgotten || r.PayloadSize != 0 || !r.FinishedAt.Equal(noon) {
			t.Errorf("what is left is %+v", r)
		}
		if _, err := s.c.Enqueue(s.ctx, Request{Kind: "k", JobOptions: JobOptions{Queue: q, ID: "j"}}); !errors.Is(err, ErrReserved) {
			t.Errorf("enqueued again at once: %v", err)
		}
		s.pass(jobdata.KeepIDFor)
		_, err = sweepstore.Of(s.c.store).Trim(s.ctx, q, s.epoch("n-9"), sweepstore.TrimCursor{})
		s.ok(err)
		s.adds("j")
		s.wantState("j", Waiting)
	})
}
