package sweepstore

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/redis/rediscluster"
	"github.com/kelpiehq/kelpie/internal/store"
)

// The scripts keep the keys of a queue consistent, but a loss of data in Redis, or a command typed by hand, can
// break them. A job can then be held by a session that no longer exists, or have a body (its stored header and
// payload) but no state, and would never run again. So the sweeper regularly checks two things. It compares the
// sessions that hold jobs with the live sessions (Holders and Sessions). And it compares the number of bodies with
// the number of ids, and repairs a queue in which they differ (Audit).

// Holders lists the sessions that may claim jobs from a queue, and those that hold one of its jobs. A
// session that is marked gone is listed as long as it holds a job.
type Holders struct {
	Queue    string
	Sessions []string
	Err      error // affects this queue only
}

// Holders reads the holders of some queues, in one round trip unless there are many. Call it before Sessions. A
// session sends a heartbeat before it claims its first job, so each holder that is alive is then among the live
// sessions.
func (c Store) Holders(ctx context.Context, queues []string) []Holders {
	out := make([]Holders, len(queues))
	seen := make([]map[string]bool, len(queues))
	var open []*holderScan
	for i, q := range queues {
		out[i].Queue, seen[i] = q, map[string]bool{}
		open = append(open, &holderScan{at: i, key: c.Keys.Of(q, "holders"), session: marked},
			&holderScan{at: i, key: c.Keys.Of(q, "active"), session: holding})
	}
	for len(open) > 0 {
		pipe := c.Pipeline()
		for _, s := range open {
			s.page = rediscluster.Whole(pipe).HScan(ctx, s.key, s.cursor, "", 1000)
		}
		store.SendPipeline(ctx, pipe)
		var left []*holderScan
		for _, s := range open {
			more, err := s.add(seen[s.at])
			if err != nil {
				out[s.at].Err = store.Wrap("audit", queues[s.at], "", err)
			} else if more {
				left = append(left, s)
			}
		}
		open = left
	}
	for i := range out {
		out[i].Sessions = slices.Collect(maps.Keys(seen[i]))
	}
	return out
}

// holderScan walks one hash whose entries name sessions.
type holderScan struct {
	at      int
	key     string
	cursor  uint64
	page    *redis.ScanCmd
	session func(field, value string) string // returns "" to skip an entry
}

func (s *holderScan) add(seen map[string]bool) (more bool, err error) {
	page, next, err := s.page.Result()
	if err != nil {
		return false, err
	}
	for i := 0; i+1 < len(page); i += 2 {
		if name := s.session(page[i], page[i+1]); name != "" {
			seen[name] = true
		}
	}
	s.cursor = next
	return next != 0, nil
}

// marked returns the session of an entry in the hash "holders", or "" if the session is marked as gone.
func marked(session, turn string) string {
	if strings.HasPrefix(turn, "gone") {
		return ""
	}
	return session
}

// holding returns the session of an entry in the hash "active".
func holding(_, token string) string {
	_, session := jobdata.SplitToken(token)
	return session
}

// Sessions returns the live sessions with their last heartbeat, and the dead ones with the
// time of their death (Redis ms). It reads the live ones first, so a session that dies
// meanwhile appears in at least one of the maps.
func (c Store) Sessions(ctx context.Context) (live, condemned map[string]int64, err error) {
	pipe := c.Pipeline()
	one := pipe.ZRangeWithScores(ctx, c.Keys.Shared("sessions"), 0, -1)
	two := pipe.ZRangeWithScores(ctx, c.Keys.Shared("condemned"), 0, -1)
	if err := store.PipelineError(pipe.Exec(ctx)); err != nil {
		return nil, nil, store.Wrap("read", "", "", err)
	}
	return scores(one.Val()), scores(two.Val()), nil
}

// Registry returns, in one round trip, the registered queues in alphabetical order and the
// dead sessions with the time of their death (Redis ms).
func (c Store) Registry(ctx context.Context) (queues []string, condemned map[string]int64, err error) {
	queues, condemned, _, err = c.RegistryAndFeatures(ctx)
	return queues, condemned, err
}

// Features tell the sweeper which optional work it has.
type Features struct {
	Schedules string // the version of the stored schedules
	Flows     bool   // a flow was started at some time
}

// RegistryAndFeatures is Registry, and reads the features in the same round trip.
func (c Store) RegistryAndFeatures(ctx context.Context) (queues []string, condemned map[string]int64, f Features, err error) {
	pipe := c.Pipeline()
	names := pipe.SMembers(ctx, c.Keys.Shared("queues"))
	dead := pipe.ZRangeWithScores(ctx, c.Keys.Shared("condemned"), 0, -1)
	features := pipe.HMGet(ctx, c.Keys.Shared("meta"), "schedules", "flows")
	if err := store.PipelineError(pipe.Exec(ctx)); err != nil {
		return nil, nil, f, store.Wrap("read", "", "", err)
	}
	queues = names.Val()
	slices.Sort(queues)
	fields := store.Reply(features.Val())
	return queues, scores(dead.Val()), Features{fields.Str(0), fields.Str(1) != ""}, nil
}

func scores(list []redis.Z) map[string]int64 {
	out := make(map[string]int64, len(list))
	for _, z := range list {
		out[z.Member.(string)] = int64(z.Score)
	}
	return out
}

