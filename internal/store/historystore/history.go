package historystore

import (
	"context"
	"math"
	"slices"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/store"
)

// The charts of the dashboard show how many jobs were enqueued, completed and failed in the last hour, day and
// week, and how long jobs have waited. A History contains these numbers for one queue, or for all queues together.
// It is read from a single key, which the sweeper brings up to date once a minute: see historyslots.go.

// Counts says what happened to jobs within some time.
type Counts struct {
	Enqueued, Completed, Failed, Retried, Dead, Stalled, Promoted int64
	Cancelled                                                     int64 // expired jobs included
}

// Ended returns how many jobs have left the queue.
func (c Counts) Ended() int64 { return c.Completed + c.Dead + c.Cancelled }

func (c Counts) Plus(o Counts) Counts {
	return Counts{c.Enqueued + o.Enqueued, c.Completed + o.Completed, c.Failed + o.Failed, c.Retried + o.Retried,
		c.Dead + o.Dead, c.Stalled + o.Stalled, c.Promoted + o.Promoted, c.Cancelled + o.Cancelled}
}

// Series divides a period into slots of the length Step, and contains the Counts of each slot, the oldest first.
type Series struct {
	Start time.Time // of the first slot
	Step  time.Duration
	Slots []Counts
}

// At returns when a slot begins.
func (s Series) At(i int) time.Time { return s.Start.Add(time.Duration(i) * s.Step) }

// Last adds up the newest n slots.
func (s Series) Last(n int) (sum Counts) {
	for _, c := range s.Slots[max(len(s.Slots)-n, 0):] {
		sum = sum.Plus(c)
	}
	return sum
}

// Sum adds up all slots.
func (s Series) Sum() Counts { return s.Last(len(s.Slots)) }

// WaitBounds are the upper bounds of the buckets of Waits. The last bucket also counts all
// longer waits.
var WaitBounds = [...]time.Duration{time.Millisecond, 10 * time.Millisecond, 100 * time.Millisecond,
	time.Second, 10 * time.Second, time.Minute, 10 * time.Minute, time.Hour}

// Waits counts jobs by how long they waited for their first attempt.
type Waits [len(WaitBounds)]int64

// Quantile returns the lowest of WaitBounds within which the share q (0 to 1) of the jobs has started. For example,
// if Quantile(0.9) is one second, at least 90 % of the jobs have waited for a second or less. It returns 0 if there
// are no jobs.
func (w Waits) Quantile(q float64) time.Duration {
	var all, seen int64
	for _, n := range w {
		all += n
	}
	for i, n := range w {
		seen += n
		if n > 0 && float64(seen) >= math.Ceil(q*float64(all)) {
			return WaitBounds[i]
		}
	}
	return 0
}

// History is the past of a queue, or of all queues. It changes once a minute.
type History struct {
	Until time.Time // the end of the last minute that the sweeper has added: see Store.Fold
	Hour  Series    // 60 finished minutes
	Day   Series    // 96 quarters of an hour; the last one may be incomplete
	Week  Series    // 168 hours; the last one may be incomplete
	Waits []Waits   // for each slot of Hour
}

// Waited adds up the waits of the last n minutes.
func (h History) Waited(n int) (sum Waits) {
	for _, w := range h.Waits[max(len(h.Waits)-n, 0):] {
		for i := range w {
			sum[i] += w[i]
		}
	}
	return sum
}

// History returns the history of a queue. For jobdata.SharedName it returns the sum of all queues. All slots are
// zero if the queue has had no jobs, or if the key of its history has the wrong type.
func (c Store) History(ctx context.Context, queue string) (History, error) {
	now, err := c.ServerTime(ctx, jobdata.SharedName)
	if err != nil {
		return History{}, store.Wrap("read the history", "", "", err)
	}
	var r *rates
	until := minuteOf(now)
	for _, q := range slices.Compact([]string{jobdata.SharedName, queue}) {
		value, err := c.Redis.Get(ctx, c.Keys.Of(q, "rates")).Result()
		if err != nil && !store.IsNil(err) && !store.IsWrongType(err) {
			return History{}, store.Wrap("read the history", "", "", err)
		}
		r = parseRates(value)
		if q == jobdata.SharedName && r.until > 0 { // Fold writes the sum last, and even if nothing has happened
			until = r.until
		}
	}
	ahead, _ := c.minutesAhead(ctx, queue) // an error is unlikely, because the queue's master has just answered
	return r.history(max(until+ahead, r.until)), nil
}

// HistoryOf parses the value of a queue's key rates, which stores its history. until is the Until of the
// combined history of all queues.
func HistoryOf(value string, until time.Time) History {
	r := parseRates(value)
	return r.history(max(minuteOf(until.UnixMilli()), r.until))
}

func minuteOf(ms int64) int64 { return ms / time.Minute.Milliseconds() }

func (r *rates) history(until int64) History {
	series := func(ring int) Series {
		shape := rings[ring]
		first := shape.first(until)
		s := Series{time.Unix(first*shape.step*60, 0).UTC(), time.Duration(shape.step) * time.Minute, make([]Counts, shape.slots)}
		for i := range s.Slots {
			n := r.slots[ring][first+int64(i)]
			s.Slots[i] = Counts{n[0], n[1], n[2], n[3], n[4], n[5], n[6], n[7]}
		}
		return s
	}
	h := History{Until: time.Unix(until*60, 0).UTC(), Hour: series(hourRing), Day: series(dayRing), Week: series(weekRing)}
	for minute := rings[waitRing].first(until); minute < until; minute++ {
		h.Waits = append(h.Waits, Waits(r.slots[waitRing][minute]))
	}
	return h
}
