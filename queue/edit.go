package queue

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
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

// Edit describes a change to a stored job, for [Client.Edit] and [Client.EditAll]. A field with its zero value
// changes nothing. At least one field must be set.
type Edit struct {
	// Payload replaces the job's payload. nil keeps the payload, and an empty slice empties it.
	Payload []byte

	// Kind replaces the job's kind, so that another handler runs the job.
	Kind string

	// Priority replaces the job's priority with a value from 0 to 9. Write queue.Priority(3) to set it.
	Priority *int

	// Queue moves the job to this queue, and creates the queue if necessary.
	Queue string
}

// check returns an error for the first invalid field.
func (e Edit) check(maxPayload int) error {
	if e.Payload == nil && e.Kind == "" && e.Priority == nil && e.Queue == "" {
		return fmt.Errorf("the edit is empty: give a payload, a kind, a priority or a queue%w", jobdata.BadInput)
	}
	r := Request{Kind: cmp.Or(e.Kind, "unchanged"), Payload: e.Payload, JobOptions: JobOptions{Queue: e.Queue, Priority: e.Priority}}
	return r.validate(maxPayload)
}

// editRefusals are the outcomes of edit.lua and of a transfer that leave a job as it is.
var editRefusals = map[byte]error{
	'V': jobdata.ErrChanged,
	'B': fmt.Errorf("%w: the stored job cannot be read", ErrWrongState),
	'F': fmt.Errorf("%w: the job belongs to a flow, which would enqueue it again as it was; only its priority can change", ErrWrongState),
	'U': fmt.Errorf("%w: another job holds its unique key under the new kind or in the new queue", ErrWrongState),
	'S': fmt.Errorf("%w: the job is the last run of a schedule that allows no overlap, which would not see it in another queue", ErrWrongState),
	'Y': fmt.Errorf("%w: too little memory is free to move the job", ErrFull),
	'G': fmt.Errorf("%w: the job is in an ordered group, whose order a new queue or priority would break", ErrWrongState),
	'I': fmt.Errorf("%w in the new queue", ErrExists),
}

// Edit changes the payload, kind, priority or queue of a waiting, delayed or dead job, and returns the state that
// the job had. The job keeps its id, state, other options, metadata, errors and saved values. So a dead job runs
// again only after you also call [Client.Retry].
//
// A waiting job keeps its position, unless its priority or its queue changes: then it goes to the back. A job
// that was delayed because its kind had no handler becomes waiting at once. A job is moved even if the new queue
// is at its capacity. A unique job takes its key along. A webhook job that is grouped by the host of its URL
// joins the group of its new URL.
//
// After a move, calls that name the job's id and its old queue follow the job to the new queue. Only [Client.Job]
// does not: it returns an ErrNoJob that names the new queue. If a move is interrupted, the sweeper (the elected
// leader of the nodes) finishes it.
//
// Edit returns ErrNoJob if the job does not exist, and ErrExists if the new queue already has a job with this id.
// After ErrUnknown, repeat the call. It returns ErrWrongState if the job is active, completed or cancelled, or if
// the edit breaks one of these rules:
//
//   - For a job that belongs to a flow, only the priority can change.
//   - A unique job cannot change to a kind or a queue in which another job owns its key.
//   - The latest job of a schedule cannot move to another queue, unless the schedule allows overlaps.
//   - A job with JobOptions.Order cannot move to another queue. Its priority can change only if the job is dead
//     or is the head (the first job) of its group.
func (c *Client) Edit(ctx context.Context, queue, id string, e Edit) (State, error) {
	change := bulkstore.Change{Action: store.ActionEdit, Payload: e.Payload, Kind: e.Kind, Priority: e.Priority, Queue: e.Queue}
	return c.changeOne(ctx, queue, id, change)
}

func (c *Client) editHere(ctx context.Context, queue string, ids []string, e Edit) []bulkstore.Changed {
	if err := e.check(c.opts.MaxPayload); err != nil { // it is no fault of one job, so it names none
		return slices.Repeat([]bulkstore.Changed{{Queue: queue, Err: err}}, len(ids))
	}
	action := byID{op: "edit", queue: queue, read: readEdited}
	if err := c.checkJobs(ctx, queue, ids); err != nil {
		return action.run(ids, err)
	}
	run := c.newEditor(ctx, queue, e)
	action.send = func(ids []string) (string, error) { return run.send(ctx, "", ids) }
	arrived, failure := run.finishEarlier(ctx)
	if e.Queue == queue {
		failure = c.store.FinishTransfers(ctx, queue)
	}
	results := map[string]bulkstore.Changed{}
	for i, id := range arrived.IDs { // an earlier call has begun their move, and this call has finished it
		results[id] = bulkstore.Changed{Queue: queue, State: arrived.States[i]}
	}
	// edit edits some jobs, and returns those of them that were active.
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
		awaitReturn(ctx)
		edit(active)
	}
	inOrder := make([]bulkstore.Changed, len(ids))
	for i, id := range ids {
		inOrder[i] = results[id]
	}
	return inOrder
}

