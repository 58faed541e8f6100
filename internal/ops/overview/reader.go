package overview

import (
	"cmp"
	"context"
	"errors"
	"math/bits"
	"slices"
	"sync/atomic"
	"time"

	"github.com/kelpiehq/kelpie/internal/features/scheduler"
	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/redis/sentinel"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/historystore"
	"github.com/kelpiehq/kelpie/queue"
)

// A reader does the Redis work of a Monitor, and remembers the results from one poll to the next. Reading
// everything each time would cost too much. So poll reads only what must be current, and work spends the remaining
// budget on background tasks, which take turns in short steps. Then snapshot combines all that is known, and runs
// the rules that find problems.

// reader holds what is known of a namespace. Only one goroutine may use it.
type reader struct {
	client *queue.Client
	store  *store.Store
	known  Snapshot // the fields that come straight from Redis
	cluster

	queues        []*queueState // sorted by name
	nextVersion   int           // index of the queue whose version is read next
	nextTask      int
	dead          []DeadGroup // the groups of dead jobs of all queues; nil after a change
	away          int         // queues whose master is away
	schedulesAway []string    // queues whose schedules are missing
	schedulesAt   time.Time   // when the schedules were read, by the clock of Redis
	checker       scheduler.Checker
	flowSearch    flowSearch
	info          map[string]string
	refusal       error                  // why Redis has refused the last write, or nil
	unread        map[string]failedRead  // by Unknown.What
	inspected     chan *sentinel.Reserve // receives the result of the running inspection of the Sentinels

	polledAt, serverDue, refusalDue, mastersDue, reserveDue, historyDue, schedulesDue, outboxesDue, flowsDue, sizesDue time.Time
}

func newReader(c *queue.Client) *reader {
	return &reader{client: c, store: store.Of(c), known: *emptySnapshot(), cluster: cluster{parts: map[string]part{}}, unread: map[string]failedRead{}}
}

// poll reads what must be current: the nodes, and the counts that have changed.
func (r *reader) poll(ctx context.Context, shown map[string]bool) error {
	paused := time.Since(r.polledAt) > linger
	if paused {
		r.noSweeperSince = time.Time{}
	}
	r.readReserve(ctx)
	if err := r.readCluster(ctx); err != nil {
		return err
	}
	r.polledAt = time.Now()
	if away := len(filter(r.queues, func(q *queueState) bool { return q.Away })); away != r.away {
		r.away, r.mastersDue, r.schedulesDue = away, time.Time{}, time.Time{}
	}
	r.readMasters(ctx)
	for _, q := range r.queues {
		q.shown = shown[q.Name]
		r.locate(&q.Queue)
	}
	if err := r.readVersions(ctx); err != nil {
		return err
	}
	for _, q := range r.queues {
		q.Counting = q.Counting || paused && q.changed // its counts are too old
	}
	return r.readCounts(ctx, r.queues)
}

// task is a part of the background work.
type task struct {
	what string // what the task reads; see Unknown.What
	// step does one short piece of the task, and reports whether there was anything to do.
	step func(*reader, context.Context) (bool, error)
}

var tasks = []task{
	{ofQueues, (*reader).readChanged}, {ofHistory, (*reader).readTotalHistory}, {ofHistory, (*reader).readHistories},
	{"the dead jobs", (*reader).readDead}, {"the dead jobs", (*reader).readWorks}, {"the groups", (*reader).readGroups},
	{ofStuckJobs, (*reader).readStuck}, {ofSchedules, (*reader).readSchedules},
	{ofFlows, (*reader).readFlows}, {ofFlows, (*reader).readStuckFlows},
	{ofRedis, (*reader).readServer}, {ofRedis, (*reader).readRefusal}, {ofRedis, (*reader).readSizes},
	{"the outboxes", (*reader).readOutboxes}, {"the circuit breakers", (*reader).readLeft}, {"the kinds", (*reader).readErrors},
	{"the kinds", (*reader).readUnserved}, {"the moves between queues", (*reader).readMoves},
}

