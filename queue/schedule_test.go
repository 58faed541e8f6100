package queue

import (
	"errors"
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"
)

func TestBadSchedulesAreRefused(t *testing.T) {
	t.Parallel()
	for want, edit := range map[string]func(*Schedule){
		`schedule "a b"`: func(s *Schedule) { s.Name = "a b" },
		`missed "x"`:     func(s *Schedule) { s.Missed = "x" },
		`overlap "x"`:    func(s *Schedule) { s.Overlap = "x" },
		`kind ""`:        func(s *Schedule) { s.Job.Kind = "" },
		"an ID":          func(s *Schedule) { s.Job.ID = "x" },
		"a unique key":   func(s *Schedule) { s.Job.Unique = "x" },
		"have Delay":     func(s *Schedule) { s.Job.Delay = time.Second },
		"or At":          func(s *Schedule) { s.Job.At = noon },
		"WaitReplicas":   func(s *Schedule) { s.Job.WaitReplicas = 1 },
		"65536 bytes":    func(s *Schedule) { s.Job.Payload = make([]byte, MaxSchedulePayload+1) },
	} {
		s := Schedule{Name: "s", Cron: "@daily", Job: Request{Kind: "k"}}
		edit(&s)
		if err := s.Check(); !errors.Is(err, ErrBadInput) || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %q", err, want)
		}
	}
}

func TestAScheduleKeepsTheOptionsOfItsJob(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		job := Define[[]byte]("k").Must([]byte("\x00\xff\n"), JobOptions{
			Queue: q, Priority: Priority(0), MaxAttempts: 7, Timeout: time.Minute, Retention: time.Hour, Expires: 2 * time.Hour,
			Backoff: Backoff{Growth: Constant, Base: time.Second, Max: time.Minute},
		})
		want := Schedule{Name: "s", Cron: "@daily", Zone: "Asia/Tokyo", Missed: MissedAll, Overlap: OverlapSkip, Job: job}
		s.ok(s.c.SetSchedule(s.ctx, want))
		if got, err := s.c.Schedule(s.ctx, "s"); err != nil || !reflect.DeepEqual(got.Schedule, want) {
			t.Errorf("got %+v, %v; want %+v", got.Schedule, err, want)
		}
		scheduled, err := s.c.RunSchedule(s.ctx, "s")
		s.ok(err)
		enqueued, err := s.c.Enqueue(s.ctx, job)
		s.ok(err)
		a, b := s.record(scheduled), s.record(enqueued)
		a.ID, b.Schedule = b.ID, "s"
		if !reflect.DeepEqual(a, b) {
			t.Errorf("scheduled %+v\nenqueued  %+v", a, b)
		}
		s.conserved()
	})
}

func TestTheNumberOfSchedulesIsLimited(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		var records []string
		for i := range MaxSchedules {
			records = append(records, fmt.Sprint(i), "{}")
		}
		s.ok(s.rdb.HSet(s.ctx, s.c.store.Keys.Shared("schedules"), records).Err())
		s.ok(s.c.SetSchedule(s.ctx, Schedule{Name: "0", Cron: "@daily", Job: Request{Kind: "k"}}))
		if err := s.c.SetSchedule(s.ctx, Schedule{Name: "new", Cron: "@daily", Job: Request{Kind: "k"}}); !errors.Is(err, ErrBadInput) {
			t.Errorf("one more: %v", err)
		}
	})
}
