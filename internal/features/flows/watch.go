package flows

import (
	"context"
	"encoding/json"
	"slices"
	"strconv"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/redis/sentinel"
	"github.com/kelpiehq/kelpie/internal/rules/flowrules"
	"github.com/kelpiehq/kelpie/internal/store"
)

// This file contains the watch, a periodic check that finds the flows that wait for a job in vain. A flow that only
// waits for its jobs "sleeps" (sleep.go): it gets no scan, which is the check of all its unfinished jobs. So it
// would not notice a lost job, or a lost announcement of a job's end. The watch walks over all running flows, and
// checks one job of each running step of the sleeping ones. That costs much less than scans, because the watch only
// reads, and 1,000 flows share each round trip.
//
// Example: the sweeper saves the start of the step "publish", and is killed before it enqueues the step's job. The
// next sweeper begins with a walk, finds that the queue lacks the job, and asks for a scan of the flow. The scan
// enqueues the job.

const (
	watchPage  = 1000             // how many running flows share a round trip
	watchEvery = 55 * time.Second // between the starts of two walks, so that a flow goes on within a minute
	watchGap   = 3 * time.Second  // the least time between the starts of two walks, however often Redis fails
	watchTick  = time.Second      // between two checks for a failover

	// smallPayloads is a limit on the bytes of all payloads in a flow. Up to this size, one command that reads many
	// watched jobs is cheaper than a command for each job that only asks whether it exists.
	smallPayloads = 4 << 10
	// membersForACommand is how many members of a sorted set Redis returns for the cost of one command.
	membersForACommand = 10
)

// Rescan makes the Runner check all running flows within a few seconds, whatever times their records have planned. Call
// it after Redis's clock was set back. For example, a scan is planned for 12:00:30, and at 12:00:00 a failover
// promotes a replica whose clock shows 11:00:00. The scan would then come an hour late.
func (r *Runner) Rescan() { r.inDoubt.Store(true) }

// watch walks over the running flows until ctx ends. A walk begins every 55 s, and also whenever calls may have been
// lost without an error: when this Runner has taken over from another sweeper, and after a failover. The first
// walk waits for a second, so that it sees the last save of the previous sweeper.
func (r *Runner) watch(ctx context.Context) {
	ctx = sentinel.Unconfirmed(ctx) // a failover that undoes what the watch has read causes another walk
	r.Rescan()
	var began time.Time
	var masters []string
	for sleep(ctx, watchTick, nil) {
		if now, err := r.masters(ctx); err == nil && !slices.Equal(now, masters) {
			masters = now
			r.Rescan()
		}
		if time.Since(began) < watchGap {
			continue
		}
		inDoubt := r.inDoubt.Swap(false)
		if !inDoubt && time.Since(began) < watchEvery {
			continue
		}
		began = time.Now()
		err := r.Walk(ctx, inDoubt, func(uid string) {
			r.ends.add(uid, ScanHint)
			r.ends.awaitRoom(ctx)
		})
		if err != nil {
			r.report(err)
			r.Rescan()
		}
	}
}

// masters returns a text for each master of Redis that changes with a failover or a restart. Some services refuse
// INFO, or do not tell which process answers. There, each failed read of the ends of jobs counts as a failover.
func (r *Runner) masters(ctx context.Context) (texts []string, err error) {
	ctx, cancel := context.WithTimeout(ctx, watchTick)
	defer cancel()
	all, err := store.OnMasters(ctx, r.store, func(master *store.Store) (string, error) { return master.RunID(ctx) })
	for _, master := range all {
		if master.Value == "" {
			master.Value = strconv.FormatInt(r.ends.failures.Load(), 10)
		}
		texts = append(texts, master.Addr+" "+master.Value)
	}
	return texts, err
}

// Walk checks all running flows once, and calls needsScan for each flow that must get a pass with ScanHint. The
// argument inDoubt means that any call may have been lost. Each flow then needs a scan, unless it sleeps and all
// its unfinished jobs are watched.
func (r *Runner) Walk(ctx context.Context, inDoubt bool, needsScan func(uid string)) error {
	for after := int64(0); ; {
		page, err := r.store.Redis.ZRangeByScoreWithScores(ctx, r.store.Keys.Flow("", "running"), &redis.ZRangeBy{
			Min: "(" + strconv.FormatInt(after, 10), Max: "+inf", Count: watchPage,
		}).Result()
		if err == nil {
			err = r.checkFlows(ctx, page, inDoubt, needsScan)
		}
		if err != nil || len(page) < watchPage {
			return store.WrapError("watch sleeping flows", err)
		}
		after = int64(page[watchPage-1].Score)
	}
}

// watchedIn names the watched jobs that one check covers.
type watchedIn struct {
	queue   string
	delayed bool // the jobs must still be delayed, and not only unfinished
	small   bool // the jobs have small payloads
}

