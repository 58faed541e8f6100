package queue

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"

	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/bulkstore"
)

// This file moves jobs to another queue. internal/store/transfer.go has the protocol.

const (
	spareMemory = 64 << 10 // a move leaves so many bytes of maxmemory to others
	shortMemory = 64 << 20 // with less room it deletes its receipts at once
	maxReads    = 10       // of the jobs of a transfer, while another move deletes receipts
)

// move is editor.send for jobs that go to another queue.
func (r *editor) move(ctx context.Context, from State, ids []string) (string, error) {
	taken, err := r.taken(ctx, ids)
	if err != nil {
		return "", err
	}
	jobs, err := r.derive(ctx, slices.DeleteFunc(slices.Clone(ids), func(id string) bool { return taken[id] != 0 }))
	if err == nil {
		err = r.findRoom(ctx)
	}
	if err != nil {
		return "", err
	}
	token := rand.Text()
	outcomes, err := r.do(ctx, r.queue, r.command(from, token, jobs))
	if err == nil && len(outcomes) != len(jobs) {
		err = fmt.Errorf("%w: the outcomes of this turn are not kept", ErrUnknown)
	}
	if err != nil {
		return "", err
	}
	_, refused, err := r.finish(ctx, r.queue, func(t store.Transfer) bool { return t.Token == token })
	if err != nil {
		return "", err
	}
	all := make([]byte, len(ids))
	for i, id := range ids {
		all[i] = taken[id]
		if all[i] == 0 {
			all[i], outcomes = outcomes[0], outcomes[1:]
		}
		if slices.Contains(refused, id) {
			all[i] = 'I'
		}
	}
	return string(all), nil
}

// findRoom prepares both queues for the next step.
func (r *editor) findRoom(ctx context.Context) error {
	free, err := r.client.store.Link(ctx, r.queue, r.edit.Queue)
	r.room = free - spareMemory
	if err == nil && r.room <= 0 {
		return fmt.Errorf("%w: a move needs more than %d KiB of free memory", ErrFull, spareMemory>>10)
	}
	return err
}

// taken returns the outcomes of the jobs whose id (I) or unique key (U) is taken in the target. The target
// would refuse these jobs, and they would lose their places.
func (r *editor) taken(ctx context.Context, ids []string) (map[string]byte, error) {
	here, err := r.headers(ctx, r.queue, ids)
	if err != nil {
		return nil, err
	}
	there, err := r.headers(ctx, r.edit.Queue, ids)
	if err != nil {
		return nil, err
	}
	taken := map[string]byte{}
	var oldKeys, newKeys []store.UniqueKey
	var owners []string
	for i, h := range here {
		switch {
		case h.Kind == "" || h.Removed:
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
	oldHolders, err1 := r.client.store.Keyholders(ctx, r.queue, oldKeys)
	newHolders, err2 := r.client.store.Keyholders(ctx, r.edit.Queue, newKeys)
	if err := cmp.Or(err1, err2); err != nil {
		return nil, err
	}
	for i, id := range owners {
		if oldHolders[i] == id && cmp.Or(newHolders[i], id) != id {
			taken[id] = 'U'
		}
	}
	return taken, nil
}

// finishEarlier finishes the transfers between the two queues that others have left. It returns the
// jobs that have arrived in the target.
func (r *editor) finishEarlier(ctx context.Context) (bulkstore.Ended, error) {
	if r.edit.Queue == "" {
		return bulkstore.Ended{}, nil
	}
	// These reserve their ids in the target.
	if _, _, err := r.finish(ctx, r.edit.Queue, func(t store.Transfer) bool { return t.Target == r.queue }); err != nil {
		return bulkstore.Ended{}, err
	}
	arrived, _, err := r.finish(ctx, r.queue, func(t store.Transfer) bool { return t.Target == r.edit.Queue })
	return arrived, err
}

// finish carries out the wanted transfers of a queue, also if ctx ends. refused has the jobs that are back in that queue.
func (r *editor) finish(ctx context.Context, source string, wanted func(store.Transfer) bool) (arrived bulkstore.Ended, refused []string, err error) {
	ctx = context.WithoutCancel(ctx) // each step has its own bound
	all, err := r.client.store.Transfers(ctx, source)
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

// deliver is store.Store.Deliver.
func (c *Client) deliver(ctx context.Context, t store.Transfer) ([]string, error) {
	return c.newEditor(ctx, t.Source, Edit{Queue: t.Target}).deliver(ctx, t)
}

// deliver takes the last three steps of a transfer, and returns the jobs that the target has refused.
func (r *editor) deliver(ctx context.Context, t store.Transfer) (refused []string, _ error) {
	ids, outcomes, err := r.arrive(ctx, t)
	if err != nil || len(ids) == 0 {
		return nil, err
	}
	if _, err := r.do(ctx, t.Source, &command{script: store.DepartScript, args: append([]any{t.Token, outcomes}, anys(ids)...)}); err != nil {
		return nil, err
	}
	endReceipts := r.client.store.ShortenReceipts
	if r.room > 0 && r.room < shortMemory {
		endReceipts = r.client.store.DropReceipts
	}
	_ = endReceipts(ctx, t.Target, t.Receipts(ids, outcomes)) // else a few bytes stay until the queue is removed
	for i, id := range ids {
		if outcomes[i] != 'O' {
			refused = append(refused, id)
		}
	}
	return refused, nil
}

// arrive stores the jobs of a transfer in the target. It returns those that were still on their way, and their outcomes.
func (r *editor) arrive(ctx context.Context, t store.Transfer) (ids []string, outcomes string, _ error) {
	s := r.client.store
	for range maxReads {
		args, ids, err := s.ArriveArgs(ctx, t)
		if err != nil || len(ids) == 0 {
			return nil, "", err
		}
		if _, err := store.RepeatRead(ctx, s, func() (any, error) { return nil, s.AddQueues(ctx, t.Target) }); err != nil {
			return nil, "", err
		}
		outcomes, err := r.do(ctx, t.Target, &command{script: store.ArriveScript, args: args, bytes: store.MaxBatchBytes})
		if err != nil || outcomes != "L" && len(outcomes) == len(ids) {
			return ids, outcomes, err
		}
	}
	return nil, "", fmt.Errorf("%w: the new queue has not taken the jobs", ErrUnknown)
}

// do sends one step. It waits until a replica has it, since a failover of one queue must not undo a step on
// which the other queue has acted. If the replica does not answer in time, later steps no longer wait.
func (r *editor) do(ctx context.Context, queue string, m *command) (string, error) {
	m.replicas = r.replicas[queue]
	outcomes, err := r.client.sender(queue).do(ctx, m)
	if _, isLate := errors.AsType[*store.UnconfirmedError](err); isLate {
		delete(r.replicas, queue)
		return outcomes, nil
	}
	return outcomes, err
}

// unfinishedMove is an error after which jobs may be between two queues.
type unfinishedMove struct{ cause error }

func (u *unfinishedMove) Error() string {
	return "the move is not finished, so repeat it: " + u.cause.Error()
}

func (u *unfinishedMove) Unwrap() []error { return []error{ErrUnknown, u.cause} }

// requireNoTransfer returns an error if jobs are on their way to a queue. Its removal would delete their receipts.
func (c *Client) requireNoTransfer(ctx context.Context, queue string) error {
	found, err := c.store.TransfersTo(ctx, queue)
	if len(found) > 0 {
		return fmt.Errorf("%w: jobs of queue %s are on their way to it", ErrWrongState, found[0].Source)
	}
	return err
}
