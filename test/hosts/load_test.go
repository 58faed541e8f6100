package hosts

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/url"
	"strconv"
	"sync"
	"time"

	"github.com/kelpiehq/kelpie/chaos/hookserver"
	"github.com/kelpiehq/kelpie/queue"
)

const (
	queueName  = "prove"
	rate       = 200 // jobs a second
	batchEvery = 50 * time.Millisecond
	shortest   = time.Second
	longest    = 10 * time.Second
	ports      = 16 // of the receiver: a node keeps 64 deliveries to one address open
	firstPort  = 17460
)

// load is the producer. It chooses the ids, so that it can enqueue a job again if the
// answer was lost, without making two of it.
type load struct {
	client  *queue.Client
	made    int  // jobs so far
	isLight bool // a fifth of the jobs, each a fifth as long: for tests that restart nodes very often

	mu       sync.Mutex
	accepted []string
}

// run enqueues at its rate until ctx ends.
func (l *load) run(ctx context.Context) {
	tick := time.NewTicker(batchEvery)
	defer tick.Stop()
	var again []queue.Request
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		batch := again
		if len(again) == 0 {
			part := 1
			if l.isLight {
				part = 5
			}
			for range rate / int(time.Second/batchEvery) / part {
				l.made++
				batch = append(batch, job(fmt.Sprintf("p%d", l.made), (shortest+rand.N(longest-shortest))/time.Duration(part)))
			}
		}
		again = l.enqueue(ctx, batch)
	}
}

// enqueue enqueues a batch and returns the jobs that must be enqueued again.
func (l *load) enqueue(ctx context.Context, batch []queue.Request) (again []queue.Request) {
	results := l.client.EnqueueMany(ctx, batch)
	l.mu.Lock()
	defer l.mu.Unlock()
	for i, r := range results {
		if r.Err == nil || errors.Is(r.Err, queue.ErrExists) {
			l.accepted = append(l.accepted, batch[i].ID)
		} else {
			again = append(again, batch[i])
		}
	}
	return again
}

// all returns the ids that were accepted.
func (l *load) all() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return append([]string(nil), l.accepted...)
}

// job is a webhook to the receiver that takes so long.
func job(id string, takes time.Duration) queue.Request {
	url := fmt.Sprintf("http://%s:%d/?ms=%d", outside, firstPort+rand.N(ports), takes.Milliseconds())
	r := queue.Request{Kind: "webhook", Payload: fmt.Appendf(nil, `{"url":%q,"timeout_ms":%d}`, url, (takes + 30*time.Second).Milliseconds())}
	r.Queue, r.ID, r.MaxAttempts = queueName, id, 10 // hosts die often here
	r.Backoff.Max = time.Minute                      // the default for webhooks is hours
	return r
}

// calls are the records of the receiver: each call is one run of a handler.
type calls struct{ *hookserver.Server }

// newCalls returns a receiver that answers after as many milliseconds as the query
// says.
func newCalls() calls {
	return calls{&hookserver.Server{Plan: func(c *hookserver.Call) hookserver.Answer {
		u, err := url.Parse(c.URL)
		if err == nil && c.ID != "" {
			if ms, err := strconv.Atoi(u.Query().Get("ms")); err == nil {
				return hookserver.Answer{Status: http.StatusOK, Wait: time.Duration(ms) * time.Millisecond}
			}
		}
		return hookserver.Answer{Status: http.StatusBadRequest}
	}}}
}

// open returns the ids of the jobs that a host runs now and began before a moment.
func (l calls) open(from string, before time.Time) map[string]bool {
	return ids(l.Calls(func(c *hookserver.Call) bool { return c.From == from && c.End.IsZero() && c.Start.Before(before) }))
}

// cut returns the calls that a host has broken off since a moment; "" is any host.
func (l calls) cut(from string, since time.Time) []hookserver.Call {
	return l.Calls(func(c *hookserver.Call) bool {
		return (from == "" || c.From == from) && !c.End.IsZero() && !c.Answered && c.End.After(since)
	})
}

// starts returns when jobs first began after a moment, on any host but one.
func (l calls) starts(since time.Time, not string) map[string]time.Time {
	first := map[string]time.Time{}
	for _, c := range l.Calls(hookserver.After(since)) {
		if at, ok := first[c.ID]; c.From != not && (!ok || c.Start.Before(at)) {
			first[c.ID] = c.Start
		}
	}
	return first
}

// longestPause returns the longest time since a moment in which no call began.
func (l calls) longestPause(since time.Time) (longest time.Duration) {
	for _, c := range l.Calls(hookserver.After(since)) {
		since, longest = c.Start, max(longest, c.Start.Sub(since))
	}
	return max(longest, time.Since(since))
}

// repeated counts the calls since a moment for jobs that had been called for before.
func (l calls) repeated(since time.Time) (n int) {
	seen := map[string]bool{}
	l.Calls(func(c *hookserver.Call) bool {
		if seen[c.ID] && c.Start.After(since) {
			n++
		}
		seen[c.ID] = true
		return false
	})
	return n
}

// unanswered returns those of some ids whose webhook was never delivered.
func (l calls) unanswered(all []string) (left []string) {
	delivered := ids(l.Calls(func(c *hookserver.Call) bool { return c.Answered && c.Answer.Status == http.StatusOK }))
	for _, id := range all {
		if !delivered[id] {
			left = append(left, id)
		}
	}
	return left
}

func ids(calls []hookserver.Call) map[string]bool {
	all := map[string]bool{}
	for _, c := range calls {
		all[c.ID] = true
	}
	return all
}
