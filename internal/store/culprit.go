package store

import (
	"context"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/jobdata"
)

// When a node crashes, the sweeper recovers all jobs that the node was running. One of them may have caused the
// crash, and the others should not lose attempts because of that job. Each job's history counts the crashes that
// the job was present at, so a job with clearly more crashes than the others is probably the cause.

// Culprit returns the job that has probably crashed the node of a dead session. held lists the session's jobs by
// queue. Call Culprit before any of these jobs is recovered, because the recovery changes their histories.
//
// For example, a node dies with three jobs, which have been through 2, 0 and 0 earlier crashes. The first job is
// the culprit. With 2, 1 and 0 there is no culprit, because a culprit must have been through at least two more
// crashes than every other job. A job that ran alone is the culprit if it has been through one earlier crash. The
// result is zero if no job stands out, or if the histories cannot be read.
func (c *Store) Culprit(ctx context.Context, held map[string][]string) (culprit jobdata.JobRef) {
	pipe := c.Pipeline()
	records := map[string]*redis.SliceCmd{}
	for q, ids := range held {
		if len(ids) > 0 {
			records[q] = pipe.HMGet(ctx, c.Keys.Of(q, "tries"), ids...)
		}
	}
	SendPipeline(ctx, pipe)
	most, next := -1, -1 // the highest and the second highest number of earlier crashes
	for q, cmd := range records {
		all, err := cmd.Result()
		if err != nil {
			return jobdata.JobRef{}
		}
		for i, record := range all {
			text, _ := record.(string)
			switch stalls := jobdata.ParseHistory(text).Stalls; {
			case culprit == jobdata.JobRef{Queue: q, ID: held[q][i]}: // a scan may list it twice
			case stalls > most:
				most, next, culprit = stalls, most, jobdata.JobRef{Queue: q, ID: held[q][i]}
			case stalls > next:
				next = stalls
			}
		}
	}
	if most < next+2 {
		return jobdata.JobRef{}
	}
	return culprit
}
