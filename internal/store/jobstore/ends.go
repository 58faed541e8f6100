package jobstore

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/store"
)

// Callers of Client.Wait and Client.Ends want to know at once when a job has ended, without polling Redis. A script
// announces such an end by appending an entry to a stream of the job's queue. Each waiting call registers a
// listener here, and one goroutine for each client reads the streams of all queues that have a listener. So 1,000
// callers that wait for their jobs share one blocking read on one connection.

const (
	// pollEnds is how often a wait reads its job, in case a notification was lost. It is also how often Ends renews
	// its request for notifications.
	pollEnds = 5 * time.Second
	// readEndsFor limits how long one read of the streams blocks. The limit is short because the read cannot be
	// interrupted: closing the client must wait for the read, and so must the first listener of another queue.
	readEndsFor = 200 * time.Millisecond
	feedLingers = 10 * time.Second // how long a queue is still read with the others after its last listener has left
	maxUnread   = 20_000           // how many ends a listener may fall behind before it gets an error
)

// endReader passes the notifications of ended jobs to all listeners of a client. It uses one goroutine and one
// connection for all queues, and only while somebody listens.
type endReader struct {
	poll time.Duration // pollEnds, except in tests

	mu    sync.Mutex
	feeds map[string]*feed // by queue; nil while the goroutine does not run
	err   error            // the error of the last read, or nil
}

// feed records how far the stream of one queue has been read, and who listens to that stream.
type feed struct {
	position  string
	listeners map[string]map[*listener]bool // by job id; "" for the listeners to all jobs
	left      time.Time                     // when a listener last left
}

// listener waits for the end of one job, or of all jobs of a queue if id is empty.
type listener struct {
	queue, id string
	since     time.Time     // when the listener began, by Redis's clock
	notified  chan struct{} // has a buffer of one, so notify never blocks
	unread    []*store.End  // used only if id is empty; guarded by endReader.mu
}

func (l *listener) notify() {
	select {
	case l.notified <- struct{}{}:
	default:
	}
}

// listen registers a listener for the jobs that end from now on, and starts the reading goroutine if it is not
// running. The caller must pass the listener to endReader.remove when it is done.
func (c *Client) listen(ctx context.Context, queue, id string) (*listener, error) {
	now, err := store.RepeatRead(ctx, c.Store, func() (time.Time, error) { return c.NowOf(ctx, queue) })
	if err != nil {
		return nil, err
	}
	select {
	case <-c.sender.Closed():
		return nil, store.Wrap("wait", queue, id, jobdata.ErrClosed)
	default:
	}
	r := c.ends
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.feeds == nil {
		if !c.sender.Go(c.readEnds) {
			return nil, store.Wrap("wait", queue, id, jobdata.ErrClosed)
		}
		r.feeds, r.err = map[string]*feed{}, nil
	}
	f := r.feeds[queue]
	if f == nil {
		f = &feed{position: store.EndsFrom(now), listeners: map[string]map[*listener]bool{}}
		r.feeds[queue] = f
	}
	if f.listeners[id] == nil {
		f.listeners[id] = map[*listener]bool{}
	}
	l := &listener{queue: queue, id: id, since: now.Truncate(time.Millisecond), notified: make(chan struct{}, 1)}
	f.listeners[id][l] = true
	return l, nil
}

func (r *endReader) remove(l *listener) {
	r.mu.Lock()
	defer r.mu.Unlock()
	f := r.feeds[l.queue]
	f.left = time.Now()
	delete(f.listeners[l.id], l)
	if len(f.listeners[l.id]) == 0 {
		delete(f.listeners, l.id)
	}
}

// readEndsTimeout limits one read of the ends, including its wait in Redis.
const readEndsTimeout = 3 * time.Second

// readEnds is the goroutine that reads the streams. After a failed read it pauses for a second. It runs until
// nobody listens or the client is closed.
func (c *Client) readEnds() {
	for positions := c.ends.positions(); positions != nil; positions = c.ends.positions() {
		ctx, cancel := context.WithTimeout(context.Background(), readEndsTimeout)
		ends, err := c.ReadEnds(ctx, positions, readEndsFor)
		cancel()
		c.ends.deliver(ends, positions, err)
		if err != nil {
			select {
			case <-c.sender.Closed():
			case <-time.After(time.Second):
			}
		}
		select {
		case <-c.sender.Closed():
			return
		default:
		}
	}
}

