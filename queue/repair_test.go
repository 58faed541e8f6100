package queue

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/bulkstore"
	"github.com/kelpiehq/kelpie/internal/store/sender"
	"github.com/kelpiehq/kelpie/internal/testkit"
)

// addRetry stores a job whose first attempt has failed, and whose next one is due in an hour.
func (s *space) addRetry(o JobOptions) string {
	s.t.Helper()
	n, id := s.session("n-1"), s.add(o)
	s.settle(n, s.one(n).Settle("n", RetryIn(time.Hour, errBroke)))
	return id
}

func TestNoRescheduleRevivesAnExpiredRetry(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		id := s.addRetry(JobOptions{Expires: 4 * time.Second})
		s.pass(5 * time.Second)
		before := s.record(id)
		for _, delay := range []time.Duration{0, time.Minute} {
			if _, err := s.c.Reschedule(s.ctx, q, id, delay, time.Time{}); !errors.Is(err, ErrWrongState) {
				t.Errorf("a reschedule by %v: %v", delay, err)
			}
		}
		p := s.finalProgress(s.c.rescheduleAll(s.ctx, q, Delayed, Filter{}, bulkstore.DueTime{Over: time.Minute}))
		if after := s.record(id); len(p.Failed) != 1 || !after.DueAt.Equal(before.DueAt) || !after.ExpiresAt.Equal(before.ExpiresAt) {
			t.Errorf("a spread: %+v; the job is due at %v and expires at %v", p, after.DueAt, after.ExpiresAt)
		}
	})
}

func TestOnlyAPostponementShiftsTheExpiryOfARetry(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		id, first := s.addRetry(JobOptions{Expires: time.Minute}), s.now
		failed := Filter{HasFailed: new(true)}
		s.pass(time.Second)
		s.finalProgress(s.c.rescheduleAll(s.ctx, q, Delayed, failed, bulkstore.DueTime{Delay: time.Second, Over: time.Second}))
		if r := s.record(id); !r.ExpiresAt.Equal(first.Add(time.Minute)) || r.DueAt.After(first.Add(time.Minute)) {
			t.Errorf("after a spread the job is due at %v and expires at %v", r.DueAt, r.ExpiresAt)
		}
		due := testkit.Must(s.c.Reschedule(s.ctx, q, id, 24*time.Hour, time.Time{}))
		if r := s.record(id); !r.DueAt.Equal(due) || !r.ExpiresAt.Equal(due.Add(time.Minute)) {
			t.Errorf("the postponed job is due at %v and expires at %v", r.DueAt, r.ExpiresAt)
		}
		if n := testkit.Must(s.c.Count(s.ctx, q, Delayed, failed)); n != 0 {
			t.Error("the postponed job counts as a retry")
		}
		testkit.Must(s.c.Reschedule(s.ctx, q, id, 0, time.Time{}))
		if r := s.record(id); !r.DueAt.Equal(first) || !r.ExpiresAt.Equal(s.now.Add(time.Minute)) {
			t.Errorf("run now: the job was first due at %v and expires at %v", r.DueAt, r.ExpiresAt)
		}
	})
}

