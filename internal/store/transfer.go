package store

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/jobdata"
)

// This file contains the store's part of a transfer, which is what users call moving jobs to another queue.
// (jobrun.ErrMove is unrelated.) For example, an operator moves 100 waiting jobs from the queue "mail" to
// "mail-slow". On a Redis Cluster the two queues can be on different masters, so no single script can change both.
// Yet no job may be lost or exist twice if the operator's program crashes halfway. So a transfer has four steps:
//
//  1. edit.lua takes the jobs out of the source queue, and parks them in that queue's hash "transfers". The
//     jobs cannot run while they are parked.
//  2. arrive.lua stores the jobs in the target queue, and refuses a job whose id or unique key is taken there.
//     It stores a receipt of each outcome, so that a repeat of this step gives the same outcome.
//  3. depart.lua deletes the jobs from "transfers", and puts the refused jobs back into the source queue.
//  4. receipts.lua lets the receipts expire.
//
// Before step 1, link.lua records in each queue the name of the other queue, so that a call can find a job that
// was moved: see follow.go. Any program can finish a transfer from step 2 on, and several may do so at once.
// The sweeper finishes abandoned transfers, and so does each call that looks for one of their jobs.
//
// For each job, the hash "transfers" contains these fields:
//
//	<id>          <token> <position> <target> <began ms> <state> <due or died ms> <fence of the source>
//	              A job that owns a unique key has one more part: k[<owned until ms>][w]
//	<id> old      the job's body before the edit
//	<id> body     the job's body after the edit
//	<id> tries    the job's value in the hash "tries", or ""; "<id> saved" and "<id> lines" work the same way

// Transfer describes the jobs that one call of edit.lua has taken out of a queue, and that are still parked.
type Transfer struct {
	Token          string // identifies the transfer
	Source, Target string
	Began          time.Time // by the clock of the source
	Jobs           []TransferJob
	fence          string // the source's last fence (attempt number), so that fences keep rising in the target

	// KeepAfterEnd means the same as in bulkstore.Change. Redis does not store it, so the caller that finishes the
	// transfer must set it.
	KeepAfterEnd bool
}

// TransferJob is one job of a transfer.
type TransferJob struct {
	ID       string
	State    jobdata.State
	time     string // when the job is due or has died, in ms
	held     string // the part of the field <id> that describes the job's unique key, or ""
	position int64  // within the transfer, so that the jobs keep their order
}

// Transfers returns the unfinished transfers out of a queue, the oldest first. It reads only the fields <id>,
// which are the fields without a space in their names, and so reads no payloads.
func (c *Store) Transfers(ctx context.Context, queue string) ([]Transfer, error) {
	return RepeatRead(ctx, c, func() ([]Transfer, error) {
		key := c.Keys.Of(queue, "transfers")
		ids, err := c.Redis.HKeys(ctx, key).Result()
		ids = slices.DeleteFunc(ids, func(field string) bool { return strings.Contains(field, " ") })
		if err != nil || len(ids) == 0 {
			return nil, err
		}
		heads, err := c.Redis.HMGet(ctx, key, ids...).Result()
		return parseTransfers(queue, ids, heads), err
	})
}

// parseTransfers groups the parked jobs of a queue into transfers, by token. heads contains the value of the
// field <id> for each of ids. An empty value is skipped, because another caller has finished that transfer
// since the ids were read.
func parseTransfers(queue string, ids []string, heads Reply) (all []Transfer) {
	for i, id := range ids {
		f := strings.Fields(heads.Str(i))
		if len(f) < 7 {
			continue
		}
		at := slices.IndexFunc(all, func(t Transfer) bool { return t.Token == f[0] })
		if at < 0 {
			at = len(all)
			all = append(all, Transfer{Token: f[0], Source: queue, Target: f[2], Began: time.UnixMilli(jobdata.ParseInt(f[3])).UTC(), fence: f[6]})
		}
		job := TransferJob{ID: id, State: jobdata.State(f[4]), time: f[5], held: append(f, "")[7], position: jobdata.ParseInt(f[1])}
		all[at].Jobs = append(all[at].Jobs, job)
	}
	for _, t := range all {
		slices.SortFunc(t.Jobs, func(a, b TransferJob) int { return cmp.Compare(a.position, b.position) })
	}
	slices.SortFunc(all, func(a, b Transfer) int { return a.Began.Compare(b.Began) })
	return all
}

