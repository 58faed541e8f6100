package historystore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/rules/blame"
	"github.com/kelpiehq/kelpie/internal/store"
)

// Operators and circuit breakers ask about single kinds: when did mail.send last complete, how long does it take,
// and what errors does it have? To record that in Redis for each job would slow every job down. So a node collects
// these numbers in memory, and sends them every 10 seconds. If the node crashes, the numbers of its last seconds
// are lost.

// Activity collects in memory what a node sees of one kind in one queue, until SendActivity
// takes it. All times are those of the queue's Redis. It is safe for concurrent use.
type Activity struct {
	Queue, Kind string

	waits   [len(WaitBounds)]atomic.Int64
	started atomic.Int64 // the minute of the last start
	// the first and the last completion (ms) that are not sent yet; a dead job resets first to 0
	first, last             atomic.Int64
	newestStart, longest    atomic.Int64 // of completed attempts (ms)
	completed, failed, took atomic.Int64 // numbers of attempts, and the total ms of the completed attempts
	died                    atomic.Bool
	errors                  unsentErrors
}

// Started counts the first attempt of a job.
func (a *Activity) Started(at time.Time, waited time.Duration) {
	i := 0
	for i < len(WaitBounds)-1 && waited > WaitBounds[i] {
		i++
	}
	if minute := minuteOf(at.UnixMilli()); a.started.Load() != minute {
		a.started.Store(minute)
	}
	a.waits[i].Add(1)
}

// Completed notes that a job has completed.
func (a *Activity) Completed(at time.Time) {
	a.errors.end()
	if ms := at.UnixMilli(); a.last.Load() < ms {
		a.first.CompareAndSwap(0, ms)
		a.last.Store(ms)
	}
}

// Ran notes the start and the end of the attempt that has completed a job.
func (a *Activity) Ran(start blame.Millis, end time.Time) {
	start = min(start, end.UnixMilli()) // fences never go back, but a clock can
	if a.newestStart.Load() < start {
		a.newestStart.Store(start)
	}
	took := end.UnixMilli() - start
	if a.longest.Load() < took {
		a.longest.Store(took)
	}
	a.took.Add(took)
	a.completed.Add(1)
}

// Failed counts an attempt of a job that has ended with an error or a crash. text is the error in one line.
func (a *Activity) Failed(at time.Time, job, text string) {
	a.failed.Add(1)
	a.errors.add(at, job, text)
}

// HasCompleted reports whether a job has completed since the last SendActivity.
func (a *Activity) HasCompleted() bool { return a.last.Load() > 0 }

// Died notes that a job is dead.
func (a *Activity) Died() {
	a.first.Store(0)
	a.died.Store(true)
}

// The sorted set worked records when jobs of each kind last completed: see Worked.
const (
	workedKept = 24 * time.Hour // how long the key worked outlives the last completion in its queue
	MaxWorked  = 3000           // members kept in the key worked: three for each of the 1,000 most recent kinds
)

// SendActivity sends what the activities have collected to Redis, and resets them. It makes no call if nothing has
// happened. After an error the numbers are lost, because a repeat could count them twice.
func (c Store) SendActivity(ctx context.Context, all []*Activity) error {
	grown := map[string]bool{} // queues with a new kind
	for some := range slices.Chunk(all, store.QueuesAtOnce) {
		added := map[*Activity]*redis.IntCmd{}
		err := c.Force(ctx, func(pipe store.Pipe) {
			for _, a := range some {
				for i := range a.waits {
					if jobs := a.waits[i].Swap(0); jobs > 0 {
						pipe.HIncrBy(ctx, c.Keys.Of(a.Queue, "minutes"), fmt.Sprint(a.started.Load(), " ", waitNames[i]), jobs)
					}
				}
				worked := c.Keys.Of(a.Queue, "worked")
				if a.died.Swap(false) {
					pipe.ZRem(ctx, worked, "first "+a.Kind)
				}
				if last := a.last.Swap(0); last > 0 {
					if first := a.first.Swap(0); first > 0 {
						pipe.ZAddLT(ctx, worked, redis.Z{Score: float64(first), Member: "first " + a.Kind})
					}
					added[a] = pipe.ZAddGT(ctx, worked, redis.Z{Score: float64(last), Member: "last " + a.Kind},
						redis.Z{Score: float64(min(cmp.Or(a.newestStart.Load(), last), last)), Member: "start " + a.Kind})
					c.sendLongest(ctx, pipe, a, last, a.longest.Swap(0))
					pipe.Expire(ctx, worked, workedKept)
				}
			}
		})
		if err != nil {
			return store.Wrap("send activity", "", "", err)
		}
		for a, members := range added {
			if members.Val() > 0 || members.Err() != nil { // on a full Redis the reply is unknown
				grown[a.Queue] = true
			}
		}
	}
	for queue := range grown {
		if err := c.trimWorked(ctx, queue); err != nil {
			return store.Wrap("send activity", queue, "", err)
		}
	}
	return errors.Join(c.sendKindRuns(ctx, all), c.sendErrors(ctx, all))
}

// trimWorked removes the oldest members of the key worked, so that MaxWorked remain. It needs two commands, because
// ZREMRANGEBYRANK is not among the commands that Kelpie's Redis user must be allowed to run.
func (c Store) trimWorked(ctx context.Context, queue string) error {
	key := c.Keys.Of(queue, "worked")
	old, err := c.Redis.ZRange(ctx, key, 0, -MaxWorked-1).Result()
	if err != nil || len(old) == 0 {
		return err
	}
	return c.Redis.ZRem(ctx, key, old).Err()
}

// Worked says when jobs of a kind have completed. Nodes report it every 10 s.
type Worked struct {
	First time.Time // the first completion since a node last reported a dead job of the kind
	Last  time.Time
}

// Since returns the time from which jobs of the kind have completed again, given the time at which its last
// job died. That is First if it is after died, and otherwise Last. It returns false if no job has completed
// after died.
func (w Worked) Since(died time.Time) (time.Time, bool) {
	if w.First.After(died) {
		return w.First, true
	}
	return w.Last, w.Last.After(died)
}

// Worked returns the completions of a queue by kind, with one command.
func (c Store) Worked(ctx context.Context, queue string) (map[string]Worked, error) {
	list, err := c.Redis.ZRangeWithScores(ctx, c.Keys.Of(queue, "worked"), -MaxWorked, -1).Result()
	return WorkedOf(list), store.Wrap("read completions", queue, "", err)
}

// WorkedOf parses the members of a queue's sorted set worked, and returns the completion times by kind.
func WorkedOf(list []redis.Z) map[string]Worked {
	out := map[string]Worked{}
	for _, z := range list {
		which, kind, _ := strings.Cut(fmt.Sprint(z.Member), " ")
		w, at := out[kind], time.UnixMilli(int64(z.Score)).UTC()
		if which == "first" {
			w.First = at
		} else if which == "last" {
			w.Last = at
		}
		out[kind] = w
	}
	return out
}
