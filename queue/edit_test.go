package queue

import (
	"errors"
	"fmt"
	"iter"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/bulkstore"
	"github.com/kelpiehq/kelpie/internal/testkit"
)

func (s *space) edit(id string, e Edit) {
	s.t.Helper()
	_, err := s.c.Edit(s.ctx, q, id, e)
	s.ok(err)
}

// finalProgress runs a bulk operation, and returns its totals with all its failures.
func (s *space) finalProgress(steps iter.Seq2[Progress, error]) (total Progress) {
	s.t.Helper()
	for p, err := range steps {
		s.ok(err)
		p.Failed = append(total.Failed, p.Failed...)
		total = p
	}
	return total
}

// inEachState stores the jobs "dead", "delayed" and "waiting". Each has failed once, and has options.
func (s *space) inEachState() {
	n := s.session("n-1")
	for id, attempts := range map[string]int{"dead": 1, "delayed": 3} {
		s.add(JobOptions{ID: id, MaxAttempts: attempts, Timeout: time.Hour, Meta: MetaOf(map[string]string{"tenant": "acme"})})
		s.settle(n, s.one(n).Settle("n", errBroke))
	}
	s.add(JobOptions{ID: "waiting", Expires: time.Hour, Group: "g"})
	s.pass(100 * time.Millisecond)
}

func TestAnEditChangesNothingElse(t *testing.T) {
	for name, target := range map[string]string{"in its queue": q, "with a move": "other"} {
		t.Run(name, func(t *testing.T) {
			both(t, func(t *testing.T, s *space) {
				s.inEachState()
				for _, id := range []string{"dead", "delayed", "waiting"} {
					want := s.record(id)
					state, err := s.c.Edit(s.ctx, q, id, Edit{Payload: []byte("new\n%1 \xff"), Kind: "renamed", Priority: Priority(8), Queue: target})
					s.ok(err)
					want.Payload, want.PayloadSize, want.Kind, want.Priority, want.Queue = []byte("new\n%1 \xff"), 8, "renamed", 8, target
					got, err := s.c.Find(s.ctx, id)
					if err != nil || string(state) != id || !reflect.DeepEqual(got, want) {
						t.Errorf("the edit of a %s job gives %+v, %v\nwant %+v", state, got, err, want)
					}
				}
				s.conserved()
			})
		})
	}
}

func TestAnEditedJobKeepsItsPlaceUnlessItsPriorityChanges(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		s.adds("a", "b", "c", "d")
		s.edit("b", Edit{Kind: "new", Payload: []byte{}, Priority: Priority(5)})
		s.wantWaiting("a b c d")
		s.edit("d", Edit{Priority: Priority(7)})
		s.edit("c", Edit{Priority: Priority(7)})
		s.wantWaiting("d c a b")
		s.edit("d", Edit{Priority: Priority(1)})
		s.wantWaiting("c a b d")
		if r := s.record("b"); r.PayloadSize != 0 {
			t.Errorf("the payload is %q", r.Payload)
		}
		s.conserved()
	})
}

func TestAnEditIsRefusedWithItsReason(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		s.adds("active")
		s.one(s.session("n-1"))
		s.add(JobOptions{ID: "cancelled", Delay: time.Hour})
		_, err := s.c.Cancel(s.ctx, q, "cancelled")
		s.ok(err)
		unique := s.add(JobOptions{Unique: "key"})
		s.add(JobOptions{Unique: "key", Queue: "other"})
		testkit.Must(s.c.Enqueue(s.ctx, Request{Kind: "new", JobOptions: JobOptions{Queue: q, Unique: "key"}}))
		s.add(JobOptions{ID: "ordered", Group: "g", Order: OrderSkipDead})
		s.adds("twice", "step")
		s.add(JobOptions{ID: "twice", Queue: "other"})
		s.ok(s.rdb.HSet(s.ctx, s.key("jobs"), "step", "1 k 3 5 1772366400000 c f0/step//flow/\npayload").Err())
		for _, tt := range []struct {
			id   string
			edit Edit
			is   error
			text string
		}{
			{"active", Edit{Kind: "new"}, ErrWrongState, "active"},
			{"cancelled", Edit{Kind: "new"}, ErrWrongState, "ended"},
			{"none", Edit{Kind: "new"}, ErrNoJob, ""},
			{unique, Edit{Kind: "new"}, ErrWrongState, "unique key"},
			{unique, Edit{Queue: "other"}, ErrWrongState, "unique key"},
			{"ordered", Edit{Priority: Priority(9)}, ErrWrongState, "order"},
			{"ordered", Edit{Queue: "other"}, ErrWrongState, "order"},
			{"step", Edit{Kind: "new"}, ErrWrongState, "flow"},
			{"step", Edit{Payload: []byte("new")}, ErrWrongState, "flow"},
			{"step", Edit{Queue: "other"}, ErrWrongState, "flow"},
			{"twice", Edit{Queue: "other"}, ErrExists, "new queue"},
			{"twice", Edit{}, ErrBadInput, "empty"},
			{"twice", Edit{Kind: "a b"}, ErrBadInput, "kind"},
			{"twice", Edit{Priority: Priority(10)}, ErrBadInput, "priority"},
			{"twice", Edit{Payload: make([]byte, DefaultMaxPayload+1)}, ErrTooLarge, ""},
		} {
			before, order := s.rdb.HGetAll(s.ctx, s.key("jobs")).Val(), s.waiting()
			if _, err := s.c.Edit(s.ctx, q, tt.id, tt.edit); !errors.Is(err, tt.is) || !strings.Contains(err.Error(), tt.text) {
				t.Errorf("edit of %s: %v, want %v with %q", tt.id, err, tt.is, tt.text)
			}
			if !reflect.DeepEqual(before, s.rdb.HGetAll(s.ctx, s.key("jobs")).Val()) || order != s.waiting() {
				t.Errorf("a refused edit of %s has changed a job", tt.id)
			}
		}
		s.edit(unique, Edit{Payload: []byte("new"), Priority: Priority(1)})
		s.edit("ordered", Edit{Payload: []byte("new"), Kind: "new"})
		s.edit("step", Edit{Priority: Priority(1)})
	})
}

