package history

import (
	"context"
	"errors"
	"path/filepath"
	"slices"
	"sort"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"
	"golang.org/x/sys/unix"

	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/nodestore"
	"github.com/kelpiehq/kelpie/queue"
)

// Producers, handlers and faults write their own parts of a run's history. The Recorder adds what only Redis knows:
// the logs of the queues, samples of the cluster's state, and readings of Redis's clock. Faults take Redis away on
// purpose, so a failed read does not stop the recording.
//
// The judge later uses Clock, which is built from those readings, to tell whether an event in Redis came before or
// after a fault on this machine.

// How often the recorder reads, and how long a read may take.
const (
	logEvery    = 50 * time.Millisecond
	sampleEvery = 250 * time.Millisecond
	clockEvery  = 250 * time.Millisecond

	readTimeout = 2 * time.Second  // limits one read during the run
	ending      = 10 * time.Second // limits the last read of the logs
)

// ClusterLog is the name of the log that records sessions, the sweeper's lock and epochs.
const ClusterLog = "cluster"

// Recorder writes log.jsonl, samples.jsonl and clock.jsonl of a run. All fields must be set. The caller closes the
// connections.
type Recorder struct {
	Dir    string
	Queues []string
	Space  *queue.Client // a client of Redis
	Redis  redis.UniversalClient
	Clock  redis.UniversalClient // another connection, so that no other call delays a reading
}

// Run records until ctx ends. It then reads the logs to their end, and returns nil if that succeeds. Run returns
// earlier only if a file cannot be written.
func (c *Recorder) Run(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	record := func(file string, run func(context.Context, *Writer) error) error {
		defer cancel()
		w, err := Append(filepath.Join(c.Dir, file))
		if err != nil {
			return err
		}
		return errors.Join(run(ctx, w), w.Close())
	}
	var logs, samples, clock error
	var wg sync.WaitGroup
	wg.Go(func() { logs = record(LogFile, c.recordLogs) })
	wg.Go(func() { samples = record(SamplesFile, c.recordSamples) })
	wg.Go(func() { clock = record(ClockFile, c.recordClock) })
	wg.Wait()
	return errors.Join(logs, samples, clock)
}

// repeat calls the function "look" at the interval "every", until ctx ends or the function fails. It tells the
// function by how much the timer was late.
func repeat(ctx context.Context, every time.Duration, look func(ctx context.Context, late time.Duration) error) error {
	next := time.Now()
	for Sleep(ctx, time.Until(next)) == nil {
		start := time.Now()
		bounded, stop := context.WithTimeout(ctx, readTimeout)
		err := look(bounded, max(start.Sub(next), 0))
		stop()
		if err != nil {
			return err
		}
		next = start.Add(max(every, time.Since(start)))
	}
	return nil
}

// recordClock writes pairs of the two clocks. It leaves out a reading that failed.
func (c *Recorder) recordClock(ctx context.Context, w *Writer) error {
	return repeat(ctx, clockEvery, func(ctx context.Context, _ time.Duration) error {
		tick := Tick{T: Now()}
		at, err := c.Clock.Time(ctx).Result()
		if err != nil {
			return nil
		}
		tick.After, tick.US = Now(), at.UnixMicro()
		return w.Write(tick)
	})
}

// recordSamples writes what an operator would see. If Redis did not answer in time, the sample contains the error
// instead.
func (c *Recorder) recordSamples(ctx context.Context, w *Writer) error {
	return repeat(ctx, sampleEvery, func(ctx context.Context, late time.Duration) error {
		s, err := c.takeSample(ctx)
		if err != nil {
			s = Sample{Error: err.Error()}
		}
		s.T, s.Timer = Now(), late.Microseconds()
		return w.Write(s)
	})
}

func (c *Recorder) takeSample(ctx context.Context) (s Sample, err error) {
	queues, err := c.Space.Queues(ctx)
	if err != nil {
		return s, err
	}
	s = Sample{Jobs: map[string]int64{}, Totals: map[string]int64{}, Active: map[string]int{}, Members: map[string]int{}}
	for _, q := range queues {
		for state, n := range sizes(q) {
			s.Jobs[string(state)] += n
		}
		for name, n := range Counters(q.Totals) {
			s.Totals[name] += n
		}
	}
	nodes, err := nodestore.Of(c.Space).Nodes(ctx)
	if err != nil {
		return s, err
	}
	since := map[string]time.Time{}
	for _, n := range nodes {
		if n.Sweeper {
			s.Sweeper, s.Epoch = n.Session, n.Epoch
		}
		if slices.ContainsFunc(n.Breakers, func(b nodestore.BreakerInfo) bool { return b.Open }) {
			s.Pausing = append(s.Pausing, n.Name)
		}
		if slices.ContainsFunc(n.Breakers, func(b nodestore.BreakerInfo) bool { return b.CompletedElsewhere }) {
			s.Blamed = append(s.Blamed, n.Name)
		}
		if !n.Since.Before(since[n.Name]) { // of several sessions with this node name, take the newest
			since[n.Name], s.Members[n.Name] = n.Since, n.KnownMembers()
		}
	}
	return s, c.holdings(ctx, &s)
}