// readEdited turns the outcome of an edit into the state that the job had, or into its error.
func readEdited(outcome byte) (State, error) {
	switch outcome {
	case 'W', 'D', 'X', 'w', 'd', 'x':
		return formerStates[strings.ToUpper(string(outcome))[0]], nil
	case 'R':
		return "", errIsActive
	case 'E':
		return "", errHasEnded
	}
	return "", cmp.Or(editRefusals[outcome], ErrNoJob)
}

// EditAll applies an edit to the jobs of a queue that are in state s and match a filter, each as [Client.Edit]
// does. s is Waiting, Delayed or Dead, or Unfinished, which here stands for Waiting and Delayed. It works in
// steps like [Client.CancelAll].
//
// The jobs keep their order. Jobs that already have the new values are skipped. EditAll cannot set a payload, and
// yields ErrBadInput if e.Payload is not nil.
func (c *Client) EditAll(ctx context.Context, queue string, s State, f Filter, e Edit) iter.Seq2[Progress, error] {
	if f.scope.States == nil {
		f.scope.States = []State{Waiting, Delayed}
	}
	if f.scope.Due != nil {
		return c.rescheduleAll(ctx, queue, s, f, *f.scope.Due)
	}
	return func(yield func(Progress, error) bool) {
		allowed := []State{Waiting, Delayed, Dead}
		err := cmp.Or(e.check(c.opts.MaxPayload), c.checkBulk(ctx, queue, s, f, allowed))
		if e.Payload != nil {
			err = fmt.Errorf("a payload is set for one job only%w", jobdata.BadInput)
		}
		var run *editor
		var finished bulkstore.Ended
		if err == nil {
			run = c.newEditor(ctx, queue, e)
			finished, err = run.finishEarlier(ctx)
		}
		var before Progress
		before.add(finished, nil)
		if err != nil {
			yield(before, store.Wrap("edit", queue, "", err))
			return
		}
		if before.Done > 0 && !yield(before, nil) {
			return
		}
		for p, err := range c.bulk(ctx, bulk{"edit", queue, s, f, allowed, run.send}) {
			p.Looked, p.Done = p.Looked+before.Looked, p.Done+before.Done
			if !yield(p, err) {
				return
			}
		}
	}
}

// awaitReturn gives a node time to return a job that it has claimed although it has no handler for the job's
// kind. Such a job becomes active for a moment again and again, and an edit cannot change an active job. It is
// also the typical job that an operator wants to edit.
func awaitReturn(ctx context.Context) {
	select {
	case <-ctx.Done():
	case <-time.After(500 * time.Millisecond):
	}
}

// editor makes one edit of the jobs of one queue.
type editor struct {
	client   *Client
	queue    string
	edit     Edit           // its Queue is "" unless the jobs move
	replicas map[string]int // by queue: how many each step of a transfer waits for
	room     int64          // the bytes that the next step of a transfer may use, or 0
}

func (c *Client) newEditor(ctx context.Context, queue string, e Edit) *editor {
	run := &editor{client: c, queue: queue, edit: e, replicas: map[string]int{}}
	if e.Queue == queue {
		run.edit.Queue = ""
	}
	if run.edit.Queue != "" && !c.store.Sentinel.Confirms() {
		for _, name := range []string{queue, e.Queue} {
			if c.store.HasReplica(ctx, name) {
				run.replicas[name] = 1
			}
		}
	}
	return run
}

// send edits some jobs, and returns a letter for each.
func (r *editor) send(ctx context.Context, from State, ids []string) (string, error) {
	if r.edit.Queue != "" {
		return r.move(ctx, from, ids)
	}
	jobs, err := r.derive(ctx, ids)
	if err != nil {
		return "", err
	}
	return r.client.sender.Do(ctx, r.queue, r.command(from, "", jobs))
}

// derive returns the arguments of edit.lua for some jobs: each id, and the options that an enqueue
// would derive from the new kind or payload.
func (r *editor) derive(ctx context.Context, ids []string) ([]string, error) {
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
		old, err := r.client.read(ctx, r.queue, ids[i])
		if err != nil && !errors.Is(err, ErrNoJob) {
			return nil, err
		}
		if group := weburl.Regroup(h.Group, old.Payload, r.edit.Payload); group != h.Group {
			jobs[i] += jobdata.GroupChange(h.Group, group)
		}
	}
	return jobs, err
}

func (r *editor) headers(ctx context.Context, queue string, ids []string) ([]jobdata.Header, error) {
	s := r.client.store
	return store.RepeatRead(ctx, s, func() ([]jobdata.Header, error) { return s.Headers(ctx, queue, anys(ids)) })
}

// command returns the call of edit.lua. token identifies the transfer if the jobs move to another queue, and is
// "" otherwise.
func (r *editor) command(from State, token string, ids []string) sender.Command {
	priority, payload, room := "", "", ""
	if r.room > 0 {
		room = strconv.FormatInt(r.room, 10)
	}
	if r.edit.Priority != nil {
		priority = strconv.Itoa(*r.edit.Priority)
	}
	if r.client.call.KeepAfterEnd {
		priority += "k"
	}
	if r.edit.Payload != nil {
		payload = "=" + string(r.edit.Payload)
	}
	args := []any{string(from), r.edit.Kind, priority, payload, r.client.call.EditVersion, r.edit.Queue, token, r.queue, room}
	return sender.Command{Script: store.EditScript, Args: append(args, anys(ids)...), Bytes: len(payload)}
}