func TestTheHeadOfAStrictGroupStaysItsHead(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		n := s.session("n-1")
		for _, id := range []string{"head", "second"} {
			s.add(JobOptions{ID: id, Group: "g", Order: OrderStrict, MaxAttempts: 1})
		}
		s.settle(n, s.one(n).Settle("n", errBroke))
		s.edit("head", Edit{Payload: []byte("right"), Kind: "new"})
		if got := s.claim(n, 2); len(got) > 0 {
			t.Fatalf("%s has started behind a dead head", ids(got))
		}
		s.ok(s.c.Retry(s.ctx, q, []string{"head"})[0].Err)
		s.edit("head", Edit{Priority: Priority(0)})
		if got := s.claim(n, 2); ids(got) != "head" || string(got[0].Payload) != "right" {
			t.Errorf("claimed %q, want the edited head", ids(got))
		}
	})
}

func TestAClaimFindsRenamedJobsThatItHasPassedOver(t *testing.T) {
	for name, group := range map[string]string{"plain": "", "in a group": "g"} {
		t.Run(name, func(t *testing.T) {
			both(t, func(t *testing.T, s *space) {
				all := s.addEach(600, func(i int) Request {
					return Request{Kind: []string{"old", "other"}[i%2], JobOptions: JobOptions{Group: group}}
				})
				n := s.session("n-1")
				if got := s.claimAll(n, onlyGood); got != nil {
					t.Fatalf("claimed %v", got)
				}
				p := s.finalProgress(s.c.EditAll(s.ctx, q, Unfinished, Filter{Kinds: []string{"old"}}, Edit{Kind: "good"}))
				var want []string
				for i := 0; i < len(all); i += 2 {
					want = append(want, all[i])
				}
				if got := s.claimAll(n, onlyGood); p.Done != 300 || !slices.Equal(got, want) {
					t.Errorf("%d jobs are edited and %d claimed, want 300 in their order", p.Done, len(got))
				}
			})
		})
	}
}

func TestAJobWithoutAHandlerWaitsAtOnceUnderItsNewKind(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		n := s.session("n-1")
		s.adds("unserved")
		s.settle(n, s.one(n).Unserved())
		s.add(JobOptions{ID: "planned", Delay: time.Second})
		s.finalProgress(s.c.EditAll(s.ctx, q, Delayed, Filter{}, Edit{Kind: "new"}))
		s.wantWaiting("unserved")
		s.wantState("planned", Delayed)
	})
}

func TestAnEditOfManyJobsMeetsEachOnce(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		all := s.addEach(250, func(int) Request { return Request{Kind: "k"} })
		s.add(JobOptions{ID: "ordered", Group: "g", Order: OrderStrict})
		for _, want := range []int64{250, 0} {
			p := s.finalProgress(s.c.EditAll(s.ctx, q, Unfinished, Filter{}, Edit{Priority: Priority(2)}))
			if p.Done != want || len(p.Failed) != 1 {
				t.Errorf("%d jobs are edited and %d refused, want %d and 1", p.Done, len(p.Failed), want)
			}
		}
		s.wantWaiting("ordered " + strings.Join(all, " "))
	})
}

func TestAnEditRefusesAnotherVersion(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		s.inEachState()
		for _, id := range []string{"dead", "waiting"} {
			r := s.record(id)
			h := jobdata.Header{Kind: r.Kind, MaxAttempts: r.MaxAttempts, Priority: r.Priority, Enqueued: r.EnqueuedAt.UnixMilli()}
			change := bulkstore.Change{Action: store.ActionEdit, EditVersion: jobdata.EditVersion(h, r.State, r.Payload)}
			for i, want := range []error{nil, jobdata.ErrChanged} {
				change.Payload = fmt.Append(nil, i)
				if _, err := s.c.changeOne(s.ctx, q, id, change); !errors.Is(err, want) {
					t.Errorf("edit %d of the %s job: %v, want %v", i+1, id, err, want)
				}
			}
		}
	})
}

func TestAnEditLooksAgainAtJobsThatAreActiveForAMoment(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		n := s.session("n-1")
		s.adds("returned", "running", "waiting")
		claims := s.claim(n, 2)
		var done, left []string
		steps := 0
		for p, err := range s.c.EditAll(s.ctx, q, Unfinished, Filter{Kinds: []string{"k"}}, Edit{Kind: "new"}) {
			s.ok(err)
			done, left = append(done, p.IDs...), append(left, p.Left...)
			if steps++; steps == 2 { // the scan has seen both as active
				s.settle(n, claims[0].Unserved())
			}
		}
		if !slices.Equal(done, []string{"waiting", "returned"}) || !slices.Equal(left, []string{"running"}) {
			t.Errorf("edited %v and left %v", done, left)
		}
	})
}
