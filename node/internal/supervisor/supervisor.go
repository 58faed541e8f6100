// Package supervisor tells systemd what a node is doing. systemd then knows when the node has started, shows its
// state in "systemctl status", allows enough time for a drain, and restarts a node that hangs. The package sends
// these sd_notify messages:
//
//	READY      when the node has joined the cluster, or has waited 10 s for Redis
//	STATUS     one line for people, whenever it changes
//	WATCHDOG   every second, unless a loop of the node is stuck
//	STOPPING   when the node begins to stop, with the time that the drain may take
//
// WATCHDOG continues while Redis is down, because a restart would not help. After 30 checks in a row with a stuck
// loop, the package asks systemd for the restart.
package supervisor

import (
	"context"
	"fmt"
	"time"

	"github.com/rs/zerolog"

	"github.com/kelpiehq/kelpie/internal/basics/systemd"
	"github.com/kelpiehq/kelpie/internal/ops/overview"
	"github.com/kelpiehq/kelpie/internal/ops/view"
)

// The values of node.Stage that the reports depend on.
const (
	Waiting  = "waiting for Redis"
	Working  = "working"
	Draining = "draining"
	Stopping = "stopping"
)

// Status is a copy of node.Status, which this package cannot import.
type Status struct {
	Stage           string
	Active, Workers int
	Sweeper         bool
	Epoch           int64
	Trouble         error
	Stuck           string
}

type supervision struct {
	*systemd.Notifier
	status func() Status
	stop   time.Duration // time limit of a shutdown
	log    zerolog.Logger

	began    time.Time
	stopping bool   // STOPPING has been sent
	last     string // the last STATUS that was sent
	stuckFor int    // checks in a row that found a stuck loop
}

// A stuck loop is reported after stuckAfter checks, and causes a restart after restartAfter checks. They count
// checks and not seconds, because every loop looks stuck just after the machine was paused.
const stuckAfter, restartAfter = 3, 30

// Report keeps the supervisor of this process informed about a node, until end is called. It does nothing if there
// is no supervisor. ctx ends when the node has to stop, and stopTimeout is how long that stop may take.
func Report(ctx context.Context, status func() Status, stopTimeout time.Duration, log zerolog.Logger) (end func()) {
	if systemd.Supervisor(log) == nil {
		return func() {}
	}
	s := &supervision{Notifier: systemd.Supervisor(log), status: status, stop: stopTimeout, log: log, began: time.Now()}
	over, done := make(chan struct{}), make(chan struct{})
	go func() { defer close(done); s.follow(ctx.Done(), over) }()
	return func() { close(over); <-done }
}

func (s *supervision) follow(stop, over <-chan struct{}) {
	for {
		s.Notify(s.updates(s.status(), stop == nil, time.Now())...)
		select {
		case <-time.After(s.interval()):
		case <-stop:
			stop = nil
		case <-over:
			return
		}
	}
}

// interval is the time until the next check.
func (s *supervision) interval() time.Duration {
	switch {
	case !s.Ready.Load():
		return systemd.CheckStarting
	case s.Watchdog > 0:
		return min(systemd.CheckRunning, s.Watchdog/3)
	}
	return systemd.CheckRunning
}

// updates returns the lines to send to the supervisor after one check. stops says whether the node is stopping.
func (s *supervision) updates(now Status, stops bool, at time.Time) (lines []string) {
	switch {
	case stops && !s.stopping:
		s.stopping = true
		lines = append(lines, "STOPPING=1", "EXTEND_TIMEOUT_USEC="+systemd.Microseconds(s.stop))
	case !stops && !s.Ready.Load() && (now.Stage == Working || at.Sub(s.began) >= systemd.StartPatience):
		s.Ready.Store(true)
		lines = append(lines, "READY=1")
	}
	s.stuckFor++
	if now.Stuck == "" {
		s.stuckFor = 0
	}
	if s.stuckFor < stuckAfter {
		now.Stuck = ""
	}
	if line := s.line(now, stops); line != s.last {
		s.last = line
		lines = append(lines, "STATUS="+line)
		if now.Stuck != "" {
			s.log.Error().Str("loop", now.Stuck).Dur("watchdog_ms", s.Watchdog).Msg("a loop of the node is stuck: no watchdog message until it continues")
		}
	}
	switch {
	case s.Watchdog <= 0:
	case now.Stuck == "":
		lines = append(lines, "WATCHDOG=1")
	case s.stuckFor == restartAfter:
		lines = append(lines, "WATCHDOG=trigger")
	}
	return lines
}

// line is the status that "systemctl status" shows.
func (s *supervision) line(now Status, stops bool) string {
	text, why := now.Stage, "; "
	switch {
	case now.Stuck != "":
		return "stuck: loop " + now.Stuck + " does not continue"
	case now.Stage == Draining:
		return "draining: " + overview.CountJobs(now.Active) + " left"
	case stops:
		return Stopping
	case now.Stage == Waiting:
		text, why = "waiting", ": "
	case now.Stage == Working:
		text = fmt.Sprintf("%d of %d workers busy", now.Active, now.Workers)
		if now.Workers < 1 {
			text = "workers off"
		}
		if now.Sweeper {
			text += fmt.Sprintf(", sweeper, epoch %d", now.Epoch)
		}
	}
	if now.Trouble != nil {
		if s.Explain != nil {
			now.Trouble = s.Explain(now.Trouble)
		}
		text += why + now.Trouble.Error()
	}
	return view.Printable(text)
}
