package jobstore

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/bulkstore"
	"github.com/kelpiehq/kelpie/internal/store/sender"
)

// This file moves jobs to another queue. For example, an operator moves 100 waiting jobs from "mail" (the
// source) to "mail-slow" (the target). On a Redis Cluster the two queues can be on different masters, so no
// single script can change both. Yet no job may be lost or doubled if this process crashes halfway. So each
// batch of jobs goes through a transfer of four steps:
//
//  1. edit.lua takes the jobs out of the source's lists and parks them there, under a random token.
//  2. arrive.lua stores the jobs in the target. It keeps a receipt of each job's outcome, so that a repeat of
//     this step gives the same outcome.
//  3. depart.lua deletes the parked jobs, and puts the jobs that the target has refused back into the source.
//  4. The receipts are set to expire, or are deleted.
//
// Any process can finish a transfer from step 2 on. internal/store/transfer.go describes the stored data.

const (
	// spareMemory is how many bytes of Redis's maxmemory a move leaves free for other clients.
	spareMemory = 64 << 10

	// With fewer free bytes than shortMemory, a move deletes its receipts at once instead of letting them
	// expire.
	shortMemory = 64 << 20

	// maxReads is how often arrive reads the jobs of a transfer. It must read them again whenever another move
	// has deleted receipts in the target meanwhile.
	maxReads = 10
)

// move carries out one whole transfer for the jobs ids. Editor.Send calls it when an edit changes the queue. from
// lists the states that the jobs may have. move returns an outcome letter for each id: the letter of edit.lua, or I
// or U for a job that stays in the source because of a conflict in the target (see taken).
func (r *Editor) move(ctx context.Context, from jobdata.State, ids []string) (string, error) {
	taken, err := r.taken(ctx, ids)
	if err != nil {
		return "", err
	}
	if err := r.FindRoom(ctx); err != nil {
		return "", err
	}
	jobs := slices.DeleteFunc(slices.Clone(ids), func(id string) bool { return taken[id] != 0 })
	token := rand.Text()
	outcomes, err := r.Park(ctx, from, token, jobs)
	if err == nil && len(outcomes) != len(jobs) {
		err = fmt.Errorf("%w: the outcomes of this turn are not kept", jobdata.ErrUnknown)
	}
	if err != nil {
		return "", err
	}
	_, refused, err := r.finish(ctx, r.queue, func(t store.Transfer) bool { return t.Token == token })
	if err != nil {
		return "", err
	}
	// outcomes has letters only for the jobs that were sent. Merge it with taken, in the order of ids.
	all := make([]byte, len(ids))
	for i, id := range ids {
		all[i] = taken[id]
		if all[i] == 0 {
			all[i], outcomes = outcomes[0], outcomes[1:]
		}
		if slices.Contains(refused, id) { // the target refused the job, although the check above had passed
			all[i] = 'I'
		}
	}
	return string(all), nil
}

// Park is step 1 of a transfer: it calls edit.lua, which parks the jobs under a token. It returns an outcome letter
// for each id. If the edit names no new queue, token is "", and the call is the whole edit.
func (r *Editor) Park(ctx context.Context, from jobdata.State, token string, ids []string) (string, error) {
	jobs, err := r.derive(ctx, ids)
	if err != nil {
		return "", err
	}
	return r.do(ctx, r.queue, r.command(from, token, jobs))
}

// FindRoom prepares the next transfer. It links the two queues, so that calls by id can follow the jobs, and
// sets r.room to the number of bytes that the transfer may use. A job is stored in both queues for a moment, so
// FindRoom returns ErrFull if Redis has no memory to spare.
func (r *Editor) FindRoom(ctx context.Context) error {
	free, err := r.client.Link(ctx, r.queue, r.edit.Queue)
	r.room = free - spareMemory
	if err == nil && r.room <= 0 {
		return fmt.Errorf("%w: a move needs more than %d KiB of free memory", jobdata.ErrFull, spareMemory>>10)
	}
	return err
}

