package store

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
)

// A transfer is what users call moving jobs to another queue. It is unrelated to the move of a long job in
// yield.go. No script can reach both queues, so a transfer has four steps:
//
//  1. edit.lua takes the jobs out of the source, into its hash transfers. They can no longer run there.
//  2. arrive.lua stores them in the target, unless their ids are taken. It keeps a receipt of each outcome.
//  3. depart.lua deletes them from transfers. It puts those back that the target has refused.
//  4. receipts.lua lets the receipts expire.
//
// Before step 1, link.lua notes each queue in the other: see follow.go. Anybody can finish a transfer
// from step 2 on, also several callers at once. The sweeper does, and each call that looks for its jobs.
// For each job, transfers has:
//
//	<id>          <token> <position> <target> <began ms> <state> <due or died ms> <fence of the source>
//	              A job that holds a unique key has one more field: k[<held until ms>][w]
//	<id> old      its body
//	<id> body     its body with the edit
//	<id> tries    its value of that hash, or an empty one; saved and lines follow in the same way

// Transfer is the jobs that one call of edit.lua has taken out of a queue, and that are still on their way.
type Transfer struct {
	Token          string
	Source, Target string
	Began          time.Time // by the clock of the source
	Jobs           []TransferJob
	fence          string
}

// TransferJob is one job of a transfer.
type TransferJob struct {
	ID       string
	State    State
	time     string
	held     string
	position int64
}

// Transfers returns the unfinished transfers out of a queue, the oldest first.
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

// parseTransfers reads the fields <id> of transfers. It skips those that are gone.
func parseTransfers(queue string, ids []string, heads Reply) (all []Transfer) {
	for i, id := range ids {
		f := strings.Fields(heads.Str(i))
		if len(f) < 7 {
			continue
		}
		at := slices.IndexFunc(all, func(t Transfer) bool { return t.Token == f[0] })
		if at < 0 {
			at = len(all)
			all = append(all, Transfer{Token: f[0], Source: queue, Target: f[2], Began: time.UnixMilli(ParseInt(f[3])).UTC(), fence: f[6]})
		}
		job := TransferJob{ID: id, State: State(f[4]), time: f[5], held: append(f, "")[7], position: ParseInt(f[1])}
		all[at].Jobs = append(all[at].Jobs, job)
	}
	for _, t := range all {
		slices.SortFunc(t.Jobs, func(a, b TransferJob) int { return cmp.Compare(a.position, b.position) })
	}
	slices.SortFunc(all, func(a, b Transfer) int { return a.Began.Compare(b.Began) })
	return all
}

// ArriveArgs reads the jobs of a transfer. It returns the arguments of arrive.lua, and the ids of the
// jobs in them. It leaves out the jobs whose transfer another caller has finished.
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
		args = []any{before.UnixMilli(), t.Token, t.fence, Reply(drops).Str(0)}
		return c.Redis.HMGet(ctx, c.Keys.Of(t.Source, "transfers"), fields...).Result()
	})
	for i, job := range t.Jobs {
		if at := i * len(parts); strings.HasPrefix(values.Str(at), t.Token+" ") {
			ids = append(ids, job.ID)
			args = append(args, job.ID, string(job.State), job.time, job.held, withOwnRetention(values.Str(at+1)))
			args = append(args, values[at+2:at+len(parts)]...)
		}
	}
	return args, ids, err
}

// Receipts returns the receipts that arrive.lua has stored in the target queue, one for each id. outcomes is
// the reply of that script, with one letter for each id.
func (t Transfer) Receipts(ids []string, outcomes string) []string {
	receipts := make([]string, len(ids))
	for i, id := range ids {
		receipts[i] = outcomes[i:i+1] + " " + t.Token + " " + id
	}
	return receipts
}

// TransfersTo returns those of AllTransfers that go to a queue.
func (c *Store) TransfersTo(ctx context.Context, target string) ([]Transfer, error) {
	all, err := c.AllTransfers(ctx)
	return slices.DeleteFunc(all, func(t Transfer) bool { return t.Target != target }), err
}

// AllTransfers returns the unfinished transfers of all queues. It skips the queues whose master is away.
func (c *Store) AllTransfers(ctx context.Context) ([]Transfer, error) {
	queues, err := RepeatRead(ctx, c, func() ([]string, error) { return c.QueueNames(ctx) })
	if err != nil {
		return nil, err
	}
	return c.transfersOf(ctx, queues)
}

// FinishTransfers finishes the transfers out of a queue and into it, so that an action on all its jobs misses none.
func (c *Store) FinishTransfers(ctx context.Context, queue string) error {
	_, sources, err := c.links(ctx, queue)
	if err != nil {
		return err
	}
	return c.finish(ctx, append(sources, queue), func(t Transfer) bool { return t.Source == queue || t.Target == queue })
}

// FinishAbandoned finishes the transfers out of a queue that are older than age, and returns them.
func (c *Store) FinishAbandoned(ctx context.Context, queue string, age time.Duration) (finished []Transfer, _ error) {
	now, err := c.NowOf(ctx, queue)
	if err != nil {
		return nil, err
	}
	err = c.finish(ctx, []string{queue}, func(t Transfer) bool {
		isOld := now.Sub(t.Began).Abs() >= age
		if isOld {
			finished = append(finished, t)
		}
		return isOld
	})
	return finished, err
}

// finish finishes the wanted transfers out of some queues.
func (c *Store) finish(ctx context.Context, sources []string, wanted func(Transfer) bool) error {
	all, err := c.transfersOf(ctx, sources)
	for _, t := range all {
		if err == nil && wanted(t) {
			_, err = c.Deliver(ctx, t)
		}
	}
	return err
}

// DropReceipts deletes the receipts of a finished transfer at once.
func (c *Store) DropReceipts(ctx context.Context, queue string, receipts []string) error {
	args := make([]any, len(receipts))
	for i, receipt := range receipts {
		args[i] = receipt
	}
	_, err := c.Run(ctx, DropReceiptsScript, queue, args...)
	return Wrap("drop receipts", queue, "", err)
}

// transfersOf skips the queues whose master is away.
func (c *Store) transfersOf(ctx context.Context, queues []string) (found []Transfer, _ error) {
	if len(queues) == 0 {
		return nil, nil
	}
	pipe, marks := c.Redis.Pipeline(), make([]*redis.BoolCmd, len(queues))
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

// HasReplica reports whether the master of a queue says that a replica is connected.
func (c *Store) HasReplica(ctx context.Context, queue string) bool {
	pipe, err := c.PipelineOf(ctx, queue)
	if err != nil {
		return false
	}
	pipe.HLen(ctx, c.Keys.Of(queue, "meta")) // leads to the master of the queue
	info := pipe.Info(ctx, "replication")
	SendPipeline(ctx, pipe)
	return ParseInt(parseInfo(info.Val())["connected_slaves"]) > 0
}
