package jobstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/internal/basics/weburl"
	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/bulkstore"
	"github.com/kelpiehq/kelpie/internal/store/sender"
)

// An edit repairs jobs that are not running. For example, a producer has enqueued jobs with the misspelt kind
// mail.sned, for which no node has a handler, and an operator changes their kind to mail.send. An edit can also
// replace the payload or the priority, and edit.lua makes these changes in one atomic step. An edit that names
// another queue is a move, which takes several steps: see transfer.go.

// EditRefusals maps each outcome letter with which edit.lua or a transfer refuses a job to the error that the user
// sees. A refused job stays as it was.
var EditRefusals = map[byte]error{
	'V': jobdata.ErrChanged,
	'B': fmt.Errorf("%w: the stored job cannot be read", jobdata.ErrWrongState),
	'F': fmt.Errorf("%w: the job belongs to a flow, which would enqueue it again as it was; only its priority can change", jobdata.ErrWrongState),
	'U': fmt.Errorf("%w: another job holds its unique key under the new kind or in the new queue", jobdata.ErrWrongState),
	'S': fmt.Errorf("%w: the job is the last run of a schedule that allows no overlap, which would not see it in another queue", jobdata.ErrWrongState),
	'Y': fmt.Errorf("%w: too little memory is free to move the job", jobdata.ErrFull),
	'G': fmt.Errorf("%w: the job is in an ordered group, whose order a new queue or priority would break", jobdata.ErrWrongState),
	'I': fmt.Errorf("%w in the new queue", jobdata.ErrExists),
}

// editHere edits jobs within one queue, and returns a result for each id. It first finishes any interrupted move of
// these jobs. If a job is active, editHere waits for half a second and tries that job once more: see AwaitReturn.
func (c *Client) editHere(ctx context.Context, queue string, ids []string, e bulkstore.Change) []bulkstore.Changed {
	if err := e.CheckEdit(c.MaxPayload); err != nil { // the edit itself is invalid, so the error names no job
		return slices.Repeat([]bulkstore.Changed{{Queue: queue, Err: err}}, len(ids))
	}
	action := byID{op: "edit", queue: queue, read: readEdited}
	if err := c.checkJobs(ctx, queue, ids); err != nil {
		return action.run(ids, err)
	}
	run := c.NewEditor(ctx, queue, e)
	action.send = func(ids []string) (string, error) { return run.Send(ctx, "", ids) }
	arrived, failure := run.FinishEarlier(ctx)
	if e.Queue == queue {
		failure = c.FinishTransfers(ctx, queue)
	}
	results := map[string]bulkstore.Changed{}
	for i, id := range arrived.IDs { // an earlier call has begun their move, and this call has finished it
		results[id] = bulkstore.Changed{Queue: queue, State: arrived.States[i]}
	}
	// edit changes some jobs and stores their results. It returns the jobs that it could not change because they
	// were active.
	edit := func(ids []string) (active []string) {
		for i, r := range action.run(ids, failure) {
			results[ids[i]] = r
			if errors.Is(r.Err, errIsActive) {
				active = append(active, ids[i])
			}
		}
		return active
	}
	hasArrived := func(id string) bool { return slices.Contains(arrived.IDs, id) }
	if active := edit(slices.DeleteFunc(slices.Clone(ids), hasArrived)); len(active) > 0 {
		AwaitReturn(ctx)
		edit(active)
	}
	inOrder := make([]bulkstore.Changed, len(ids))
	for i, id := range ids {
		inOrder[i] = results[id]
	}
	return inOrder
}

// readEdited turns the outcome of an edit into the state that the job had, or into its error.
func readEdited(outcome byte) (jobdata.State, error) {
	switch outcome {
	case 'W', 'D', 'X', 'w', 'd', 'x':
		return FormerStates[strings.ToUpper(string(outcome))[0]], nil
	case 'R':
		return "", errIsActive
	case 'E':
		return "", errHasEnded
	}
	return "", cmp.Or(EditRefusals[outcome], jobdata.ErrNoJob)
}