// taken finds the jobs that cannot be moved, because their id (outcome I) or their unique key (outcome U) is
// already in use in the target. It returns these outcomes by id.
//
// The target would refuse these jobs anyway. But by then they would have been taken out of the source, and
// would lose their places in that queue when they are put back.
func (r *Editor) taken(ctx context.Context, ids []string) (map[string]byte, error) {
	here, err := r.headers(ctx, r.queue, ids)
	if err != nil {
		return nil, err
	}
	there, err := r.headers(ctx, r.edit.Queue, ids)
	if err != nil {
		return nil, err
	}
	taken := map[string]byte{}
	var oldKeys, newKeys []jobdata.UniqueKey
	var owners []string
	for i, h := range here {
		switch {
		case h.Kind == "" || h.Removed: // the source has no such job, so there is nothing to conflict
		case there[i].Kind != "" && !there[i].Removed:
			taken[ids[i]] = 'I'
		case h.Unique != "":
			oldKeys, newKeys = append(oldKeys, h.Unique), append(newKeys, h.Unique.ForKind(cmp.Or(r.edit.Kind, h.Kind)))
			owners = append(owners, ids[i])
		}
	}
	if len(owners) == 0 {
		return taken, nil
	}
	oldHolders, err1 := r.client.Keyholders(ctx, r.queue, oldKeys)
	newHolders, err2 := r.client.Keyholders(ctx, r.edit.Queue, newKeys)
	if err := cmp.Or(err1, err2); err != nil {
		return nil, err
	}
	for i, id := range owners {
		// A job that has already given up its unique key does not need the key in the target.
		ownsKeyInSource := oldHolders[i] == id
		otherOwnsKeyInTarget := newHolders[i] != "" && newHolders[i] != id
		if ownsKeyInSource && otherOwnsKeyInTarget {
			taken[id] = 'U'
		}
	}
	return taken, nil
}

// FinishEarlier finishes the transfers between the two queues that other calls have left unfinished, for
// example after a crash. Their jobs are parked, so a listing of the source would not find them. It returns the
// jobs that have arrived in the target, so that the caller can count them as moved.
func (r *Editor) FinishEarlier(ctx context.Context) (bulkstore.Ended, error) {
	if r.edit.Queue == "" {
		return bulkstore.Ended{}, nil
	}
	// Finish the transfers in the opposite direction first, because their parked jobs reserve ids in the target.
	if _, _, err := r.finish(ctx, r.edit.Queue, func(t store.Transfer) bool { return t.Target == r.queue }); err != nil {
		return bulkstore.Ended{}, err
	}
	arrived, _, err := r.finish(ctx, r.queue, func(t store.Transfer) bool { return t.Target == r.edit.Queue })
	return arrived, err
}

// finish completes the unfinished transfers out of the queue source for which wanted returns true. It returns
// the jobs that have arrived in the target, and the ids of the refused jobs, which are back in source. It stops
// at the first error.
//
// It goes on even if ctx ends, because parked jobs cannot run until their transfer is finished.
func (r *Editor) finish(ctx context.Context, source string, wanted func(store.Transfer) bool) (arrived bulkstore.Ended, refused []string, err error) {
	ctx = context.WithoutCancel(ctx) // each step has its own timeout
	all, err := r.client.Transfers(ctx, source)
	for _, t := range all {
		if err != nil || !wanted(t) {
			continue
		}
		var back []string
		if back, err = r.deliver(ctx, t); err != nil {
			continue
		}
		refused = append(refused, back...)
		for _, job := range t.Jobs {
			if !slices.Contains(back, job.ID) {
				arrived.Looked++
				arrived.IDs, arrived.States = append(arrived.IDs, job.ID), append(arrived.States, job.State)
			}
		}
	}
	if err != nil {
		err = &unfinishedMove{err}
	}
	return arrived, refused, err
}

// deliver finishes one transfer that another call has begun.
func (c *Client) deliver(ctx context.Context, t store.Transfer) ([]string, error) {
	return c.NewEditor(ctx, t.Source, bulkstore.Change{Queue: t.Target}).deliver(ctx, t)
}

// deliver carries out steps 2 to 4 of a transfer: it stores the jobs in the target, deletes them from the
// source, and cleans up the receipts. It returns the ids of the jobs that the target has refused.
func (r *Editor) deliver(ctx context.Context, t store.Transfer) (refused []string, _ error) {
	ids, outcomes, err := r.arrive(ctx, t)
	if err != nil || len(ids) == 0 {
		return nil, err
	}
	if _, err := r.do(ctx, t.Source, sender.Command{Script: store.DepartScript, Args: append([]any{t.Token, outcomes}, store.Args(ids)...)}); err != nil {
		return nil, err
	}
	endReceipts := r.client.ShortenReceipts
	isShortOfMemory := r.room > 0 && r.room < shortMemory // room is 0 if FindRoom has not measured it
	if isShortOfMemory {
		endReceipts = r.client.DropReceipts
	}
	// The jobs have been moved, so an error is ignored. It only leaves a few bytes until the queue is removed.
	_ = endReceipts(ctx, t.Target, t.Receipts(ids, outcomes))
	for i, id := range ids {
		if outcomes[i] != 'O' {
			refused = append(refused, id)
		}
	}
	return refused, nil
}

