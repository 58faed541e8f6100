package historystore

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/rules/blame"
	"github.com/kelpiehq/kelpie/internal/store"
)

// An attempt that has run for ten minutes may hang, or its kind may simply be slow. A circuit breaker must tell
// which before it pauses the kind on a node. The functions below supply its facts: how long the kind's completed
// runs have taken on all nodes (Runs), whether the attempts still save values or report progress (SignsOfLife), and
// whether they keep other jobs from starting (HoldGroups).

// The sorted set longest:KIND stores the longest completed run of each of the last days. A member is the number of
// the day modulo longestDays, so old days are replaced. That is long enough to remember the run of a weekly job,
// and short enough to forget a single outlier.
const (
	longestDays = 9
	dayMillis   = 24 * 60 * 60 * 1000
)

// sendLongest adds the commands that record a completed run in longest:KIND. It adds none for a run that is too
// short to raise the time after which an attempt counts as overdue.
func (c Store) sendLongest(ctx context.Context, pipe store.Pipe, a *Activity, now, took blame.Millis) {
	if blame.OverdueFactor*took <= blame.MinOverdue {
		return
	}
	key, day := c.Keys.Of(a.Queue, "longest:"+a.Kind), now/dayMillis
	pipe.ZAddGT(ctx, key, redis.Z{Score: float64(took), Member: strconv.FormatInt(day%longestDays, 10)})
	pipe.ZRem(ctx, key, strconv.FormatInt((day+1)%longestDays, 10))
	pipe.Expire(ctx, key, longestDays*dayMillis*time.Millisecond)
}

// Runs returns the times that nodes have reported for the completed attempts of a kind. It also returns the
// queue's limit of active jobs, or 0 if there is none.
func (c Store) Runs(ctx context.Context, queue, kind string) (runs blame.Runs, limit int, _ error) {
	pipe, worked := c.Pipeline(), c.Keys.Of(queue, "worked")
	start, last := pipe.ZScore(ctx, worked, "start "+kind), pipe.ZScore(ctx, worked, "last "+kind)
	longest := pipe.ZRangeWithScores(ctx, c.Keys.Of(queue, "longest:"+kind), -1, -1)
	places := pipe.HGet(ctx, c.Keys.Of(queue, "meta"), "limit")
	err := store.PipelineError(pipe.Exec(ctx))
	runs.NewestStart, runs.LastEnd = int64(start.Val()), int64(last.Val())
	if top := longest.Val(); len(top) > 0 {
		runs.Longest = int64(top[0].Score)
	}
	return runs, int(jobdata.ParseInt(places.Val())), store.Wrap("read completions", queue, "", err)
}

// HoldGroups reports whether some running attempts keep the waiting jobs of a queue from starting, because
// their groups are ordered or at their limit of active jobs. groups names the group of each attempt. It is
// enough that the attempts hold back 90% of the waiting jobs, since new jobs are not yet sorted into their
// groups. HoldGroups changes nothing.
func (c Store) HoldGroups(ctx context.Context, queue string, groups []string) (bool, error) {
	attempts := map[string]int64{}
	for _, name := range groups {
		attempts[name]++
	}
	queues, err := c.Describe(ctx, queue)
	if err != nil || queues[0].Waiting == 0 || queues[0].Paused {
		return false, err
	}
	infos, err := c.Groups(ctx, queue, slices.Collect(maps.Keys(attempts))...)
	var held int64
	for _, g := range infos {
		waitsForActiveJobs := g.State == jobdata.GroupInOrder || g.State == jobdata.GroupAtLimit
		hasNoOtherActiveJob := g.Active <= attempts[g.Name] // another active job could end, and let the group go on
		if waitsForActiveJobs && hasNoOtherActiveJob {
			held += g.Waiting
		}
	}
	return 10*held >= 9*queues[0].Waiting, err
}

// SignsOfLife returns an opaque string for each claim of one queue. Compare it with an earlier one to see
// whether the attempt advances. The string changes whenever the attempt saves a value or reports new
// progress, through any node. It is empty until the attempt does either.
func (c Store) SignsOfLife(ctx context.Context, queue string, claims []*jobrun.Claim) ([]string, error) {
	ids := make([]string, len(claims))
	for i, claim := range claims {
		ids[i] = claim.ID
	}
	pipe := c.Pipeline()
	reports, saved := pipe.HMGet(ctx, c.Keys.Of(queue, "progress"), ids...), pipe.HMGet(ctx, c.Keys.Of(queue, "saved"), ids...)
	if err := store.PipelineError(pipe.Exec(ctx)); err != nil {
		return nil, store.Wrap("read progress", queue, "", err)
	}
	signs := make([]string, len(claims))
	for i, claim := range claims {
		if head, _, _ := strings.Cut(store.Reply(saved.Val()).Str(i), "\n"); strings.HasPrefix(head, fmt.Sprint(claim.Fence, " ")) {
			signs[i] = strings.Clone(head)
		}
		if progress, _, _ := jobdata.ParseProgress(store.Reply(reports.Val()).Str(i), claim.Token()); progress != nil {
			signs[i] += fmt.Sprint(*progress)
		}
	}
	return signs, nil
}
