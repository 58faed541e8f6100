package queue

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/logstore"
)

// wantKept completes a job, which must be the next one, and checks that it is kept with its payload.
func (s *space) wantKept(n *jobrun.Session, id string, want time.Duration) {
	s.t.Helper()
	c := s.one(n)
	s.settle(n, c.Settle("n", nil))
	if r := s.record(id); r.State != Completed || r.Retention != want || r.Forgotten || string(r.Payload) != string(c.Payload) {
		s.t.Errorf("got %+v, want a completed job with its payload and a retention of %v", r, want)
	}
}

func TestJobsGetTheRetentionOfTheirQueue(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		n, payload := s.session("n-1"), []byte(" r5 eh\n r6 eh") // it looks like options
		s.ok(s.c.CreateQueue(s.ctx, q))
		for i, tt := range []struct {
			job         JobOptions
			queue, want time.Duration
		}{
			{JobOptions{}, week, week},
			{JobOptions{Priority: Priority(9), Group: "g", At: s.now}, week, week},
			{JobOptions{Unique: "r1 eh"}, week, week},
			{JobOptions{Retention: time.Second}, week, time.Second},
			{JobOptions{Retention: time.Second, Await: true}, week, time.Second},
			{JobOptions{Await: true}, week, week},
			{JobOptions{Await: true}, time.Second, AwaitRetention},
			{JobOptions{}, jobdata.MaxDelay, jobdata.MaxDelay},
		} {
			s.ok(s.c.SetRetention(s.ctx, q, tt.queue))
			tt.job.Queue = q
			plain := Request{Kind: "k", Payload: payload, JobOptions: tt.job}
			chosen, keyed := plain, plain
			chosen.ID, keyed.keyed = fmt.Sprint("id", i), &jobdata.Keyed{ID: fmt.Sprint("key", i), Digest: "d"}
			batches := [][]Request{{plain}, {plain}, {keyed}} // the second one can take the short path
			if tt.job.Unique == "" {
				batches = append(batches, []Request{plain, chosen, plain})
			}
			for _, batch := range batches {
				for _, r := range s.c.EnqueueMany(s.ctx, batch) {
					s.ok(r.Err)
					s.wantKept(n, r.ID, tt.want)
					if got := s.record(r.ID); got.Await != tt.job.Await || string(got.Payload) != string(payload) {
						t.Errorf("%+v is stored as %+v", tt.job, got)
					}
				}
			}
		}
		if _, err := s.c.Enqueue(s.ctx, Request{Kind: "k", JobOptions: JobOptions{Queue: q, ID: "id0"}}); !errors.Is(err, ErrExists) {
			t.Errorf("the id of a kept job: %v, want ErrExists", err)
		}
	})
}

func TestTheRetentionOfAQueueOutlastsOtherSettingsAndEndsWithZero(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		n, before := s.session("n-1"), s.add(JobOptions{})
		s.ok(errors.Join(s.c.SetLimits(s.ctx, q, Limits{Capacity: new(9)}), s.c.SetRetention(s.ctx, q, week), s.c.SetLimits(s.ctx, q, Limits{Capacity: new(0)})))
		first := s.add(JobOptions{})
		s.ok(errors.Join(logstore.Of(s.c.store).KeepLog(s.ctx, q, true), logstore.Of(s.c.store).KeepLog(s.ctx, q, false)))
		second := s.add(JobOptions{})
		s.ok(errors.Join(s.c.SetLimits(s.ctx, q, Limits{Capacity: new(4)}), s.c.SetRetention(s.ctx, q, 0)))
		after := s.add(JobOptions{})
		s.wantFull(JobOptions{})
		for id, want := range map[string]time.Duration{before: 0, first: week, second: week, after: 0} {
			if got := s.record(id).Retention; got != want {
				t.Errorf("the retention is %v, want %v", got, want)
			}
		}
		s.settle(n, s.one(n).Settle("n", nil))
		s.wantKept(n, first, week)
		if s.ok(s.c.SetLimits(s.ctx, q, Limits{Capacity: new(0)})); s.rdb.HExists(s.ctx, s.key("meta"), "log").Val() {
			t.Error("each enqueue still looks for the settings")
		}
		for _, d := range []time.Duration{-1, jobdata.MaxDelay + 1} {
			if err := s.c.SetRetention(s.ctx, q, d); !errors.Is(err, ErrBadInput) {
				t.Errorf("%v: %v, want ErrBadInput", d, err)
			}
		}
	})
}

func TestADuplicateBringsTheRetentionOfTheQueue(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		n := s.session("n-1")
		s.ok(s.c.CreateQueue(s.ctx, q))
		for _, policy := range []Duplicate{"", DuplicateReplace, DuplicateUpdate} {
			o := JobOptions{Queue: q, Unique: "a", OnDuplicate: policy}
			s.ok(s.c.SetRetention(s.ctx, q, 0))
			id := s.add(o)
			s.ok(s.c.SetRetention(s.ctx, q, week))
			if r := s.c.EnqueueMany(s.ctx, []Request{{Kind: "k", Payload: []byte("new"), JobOptions: o}})[0]; r.ID != id {
				t.Fatalf("with %q the duplicate got %+v", policy, r)
			}
			s.wantKept(n, id, week)
		}
	})
}

