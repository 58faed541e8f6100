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

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/redis/rediscluster"
)

// A group is the set of a queue's jobs that share a key, such as a tenant. A group can have its own limit, rate and
// order, so its jobs may wait while the queue has free workers. The scripts enforce these rules, and lua/lanes.lua
// describes their data. The functions below only read that data, so that an operator or a program can see what each
// group is doing and why its jobs wait.

// groupsAtOnce is how many groups one call reads.
const groupsAtOnce = 100

// Groups describes the named groups of a queue, in the order of names. An unknown group is idle.
func (c *Store) Groups(ctx context.Context, queue string, names ...string) ([]jobdata.GroupInfo, error) {
	all := make([]jobdata.GroupInfo, 0, len(names))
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

// parseGroup parses the record one of a group. r is the whole reply of groups.lua, which also contains the time and
// the queue's defaults for groups.
func parseGroup(name string, one, r Reply) jobdata.GroupInfo {
	now := time.UnixMilli(r.Int(1)).UTC()
	g := jobdata.GroupInfo{Name: name, State: jobdata.GroupState(one.Str(0)), Waiting: one.Int(1), Active: one.Int(2), Head: one.Str(5), Weight: 1, NoRoom: one.Int(7) == 1}
	if since := one.Int(3); since > 0 {
		g.OldestWaiting = max(now.Sub(time.UnixMilli(since)), 0)
	}
	if until := time.UnixMilli(jobdata.UnixMillis(time.UnixMicro(one.Int(4)))).UTC(); until.After(now) {
		g.Until = until
	}
	g.NoRetry = map[string]string{
		"X": "it has expired", "S": "a newer job has replaced it", "D": "job " + one.Str(9) + " has its unique key",
	}[one.Str(8)]
	if name != jobdata.NoGroup {
		g.Limit, g.Rate = int(r.Int(3)), jobdata.DecodeRate(r.Str(4))
	}
	for i, value := range strings.Fields(one.Str(6)) {
		switch {
		case value == "-":
		case i == 0:
			g.Limit = int(jobdata.ParseInt(value))
		case i == 1:
			g.Rate = jobdata.DecodeRate(value)
		case i == 2:
			g.Weight = int(jobdata.ParseInt(value))
		case i == 3:
			g.PausedAt = time.UnixMilli(jobdata.ParseInt(value)).UTC()
		}
	}
	return g
}

// GroupPage lists the groups that have jobs or settings, about 100 at a time, and returns the cursor of the next
// page. Pass "" for the first page. After the last page, next is "".
//
// Each page is sorted by name, but the pages come from a scan of a hash, so there is no order between them. A page
// may be empty although more pages follow, and a group may appear in two pages.
func (c *Store) GroupPage(ctx context.Context, queue, cursor string) (page []jobdata.GroupInfo, next string, err error) {
	at, err := strconv.ParseUint(cmp.Or(cursor, "0"), 10, 64)
	if err != nil {
		return nil, "", fmt.Errorf("cursor %.40q: must come from the previous page%w", cursor, jobdata.BadInput)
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
	if len(configured) > 0 { // a group that also has a record of jobs is listed when the scan finds that record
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
func (c *Store) StoppedGroups(ctx context.Context, queue string, s jobdata.GroupState, most int) ([]jobdata.GroupInfo, error) {
	score := fmt.Sprint(map[jobdata.GroupState]int64{jobdata.GroupPaused: 1 << 51, jobdata.GroupBlocked: 1 << 52}[s])
	names, err := c.Redis.ZRangeByScore(ctx, c.Keys.Of(queue, "timers"), &redis.ZRangeBy{Min: score, Max: score, Count: int64(most)}).Result()
	if err != nil {
		return nil, Wrap("list groups", queue, "", err)
	}
	all, err := c.Groups(ctx, queue, names...)
	return slices.DeleteFunc(all, func(g jobdata.GroupInfo) bool { return g.State != s }), err
}

// BusiestGroup samples the active jobs of a queue and returns the group that is most frequent among them.
// active counts all of that group's active jobs. The name is "" if no group has an active job.
func (c *Store) BusiestGroup(ctx context.Context, queue string) (name string, active int64, err error) {
	key := c.Keys.Of(queue, "slots")
	sample, _, err := rediscluster.Whole(c.Redis).HScan(ctx, key, 0, "", 100).Result() // the embedded store answers HRANDFIELD in another form
	seen := map[string]int{}
	for slot := range slices.Chunk(sample, 2) {
		if id, group := slot[0], slot[1]; !strings.Contains(id, " ") {
			seen[group]++
			if seen[group] > seen[name] {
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
		active = jobdata.ParseInt(count)
	}
	return name, active, Wrap("read groups", queue, "", err)
}

// A lane is the part of a queue that keeps the waiting jobs of one group. Each lane is a range of laneSize scores
// in the sorted set waiting, and the first lane begins at LanesStart.
const (
	LanesStart = 10 << 49
	laneSize   = 1 << 34
	noLane     = "33554431999672320" // stands for the lane's number in the record of a group that has no lane
)

// Unsorted returns how many waiting jobs of a queue are not yet sorted into the lane of a group.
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
	low := LanesStart + jobdata.ParseInt(lane)*laneSize
	return []Span{{"waiting", fmt.Sprint(low), fmt.Sprint(low + laneSize - 1)}}, err
}

// IsGrouped reports whether the last exchange has shown that a queue has groups. The exchanges of such a queue need
// more keys, which a plain queue leaves out to save time.
func (c *Store) IsGrouped(queue string) bool {
	_, isGrouped := c.grouped.Load(queue)
	return isGrouped
}

// SetGrouped notes what IsGrouped returns for a queue.
func (c *Store) SetGrouped(queue string, isGrouped bool) {
	if isGrouped {
		c.grouped.Store(queue, true)
	} else {
		c.grouped.Delete(queue)
	}
}
