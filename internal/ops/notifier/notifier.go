// Package notifier enqueues a job when a problem of the overview appears, and one when it ends.
//
// The nodes with the setting compete for a lease in Redis. Its holder watches the overview. The
// lease is not the sweeper's lock, so the sweeper needs no setting, and its absence is reported too.
//
// The shared hash notices has a record of what was reported. The watcher first stores new
// messages there, each with a job id. Then it enqueues them, and then it removes them from the
// record. After a crash between these steps the next watcher uses the same ids, and Redis refuses
// those that it has.
//
// The jobs have their own queue, whose problems are never reported. Each node with the setting
// leases them as a pull worker does, so busy workers do not delay them. A job has no URL: the
// node that runs it uses its own.
package notifier

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/internal/ops/overview"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/callopts"
	"github.com/kelpiehq/kelpie/queue"
)

const (
	// Queue has the jobs of all notifications.
	Queue = "kelpie.notify"
	// urlKind is the kind of the jobs for a URL.
	urlKind = "kelpie.notify"

	interval = 2 * time.Second
	lease    = 10 * time.Second
	timeout  = time.Minute // of one attempt
)

// jobOptions retry for over an hour. The retention keeps the id reserved.
var jobOptions = queue.JobOptions{
	Queue: Queue, MaxAttempts: 20, Timeout: timeout, Retention: 7 * 24 * time.Hour,
	Backoff: queue.Backoff{Growth: store.Exponential, Base: 5 * time.Second, Max: 5 * time.Minute},
}

// Target is the setting notify: a URL, which is a secret, or a kind.
type Target string

// IsURL reports whether t is meant as a URL.
func (t Target) IsURL() bool { return strings.Contains(string(t), "://") }

// Kind returns the kind of the jobs.
func (t Target) Kind() string {
	if t.IsURL() {
		return urlKind
	}
	return string(t)
}

// Check returns the rule that t breaks. The error quotes no part of t.
func (t Target) Check() error {
	switch {
	case t == "webhook":
		return errors.New("must be the URL itself, not the kind webhook")
	case t.IsURL() && t.request(nil).Check() != nil:
		return errors.New("must be a valid http or https URL without a user or password")
	case !t.IsURL() && queue.CheckName("kind", string(t)) != nil:
		return errors.New("must be a URL that begins with https:// or http://, or the name of a kind")
	}
	return nil
}

// Watch reports problems with jobs of a kind while this process has the lease. It returns when
// ctx ends. id names the process. Messages link to the URL dashboard, unless it is "". failed gets
// the errors of Redis. c must serve nothing else, since it stores its jobs also on a full Redis.
func Watch(ctx context.Context, c *queue.Client, id, kind, dashboard string, failed func(error)) {
	monitor := overview.New(ctx, c)
	w := &watcher{client: c, id: id, kind: kind, dashboard: dashboard, lease: lease, look: func() *overview.Snapshot { return monitor.Snapshot() }}
	for {
		if err := w.step(ctx); err != nil && ctx.Err() == nil {
			failed(err)
		}
		if !sleep(ctx, interval) {
			return
		}
	}
}

type watcher struct {
	client    *queue.Client
	id, kind  string
	dashboard string // its URL, or ""
	lease     time.Duration
	look      func() *overview.Snapshot

	revision string // of record in Redis
	record   record
	history  history
}

// step reports what has changed since the last one.
func (w *watcher) step(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, lease)
	defer cancel()
	if err := w.client.Store().CheckFormat(ctx); err != nil {
		return err
	}
	if ok, err := w.exchange(ctx, nil); !ok {
		w.history = history{} // it has a gap now
		return err
	}
	if len(w.record.Unsent) == 0 {
		next, changed := w.history.compare(w.record, w.look(), w.client.Store().Prefix())
		if !changed {
			return nil
		}
		for i := range next.Unsent {
			next.Unsent[i].link(w.dashboard)
		}
		if ok, err := w.exchange(ctx, &next); !ok {
			return err
		}
	}
	return w.enqueue(ctx)
}

// enqueue makes jobs of the unsent messages, and removes them from the record.
func (w *watcher) enqueue(ctx context.Context) error {
	w.client.Store().ForceEnqueues()
	client := w.client.WithCallOptions(callopts.Options{IgnoreCapacity: true})
	for _, m := range w.record.Unsent {
		r := queue.Request{Kind: w.kind, JobOptions: jobOptions}
		r.ID = m.ID
		r.Payload, _ = json.Marshal(m) // plain fields: cannot fail
		if _, err := client.Enqueue(ctx, r); err != nil && !errors.Is(err, queue.ErrExists) && !errors.Is(err, queue.ErrReserved) {
			return err
		}
	}
	_, err := w.exchange(ctx, &record{Problems: w.record.Problems})
	return err
}

// exchange renews the lease, and stores next unless it is nil. If Redis has another record than
// the watcher, it reads that instead. ok says that the watcher has the lease and may go on.
func (w *watcher) exchange(ctx context.Context, next *record) (ok bool, err error) {
	var revision string
	var text []byte
	if next != nil {
		revision = rand.Text()
		text, _ = json.Marshal(next) // plain fields: cannot fail
	}
	r, err := w.client.Store().Run(ctx, store.NoticesScript, store.SharedName, w.id, w.lease.Milliseconds(), w.revision, revision, text)
	switch {
	case err != nil || r.Status() == "TAKEN":
		return false, store.WrapError("note problems", err)
	case r.Status() == "CHANGED":
		w.revision, w.record = r.Str(2), record{}
		_ = json.Unmarshal([]byte(r.Str(3)), &w.record) // without a readable record all problems are new
		if next == nil {
			return w.exchange(ctx, nil)
		}
		return false, nil
	case next != nil:
		w.revision, w.record = revision, *next
	}
	return true, nil
}

// sleep returns false if ctx ends first.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}