func TestRowsOfAnOutboxGetTheRetentionOfTheirQueue(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		s.ok(errors.Join(s.c.CreateQueue(s.ctx, q), s.c.SetRetention(s.ctx, q, week)))
		const id = "0194a0c0-0000-7000-8000-000000000001"
		rows := []store.OutboxRow{{UUID: id}}
		s.ok(private.EnqueueRows(s.ctx, s.c, []Request{{Kind: "k", Payload: []byte("row"), JobOptions: JobOptions{Queue: q}}}, rows, s.now.UnixMilli()))
		s.wantKept(s.session("n-1"), id, week)
	})
}

func TestOnlyAJobWithoutARetentionGetsThatOfItsQueue(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		const day = 24 * time.Hour
		n := s.session("n-1")
		s.ok(s.c.CreateQueue(s.ctx, q))
		for _, tt := range []struct{ own, queue, enqueued, scheduled time.Duration }{
			{0, week, week, week},
			{0, time.Hour, time.Hour, day}, // the default of a schedule is only raised
			{time.Hour, week, time.Hour, time.Hour},
			{day, week, day, day},
			{day, 0, day, day},
			{10 * day, week, 10 * day, 10 * day},
		} {
			s.ok(s.c.SetRetention(s.ctx, q, tt.queue))
			job := Request{Kind: "k", JobOptions: JobOptions{Queue: q, Retention: tt.own}}
			for _, batch := range [][]Request{{job}, {job}, {job, job}} { // the second one can take the short path
				for _, r := range s.c.EnqueueMany(s.ctx, batch) {
					s.ok(r.Err)
					s.wantKept(n, r.ID, tt.enqueued)
				}
			}
			s.ok(s.c.SetSchedule(s.ctx, Schedule{Name: "s", Cron: "@yearly", Job: job}))
			id, err := s.c.RunSchedule(s.ctx, "s")
			s.ok(err)
			s.wantKept(n, id, tt.scheduled)
		}
	})
}

func TestTheRetentionOfAQueueKeepsNoIDTaken(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		n := s.session("n-1")
		s.ok(errors.Join(s.c.CreateQueue(s.ctx, q), s.c.SetRetention(s.ctx, q, week)))
		for i, tt := range []struct {
			job   JobOptions
			taken time.Duration
		}{
			{JobOptions{}, jobdata.KeepIDFor},
			{JobOptions{Await: true}, AwaitRetention},
			{JobOptions{Retention: 2 * time.Hour}, 0}, // until the sweeper deletes the job
		} {
			tt.job.Queue, tt.job.ID = q, fmt.Sprint("sync-", i)
			r := Request{Kind: "k", Payload: []byte("old"), JobOptions: tt.job}
			_, err := s.c.Enqueue(s.ctx, r)
			s.ok(err)
			s.settle(n, s.one(n).Settle("n", errors.New("old error")))
			s.pass(time.Minute)
			s.promote(1)
			c := s.one(n)
			if c.KeepsResult() != (i > 0) {
				t.Errorf("%+v: KeepsResult is %t", tt.job, c.KeepsResult())
			}
			s.ok(c.Result("old result"))
			s.settle(n, c.Settle("n", nil))

			age := func(d time.Duration) error {
				s.pass(d)
				s.promote(1) // the client learns the new time
				_, err := s.c.Enqueue(s.ctx, r)
				return err
			}
			if err := age(max(tt.taken-time.Minute, 0)); !errors.Is(err, ErrExists) || string(s.record(r.ID).Result) != `"old result"` {
				t.Errorf("%+v, too early: %v, %+v", tt.job, err, s.record(r.ID))
			}
			if tt.taken == 0 {
				if err := age(time.Hour); !errors.Is(err, ErrExists) {
					t.Errorf("%+v: %v, want ErrExists", tt.job, err)
				}
				continue
			}
			s.ok(age(time.Minute))
			if got := s.record(r.ID); got.State != Waiting || got.Attempts != 0 || len(got.Errors) > 0 || got.Result != nil {
				t.Errorf("the new job is %+v", got)
			}
			s.wantKept(n, r.ID, week)
		}
	})
}

func TestUnderDevANewQueueKeepsItsFirstJob(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		s.ok(s.c.store.SetDevRetention(s.ctx, time.Hour))
		first, n := s.add(JobOptions{ID: "first"}), s.session("n-1")
		s.wantKept(n, first, time.Hour)
		for _, own := range []time.Duration{week, 0} {
			s.ok(s.c.SetRetention(s.ctx, q, own))
			for range 2 { // the second one can take the short path
				s.wantKept(n, s.add(JobOptions{}), max(own, time.Hour))
			}
		}
		for range 4 { // in steps, since the client must not miss more than 5 minutes
			s.pass(jobdata.KeepIDFor / 4)
			s.add(JobOptions{})
		}
		s.add(JobOptions{ID: first})
	})
}
