package store

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strconv"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/redis/rediscluster"
)

// Redis stores no field with the state of a job. The state follows from the key that contains the job's id, which
// is called its place: for example, the hash active or the sorted set dead. The functions below find the place of a
// job, and the queue of a job of which only the id is known. They also describe places as ranges (Span), which
// listings and bulk operations read a page at a time. Jobs keep moving during all of these reads, so each function
// says what it can miss.

// These limits keep each step of a search short, because Redis serves no other client during a step.
const (
	SearchJobs    = 500       // the most jobs that one step reads
	SearchBytes   = 256 << 10 // the most bytes that one step reads
	MaxSearchText = 256       // bytes of the text to find; a longer text makes the slowest step slower
)

// SortedSets are the states that are stored as sorted sets. The state active is a hash instead. Most waiting jobs
// are not in the sorted set waiting but in the list fifo, in which Redis cannot look up an id.
var SortedSets = []string{"waiting", "delayed", "dead", "completed", "cancelled"}

// Place says where a job is. Score is the job's score if its state is stored as a sorted set, and Token is the
// token of an active job. State is empty if the job was not found.
type Place struct {
	State jobdata.State
	Score float64
	Token string
}

// JobLookup holds the pipelined commands that locate a job.
type JobLookup struct {
	token     *redis.StringCmd
	scores    []*redis.FloatCmd
	line      *redis.IntCmd
	body, gap *redis.BoolCmd
}

// Lookup adds the commands that locate a job to a pipeline. It avoids MULTI, in which a full Redis refuses
// even reads. The body is checked last, so that a job deleted meanwhile is not mistaken for one in fifo.
func (c *Store) Lookup(ctx context.Context, pipe Pipe, queue, id string) (a JobLookup) {
	a.token = pipe.HGet(ctx, c.Keys.Of(queue, "active"), id)
	for _, p := range SortedSets {
		a.scores = append(a.scores, pipe.ZScore(ctx, c.Keys.Of(queue, p), id))
	}
	a.line = pipe.LLen(ctx, c.Keys.Of(queue, FIFO))
	a.gap = pipe.SIsMember(ctx, c.Keys.Of(queue, "gaps"), id)
	a.body = pipe.HExists(ctx, c.Keys.Of(queue, "jobs"), id)
	return a
}

// Place returns where the job is, after the pipeline was sent. The list fifo cannot be searched, so a job counts as
// waiting there if it has a body, is in no other place, and has not left its id in the set gaps.
func (a JobLookup) Place() Place {
	if a.token.Err() == nil {
		return Place{jobdata.Active, 0, a.token.Val()}
	}
	for i, z := range a.scores {
		if z.Err() == nil {
			return Place{jobdata.State(SortedSets[i]), z.Val(), ""}
		}
	}
	if a.body.Val() && a.line.Val() > 0 && !a.gap.Val() {
		return Place{State: jobdata.Waiting}
	}
	return Place{}
}

// MaxLookups is how often a job is looked up at most, if each lookup misses the job because it keeps moving.
const MaxLookups = 5

// Places locates jobs. A pipeline is not atomic and can miss a job that moves, so Places
// repeats such a lookup.
func (c *Store) Places(ctx context.Context, queue string, ids []string) ([]Place, error) {
	out, left := make([]Place, len(ids)), make([]int, len(ids))
	for i := range left {
		left[i] = i
	}
	for look := 0; look < MaxLookups && len(left) > 0; look++ {
		pipe, asked := c.Pipeline(), make([]JobLookup, len(left))
		for n, i := range left {
			asked[n] = c.Lookup(ctx, pipe, queue, ids[i])
		}
		if err := PipelineError(pipe.Exec(ctx)); err != nil {
			return nil, err
		}
		var moved []int
		for n, i := range left {
			out[i] = asked[n].Place()
			if out[i].State == "" && asked[n].body.Val() {
				moved = append(moved, i)
			}
		}
		left = moved
	}
	return out, nil
}

// WaitingCount holds the pipelined commands that count the waiting jobs of a queue.
type WaitingCount struct{ ranked, line, gaps *redis.IntCmd }

// CountWaiting adds the commands that count the waiting jobs of a queue to a pipeline. These are the ids in the
// sorted set waiting and in the list fifo, without the ids of jobs that have left fifo early (gaps).
func (c *Store) CountWaiting(ctx context.Context, pipe Pipe, queue string) WaitingCount {
	return WaitingCount{
		pipe.ZCard(ctx, c.Keys.Of(queue, "waiting")),
		pipe.LLen(ctx, c.Keys.Of(queue, "fifo")),
		pipe.SCard(ctx, c.Keys.Of(queue, "gaps")),
	}
}

