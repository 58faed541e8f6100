package api

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/kelpiehq/kelpie/internal/ops/overview"
	"github.com/kelpiehq/kelpie/queue"
)

// A node can serve up to 200 event streams (see events.go), and many of them want the same data. Two types share
// that work among the streams. endHub reads from Redis once which jobs of a queue have ended, and hands each such
// event, called an end, to every stream that wants it. The type excerpts encodes the counts of the queues and the
// list of nodes once for all streams that have selected the same.

// maxUnread is how many ended jobs may wait in the inbox of one stream.
const maxUnread = 20_000

var fellBehind = &endOrError{err: fmt.Errorf("the reader is more than %d ended jobs behind", maxUnread)}

// endHub follows each queue once, and passes the ends of its jobs to all streams that want them. The zero value is
// ready to use.
type endHub struct {
	mu        sync.Mutex
	followers map[string]*follower // by queue
	inboxes   map[*inbox]bool
}

// follower is the goroutine that reads the ends of one queue.
type follower struct {
	inboxes int // how many inboxes want its queue
	stop    func()
	done    chan struct{}
}

// inbox holds the ends that a stream has not sent yet. The hub's mutex guards it.
type inbox struct {
	queues []string // sorted
	unread []*endOrError
	filled chan struct{} // wakes the stream; has a buffer of one
}

type endOrError struct {
	value queue.End
	err   error
}

// follow sets the queues that an inbox wants. names must be sorted, and nil removes the inbox. It starts a follower
// for each new queue, which runs until ctx ends. It stops the followers that no inbox wants any more, and waits for
// them.
func (h *endHub) follow(ctx context.Context, c *queue.Client, in *inbox, names []string) {
	var ended []*follower
	defer func() {
		for _, f := range ended {
			<-f.done
		}
	}()
	h.mu.Lock()
	defer h.mu.Unlock()
	if slices.Equal(in.queues, names) {
		return
	}
	if h.followers == nil {
		h.followers, h.inboxes = map[string]*follower{}, map[*inbox]bool{}
	}
	for _, name := range names {
		if h.followers[name] == nil {
			ctx, stop := context.WithCancel(ctx)
			h.followers[name] = &follower{stop: stop, done: make(chan struct{})}
			go h.forward(ctx, c, name, h.followers[name].done)
		}
		h.followers[name].inboxes++
	}
	for _, name := range in.queues {
		f := h.followers[name]
		if f.inboxes--; f.inboxes == 0 {
			f.stop()
			delete(h.followers, name)
			ended = append(ended, f)
		}
	}
	if in.queues, h.inboxes[in] = names, true; len(names) == 0 {
		delete(h.inboxes, in)
	}
}

func (h *endHub) forward(ctx context.Context, c *queue.Client, name string, done chan<- struct{}) {
	defer close(done)
	for ctx.Err() == nil {
		for e, err := range c.Ends(ctx, name) {
			if ctx.Err() != nil {
				return
			}
			h.deliver(name, &endOrError{e, err})
		}
		select {
		case <-time.After(pollInterval):
		case <-ctx.Done():
		}
	}
}

// deliver adds e to each inbox that wants the queue name. It never waits, so that a slow stream cannot delay the
// others. A stream whose inbox is full loses its unread ends instead, and gets the error fellBehind.
func (h *endHub) deliver(name string, e *endOrError) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for in := range h.inboxes {
		if _, wanted := slices.BinarySearch(in.queues, name); !wanted {
			continue
		}
		if len(in.unread) >= maxUnread {
			in.unread = []*endOrError{fellBehind}
		}
		in.unread = append(in.unread, e)
		select {
		case in.filled <- struct{}{}:
		default:
		}
	}
}

// take empties an inbox.
func (h *endHub) take(in *inbox) (all []*endOrError) {
	h.mu.Lock()
	defer h.mu.Unlock()
	all, in.unread = in.unread, nil
	return all
}

// excerpt is the part of a snapshot that a stream wants and may see. Streams share it.
type excerpt struct {
	queues        []string // sorted
	counts, nodes []byte   // the JSON of these two events; nil if the event is not to be sent
}

// excerpts caches the excerpts of the newest snapshot. The zero value is ready to use.
type excerpts struct {
	mu       sync.Mutex
	snapshot *overview.Snapshot
	made     map[string]excerpt
}

// get makes an excerpt once for all streams with the same selection.
func (x *excerpts) get(snapshot *overview.Snapshot, selection string, build func(*overview.Snapshot) excerpt) excerpt {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.snapshot != snapshot {
		x.snapshot, x.made = snapshot, map[string]excerpt{}
	}
	e, ok := x.made[selection]
	if !ok {
		e = build(snapshot)
		x.made[selection] = e
	}
	return e
}
