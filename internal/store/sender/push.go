package sender

import (
	"context"
	"strconv"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/store"
)

// Most batches consist of one plain job, such as the mail that a web request enqueues. This file sends such a job to
// push.lua, which costs Redis much less than enqueue.lua. The client computes what it can in advance, and the script
// checks only the Redis keys that it writes. If push.lua declines the job, the sender gives it to enqueue.lua.
//
// Once a minute, and after an error, the sender uses enqueue.lua even for a single job, so that producers notice a
// broken queue.

// isSingle reports whether the commands consist of one job that push.lua can store.
func isSingle(commands ...*command) bool {
	m := commands[0]
	if len(commands) != 1 || len(m.jobs) != 1 || m.unique || m.replicas != 0 || m.rows != nil {
		return false
	}
	job := &m.jobs[0].Terms
	if job.ChosenID && !job.IsKeyed { // push.lua takes a chosen id only with an idempotency key
		return false
	}
	if job.Order == "" {
		return true
	}
	// An ordered job that is delayed needs a number to keep its place: see numbered in transitions.lua.
	return job.Delay == 0 && !job.HasAt
}

// How many of the optional keys of push.lua a call must pass: scheduleKeys for a job with a due time, a
// priority or a group, and capacityKeys if pushCall.allKeys is set. A job whose id the caller has chosen needs
// all optional keys.
const scheduleKeys, capacityKeys = 5, 6

// pushCall contains the buffers that a sender reuses between its calls of push.lua. go-redis gets pointers to
// these fields, which avoids an allocation for each argument.
type pushCall struct {
	start []any // the arguments with which every call begins
	args  []any
	// push.lua has asked for more keys, because the queue has had a limit, a capacity, a retention or a log
	allKeys bool

	before, after, lastSecond, counter, head, tail opaque // see ARGV in push.lua
}

// appendRecord appends the value that the hash "senders" stores for a client: the sequence number, time and
// outcomes of its last command.
func appendRecord(b []byte, seq, ms int64, outcomes string) []byte {
	b = append(strconv.AppendInt(b, seq, 10), ' ')
	return append(append(strconv.AppendInt(b, ms, 10), ' '), outcomes...)
}

// push sends a job to push.lua with the current sequence number. Unless the reply is OK, the caller must send
// the job to enqueue.lua with the same number.
func (l *sender) push(ctx context.Context, r *Job, age int64) (store.Reply, error) {
	p, minute := &l.pushCall, age/60_000
	p.after = appendRecord(p.after[:0], l.seq, age, "O")
	p.lastSecond = strconv.AppendInt(p.lastSecond[:0], 60*minute+59, 10)
	p.counter = append(strconv.AppendInt(p.counter[:0], minute, 10), " enqueued"...)
	terms := &r.Terms
	p.head = append(terms.AppendHead(p.head[:0]), ' ')
	p.tail = append(append(terms.AppendOptions(p.tail[:0]), '\n'), r.Payload...)
	var schedule []any
	switch class := terms.Class(); {
	case terms.HasAt:
		schedule = []any{class, 0, terms.At}
	case terms.Delay != 0:
		schedule = []any{class, jobdata.Millis(terms.Delay), ""}
	case terms.Priority != jobdata.DefaultPriority, terms.Group != "":
		schedule = []any{class}
	}
	if p.start == nil {
		p.start = store.PushScript.Head(l.c.store.Keys, l.queue)
	}
	p.args = append(p.args[:0], p.start...)
	switch {
	case terms.ChosenID:
		p.args = store.PushScript.AddOptional(p.args, l.c.store.Keys, l.queue, len(store.PushScript.Optional))
	case p.allKeys:
		p.args = store.PushScript.AddOptional(p.args, l.c.store.Keys, l.queue, capacityKeys)
	case schedule != nil:
		p.args = store.PushScript.AddOptional(p.args, l.c.store.Keys, l.queue, scheduleKeys)
	}
	p.args = append(append(p.args, &l.c.id, &p.before, &p.after, &p.lastSecond, &p.counter, &r.ID, &p.head, &p.tail), schedule...)
	reply, err := store.PushScript.Call(ctx, l.c.store.Redis, p.args)
	switch reply.Status() {
	case "OK":
		p.before, p.after = p.after, p.before
	case "MORE":
		p.allKeys = true
	}
	clear(p.args) // args points to the job, which must not be kept in memory
	if cap(p.tail) > maxSpareBytes {
		p.tail = nil
	}
	return reply, err
}
