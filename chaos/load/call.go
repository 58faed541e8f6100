package load

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/chaos/history"
	"github.com/kelpiehq/kelpie/queue"
)

// The judge can call a job lost only if it knows that Kelpie accepted the job. So a producer records each call
// twice in the history: one line before the call, and one line with the outcome, which is ok, failed or unknown.
// This file makes a single call in that way, through the Go library or the command line (cli.go). producer.go
// decides when a call is made and whether it is repeated.

// ending is the result of a call for one item.
type ending struct {
	called bool   // false if the id of the job to change is unknown, so that no call was made
	phase  string // history.OK, history.Fail or history.Unknown
	final  bool   // a new call would fail in the same way
}

// permanentErrors are the errors that a retry cannot fix.
var permanentErrors = []error{queue.ErrExists, queue.ErrReserved, queue.ErrDuplicate, queue.ErrBadInput, queue.ErrTooLarge, queue.ErrClosed}

// policies are the values of Item.OnDuplicate.
var policies = map[string]queue.Duplicate{
	history.Refuse: queue.DuplicateRefuse, "replace": queue.DuplicateReplace, "update": queue.DuplicateUpdate,
}

// call makes one call, and records its start and its end for each item. It returns an error only if the history
// could not be written.
func (p *producer) call(ctx context.Context, items []Item) ([]ending, error) {
	if items[0].Verb != Enqueue {
		e, err := p.change(ctx, items[0])
		return []ending{e}, err
	}
	ops, requests, err := p.writeInvoked(items)
	if err != nil {
		return nil, err
	}
	var ends []history.Op
	var finals []bool
	if items[0].By == ByCLI {
		ends = p.byCLI(ctx, ops, requests)
	} else {
		ends, finals = p.byLibrary(ctx, items[0], ops, requests)
	}
	out := make([]ending, len(items))
	for i, end := range ends {
		out[i] = ending{called: true, phase: end.Phase, final: finals != nil && finals[i] || end.Error == Exists}
		p.repeating.Store(items[i].N, p.shouldRepeat(items[i], out[i]))
		if end.Phase != history.Fail {
			p.remember(items[i], end.ID)
		}
		if err := p.calls.Write(end); err != nil {
			return nil, err
		}
	}
	return out, nil
}

// writeInvoked builds the request of each item, and records the start of its call in the history.
func (p *producer) writeInvoked(items []Item) (ops []history.Op, requests []queue.Request, err error) {
	for _, it := range items {
		op := p.invoked(it)
		it.Task.Op = fmt.Sprintf("%s/%d", p.name, op.N)
		payload := it.Task.Seal()
		if it.Due > 0 {
			it.Delay = max(it.Due-p.elapsed(), 0)
		}
		it.Delay = it.Delay.Round(time.Millisecond)
		op.ID, op.Chosen, op.Delay = it.ID, it.ID != "", it.Delay.Milliseconds()
		op.Priority, op.Max, op.Sum = it.Priority, it.Max, history.Sum(payload)
		op.Unique, op.OnDuplicate = it.Unique, it.OnDuplicate
		op.Group, op.Order = it.InGroup, string(it.Order)
		if err := p.calls.Write(op); err != nil {
			return nil, nil, err
		}
		ops = append(ops, op)
		requests = append(requests, queue.Request{Kind: it.kind(), Payload: payload, JobOptions: queue.JobOptions{
			Queue: it.Queue, ID: it.ID, Delay: it.Delay, Priority: queue.Priority(it.Priority), MaxAttempts: it.Max,
			Backoff: it.Backoff, Timeout: it.Timeout, Retention: it.Retention, Expires: it.Expires, WaitReplicas: p.replicas,
			Unique: it.Unique, UniqueFor: it.UniqueFor, UniqueWhile: it.UniqueWhile, OnDuplicate: policies[it.OnDuplicate],
			Group: it.InGroup, Order: it.Order,
		}})
	}
	return ops, requests, nil
}

// invoked returns the fields that the first lines of all calls share.
func (p *producer) invoked(it Item) history.Op {
	return history.Op{
		T: history.Now(), Phase: history.Invoke, Client: p.name, N: p.nextNumber(it), Verb: it.Verb, By: it.By, Queue: it.Queue,
	}
}