// work runs the tasks in turn, until no task has work left or more returns false. Two errors do not stop it. A key
// of the wrong type only makes the figures of one task unknown. And a master that is away is reported as a problem
// of its own.
func (r *reader) work(ctx context.Context, more func(done int) bool) error {
	for done, idle := 0, 0; idle < len(tasks) && more(done); {
		t := tasks[r.nextTask]
		worked, err := t.step(r, ctx)
		r.nextTask = (r.nextTask + 1) % len(tasks)
		if errors.Is(err, queue.ErrWrongType) {
			r.noteUnread(t.what, err)
		} else if err != nil && !r.store.IsMasterAway(err) {
			return err
		}
		if idle++; worked {
			done, idle = done+1, 0
		}
	}
	return nil
}

// due reports whether the time has come, and then sets the next one.
func due(at *time.Time, interval time.Duration) bool {
	if time.Now().Before(*at) {
		return false
	}
	*at = time.Now().Add(interval)
	return true
}

func (r *reader) readTotalHistory(ctx context.Context) (bool, error) {
	if !due(&r.historyDue, 3*time.Second) {
		return false, nil
	}
	h, err := historystore.Of(r.store).History(ctx, jobdata.SharedName)
	if err == nil {
		// the history was written for the first time, so read all queues again
		if old := r.known.Total.History; h.Until.Equal(old.Until) && h.Week.Sum() != old.Week.Sum() {
			for _, q := range r.queues {
				q.historyUntil = time.Time{}
			}
		}
		r.known.Total.History = h
	}
	return true, err
}

// readHistories reads the history of each queue whose history is not as recent as the total history of the
// namespace.
func (r *reader) readHistories(ctx context.Context) (bool, error) {
	until := r.known.Total.History.Until
	old := filter(r.queues, func(q *queueState) bool { return !q.Away && !q.historyUntil.Equal(until) })
	if len(old) == 0 {
		return false, nil
	}
	slices.SortStableFunc(old, func(a, b *queueState) int {
		return cmp.Or(trueFirst(a.shown, b.shown), a.historyUntil.Compare(b.historyUntil), busiestFirst(&a.Queue, &b.Queue))
	})
	old = first(old, commandsPerCall)
	values, err := survey(ctx, r.store, "command", old, []string{"rates"}, slices.Repeat([]any{"get", 0}, len(old))...)
	empty := historystore.HistoryOf("", until)
	for i := range values {
		if old[i].Away {
			continue
		}
		if old[i].History, old[i].historyUntil = empty, until; values.Str(i) != "" {
			old[i].History = historystore.HistoryOf(values.Str(i), until.Add(old[i].Ahead.Round(time.Minute)))
		}
	}
	return true, err
}

// readSchedules reads the schedules every 10 s. It reads them sooner after a change or a tick, while the newest job
// of a schedule is waiting or active, and while some schedules could not be read. After each read it pauses, so
// that on average it uses at most 4 commands and reads at most 100 schedules a second.
func (r *reader) readSchedules(ctx context.Context) (bool, error) {
	moving := r.schedulesAway != nil || slices.ContainsFunc(r.known.Schedules, func(s queue.ScheduleInfo) bool {
		return len(s.Upcoming) > 0 && s.Upcoming[0].Before(r.known.At) ||
			len(s.Runs) > 0 && slices.Contains([]queue.State{queue.Waiting, queue.Active}, s.Runs[0].State)
	})
	if late := time.Since(r.schedulesDue); late < 0 || !moving && late < 10*time.Second {
		return false, nil
	}
	var commands atomic.Int64
	all, err := r.client.Schedules(context.WithValue(ctx, counterKey{}, &commands))
	r.schedulesDue = time.Now().Add(time.Duration(commands.Load())*time.Second/4 + time.Duration(len(all))*time.Second/100)
	if away := store.AwayQueues(err); err == nil || away != nil || errors.Is(err, queue.ErrWrongType) {
		r.known.Schedules, r.known.Counting.Schedules, r.schedulesAway = all, false, away
		r.schedulesAt = r.known.At
		err = cmp.Or(r.checker.Load(ctx, r.store, r.live, err), err)
	}
	return true, err
}

