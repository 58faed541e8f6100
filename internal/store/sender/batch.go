package sender

import (
	"context"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/redis/sentinel"
	"github.com/kelpiehq/kelpie/internal/store"
)

// This file turns the requests of one or more callers into one script call, and sends it. For example, if 50
// goroutines enqueue into one queue while a command is in flight, their 50 jobs go to Redis in the next call of
// enqueue.lua. Each call contains the client's id and a sequence number. So if a reply is lost, the sender can
// repeat the same call, and Redis stores nothing twice.
//
// A call also contains its "age": the time of Redis in the last reply before the call. Redis refuses a call that is
// more than 5 minutes old, because it does not remember the sequence numbers for ever.

// The limits of a batch and of its round trips.
const (
	// MaxJobs is the most jobs that share one call of enqueue.lua.
	MaxJobs = 500

	tryTimeout = 3 * time.Second // the limit for one round trip

	// maxQuestions is how often the method "prepare" calls the method "ask" again after a broken connection.
	maxQuestions = 5

	// maxRoundTrips limits the concurrent round trips of one client, so that they do not wait for a free
	// connection.
	maxRoundTrips = 16
)

// batch is one command to Redis with the requests of several callers, and reusable memory
// for it.
type batch struct {
	commands []*command
	args     []any // the whole call: EVALSHA, hash, number of keys, keys, client, sequence number, age, content
	age      int64 // Redis's time (ms) of the last reply before the first try
	pushes   bool  // the next try begins with push.lua
}

// reset makes a batch empty.
func (f *batch) reset() {
	clear(f.commands)
	clear(f.args)
	*f = batch{commands: f.commands[:0], args: f.args[:0]}
}

// batches is a pool of unused batches, so that an idle sender keeps no memory.
var batches = sync.Pool{New: func() any { return new(batch) }}

// acquire waits until this client may make another round trip; release must follow.
// Without this limit a command could wait for a free connection until its time-out, and
// not know that nothing was sent.
func (c *Client) acquire() { c.slots <- struct{}{} }
func (c *Client) release() { <-c.slots }

// tryAcquire is like acquire, but returns false instead of waiting. A direct try uses it (see direct.go). If
// replies wait for confirmation by a replica, a direct try has too little time to share a confirmation with other
// calls, so tryAcquire then succeeds only if no other call is in flight.
func (c *Client) tryAcquire() bool {
	if c.store.Sentinel.Confirms() && len(c.slots)+int(c.sharing.Load()) > 0 {
		return false
	}
	select {
	case c.slots <- struct{}{}:
		return true
	default:
		return false
	}
}

// encode builds the command of a batch. A repeat sends the same command.
func (l *sender) encode(ctx context.Context, f *batch) error {
	s := f.commands[0].script
	var age int64
	err := l.beforeCommand(f, func() (err error) {
		age, err = l.prepare(ctx, s)
		return err
	})
	if err != nil {
		return err
	}
	f.age = age
	if isSingle(f.commands...) {
		f.pushes, l.keysChecked = l.keysChecked, true
	}
	l.build(f)
	return nil
}

// build is the part of encode that needs no call to Redis.
func (l *sender) build(f *batch) {
	s := f.commands[0].script
	if l.sent != s {
		l.sent, l.head = s, s.Head(l.c.store.Keys, l.queue)
	}
	f.args = append(f.args[:0], l.head...)
	if rows := f.commands[0].rows; rows != nil {
		f.args, f.age = s.AddOptional(f.args, l.c.store.Keys, l.queue, len(s.Optional)), rows.readAt
	} else if f.hasUnique() {
		// the last optional key is only for outbox rows
		f.args = s.AddOptional(f.args, l.c.store.Keys, l.queue, len(s.Optional)-1)
	}
	f.args = append(f.args, l.c.id, l.seq, f.age)
	if s == store.EnqueueScript {
		f.args = appendJobs(f.args, f.commands)
		return
	}
	for _, m := range f.commands {
		f.args = append(f.args, m.args...)
	}
}

// prepare makes sure that the queue is registered, and returns the age of the next command (see batch.age).
// Usually both are known from recent calls, and prepare then needs neither a call to Redis nor a timer.
func (l *sender) prepare(ctx context.Context, s *store.Script) (int64, error) {
	if age, ok := l.prepared(); ok {
		return age, nil
	}
	l.c.acquire()
	defer l.c.release()
	ctx, cancel := context.WithTimeout(ctx, tryTimeout)
	defer cancel()
	age, err := l.ask(ctx, s)
	for try := 0; store.ConnectionLost(err) && try < maxQuestions && l.pause(try); try++ {
		age, err = l.ask(ctx, s)
	}
	return age, err
}

// prepared returns the age of the next command, if nothing must be asked before it.
func (l *sender) prepared() (age int64, ok bool) {
	age, ok = l.c.store.ClockOf(l.queue).Recent()
	return age, ok && time.Since(l.checkedAt) < registeredFor && time.Since(l.registeredAt) < registeredFor
}