func (b WaitingCount) Size() int64 { return max(b.ranked.Val()+b.line.Val()-b.gaps.Val(), 0) }

func (b WaitingCount) Err() error { return cmp.Or(b.ranked.Err(), b.line.Err(), b.gaps.Err()) }

// FIFO is the name of the list that holds the waiting jobs of the default priority.
const FIFO = "fifo"

// Snapshot marks how far a queue had come when a bulk operation started. The operation skips the jobs that arrive
// or return later. Otherwise a retry of all dead jobs would never end if one of them kept dying again.
type Snapshot struct {
	Millis                int64 // by Redis's clock
	ByTime                bool  // also skip the waiting, active and dead jobs that were enqueued after Millis
	Grouped               bool  // the queue may have jobs with a group
	sequence, head, lined int64
}

// Snapshot reads the position of a queue.
func (c *Store) Snapshot(ctx context.Context, queue string) (b Snapshot, err error) {
	pipe := c.Pipeline()
	now := pipe.Time(ctx)
	meta := pipe.HMGet(ctx, c.Keys.Of(queue, "meta"), "sequence", "head", "lined", "grouped")
	if _, err := pipe.Exec(ctx); err != nil {
		return b, err
	}
	text := func(i int) string { s, _ := meta.Val()[i].(string); return s }
	return Snapshot{now.Val().UnixMilli(), false, text(3) != "", jobdata.ParseInt(text(0)), jobdata.ParseInt(text(1)), jobdata.ParseInt(text(2))}, nil
}

// WithReturned returns a snapshot that also covers older jobs that return to the front of their priority after the
// snapshot was taken. A node without a handler for a job claims and returns that job again and again, so an
// operation would otherwise skip it.
func (b Snapshot) WithReturned() Snapshot {
	b.head, b.ByTime = 1<<47, true
	return b
}

// Span is a range of scores in a sorted set, or of sequence numbers in the list fifo.
type Span struct{ Place, From, To string }

// defaultClass is the priority class of the jobs in fifo; see lua/prelude.lua. They run after
// the jobs of this class in the sorted set waiting, and before those of later classes.
const defaultClass = 9 - jobdata.DefaultPriority

// WholeState returns the spans that cover a state, in listing order.
func WholeState(s jobdata.State) []Span {
	if s != jobdata.Waiting {
		return []Span{{string(s), "-inf", "+inf"}}
	}
	behind := int64(defaultClass+1) << 49
	return []Span{{"waiting", "-inf", fmt.Sprint(fromFIFO - 1)}, {FIFO, "0", "+inf"}, {"waiting", fmt.Sprint(behind), "+inf"}}
}

// AllLanes is the span of the waiting jobs that are sorted into groups. Jobs move into it from the other
// spans of waiting, so a walk must visit it last. Its scores do not show when a job arrived.
var AllLanes = Span{"waiting", fmt.Sprint(int64(LanesStart)), "+inf"}

// fromFIFO is the start of a range of scores in the sorted set waiting. A job of the list fifo moves to that range
// if a claim skips it, or if it finds no room in a lane. See rank_unsorted in lua/transitions.lua.
const fromFIFO int64 = defaultClass<<49 + 1<<48 + 1<<47

// PurgeSpans is like Spans, but for purge.lua. It adds the span of the jobs that have moved from fifo to
// the sorted set waiting (see fromFIFO). page.lua finds those jobs through fifo, but purge.lua does not.
func (b Snapshot) PurgeSpans(s jobdata.State) []Span {
	if s != jobdata.Waiting {
		return b.Spans(s)
	}
	spans := b.Spans(s)
	return slices.Insert(spans, len(spans)-1, Span{"waiting", fmt.Sprint(fromFIFO), fmt.Sprint(fromFIFO + b.lined - 1)})
}

// Spans returns the ranges of a state that contained jobs when the snapshot was taken. Where the scores do not show
// when a job arrived, it returns the whole range. Each priority class of waiting has its own range: see rank in
// lua/prelude.lua.
func (b Snapshot) Spans(s jobdata.State) []Span {
	switch s {
	case jobdata.Waiting:
		var out []Span
		for class := range int64(10) {
			middle := class<<49 + 1<<48
			out = append(out, Span{"waiting", fmt.Sprint(middle - b.head), fmt.Sprint(middle + b.sequence)})
			if class == defaultClass {
				out = append(out, Span{FIFO, "0", fmt.Sprint(b.lined)})
			}
		}
		return append(out, AllLanes)
	case jobdata.Dead:
		return []Span{{"dead", "-inf", strconv.FormatInt(b.Millis, 10)}}
	}
	return WholeState(s)
}