func (r *reader) snapshot(err error) *Snapshot {
	s := r.known
	if s.Err = err; r.polledAt.IsZero() {
		return &s
	}
	s.Counting.History = s.Total.History.Until.IsZero()
	if !s.Counting.Schedules {
		s.SchedulesAge = max(s.At.Sub(r.schedulesAt), 0)
	}
	for _, state := range r.queues {
		q := state.Queue
		if q.Away {
			q.QueueInfo, q.OtherDead, s.Away = store.QueueInfo{Name: q.Name}, 0, append(s.Away, q.Name)
			q.otherInHour = 0
		}
		q.Nodes, q.Unserved = s.Served.NodesOf(q.Name), q.openJobs.Having(s.doubtfulKinds(&q))
		q.CountingDead = state.dead.counting(q.Dead) && !q.Away || q.Counting
		q.CountingGroups = q.groupVersion() != groupVersion{} && state.groupsAt.IsZero()
		q.CountingStuck = q.open() > 0 && !state.search.Done()
		q.suspects = state.search.Suspects
		if q.OldestWaiting > 0 && !state.changed {
			q.OldestWaiting += max(r.polledAt.Sub(state.countedAt), 0)
		}
		if q.OldestThrottled > 0 && !state.changed {
			q.OldestThrottled += max(r.polledAt.Sub(state.countedAt), 0)
		}
		s.Counting.History = s.Counting.History || state.historyUntil.IsZero() && !q.Away
		s.Queues = append(s.Queues, &q)
	}
	s.Total, s.Dead = sum(s.Queues), r.known.Flows.markUndo(withCulprits(r.deadGroups(), r.live))
	if s.Away != nil {
		s.Dead = filter(s.Dead, func(g DeadGroup) bool { _, away := slices.BinarySearch(s.Away, g.Queue); return !away })
	}
	s.Away = slices.Compact(slices.Sorted(slices.Values(append(s.Away, r.schedulesAway...))))
	s.Total.History = r.known.Total.History
	s.Counting.Nodes, s.Counting.Queues, s.Counting.Dead = false, s.Total.Counting, s.Total.CountingDead
	if err == nil {
		s.Reserve = WithNodes(s.Reserve, s.Nodes)
	}
	s.Counting.Reserve = r.store.Sentinel.IsUsed() && s.Reserve == nil
	slices.SortStableFunc(s.Queues, busiestFirst)
	s.Masters = withLoad(s.Masters, s.Queues)
	markHot(s.Masters, s.Queues)
	s.Unknown = r.unknown(&s)
	s.judge(facts{r.info, r.refusal, r.noSweeperSince, r.silences, r.checker.Problems(s.Schedules, r.live, s.At), r.checker.IsGone})
	slices.SortStableFunc(s.Queues, func(a, b *Queue) int { return trueFirst(a.Trouble != "", b.Trouble != "") })
	return &s
}

// busiestFirst orders queues by their traffic, and then by their size. It compares only powers of two, so that the
// rows of a table do not change places all the time.
func busiestFirst(a, b *Queue) int {
	size := func(n int64) int { return bits.Len64(uint64(n)) }
	return cmp.Or(size(b.LastMinute.In+b.LastMinute.Out)-size(a.LastMinute.In+a.LastMinute.Out),
		size(b.Waiting+b.Delayed+b.Active+b.Dead)-size(a.Waiting+a.Delayed+a.Active+a.Dead))
}

func trueFirst(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return -1
	}
	return 1
}
