package breakerstore

import (
	"context"
	"encoding/json"
	"maps"
	"slices"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/rules/blame"
	"github.com/kelpiehq/kelpie/internal/store"
)

// Suppose that mail.send fails ten times in a row on the node vm1. If other nodes complete that kind meanwhile,
// something is wrong with vm1, and it should pause the kind. If the kind fails everywhere, a pause of vm1 would not
// help. To tell these cases apart, the nodes share their failures through Redis. The functions below read and write
// these records, and package blame judges them.

// Streaks contains the streak of each taker for one kind. A taker is a node or a pull worker, and its streak adds
// up points for its failures since its last completed job: see package blame. Redis stores the streaks as JSON in
// the shared hash rows:KIND.
//
// A write is not atomic with the read before it, so one of two concurrent updates can be lost. That does little
// harm: either a few points are missing, or the next completed job repeats the write.
type Streaks map[blame.Taker]blame.Streak

// streaksKept is how long the hash outlives its last write.
const streaksKept = 24 * time.Hour

func (c Store) streaksKey(kind string) string { return c.Keys.Shared("rows:" + kind) }

// parseStreak parses a stored streak, and drops the parts of it that have expired. It returns an empty streak for a
// text that it cannot read.
func parseStreak(text string, now blame.Millis) (r blame.Streak) {
	if json.Unmarshal([]byte(text), &r) != nil {
		return blame.Streak{}
	}
	r.Forget(now)
	return r
}

// readStreaks sends the reads that the caller has added to pipe. It asks for Redis's time in the same round trip,
// to keep StreakClock accurate.
func (c Store) readStreaks(ctx context.Context, pipe store.Pipe) error {
	now := pipe.Time(ctx)
	err := store.PipelineError(pipe.Exec(ctx))
	if err == nil {
		c.ClockOf(jobdata.SharedName).Saw(now.Val().UnixMilli())
	}
	return store.Wrap("read failures", "", "", err)
}

// AllStreaks returns the streaks of a kind. An expired streak is included, as an empty one.
func (c Store) AllStreaks(ctx context.Context, kind string) (Streaks, error) {
	all, err := c.StreaksOfKinds(ctx, []string{kind})
	return all[kind], err
}

// StreaksOfKinds is AllStreaks for several kinds.
func (c Store) StreaksOfKinds(ctx context.Context, kinds []string) (map[string]Streaks, error) {
	pipe, replies := c.Pipeline(), map[string]*redis.MapStringStringCmd{}
	for _, kind := range kinds {
		replies[kind] = pipe.HGetAll(ctx, c.streaksKey(kind))
	}
	err := c.readStreaks(ctx, pipe)
	all := map[string]Streaks{}
	for kind, texts := range replies {
		all[kind] = Streaks{}
		for taker, text := range texts.Val() {
			all[kind][blame.Taker(taker)] = parseStreak(text, c.StreakClock())
		}
	}
	return all, err
}

// StreaksOf returns the streaks of the given takers, by kind. A taker without a stored streak is left out.
func (c Store) StreaksOf(ctx context.Context, kinds []string, takers ...blame.Taker) (map[string]Streaks, error) {
	fields := make([]string, len(takers))
	for i, taker := range takers {
		fields[i] = string(taker)
	}
	pipe, replies := c.Pipeline(), map[string]*redis.SliceCmd{}
	for _, kind := range kinds {
		replies[kind] = pipe.HMGet(ctx, c.streaksKey(kind), fields...)
	}
	if err := c.readStreaks(ctx, pipe); err != nil {
		return nil, err
	}
	all := map[string]Streaks{}
	for kind, reply := range replies {
		all[kind] = Streaks{}
		for i, taker := range takers {
			if text := store.Reply(reply.Val()).Str(i); text != "" {
				all[kind][taker] = parseStreak(text, c.StreakClock())
			}
		}
	}
	return all, nil
}