func TestAUniqueJobTakesItsKeyAlong(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		holder := func(queue, kind string) string {
			key := jobdata.UniqueKey(jobdata.AppendUniqueKey(nil, kind, "booking"))
			return testkit.Must(s.c.store.Keyholders(s.ctx, queue, []jobdata.UniqueKey{key}))[0]
		}
		for _, e := range []Edit{{Kind: "new", Queue: q}, {Kind: "k", Queue: otherQueue}, {Kind: "new", Queue: otherQueue}} {
			s.reset()
			id := s.add(JobOptions{Unique: "booking", Delay: 72 * time.Hour})
			due, rival := s.record(id).DueAt, testkit.Must(s.c.Enqueue(s.ctx, Request{Kind: e.Kind, JobOptions: JobOptions{Queue: e.Queue, Unique: "booking"}}))
			if _, err := s.c.Edit(s.ctx, q, id, e); !errors.Is(err, ErrWrongState) || holder(q, "k") != id {
				t.Errorf("%+v with a held key: %v", e, err)
			}
			testkit.Must(s.c.Cancel(s.ctx, e.Queue, rival))
			s.edit(id, e)
			if r := testkit.Must(s.c.Job(s.ctx, e.Queue, id)); !r.DueAt.Equal(due) || holder(e.Queue, e.Kind) != id || holder(q, "k") != "" {
				t.Errorf("%+v: the job is due at %v, and %q holds its old key", e, r.DueAt, holder(q, "k"))
			}
		}
		s.reset()
		id := s.add(JobOptions{Unique: "booking"})
		s.beginMove(1, id)
		rival := testkit.Must(s.c.Enqueue(s.ctx, Request{Kind: "new", JobOptions: JobOptions{Queue: otherQueue, Unique: "booking"}}))
		s.ok(s.c.jobs.FinishTransfers(s.ctx, q))
		if s.waiting() != id || holder(q, "k") != id || holder(otherQueue, "new") != rival {
			t.Error("a job whose key was taken during its move has not come back with its key")
		}
	})
}

func TestTheLastRunOfAScheduleWithoutOverlapsStays(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		for _, overlap := range []OverlapPolicy{OverlapAllow, OverlapSkip, OverlapReplace} {
			s.reset()
			s.ok(s.c.SetSchedule(s.ctx, Schedule{Name: "s", Cron: "@daily", Overlap: overlap, Job: Request{Kind: "k", JobOptions: JobOptions{Queue: q}}}))
			n, dead := s.session("n-1"), testkit.Must(s.c.RunSchedule(s.ctx, "s"))
			s.settle(n, s.one(n).Settle("n", Discard(errBroke)))
			last := testkit.Must(s.c.RunSchedule(s.ctx, "s"))
			if overlap == OverlapReplace {
				last = testkit.Must(s.c.RunSchedule(s.ctx, "s"))
			}
			s.edit(dead, Edit{Queue: otherQueue})
			if _, err := s.c.Edit(s.ctx, q, last, Edit{Queue: otherQueue}); errors.Is(err, ErrWrongState) == (overlap == OverlapAllow) {
				t.Errorf("overlap %s: %v", overlap, err)
			}
		}
	})
}

func TestAMovedJobGetsTheRetentionOfItsNewQueue(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		for queue, retention := range map[string]time.Duration{q: 2 * time.Hour, otherQueue: 3 * time.Hour} {
			s.ok(s.c.store.Register(s.ctx, queue))
			s.ok(s.c.SetRetention(s.ctx, queue, retention))
		}
		for _, tt := range []struct {
			o    JobOptions
			want [2]time.Duration // in the other queue, and in one without a retention
		}{
			{JobOptions{}, [2]time.Duration{3 * time.Hour, 0}},
			{JobOptions{Await: true, Delay: time.Hour}, [2]time.Duration{3 * time.Hour, AwaitRetention}},
			{JobOptions{Retention: time.Minute}, [2]time.Duration{time.Minute, time.Minute}},
		} {
			id := s.add(tt.o)
			for i, target := range []string{otherQueue, "third"} {
				s.edit(id, Edit{Queue: target})
				if got := testkit.Must(s.c.Job(s.ctx, target, id)).Retention; got != tt.want[i] {
					t.Errorf("%+v in %s: retention %v, want %v", tt.o, target, got, tt.want[i])
				}
			}
		}
	})
}

func usedMemory(s *space) int64 {
	_, used, _ := strings.Cut(s.rdb.Info(s.ctx, "memory").Val(), "used_memory:")
	return jobdata.ParseInt(strings.Fields(used)[0])
}

// luaGarbage returns the bytes by which any scripts can raise used_memory for a while. Redis 8 counts
// the heap of Lua there, and Lua lets its heap double before it collects. Older servers do not count it.
func luaGarbage(s *space) int64 {
	stats := testkit.Must(s.rdb.Do(s.ctx, "MEMORY", "STATS").Result()).(map[any]any)
	heap, _ := stats["script.VMs"].(int64)
	return heap
}

