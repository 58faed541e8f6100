package sender

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/google/uuid"
	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/store"
)

// A program that uses the queues mail and reports has one Client and two senders, so that a slow command for one
// queue does not delay the other. This file contains what the senders share: the id by which Redis knows them, the
// limit on their round trips, and their end.

// Client sends commands to any queue of one Store. It is safe for concurrent use.
type Client struct {
	store    *store.Store
	patience time.Duration // how long a command without a reply is repeated
	id       string        // the id by which Redis recognizes this client's repeated commands
	direct   bool          // the Redis client obeys the deadlines of contexts, so callers may send by themselves
	senders  sync.Map      // queue -> *sender
	singles  sync.Pool     // finished commands of one job, for reuse
	slots    chan struct{} // one value for each round trip in flight
	sharing  atomic.Int32  // the number of further round trips, which share a connection

	running sync.WaitGroup
	gate    sync.RWMutex // held to add to the field "running", and to close the channel "closed"
	closed  chan struct{}
	once    sync.Once
}

// New returns a client for s, which must have been made from rdb. The client repeats a command without a reply for
// the time patience. New does no I/O and starts no goroutine.
func New(s *store.Store, rdb redis.UniversalClient, patience time.Duration) *Client {
	return &Client{
		store: s, patience: patience, id: newID(), direct: obeysDeadlines(rdb),
		slots: make(chan struct{}, maxRoundTrips), closed: make(chan struct{}),
	}
}

// newID returns the id by which Redis recognizes this client's repeated commands. The id is short, because
// each queue stores it for 20 minutes. 62 random bits are enough to tell the senders of that time apart.
func newID() string { return "c" + uuid.NewString()[19:] }

// sender returns the sender of a queue, and creates it on first use.
func (c *Client) sender(queue string) *sender {
	if l, ok := c.senders.Load(queue); ok {
		return l.(*sender)
	}
	l, _ := c.senders.LoadOrStore(queue, &sender{c: c, queue: queue})
	return l.(*sender)
}

// Command is a call of a script that changes a queue, such as cancel.lua. Enqueues do not use it. The script's
// first arguments must be the client, the sequence number and the age (see batch.go), which the sender fills in.
type Command struct {
	Script   *store.Script
	Args     []any // the arguments after those three
	Bytes    int   // the size of the payloads in Args
	Replicas int   // how many replicas must confirm the change
}

// Do sends a command to a queue, and returns the script's outcomes, usually one letter for each job. If too few
// replicas have confirmed the change, it returns the outcomes together with a store.UnconfirmedError.
//
// If ctx ends first, a command that was not yet sent is dropped, and a command that was sent fails with
// jobdata.ErrUnknown.
func (c *Client) Do(ctx context.Context, queue string, m Command) (outcomes string, err error) {
	return c.sender(queue).do(ctx, &command{script: m.Script, args: m.Args, bytes: m.Bytes, replicas: m.Replicas})
}

// Restore recreates a removed queue. It registers the queue first, so that no job ends up in
// an unregistered queue.
func (c *Client) Restore(ctx context.Context, queue string) error {
	if err := c.store.Register(ctx, queue); err != nil {
		return err
	}
	_, err := c.store.Run(ctx, store.RestoreScript, queue, c.id)
	return err
}

// Close makes the client refuse new commands with jobdata.ErrClosed. It then waits for the commands that it has
// accepted, and for the goroutines that Client.Go has started. It is safe to call Close more than once.
func (c *Client) Close() {
	c.once.Do(func() {
		c.gate.Lock()
		defer c.gate.Unlock()
		close(c.closed)
	})
	c.running.Wait()
}

// Closed returns a channel that is closed as soon as Close is called.
func (c *Client) Closed() <-chan struct{} { return c.closed }

// Go runs f on a goroutine for which Close waits, so f must return once the client is Closed. If the client is
// closed already, Go starts nothing and returns false.
func (c *Client) Go(f func()) bool {
	c.gate.RLock()
	defer c.gate.RUnlock()
	if c.isClosed() {
		return false
	}
	c.running.Go(f)
	return true
}

func (c *Client) isClosed() bool {
	select {
	case <-c.closed:
		return true
	default:
		return false
	}
}
