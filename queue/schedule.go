package queue

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/internal/rules/cron"
	"github.com/kelpiehq/kelpie/internal/rules/lateness"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/schedulestore"
)

// Schedule starts a job at the times of a cron expression, its ticks. Each tick starts one job,
// however many nodes run. A handler finds the time of its tick in Job.DueAt.
type Schedule struct {
	Name string // unique in the namespace; 1 to 100 of A-Z a-z 0-9 . _ -
	// Cron has five fields (minute, hour, day, month, weekday), or six with seconds first, or is
	// a short form such as "@daily" or "@every 15s".
	Cron string
	Zone string // IANA time zone, such as "Europe/Berlin"; default UTC
	// Job is the job of each tick; see Kind.Must. Its Retention is 24 h by default. It cannot have
	// ID, Unique, Delay, At or WaitReplicas.
	Job     Request
	Missed  MissedPolicy  // default MissedOnce
	Overlap OverlapPolicy // default OverlapAllow

	// Expect says how long after its tick a run must have completed. Otherwise the schedule is late,
	// which is a problem for operators and stops nothing. It also keeps the last 20 runs, and puts
	// the error of a dead run into its notification. Default: none.
	Expect time.Duration
}

// The values of Schedule.Expect beside a duration.
const (
	ExpectAuto = lateness.Auto // a run must start within an hour, and complete within a day
	ExpectOff  = lateness.Off  // the schedule is never late
)

// MissedPolicy says what happens to ticks that are more than MissedAfter late.
type MissedPolicy string

// The policies for missed ticks.
const (
	MissedOnce MissedPolicy = "once" // run the latest one
	MissedSkip MissedPolicy = "skip" // run none
	MissedAll  MissedPolicy = "all"  // run the last 100
)

// OverlapPolicy says what a tick does while the previous job waits, runs or is retried.
type OverlapPolicy string

// The policies for overlapping jobs.
const (
	OverlapAllow   OverlapPolicy = "allow"   // start another job
	OverlapSkip    OverlapPolicy = "skip"    // start no job
	OverlapReplace OverlapPolicy = "replace" // cancel the previous job and start a new one
)

// Limits of schedules.
const (
	MissedAfter        = 10 * time.Second           // a tick that is later than this is missed
	MaxSchedules       = schedulestore.MaxSchedules // in a namespace
	MaxSchedulePayload = 64 << 10                   // bytes
)

// scheduleRetention is the default of a schedule's job: see scheduled_retention in header.lua.
const scheduleRetention = 24 * time.Hour

// Must is like Request, but panics if the input cannot be encoded. Use it for Schedule.Job.
func (k Kind[In]) Must(in In, o ...JobOptions) Request {
	r, err := k.Request(in, o...)
	if err != nil {
		panic(err)
	}
	return r
}

// Next returns the first n ticks after a time, in the zone of the schedule. It uses only Cron
// and Zone. @every counts from that time.
func (s Schedule) Next(after time.Time, n int) ([]time.Time, error) {
	e, err := cron.Parse(s.Cron, s.Zone, after)
	if err != nil {
		return nil, fmt.Errorf("%w%w", err, store.BadInput)
	}
	return e.Ticks(after, n), nil
}

// Check returns an ErrBadInput that names the first invalid field, or nil.
func (s Schedule) Check() error {
	_, err := s.Definition()
	return err
}

// Definition checks the schedule and returns the form that Redis stores. It is for Kelpie's own
// packages and may change with any release.
func (s Schedule) Definition() (schedulestore.ScheduleDefinition, error) {
	if err := CheckName("schedule", s.Name); err != nil {
		return schedulestore.ScheduleDefinition{}, err
	}
	given := s.Job.Retention
	if err := s.prepare(); err != nil {
		return schedulestore.ScheduleDefinition{}, fmt.Errorf("schedule %s: %w%w", s.Name, err, store.BadInput)
	}
	header := strings.SplitN(s.Job.terms(), " ", 4)[3] // without class, delay and due time
	if ms := store.Millis(given); ms == scheduleRetention.Milliseconds() {
		header += fmt.Sprint(" l", ms) // it only looks like the default
	}
	return schedulestore.ScheduleDefinition{
		Name: s.Name, Cron: strings.Join(strings.Fields(s.Cron), " "), Zone: s.Zone, Missed: string(s.Missed), Overlap: string(s.Overlap),
		Queue: s.Job.Queue, Payload: s.Job.Payload, Header: header + schedulestore.ExpectOption(s.Expect),
	}, nil
}

// prepare checks a schedule and fills in its defaults.
func (s *Schedule) prepare() error {
	s.Zone, s.Missed, s.Overlap = cmp.Or(s.Zone, "UTC"), cmp.Or(s.Missed, MissedOnce), cmp.Or(s.Overlap, OverlapAllow)
	s.Job.Retention = cmp.Or(s.Job.Retention, scheduleRetention)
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

// scheduleOf is the inverse of Definition.
func scheduleOf(d schedulestore.ScheduleDefinition) Schedule {
	h := d.JobHeader()
	return Schedule{
		Name: d.Name, Cron: d.Cron, Zone: d.Zone, Missed: MissedPolicy(d.Missed), Overlap: OverlapPolicy(d.Overlap), Expect: h.Expect,
		Job: Request{Kind: h.Kind, Payload: d.Payload, JobOptions: JobOptions{
			Queue: d.Queue, Priority: &h.Priority, MaxAttempts: h.MaxAttempts, Backoff: h.Backoff, Timeout: h.Timeout, Retention: h.Retention,
			Expires: h.Expires, Await: h.Await, Group: h.Group, Order: h.Order, Meta: h.Meta,
		}},
	}
}
