package store

import (
	"context"
	"maps"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/redis/sentinel"
)

// A user who follows a job's output wants to see each new line soon, and a node can serve many such followers. If
// each of them read its job 20 times a second, that would be a heavy load on Redis. So one goroutine checks all
// followed jobs every 50 ms with one pipeline, which reads only a short version text for each job. A follower reads
// the output itself when that version has changed.

const watchOutputEvery = 50 * time.Millisecond

// outputWatches contains the followers of a Store. The goroutine that checks their jobs runs only while there are
// followers.
type outputWatches struct {
	mu  sync.Mutex
	all map[*outputWatch]bool // nil while the goroutine does not run
}

type outputWatch struct {
	queue, id, version string
	changed            func()
}

// WatchOutput calls changed when the output or the attempt of a job differs from last. It does so at each check,
// until stop is called. changed must not block.
func (c *Store) WatchOutput(queue, id string, last OutputText, changed func()) (stop func()) {
	w, watch := &c.watches, &outputWatch{queue, id, last.version, changed}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.all == nil {
		w.all = map[*outputWatch]bool{}
		go c.watchOutputs()
	}
	w.all[watch] = true
	return func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		delete(w.all, watch)
	}
}

func (c *Store) watchOutputs() {
	for range time.Tick(watchOutputEvery) {
		byQueue := c.watches.byQueue()
		if len(byQueue) == 0 {
			return
		}
		c.lookAtOutputs(byQueue)
	}
}

// byQueue returns the watches by queue. If there are none, it records that the goroutine has ended, so the
// goroutine must return.
func (w *outputWatches) byQueue() map[string][]*outputWatch {
	w.mu.Lock()
	defer w.mu.Unlock()
	byQueue := map[string][]*outputWatch{}
	for watch := range maps.Keys(w.all) {
		byQueue[watch.queue] = append(byQueue[watch.queue], watch)
	}
	if len(byQueue) == 0 {
		w.all = nil
	}
	return byQueue
}

// lookAtOutputs checks each watched job once. It ignores errors, because each follower also reads its job from time
// to time.
func (c *Store) lookAtOutputs(byQueue map[string][]*outputWatch) {
	ctx, cancel := context.WithTimeout(sentinel.Unconfirmed(context.Background()), time.Second)
	defer cancel()
	pipe, tokens, texts := c.Pipeline(), map[string]*redis.SliceCmd{}, map[string]*redis.SliceCmd{}
	for queue, watches := range byQueue {
		ids := make([]string, len(watches))
		for i, w := range watches {
			ids[i] = w.id
		}
		tokens[queue] = pipe.HMGet(ctx, c.Keys.Of(queue, "active"), ids...)
		texts[queue] = pipe.HMGet(ctx, c.Keys.Of(queue, "output"), ids...)
	}
	SendPipeline(ctx, pipe)
	for queue, watches := range byQueue {
		if tokens[queue].Err() != nil || texts[queue].Err() != nil {
			continue
		}
		for i, w := range watches {
			if Reply(tokens[queue].Val()).Str(i)+"\n"+Reply(texts[queue].Val()).Str(i) != w.version {
				w.changed()
			}
		}
	}
}
