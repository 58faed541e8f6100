package queue

import (
	"testing"
	"time"
)

// In the header of a schedule, the kind Export looks like the option that stores Expect.
func TestTheKindOfAScheduleIsNotTakenForAnOption(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		for _, expect := range []time.Duration{0, time.Hour} {
			schedule := Schedule{Name: "s", Cron: "@daily", Expect: expect, Job: Request{Kind: "Export", JobOptions: JobOptions{Queue: q}}}
			d, err := schedule.definition()
			s.ok(err)
			if d.HasExpect() != (expect != 0) {
				t.Errorf("expect %v: HasExpect is %v", expect, d.HasExpect())
			}
			s.ok(s.c.SetSchedule(s.ctx, schedule))
			id, err := s.c.RunSchedule(s.ctx, "s")
			s.ok(err)
			if r := s.record(id); r.Kind != "Export" || r.Broken != "" {
				t.Errorf("expect %v: the job has the kind %q, and is broken: %q", expect, r.Kind, r.Broken)
			}
		}
	})
}
