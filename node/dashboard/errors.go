package dashboard

import (
	"errors"
	"fmt"
	"net/http"
	"strings"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

// A handler of the dashboard just returns its error, and the functions here turn it into a page. They choose the
// HTTP status and the title by the cause, so that a user can tell a wrong input from an outage of Redis. Errors of
// the server are also passed on to the log.

// failure is an error that carries the HTTP status and the text of its error page.
type failure struct {
	status int
	text   string
}

func (f *failure) Error() string { return f.text }

func fail(status int, format string, args ...any) error {
	return &failure{status, fmt.Sprintf(format, args...)}
}

var errorPages = []struct {
	status int
	title  string
	causes []error
}{
	{http.StatusBadRequest, "The request is wrong", []error{queue.ErrBadInput, queue.ErrTooLarge}},
	{http.StatusForbidden, "Not allowed", nil},
	{http.StatusNotFound, "Not found", []error{queue.ErrNoJob, queue.ErrNoQueue, queue.ErrNoSchedule}},
	{http.StatusConflict, "Not possible now", []error{queue.ErrWrongState, queue.ErrDuplicate, queue.ErrExists, queue.ErrReserved, queue.ErrQueueFull}},
	{http.StatusGatewayTimeout, "The outcome is unknown", []error{queue.ErrUnknown}},
	{http.StatusServiceUnavailable, "Redis is not available", []error{queue.ErrUnreachable, queue.ErrBusy, queue.ErrReadOnly, queue.ErrClosed, queue.ErrFull}},
}

func classify(err error) (status int, title string) {
	status = http.StatusInternalServerError
	if f, ok := errors.AsType[*failure](err); ok {
		status = f.status
	}
	for _, p := range errorPages {
		matches := p.status == status
		for _, cause := range p.causes {
			matches = matches || errors.Is(err, cause)
		}
		if matches {
			return p.status, p.title
		}
	}
	return status, "The request failed"
}

// reworded gives an error another text, while errors.Is still finds the cause.
type reworded struct {
	cause error
	text  string
}

func (e reworded) Error() string { return e.text }
func (e reworded) Unwrap() error { return e.cause }

// withoutContext removes the operation, the queue and the job from the text of an error, for a page that already
// shows them.
func withoutContext(err error) error {
	text := err.Error()
	if op, ok := errors.AsType[*jobdata.OpError](err); ok && op.Error() == text {
		text = op.Err.Error()
	}
	return reworded{err, strings.TrimPrefix(text, queue.ErrWrongState.Error()+": ")}
}

// explain returns what a page says about an error, and logs the error if it is the server's. If a job has moved to
// a queue that the caller may not use, that queue is not named.
func (r *request) explain(err error) (status int, title, text string) {
	if moved, ok := errors.AsType[*store.MovedError](err); ok && !r.caller.MayUse(moved.Queue) {
		err = &store.MovedError{}
	}
	status, title = classify(err)
	text = sentence(jobdata.PlainText(err))
	if status >= http.StatusInternalServerError && r.ctx.Err() == nil {
		r.source.Failed(r.Pattern, err)
		text += ` If the problem stays, run "kelpie doctor".`
	}
	return status, title, text
}

func (r *request) showError(err error) {
	status, title, text := r.explain(err)
	if r.renderStatus(status, "error", title, text) != nil {
		http.Error(r.w, text, status)
	}
}
