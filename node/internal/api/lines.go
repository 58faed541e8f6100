package api

import (
	"context"
	"encoding/json"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/kelpiehq/kelpie/internal/basics/access"
	"github.com/kelpiehq/kelpie/internal/features/queuecontrol"
	"github.com/kelpiehq/kelpie/internal/features/scheduler"
	"github.com/kelpiehq/kelpie/internal/rules/cronqueue"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/schedulestore"
	"github.com/kelpiehq/kelpie/queue"
)

// This file contains the part of the API that serves the agent ("kelpie cron"), which runs the crontab entries
// of a host. While no node answers, the agent starts its entries by itself. That needs two things from the
// nodes.
//
// Before an outage, the agent must learn which entries are paused. So the answer to a poll of a host's queue
// lists them in a header.
//
// After an outage, the agent must report what it has done. Suppose that the nodes are down from 00:50 to 01:30,
// and the agent runs the backup of 01:00 by itself. It then reports the tick as handled, so that the tick does
// not count as missed. If no job of that tick arrives, it also asks for a report job, which starts no program
// and only receives the outcome of the run.

const (
	maxPausedHeader = 3000 // bytes; proxies refuse larger headers
	pausedTimeout   = time.Second
)

// pausedLines caches the names of the paused crontab entries of all hosts. All polls of a node share the cache,
// so that the node reads a changed schedule once, and not once for each poll.
type pausedLines struct {
	mu      sync.Mutex
	version string                // the version of the schedules from which byName was made
	byName  map[string]pausedLine // by the name of the schedule
}

type pausedLine struct{ queue, kind string }

// headerFor returns the value of cronqueue.PausedHeader for the queue of a host: a JSON list of its paused
// entries. If the whole queue is paused, or the list is too long for a header, it returns AllPaused, so that
// the agent never starts a paused entry by itself. If Redis fails or takes more than a second, it returns
// PausesUnknown.
func (p *pausedLines) headerFor(ctx context.Context, s *store.Store, name string) string {
	ctx, cancel := context.WithTimeout(ctx, pausedTimeout)
	defer cancel()
	isQueuePaused, err := s.IsPaused(ctx, name)
	var lines []string
	if err == nil && !isQueuePaused {
		lines, err = p.of(ctx, s, name)
	}
	if err != nil {
		return cronqueue.PausesUnknown
	}
	text, _ := json.Marshal(append([]string{}, lines...)) // plain strings; an empty list must give [] and not null
	if isQueuePaused || len(text) > maxPausedHeader {
		return cronqueue.AllPaused
	}
	return string(text)
}

