package store

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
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
	// ManualRun in place of an epoch makes Fire start jobs now, without a tick.
	ManualRun = 0
)

// Fire records ticks of schedules in one queue, and enqueues their jobs. If the queue was removed, Fire
// creates it again.
func (c *Store) Fire(ctx context.Context, queue string, epoch int64, ticks []Tick) ([]TickResult, error) {
	args := []any{epoch}
	for _, t := range ticks {
		overlap := cmp.Or(t.Overlap, "allow")
		header := t.Header + " j" + overlap[:1] + t.Name
		if t.Anyway {
			overlap = "allow"
		}
		args = append(args, t.Name, t.After, t.At, t.GivenUp, overlap, t.JobID, header, t.Payload)
	}
	for {
		r, err := c.RunAsSweeper(ctx, FireScript, queue, args)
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
		if _, err := c.Run(ctx, RestoreScript, queue, "schedule"); err != nil {
			return nil, Wrap("restore", queue, "", err)
		}
	}
}

// runsSuffix follows the name of a schedule in the field of fired that has its last jobs.
const runsSuffix = " runs"

// Fired is the history of a schedule, as the hash fired of its queue has it.
type Fired struct {
	Last            int64 // the last tick in ms; 0 if none
	Missed, Skipped int64
	Runs            []ScheduleRun
	Err             error
}

// ScheduleRun is a job that a schedule has started.
type ScheduleRun struct {
	Tick  time.Time
	JobID string
	State State // "" if the job was deleted before its outcome was recorded

	// Node and Duration are those of its last attempt, while the job is active or kept. Only
	// Client.Schedule sets them.
	Node     string
	Duration time.Duration
}

// ReadFired returns the history of each schedule in records, in the same order. runs limits the length of
// each Fired.Runs. A run has a State only if Fire has recorded one.
func (c *Store) ReadFired(ctx context.Context, records []ScheduleRecord, runs int) (out []Fired) {
	for some := range slices.Chunk(records, 500) {
		pipe, replies := c.Redis.Pipeline(), make([]*redis.SliceCmd, len(some))
		for i, r := range some {
			fields := []string{r.Name}
			if runs > 0 {
				fields = append(fields, r.Name+runsSuffix)
			}
			replies[i] = pipe.HMGet(ctx, c.Keys.Of(r.Queue, "fired"), fields...)
		}
		SendPipeline(ctx, pipe)
		for _, reply := range replies {
			f, fields := Fired{Err: reply.Err()}, Reply(reply.Val())
			_, _ = fmt.Sscan(fields.Str(0), &f.Last, &f.Missed, &f.Skipped) // empty before the first tick
			for line := range strings.Lines(fields.Str(1)) {
				if len(f.Runs) < runs {
					tick, rest, _ := strings.Cut(strings.TrimSpace(line), " ")
					id, state, _ := strings.Cut(rest, " ")
					f.Runs = append(f.Runs, ScheduleRun{Tick: time.UnixMilli(ParseInt(tick)).UTC(), JobID: id, State: State(state)})
				}
			}
			out = append(out, f)
		}
	}
	return out
}