// byLibrary enqueues one or several jobs with one call of the library. For each job it returns the line that ends
// the call, and whether the error is permanent.
func (p *producer) byLibrary(ctx context.Context, first Item, ops []history.Op, requests []queue.Request) (ends []history.Op, finals []bool) {
	if first.GiveUp > 0 && ops[0].N == first.N { // only at the first try
		var stop context.CancelFunc
		ctx, stop = context.WithTimeout(ctx, first.GiveUp)
		defer stop()
	}
	results := make([]queue.Result, 1)
	if len(requests) == 1 && (first.Unique == "" || first.OnDuplicate == history.Refuse) { // Enqueue does not report a replace
		results[0].ID, results[0].Err = p.jobs.Enqueue(ctx, requests[0])
	} else {
		results = p.jobs.EnqueueMany(ctx, requests)
	}
	for i, r := range results {
		ends = append(ends, Ended(ops[i], r.ID, r.Err))
		if errors.Is(r.Err, queue.ErrUnconfirmed) { // a failover may still lose the job
			ends[i].Phase = history.Unknown
		}
		if r.Replaced {
			ends[i].State = history.Replaced
		}
		finals = append(finals, slices.ContainsFunc(permanentErrors, func(known error) bool { return errors.Is(r.Err, known) }))
	}
	return ends, finals
}

// change makes a call that changes the job of an earlier item, or a whole queue.
func (p *producer) change(ctx context.Context, it Item) (ending, error) {
	id := p.jobOf(it.Of)
	if id == "" && !it.whole() {
		return ending{}, nil
	}
	op := p.invoked(it)
	op.ID, op.Delay = id, it.Delay.Milliseconds()
	do := p.changeJob
	if it.whole() {
		op.Max, do = it.Max, p.actByLibrary
		if it.By == ByCLI {
			do = p.actByCLI
		}
	}
	if err := p.calls.Write(op); err != nil {
		return ending{}, err
	}
	mayStillCome, _ := p.repeating.Load(it.Of)
	end := do(ctx, op)
	final := end.Error == Exists || strings.Contains(end.Error, queue.ErrNoJob.Error()) && mayStillCome != true
	return ending{called: true, phase: end.Phase, final: final}, p.calls.Write(end)
}

func (p *producer) changeJob(ctx context.Context, op history.Op) history.Op {
	var err error
	var due time.Time
	var state queue.State
	switch op.Verb {
	case Revive:
		err = p.jobs.Retry(ctx, op.Queue, []string{op.ID})[0].Err
	case history.Signal:
		err = p.jobs.Signal(ctx, op.Queue, op.ID, signalName, op.ID)
	case Cancel:
		state, err = p.jobs.Cancel(ctx, op.Queue, op.ID)
	case Remove:
		state, err = p.jobs.Remove(ctx, op.Queue, op.ID, true)
	default:
		due, err = p.jobs.Reschedule(ctx, op.Queue, op.ID, time.Duration(op.Delay)*time.Millisecond, time.Time{})
	}
	end := Ended(op, op.ID, err)
	end.State = string(state)
	if !due.IsZero() {
		end.Due = due.UnixMilli()
	}
	return end
}

// actByLibrary acts on a whole queue. If a bulk operation fails, its outcome is unknown, because it may have
// changed some jobs already.
func (p *producer) actByLibrary(ctx context.Context, op history.Op) history.Op {
	var bulk iter.Seq2[queue.Progress, error]
	switch op.Verb {
	case Pause:
		return Ended(op, "", p.jobs.Pause(ctx, op.Queue))
	case Resume:
		return Ended(op, "", p.jobs.Resume(ctx, op.Queue))
	case Limit:
		return Ended(op, "", p.jobs.Limit(ctx, op.Queue, op.Max))
	case Purge:
		bulk = p.jobs.Purge(ctx, op.Queue)
	case Cancel:
		bulk = p.jobs.CancelAll(ctx, op.Queue, queue.Delayed, queue.Filter{})
	default:
		bulk = p.jobs.RetryAll(ctx, op.Queue, queue.Filter{})
	}
	for _, err := range bulk {
		if err != nil {
			return endOf(op, history.Unknown, "", err.Error())
		}
	}
	return endOf(op, history.OK, "", "")
}
