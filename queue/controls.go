package queue

import (
	"context"
	"time"

	"github.com/kelpiehq/kelpie/internal/basics/jsonshape"
	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/bulkstore"
	"github.com/kelpiehq/kelpie/internal/store/jobstore"
	"github.com/kelpiehq/kelpie/internal/store/schedulestore"
)

// Kelpie's own packages need more from a Client, a Request and a Filter than users do. For example, the HTTP API
// must give a job an idempotency key. As exported methods, these calls would appear in the documentation that users
// read, and would be promises to them. So they are methods of the private type controls, which init stores in a
// variable of an internal package. Package internal/features/queuecontrol offers the methods to the rest of Kelpie,
// and its interface Calls explains each method.

func init() { jobstore.QueueControls = controls{} }

type controls struct{}

func (controls) Jobs(c *Client) *jobstore.Client { return c.jobs }

func (controls) WithReach(c *Client, reach store.Reach) *Client {
	return &Client{c.clientState, c.jobs.WithReach(reach)}
}

func (controls) RunHooks(ctx context.Context, c *Client, r *Request) { c.runHooks(ctx, r) }

func (controls) EnqueueIndependent(ctx context.Context, c *Client, requests []Request) []Result {
	return c.enqueueIndependent(ctx, requests)
}

func (controls) EnqueueRows(ctx context.Context, c *Client, requests []Request, rows []store.OutboxRow, readAt int64) error {
	return c.enqueueRows(ctx, requests, rows, readAt)
}

func (controls) RunSchedule(ctx context.Context, c *Client, name string, tick time.Time, k *jobdata.Keyed) (string, error) {
	return c.runScheduleAt(ctx, name, tick, k)
}

func (controls) Definition(s Schedule) (schedulestore.ScheduleDefinition, error) {
	return s.definition()
}

func (controls) Watch(s *ScheduleInfo) *schedulestore.Watch { return &s.watch }

func (controls) SetKeyed(r *Request, k *jobdata.Keyed)       { r.keyed = k }
func (controls) SetCopied(r *Request, copied jobdata.Copied) { r.copied = copied }
func (controls) IgnoreCapacity(r *Request)                   { r.exempt = true }
func (controls) TypeMark(r *Request) *jsonshape.Mark         { return &r.typeMark }

func (controls) Terms(r Request) (queue, terms string, err error) {
	if err := r.validate(len(r.Payload)); err != nil {
		return "", "", err
	}
	r.chosen = true
	t := r.terms()
	return r.Queue, t.Encode(), nil
}

func (controls) Within(f Filter, s bulkstore.Scope) Filter {
	f.scope = s
	return f
}

func (controls) OnSearched(f Filter, report func(jobs int)) Filter {
	f.onSearched = report
	return f
}

func (controls) Fits(f Filter, r *Record) bool {
	return jobdata.ContainsText(string(r.Payload), f.Payload) && f.fitsSearched(&match{record: *r})
}
