package dashboard

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"time"

	"github.com/kelpiehq/kelpie/internal/features/queuecontrol"
	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/ops/admin"
	"github.com/kelpiehq/kelpie/internal/ops/input"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

// The form in jobform.go has buttons that save an edit, save and retry, enqueue a copy, or enqueue a test job. Two
// things can go wrong between showing the form and handling a button. The job may have changed, so an edit or a
// copy is refused unless the job still has the version that the user saw. And the form may be sent twice, so a new
// job gets an idempotency key.

// testRetention is how long a completed test job is kept, so that its page can show the result and the log.
const testRetention = time.Hour

var errIncompleteForm = fail(http.StatusBadRequest, "The form is not complete. Open it again.")

// submitJobForm carries out the action of the pressed button. The action continues even if the browser disconnects.
func submitJobForm(r *request) error {
	if err := r.needToEnqueue(); err != nil { // each button needs at least that
		return err
	}
	f := r.sentJobForm()
	if err := f.submit(context.WithoutCancel(r.ctx), r); err != nil {
		return r.refuseJobForm(f, err)
	}
	return nil
}

func (f *jobForm) submit(ctx context.Context, r *request) error {
	do := r.value("do")
	if f.Once == "" {
		return errIncompleteForm
	}
	if do == "new" {
		e, err := f.changes(r, jobValues{}, true)
		if err != nil {
			return err
		}
		return f.enqueue(ctx, r, e)
	}
	if f.ID == "" || f.Version == "" || do != "save" && do != "retry" && do != "copy" {
		return errIncompleteForm
	}
	e, err := f.changes(r, f.Old, f.Payload.hasChanged())
	switch {
	case err != nil:
		return err
	case do == "copy":
		return f.copy(ctx, r, e)
	}
	return f.save(ctx, r, e, do == "retry")
}

// changes checks the form, and returns the values that differ from old.
func (f *jobForm) changes(r *request, old jobValues, withPayload bool) (e queue.Edit, _ error) {
	if err := cmp.Or(inField("kind", jobdata.CheckName("kind", f.Typed.Kind)), inField("to", r.mayUse(f.Typed.Queue))); err != nil {
		return e, err
	}
	if f.Typed.Kind != old.Kind {
		e.Kind = f.Typed.Kind
	}
	if f.Typed.Queue != old.Queue {
		e.Queue = f.Typed.Queue
	}
	if f.Typed.Priority != old.Priority {
		n, err := strconv.Atoi(f.Typed.Priority)
		if err != nil || n < 0 || n > 9 {
			return e, wrongField("priority", "Priority %.40q: must be a number from 0 to 9.", f.Typed.Priority)
		}
		e.Priority = &n
	}
	if !withPayload {
		return e, nil
	}
	e.Payload = f.Payload.bytes()
	if f.Payload.IsJSON && r.value("do") != "new" { // package admin refuses to replace JSON with anything else
		f.NotJSON = false
		return e, nil
	}
	if err := input.BrokenJSON(e.Payload); err != nil && !f.NotJSON {
		f.NotJSON = true
		return e, wrongField("text", "The payload is not valid JSON: %v.", err)
	}
	return e, nil
}

func (f *jobForm) save(ctx context.Context, r *request, e queue.Edit, retries bool) error {
	if err := r.needToEdit(); err != nil {
		return err
	}
	edits := e.Payload != nil || e.Kind != "" || e.Priority != nil || e.Queue != ""
	if edits {
		operator := r.operator()
		operator.Client = queuecontrol.Private.WithReach(operator.Client, store.ReportQueue(&f.Home))
		if _, err := operator.EditJob(ctx, f.Home, f.ID, e, f.Version); err != nil {
			return err
		}
	}
	name := cmp.Or(e.Queue, f.Home)
	address := jobURL(name, f.ID)
	switch {
	case !retries && edits:
		return r.done(address, "Edited the job.")
	case !retries:
		return r.done(address, "No value has changed.")
	}
	_, err := r.operator().ChangeJob(ctx, admin.Retry, name, f.ID)
	switch {
	case err != nil && edits:
		return r.warn(address, "Edited the job, but its retry has failed. %s", r.explainRetry(err))
	case err != nil:
		return reworded{err, r.explainRetry(err)}
	case edits:
		return r.done(address, "Edited and retried the job.")
	}
	return r.done(address, "Retried the job without a change.")
}

// explainRetry says why a retry has failed, and what the user can do.
func (r *request) explainRetry(err error) string {
	_, _, why := r.explain(withoutContext(err))
	switch {
	case errors.Is(err, queue.ErrDuplicate):
		return why + " Retry it when the job that holds its unique key has ended, or cancel that job first."
	case errors.Is(err, queue.ErrWrongState):
		return why + " The job stays dead. To run it all the same, enqueue a copy."
	}
	return why + " Look at the state of the job, and retry it if it is still dead."
}

func (f *jobForm) copy(ctx context.Context, r *request, e queue.Edit) error {
	j, err := admin.ReadJob(ctx, r.client, f.Home, f.ID)
	if err != nil {
		return err
	} else if admin.Version(j) != f.Version { // the copy would get values that the user has not seen
		return jobdata.ErrChanged
	}
	key := r.idempotencyKey(f.content())
	job, err := r.operator().CopyJobOnce(ctx, f.Home, f.ID, e, key)
	return r.finishEnqueue(job, key, err)
}

func (f *jobForm) enqueue(ctx context.Context, r *request, e queue.Edit) (err error) {
	job := queue.Request{Kind: e.Kind, Payload: e.Payload, JobOptions: queue.JobOptions{Queue: e.Queue, Priority: e.Priority, Retention: testRetention}}
	key := r.idempotencyKey(f.content())
	queuecontrol.Private.SetKeyed(&job, key)
	job.ID, err = r.operator().EnqueueJob(ctx, job)
	return r.finishEnqueue(job, key, err)
}

// content returns everything that the user has typed, as input for the idempotency key.
func (f *jobForm) content() string { return fmt.Sprintf("%q %s", f.Typed, f.Payload.bytes()) }

func (r *request) finishEnqueue(job queue.Request, key *jobdata.Keyed, err error) error {
	address := jobURL(job.Queue, key.ID)
	switch {
	case err == nil:
		return r.done(address, "Enqueued this job.")
	case errors.Is(err, queue.ErrDuplicate) && job.ID != key.ID:
		return fail(http.StatusConflict, "No copy is stored, because job %s holds the unique key.", job.ID)
	case errors.Is(err, queue.ErrDuplicate), errors.Is(err, queue.ErrExists), errors.Is(err, queue.ErrReserved):
		return r.done(address, "The form was sent before, and has enqueued this job. For another one, open the form again.")
	}
	return err
}