// AwaitReturn sleeps for half a second, or until ctx ends, so that a node has time to give an active job back. A
// node that has no handler for a job's kind claims the job and returns it, again and again. Such a job is exactly
// what an operator wants to edit, but an edit fails during each moment in which the job is active.
func AwaitReturn(ctx context.Context) {
	select {
	case <-ctx.Done():
	case <-time.After(500 * time.Millisecond):
	}
}

// Editor applies one edit to jobs of one queue. A bulk edit uses the same Editor for all its pages.
type Editor struct {
	client   *Client
	queue    string
	edit     bulkstore.Change // its Queue is "" unless the jobs move
	replicas map[string]int   // by queue: for how many replicas of Redis each step of a transfer waits
	room     int64            // the bytes that the next step of a transfer may use, or 0
}

// NewEditor returns an Editor that applies e to jobs of a queue. For a move, it asks Redis whether each of the two
// queues has a replica for which the steps must wait. That is not needed if the connection already confirms every
// command, as it does in the set-up on three machines.
func (c *Client) NewEditor(ctx context.Context, queue string, e bulkstore.Change) *Editor {
	run := &Editor{client: c, queue: queue, edit: e, replicas: map[string]int{}}
	if e.Queue == queue {
		run.edit.Queue = ""
	}
	if run.edit.Queue != "" && !c.Sentinel.Confirms() {
		for _, name := range []string{queue, e.Queue} {
			if c.HasReplica(ctx, name) {
				run.replicas[name] = 1
			}
		}
	}
	return run
}

// Send edits or moves some jobs, and returns an outcome letter for each id. from lists the states that the jobs may
// have, separated by spaces, or is "" for any state.
func (r *Editor) Send(ctx context.Context, from jobdata.State, ids []string) (string, error) {
	if r.edit.Queue != "" {
		return r.move(ctx, from, ids)
	}
	return r.Park(ctx, from, "", ids)
}

// derive returns the argument of edit.lua for each job: the id, followed by any options to replace in the job's
// header. An enqueue derives two options from the kind and the payload, so an edit must derive them again. A unique
// key is stored together with the kind, and a webhook job can be grouped by the host of the URL in its payload.
func (r *Editor) derive(ctx context.Context, ids []string) ([]string, error) {
	if r.edit.Kind == "" && r.edit.Payload == nil {
		return ids, nil
	}
	headers, err := r.headers(ctx, r.queue, ids)
	jobs := slices.Clone(ids)
	for i, h := range headers {
		kind := cmp.Or(r.edit.Kind, h.Kind)
		if h.Unique != "" && kind != h.Kind {
			jobs[i] += jobdata.UniqueKeyChange(h.Unique, h.Unique.ForKind(kind))
		}
		if kind != weburl.Kind || !strings.HasPrefix(h.Group, jobdata.HostGroup) || h.Order != "" {
			continue
		}
		old, err := r.client.Read(ctx, r.queue, ids[i])
		if err != nil && !errors.Is(err, jobdata.ErrNoJob) {
			return nil, err
		}
		if group := weburl.Regroup(h.Group, old.Payload, r.edit.Payload); group != h.Group {
			jobs[i] += jobdata.GroupChange(h.Group, group)
		}
	}
	return jobs, err
}

func (r *Editor) headers(ctx context.Context, queue string, ids []string) ([]jobdata.Header, error) {
	s := r.client.Store
	return store.RepeatRead(ctx, s, func() ([]jobdata.Header, error) { return s.Headers(ctx, queue, store.Args(ids)) })
}

// command builds the call of edit.lua, whose header explains the arguments. token identifies the transfer if the
// jobs move to another queue, and is "" otherwise.
func (r *Editor) command(from jobdata.State, token string, ids []string) sender.Command {
	priority, payload, room := "", "", ""
	if r.room > 0 {
		room = strconv.FormatInt(r.room, 10)
	}
	if r.edit.Priority != nil {
		priority = strconv.Itoa(*r.edit.Priority)
	}
	if r.edit.KeepAfterEnd {
		priority += "k"
	}
	if r.edit.Payload != nil {
		payload = "=" + string(r.edit.Payload)
	}
	args := []any{string(from), r.edit.Kind, priority, payload, r.edit.EditVersion, r.edit.Queue, token, r.queue, room}
	return sender.Command{Script: store.EditScript, Args: append(args, store.Args(ids)...), Bytes: len(payload)}
}
