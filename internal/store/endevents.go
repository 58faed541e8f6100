package store

import (
	"context"
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/jobdata"
)

// A caller that waits for a job, and the sweeper when it advances a flow, should learn at once that a job has
// ended, without asking about each job again and again. So the scripts announce ends in the queue's stream "ends",
// on which a reader can block. A queue announces the end of every job only while somebody listens: see Listen.

// End is the event that a job has reached a final state.
type End struct {
	Queue, ID string        // the job's queue and id
	State     jobdata.State // the final state: completed, dead or cancelled
	At        time.Time     // when the job ended, by Redis's clock
}

// Removed is the value of End.State if an operator has removed a job that a caller waits for. Like all ends, it is
// written by the function announce in lua/transitions.lua.
const Removed jobdata.State = "removed"

// EndsFrom returns the stream position from which ReadEnds reads the jobs that ended at t or later.
func EndsFrom(t time.Time) string {
	return fmt.Sprintf("%d-%d", max(t.UnixMilli()-1, 0), int64(math.MaxInt64))
}

// ReadEnds returns the new ends of several queues. positions contains the stream position of each queue, and
// ReadEnds advances these positions past the ends that it returns. If there are no new ends, it waits for up to
// wait, and occupies a connection meanwhile.
func (c *Store) ReadEnds(ctx context.Context, positions map[string]string, wait time.Duration) ([]End, error) {
	var keys, after []string
	queues := map[string]string{}
	for queue, position := range positions {
		key := c.Keys.Of(queue, "ends")
		keys, after, queues[key] = append(keys, key), append(after, position), queue
	}
	streams, err := c.readStreams(checking(ctx), keys, after, wait)
	if err != nil && !IsNil(err) {
		return nil, Wrap("read ended jobs", "", "", c.ExplainRefusal(err, "xread"))
	}
	var ends []End
	for _, s := range streams {
		for _, m := range s.Messages {
			ms, _, _ := strings.Cut(m.ID, "-")
			id, _ := m.Values["id"].(string)
			state, _ := m.Values["state"].(string)
			ends = append(ends, End{queues[s.Stream], id, jobdata.State(state), time.UnixMilli(jobdata.ParseInt(ms)).UTC()})
			positions[queues[s.Stream]] = m.ID
		}
	}
	return ends, nil
}

// readStreams reads several streams with XREAD. A Redis Cluster cannot block on keys in several hash slots. So
// there readStreams reads each stream without blocking, and pauses briefly if all are empty. It then returns an
// error only if none of the streams could be read.
func (c *Store) readStreams(ctx context.Context, keys, after []string, wait time.Duration) (streams []redis.XStream, err error) {
	if c.Cluster == nil || len(keys) == 1 {
		return c.Redis.XRead(ctx, &redis.XReadArgs{Streams: append(keys, after...), Count: 1000, Block: wait}).Result()
	}
	pipe, reads := c.Pipeline(), make([]*redis.XStreamSliceCmd, len(keys))
	for i, key := range keys {
		reads[i] = pipe.XRead(ctx, &redis.XReadArgs{Streams: []string{key, after[i]}, Count: 1000, Block: -1})
	}
	_, err = pipe.Exec(ctx)
	for _, r := range reads {
		streams = append(streams, r.Val()...)
		if r.Err() == nil || IsNil(r.Err()) {
			err = nil
		}
	}
	if len(streams) == 0 {
		<-time.After(min(pollPause(len(keys)), wait))
	}
	return streams, err
}

// listenFor is how long one Listen lasts.
const listenFor = time.Minute

// Listen makes a queue announce the end of every job for the next minute.
func (c *Store) Listen(ctx context.Context, queue string) error {
	now, err := c.AskTime(ctx, queue)
	if err == nil {
		err = c.Force(ctx, func(pipe Pipe) {
			pipe.HSet(ctx, c.Keys.Of(queue, "meta"), "ends", now.Add(listenFor).UnixMilli())
		})
	}
	return Wrap("listen", queue, "", err)
}

// Unlisten undoes Listen for a queue that is not registered, since the sweeper never cleans up such a
// queue. For a registered queue it does nothing.
func (c *Store) Unlisten(ctx context.Context, queue string) {
	if known, err := c.Redis.SIsMember(ctx, c.Keys.Shared("queues"), queue).Result(); err == nil && !known {
		c.Redis.HDel(ctx, c.Keys.Of(queue, "meta"), "ends")
	}
}
