package historystore

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/redis/rediscluster"
	"github.com/kelpiehq/kelpie/internal/store"
)

// The scripts count jobs for each minute in the hash minutes of their queue. A week of such counters would be large
// and slow to read. So once a minute the sweeper folds them into the queue's key rates, a compact string with the
// counts of the last hour, day and week. It also folds the sums of all queues into the shared key rates.
//
// A fold is safe to repeat, so it needs no script and no check of the sweeper's epoch. Suppose that minutes has
// counted 120 completions for 10:05, and rates has 100 for that minute. The fold then adds only the difference of
// 20 to the minute, to its quarter of an hour and to its hour. So a repeated fold adds nothing, and counts that
// arrive late are still added.
//
// A fold reads minutes before rates, and deletes counters only after it has written all rates. So each value that
// it writes is complete up to its time. If a former sweeper overwrites a newer value, the next fold adds the
// missing minutes again.

// slot contains the counters of one step of time: the fields of Counts in their order, or the buckets of Waits.
type slot [8]int64

// ring is the shape of a series. For example, the day consists of 96 slots with a step of 15 minutes.
type ring struct{ step, slots int64 }

// first returns the number of the oldest slot of a ring that ends before the minute until.
func (r ring) first(until int64) int64 { return (until-1)/r.step - r.slots + 1 }

const (
	hourRing = iota
	dayRing
	weekRing
	waitRing
)

var rings = [...]ring{hourRing: {1, 60}, dayRing: {15, 96}, weekRing: {60, 168}, waitRing: {1, 60}}

const (
	ratesKept    = 7 * 24 * time.Hour
	minutesKept  = 60 // for how many minutes the hash minutes keeps a counter
	waitsKept    = 5  // for how many minutes it keeps the counters of waiting times
	fieldsAtOnce = 500
	foldTimeout  = 10 * time.Minute
)

// rates is a value of the key rates. Minutes and slots are numbered from 1970.
type rates struct {
	until int64 // the first minute that is not folded
	slots [len(rings)]map[int64]slot
}

func newRates() *rates {
	r := &rates{}
	for i := range r.slots {
		r.slots[i] = map[int64]slot{}
	}
	return r
}

// encode returns the stored form of r, and whether all its counters are zero. The form begins with until. For each
// slot of each ring follows a byte with one bit for each counter that is not zero, and then these counters. All
// numbers are varints.
func (r *rates) encode() (b []byte, empty bool) {
	b, empty = binary.AppendUvarint(nil, uint64(r.until)), true
	for ring, shape := range rings {
		for i := range shape.slots {
			mask := len(b)
			b = append(b, 0)
			for bit, n := range r.slots[ring][shape.first(r.until)+i] {
				if n > 0 {
					b[mask] |= 1 << bit
					b, empty = binary.AppendUvarint(b, uint64(n)), false
				}
			}
		}
	}
	return b, empty
}

// parseRates undoes encode. A damaged value counts as empty.
func parseRates(value string) *rates {
	r, in := newRates(), strings.NewReader(value)
	until, err := binary.ReadUvarint(in)
	if err != nil || until > 1<<31 {
		return r
	}
	r.until = int64(until)
	for ring, shape := range rings {
		for i := range shape.slots {
			mask, err := in.ReadByte()
			for bit := 0; mask>>bit != 0 && err == nil; bit++ {
				if mask>>bit&1 == 1 {
					var n uint64
					n, err = binary.ReadUvarint(in)
					r.add(ring, shape.first(r.until)+i, bit, int64(n))
				}
			}
			if err != nil {
				return newRates()
			}
		}
	}
	return r
}

func (r *rates) add(ring int, number int64, counter int, n int64) {
	s := r.slots[ring][number]
	s[counter] += n
	r.slots[ring][number] = s
}

// counterNames and waitNames are the names of the counters in the hash minutes, in the order of a slot.
var (
	counterNames = []string{"enqueued", "completed", "failed", "retried", "dead", "stalled", "promoted", "cancelled"}
	waitNames    = []string{"w0", "w1", "w2", "w3", "w4", "w5", "w6", "w7"}
)

// count adds n to the counter with this name in a minute. It counts expired jobs as cancelled, and ignores unknown
// names.
func (r *rates) count(minute int64, name string, n int64) {
	if name == "expired" {
		name = "cancelled"
	}
	if i := slices.Index(counterNames, name); i >= 0 {
		r.add(hourRing, minute, i, n)
	} else if i := slices.Index(waitNames, name); i >= 0 {
		r.add(waitRing, minute, i, n)
	}
}

// fold brings r up to the minute until. counted contains the counters of the hash minutes. Where such a counter is
// higher than the same counter in r, fold adds the difference to the minute, and to the slots of the day and the
// week that contain the minute.
func (r *rates) fold(counted *rates, until int64) (changed bool) {
	if r.until > until+minutesKept { // the clock of Redis was set back
		r.until, changed = until, true
	}
	for _, ring := range []int{hourRing, waitRing} {
		for minute, s := range counted.slots[ring] {
			if minute < rings[ring].first(r.until) || minute >= until {
				continue
			}
			for i, had := range r.slots[ring][minute] {
				if more := s[i] - had; more > 0 {
					changed = true
					r.add(ring, minute, i, more)
					if ring == hourRing {
						r.add(dayRing, minute/rings[dayRing].step, i, more)
						r.add(weekRing, minute/rings[weekRing].step, i, more)
					}
				}
			}
		}
	}
	r.until = max(r.until, until)
	return changed
}

