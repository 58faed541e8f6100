package store

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/jobdata"
)

// Redis can lose writes that it has already acknowledged, for example when it restarts from an old snapshot, or
// when a replica that lags behind becomes the master. Jobs may then be missing or run again, and Redis reports no
// error. To notice this, each node keeps raising a number in Redis, its marker. A node that finds a lower marker
// than it has written records a Loss, which operators see as a problem until they silence it.

// Marker is a rising number that a node keeps on a master, to notice a loss of data. With each call, the node sends
// the last value that Redis has confirmed. If Redis has a higher value, only a reply was lost. If Redis has a lower
// value, or none, it has lost writes. Redis then stops raising the marker until the node starts again from 0, so
// the node learns of the loss even if this reply is lost too.
//
// The value is the master's time in ms, unless that time would not raise the marker. So the difference between two
// values says how far the data went back.
type Marker struct {
	Owner     string // names the process; "" for no marker
	Confirmed int64  // the last value that Redis has confirmed; 0 at first
}

// MarkerReply is the answer of Redis to a Marker.
type MarkerReply struct {
	Value int64 // the value that is stored now; 0 if there is none
	Lost  bool  // Redis has lost the confirmed value
}

// MarkerTags returns one hash tag for each master of a cluster, so that a node can keep a marker there. It leaves
// out the master of the shared keys, whose marker the heartbeats raise. If the hash slot of a tag moves to another
// master, the marker moves with it.
func (c *Store) MarkerTags(ctx context.Context) ([]string, error) {
	tags, err := c.oneQueuePerMaster(ctx)
	return slices.DeleteFunc(tags, func(tag string) bool { return c.MasterOf(tag) == c.MasterOf(jobdata.SharedName) }), err
}

// MasterOf returns the address of the master that has a hash tag, or "" without a cluster.
func (c *Store) MasterOf(tag string) string {
	if c.Cluster == nil {
		return ""
	}
	return c.Cluster.MasterOf(tag)
}

// Mark checks and raises a marker on the master that has a hash tag. Heartbeat does the same on the master
// that has the shared keys.
func (c *Store) Mark(ctx context.Context, tag string, m Marker) (MarkerReply, error) {
	r, err := c.Run(ctx, MarkScript, tag, m.Owner, m.Confirmed)
	return MarkerReply{r.Int(2), r.Int(3) == 1}, Wrap("mark", "", "", err)
}

// LossRule names the rule that reports a loss of data as a problem. Loss.Key begins with it.
const LossRule = "data-loss"

// Loss is a loss of data that a node has noticed. Redis keeps the last 100.
type Loss struct {
	At       time.Time     // when it was recorded, by Redis's clock
	Master   string        // the address of the master that lost data; "" without a cluster
	Back     time.Duration // about how far the data went back; 0 if the marker was gone
	Silenced bool

	member string
}

// Key returns the key of the problem that reports this loss. An operator silences the problem by that key.
func (l Loss) Key() string { return LossRule + ":" + strconv.FormatInt(l.At.UnixMilli(), 10) }

// isLossKey reports whether the key of a problem names one loss or all.
func isLossKey(key string) bool { return key == LossRule || strings.HasPrefix(key, LossRule+":") }

// RecordLoss stores a loss, unless another node has stored it already. since is when the caller sent its
// last confirmed marker to l.Master, by the clock of the master that has the shared keys.
func (c *Store) RecordLoss(ctx context.Context, l Loss, since time.Time) error {
	_, err := c.Run(ctx, LossScript, jobdata.SharedName, l.Master, l.Back.Milliseconds(), since.UnixMilli())
	return Wrap("record a loss of data", "", "", err)
}

// Losses returns the recorded losses, the newest first, with one command.
func (c *Store) Losses(ctx context.Context) ([]Loss, error) {
	members, err := c.Redis.ZRangeWithScores(ctx, c.Keys.Shared("losses"), 0, -1).Result()
	return ParseLosses(members), Wrap("read losses of data", "", "", err)
}

// ParseLosses reads the members of the key losses: see lua/loss.lua.
func ParseLosses(members []redis.Z) (all []Loss) {
	for _, z := range members {
		member, _ := z.Member.(string)
		if f := strings.SplitN(member, " ", 3); len(f) == 3 {
			all = append(all, Loss{time.UnixMilli(jobdata.ParseInt(f[0])).UTC(), f[2], time.Duration(jobdata.ParseInt(f[1])) * time.Millisecond, z.Score > 0, member})
		}
	}
	slices.SortFunc(all, func(a, b Loss) int { return b.At.Compare(a.At) })
	return all
}

// silenceLosses does the work of Silence for the key of one loss, or for the key LossRule, which stands for all
// losses. It affects only the losses that are recorded by now, so that a later loss shows as a new problem. Unlike
// other problems, a loss stays hidden when its silence is over.
func (c *Store) silenceLosses(ctx context.Context, key string, d time.Duration) error {
	all, err := c.Losses(ctx)
	if err != nil {
		return err
	}
	if key != LossRule && !slices.ContainsFunc(all, func(l Loss) bool { return l.Key() == key }) {
		return fmt.Errorf("problem %q: must be %s, or the key of a recorded loss%w", jobdata.Shorten(key, 120), LossRule, jobdata.BadInput)
	}
	score, changes := 1.0, func(l Loss) bool { return !l.Silenced }
	if d <= 0 {
		now, err := c.Now(ctx)
		if err != nil {
			return err
		}
		silences, err := c.Silences(ctx, now)
		if err != nil {
			return err
		}
		score, changes = 0, func(l Loss) bool { return silences[l.Key()].Key != "" }
	}
	for _, l := range all {
		if l.Key() != key && (key != LossRule || !changes(l)) {
			continue
		}
		if err := c.silence(ctx, l.Key(), d); err != nil {
			return err
		}
		err := c.Force(ctx, func(pipe Pipe) {
			pipe.ZAddXX(ctx, c.Keys.Shared("losses"), redis.Z{Score: score, Member: l.member})
		})
		if err != nil {
			return Wrap("silence", "", "", err)
		}
	}
	return nil
}
