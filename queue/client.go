package queue

import (
	"cmp"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/jobstore"
	"github.com/kelpiehq/kelpie/internal/store/queuestore"
	"github.com/kelpiehq/kelpie/internal/store/sender"
)

// A program that enqueues or manages jobs begins by creating a Client. This file contains its options, New and
// Close, and the other files of the package add its methods. A Client mostly validates arguments and converts
// types. The packages below internal/store, whose clients New creates, send the commands to Redis.

// Options configures a Client. The zero value suits production. The options of a single job are in [JobOptions].
type Options struct {
	// Prefix begins the name of every Redis key that Kelpie uses. Clients and nodes with the same Redis and the
	// same prefix see the same queues and jobs. The default is "kelpie".
	Prefix string

	// MaxPayload is the largest payload in bytes that Enqueue accepts. For a larger payload it returns
	// ErrTooLarge. The default is 1 MiB.
	MaxPayload int

	// Patience is how long the client keeps retrying a command to which Redis has not replied. The default is 10
	// seconds.
	Patience time.Duration
}

// DefaultMaxPayload is the default of Options.MaxPayload: 1 MiB.
const DefaultMaxPayload = 1 << 20

// Client enqueues, finds and manages the jobs that are stored in one Redis under one Options.Prefix. Create a
// Client with [New]. It is safe for concurrent use. Share one Client in your program, because it batches
// concurrent calls into fewer round trips.
type Client struct {
	*clientState
	jobs *jobstore.Client // contains the only state that a derived client does not share: see controls.WithReach
}

// clientState is shared by a client from New and all clients that controls.WithReach derives from it.
type clientState struct {
	storeHolder
	store  *store.Store
	opts   Options
	sender *sender.Client // sends the commands that change a queue
	queues queuestore.Changer
	hooks  atomic.Pointer[[]EnqueueHook]
}

// storeHolder is embedded in a Client, so that Kelpie's own packages can call store.Of with the Client. The alias
// keeps the embedded field private: under the name Holder, the field would be exported.
type storeHolder = store.Holder

// New returns a client that stores its jobs in rdb. It does no I/O and starts no goroutine, so it succeeds even
// while Redis is down. You must close rdb yourself, because [Client.Close] does not close it.
//
// Get rdb from [Connect] or [Open], which choose suitable settings. Any other go-redis client is just as safe,
// but notices a broken connection later.
//
// New returns ErrBadInput if rdb is nil or an option is invalid.
func New(rdb redis.UniversalClient, o Options) (*Client, error) {
	o.Prefix = cmp.Or(o.Prefix, "kelpie")
	o.MaxPayload = cmp.Or(o.MaxPayload, DefaultMaxPayload)
	o.Patience = cmp.Or(o.Patience, 10*time.Second)
	if err := jobdata.CheckName("prefix", o.Prefix); err != nil {
		return nil, err
	}
	switch {
	case rdb == nil, rdb == redis.UniversalClient((*redis.Client)(nil)):
		return nil, fmt.Errorf("client of Redis: must not be nil%w", jobdata.BadInput)
	case o.MaxPayload < 0:
		return nil, fmt.Errorf("max payload %d: must not be negative%w", o.MaxPayload, jobdata.BadInput)
	case o.Patience < 0:
		return nil, fmt.Errorf("patience %v: must not be negative%w", o.Patience, jobdata.BadInput)
	}
	s := store.New(rdb, o.Prefix)
	s.MaxPayload, s.Patience = o.MaxPayload, o.Patience
	through := sender.New(s, rdb, o.Patience)
	shared := &clientState{storeHolder: store.Hold(s), store: s, opts: o, sender: through, queues: queuestore.Of(s).Through(through)}
	return &Client{shared, jobstore.New(s, through)}, nil
}

// Close waits for the commands that are in flight. Afterwards, calls such as Enqueue return ErrClosed, but plain
// reads still work. Close does not close the Redis client that was passed to New. It is safe to call Close more
// than once.
func (c *Client) Close() error {
	c.sender.Close()
	return nil
}
