package api

import (
	"cmp"
	"encoding/json"
	"errors"
	"net/http"

	"github.com/kelpiehq/kelpie/internal/basics/access"
	"github.com/kelpiehq/kelpie/internal/ops/admin"
	"github.com/kelpiehq/kelpie/queue"
)

// A job with a wrong payload, kind or queue would fail again after a retry. These routes let an operator correct it
// in place, or enqueue a corrected copy. An edit can make a job do anything and reveals its content, so it needs
// both the roles "operate" and "payload". A copy is also allowed with the roles "enqueue" and "payload".

// newValues are the fields that an edit can set in many jobs at once. A payload can be set only in a single job.
type newValues struct {
	Kind     *string `json:"set_kind,omitempty" doc:"The new kind."`
	Priority *int    `json:"set_priority,omitempty" minimum:"0" maximum:"9" doc:"The new priority."`
	Queue    *string `json:"set_queue,omitempty" doc:"The new queue. The token must have that too."`
}

type jobEdit struct {
	newValues
	Payload       json.RawMessage `json:"set_payload,omitempty" doc:"The new payload, up to 1 MiB. Its bytes are kept. null keeps the old one."`
	PayloadBase64 []byte          `json:"set_payload_base64,omitempty" doc:"A new payload that is not JSON. It cannot replace a JSON payload."`
}

type editSelection struct {
	manyJobs
	newValues
}

type jobCopy struct {
	ID    string `json:"id"`
	Queue string `json:"queue"`
}

func editRoutes() []route {
	const job = "POST /v1/queues/{queue}/jobs/{id}"
	both := [][]access.Role{{access.Operate, access.Payload}}
	many := bulkRoute[editSelection]("Edit", admin.EditWith(queue.Edit{}))
	many.roles, many.orAll, many.example = nil, both, `{"kind":"email.send","set_kind":"mail.send","expect":4210}`
	return []route{{
		pattern: job + "/edit", id: "editJob", summary: "Edit a waiting, delayed or dead job",
		doc: "The job keeps its id, state, options, metadata, errors and saved values. So a dead job also needs /retry. " +
			"It is kept for at least an hour after its end. " +
			"409: the job is active or has ended, the new queue has a job with its id, or the edit would break a promise of its flow, " +
			"unique key, order or schedule. After a move, calls by id in the old queue follow the job.",
		orAll: both, body: jobEdit{}, example: `{"set_payload":{"to":"a@example.org"}}`, answers: answers{200: jobState{}}, serve: editJob,
	}, {
		pattern: job + "/copy", id: "copyJob", summary: "Enqueue a copy of a stored job",
		doc: "The copy has the options, the metadata and the unique key of the job. It is due at once, and belongs to no flow. " +
			"409: the payload is deleted, or another job holds the unique key.",
		orAll: [][]access.Role{both[0], {access.Enqueue, access.Payload}},
		body:  jobEdit{}, emptyBody: "{}", example: `{"set_priority":9}`, answers: answers{201: jobCopy{}}, serve: copyJob,
	}, many}
}

// edit converts the values to a queue.Edit. It checks them, and checks that the caller may use the new queue.
func (in newValues) edit(c *call) (e queue.Edit, _ error) {
	var all faults
	if e.Priority = in.Priority; in.Kind != nil {
		e.Kind = *in.Kind
		all.check("body", "set_kind", e.Kind, named("kind")(e.Kind))
	}
	if in.Queue != nil {
		e.Queue = *in.Queue
		all.check("body", "set_queue", e.Queue, named("queue")(e.Queue))
	}
	if all != nil || e.Queue == "" {
		return e, all.err()
	}
	return e, c.mayUse(e.Queue)
}

func (in editSelection) withOptions(c *call, a admin.JobAction) (admin.JobAction, error) {
	if in.newValues == (newValues{}) {
		return a, badField("body", "the edit is empty: give set_kind, set_priority or set_queue")
	}
	e, err := in.edit(c)
	return admin.EditWith(e), err
}

// readEdit reads the body of an edit or a copy of one job.
func (c *call) readEdit() (queue.Edit, error) {
	var in jobEdit
	if err := c.decode(&in); err != nil {
		return queue.Edit{}, err
	}
	e, err := in.edit(c)
	if e.Payload = in.PayloadBase64; in.Payload != nil && string(in.Payload) != "null" {
		if e.Payload != nil {
			return e, badField("body", "set_payload and set_payload_base64: give one of them")
		}
		e.Payload = in.Payload
	}
	return e, err
}

func editJob(c *call) error {
	e, err := c.readEdit()
	if err != nil {
		return err
	}
	id := c.r.PathValue("id")
	state, err := c.operator().ChangeJob(c.ctx, admin.EditWith(e), c.queue(), id)
	if err != nil {
		return c.jobProblem(id, err)
	}
	return c.reply(http.StatusOK, jobState{id, cmp.Or(e.Queue, c.jobQueue()), state})
}

func copyJob(c *call) error {
	e, err := c.readEdit()
	if err != nil {
		return err
	}
	id := c.r.PathValue("id")
	job, err := c.operator().CopyJob(c.ctx, c.queue(), id, e)
	switch {
	case errors.Is(err, queue.ErrDuplicate):
		return c.jobProblemIn(job.Queue, job.ID, wrongState.errorf("no copy is stored: job %s holds the unique key", job.ID))
	case err != nil:
		return c.jobProblem(cmp.Or(job.ID, id), err)
	}
	c.locate("/v1/queues/"+job.Queue+"/jobs/", job.ID)
	return c.reply(http.StatusCreated, jobCopy{job.ID, job.Queue})
}
