package schedulestore

import (
	"cmp"
	"context"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/rules/cron"
	"github.com/kelpiehq/kelpie/internal/rules/cronqueue"
	"github.com/kelpiehq/kelpie/internal/rules/lateness"
	"github.com/kelpiehq/kelpie/internal/store"
)

// This file contains the call that fires ticks. To fire 02:00 of an hourly schedule, the sweeper sends a Tick
// with At 02:00 and After 01:00. If the last tick in Redis is 01:00, lua/fire.lua records 02:00 and stores the
// job in one atomic step. If the reply is lost and the call is repeated, the last tick is already 02:00. The
// script then answers TickStale, so the tick gets no second job.

// Tick asks Fire to record one tick of a schedule and to start its job. Times are in ms.
type Tick struct {
	ScheduleDefinition
	After   int64  // the last tick of the schedule, as the caller knows it; 0 if none. See also CatchUpSuffix
	At      int64  // the time of this tick, which becomes the last tick
	From    int64  // ScheduleRecord.From, so that the ticks of a pause are not noted as missed
	GivenUp int    // missed ticks that get no job; added to Fired.Missed
	JobID   string // "" records the tick without a job
	Anyway  bool   // start the job even if the previous job has not ended
}

// ReplacesWaiting reports whether a tick cancels the previous job if that job has not started. This holds for
// crontab entries that allow overlaps. Otherwise a host that was down for an hour would come back and start all
// runs of that hour at once.
func (d ScheduleDefinition) ReplacesWaiting() bool {
	return cmp.Or(d.Overlap, "allow") == "allow" && cronqueue.Is(d.Queue)
}

// HasExpect reports whether the schedule has the option "expect", so that Kelpie follows each run to its end.
// "expect: off" counts too.
func (d ScheduleDefinition) HasExpect() bool { return jobdata.HasExpect(d.Header) }

// TickOutcome says what Fire did with a Tick.
type TickOutcome string

// The first three outcomes record the tick. The others change nothing.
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
	// ManualRun, passed in place of an epoch, makes Fire start jobs without recording a tick. Each job is due
	// at Tick.At, or now if that is 0.
	ManualRun = 0
	// CatchUpSuffix ends the id of a manual run that makes up for a missed tick. Fire stores such a job only while
	// its tick is in a gap (a series of ticks that got no run), and otherwise answers TickEmpty. Tick.After is the
	// tick before it in the same gap, or 0.
	CatchUpSuffix = "-missed"
)

// Fire records ticks of schedules in one queue, enqueues their jobs, and returns one result for each tick.
// epoch is the number of the sweeper's term, and a queue that has seen a higher epoch causes a
// store.FencedError. If the queue was removed, Fire creates it again and repeats the call, because the schedule
// still exists.
func (c Store) Fire(ctx context.Context, queue string, epoch int64, ticks []Tick) ([]TickResult, error) {
	args := []any{epoch}
	for _, t := range ticks {
		overlap := cmp.Or(t.Overlap, "allow")
		header := jobdata.TickHeader(t.Header, t.Name, overlap)
		switch {
		case t.Anyway:
			overlap = "allow"
		case epoch != ManualRun && t.ReplacesWaiting():
			overlap = "replace-waiting"
		}
		args = append(args, t.Name, t.After, t.At, t.GivenUp, overlap, t.JobID, header, t.Payload, t.keepFor(), t.From)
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
		// The script has answered RETIRED: the queue was removed.
		if err := c.AddQueues(ctx, queue); err != nil {
			return nil, err
		}
		if _, err := c.Run(ctx, store.RestoreScript, queue, "schedule"); err != nil {
			return nil, store.Wrap("restore", queue, "", err)
		}
	}
}

// keepFor returns the least retention of the tick's job in ms, or 0 for a schedule without expect. The job must
// exist for as long as the schedule lists its run. A schedule lists 20 runs, so the job is kept until the 21st
// tick after its own: 21 days for a daily schedule. The limit is lateness.Max.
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
	return jobdata.Millis(keep)
}