// ask sends what must be known before the command: that the queue is ready, and the
// time in Redis. It can be repeated freely.
func (l *sender) ask(ctx context.Context, s *store.Script) (age int64, err error) {
	if l.c.store.Cluster != nil && l.wasRegistered {
		err = l.renewRegistration(ctx, s)
	} else {
		err = l.ensureRegistered(ctx, s)
	}
	if err != nil {
		return 0, err
	}
	return l.c.store.ServerTime(ctx, l.queue)
}

// limitedRoundTrip is roundTrip within the limit maxRoundTrips. If replies wait for confirmation by a replica,
// small calls share one connection, so they do not count against the limit.
func (l *sender) limitedRoundTrip(ctx context.Context, f *batch, replicas int, again bool) (store.Reply, error) {
	bytes := 0
	for _, m := range f.commands {
		bytes += m.bytes
	}
	if !l.c.store.Sentinel.Confirms() || replicas > 0 || bytes > sentinel.MaxSharedCall/2 {
		l.c.acquire()
		defer l.c.release()
	} else {
		l.c.sharing.Add(1)
		defer l.c.sharing.Add(-1)
	}
	return l.roundTrip(ctx, f, replicas, again)
}

// roundTrip sends a batch once. If it returns a reply and an error, too few replicas have
// confirmed the write.
func (l *sender) roundTrip(ctx context.Context, f *batch, replicas int, again bool) (store.Reply, error) {
	ctx, cancel := context.WithTimeout(ctx, tryTimeout)
	defer cancel()
	if f.pushes {
		f.pushes = false
		if r, err := l.push(ctx, &f.commands[0].jobs[0], f.age); err != nil || r.Status() == "OK" {
			return r, err
		}
	}
	s := l.c.store.Variant(f.commands[0].script)
	f.args[1] = s.Lua().Hash() // a go-redis hook may have replaced the hash in an earlier try
	if replicas > 0 {
		return l.sendAndWaitReplicas(ctx, f, replicas, again)
	}
	r, err := s.Call(ctx, l.c.store.Redis, f.args)
	if r.Status() == "OK" {
		l.pushCall.before = appendRecord(l.pushCall.before[:0], l.seq, r.Int(1), r.Str(2))
	}
	return r, err
}

// sendAndWaitReplicas is a round trip that also waits for replicas.
func (l *sender) sendAndWaitReplicas(ctx context.Context, f *batch, replicas int, again bool) (store.Reply, error) {
	var call *redis.Cmd
	var wait, touch *redis.IntCmd
	s, args := f.commands[0].script, f.args
	for _, command := range [][]any{args, append([]any{"eval", s.Text()}, args[2:]...)} {
		pipe, err := l.c.store.PipelineOf(ctx, l.queue) // WAIT counts what its own connection wrote
		if err != nil {
			return nil, err
		}
		call = pipe.Do(ctx, command...)
		if again { // a repeated script may write nothing, so give WAIT a write to count
			touch = pipe.HIncrBy(ctx, l.c.store.Keys.Of(l.queue, "meta"), "enqueued", 0)
		}
		wait = redis.NewIntCmd(ctx, "wait", replicas, (tryTimeout / 2).Milliseconds())
		_ = pipe.Process(ctx, wait)
		store.SendPipeline(ctx, pipe)
		if !store.IsNoScript(call.Err()) {
			break
		}
	}
	v, err := call.Result()
	if err != nil {
		return nil, err
	}
	r, err := store.ParseReply(s.Name, v)
	if err != nil {
		return nil, err
	}
	if touch != nil && touch.Err() != nil {
		return r, &store.UnconfirmedError{Why: touch.Err()}
	}
	if n, err := wait.Result(); err != nil || n < int64(replicas) {
		return r, &store.UnconfirmedError{Have: int(n), Why: l.c.store.ExplainRefusal(err, "wait")}
	}
	return r, nil
}

// appendJobs appends the jobs of a batch as arguments of enqueue.lua. It passes ids and payloads as pointers,
// which needs no allocation. The encoded options (see jobdata.Terms) are sent only when they differ from the previous
// job's options.
func appendJobs(args []any, batch []*command) []any {
	var before *jobdata.Terms
	for _, m := range batch {
		for i := range m.jobs {
			r := &m.jobs[i]
			if before == nil || r.Terms != *before {
				args = append(args, "", r.Terms.Encode())
				before = &r.Terms
			}
			id := &r.ID
			if m.rows != nil {
				id = &m.rows.ids[i]
			}
			args = append(args, id, (*opaque)(&r.Payload))
		}
	}
	return args
}

// opaque is a payload on its way to go-redis.
type opaque []byte

// MarshalBinary returns the bytes themselves.
func (o *opaque) MarshalBinary() ([]byte, error) { return *o, nil }
