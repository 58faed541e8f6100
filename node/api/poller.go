package api

import (
	"context"
	"sync"
	"time"

	"github.com/kelpiehq/kelpie/internal/view"
	"github.com/kelpiehq/kelpie/queue"
)

const pollInterval = time.Second

// reading is the outcome of one poll. Listeners share the value and must not change it.
type reading[T any] struct {
	value T
	err   error
}

// poller reads a value once a second for all its listeners. Without listeners it does nothing.
type poller[T any] struct {
	read func(context.Context, *queue.Client) (T, error)

	mu        sync.Mutex
	listeners map[chan reading[T]]bool
	last      *reading[T]
	cancel    func() // ends the goroutine
}

// listen returns a channel with the newest reading. A slow listener misses older ones.
func (p *poller[T]) listen(c *queue.Client) chan reading[T] {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.listeners) == 0 {
		ctx, cancel := context.WithCancel(context.Background())
		p.listeners, p.cancel = map[chan reading[T]]bool{}, cancel
		go p.run(ctx, c)
	}
	l := make(chan reading[T], 1)
	if p.listeners[l] = true; p.last != nil {
		l <- *p.last
	}
	return l
}

// leave undoes listen.
func (p *poller[T]) leave(l chan reading[T]) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if delete(p.listeners, l); len(p.listeners) == 0 {
		p.cancel()
		p.last = nil
	}
}

func (p *poller[T]) run(ctx context.Context, c *queue.Client) {
	for ctx.Err() == nil {
		value, err := p.read(ctx, c)
		p.publish(ctx, reading[T]{value, err})
		select {
		case <-time.After(pollInterval):
		case <-ctx.Done():
		}
	}
}

func (p *poller[T]) publish(ctx context.Context, r reading[T]) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if ctx.Err() != nil { // another goroutine may serve new listeners by now
		return
	}
	p.last = &r
	for l := range p.listeners {
		select {
		case <-l:
		default:
		}
		l <- r
	}
}

// pollers are the sources of the events of one node.
type pollers struct {
	names  poller[[]string]
	counts poller[[]view.Queue]
	nodes  poller[nodeList]
}

func newPollers() *pollers {
	p := &pollers{}
	p.names.read = func(ctx context.Context, c *queue.Client) ([]string, error) { return c.QueueNames(ctx) }
	p.nodes.read = readNodes
	p.counts.read = func(ctx context.Context, c *queue.Client) ([]view.Queue, error) {
		names, err := c.QueueNames(ctx)
		if err != nil {
			return nil, err
		}
		return readCounts(ctx, c, names)
	}
	return p
}
