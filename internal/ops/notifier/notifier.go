// Package notifier sends a message when a problem of the overview (which "kelpie top" shows) appears, and
// another message when the problem ends. Each message is a job.
//
// The nodes with the setting notify compete for a lease in Redis. The node that holds the lease is the watcher,
// and compares the overview with what was already reported. This lease is separate from the sweeper's lock, so
// that the sweeper's node needs no setting, and so that a missing sweeper is reported too.
//
// The jobs have their own queue, whose problems are never reported. A node with the setting leases these jobs as a
// pull worker does, so busy workers do not delay them. (If the setting names a kind, only a node with a handler for
// that kind does so.) A job does not contain the URL, which is a secret. The node that runs the job takes the URL
// from its own setting.
//
// Jobs need Redis and a node. For an outage of either, see outage.go. For the loss of everything, see alive.go.
package notifier

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/internal/features/queuecontrol"
	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/ops/overview"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

// This file contains the watcher's loop, which must neither lose nor repeat a message if its node crashes. The
// shared hash notices contains a record of what was reported. The watcher first stores new messages in that
// record, each with a job id. Then it enqueues the messages, and then it removes them from the record.
//
// Suppose that the watcher stores two messages at 02:00:00, enqueues the first, and crashes. Its lease ends at
// 02:00:10, and another node takes over within 2 s. That node enqueues both messages with the stored ids. Redis
// refuses the first as a duplicate, and accepts the second.

const (
	// Queue is the queue that holds the jobs of the notifications.
	Queue = "kelpie.notify"
	// urlKind is the kind of the jobs for a URL.
	urlKind = "kelpie.notify"

	interval = 2 * time.Second  // the pause between two steps of the watcher
	lease    = 10 * time.Second // how long a silent watcher keeps its role
	timeout  = time.Minute      // the time limit of one attempt to deliver a message
)

// jobOptions make a failing delivery retry for over an hour. The retention keeps the id of a delivered message
// taken, so that a new watcher cannot enqueue that message again.
var jobOptions = queue.JobOptions{
	Queue: Queue, MaxAttempts: 20, Timeout: timeout, Retention: 7 * 24 * time.Hour,
	Backoff: queue.Backoff{Growth: jobdata.Exponential, Base: 5 * time.Second, Max: 5 * time.Minute},
}

// Target is the setting notify or notify_alive: a URL, which is a secret. The setting notify may also be a kind.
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
	case t.IsURL():
		return t.CheckURL()
	case jobdata.CheckName("kind", string(t)) != nil:
		return errors.New("must be a URL that begins with https:// or http://, or the name of a kind")
	}
	return nil
}

// CheckURL is Check for a setting that cannot name a kind.
func (t Target) CheckURL() error {
	if t.request(nil).Check() != nil {
		return errors.New("must be a valid http or https URL without a user or password")
	}
	return nil
}

// Watch competes for the lease until ctx ends. While this process holds the lease, Watch enqueues a job for
// the target for each message. id names the process. Messages link to the URL dashboard, unless that is "".
// failed is called with the errors of Redis.
//
// c must be used for nothing else, because Watch makes c store jobs even on a full Redis, which is itself a
// problem that must be reported.
func Watch(ctx context.Context, c *queue.Client, id string, target Target, dashboard string, failed func(error)) {
	monitor := overview.New(ctx, c)
	w := &watcher{client: c, id: id, target: target, dashboard: dashboard, lease: lease, look: func() *overview.Snapshot { return monitor.Snapshot() }}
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
	id        string
	target    Target
	dashboard string // the URL of the dashboard, or ""
	lease     time.Duration
	look      func() *overview.Snapshot

	revision string // identifies the version of record that Redis stores
	record   record
	history  history

	failedEnqueues int // how many enqueues in a row have failed, each right after Redis had renewed the lease
}

// postDirectlyAfter is the number of failed enqueues after which the watcher posts the messages to the URL itself,
// instead of enqueueing them. Redis then answers but refuses jobs, as after a change of its ACL, and nobody would
// hear of that otherwise.
const postDirectlyAfter = 2

// step renews the lease, and reports what has changed since the last step. It does nothing more if another node
// holds the lease. If the record still contains unsent messages, as after a crash or an error, step only
// enqueues those messages, because a new comparison would replace them.
func (w *watcher) step(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, lease)
	defer cancel()
	if err := store.Of(w.client).CheckFormat(ctx); err != nil {
		return err
	}
	if ok, err := w.exchange(ctx, nil); !ok {
		w.history = history{} // this node has not watched without a break, so its delays start again
		return err
	}
	if len(w.record.Unsent) == 0 {
		next, changed := w.history.compare(w.record, w.look(), store.Of(w.client).Prefix())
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

// enqueue makes a job of each unsent message, and then removes the messages from the record. It ignores a full
// Redis and the capacity of the queue, because messages matter most then. An id that is already taken means
// that an earlier try has enqueued the message.
func (w *watcher) enqueue(ctx context.Context) error {
	store.Of(w.client).ForceEnqueues()
	for _, m := range w.record.Unsent {
		if w.failedEnqueues >= postDirectlyAfter && w.target.IsURL() {
			if err := w.target.postNow(ctx, m); err != nil {
				w.failedEnqueues = 0 // Redis may accept jobs again
				return err
			}
			continue
		}
		r := queue.Request{Kind: w.target.Kind(), JobOptions: jobOptions}
		r.ID = m.ID
		r.Payload, _ = json.Marshal(m) // plain fields: cannot fail
		queuecontrol.Private.IgnoreCapacity(&r)
		if _, err := w.client.Enqueue(ctx, r); err != nil && !errors.Is(err, queue.ErrExists) && !errors.Is(err, queue.ErrReserved) {
			w.failedEnqueues++
			return err
		}
	}
	w.failedEnqueues = 0
	_, err := w.exchange(ctx, &record{Problems: w.record.Problems, Summary: w.record.Summary})
	return err
}

// exchange takes or renews the lease, and stores the record next unless that is nil. ok is true if this watcher
// holds the lease and may go on.
//
// If Redis contains another revision of the record than the watcher knows, as after a change of watchers,
// exchange stores nothing and adopts the record from Redis. next was then computed from an outdated record, so
// ok is false. If next is nil, exchange just tries again with the new revision.
func (w *watcher) exchange(ctx context.Context, next *record) (ok bool, err error) {
	var revision string
	var text []byte
	if next != nil {
		revision = rand.Text()
		text, _ = json.Marshal(next) // plain fields: cannot fail
	}
	r, err := store.Of(w.client).Run(ctx, store.NoticesScript, jobdata.SharedName, w.id, w.lease.Milliseconds(), w.revision, revision, text)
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
