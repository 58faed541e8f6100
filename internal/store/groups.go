package store

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/redis/rediscluster"
)

// lua/lanes.lua describes the data of groups.

// NoGroup is the name of the group that contains all jobs which were enqueued without a group.
const NoGroup = "-"

// HostGroup is a placeholder for the group of a webhook job. The enqueue replaces it with the group of the
// receiver, whose name is this prefix followed by the host of the URL.
const HostGroup = "host:"

// The upper limits of a hold (see Info.HoldGroup), of a group's weight, and of a numeric setting such as a
// concurrency limit.
const (
	MaxHold   = 24 * time.Hour
	MaxWeight = 1000
	MaxActive = 1_000_000_000
)

// Order makes the jobs of a group run one after the other, and selects what happens when one of them fails for
// good. With the zero value, the jobs can run concurrently.
type Order string

// Both orders run the jobs of a group one at a time. If a job becomes dead, OrderStrict blocks the group
// until that job is retried or removed, and OrderSkipDead starts the next job.
const (
	OrderStrict   Order = "strict"
	OrderSkipDead Order = "skip-dead"
)

// OrderLetters maps each order to the letter that stands for it in a job's header.
var OrderLetters = map[Order]string{OrderStrict: "s", OrderSkipDead: "k"}

// CheckGroup validates the name of a group.
func CheckGroup(name string) error {
	if !consists(name, ofID) {
		return fmt.Errorf("group %q: must be 1 to 100 printable ASCII characters without space%w", Shorten(name, 120), BadInput)
	}
	return nil
}

// GroupLimit contains new settings for a group, which is the set of a queue's jobs that share a group key. A nil
// field leaves that setting unchanged.
type GroupLimit struct {
	Active *int  // how many of the group's jobs may run at once, across all nodes; 0 means no limit
	Rate   *Rate // how fast the group's attempts may start; the zero Rate means no limit
	Weight *int  // the group's share of the workers, relative to other groups: 1 to 1000, default 1
}

// CheckGroupLimit names the first invalid field.
func CheckGroupLimit(l GroupLimit) error {
	switch {
	case l.Active != nil && (*l.Active < 0 || *l.Active > MaxActive):
		return fmt.Errorf("limit of active jobs %d: must be 0 to %d%w", *l.Active, MaxActive, BadInput)
	case l.Weight != nil && (*l.Weight < 1 || *l.Weight > MaxWeight):
		return fmt.Errorf("weight %d: must be 1 to %d%w", *l.Weight, MaxWeight, BadInput)
	case l.Rate != nil:
		return CheckRate("rate", *l.Rate)
	}
	return nil
}

// GroupState tells whether a group can start a job, and if it cannot, why not.
type GroupState string

// The states of a group. If several apply, the first in this list is reported. The head of a group is the ordered
// job that must end before any other job of the group can start.
const (
	GroupBlocked GroupState = "blocked" // the head has failed for good, and must be retried or removed
	GroupPaused  GroupState = "paused"  // a user has paused the group
	GroupInOrder GroupState = "order"   // the jobs wait for the head, or an ordered job waits for the active jobs
	GroupAtLimit GroupState = "limit"   // the group has reached its concurrency limit
	GroupHeld    GroupState = "held"    // a handler has paused the group for a time with Info.HoldGroup
	GroupAtRate  GroupState = "rate"    // the group has reached its rate limit
	GroupReady   GroupState = "ready"   // a job of the group can start
	GroupIdle    GroupState = "idle"    // the group has no waiting job
)

// GroupInfo is a snapshot of a group, which is the set of a queue's jobs that share a group key.
type GroupInfo struct {
	Name  string     // the group key
	State GroupState // whether the group can start a job, and if it cannot, why not
	// Waiting and Active count the group's jobs in these states. A new job is counted only once a node has sorted
	// it into its group.
	Waiting, Active int64
	// OldestWaiting is how long the oldest waiting job has waited since it was enqueued, became due or was resumed.
	OldestWaiting time.Duration
	// Until is the earliest time at which a job can start, if Info.HoldGroup or the rate limit delays the group.
	// Otherwise Until is zero.
	Until time.Time
	// Head is the id of the ordered job that the other jobs of the group wait for, or "".
	Head string
	// NoRetry explains why a dead head cannot be retried, such as "it has expired". Otherwise NoRetry is "".
	NoRetry string
	// Limit is how many of the group's jobs may run at once: the group's own setting, or else the queue's default
	// for groups. 0 means no limit.
	Limit    int
	Rate     Rate      // the group's own rate limit, or else the queue's default for groups
	Weight   int       // the group's share of the workers, relative to other groups; default 1
	PausedAt time.Time // when the group was paused; zero if it is not paused
	// NoRoom means that new jobs cannot be sorted into the group, and must wait. Each group keeps its waiting jobs
	// in a part of the queue called a lane. Either no lane is free, or this group's lane is full.
	NoRoom bool
}