// checkFlows does the work of Walk for one page of flows. If a record is damaged or a queue cannot be asked, it
// asks for scans too, because passes report such faults and try again.
func (r *Runner) checkFlows(ctx context.Context, page []redis.Z, inDoubt bool, needsScan func(uid string)) error {
	pipe, texts := r.store.Pipeline(), make([]*redis.StringCmd, len(page))
	for i, z := range page {
		texts[i] = pipe.HGet(ctx, r.store.Keys.Flow(z.Member.(string), "record"), "status")
	}
	if err := store.PipelineError(pipe.Exec(ctx)); err != nil && !store.IsWrongType(err) {
		return err
	}
	watched := map[watchedIn][]string{}
	for i, z := range page {
		uid, f := z.Member.(string), flowrules.Flow{}
		isDamaged := json.Unmarshal([]byte(texts[i].Val()), &f.Status) != nil
		watchesAll := f.Sleep.Asleep && len(f.Sleep.Watched) >= f.Taken()
		switch {
		case store.IsNil(texts[i].Err()): // the flow has been deleted meanwhile
		case isDamaged, inDoubt && !watchesAll:
			needsScan(uid)
		case f.Sleep.Asleep:
			for _, j := range f.Sleep.Watched {
				in := watchedIn{j.Queue, f.Sleep.Delayed > 0, f.Bytes <= smallPayloads}
				watched[in] = append(watched[in], jobdata.FlowJobPrefix+uid+":"+j.Name)
			}
		}
	}
	for in, ids := range watched {
		for _, id := range r.changedJobs(ctx, in, ids) {
			uid, _, _ := jobdata.FlowOfJob(id)
			needsScan(uid)
		}
	}
	return nil
}

// changedJobs returns the watched jobs that are no longer as their flows have left them. After an error it returns
// all of them.
func (r *Runner) changedJobs(ctx context.Context, in watchedIn, ids []string) (changed []string) {
	if in.delayed {
		times, err := r.dueTimes(ctx, in.queue, ids)
		for i, id := range ids {
			if err != nil || times[i] == 0 {
				changed = append(changed, id)
			}
		}
		return changed
	}
	err := r.onQueue(ctx, in.queue, func(ctx context.Context) (err error) {
		changed, err = r.endedOrMissing(ctx, in, ids)
		return store.Wrap("look at the jobs of a flow", in.queue, "", err)
	})
	if err != nil {
		return ids
	}
	return changed
}

// endedOrMissing returns the jobs that have ended, or that their queue does not have. Ended jobs are in three sorted
// sets. One command reads a whole set if the set is small. Otherwise each job that may be in the set needs a command.
// A job may be dead only if it has a record of its attempts, so many dead jobs do not make the watch more costly.
func (r *Runner) endedOrMissing(ctx context.Context, in watchedIn, ids []string) ([]string, error) {
	key := func(name string) string { return r.store.Keys.Of(in.queue, name) }
	pipe, sizes := r.store.Pipeline(), map[string]*redis.IntCmd{}
	for _, state := range []string{"completed", "dead", "cancelled"} {
		sizes[state] = pipe.ZCard(ctx, key(state))
	}
	wasTried := askForFields(ctx, pipe, key("tries"), ids, true)
	if _, err := pipe.Exec(ctx); err != nil {
		return nil, err
	}
	pipe = r.store.Pipeline()
	var wholeSets []*redis.StringSliceCmd
	scores := map[string][]*redis.FloatCmd{}
	for state, size := range sizes {
		if size.Val() <= membersForACommand*int64(len(ids)) {
			wholeSets = append(wholeSets, pipe.ZRangeArgs(ctx, redis.ZRangeArgs{Key: key(state), Start: 0, Stop: -1}))
			continue
		}
		for i, id := range ids {
			if state != "dead" || wasTried(i) {
				scores[id] = append(scores[id], pipe.ZScore(ctx, key(state), id))
			}
		}
	}
	isStored := askForFields(ctx, pipe, key("jobs"), ids, in.small)
	err := store.PipelineError(pipe.Exec(ctx))
	ended := map[string]bool{}
	for _, set := range wholeSets {
		for _, id := range set.Val() {
			ended[id] = true
		}
	}
	var changed []string
	for i, id := range ids {
		hasScore := slices.ContainsFunc(scores[id], func(score *redis.FloatCmd) bool { return score.Err() == nil })
		if !isStored(i) || ended[id] || hasScore {
			changed = append(changed, id)
		}
	}
	return changed, err
}

// askForFields adds commands to a pipeline that find out which of the ids are fields of a hash. After the pipeline
// has run, exists answers for ids[i]. If the values are small, one command reads the values of many ids.
func askForFields(ctx context.Context, pipe store.Pipe, hash string, ids []string, areSmall bool) (exists func(i int) bool) {
	if !areSmall {
		answers := make([]*redis.BoolCmd, len(ids))
		for i, id := range ids {
			answers[i] = pipe.HExists(ctx, hash, id)
		}
		return func(i int) bool { return answers[i].Val() }
	}
	const idsAtOnce = 250
	var pages []*redis.SliceCmd
	for page := range slices.Chunk(ids, idsAtOnce) {
		pages = append(pages, pipe.HMGet(ctx, hash, page...))
	}
	return func(i int) bool { return store.Reply(pages[i/idsAtOnce].Val()).Str(i%idsAtOnce) != "" }
}