// positions returns, for each queue, the position in its stream from which to read. It returns nil if no listener
// is left. The reading goroutine must then end, because the next listener starts a new goroutine.
func (r *endReader) positions() map[string]string {
	r.mu.Lock()
	defer r.mu.Unlock()
	positions, wanted := map[string]string{}, false
	for queue, f := range r.feeds {
		if len(f.listeners) == 0 && time.Since(f.left) > feedLingers {
			delete(r.feeds, queue)
			continue
		}
		positions[queue], wanted = f.position, wanted || len(f.listeners) > 0
	}
	if !wanted {
		r.feeds = nil
		return nil
	}
	return positions
}

// deliver notifies the listeners of the jobs that one read has found, and stores the new positions. When an outage
// of Redis begins or ends, deliver notifies all listeners, so that they check their jobs. Redis may have lost jobs
// or entries of the streams in the outage.
func (r *endReader) deliver(ends []store.End, positions map[string]string, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if (err == nil) != (r.err == nil) {
		for _, f := range r.feeds {
			for _, listeners := range f.listeners {
				for l := range listeners {
					l.notify()
				}
			}
		}
	}
	r.err = err
	for queue, position := range positions {
		r.feeds[queue].position = position
	}
	for i, e := range ends {
		listeners := r.feeds[e.Queue].listeners
		for l := range listeners[e.ID] {
			l.notify()
		}
		for l := range listeners[""] {
			if e.State != store.Removed && len(l.unread) <= maxUnread && !e.At.Before(l.since) {
				l.unread = append(l.unread, &ends[i])
				l.notify()
			}
		}
	}
}

// next takes the oldest unread end of l, or returns nil if there is none. behind is true if l has fallen more than
// maxUnread ends behind, so that deliver drops further ends.
func (r *endReader) next(l *listener) (e *store.End, behind bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if n := len(l.unread); n == 0 || n > maxUnread {
		return nil, n > 0
	}
	e, l.unread = l.unread[0], l.unread[1:]
	if len(l.unread) > 0 {
		l.notify()
	}
	return e, false
}

// failure returns the error of the last read.
func (r *endReader) failure() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.err
}

// Ends calls yield for each job of a queue that ends from now on, as queue.Client.Ends describes. It returns nil
// when yield returns false, and otherwise the error that has ended the loop.
//
// A queue announces the ends of all its jobs only for a minute after a call of store.Store.Listen, so Ends repeats
// that call every 5 seconds.
func (c *Client) Ends(ctx context.Context, queue string, yield func(store.End, error) bool) error {
	if err := jobdata.CheckName("queue", queue); err != nil {
		return err
	}
	if err := c.CheckStreams(ctx); err != nil {
		return err
	}
	l, err := c.listen(ctx, queue, "")
	if err != nil {
		return err
	}
	defer c.ends.remove(l)
	defer c.Unlisten(context.WithoutCancel(ctx), queue)
	if err := c.Listen(ctx, queue); err != nil {
		return err
	}
	for renewed := time.Now(); ; {
		if err := c.sleep(ctx, l, time.Second); err != nil {
			return err
		}
		if time.Since(renewed) >= pollEnds && c.Listen(ctx, queue) == nil {
			renewed = time.Now()
		}
		if err := c.ends.failure(); errors.Is(err, jobdata.ErrRefused) || errors.Is(err, jobdata.ErrWrongType) || errors.Is(err, jobdata.ErrClosed) {
			return err
		}
		switch e, behind := c.ends.next(l); {
		case behind:
			return &jobdata.OpError{Op: "listen", Queue: queue, Err: fmt.Errorf("the reader is more than %d ended jobs behind", maxUnread)}
		case e != nil && !yield(*e, nil):
			return nil
		}
	}
}
