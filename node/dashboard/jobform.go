package dashboard

import (
	"cmp"
	"crypto/rand"
	"errors"
	"net/http"
	"slices"
	"strconv"

	"github.com/kelpiehq/kelpie/internal/basics/access"
	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/ops/admin"
	"github.com/kelpiehq/kelpie/internal/ops/input"
	"github.com/kelpiehq/kelpie/internal/ops/view"
	"github.com/kelpiehq/kelpie/internal/rules/cronqueue"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

// One form serves three purposes: to edit a job, to copy it, and to enqueue a test job. This file shows the form,
// and jobsubmit.go handles its buttons.
//
// The user may type for minutes, while the job runs, changes or is removed. So the form remembers the version of
// the job that it began with. If a submit is refused, the form appears again with everything that the user has
// typed.

// The addresses of the form.
const (
	editPath = "/queues/{queue}/jobs/{id}/edit"
	newPath  = "/jobs/new"
)

func jobFormRoutes() []route {
	return []route{
		{"GET " + editPath, access.Payload, storedJobForm},
		{"POST " + editPath, access.Payload, submitJobForm},
		{"GET " + newPath, access.Read, testJobForm},
		{"POST " + newPath, access.Read, submitJobForm},
	}
}

// MayEdit reports whether the caller may edit jobs. That needs the roles operate and payload, because an edit shows
// a payload and can make a job do anything.
func (f frame) MayEdit() bool { return f.r.needToEdit() == nil }

// MayEnqueue reports whether the caller may enqueue a test job. A copy also needs the role payload.
func (f frame) MayEnqueue() bool { return f.r.needToEnqueue() == nil }

func (r *request) needToEdit() error { return cmp.Or(r.need(access.Operate), r.need(access.Payload)) }

func (r *request) needToEnqueue() error {
	if r.caller.Has(access.Enqueue) || r.needToEdit() == nil {
		return nil
	}
	return fail(http.StatusForbidden, "%s", sentence(r.caller.Label()+" needs the role enqueue, or the roles operate and payload"))
}

// jobForm is the state of the form. The page carries it in its fields, so that no input is lost after an error,
// even if the job cannot be read again.
type jobForm struct {
	Home, ID   string      // the queue and the id of the stored job
	State      queue.State // "" for a test job, and if the stored job is gone
	Version    string      // a fingerprint of the job that the form began with, from admin.Version
	Once       string      // random; kept after an error, so that a repeat gets the same idempotency key
	Typed, Old jobValues
	Payload    payloadField

	Error         string
	Wrong         string // the name of the field that Error is about, or ""
	NotJSON       bool   // the form offers to store invalid JSON anyway; never in place of valid JSON
	Job           jobFacts
	Buttons       []formButton // the first is the main one
	Queues, Kinds []string     // suggestions for the input fields
}

type jobValues struct{ Kind, Queue, Priority string }

// jobFacts is what the form says about the stored job.
type jobFacts struct {
	LastError, Warning string
	Obstacle           string  // why the textarea cannot show the payload, or ""
	Forgotten          bool    // its payload is deleted
	IsOfFlow           bool    // the job belongs to a flow, so an edit can change only its priority
	HasExpired         bool    // it is dead, and too old for a retry
	Payload            content // set only if the textarea does not show the stored payload
}

// formButton is a submit button. Do is the value that it sends in the field "do".
type formButton struct{ Do, Label string }

func storedJobForm(r *request) error {
	if err := r.needToEnqueue(); err != nil {
		return err
	}
	name, id := r.jobOfPath()
	j, err := r.client.Job(r.ctx, name, id)
	if err != nil {
		return err
	}
	f := jobForm{Home: name, ID: id, Once: rand.Text(), Payload: payloadFieldOf(nil)}
	f.startFrom(j)
	f.describe(r, j)
	return r.showJobForm(http.StatusOK, f)
}

func testJobForm(r *request) error {
	if err := r.needToEnqueue(); err != nil {
		return err
	}
	values := jobValues{r.value("kind"), cmp.Or(r.value("queue"), queue.DefaultQueue), strconv.Itoa(queue.DefaultPriority)}
	return r.showJobForm(http.StatusOK, jobForm{Once: rand.Text(), Typed: values, Payload: payloadFieldOf(nil)})
}

// sentJobForm reads the form from a POST.
func (r *request) sentJobForm() jobForm {
	values := func(prefix string) jobValues {
		return jobValues{r.value(prefix + "kind"), r.value(prefix + "to"), r.value(prefix + "priority")}
	}
	f := jobForm{
		State: queue.State(r.value("state")), Version: r.value("version"), Once: r.value("once"),
		Typed: values(""), Old: values("old_"), Payload: r.payloadField(), NotJSON: r.value("not_json") != "",
	}
	f.Home, f.ID = r.jobOfPath()
	return f
}

// startFrom bases the form on this version of a job. Fields that the user has changed keep their values, and the
// others get the job's values.
func (f *jobForm) startFrom(j queue.Record) {
	pick := func(typed, old, stored string) string {
		if typed != old {
			return typed
		}
		return stored
	}
	stored := jobValues{j.Kind, j.Queue, strconv.Itoa(j.Priority)}
	f.Typed = jobValues{
		pick(f.Typed.Kind, f.Old.Kind, stored.Kind),
		pick(f.Typed.Queue, f.Old.Queue, stored.Queue),
		pick(f.Typed.Priority, f.Old.Priority, stored.Priority),
	}
	f.Old, f.Version = stored, admin.Version(j)
	field := payloadFieldOf(j.Payload)
	if f.Payload.hasChanged() {
		if field.Digest != f.Payload.Digest { // somebody else has changed the payload too, so show both
			f.Job.Payload = contentOf(j.Payload)
		}
		field.Text = f.Payload.Text
	}
	f.Payload = field
}

func (f *jobForm) describe(r *request, j queue.Record) {
	f.State, f.Job.Forgotten = j.State, j.Forgotten
	f.Job.IsOfFlow = j.Flow != ""
	f.Job.HasExpired = isTooOldToRetry(j, r.redisTime().Add(r.snapshot().Ahead(j.Queue)))
	if f.Job.Obstacle = payloadObstacle(j.Payload); f.Job.Obstacle != "" {
		f.Job.Payload = contentOf(j.Payload)
	}
	if len(j.Errors) > 0 && j.State != queue.Completed {
		f.Job.LastError = excerpt(j.Errors[0].Error, maxError)
	}
	if crashed := view.Crashed(j.Errors, r.snapshot().Served.Live); crashed != "" {
		f.Job.Warning = "This job probably crashed " + crashed + ". It can do that again."
	}
}

// refuseJobForm shows the form again, with its input and the cause of an error.
func (r *request) refuseJobForm(f jobForm, err error) error {
	status, _, text := r.explain(withoutContext(err))
	f.Error, f.Wrong = text, wrongJobField(err)
	switch {
	case f.ID == "" || status >= http.StatusInternalServerError:
	case errors.Is(err, queue.ErrNoJob):
		if _, hasMoved := errors.AsType[*store.MovedError](err); hasMoved { // a new job would be a duplicate
			f.Error += " Nothing was saved."
			break
		}
		f.State = ""
		f.Error += " You can enqueue your input as a new job, without the options of the old one."
	default:
		j, readErr := admin.ReadJob(r.ctx, r.client, f.Home, f.ID)
		if readErr != nil { // the next submit says why
			break
		}
		if errors.Is(err, jobdata.ErrChanged) {
			f.startFrom(j)
			f.Error += " The form now has its new values, apart from those that you have changed. Check them, and send it again."
		}
		f.describe(r, j)
	}
	return r.showJobForm(status, f)
}

// wrongJobField returns the name of the field that an error is about, or "".
func wrongJobField(err error) string {
	if errors.Is(err, input.ErrNotJSON) || errors.Is(err, queue.ErrTooLarge) {
		return "text"
	}
	wrong, _ := errors.AsType[fieldError](err)
	return wrong.name
}

// IsCopy reports whether the form only makes a copy.
func (f jobForm) IsCopy() bool { return f.Buttons[0].Do == "copy" }

// OnlyPriority reports whether the form can change nothing but the priority.
func (f jobForm) OnlyPriority() bool { return f.Job.IsOfFlow && !f.IsCopy() }

func isEditable(s queue.State) bool { return slices.Contains(editJobs.States, s) }

func (r *request) showJobForm(status int, f jobForm) error {
	title, copyButton := "Edit "+f.Old.Kind, formButton{"copy", "Enqueue as a copy"}
	switch {
	case f.State == "":
		title, f.Buttons = "Enqueue a test job", []formButton{{"new", "Enqueue"}}
	case r.value("copy") != "" || !isEditable(f.State) || r.needToEdit() != nil:
		title, f.Buttons = "Copy "+f.Old.Kind, []formButton{copyButton}
	case f.State == queue.Dead && !f.Job.HasExpired:
		f.Buttons = []formButton{{"retry", "Save and retry"}, {"save", "Only save"}, copyButton}
	default:
		f.Buttons = []formButton{{"save", "Save"}, copyButton}
	}
	// The edit form of a flow's job locks most fields, so a copy of such a job is made in a separate form. And the
	// host of a crontab entry would refuse a copy.
	if f.OnlyPriority() || cronqueue.Is(f.Home) {
		f.Buttons = slices.Concat(f.Buttons[:1], where(f.Buttons[1:], func(b formButton) bool { return b != copyButton }))
	}
	f.Queues, f.Kinds = suggestQueues(r.snapshot()), suggestKinds(r.snapshot())
	return r.renderStatus(status, "jobform", title, f)
}
