package store

import (
	"context"
	"encoding/json"
	"maps"
	"slices"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/rules/blame"
)

// Rows has the rows of one kind: see package blame. Redis has them as JSON in the hash rows:KIND.
// A write is not atomic with the read before it. A lost write costs a few points, or the next
// completion repeats it.
type Rows map[blame.Taker]blame.Row

// rowsKept is how long the hash outlives its last write.
const rowsKept = 24 * time.Hour

func (c *Store) rowsKey(kind string) string { return c.Keys.Shared("rows:" + kind) }

// RowClock returns the time by which rows count, without a call.
func (c *Store) RowClock() blame.Millis {
	if r := c.ClockOf(SharedName).last.Load(); r != nil {
		return r.now().UnixMilli()
	}
	return time.Now().UnixMilli()
}

// parseRow returns an empty row for a text that it cannot read.
func parseRow(text string, now blame.Millis) (r blame.Row) {
	if json.Unmarshal([]byte(text), &r) != nil {
		return blame.Row{}
	}
	r.Forget(now)
	return r
}

// readRows sends some reads, and sets RowClock.
func (c *Store) readRows(ctx context.Context, pipe redis.Pipeliner) error {
	now := pipe.Time(ctx)
	err := PipelineError(pipe.Exec(ctx))
	if err == nil {
		c.ClockOf(SharedName).Saw(now.Val().UnixMilli())
	}
	return Wrap("read failures", "", "", err)
}

// AllRows returns the rows of a kind. One that has expired is there, and is empty.
func (c *Store) AllRows(ctx context.Context, kind string) (Rows, error) {
	all, err := c.RowsOfKinds(ctx, []string{kind})
	return all[kind], err
}

// RowsOfKinds is AllRows for several kinds.
func (c *Store) RowsOfKinds(ctx context.Context, kinds []string) (map[string]Rows, error) {
	pipe, replies := c.Redis.Pipeline(), map[string]*redis.MapStringStringCmd{}
	for _, kind := range kinds {
		replies[kind] = pipe.HGetAll(ctx, c.rowsKey(kind))
	}
	err := c.readRows(ctx, pipe)
	all := map[string]Rows{}
	for kind, texts := range replies {
		all[kind] = Rows{}
		for taker, text := range texts.Val() {
			all[kind][blame.Taker(taker)] = parseRow(text, c.RowClock())
		}
	}
	return all, err
}

// RowsOf returns, by kind, the rows that some takers have.
func (c *Store) RowsOf(ctx context.Context, kinds []string, takers ...blame.Taker) (map[string]Rows, error) {
	fields := make([]string, len(takers))
	for i, taker := range takers {
		fields[i] = string(taker)
	}
	pipe, replies := c.Redis.Pipeline(), map[string]*redis.SliceCmd{}
	for _, kind := range kinds {
		replies[kind] = pipe.HMGet(ctx, c.rowsKey(kind), fields...)
	}
	if err := c.readRows(ctx, pipe); err != nil {
		return nil, err
	}
	all := map[string]Rows{}
	for kind, reply := range replies {
		all[kind] = Rows{}
		for i, taker := range takers {
			if text := Reply(reply.Val()).Str(i); text != "" {
				all[kind][taker] = parseRow(text, c.RowClock())
			}
		}
	}
	return all, nil
}

// WriteRows stores rows by kind, and deletes the empty ones. It works on a full Redis.
func (c *Store) WriteRows(ctx context.Context, all map[string]Rows) error {
	return Wrap("write failures", "", "", c.Force(ctx, func(pipe redis.Pipeliner) {
		for kind, rows := range all {
			for taker, row := range rows {
				if text, _ := json.Marshal(row); row.Equal(blame.Row{}) { // plain fields: cannot fail
					pipe.HDel(ctx, c.rowsKey(kind), string(taker))
				} else {
					pipe.HSet(ctx, c.rowsKey(kind), string(taker), string(text))
				}
			}
			if len(rows) > 0 {
				pipe.Expire(ctx, c.rowsKey(kind), rowsKept)
			}
		}
	}))
}

// crashSample is how many jobs of a queue show which kinds a dead node has run.
const crashSample = 32

// CountCrash adds a crash to a node's row of each kind that it has run, and to that of the newcomers. held lists the jobs of its
// dead session by queue. Call it before they are reclaimed, so that their next taker knows of the crash.
func (c *Store) CountCrash(ctx context.Context, node string, held map[string][]string) error {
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
		claims, err := c.Resume(ctx, queue, own, tokens)
		if err != nil {
			return err
		}
		for _, claim := range claims {
			took := max(now.UnixMilli()-StartOf(claim), 0)
			if known, found := misses[claim.Kind]; claim.broken == nil && (!found || took < known.Took) {
				misses[claim.Kind] = blame.Miss{Points: blame.CrashPoints, Took: took, Queue: queue, Error: "the node died or was cut off", IsCrash: true}
			}
		}
	}
	if len(misses) == 0 {
		return nil
	}
	taker := blame.Taker(node)
	all, err := c.RowsOf(ctx, slices.Collect(maps.Keys(misses)), taker, blame.Newcomers)
	if err != nil {
		return err
	}
	for kind, rows := range all {
		row := rows[taker]
		row.Miss(c.RowClock(), misses[kind])
		all[kind] = Rows{taker: row}
		if shared := rows[blame.Newcomers]; shared.Counts(taker) {
			shared.Miss(c.RowClock(), misses[kind])
			shared.Remove(taker)
			all[kind][blame.Newcomers] = shared
		}
	}
	return c.WriteRows(ctx, all)
}

// LeftBy returns the takers that leave a waiting job to others, sorted.
func (c *Store) LeftBy(ctx context.Context, queue, id string) (takers []blame.Taker, _ error) {
	claims, err := c.Resume(ctx, queue, []string{id}, []string{""})
	if err != nil || !RiskOf(claims[0]).IsAtRisk() {
		return nil, err
	}
	rows, err := c.AllRows(ctx, claims[0].Kind)
	for taker, row := range rows {
		if row.Leaves[queue].Covers(RiskOf(claims[0]), taker) {
			takers = append(takers, taker)
		}
	}
	slices.Sort(takers)
	return takers, err
}