func TestAMoveWorksInANearlyFullRedis(t *testing.T) {
	testkit.Gate(t)
	t.Parallel()
	for _, tt := range []struct{ jobs, bytes int }{{500, 8 << 10}, {2000, 500}} {
		server := redistest.Dedicated(t, redistest.WithArgs("maxmemory-policy", "noeviction"))
		s := newSpace(t, server.Client(t), "", nil)
		job := Request{Kind: "k", Payload: make([]byte, tt.bytes), JobOptions: JobOptions{Queue: q}}
		stored := s.c.EnqueueMany(s.ctx, slices.Repeat([]Request{job}, tt.jobs))
		s.edit(stored[0].ID, Edit{Queue: otherQueue}) // loads the scripts
		server.Config("maxmemory", fmt.Sprint(usedMemory(s)+400<<10+luaGarbage(s)))
		moved := int64(1)
		for p, err := range s.c.EditAll(s.ctx, q, Waiting, Filter{Limit: tt.jobs - 2}, Edit{Queue: otherQueue}) {
			s.ok(err)
			moved = 1 + p.Done
			s.add(JobOptions{Queue: "healthy"})
		}
		if moved != int64(tt.jobs-1) {
			t.Errorf("%d of %d jobs have moved", moved, tt.jobs-1)
		}

		last := stored[tt.jobs-1].ID
		s.beginMove(1, last)
		server.Config("maxmemory", "1")
		if state, err := s.c.Cancel(s.ctx, q, last); state != Cancelled {
			t.Errorf("a cancel of a job on its way, in a full Redis: %v", err)
		}
		if _, err := s.c.Edit(s.ctx, otherQueue, stored[0].ID, Edit{Queue: q}); !errors.Is(err, ErrFull) {
			t.Errorf("a move in a full Redis: %v", err)
		}
		server.Config("maxmemory", "0")
	}
}

func TestAJobThatIsTooLargeToMoveIsNoOutageOfRedis(t *testing.T) {
	t.Parallel()
	server := redistest.Dedicated(t, redistest.WithArgs("maxmemory-policy", "noeviction"))
	s := newSpace(t, server.Client(t), "", nil)
	job := Request{Kind: "k", Payload: make([]byte, 1<<20), JobOptions: JobOptions{Queue: q}}
	id := s.c.EnqueueMany(s.ctx, []Request{job})[0].ID
	s.edit(s.add(JobOptions{}), Edit{Queue: otherQueue}) // loads the scripts
	server.Config("maxmemory", fmt.Sprint(usedMemory(s)+512<<10))
	_, err := s.c.Edit(s.ctx, q, id, Edit{Queue: otherQueue})
	if !errors.Is(err, ErrFull) || errors.Is(err, ErrUnreachable) || IsUnknown(err) {
		t.Errorf("got %v, want only ErrFull", err)
	}
	server.Config("maxmemory", "0")
}

func TestAJobDoesNotArriveAgainAfterItsReceiptWasDropped(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		id := s.add(JobOptions{})
		transfer := s.beginMove(1, id)
		late, _, err := s.c.store.ArriveArgs(s.ctx, transfer)
		s.ok(err)
		run := s.c.jobs.NewEditor(s.ctx, q, Edit{Queue: otherQueue}.change())
		*field[int64](run, "room") = 1 << 20 // so little that the receipts are deleted at once
		testkit.Must(run.FinishEarlier(s.ctx))
		testkit.Must(s.c.Cancel(s.ctx, otherQueue, id))
		testkit.Must(s.c.sender.Do(s.ctx, otherQueue, sender.Command{Script: store.ArriveScript, Args: late}))
		if receipts := s.rdb.ZCard(s.ctx, s.c.store.Key(otherQueue, "relayed")).Val(); receipts > 0 || s.waitingIn(otherQueue) != "" {
			t.Errorf("%d receipts are left, and %q waits", receipts, s.waitingIn(otherQueue))
		}
	})
}