// arrive is step 2 of a transfer: it stores the parked jobs in the target. It returns the ids of the jobs that
// were still parked, with an outcome letter for each. It returns no ids if another caller has finished the
// transfer.
//
// The outcome "L" means that receipts were deleted in the target after the jobs had been read. Another caller
// may then have finished this transfer without leaving a trace, so arrive reads the jobs again, in order not to
// store a job twice.
func (r *Editor) arrive(ctx context.Context, t store.Transfer) (ids []string, outcomes string, _ error) {
	s := r.client.Store
	t.KeepAfterEnd = r.edit.KeepAfterEnd && len(t.Jobs) == 1 // a larger transfer is left over from a bulk move
	for range maxReads {
		args, ids, err := s.ArriveArgs(ctx, t)
		if err != nil || len(ids) == 0 {
			return nil, "", err
		}
		if _, err := store.RepeatRead(ctx, s, func() (any, error) { return nil, s.AddQueues(ctx, t.Target) }); err != nil {
			return nil, "", err
		}
		outcomes, err := r.do(ctx, t.Target, sender.Command{Script: store.ArriveScript, Args: args, Bytes: store.MaxBatchBytes})
		hasAllOutcomes := outcomes != "L" && len(outcomes) == len(ids)
		if err != nil || hasAllOutcomes {
			return ids, outcomes, err
		}
	}
	return nil, "", fmt.Errorf("%w: the new queue has not taken the jobs", jobdata.ErrUnknown)
}

// do sends one step of a transfer to a queue. If that queue's Redis has a replica, do waits until the replica
// has the step, because a failover of one queue must not undo a step on which the other queue has already
// acted.
//
// If the replica does not answer in time, the step still counts as done, and later steps do not wait for this
// queue's replica.
func (r *Editor) do(ctx context.Context, queue string, m sender.Command) (string, error) {
	m.Replicas = r.replicas[queue]
	outcomes, err := r.client.sender.Do(ctx, queue, m)
	if _, isLate := errors.AsType[*store.UnconfirmedError](err); isLate {
		delete(r.replicas, queue)
		return outcomes, nil
	}
	return outcomes, err
}

// unfinishedMove is an error after which jobs may still be parked between two queues. It matches ErrUnknown as
// well as its cause. Repeating the move finishes their transfer.
type unfinishedMove struct{ cause error }

func (u *unfinishedMove) Error() string {
	return "the move is not finished, so repeat it: " + u.cause.Error()
}

func (u *unfinishedMove) Unwrap() []error { return []error{jobdata.ErrUnknown, u.cause} }

// FinishTransfers finishes the transfers out of a queue and into it. Call it before an action on all jobs of
// the queue, because the action would miss the jobs that are parked between two queues.
func (c *Client) FinishTransfers(ctx context.Context, queue string) error {
	_, sources, err := c.Links(ctx, queue)
	if err != nil {
		return err
	}
	return c.finish(ctx, append(sources, queue), func(t store.Transfer) bool { return t.Source == queue || t.Target == queue })
}

// FinishAbandoned finishes the transfers out of a queue that began at least age ago, and returns them. The
// sweeper calls it, because the jobs would stay parked if the program that began the transfer has crashed. A
// start that lies as far in the future counts too, as after Redis's clock was set back.
func (c *Client) FinishAbandoned(ctx context.Context, queue string, age time.Duration) (finished []store.Transfer, _ error) {
	now, err := c.NowOf(ctx, queue)
	if err != nil {
		return nil, err
	}
	err = c.finish(ctx, []string{queue}, func(t store.Transfer) bool {
		isOld := now.Sub(t.Began).Abs() >= age
		if isOld {
			finished = append(finished, t)
		}
		return isOld
	})
	return finished, err
}

// finish runs steps 2 to 4 for each transfer out of the queues sources that wanted selects. It stops at the
// first error.
func (c *Client) finish(ctx context.Context, sources []string, wanted func(store.Transfer) bool) error {
	all, err := c.TransfersOf(ctx, sources)
	for _, t := range all {
		if err == nil && wanted(t) {
			_, err = c.deliver(ctx, t)
		}
	}
	return err
}