// WriteStreaks stores streaks by kind, and deletes the empty ones. It works on a full Redis.
func (c Store) WriteStreaks(ctx context.Context, all map[string]Streaks) error {
	return store.Wrap("write failures", "", "", c.Force(ctx, func(pipe store.Pipe) {
		for kind, streaks := range all {
			for taker, streak := range streaks {
				if text, _ := json.Marshal(streak); streak.Equal(blame.Streak{}) { // plain fields: cannot fail
					pipe.HDel(ctx, c.streaksKey(kind), string(taker))
				} else {
					pipe.HSet(ctx, c.streaksKey(kind), string(taker), string(text))
				}
			}
			if len(streaks) > 0 {
				pipe.Expire(ctx, c.streaksKey(kind), streaksKept)
			}
		}
	}))
}

// crashSample is how many of a dead node's jobs CountCrash reads in each queue, to learn which kinds the node was
// running.
const crashSample = 32

// CountCrash records the crash of a node, for each kind that the node itself was running. It adds the crash to the
// node's streak. It also adds the crash to the shared streak blame.Newcomers, if that streak is empty or the node
// is one of its members. held lists the jobs of the dead session by queue. Call CountCrash before these jobs are
// recovered, so that the node or worker that gets them next knows of the crash.
func (c Store) CountCrash(ctx context.Context, node string, held map[string][]string) error {
	misses := map[string]blame.Miss{}
	for queue, ids := range held {
		reports, now, err := c.LastReports(ctx, queue, ids[:min(len(ids), crashSample)])
		if err != nil {
			return err
		}
		var own, tokens []string
		for id, r := range reports {
			if r.Worker == "" {
				own, tokens = append(own, id), append(tokens, r.Token)
			}
		}
		claims, err := jobrun.Resume(ctx, c.Store, queue, own, tokens)
		if err != nil {
			return err
		}
		for _, claim := range claims {
			took := max(now.UnixMilli()-jobrun.StartOf(claim), 0)
			known, found := misses[claim.Kind]
			isShortest := !found || took < known.Took // a crash counts once for each kind, with its shortest attempt
			if claim.Broken() == nil && isShortest {
				misses[claim.Kind] = blame.Miss{Points: blame.CrashPoints, Took: took, Queue: queue, Error: "the node died or was cut off", IsCrash: true}
			}
		}
	}
	if len(misses) == 0 {
		return nil
	}
	taker := blame.Taker(node)
	all, err := c.StreaksOf(ctx, slices.Collect(maps.Keys(misses)), taker, blame.Newcomers)
	if err != nil {
		return err
	}
	for kind, streaks := range all {
		streak := streaks[taker]
		streak.Miss(c.StreakClock(), misses[kind])
		all[kind] = Streaks{taker: streak}
		if shared := streaks[blame.Newcomers]; shared.Counts(taker) {
			shared.Miss(c.StreakClock(), misses[kind])
			shared.Remove(taker)
			all[kind][blame.Newcomers] = shared
		}
	}
	return c.WriteStreaks(ctx, all)
}

// LeftBy returns the nodes and pull workers that leave this waiting job to others, sorted. They do so only if the
// job has crashed or is down to its last attempt, and another attempt elsewhere is more likely to complete it.
// blame.Verdict.Leaves has the rule.
func (c Store) LeftBy(ctx context.Context, queue, id string) (takers []blame.Taker, _ error) {
	claims, err := jobrun.Resume(ctx, c.Store, queue, []string{id}, []string{""})
	if err != nil || !jobrun.RiskOf(claims[0]).IsAtRisk() {
		return nil, err
	}
	streaks, err := c.AllStreaks(ctx, claims[0].Kind)
	for taker, streak := range streaks {
		if streak.Leaves[queue].Covers(jobrun.RiskOf(claims[0]), taker) {
			takers = append(takers, taker)
		}
	}
	slices.Sort(takers)
	return takers, err
}

// StreakClock returns the current time for streaks, without a call to Redis. All nodes must use one clock to
// compare their streaks, so the time is an estimate of Redis's time.
func (c Store) StreakClock() blame.Millis {
	return c.ClockOf(jobdata.SharedName).Estimate().UnixMilli()
}
