package overview

import (
	"context"
	"maps"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/queue"
)

// Some pages need data that a Snapshot does not contain, such as a list of jobs. If many people keep such pages
// open, Redis must not get more work for each of them. So Cached shares each read among all its callers, and
// repeats expensive reads less often. The type budget counts the commands of a Monitor's client, so that its
// background tasks can hold back when the pages need many.

const (
	cacheRate    = 6 // commands a second that all entries together may use to stay fresh
	cacheEntries = 100
	minAge       = 400 * time.Millisecond
	unusedAfter  = 5 * time.Second
	readTimeout  = 20 * time.Second
)

type cache struct {
	mu      sync.Mutex
	entries map[string]*entry
}

type entry struct {
	readAt, usedAt time.Time // guarded by cache.mu
	isUnwanted     bool      // Expire has asked for a new read; guarded by cache.mu
	commands       atomic.Int64
	done           chan struct{} // closed when value and err are set
	value          any
	err            error
	previous       any // the value of the last read, or nil
}

// Cached shares one call of read among all callers with the same key. They must not change the value. read must use
// only the client that it gets, and only for reading.
//
// A value is read again after 0.4 s, or later if the values in use would otherwise cost more than 6 commands a
// second. If ctx ends before the read does, Cached returns the previous value if there is one, and the read
// continues.
func Cached[T any](ctx context.Context, m *Monitor, key string, read func(context.Context, *queue.Client) (T, error)) (value T, err error) {
	e, isNew := m.cache.get(key)
	if isNew {
		go func() {
			defer close(e.done)
			defer func() { // a panic while serving a page must not end the node, as in net/http
				if p := recover(); p != nil {
					e.err = &jobrun.PanicError{Value: p, Stack: debug.Stack()}
				}
			}()
			ctx, cancel := context.WithTimeout(context.WithValue(m.ctx, counterKey{}, &e.commands), readTimeout)
			defer cancel()
			e.value, e.err = read(ctx, m.client)
		}()
	}
	select {
	case <-e.done:
		value, _ = e.value.(T)
		return value, e.err
	case <-ctx.Done():
		if previous, ok := e.previous.(T); ok {
			return previous, nil
		}
		return value, ctx.Err()
	}
}

// Expire lets the next call of Cached read a value again if it is older than 0.4 s, however much that costs.
func (m *Monitor) Expire(key string) {
	m.cache.mu.Lock()
	defer m.cache.mu.Unlock()
	if e := m.cache.entries[key]; e != nil {
		e.isUnwanted = true
	}
}

// get returns the entry of a key. If the entry is new, the caller must fill it.
func (c *cache) get(key string) (e *entry, isNew bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := time.Now()
	maps.DeleteFunc(c.entries, func(_ string, e *entry) bool { return now.Sub(e.usedAt) > unusedAfter })
	e = c.entries[key]
	if e != nil && !e.expired(now, len(c.entries)) {
		e.usedAt, e.isUnwanted = now, false
		return e, false
	}
	if c.entries == nil || e == nil && len(c.entries) == cacheEntries {
		c.entries = map[string]*entry{}
	}
	c.entries[key] = &entry{readAt: now, usedAt: now, done: make(chan struct{})}
	if e != nil && e.err == nil {
		c.entries[key].previous = e.value
	}
	return c.entries[key], true
}

// expired reports whether the value should be read again. Each entry gets an equal share of cacheRate. For example,
// with 3 entries in use, a value whose read took 4 commands is kept for 2 s.
func (e *entry) expired(now time.Time, entries int) bool {
	select {
	case <-e.done:
		if e.isUnwanted {
			return now.Sub(e.readAt) > minAge
		}
		return now.Sub(e.readAt) > max(minAge, time.Duration(e.commands.Load()*int64(entries))*time.Second/cacheRate)
	default:
		return false
	}
}

func (c *cache) clear() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.entries = nil
}

const (
	budgetRate  = 18 // commands a second
	budgetBurst = 16
)

// budget is a token bucket for Redis commands. It never blocks a command. Optional work checks it, and waits while
// it is empty.
type budget struct {
	mu     sync.Mutex
	tokens float64
	at     time.Time
}

// add adds n tokens, which is negative for commands that were sent, and returns the new number of tokens.
func (b *budget) add(n int) float64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.tokens = min(b.tokens+time.Since(b.at).Seconds()*budgetRate, budgetBurst)
	b.tokens, b.at = max(b.tokens+float64(n), -budgetBurst), time.Now()
	return b.tokens
}
