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

// EditRefusals are the outcomes of edit.lua and of a transfer that leave a job as it is.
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

func (c *Client) editHere(ctx context.Context, queue string, ids []string, e bulkstore.Change) []bulkstore.Changed {
	if err := e.CheckEdit(c.MaxPayload); err != nil { // it is no fault of one job, so it names none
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

// AwaitReturn gives a node time to return a job that it has claimed although it has no handler for the job's
// kind. Such a job becomes active for a moment again and again, and an edit cannot change an active job. It is
// also the typical job that an operator wants to edit.
func AwaitReturn(ctx context.Context) {
	select {
	case <-ctx.Done():
	case <-time.After(500 * time.Millisecond):
	}
}

// Editor makes one edit of the jobs of one queue.
type Editor struct {
	client   *Client
	queue    string
	edit     bulkstore.Change // its Queue is "" unless the jobs move
	replicas map[string]int   // by queue: how many each step of a transfer waits for
	room     int64            // the bytes that the next step of a transfer may use, or 0
}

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

// Send edits some jobs, and returns a letter for each.
func (r *Editor) Send(ctx context.Context, from jobdata.State, ids []string) (string, error) {
	if r.edit.Queue != "" {
		return r.move(ctx, from, ids)
	}
	return r.Park(ctx, from, "", ids)
}

// derive returns the arguments of edit.lua for some jobs: each id, and the options that an enqueue
// would derive from the new kind or payload.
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

// command returns the call of edit.lua. token identifies the transfer if the jobs move to another queue, and is
// "" otherwise.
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
