package sweepstore

import (
	"cmp"
	"context"
	"iter"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/rules/cronqueue"
	"github.com/kelpiehq/kelpie/internal/store"
)

// Some changes of jobs have no client that asks for them: a delayed job becomes due (Promote), the jobs of a
// crashed node must run again (Reclaim), and a finished job's retention ends (Trim). The sweeper makes these
// changes with the calls below.
//
// A sweeper can be replaced without noticing, for example while its process is suspended. So each of these calls
// carries the sweeper's epoch, a number that rises with each election. A queue that has seen a higher epoch refuses
// the call with a store.FencedError.

// NewEpoch gives the holder of the sweeper lock a new epoch, a number by which queues refuse earlier sweepers. It
// is higher than both the last epoch and the argument "seen". NewEpoch returns ErrLockLost if the value of the lock
// is not lockValue.
func (c Store) NewEpoch(ctx context.Context, lockValue string, seen int64) (int64, error) {
	r, err := c.Run(ctx, store.RaiseScript, jobdata.SharedName, lockValue, seen)
	if err != nil {
		return 0, store.Wrap("raise", "", "", err)
	}
	if r.Status() != "OK" {
		return 0, store.Wrap("raise", "", "", jobdata.ErrLockLost)
	}
	return r.Int(1), nil
}

// Promoted is the answer to Promote.
type Promoted struct {
	Moved int
	Next  time.Duration // until the next job is due, 0 if one is due now; negative if there is none
}

// PromoteBatch is the most jobs that one call of Promote moves.
const PromoteBatch = 100

// Promote moves due jobs to waiting, at most PromoteBatch.
func (c Store) Promote(ctx context.Context, queue string, epoch int64) (Promoted, error) {
	r, err := c.RunAsSweeper(ctx, store.PromoteScript, queue, []any{epoch, PromoteBatch})
	if err != nil {
		return Promoted{}, err
	}
	p := Promoted{Moved: int(r.Int(2)), Next: -1}
	if r.Str(3) != "" {
		p.Next = time.Duration(r.Int(3)) * time.Microsecond
	}
	return p, nil
}

// Due says when the next job of a queue is due.
type Due struct {
	Queue string
	In    time.Duration // until then, 0 if one is due now; negative if there is none
	Err   error         // affects this queue only
}

// NextDue returns when the next job of each queue is due, in one round trip. It runs no script
// and moves nothing, so it is cheap even for many queues.
func (c Store) NextDue(ctx context.Context, queues []string) []Due {
	pipe := c.Pipeline()
	first, clocks := make([]*redis.ZSliceCmd, len(queues)), make([]*redis.TimeCmd, len(queues))
	now := pipe.Time(ctx)
	for i, q := range queues {
		first[i] = pipe.ZRangeWithScores(ctx, c.Keys.Of(q, "delayed"), 0, 0)
		clocks[i] = now
		if c.Cluster != nil { // each master has its own clock
			clocks[i] = pipe.Time(ctx)
		}
	}
	store.SendPipeline(ctx, pipe)
	out := make([]Due, len(queues))
	for i, q := range queues {
		out[i] = Due{Queue: q, In: -1}
		z, now := first[i].Val(), clocks[i]
		switch err := cmp.Or(first[i].Err(), now.Err()); {
		case err != nil:
			out[i].Err = store.Wrap("look at", q, "", err)
		case len(z) > 0:
			out[i].In = max(time.UnixMilli(int64(z[0].Score)).Sub(now.Val()), 0) // the fraction of the score is not part of the time
		}
	}
	return out
}

// QueuesJoined returns the queues whose hash "holders" lists the session, in one round trip. The session holds no
// job in the other queues. A queue that cannot be read is returned too.
func (c Store) QueuesJoined(ctx context.Context, session string, queues []string) (known []string) {
	pipe := c.Pipeline()
	joined := make([]*redis.BoolCmd, len(queues))
	for i, q := range queues {
		joined[i] = pipe.HExists(ctx, c.Keys.Of(q, "holders"), session)
	}
	store.SendPipeline(ctx, pipe)
	for i, q := range queues {
		if joined[i].Val() || joined[i].Err() != nil {
			known = append(known, q)
		}
	}
	return known
}

// HeldBy yields the ids of the active jobs that a session holds in a queue.
func (c Store) HeldBy(ctx context.Context, queue, session string) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		for e, err := range c.ActiveJobs(ctx, queue) {
			if err != nil || e.Session == session {
				if !yield(e.ID, err) {
					return
				}
			}
		}
	}
}

// Reclaimed says where the jobs of a dead session went.
type Reclaimed struct {
	Waiting, Delayed, Dead, Cancelled int
	DeadIDs                           []string
	Known                             bool // the queue had already marked the session as gone
}

// Jobs returns how many jobs were recovered.
func (r Reclaimed) Jobs() int { return r.Waiting + r.Delayed + r.Dead + r.Cancelled }

// ReclaimBatch is the most ids that one Reclaim takes.
const ReclaimBatch = 100

