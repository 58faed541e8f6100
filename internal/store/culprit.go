package store

import (
	"context"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/jobdata"
)

// Culprit returns the job that killed a session. held lists the session's jobs by queue; call
// it before reclaiming any of them. The culprit has seen at least two more crashes than every
// other job. For a job that ran alone, two crashes including this one are enough. The result
// is zero if no job stands out or the records cannot be read.
func (c *Store) Culprit(ctx context.Context, held map[string][]string) (culprit jobdata.JobRef) {
	pipe := c.Pipeline()
	records := map[string]*redis.SliceCmd{}
	for q, ids := range held {
		if len(ids) > 0 {
			records[q] = pipe.HMGet(ctx, c.Keys.Of(q, "tries"), ids...)
		}
	}
	SendPipeline(ctx, pipe)
	most, next := -1, -1 // deaths before this one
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