// groupsAtOnce is how many groups one call reads.
const groupsAtOnce = 100

// Groups describes the named groups of a queue, in the order of names. An unknown group is idle.
func (c *Store) Groups(ctx context.Context, queue string, names ...string) ([]GroupInfo, error) {
	all := make([]GroupInfo, 0, len(names))
	for len(all) < len(names) {
		var args []any
		for _, name := range names[len(all):min(len(all)+groupsAtOnce, len(names))] {
			args = append(args, name)
		}
		r, err := c.Run(ctx, GroupsScript, queue, args...)
		if err == nil && len(r.List(2)) == 0 {
			err = fmt.Errorf("script groups: no records for %d groups", len(args))
		}
		if err != nil {
			return nil, Wrap("read groups", queue, "", err)
		}
		for i := range r.List(2) {
			all = append(all, parseGroup(names[len(all)], r.List(2).List(i), r))
		}
	}
	return all, nil
}

// parseGroup reads one group of a reply of groups.lua.
func parseGroup(name string, one, r Reply) GroupInfo {
	now := time.UnixMilli(r.Int(1)).UTC()
	g := GroupInfo{Name: name, State: GroupState(one.Str(0)), Waiting: one.Int(1), Active: one.Int(2), Head: one.Str(5), Weight: 1, NoRoom: one.Int(7) == 1}
	if since := one.Int(3); since > 0 {
		g.OldestWaiting = max(now.Sub(time.UnixMilli(since)), 0)
	}
	if until := time.UnixMilli(UnixMillis(time.UnixMicro(one.Int(4)))).UTC(); until.After(now) {
		g.Until = until
	}
	g.NoRetry = map[string]string{
		"X": "it has expired", "S": "a newer job has replaced it", "D": "job " + one.Str(9) + " has its unique key",
	}[one.Str(8)]
	if name != NoGroup {
		g.Limit, g.Rate = int(r.Int(3)), DecodeRate(r.Str(4))
	}
	for i, value := range strings.Fields(one.Str(6)) {
		switch {
		case value == "-":
		case i == 0:
			g.Limit = int(ParseInt(value))
		case i == 1:
			g.Rate = DecodeRate(value)
		case i == 2:
			g.Weight = int(ParseInt(value))
		case i == 3:
			g.PausedAt = time.UnixMilli(ParseInt(value)).UTC()
		}
	}
	return g
}

// GroupPage returns about 100 of the groups that have jobs or settings, sorted by name, and the
// cursor of the next page. The first cursor and the one after the last page are "". Pages have no
// order among each other, one may be empty before the end, and a group may be in two.
func (c *Store) GroupPage(ctx context.Context, queue, cursor string) (page []GroupInfo, next string, err error) {
	at, err := strconv.ParseUint(cmp.Or(cursor, "0"), 10, 64)
	if err != nil {
		return nil, "", fmt.Errorf("cursor %.40q: must come from the previous page%w", cursor, BadInput)
	}
	key := c.Keys.Of(queue, "groups")
	fields, at, err := rediscluster.Whole(c.Redis).HScan(ctx, key, at, "", 2*groupsAtOnce).Result()
	var names, configured []string
	for pair := range slices.Chunk(fields, 2) {
		if name, ok := strings.CutPrefix(pair[0], "set "); ok {
			configured = append(configured, name)
		} else if !strings.Contains(name, " ") {
			names = append(names, name)
		}
	}
	if len(configured) > 0 { // a group that has a record is listed with that
		var records []any
		records, err = c.Redis.HMGet(ctx, key, configured...).Result()
		for i, record := range records {
			if record == nil {
				names = append(names, configured[i])
			}
		}
	}
	if err != nil {
		return nil, "", Wrap("list groups", queue, "", err)
	}
	if at != 0 {
		next = strconv.FormatUint(at, 10)
	}
	slices.Sort(names)
	page, err = c.Groups(ctx, queue, slices.Compact(names)...)
	return page, next, err
}