// Reclaim marks a dead session as gone in a queue, and then recovers each given job that the session still
// holds. Call it once without ids before you list the session's jobs, so that the session cannot claim another job
// after the list was read. node is the name that the jobs' histories show for the crash.
//
// Jobs with large bodies take several calls of the script. After an error, the result counts the jobs of the calls
// that have succeeded.
func (c Store) Reclaim(ctx context.Context, queue string, epoch int64, session, node string, ids []string) (Reclaimed, error) {
	return c.ReclaimBlaming(ctx, jobdata.JobRef{}, queue, epoch, session, node, ids)
}

// ReclaimBlaming is Reclaim for a crash whose cause is known: culprit is the job that killed the session.
// This crash and earlier ones count as attempts of the culprit, but not of the other jobs.
func (c Store) ReclaimBlaming(ctx context.Context, culprit jobdata.JobRef, queue string, epoch int64, session, node string, ids []string) (Reclaimed, error) {
	if culprit.Queue != queue {
		culprit.ID = ""
	}
	var out Reclaimed
	for first := true; ; first = false {
		args := []any{epoch, session, node, culprit.ID}
		for _, id := range ids {
			args = append(args, id)
		}
		r, err := c.RunAsSweeper(ctx, store.ReclaimScript, queue, args)
		if err != nil {
			return out, err
		}
		out.add(r.List(2))
		out.Known = out.Known || first && r.Int(4) == 1
		looked := int(r.Int(3))
		if looked >= len(ids) {
			return out, nil
		}
		ids = ids[max(looked, 1):] // always make progress
	}
}

// add counts the jobs in a reply of reclaim.lua, which lists each id with its new state.
func (r *Reclaimed) add(moved store.Reply) {
	for i := 0; i+1 < len(moved); i += 2 {
		switch jobdata.State(moved.Str(i + 1)) {
		case jobdata.Waiting:
			r.Waiting++
		case jobdata.Delayed:
			r.Delayed++
		case jobdata.Dead:
			r.Dead++
			r.DeadIDs = append(r.DeadIDs, moved.Str(i))
		case jobdata.Cancelled:
			r.Cancelled++
		}
	}
}

// TrimCursor says how far Trim has come in its scans of the queue's small hashes, so that the next call continues
// there. The zero value starts at their beginning.
type TrimCursor [3]string

// Trimmed is the result of Trim.
type Trimmed struct {
	Forgotten  int      // jobs deleted after their retention, plus those in Dropped
	Dropped    []string // ids of dead jobs that were deleted because the queue was above its limit
	Young      int      // how many of the jobs in Dropped had been dead for less than 7 days
	Excess     int      // dead jobs over the limit that the next Trim must look at
	Swept      int      // old entries deleted, such as gone sessions, senders, minute counters, unique keys
	UniqueKeys int      // unique keys that the queue had; a Trim checks about 200 of them
	HasOutput  bool     // the queue has output of jobs, so it needs store.Store.TrimOutput too
	Next       TrimCursor
}

// Trim deletes a bounded amount of what a queue no longer needs: jobs whose retention is over, dead jobs beyond the
// queue's limit, and old bookkeeping entries.
func (c Store) Trim(ctx context.Context, queue string, epoch int64, from TrimCursor) (Trimmed, error) {
	return trimmed(c.RunAsSweeper(ctx, store.TrimScript, queue, trimArgs(queue, epoch, from)))
}

// TrimMany is Trim for several queues in one round trip, with a cursor, result and error for
// each. It blocks other Redis clients meanwhile, so pass few queues.
func (c Store) TrimMany(ctx context.Context, queues []string, epoch int64, from []TrimCursor) ([]Trimmed, []error) {
	replies, errs := c.RunEach(ctx, store.TrimScript, queues, store.TrimScript.Keys, func(i int) []any { return trimArgs(queues[i], epoch, from[i]) })
	out := make([]Trimmed, len(queues))
	for i, q := range queues {
		out[i], errs[i] = trimmed(c.CheckFence(store.TrimScript, q, replies[i], errs[i]))
	}
	return out, errs
}

// DefaultDeadLimit returns the limit of dead jobs of a queue that sets none, or 0 if the queue keeps all its
// dead jobs. Only the queues of crontab entries have a default limit, because their jobs carry no work.
func DefaultDeadLimit(queue string) int64 {
	if cronqueue.Is(queue) {
		return cronqueue.DeadLimit
	}
	return 0
}

func trimArgs(queue string, epoch int64, from TrimCursor) []any {
	var deadLimit any = ""
	if limit := DefaultDeadLimit(queue); limit > 0 {
		deadLimit = limit
	}
	return []any{epoch, deadLimit, cmp.Or(from[0], "0"), cmp.Or(from[1], "0"), cmp.Or(from[2], "0"), store.Flag(cronqueue.Is(queue))}
}

func trimmed(r store.Reply, err error) (Trimmed, error) {
	if err != nil {
		return Trimmed{}, err
	}
	out := Trimmed{Forgotten: int(r.Int(2)), Swept: int(r.Int(4)), Excess: int(r.Int(6)), UniqueKeys: int(r.Int(7)), Dropped: r.List(3).Strings(), Young: int(r.Int(8))}
	out.HasOutput = r.Int(9) == 1
	for i := range out.Next {
		out.Next[i] = cmp.Or(r.List(5).Str(i), "0")
	}
	return out, nil
}
