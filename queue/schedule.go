package queue

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/rules/cron"
	"github.com/kelpiehq/kelpie/internal/rules/lateness"
	"github.com/kelpiehq/kelpie/internal/store/schedulestore"
)

// This file defines a schedule as users write it, for example "enqueue the job backup at 01:00 every day, Berlin
// time". It validates a schedule, and converts it to and from the form that Redis stores, without any I/O.
// schedules.go stores and changes schedules, and schedulestate.go reports their state. The sweeper, which is the
// elected leader of the nodes, enqueues their jobs.

// Schedule describes a periodic job. It enqueues a job at each time that a cron expression matches. These times
// are called ticks. Each tick enqueues one job, however many nodes are running. The handler finds the time of
// its tick in Job.DueAt.
type Schedule struct {
	// Name identifies the schedule within the namespace. It is required, and consists of 1 to 100 of the
	// characters A-Z a-z 0-9 . _ -
	Name string

	// Cron is the cron expression, and is required. It has five fields (minute, hour, day, month, weekday), or
	// six fields with seconds first, or is a short form such as "@daily" or "@every 15s".
	Cron string

	// Zone is the IANA time zone in which Cron is evaluated, such as "Europe/Berlin". The default is UTC.
	Zone string

	// Job is the job that each tick enqueues. Kind.Must creates it. Its Retention is 24 hours by default. It
	// must not set ID, Unique, Delay, At or WaitReplicas.
	Job Request

	// Missed says what happens to ticks that were missed, for example while no node was running. The default is
	// MissedOnce.
	Missed MissedPolicy

	// Overlap says what a tick does if the job of the previous tick is unfinished. The default is OverlapAllow.
	Overlap OverlapPolicy

	// Expect turns on monitoring, and sets how long after its tick a run must have completed. For example, a
	// backup runs at 01:00 with an Expect of 6 hours. If no run has succeeded by 07:00, the schedule is late.
	// Kelpie reports a late schedule to operators, but stops no job.
	//
	// Expect is a duration of 1 s to 400 days, ExpectAuto or ExpectOff. With Expect, Kelpie also keeps the last
	// 20 runs, and includes the error of a run that has failed for good in its notification. The default is 0,
	// with which the schedule is never late.
	Expect time.Duration
}

// The special values of Schedule.Expect.
const (
	// ExpectAuto requires each run to start within an hour of its tick, and to complete within a day.
	ExpectAuto = jobdata.ExpectAuto

	// ExpectOff means that the schedule is never late.
	ExpectOff = jobdata.ExpectOff
)

// MissedPolicy says what a schedule does about missed ticks. A tick is missed if Kelpie gets to it more than
// MissedAfter late, for example because no node was running.
type MissedPolicy string

// The policies for missed ticks.
const (
	// MissedOnce runs only the latest missed tick. It is the default.
	MissedOnce MissedPolicy = "once"

	// MissedSkip runs none of the missed ticks.
	MissedSkip MissedPolicy = "skip"

	// MissedAll runs each missed tick, up to the last 100.
	MissedAll MissedPolicy = "all"
)

// OverlapPolicy says what a schedule does at a tick if its previous job is still waiting, running or being
// retried.
type OverlapPolicy string

// The policies for overlapping jobs.
const (
	// OverlapAllow enqueues another job, so several jobs of the schedule can run at once. It is the default.
	OverlapAllow OverlapPolicy = "allow"

	// OverlapSkip enqueues no job for the tick.
	OverlapSkip OverlapPolicy = "skip"

	// OverlapReplace cancels the previous job and enqueues a new job.
	OverlapReplace OverlapPolicy = "replace"
)

// Limits of schedules.
const (
	// MissedAfter is how late a tick may be before it counts as missed: see MissedPolicy.
	MissedAfter = 10 * time.Second

	// MaxSchedules is the largest number of schedules in one namespace: 10,000.
	MaxSchedules = schedulestore.MaxSchedules

	// MaxSchedulePayload is the largest payload of Schedule.Job, in bytes.
	MaxSchedulePayload = 64 << 10
)

// Must is like Request, but panics if the input cannot be encoded. Use it for Schedule.Job.
func (k Kind[In]) Must(in In, o ...JobOptions) Request {
	r, err := k.Request(in, o...)
	if err != nil {
		panic(err)
	}
	return r
}