// Fold adds the counters of each minute that ended before now to the History of each queue, and to that of
// all queues. It deletes counters that are older than an hour, and has Redis index the hashes of busy queues.
// queues must list all queues. A queue that was idle for an hour costs one HLEN. Fold skips a queue that has a
// key of the wrong type or whose Redis master is unavailable. The error names the first such queue.
func (c Store) Fold(ctx context.Context, queues []string, now time.Time) error {
	ctx, cancel := context.WithTimeout(ctx, foldTimeout)
	defer cancel()
	until, sum, old := minuteOf(now.UnixMilli()), newRates(), map[string][]string{}
	var broken error
	var busy []string
	for _, q := range c.withMinutes(ctx, queues) {
		fields, isBusy, err := c.foldQueue(ctx, q, until, sum)
		if isBusy {
			busy = append(busy, q)
		}
		switch err = store.Wrap("fold", q, "", err); {
		case err == nil:
			old[q] = fields
		case errors.Is(err, jobdata.ErrWrongType), c.IsMasterAway(err):
			broken = cmp.Or(broken, err)
		default:
			return err
		}
	}
	if err := c.foldInto(ctx, jobdata.SharedName, sum, until); err != nil {
		return store.Wrap("fold", "", "", err)
	}
	for q, fields := range old {
		for some := range slices.Chunk(fields, fieldsAtOnce) {
			if err := c.Redis.HDel(ctx, c.Keys.Of(q, "minutes"), some...).Err(); err != nil {
				return store.Wrap("fold", q, "", err)
			}
		}
	}
	c.indexHashes(ctx, busy)
	return broken
}

// withMinutes returns the queues that have counters or cannot be read.
func (c Store) withMinutes(ctx context.Context, queues []string) (busy []string) {
	for some := range slices.Chunk(queues, store.QueuesAtOnce) {
		pipe := c.Pipeline()
		sizes := make([]*redis.IntCmd, len(some))
		for i, q := range some {
			sizes[i] = pipe.HLen(ctx, c.Keys.Of(q, "minutes"))
		}
		store.SendPipeline(ctx, pipe)
		for i, q := range some {
			if sizes[i].Val() > 0 || sizes[i].Err() != nil {
				busy = append(busy, q)
			}
		}
	}
	return busy
}

// foldQueue folds the counters of a queue, adds them to sum, and returns the fields of the hash minutes that are
// old enough to delete. isBusy reports whether the queue had so many jobs in the last minute that its hashes are
// worth an index: see hashindex.go.
func (c Store) foldQueue(ctx context.Context, queue string, until int64, sum *rates) (old []string, isBusy bool, err error) {
	ahead, err := c.minutesAhead(ctx, queue)
	if err != nil {
		return nil, false, err
	}
	fields := map[string]int64{} // a scan can return a field twice
	for cursor, more := uint64(0), true; more; more = cursor != 0 {
		var page []string
		if page, cursor, err = rediscluster.Whole(c.Redis).HScan(ctx, c.Keys.Of(queue, "minutes"), cursor, "", fieldsAtOnce).Result(); err != nil {
			return nil, false, err
		}
		for i := 0; i+1 < len(page); i += 2 {
			fields[page[i]] = jobdata.ParseInt(page[i+1])
		}
	}
	counted := newRates()
	for field, n := range fields {
		number, name, _ := strings.Cut(field, " ")
		minute := jobdata.ParseInt(number)
		counted.count(minute, name, n)
		sum.count(minute, name, n)
		if age := min(until, until+ahead) - minute; age > minutesKept || age > waitsKept && slices.Contains(waitNames, name) {
			old = append(old, field)
		}
	}
	last := counted.slots[hourRing][until+ahead-1]
	enqueued, completed := last[0], last[1]
	return old, enqueued+completed >= busyMinute, c.foldInto(ctx, queue, counted, until+ahead)
}

// minutesAhead returns by how many minutes the clock of a queue's master is ahead of the clock of the master with
// the shared keys. A counter keeps the minute of its own clock, even in the sum of all queues. If it were shifted
// by this difference, it would be counted twice whenever the difference changed.
func (c Store) minutesAhead(ctx context.Context, queue string) (int64, error) {
	if c.ClockOf(queue) == c.ClockOf(jobdata.SharedName) {
		return 0, nil
	}
	own, err := c.AskTime(ctx, queue)
	if err != nil {
		return 0, err
	}
	shared, err := c.AskTime(ctx, jobdata.SharedName)
	if err != nil {
		return 0, err
	}
	return int64(own.Sub(shared).Round(time.Minute) / time.Minute), nil
}

func (c Store) foldInto(ctx context.Context, queue string, counted *rates, until int64) error {
	key := c.Keys.Of(queue, "rates")
	before, err := c.Redis.Get(ctx, key).Result()
	if err != nil && !store.IsNil(err) {
		return err
	}
	r := parseRates(before)
	hasChanged := r.fold(counted, until)
	isStoredTotal := queue == jobdata.SharedName && before != "" // written again even if the fold has changed nothing
	if !hasChanged && !isStoredTotal {
		return nil
	}
	value, empty := r.encode()
	if empty {
		return c.Redis.Del(ctx, key).Err()
	}
	return c.Redis.Set(ctx, key, value, ratesKept).Err()
}