// Repaired counts the repairs of an audit.
type Repaired struct {
	Orphans int // ids without a body, which were removed
	Strays  int // bodies without a state, which were made waiting
}

// auditSample is how many ids of each place an audit looks at.
const auditSample = 100

// Audit repairs a queue whose number of bodies differs from the number of ids in the six states. It checks a sample
// of the ids in each state, and reads no body. The repair script checks each doubtful id again in one atomic step,
// so a job that moves meanwhile is not mistaken for a broken one.
func (c Store) Audit(ctx context.Context, queue string, epoch int64) (Repaired, error) {
	if s := c.CheckCounts(ctx, []string{queue})[0]; s.Err != nil || s.Sound {
		return Repaired{}, s.Err
	}
	suspects, err := c.suspects(ctx, queue)
	if err != nil || len(suspects) == 0 {
		return Repaired{}, store.Wrap("audit", queue, "", err)
	}
	var out Repaired
	for batch := range slices.Chunk(suspects, ReclaimBatch) {
		r, err := c.RunAsSweeper(ctx, store.RepairScript, queue, append([]any{epoch}, batch...))
		if err != nil {
			return out, err
		}
		out.Orphans, out.Strays = out.Orphans+int(r.Int(2)), out.Strays+int(r.Int(3))
	}
	return out, nil
}

// CountCheck is the result of CheckCounts for one queue. Sound says that the queue has as many bodies as it has ids
// in its six states.
type CountCheck struct {
	HasTransfers bool // jobs are on their way to another queue
	Queue        string
	Sound        bool
	Err          error // affects this queue only
}

// CheckCounts is the cheap check before an Audit: it counts the bodies and ids of some queues
// in one round trip. Jobs that move meanwhile can cause a false alarm; the Audit then finds
// nothing.
func (c Store) CheckCounts(ctx context.Context, queues []string) []CountCheck {
	pipe := c.Pipeline()
	bodies, ids := make([]tally, len(queues)), make([]tally, len(queues))
	moving := make([]*redis.BoolCmd, len(queues))
	for i, q := range queues {
		moving[i] = pipe.HExists(ctx, c.Keys.Of(q, "meta"), "transfers")
		bodies[i] = tally{pipe.HLen(ctx, c.Keys.Of(q, "jobs")), pipe.SCard(ctx, c.Keys.Of(q, "gaps"))}
		ids[i] = tally{pipe.HLen(ctx, c.Keys.Of(q, "active")), pipe.LLen(ctx, c.Keys.Of(q, store.FIFO))}
		for _, p := range store.SortedSets {
			ids[i] = append(ids[i], pipe.ZCard(ctx, c.Keys.Of(q, p)))
		}
	}
	store.SendPipeline(ctx, pipe)
	out := make([]CountCheck, len(queues))
	for i, q := range queues {
		have, err := bodies[i].sum()
		want, other := ids[i].sum()
		out[i] = CountCheck{Queue: q, Sound: have == want, HasTransfers: moving[i].Val(), Err: store.Wrap("audit", q, "", cmp.Or(err, other))}
	}
	return out
}

// tally is a list of counting commands.
type tally []*redis.IntCmd

func (t tally) sum() (n int64, err error) {
	for _, one := range t {
		n, err = n+one.Val(), cmp.Or(err, one.Err())
	}
	return n, err
}

// suspects samples ids and returns those that seem to lack a body or a state. That includes most sampled jobs in
// the list "fifo", since only the repair script can search that list.
func (c Store) suspects(ctx context.Context, queue string) ([]any, error) {
	jobs := c.Keys.Of(queue, "jobs")
	pipe := c.Pipeline()
	some := []*redis.StringSliceCmd{pipe.HRandField(ctx, jobs, auditSample), pipe.LRange(ctx, c.Keys.Of(queue, store.FIFO), 0, auditSample-1)}
	for _, p := range store.SortedSets {
		some = append(some, pipe.ZRandMember(ctx, c.Keys.Of(queue, p), auditSample), pipe.ZRange(ctx, c.Keys.Of(queue, p), 0, auditSample-1))
	}
	if err := store.PipelineError(pipe.Exec(ctx)); err != nil {
		return nil, err
	}
	var ids []string
	for _, s := range some {
		ids = append(ids, s.Val()...)
	}
	fifoHead := some[1].Val() // nothing else reveals an id in fifo that has no body
	pipe = c.Pipeline()
	bodies, held, placed := make([]*redis.BoolCmd, len(ids)), make([]*redis.BoolCmd, len(ids)), make([][]*redis.FloatCmd, len(ids))
	for i, id := range ids {
		bodies[i], held[i] = pipe.HExists(ctx, jobs, id), pipe.HExists(ctx, c.Keys.Of(queue, "active"), id)
		for _, p := range store.SortedSets {
			placed[i] = append(placed[i], pipe.ZScore(ctx, c.Keys.Of(queue, p), id))
		}
	}
	if err := store.PipelineError(pipe.Exec(ctx)); err != nil {
		return nil, err
	}
	var out []any
	for i, id := range ids {
		found := held[i].Val() || slices.Contains(fifoHead, id)
		for _, z := range placed[i] {
			found = found || z.Err() == nil
		}
		if found != bodies[i].Val() {
			out = append(out, id)
		}
	}
	return out, nil
}
