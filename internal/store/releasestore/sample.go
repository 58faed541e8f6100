package releasestore

import (
	"context"
	"slices"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/store"
)

// A new release may be unable to decode jobs that an earlier release has stored. If such a job is due next week,
// nobody would notice before then. So a node of the new release decodes a sample of the stored jobs. The sample
// contains up to 1,000 jobs from each of the three keys in which jobs wait: "delayed", "waiting" and "fifo". It is
// read in 40 pages that are spread evenly over each key, so that it also contains the jobs that are due last.

const (
	samplePages, pageSize = 40, 25
	sampleBytes           = 32 << 20 // the sample of a queue ends after so many bytes
)

// Sample calls visit with the bodies of some waiting and delayed jobs of a queue. isWhole reports whether the
// sample contained all such jobs. Sample changes nothing. A job may have ended by the time of its visit, and its
// body may then lack the payload. OpenJobs tells which jobs are still open.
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

// samplePages returns the ids of the sample in pages. The pages of the three keys alternate, so that large jobs in
// one key do not use up all of sampleBytes.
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

// OpenJobs returns the ids, among the given ids, of the jobs that are still waiting, delayed or active.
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