// lookupBatch is how many lookups FindQueues sends in one pipeline.
const lookupBatch = 10_000

// FindQueues returns, for each id, the queues that contain it, in alphabetical order. Queues that only keep
// the id reserved come last. It usually takes two round trips, plus one for each further 10,000 pairs of id
// and queue. If the error is an AwayError, the result still covers the other queues.
func (c *Store) FindQueues(ctx context.Context, ids ...string) ([][]string, error) {
	for _, id := range ids {
		if err := jobdata.CheckID(id); err != nil {
			return nil, err
		}
	}
	return RepeatRead(ctx, c, func() ([][]string, error) { return c.findQueues(ctx, ids) })
}

func (c *Store) findQueues(ctx context.Context, ids []string) ([][]string, error) {
	queues, err := c.QueueNames(ctx)
	if err != nil {
		return nil, err
	}
	var away AwayError
	homes := make([][]string, len(ids))
	for from, all := 0, len(ids)*len(queues); from < all; from += lookupBatch {
		pipe := c.Pipeline()
		known := make([]*redis.BoolCmd, min(lookupBatch, all-from))
		for i := range known {
			pair := from + i
			known[i] = pipe.HExists(ctx, c.Keys.Of(queues[pair%len(queues)], "jobs"), ids[pair/len(queues)])
		}
		SendPipeline(ctx, pipe)
		for i, k := range known {
			if pair := from + i; k.Err() == nil && k.Val() {
				homes[pair/len(queues)] = append(homes[pair/len(queues)], queues[pair%len(queues)])
			} else if err := k.Err(); err != nil && !c.SkipAway(&away, queues[pair%len(queues)], err) {
				return nil, Wrap("find", "", ids[pair/len(queues)], err)
			}
		}
	}
	for i, id := range ids {
		homes[i] = c.reservedLast(ctx, homes[i], id)
	}
	return homes, away.OrNil()
}

// reservedLast sorts the queues that know an id, so that the queues that really contain the job come first. A job
// that was moved leaves its id reserved in its old queue.
func (c *Store) reservedLast(ctx context.Context, queues []string, id string) []string {
	if len(queues) < 2 {
		return queues
	}
	var stored, reserved []string
	for _, q := range queues {
		// after an error, the caller's own call fails too
		if h, err := c.Headers(ctx, q, []any{id}); err == nil && h[0].Removed {
			reserved = append(reserved, q)
		} else {
			stored = append(stored, q)
		}
	}
	return append(stored, reserved...)
}

// ActiveJob is an entry of the hash active: a job, the token of its attempt, and the session in that token.
type ActiveJob struct{ ID, Token, Session string }

// ActiveJobs yields the active jobs of a queue. A job that stays active during the whole scan is yielded. A job
// that starts or ends meanwhile may be yielded twice or not at all.
func (c *Store) ActiveJobs(ctx context.Context, queue string) iter.Seq2[ActiveJob, error] {
	return func(yield func(ActiveJob, error) bool) {
		for cursor := uint64(0); ; {
			page, next, err := rediscluster.Whole(c.Redis).HScan(ctx, c.Keys.Of(queue, "active"), cursor, "", 1000).Result()
			if err != nil {
				yield(ActiveJob{}, Wrap("scan", queue, "", err))
				return
			}
			for i := 0; i+1 < len(page); i += 2 {
				_, session := jobdata.SplitToken(page[i+1])
				if !yield(ActiveJob{page[i], page[i+1], session}, nil) {
					return
				}
			}
			cursor = next
			if cursor == 0 {
				return
			}
		}
	}
}

func IsNil(err error) bool { return errors.Is(err, redis.Nil) }

// Keyholders returns, for each unique key, the id of the job that holds the key in a queue, or "" if the key is
// free.
func (c *Store) Keyholders(ctx context.Context, queue string, keys []jobdata.UniqueKey) ([]string, error) {
	hashes := make([]any, len(keys))
	for i, key := range keys {
		hashes[i] = key.Hash()
	}
	r, err := RepeatRead(ctx, c, func() (Reply, error) { return c.Run(ctx, KeyholdersScript, queue, hashes...) })
	return r.List(2).Strings(), err
}