// of returns the sorted names of the paused entries in the queue name. It reads only the schedules that
// have changed. The lock is held during that read, so that concurrent polls wait for one read.
func (p *pausedLines) of(ctx context.Context, s *store.Store, name string) ([]string, error) {
	version, _, err := schedulestore.Of(s).ScheduleVersion(ctx)
	if err != nil {
		return nil, err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.byName == nil || p.version != version {
		changes, err := schedulestore.Of(s).ChangesSince(ctx, p.version)
		if err != nil {
			return nil, err
		}
		if changes.IsAll {
			p.byName = map[string]pausedLine{}
		}
		p.version = changes.Version
		for schedule, r := range changes.Records {
			delete(p.byName, schedule)
			if r.Paused && cronqueue.Is(r.Queue) {
				p.byName[schedule] = pausedLine{r.Queue, r.JobHeader().Kind}
			}
		}
	}
	var kinds []string
	for _, line := range p.byName {
		if line.queue == name {
			kinds = append(kinds, line.kind)
		}
	}
	slices.Sort(kinds)
	return kinds, nil
}

type hostReport struct {
	Handled   []cronqueue.Span `json:"handled,omitempty" doc:"Rows of ticks that the host has started or skipped. They do not count as missed."`
	Runs      []time.Time      `json:"runs,omitempty" doc:"The ticks of the host's newest run and its newest failure, if it has reported them."`
	Completed time.Time        `json:"completed,omitzero" doc:"The tick of the host's newest run, if that has completed."`
	IdleSince time.Time        `json:"idle_since,omitzero" doc:"When the host's last run has ended, if none is open. Later ticks without a job count as missed."`

	Job           string `json:"job,omitempty" doc:"The id of a job that reports a run."`
	TookMS        int64  `json:"took_ms,omitempty" minimum:"0" maximum:"1e12" doc:"How long that run took."`
	StartedByHost bool   `json:"started_by_host,omitempty" doc:"The host has started that run without a job."`
}

type reportAnswer struct {
	Lacking []time.Time `json:"lacking,omitempty" doc:"The ticks in runs that Redis has lost. The host reports these runs again."`
	Active  []string    `json:"active,omitempty" doc:"The active jobs of the schedule. After a restore, the host may have settled one of them before."`
}

func reportRoute() route {
	return route{
		pattern: "POST /v1/schedules/{name}/report", id: "reportRun", summary: "Report what a host has run without a job",
		doc: "Only kelpie cron needs this. With a tick and an Idempotency-Key, the call makes a job that starts no program and ignores overlap. " +
			"The agent settles that job with the outcome of its run. Without a tick, the call stores what the body says.",
		roles: needs(access.Operate), params: []param{keyParam, tickParam}, body: hostReport{}, example: `{"handled":[{"first":"2026-01-04T01:00:00Z","last":"2026-01-04T01:30:00Z"}]}`,
		answers: answers{200: enqueued{}, 201: enqueued{}, 202: reportAnswer{}}, serve: withSchedule(reportRun),
	}
}

// reportRun serves both forms of a host's report. Without a tick, it stores the facts in the body. With a tick,
// it enqueues a report job, which the agent then settles with the outcome of a run that it has already made.
//
// The id of that job comes from the Idempotency-Key, so that a repeated request makes no second job. The id
// begins with cronqueue.ReportPrefix, by which the agent and the scripts tell a report from a real run.
func reportRun(c *call, s queue.ScheduleInfo) error {
	tick, _ := time.Parse(time.RFC3339, c.query.Get("tick")) // it was checked
	o := outcome{queue: s.Job.Queue, kind: s.Job.Kind, keyed: c.keyed(&s.Job, "report "+s.Name+" "+c.query.Get("tick"))}
	switch {
	case cronqueue.Host(s.Job.Queue) == "":
		return wrongState.errorf("a report needs the schedule of a host's line")
	case tick.IsZero():
		return takeHostReport(c, s)
	case o.keyed == nil:
		return wrongState.errorf("a report with a tick needs an Idempotency-Key")
	}
	o.keyed.ID = cronqueue.ReportPrefix + strings.TrimPrefix(o.keyed.ID, "k-")
	id, err := queuecontrol.Private.RunSchedule(c.ctx, c.client, s.Name, tick, o.keyed)
	o.set(queue.Result{ID: id, Err: err})
	return c.replyStored(o, "")
}

// takeHostReport stores which ticks a host has handled, so that they do not count as missed. Its answer lets
// the agent repair what Redis has lost in a failover or a restore. The answer lists the reported runs that
// Redis does not know, and the jobs that Redis considers active.
func takeHostReport(c *call, s queue.ScheduleInfo) error {
	var in hostReport
	if err := c.decode(&in); err != nil {
		return err
	}
	isReversed := func(s cronqueue.Span) bool { return s.Last.Before(s.First) }
	hasWrongID := in.Job != "" && checkID(in.Job) != nil
	if len(in.Handled) > cronqueue.MaxSpans || slices.ContainsFunc(in.Handled, isReversed) || hasWrongID {
		return badField("body", "a report has up to %d rows of ticks, each with its first tick before its last, and the id of one job", cronqueue.MaxSpans)
	}
	isComplete, err := schedulestore.Of(c.client).TakeHostReport(c.ctx, s.Job.Queue, s.Name, schedulestore.HostReport{
		Handled: in.Handled, Completed: in.Completed, IdleSince: in.IdleSince,
		JobID: in.Job, Took: time.Duration(in.TookMS) * time.Millisecond, StartedByHost: in.StartedByHost,
	})
	if err != nil {
		return err
	}
	// If the sweeper has not reached these ticks, it may still add them to the gap. So refuse the report, and
	// the agent sends it again. There is nothing to wait for if the schedule is paused, or if all ticks lie
	// before its last resume or change of times. A later success does not help: the sweeper notes a gap anyway.
	mayStillFire := !s.Paused && slices.ContainsFunc(in.Handled, func(span cronqueue.Span) bool { return span.Last.After(queuecontrol.Private.Watch(&s).FiresAfter) })
	if !isComplete && mayStillFire {
		return wrongState.errorf("the sweeper has not come to the last of these ticks yet")
	}
	// A run up to Settled no longer affects whether the schedule is late, so the host need not report it again.
	isKnown := func(tick time.Time) bool {
		return !tick.After(queuecontrol.Private.Watch(&s).Settled) || slices.ContainsFunc(s.Runs, func(r queue.ScheduleRun) bool { return r.Tick.Equal(tick) })
	}
	answer := reportAnswer{Lacking: slices.DeleteFunc(in.Runs, isKnown)}
	for _, run := range s.Runs {
		if run.State == queue.Active {
			answer.Active = append(answer.Active, run.JobID)
		}
	}
	return c.reply(http.StatusAccepted, answer)
}

// checkGroup refuses a new job in the ordered group of a crontab entry, because the entry's runs would wait
// behind that job.
func (c *call) checkGroup(queue, group string) error {
	if err := scheduler.CheckGroup(c.ctx, store.Of(c.client), queue, group); err != nil {
		return problemOf(err, false) // nothing is stored yet
	}
	return nil
}
