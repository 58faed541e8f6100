package dashboard

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/kelpiehq/kelpie/internal/basics/access"
	"github.com/kelpiehq/kelpie/internal/store/webstore"
	"github.com/kelpiehq/kelpie/node/internal/web"
)

// Ada logs out at node vm1, but somebody has a copy of her cookie, and sends it to vm2. Every node can verify a
// session (a login to the dashboard) from the cookie alone, without Redis, so vm2 must learn that this session has
// ended. Each node therefore keeps a list of logouts, and exchanges it with the list in Redis while it gets
// requests. If Redis does not answer, the node goes by its own list, so that an operator can use the dashboard
// during an outage.

const (
	// maxLogouts bounds the list. A full list also ends each session that is older than all of its entries, because
	// the logout of such a session may have been dropped.
	maxLogouts = 1000

	logoutsFresh = time.Second     // a page may use a list of this age; an action reads the list again
	logoutsWait  = time.Second     // how long an exchange waits for Redis
	outageLasts  = 5 * time.Second // for this long after a failed exchange, requests do not wait for the next one
)

type logouts struct {
	source web.Source
	again  *time.Timer // starts the next exchange

	mu        sync.Mutex
	known     webstore.Logouts
	unsent    webstore.Logouts // the known logouts that Redis lacks
	readAt    time.Time        // when the last exchange that has ended began
	hasFailed bool             // the last exchange has failed
	running   chan struct{}    // closed at the end of the exchange that runs now; nil if none runs
}

func newLogouts(s web.Source) *logouts {
	l := &logouts{source: s, known: webstore.Logouts{}, unsent: webstore.Logouts{}}
	l.again = time.AfterFunc(time.Hour, func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.start()
	})
	l.again.Stop()
	return l
}

// add ends a session on this node at once, and on the other nodes as soon as Redis accepts it.
func (l *logouts) add(ctx context.Context, s access.Session) {
	l.mu.Lock()
	l.known[s.ID], l.unsent[s.ID] = s.Began.UnixMilli(), s.Began.UnixMilli()
	l.trim()
	l.mu.Unlock()
	l.awaitExchange(ctx, time.Now())
}

// hasEnded reports whether the user of a session has logged out. It reads the list from Redis again if this node's
// copy is older than maxAge, so it can miss a more recent logout at another node.
func (l *logouts) hasEnded(ctx context.Context, s access.Session, maxAge time.Duration) bool {
	l.awaitExchange(ctx, time.Now().Add(-maxAge))
	l.mu.Lock()
	defer l.mu.Unlock()
	if _, isListed := l.known[s.ID]; isListed || len(l.known) < maxLogouts {
		return isListed
	}
	return s.Began.UnixMilli() <= slices.Min(slices.Collect(maps.Values(l.known)))
}

// awaitExchange waits for an exchange that began after the time "since". During an outage it only starts one, so
// that the requests do not all wait in vain.
func (l *logouts) awaitExchange(ctx context.Context, since time.Time) {
	for ctx.Err() == nil {
		l.mu.Lock()
		isFresh, isOutage := l.readAt.After(since), l.hasFailed && time.Since(l.readAt) < outageLasts
		if !isFresh {
			l.start()
		}
		running := l.running
		l.mu.Unlock()
		if isFresh || isOutage {
			return
		}
		select {
		case <-running:
		case <-ctx.Done():
		}
	}
}

// start begins an exchange unless one runs. The caller holds mu.
func (l *logouts) start() {
	if l.running == nil {
		l.running = make(chan struct{})
		go l.exchange(time.Now(), maps.Clone(l.unsent))
	}
}

// exchange sends logouts to Redis, and reads its list. It plans the next exchange while Redis lacks a logout, since
// no further request may come. That also restores the list after Redis has lost its data.
func (l *logouts) exchange(began time.Time, unsent webstore.Logouts) {
	ctx, cancel := context.WithTimeout(l.source.Stopping, logoutsWait)
	defer cancel()
	var stored webstore.Logouts
	client, err := l.source.Client()
	if err == nil {
		stored, err = webstore.Of(client).ExchangeLogouts(ctx, unsent, maxLogouts, access.SessionLasts)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.readAt, l.hasFailed = began, err != nil
	if err == nil {
		maps.Copy(l.known, stored)
		l.unsent = maps.Clone(l.known)
		maps.DeleteFunc(l.unsent, func(id string, _ int64) bool { return stored[id] != 0 })
		l.trim()
	}
	close(l.running)
	l.running = nil
	if len(l.unsent) > 0 && l.source.Stopping.Err() == nil {
		l.again.Reset(logoutsFresh)
	}
}

// trim drops the oldest sessions, in the order in which Redis does. The caller holds mu.
func (l *logouts) trim() {
	if len(l.known) <= maxLogouts {
		return
	}
	ids := slices.SortedFunc(maps.Keys(l.known), func(a, b string) int { return cmp.Or(cmp.Compare(l.known[a], l.known[b]), cmp.Compare(a, b)) })
	for _, id := range ids[:len(ids)-maxLogouts] {
		delete(l.known, id)
		delete(l.unsent, id)
	}
}
