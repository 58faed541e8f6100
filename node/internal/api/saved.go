package api

import (
	"encoding/json"
	"errors"
	"maps"
	"net/http"
	"slices"
	"time"

	"github.com/kelpiehq/kelpie/internal/basics/access"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

// A long job saves named values, so that a later attempt can continue where it stopped. It can also wait for a
// signal, such as an approval. One route here lets a pull worker save a value, or read the values and signals of
// its job. The other lets a producer send a signal.

type savedRequest struct {
	Lease  string          `json:"lease"`
	Number int64           `json:"number,omitempty" minimum:"1" maximum:"9007199254740991" doc:"Rises with each save of the attempt. A repeat has the same number."`
	Name   *string         `json:"name,omitempty" doc:"Of the value to save. It is like the name of a kind."`
	Value  json.RawMessage `json:"value,omitempty" doc:"Any JSON. A job has up to 200 names and 64 KiB of values."`
}

type savedAnswer struct {
	Status  string                     `json:"status" enum:"ok,cancelled,lost" doc:"Unless it is ok, stop working on the job."`
	Saved   map[string]json.RawMessage `json:"saved,omitzero" doc:"After a read: all values and signals. A signal is null if its wait has timed out."`
	Signals []string                   `json:"signals,omitzero" doc:"After a read: the names in saved that are signals."`
	Waits   []string                   `json:"waits,omitzero" doc:"After a read: the names of the open waits."`
	New     *bool                      `json:"new,omitempty" doc:"After a save: the value differs from the one before it."`
	Move    bool                       `json:"move,omitempty" doc:"After a save: the node of the lease drains or stops. Release the job as interrupted, unless it has one attempt."`

	Deadline time.Time `json:"deadline,omitzero" doc:"After a save: the new deadline. A new value after half of the timeout starts the timeout again."`
}

type sentSignal struct {
	ID     string `json:"id"`
	Queue  string `json:"queue"`
	Signal string `json:"signal"`
}

func savedRoutes() []route {
	return []route{{
		pattern: "POST /v1/lease/saved", id: "leaseSaved", summary: "Read the saved values and signals of a leased job, or save a value",
		doc:   "With number, name and value the call saves, and without them it reads. A repeat is safe at any node. After 413 or 422, settle the job as dead.",
		roles: needs(access.Work), body: savedRequest{}, example: `{"lease":"` + exampleLease.String() + `","number":1,"name":"page","value":18}`,
		answers: answers{200: savedAnswer{}, 409: savedAnswer{}}, serve: leaseSaved,
		finishesLeases: true,
	}, {
		pattern: "POST /v1/queues/{queue}/jobs/{id}/signals/{signal}", id: "signalJob", summary: "Send a signal to a job",
		doc:   "The body is any JSON but null, up to 64 KiB. Without one the signal is true. The job need not wait yet. A repeat is safe, but gets 404 if the job has completed after the first call.",
		roles: needs(access.Enqueue), body: json.RawMessage{}, emptyBody: "true", example: `{"by":"ada"}`, answers: answers{200: sentSignal{}}, serve: signalJob,
	}}
}

func leaseSaved(c *call) error {
	var in savedRequest
	if err := c.decode(&in); err != nil {
		return err
	}
	l, err := c.parseLease(in.Lease)
	switch {
	case err != nil:
		return err
	case in.Number == 0 && in.Name == nil && in.Value == nil:
		saved, ack, err := c.source.Workers.LoadSaved(c.ctx, l)
		return c.replySaved(savedAnswer{Saved: saved.All(), Signals: sortedKeys(saved.Signals), Waits: sortedKeys(saved.Waits)}, ack, err)
	case in.Number == 0 || in.Name == nil || in.Value == nil:
		return badField("body", "a save needs number, name and value, and a read none of them")
	}
	save, renews := c.source.Workers.Save, c.expiry == nil
	if !renews {
		save = c.source.Workers.SaveWithoutRenewal
	}
	isNew, ack, err := save(c.ctx, l, in.Number, *in.Name, in.Value)
	out := savedAnswer{New: &isNew, Move: ack == store.AckSettled && c.source.Workers.Drains(l)}
	if isNew && renews && err == nil {
		out.Deadline, err = c.source.Workers.Deadline(c.ctx, l)
		out.Deadline = out.Deadline.UTC().Truncate(time.Millisecond)
	}
	return c.replySaved(out, ack, err)
}

// sortedKeys returns the sorted keys of m. The result is never nil, so that its JSON is an array.
func sortedKeys[T any](m map[string]T) []string {
	return append([]string{}, slices.Sorted(maps.Keys(m))...)
}

func (c *call) replySaved(out savedAnswer, ack store.Ack, err error) error {
	switch {
	case err != nil:
		return problemOf(err, false) // whatever Redis did, the worker repeats the call
	case ack == store.AckStale:
		return c.reply(http.StatusConflict, savedAnswer{Status: leaseStatuses[ack]})
	}
	out.Status = leaseStatuses[ack]
	return c.reply(http.StatusOK, out)
}

func signalJob(c *call) error {
	value, err := c.readJSON()
	if err != nil {
		return err
	}
	out := sentSignal{c.r.PathValue("id"), c.queue(), c.r.PathValue("signal")}
	switch err := c.client.Signal(c.ctx, out.Queue, out.ID, out.Signal, json.RawMessage(value)); {
	case errors.Is(err, queue.ErrExists):
		return signalExists.errorf("%v", err)
	case errors.Is(err, queue.ErrNoJob):
		p := notFound.errorf("no such job: %s has ended or expired, or is not in queue %s yet", out.ID, out.Queue)
		if _, hasMoved := errors.AsType[*store.MovedError](err); hasMoved {
			p = notFound.errorf("no such job: %s was moved to another queue", out.ID)
		}
		p.ID = out.ID // lets clients tell this from the 404 of an older node without this route
		return p
	case err != nil:
		return err
	}
	out.Queue = c.jobQueue()
	return c.reply(http.StatusOK, out)
}