// holdings reads how many jobs each session holds, and Redis's memory.
func (c *Recorder) holdings(ctx context.Context, s *Sample) error {
	pipe := c.Redis.Pipeline()
	tokens := make([]*redis.StringSliceCmd, len(c.Queues)) // small: at most one token for each worker
	for i, q := range c.Queues {
		tokens[i] = pipe.HVals(ctx, store.Of(c.Space).Key(q, string(queue.Active)))
	}
	info := pipe.InfoMap(ctx, "memory")
	if _, err := pipe.Exec(ctx); err != nil {
		return err
	}
	for _, cmd := range tokens {
		for _, token := range cmd.Val() {
			_, session, _ := strings.Cut(token, " ")
			s.Active[session]++
		}
	}
	s.Memory, _ = strconv.ParseInt(info.Val()["Memory"]["used_memory"], 10, 64) // 0: not in this reply
	return nil
}

func sizes(q queue.QueueInfo) map[queue.State]int64 {
	return map[queue.State]int64{
		queue.Waiting: q.Waiting, queue.Delayed: q.Delayed, queue.Active: q.Active,
		queue.Completed: q.Completed, queue.Dead: q.Dead, queue.Cancelled: q.Cancelled,
	}
}

// Counters returns the counters of a queue by their names in Redis.
func Counters(t queue.Totals) map[string]int64 {
	return map[string]int64{
		"enqueued": t.Enqueued, "completed": t.Completed, "failed": t.Failed, "retried": t.Retried, "stalled": t.Stalled,
		"dead": t.Dead, "cancelled": t.Cancelled, "stale": t.Stale, "promoted": t.Promoted, "revived": t.Revived,
		"dropped": t.Dropped, "orphans": t.Orphans, "strays": t.Strays, "claimed": t.Claimed, "removed": t.Removed,
		"expired": t.Expired, "refused": t.Refused,
	}
}

// Now returns microseconds of this machine's monotonic clock, which all its
// processes share.
func Now() int64 {
	var t unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_MONOTONIC, &t); err != nil {
		panic(err) // every kernel that runs Go has this clock
	}
	return t.Nano() / 1000
}

// Clock translates between this machine's clock and Redis's clock. The zero value has no readings, and cannot
// translate.
type Clock struct{ ticks []Tick }

// NewClock returns a Clock that uses these paired readings, which may be in any order.
func NewClock(ticks []Tick) *Clock {
	c := &Clock{ticks: slices.Clone(ticks)}
	slices.SortFunc(c.ticks, func(a, b Tick) int { return int(a.T - b.T) })
	return c
}

// Redis returns what Redis's clock showed at the local time t. The result "wrong" is the most µs by which that time
// may be off in either direction. ok is false if there are no readings.
func (c *Clock) Redis(t int64) (us, wrong int64, ok bool) {
	i := sort.Search(len(c.ticks), func(i int) bool { return c.ticks[i].T > t })
	best, ok := c.best(i)
	if !ok {
		return 0, 0, false
	}
	middle := (best.T + best.After) / 2
	return best.US + t - middle, (best.After-best.T+1)/2 + 1, true
}

// best returns the most exact of the ten readings around index i, which is the reading that took the least time.
func (c *Clock) best(i int) (Tick, bool) {
	near := c.ticks[max(0, i-5):min(len(c.ticks), i+5)]
	if len(near) == 0 {
		return Tick{}, false
	}
	return slices.MinFunc(near, func(a, b Tick) int { return int((a.After - a.T) - (b.After - b.T)) }), true
}

// Local translates a time of Redis's clock to this machine's clock. It is the inverse of the method Redis.
func (c *Clock) Local(us int64) (t, wrong int64, ok bool) {
	i := sort.Search(len(c.ticks), func(i int) bool { return c.ticks[i].US > us })
	best, ok := c.best(i)
	if !ok {
		return 0, 0, false
	}
	return (best.T+best.After)/2 + us - best.US, (best.After-best.T+1)/2 + 1, true
}

// Sleep waits for d and returns nil. If ctx ends first, it returns the cause.
func Sleep(ctx context.Context, d time.Duration) error {
	if d <= 0 {
		return context.Cause(ctx)
	}
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