// StoppedGroups returns the groups in state s, which must be GroupBlocked or GroupPaused. most limits their
// number.
func (c *Store) StoppedGroups(ctx context.Context, queue string, s GroupState, most int) ([]GroupInfo, error) {
	score := fmt.Sprint(map[GroupState]int64{GroupPaused: 1 << 51, GroupBlocked: 1 << 52}[s])
	names, err := c.Redis.ZRangeByScore(ctx, c.Keys.Of(queue, "timers"), &redis.ZRangeBy{Min: score, Max: score, Count: int64(most)}).Result()
	if err != nil {
		return nil, Wrap("list groups", queue, "", err)
	}
	all, err := c.Groups(ctx, queue, names...)
	return slices.DeleteFunc(all, func(g GroupInfo) bool { return g.State != s }), err
}

// BusiestGroup samples the active jobs of a queue and returns the group that is most frequent among them.
// active counts all of that group's active jobs. The name is "" if no group has an active job.
func (c *Store) BusiestGroup(ctx context.Context, queue string) (name string, active int64, err error) {
	key := c.Keys.Of(queue, "slots")
	sample, _, err := rediscluster.Whole(c.Redis).HScan(ctx, key, 0, "", 100).Result() // the embedded store answers HRANDFIELD in another form
	seen := map[string]int{}
	for slot := range slices.Chunk(sample, 2) {
		if id, group := slot[0], slot[1]; !strings.Contains(id, " ") {
			if seen[group]++; seen[group] > seen[name] {
				name = group
			}
		}
	}
	if name != "" {
		var counter string
		if counter, err = c.Redis.HGet(ctx, key, "active "+name).Result(); IsNil(err) {
			return "", 0, nil
		}
		count, _, _ := strings.Cut(counter, " ")
		active = ParseInt(count)
	}
	return name, active, Wrap("read groups", queue, "", err)
}

// Each lane is a range of laneSize scores in the sorted set waiting. The first lane begins at LanesStart.
const (
	LanesStart = 10 << 49
	laneSize   = 1 << 34
	noLane     = "33554431999672320" // in the record of a group without a lane
)

// Unsorted returns how many waiting jobs of a queue no node has sorted into a group.
func (c *Store) Unsorted(ctx context.Context, queue string) (int64, error) {
	pipe := c.Pipeline()
	n := c.CountWaiting(ctx, pipe, queue)
	sorted := pipe.ZCount(ctx, c.Keys.Of(queue, "waiting"), fmt.Sprint(int64(LanesStart)), "+inf")
	err := PipelineError(pipe.Exec(ctx))
	return max(n.Size()-sorted.Val(), 0), Wrap("count", queue, "", err)
}

// Lane returns the range of scores that a group's lane has in the sorted set waiting. It returns nil if the
// group has no lane.
func (c *Store) Lane(ctx context.Context, queue, group string) ([]Span, error) {
	record, err := c.Redis.HGet(ctx, c.Keys.Of(queue, "groups"), group).Result()
	lane, _, _ := strings.Cut(record, " ")
	if IsNil(err) || lane == noLane {
		return nil, nil
	}
	low := LanesStart + ParseInt(lane)*laneSize
	return []Span{{"waiting", fmt.Sprint(low), fmt.Sprint(low + laneSize - 1)}}, err
}

// HoldGroup pauses this job's group: once this attempt has ended, no job of the group starts for the duration d,
// which is capped at 24 hours. Use it when an external service answers "too many requests". If a group is held
// several times, the hold that ends last applies.
//
// HoldGroup does not affect the outcome of this attempt, which still depends on what the handler returns. It does
// nothing if the job has no group.
func (i *Info) HoldGroup(d time.Duration) {
	if d > 0 && i.claim != nil && i.claim.header.Group != "" {
		i.change(func(o *output) { o.hold = max(o.hold, min(d, MaxHold)) })
	}
}

// HoldOf returns the longest pause that the handler of c has requested with HoldGroup, or 0.
func HoldOf(c *Claim) (d time.Duration) {
	if c.output.Load() != nil {
		c.change(func(o *output) { d = o.hold })
	}
	return d
}
