package overview

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/ops/stuck"
	"github.com/kelpiehq/kelpie/internal/ops/view"
	"github.com/kelpiehq/kelpie/internal/store"
)

// The overview shows how many jobs each queue holds in each state, but one poll counts at most 30 queues. With more
// queues, a poll first reads a cheap version of each queue, which is a text made of its counters. It then counts
// the most urgent queues: those that somebody is looking at, then those whose version has changed.

const (
	countsPerCall   = 30
	versionsPerPoll = 3 * queuesPerCall
)

// queueState is what the reader knows of one queue. Most fields belong to one background task, and say when it last
// read the queue (...At) and what the queue looked like then (...For).
type queueState struct {
	Queue
	version      string // its version at the last count
	changed      bool   // it has changed since the last count
	shown        bool
	countedAt    time.Time
	historyUntil time.Time
	dead         deadIndex
	groupsFor    groupVersion // at the last read of its groups
	groupsAt     time.Time
	leftAt       time.Time
	errorsAt     time.Time
	unservedAt   time.Time
	unservedFor  []string // the kinds that were counted then
	hasMoves     bool     // jobs are on their way to another queue
	movesAt      time.Time
	deadEdits    string // changes when dead jobs get another kind, or arrive from another queue
	search       stuck.Search
	searchedAt   time.Time // by Redis's clock
	searchedFor  string    // its version then
	searchFailed bool
}

func (r *reader) readNames(ctx context.Context) error {
	names, err := r.store.QueueNames(ctx)
	if err != nil {
		return err
	}
	r.dead, r.queues = nil, view.Map(names, func(name string) *queueState {
		if i, ok := slices.BinarySearchFunc(r.queues, name, func(q *queueState, name string) int { return cmp.Compare(q.Name, name) }); ok {
			return r.queues[i]
		}
		return &queueState{Queue: Queue{QueueInfo: store.QueueInfo{Name: name}, Counting: true}, changed: true}
	})
	return nil
}

// readVersions marks the queues that have changed since their last count. It does nothing if there are so few
// queues that one call counts them all.
func (r *reader) readVersions(ctx context.Context) error {
	if len(r.queues) <= countsPerCall {
		return nil
	}
	r.nextVersion %= len(r.queues)
	some := first(slices.Concat(r.queues[r.nextVersion:], r.queues[:r.nextVersion]), versionsPerPoll)
	if r.store.Cluster != nil {
		some = first(some, clusterVersionsPerPoll)
	}
	r.nextVersion += len(some)
	for rest := filter(some, func(q *queueState) bool { return !q.changed || q.version == "" && !q.Broken }); len(rest) > 0; {
		versions, err := survey(ctx, r.store, "version", rest, []string{"meta"})
		if err != nil {
			return err
		}
		for i, q := range rest[:len(versions)] {
			v := versions.Str(i)
			if q.Counting { // a queue without counters has never had a job
				q.version, q.Counting = v, v == "" || strings.TrimSpace(v) != ""
			}
			q.changed = q.Counting || !q.Broken && v != q.version || q.Away && v != ""
		}
		rest = rest[len(versions):]
	}
	return nil
}

func (r *reader) readChanged(ctx context.Context) (bool, error) {
	changed := filter(r.queues, func(q *queueState) bool { return q.changed })
	return len(changed) > 0, r.readCounts(ctx, changed)
}

// urgency ranks a queue for counting; the highest value goes first. Unchanged queues get their turn too, because
// some changes of state leave the version as it is, and because the figures for the last minute grow old.
func (q *queueState) urgency(now time.Time) time.Duration {
	age := min(now.Sub(q.countedAt), time.Hour)
	if q.shown {
		age += 3 * time.Hour
	}
	switch {
	case q.changed:
		return age + time.Hour
	case q.Active > 0 || q.LastMinute != store.Flow{}:
		return age + 10*time.Second
	}
	return age
}

var countKeys = strings.Fields("meta jobs waiting fifo gaps delayed active completed dead cancelled minutes groups turns saved")

// readCounts counts the most urgent of these queues.
func (r *reader) readCounts(ctx context.Context, queues []*queueState) error {
	if len(queues) == 0 {
		return nil
	}
	now := time.Now()
	queues = slices.SortedFunc(slices.Values(queues), func(a, b *queueState) int {
		return cmp.Or(cmp.Compare(b.urgency(now), a.urgency(now)), len(b.version)-len(a.version)) // large counters first
	})
	replies, err := survey(ctx, r.store, "counts", first(queues, countsPerCall), countKeys)
	for i, q := range queues[:len(replies)] {
		reply := replies.List(i)
		q.QueueInfo, q.version, q.countedAt = parseCounts(q.Name, reply), reply.Str(0), now
		meta := parseHash(reply.List(1))
		q.oldestKind, q.isQuiet = reply.Str(10), reply.Int(14) == 1
		q.claimedAt = time.UnixMicro(jobdata.ParseInt(meta["fence"]))
		q.hasMoves, q.deadEdits = meta["transfers"] != "", meta["dead_edits"]
		q.Broken, q.Counting, q.changed = reply == nil, false, false
		if q.Waiting > 0 && q.Throttled == 0 && q.oldestKind == "" {
			r.readHiddenAge(ctx, q)
		}
	}
	return err
}

// readHiddenAge reads the age of the oldest waiting job if many removed jobs stand before it, because survey.lua
// does not look that far. After an error, the age stays unknown until the next count.
func (r *reader) readHiddenAge(ctx context.Context, q *queueState) {
	if infos, err := r.store.Describe(ctx, q.Name); err == nil {
		q.OldestWaiting = infos[0].OldestWaiting
	}
}

func parseCounts(name string, r store.Reply) store.QueueInfo {
	q := store.QueueInfoOf(name, parseHash(r.List(1)))
	q.Waiting, q.Delayed, q.Active, q.Completed, q.Dead, q.Cancelled = r.Int(2), r.Int(3), r.Int(4), r.Int(5), r.Int(6), r.Int(7)
	q.OldestWaiting, q.NextDue = time.Duration(max(r.Int(8), 0))*time.Millisecond, time.Duration(r.Int(9))*time.Millisecond
	q.LastMinute, q.Throttled = store.Flow{In: r.Int(11), Out: r.Int(12)}, min(q.Throttled, q.Waiting)
	if q.Throttled > 0 {
		q.OldestThrottled = time.Duration(max(r.Int(13), 0)) * time.Millisecond
	}
	return q
}
