package queue

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"

	"github.com/kelpiehq/kelpie/internal/store"
)

// This file moves jobs to another queue. internal/store/transfer.go has the protocol.

// move is editor.send for jobs that go to another queue.
func (r *editor) move(ctx context.Context, from State, ids []string) (string, error) {
	taken, err := r.takenIDs(ctx, ids)
	if err != nil {
		return "", err
	}
	free := slices.DeleteFunc(slices.Clone(ids), func(id string) bool { return taken[id] })
	token := rand.Text()
	outcomes, err := r.do(ctx, r.queue, r.command(ctx, from, token, free))
	if err == nil && len(outcomes) != len(free) {
		err = fmt.Errorf("%w: the outcomes of this turn are not kept", ErrUnknown)
	}
	if err != nil {
		return "", err
	}
	_, refused, err := r.finish(ctx, r.queue, func(t store.Transfer) bool { return t.Token == token })
	all := make([]byte, len(ids))
	for i, id := range ids {
		if !taken[id] {
			all[i], outcomes = outcomes[0], outcomes[1:]
		}
		if taken[id] || slices.Contains(refused, id) {
			all[i] = 'I'
		}
	}
	if err != nil {
		return "", err
	}
	return string(all), nil
}

// takenIDs returns the ids of which both queues have a job. The target would refuse these jobs, and
// they would lose their places.
func (r *editor) takenIDs(ctx context.Context, ids []string) (map[string]bool, error) {
	for _, name := range []string{r.edit.Queue, r.queue} {
		headers, err := store.RepeatRead(ctx, r.client.store, func() ([]store.Header, error) {
			return r.client.store.Headers(ctx, name, anys(ids))
		})
		if err != nil {
			return nil, err
		}
		var stored []string
		for i, h := range headers {
			if h.Kind != "" && !h.Removed {
				stored = append(stored, ids[i])
			}
		}
		ids = stored
	}
	taken := map[string]bool{}
	for _, id := range ids {
		taken[id] = true
	}
	return taken, nil
}

// finishEarlier finishes the transfers between the two queues that others have left. It returns the
// jobs that have arrived in the target.
func (r *editor) finishEarlier(ctx context.Context) (store.Ended, error) {
	if r.edit.Queue == "" {
		return store.Ended{}, nil
	}
	// These reserve their ids in the target.
	if _, _, err := r.finish(ctx, r.edit.Queue, func(t store.Transfer) bool { return t.Target == r.queue }); err != nil {
		return store.Ended{}, err
	}
	arrived, _, err := r.finish(ctx, r.queue, func(t store.Transfer) bool { return t.Target == r.edit.Queue })
	return arrived, err
}

// finishArrival finishes the transfer of a job that may have arrived in the editor's queue already.
func (r *editor) finishArrival(ctx context.Context, id string) error {
	all, err := r.client.store.TransfersTo(ctx, r.queue)
	for _, t := range all {
		if slices.ContainsFunc(t.Jobs, func(job store.TransferJob) bool { return job.ID == id }) {
			_, _, err = r.finish(ctx, t.Source, func(other store.Transfer) bool { return other.Token == t.Token })
			break
		}
	}
	return err
}

// finish carries out the wanted transfers of a queue, also if ctx ends. refused has the jobs that are back in that queue.
func (r *editor) finish(ctx context.Context, source string, wanted func(store.Transfer) bool) (arrived store.Ended, refused []string, err error) {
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

// deliver takes the last three steps of a transfer, and returns the jobs that the target has refused.
func (r *editor) deliver(ctx context.Context, t store.Transfer) (refused []string, _ error) {
	s := r.client.store
	args, ids, err := s.ArriveArgs(ctx, t)
	if err != nil || len(ids) == 0 {
		return nil, err
	}
	if _, err := store.RepeatRead(ctx, s, func() (any, error) { return nil, s.AddQueues(ctx, t.Target) }); err != nil {
		return nil, err
	}
	outcomes, err := r.do(ctx, t.Target, &command{script: store.ArriveScript, args: args, bytes: store.MaxBatchBytes})
	if err == nil && len(outcomes) != len(ids) {
		err = fmt.Errorf("%w: the outcomes of this turn are not kept", ErrUnknown)
	}
	if err != nil {
		return nil, err
	}
	if _, err := r.do(ctx, t.Source, &command{script: store.DepartScript, args: append([]any{t.Token, outcomes}, anys(ids)...)}); err != nil {
		return nil, err
	}
	_ = s.ShortenReceipts(ctx, t.Target, t.Receipts(ids, outcomes)) // else a few bytes stay until the queue is removed
	for i, id := range ids {
		if outcomes[i] != 'O' {
			refused = append(refused, id)
		}
	}
	return refused, nil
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
		return fmt.Errorf(`%w: a move of jobs from queue %s is not finished; "kelpie top" has the command that finishes it`, ErrWrongState, found[0].Source)
	}
	return err
}
