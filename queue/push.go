package queue

import (
	"context"
	"strconv"

	"github.com/kelpiehq/kelpie/internal/store"
)

// isSingle reports whether the commands are one job that push.lua can store. That script checks
// only the keys that it writes. Once a minute and after an error such a job goes to enqueue.lua, so
// that producers notice a broken queue.
func isSingle(commands ...*command) bool {
	m := commands[0]
	return len(commands) == 1 && len(m.jobs) == 1 && (!m.jobs[0].chosen || m.jobs[0].keyed != nil) && !m.unique && m.replicas == 0 && m.rows == nil &&
		(m.jobs[0].Order == "" || m.jobs[0].Delay == 0 && m.jobs[0].At.IsZero()) // see numbered in transitions.lua
}

// How many of the optional keys of push.lua a call needs. A chosen id needs all.
const scheduleKeys, capacityKeys = 5, 6

// pushCall is what a sender keeps between its calls of push.lua. go-redis gets pointers into it,
// which needs no allocation.
type pushCall struct {
	start   []any // of each call
	args    []any
	allKeys bool // the queue has had a limit, a capacity, a retention or a log

	before, after, lastSecond, counter, head, tail opaque // see the script
}

// appendRecord appends a value of the hash senders.
func appendRecord(b []byte, seq, ms int64, outcomes string) []byte {
	b = append(strconv.AppendInt(b, seq, 10), ' ')
	return append(append(strconv.AppendInt(b, ms, 10), ' '), outcomes...)
}

// push sends a job to push.lua, with the present sequence number. Unless the reply is OK, the job
// must go to enqueue.lua with the same number.
func (l *sender) push(ctx context.Context, r *Request, age int64) (store.Reply, error) {
	p, minute := &l.pushCall, age/60_000
	p.after = appendRecord(p.after[:0], l.seq, age, "O")
	p.lastSecond = strconv.AppendInt(p.lastSecond[:0], 60*minute+59, 10)
	p.counter = append(strconv.AppendInt(p.counter[:0], minute, 10), " enqueued"...)
	p.head = append(r.appendHead(p.head[:0]), ' ')
	p.tail = append(append(r.appendOptions(p.tail[:0]), '\n'), r.Payload...)
	var schedule []any
	switch class := 9 - *r.Priority; {
	case !r.At.IsZero():
		schedule = []any{class, 0, store.UnixMillis(r.At)}
	case r.Delay != 0:
		schedule = []any{class, store.Millis(r.Delay), ""}
	case *r.Priority != DefaultPriority, r.Group != "":
		schedule = []any{class}
	}
	if p.start == nil {
		p.start = store.PushScript.Head(l.c.store.Keys, l.queue)
	}
	p.args = append(p.args[:0], p.start...)
	switch {
	case r.chosen:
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
	clear(p.args) // it points to the job
	if cap(p.tail) > maxSpareBytes {
		p.tail = nil
	}
	return reply, err
}
