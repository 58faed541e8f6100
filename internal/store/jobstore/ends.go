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

// This file delivers the notifications behind Client.Wait and Client.Ends. Redis appends an entry to a queue's
// stream when a job ends, and one goroutine for each client reads the streams of all queues that have a listener.
// So 1,000 callers that wait for their jobs share one blocking read on one connection.

const (
	pollEnds = 5 * time.Second // between two reads of a job that somebody waits for
	// readEndsFor bounds a blocking read, which cannot be interrupted. Close and the first
	// listener of another queue wait for its end.
	readEndsFor = 200 * time.Millisecond
	feedLingers = 10 * time.Second // a queue without listeners is still read with the others
	maxUnread   = 20_000           // ends of one listener
)

// endReader passes the ends of jobs to all listeners of a client. It uses one goroutine and one
// connection for all queues, and only while somebody listens.
type endReader struct {
	poll time.Duration // pollEnds, except in tests

	mu    sync.Mutex
	feeds map[string]*feed // by queue; nil while the goroutine does not run
	err   error            // of the last read
}

// feed is the stream of one queue.
type feed struct {
	position  string
	listeners map[string]map[*listener]bool // by job id
	left      time.Time                     // when a listener last left
}

// listener waits for the end of one job, or of all jobs of a queue if id is empty.
type listener struct {
	queue, id string
	since     time.Time     // by Redis's clock
	notified  chan struct{} // one slot
	unread    []*store.End  // only without an id; under endReader.mu
}

func (l *listener) notify() {
	select {
	case l.notified <- struct{}{}:
	default:
	}
}

// listen returns a listener for the ends from now on. The caller must remove it.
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

// readEnds runs until nobody listens or the client is closed.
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

// deliver passes on the outcome of a read. When an outage begins or ends, it notifies all
// listeners: Redis may have lost jobs or entries.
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

// next takes the oldest unread end of l, or returns nil. behind says that ends were dropped.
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