// Next returns the first n ticks that come after the time after, in the schedule's time zone. It uses only Cron
// and Zone, and does not contact Redis. An "@every" interval counts from after. Next returns ErrBadInput if
// Cron or Zone is invalid.
func (s Schedule) Next(after time.Time, n int) ([]time.Time, error) {
	e, err := cron.Parse(s.Cron, s.Zone, after)
	if err != nil {
		return nil, fmt.Errorf("%w%w", err, jobdata.BadInput)
	}
	return e.Ticks(after, n), nil
}

// Check validates the schedule without contacting Redis. It returns nil, or an error that wraps ErrBadInput and
// names the first invalid field.
func (s Schedule) Check() error {
	_, err := s.definition()
	return err
}

// definition validates the schedule, and returns it in the form that Redis stores.
func (s Schedule) definition() (schedulestore.ScheduleDefinition, error) {
	if err := jobdata.CheckName("schedule", s.Name); err != nil {
		return schedulestore.ScheduleDefinition{}, err
	}
	isOwnRetention := s.Job.Retention != 0
	if err := s.prepare(); err != nil {
		return schedulestore.ScheduleDefinition{}, fmt.Errorf("schedule %s: %w%w", s.Name, err, jobdata.BadInput)
	}
	terms := s.Job.terms()
	return schedulestore.ScheduleDefinition{
		Name: s.Name, Cron: strings.Join(strings.Fields(s.Cron), " "), Zone: s.Zone, Missed: string(s.Missed), Overlap: string(s.Overlap),
		Queue: s.Job.Queue, Payload: s.Job.Payload, Header: terms.ScheduleHeader(isOwnRetention, s.Expect),
	}, nil
}

// prepare checks a schedule and fills in its defaults.
func (s *Schedule) prepare() error {
	s.Zone, s.Missed, s.Overlap = cmp.Or(s.Zone, "UTC"), cmp.Or(s.Missed, MissedOnce), cmp.Or(s.Overlap, OverlapAllow)
	s.Job.Retention = cmp.Or(s.Job.Retention, jobdata.ScheduleRetention)
	switch _, err := cron.Parse(s.Cron, s.Zone, time.Now()); {
	case err != nil:
		return err
	case s.Missed != MissedOnce && s.Missed != MissedSkip && s.Missed != MissedAll:
		return fmt.Errorf("missed %.40q: must be once, skip or all", s.Missed)
	case s.Overlap != OverlapAllow && s.Overlap != OverlapSkip && s.Overlap != OverlapReplace:
		return fmt.Errorf("overlap %.40q: must be allow, skip or replace", s.Overlap)
	case lateness.Check(s.Expect) != nil:
		return fmt.Errorf("expect %v: %w", s.Expect, lateness.ErrRule)
	case s.Job.ID != "" || s.Job.Unique != "":
		return errors.New("its job cannot have an ID or a unique key; use OverlapSkip to run one job at a time")
	case s.Job.Delay != 0 || !s.Job.At.IsZero():
		return errors.New("its job cannot have Delay or At: it is due at the tick")
	case s.Job.WaitReplicas != 0:
		return errors.New("its job cannot have WaitReplicas: a tick that a failover loses fires again")
	}
	return s.Job.prepare(MaxSchedulePayload)
}

// scheduleOf turns a stored definition back into a Schedule. It is the inverse of Schedule.definition.
func scheduleOf(d schedulestore.ScheduleDefinition) Schedule {
	h := d.JobHeader()
	return Schedule{
		Name: d.Name, Cron: d.Cron, Zone: d.Zone, Missed: MissedPolicy(d.Missed), Overlap: OverlapPolicy(d.Overlap), Expect: h.Expect,
		Job: Request{Kind: h.Kind, Payload: d.Payload, JobOptions: JobOptions{
			Queue: d.Queue, Priority: &h.Priority, MaxAttempts: h.MaxAttempts, Backoff: h.Backoff, Timeout: h.Timeout, Retention: h.Retention,
			Expires: h.Expires, Await: h.Await, Group: h.Group, Order: h.Order, Meta: h.Meta,
		}, hasDefaultAttempts: h.MaxAttempts == DefaultMaxAttempts && !h.ChosenAttempts, hasDefaultTimeout: !h.ChosenTimeout, typeMark: h.TypeMark},
	}
}
