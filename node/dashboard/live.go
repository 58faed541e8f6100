package dashboard

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/kelpiehq/kelpie/internal/basics/access"
	"github.com/kelpiehq/kelpie/internal/ops/admin"
	"github.com/kelpiehq/kelpie/internal/ops/overview"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/node/internal/web"
	"github.com/kelpiehq/kelpie/queue"
)

// An open page updates itself about twice a second, and many people may have pages open. So pages take their data
// from the shared overview.Monitor, limited to what each caller may see. serveEvents tells the browser's script
// when there is a new snapshot, and the script then fetches the page again. After an action, refresh makes sure
// that the next page already shows its effect.

const maxStreams = 200 // open pages that one node keeps updating

// snapshot returns the Monitor's snapshot, limited to what the caller may see. Repeated calls during one request
// return the same snapshot.
func (r *request) snapshot() *overview.Snapshot {
	if r.seen == nil {
		r.seen = r.monitor.Snapshot(r.namedQueues()...).For(r.caller)
	}
	return r.seen
}

// refresh makes the Monitor poll again, so that the next page shows the effect of an action.
func (r *request) refresh() {
	names := r.namedQueues()
	for _, a := range r.recorded {
		if a.Queue != "" {
			names = append(names, a.Queue)
		}
	}
	r.monitor.Refresh(r.ctx, names...)
}

func (r *request) namedQueues() (names []string) {
	for _, name := range []string{r.PathValue("queue"), r.value("queue")} {
		if r.mayUse(name) == nil {
			names = append(names, name)
		}
	}
	return names
}

// operator returns an admin.Operator that acts in the name of the caller. If an audit entry cannot be written, the
// action still succeeds, and the error is logged.
func (r *request) operator() admin.Operator {
	return admin.Operator{Client: r.client, Name: r.caller.Actor(), IsRoutine: !r.caller.MayRetry(), Recorded: func(entries []store.AuditEntry, err error) {
		if r.recorded = append(r.recorded, entries...); err != nil {
			r.source.Failed(r.Pattern, err)
		}
	}}
}

// serveEvents sends the script a server-sent event for each new snapshot. The events carry no data. The events of
// the HTTP API are not used, because they contain all counts, which is too much with 1,000 queues.
func serveEvents(r *request) error {
	if r.Method == http.MethodHead { // the script only asks whether the login is still valid
		return nil
	}
	defer r.streams.Add(-1)
	if r.streams.Add(1) > maxStreams {
		return fail(http.StatusTooManyRequests, "This node updates %d pages already.", maxStreams)
	}
	if !web.CanFlush(r.w) { // the stream ends after one event, and the script opens it again
		r.noFlush.Do(func() { r.source.Failed(r.Pattern, fmt.Errorf("pages update only every 2 s: %w", web.ErrNoFlush)) })
	}
	ctx, end := web.UntilStop(r.source.Stopping, r.w, r.Request)
	defer end()
	r.w.Header().Set("Content-Type", "text/event-stream")
	r.w.Header().Set("X-Accel-Buffering", "no")
	for snapshots := r.monitor.Listen(ctx); ; {
		select {
		case <-snapshots:
		case <-time.After(5 * time.Second): // send an event even while Redis hangs
		case <-ctx.Done():
			return nil
		}
		r.renewDeadline()
		if _, err := io.WriteString(r.w, "data: refresh\n\n"); err != nil || http.NewResponseController(r.w).Flush() != nil {
			break
		}
		if caller, err := r.identify(); err != nil || !caller.Has(access.Read) { // the token was revoked, or has expired
			break
		}
	}
	return nil
}

// cachedUntilReload is overview.Cached for the result of a filter. The cache keeps an expensive result for long,
// but a user who reloads the page expects a fresh one. So only the automatic updates of an open page use an old
// result.
func cachedUntilReload[T any](ctx context.Context, r *request, key string, read func(context.Context, *queue.Client) (T, error)) (T, error) {
	if !r.isRefresh() {
		r.monitor.Expire(key)
	}
	return overview.Cached(ctx, r.monitor, key, read)
}

// awaitSnapshot waits for an idle Monitor to read the nodes and the schedules. It is for answers that will not
// update themselves later.
func (r *request) awaitSnapshot() {
	if s := r.snapshot(); (s.Counting.Nodes || s.Counting.Schedules) && s.Err == nil && !r.isRefresh() {
		r.refresh()
		r.seen = nil
	}
}