// ArriveArgs reads the parked jobs of a transfer, and returns the arguments for arrive.lua and the ids of the
// jobs in these arguments. It leaves out the jobs whose transfer another caller has finished.
//
// Before it reads the jobs, it reads the target's clock and how often the target has dropped receipts. With
// these two values arrive.lua refuses a caller that is so late that the receipts may be gone. Such a caller
// could otherwise store a job a second time.
func (c *Store) ArriveArgs(ctx context.Context, t Transfer) (args []any, ids []string, _ error) {
	parts := []string{"", " body", " tries", " saved", " lines"}
	var fields []string
	for _, job := range t.Jobs {
		for _, part := range parts {
			fields = append(fields, job.ID+part)
		}
	}
	values, err := RepeatRead(ctx, c, func() (Reply, error) {
		before, err := c.NowOf(ctx, t.Target)
		if err != nil {
			return nil, err
		}
		drops, err := c.Redis.HMGet(ctx, c.Keys.Of(t.Target, "meta"), "receipt_drops").Result()
		if err != nil {
			return nil, err
		}
		args = []any{before.UnixMilli(), t.Token, t.fence, Reply(drops).Str(0), Flag(t.KeepAfterEnd)}
		return c.Redis.HMGet(ctx, c.Keys.Of(t.Source, "transfers"), fields...).Result()
	})
	for i, job := range t.Jobs {
		if at := i * len(parts); strings.HasPrefix(values.Str(at), t.Token+" ") {
			ids = append(ids, job.ID)
			args = append(args, job.ID, string(job.State), job.time, job.held, jobdata.WithOwnRetention(values.Str(at+1)))
			args = append(args, values[at+2:at+len(parts)]...)
		}
	}
	return args, ids, err
}

// Receipts returns the receipts that arrive.lua has stored in the target queue, one for each id, so that the
// caller can let them expire or delete them. outcomes is the reply of that script, with one letter for each id.
func (t Transfer) Receipts(ids []string, outcomes string) []string {
	receipts := make([]string, len(ids))
	for i, id := range ids {
		receipts[i] = outcomes[i:i+1] + " " + t.Token + " " + id
	}
	return receipts
}

// TransfersTo returns the unfinished transfers into a queue. Like AllTransfers, it skips unreachable source
// queues.
func (c *Store) TransfersTo(ctx context.Context, target string) ([]Transfer, error) {
	all, err := c.AllTransfers(ctx)
	return slices.DeleteFunc(all, func(t Transfer) bool { return t.Target != target }), err
}

// AllTransfers returns the unfinished transfers of all queues. It skips the queues whose master is unreachable.
func (c *Store) AllTransfers(ctx context.Context) ([]Transfer, error) {
	queues, err := RepeatRead(ctx, c, func() ([]string, error) { return c.QueueNames(ctx) })
	if err != nil {
		return nil, err
	}
	return c.TransfersOf(ctx, queues)
}

// DropReceipts deletes the receipts of a finished transfer at once. It replaces step 4 when Redis is short of
// memory.
func (c *Store) DropReceipts(ctx context.Context, queue string, receipts []string) error {
	args := make([]any, len(receipts))
	for i, receipt := range receipts {
		args[i] = receipt
	}
	_, err := c.Run(ctx, DropReceiptsScript, queue, args...)
	return Wrap("drop receipts", queue, "", err)
}

// TransfersOf returns the unfinished transfers out of the given queues. Transfers are rare, so it first checks
// in one pipeline which queues have the mark "transfers", and reads only these queues. A queue whose master is
// unreachable is skipped.
func (c *Store) TransfersOf(ctx context.Context, queues []string) (found []Transfer, _ error) {
	if len(queues) == 0 {
		return nil, nil
	}
	pipe, marks := c.Pipeline(), make([]*redis.BoolCmd, len(queues))
	for i, q := range queues {
		marks[i] = pipe.HExists(ctx, c.Keys.Of(q, "meta"), "transfers")
	}
	SendPipeline(ctx, pipe)
	for i, q := range queues {
		if !marks[i].Val() {
			continue
		}
		all, err := c.Transfers(ctx, q)
		if err != nil {
			return nil, err
		}
		found = append(found, all...)
	}
	return found, nil
}

// HasReplica reports whether a replica is connected to the master of a queue. It returns false after an error.
// If there is a replica, a transfer waits for it after each step, because a failover of one queue must not undo
// a step on which the other queue has already acted.
func (c *Store) HasReplica(ctx context.Context, queue string) bool {
	pipe, err := c.PipelineOf(ctx, queue)
	if err != nil {
		return false
	}
	pipe.HLen(ctx, c.Keys.Of(queue, "meta")) // INFO has no key, so this command routes the pipeline to the queue's master
	info := pipe.Info(ctx, "replication")
	SendPipeline(ctx, pipe)
	return jobdata.ParseInt(parseInfo(info.Val())["connected_slaves"]) > 0
}
