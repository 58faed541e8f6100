package schedulestore

import (
	"cmp"
	"context"
	"time"

	"github.com/kelpiehq/kelpie/internal/rules/cron"
	"github.com/kelpiehq/kelpie/internal/rules/cronqueue"
	"github.com/kelpiehq/kelpie/internal/rules/lateness"
	"github.com/kelpiehq/kelpie/internal/store"
)

// Tick asks Fire to record one tick of a schedule and to start its job. Times are in ms.
type Tick struct {
	ScheduleDefinition
	After   int64  // the last tick of the schedule, as the caller knows it; 0 if none
	At      int64  // the time of this tick, which becomes the last tick
	GivenUp int    // missed ticks that get no job; added to Fired.Missed
	JobID   string // "" records the tick without a job
	Anyway  bool   // it starts the job also while the last one has not ended
}

// ReplacesWaiting reports that a tick cancels the last job if that has not started. Otherwise a host
// would start all the runs that it has missed at once.
func (d ScheduleDefinition) ReplacesWaiting() bool {
	return cmp.Or(d.Overlap, "allow") == "allow" && cronqueue.Is(d.Queue)
}

// HasExpect reports whether the schedule is watched. That includes "expect: off".
func (d ScheduleDefinition) HasExpect() bool { return expectOption.MatchString(d.Header) }

// TickOutcome says what Fire did with a Tick.
type TickOutcome string

// The first three record the tick. The others change nothing.
const (
	TickFired   TickOutcome = "O" // the job is stored
	TickEmpty   TickOutcome = "G" // no job was wanted
	TickSkipped TickOutcome = "S" // the last job has not ended
	TickBlocked TickOutcome = "B" // the caller must cancel the last job, then fire again with Anyway
	TickStale   TickOutcome = "E" // Tick.After is not the last tick
	TickEarly   TickOutcome = "N" // not due by the clock of Redis
)

// TickResult is the outcome of a Tick, and the state of its schedule after it.
type TickResult struct {
	Outcome TickOutcome
	Last    int64
	LastJob string
}

const (
	// FireBatch is the most ticks for one call of Fire.
	FireBatch = 100
	// ManualRun in place of an epoch makes Fire start jobs without recording a tick. They are due at Tick.At, or now.
	ManualRun = 0
)

// Fire records ticks of schedules in one queue, and enqueues their jobs. If the queue was removed, Fire
// creates it again.
func (c Store) Fire(ctx context.Context, queue string, epoch int64, ticks []Tick) ([]TickResult, error) {
	args := []any{epoch}
	for _, t := range ticks {
		overlap := cmp.Or(t.Overlap, "allow")
		header := expectOption.ReplaceAllString(t.Header, "") + " j" + overlap[:1] + t.Name
		switch {
		case t.Anyway:
			overlap = "allow"
		case epoch != ManualRun && t.ReplacesWaiting():
			overlap = "replace-waiting"
		}
		args = append(args, t.Name, t.After, t.At, t.GivenUp, overlap, t.JobID, header, t.Payload, t.keepFor())
	}
	for {
		r, err := c.RunAsSweeper(ctx, store.FireScript, queue, args)
		if err != nil {
			return nil, err
		}
		if r.Status() == "OK" {
			results := make([]TickResult, len(ticks))
			for i := range results {
				one := r.List(2).List(i)
				results[i] = TickResult{TickOutcome(one.Str(0)), one.Int(1), one.Str(2)}
			}
			return results, nil
		}
		if err := c.AddQueues(ctx, queue); err != nil {
			return nil, err
		}
		if _, err := c.Run(ctx, store.RestoreScript, queue, "schedule"); err != nil {
			return nil, store.Wrap("restore", queue, "", err)
		}
	}
}

// keepFor returns for how long (ms) the job of a tick must be kept, so that it is there while its schedule lists it.
// It is 0 without expect.
func (t Tick) keepFor() int64 {
	if !t.HasExpect() {
		return 0
	}
	at := time.Now()
	if t.At > 0 {
		at = time.UnixMilli(t.At)
	}
	keep := lateness.Max
	if e, err := cron.Parse(t.Cron, t.Zone, at); err == nil {
		if ticks := e.Ticks(at, ListedRuns+1); len(ticks) > ListedRuns {
			keep = min(keep, ticks[ListedRuns].Sub(at))
		}
	}
	return store.Millis(keep)
}
