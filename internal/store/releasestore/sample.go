package releasestore

import (
	"context"
	"slices"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/store"
)

// A sample has up to 1,000 jobs from each of the three places where open jobs wait. They come in pages that are spread
// evenly over the place, so that a sample also has the jobs that are due last.
const (
	samplePages, pageSize = 40, 25
	sampleBytes           = 32 << 20 // of one queue
)

// Sample calls visit with the bodies of some waiting and delayed jobs of a queue, and reports whether these were all. It changes
// nothing. A job may have ended by the time of the visit, and may then lack its payload: see OpenJobs.
func (c Store) Sample(ctx context.Context, queue string, visit func(id string, body []byte)) (isWhole bool, _ error) {
	pages, isWhole, err := c.samplePages(ctx, queue)
	bytes, seen := 0, map[string]bool{}
	for _, ids := range pages {
		if err != nil || bytes > sampleBytes {
			return false, store.Wrap("read", queue, "", err)
		}
		var bodies []any
		bodies, err = c.Redis.HMGet(ctx, c.Keys.Of(queue, "jobs"), ids...).Result()
		for i := range bodies {
			body := store.Reply(bodies).Str(i)
			bytes += len(body)
			if _, _, err := jobdata.ParseBody([]byte(body)); err == nil && !seen[ids[i]] {
				seen[ids[i]] = true
				visit(ids[i], []byte(body))
			}
		}
	}
	return isWhole, store.Wrap("read", queue, "", err)
}

// samplePages returns pages of ids. The three places take turns, so that large jobs in one of them do not use up
// sampleBytes.
func (c Store) samplePages(ctx context.Context, queue string) (pages [][]string, isWhole bool, _ error) {
	delayed, waiting, fifo := c.Keys.Of(queue, "delayed"), c.Keys.Of(queue, "waiting"), c.Keys.Of(queue, store.FIFO)
	pipe := c.Pipeline()
	sizes := []*redis.IntCmd{pipe.ZCard(ctx, delayed), pipe.ZCard(ctx, waiting), pipe.LLen(ctx, fifo)}
	if err := store.PipelineError(pipe.Exec(ctx)); err != nil {
		return nil, false, err
	}
	var replies []*redis.StringSliceCmd
	for page := range int64(samplePages) {
		for place, key := range []string{delayed, waiting, fifo} {
			size, read := sizes[place].Val(), pipe.ZRange
			if key == fifo {
				read = pipe.LRange
			}
			if from := max(page*pageSize, page*(size-pageSize)/(samplePages-1)); from < size {
				replies = append(replies, read(ctx, key, from, from+pageSize-1))
			}
		}
	}
	err := store.PipelineError(pipe.Exec(ctx))
	for _, reply := range replies {
		if len(reply.Val()) > 0 {
			pages = append(pages, reply.Val())
		}
	}
	return pages, !slices.ContainsFunc(sizes, func(size *redis.IntCmd) bool { return size.Val() > samplePages*pageSize }), err
}

// OpenJobs returns the jobs, among some jobs, that have not ended.
func (c Store) OpenJobs(ctx context.Context, queue string, ids []string) (open []string, _ error) {
	for some := range slices.Chunk(ids, 4*pageSize) {
		places, err := c.Places(ctx, queue, some)
		if err != nil {
			return nil, store.Wrap("read", queue, "", err)
		}
		for i, p := range places {
			if p.State == jobdata.Waiting || p.State == jobdata.Delayed || p.State == jobdata.Active {
				open = append(open, some[i])
			}
		}
	}
	return open, nil
}
