package api

import (
	"context"
	"errors"
	"net/http"
	"strconv"

	"github.com/kelpiehq/kelpie/internal/basics/access"
	"github.com/kelpiehq/kelpie/internal/features/pull"
	"github.com/kelpiehq/kelpie/internal/features/queuecontrol"
	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/ops/input"
	"github.com/kelpiehq/kelpie/internal/ops/view"
	"github.com/kelpiehq/kelpie/internal/rules/joboutput"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

// A running job can write output, such as the text that a program prints, and others can follow it live. A pull
// worker sends that text with one route, and readers fetch it with the other. Both sides give byte offsets. So a
// repeated write adds nothing twice, and a reader can continue where it stopped. Each answer also has the fence
// (the rising number) of the attempt that began the output, so that a reader notices when a new attempt has started
// the output again.

type leaseOutput struct {
	Lease  string `json:"lease"`
	Offset int64  `json:"offset" minimum:"0" maximum:"1000000000000000" doc:"How many bytes of UTF-8 the attempt has written before this text."`
	Text   string `json:"text"`
}

type jobOutput struct {
	Queue   string      `json:"queue" doc:"Another one than in the path if the job has moved."`
	State   queue.State `json:"state"`
	Fence   int64       `json:"fence" doc:"Of the attempt that began the output, or 0. A wait or a yield does not change it. If it is not that of the request, discard the earlier text: from then counts as 0."`
	Offset  int64       `json:"offset" doc:"Of text. If it is above from, the bytes between them are left out."`
	Text    string      `json:"text"`
	Next    int64       `json:"next" doc:"The from of the next call."`
	More    bool        `json:"more,omitempty" doc:"Further text is there already, so call again also if the job has ended."`
	Deleted bool        `json:"deleted,omitempty" doc:"The output of this completed job was deleted to make room in Redis. All bytes before offset are left out."`
}

func outputRoutes() []route {
	return []route{{
		pattern: "POST /v1/lease/output", id: "leaseOutput", summary: "Add text to the output of up to 100 leased jobs",
		doc: "A repeat is safe. Bytes that are missing before an offset count as left out. Send the last text before the result. " +
			"The status is 409 if all leases are lost.",
		roles: needs(access.Work), body: []leaseOutput{}, example: `[{"lease":"` + exampleLease.String() + `","offset":0,"text":"Hello"}]`,
		answers: answers{200: []leaseStatus{}, 409: []leaseStatus{}}, serve: writeOutput,
		finishesLeases: true,
		maxBody:        3 << 20, // enough for all that one attempt keeps, also as escapes
	}, {
		pattern: "GET /v1/queues/{queue}/jobs/{id}/output", id: "getOutput", summary: "Read or follow the output of a job",
		doc: `To follow it, call again with fence and next of each answer, until the job has ended and more is missing. ` +
			`The role enqueue reads only what the handler of a job with "await": true has written, and never the output of a program. ` +
			`The output of a crontab's line also needs the role payload.`,
		params: []param{
			{in: "query", name: "fence", doc: "The field fence of the previous answer.", check: checkNotNegative},
			{in: "query", name: "from", doc: "The field next of the previous answer.", check: checkNotNegative},
			{in: "query", name: "wait", doc: "Answer when there is new text or the job has ended, or after this duration: up to 60s.", check: checkWait},
		},
		roles: needs(access.Read, access.Enqueue), answers: answers{200: jobOutput{}}, serve: getOutput,
		isWaiter: true,
	}}
}

func checkNotNegative(s string) error {
	if _, err := strconv.ParseUint(s, 10, 53); err != nil {
		return errors.New("must be a number from an earlier answer")
	}
	return nil
}

func writeOutput(c *call) error {
	body, err := c.readBody()
	if err != nil {
		return err
	}
	var in []leaseOutput
	leases, err := readLeases(c, body, &in, func(o leaseOutput) string { return o.Lease })
	if err != nil {
		return err
	}
	all := make([]pull.Output, len(in))
	for i, o := range in {
		all[i] = pull.Output{Lease: leases[i], Piece: joboutput.Piece{Offset: o.Offset, Text: []byte(o.Text)}}
	}
	acks, err := c.source.Workers.WriteOutput(c.ctx, all)
	return c.replyStatuses(func(i int) pull.Lease { return leases[i] }, acks, err)
}

func getOutput(c *call) error {
	if !view.MaySeeOutput(c.jobQueue(), c.caller.Has(access.Payload)) {
		return forbidden.errorf("%s lacks the role payload, which it needs for the output of a crontab's line", c.caller.Label())
	}
	id, mayRead := c.r.PathValue("id"), c.caller.Has(access.Read)
	q := store.OutputQuery{Fence: jobdata.ParseInt(c.query.Get("fence")), From: jobdata.ParseInt(c.query.Get("from")), NoPrograms: !mayRead}
	wait, _ := input.Duration(c.query.Get("wait")) // it was checked
	jobs := queuecontrol.Private.Jobs(c.client)
	var out store.OutputText
	read := func() error {
		return jobs.Follow(c.ctx, c.jobQueue(), id, func(name string) (err error) {
			out, err = jobs.ReadOutput(c.ctx, name, id, q)
			return err
		})
	}
	isAllowed := func() bool { return mayRead || out.Header.Await }
	err := c.await(maxJobWait, func(context.Context) error { return read() }, read)
	if err == nil && isAllowed() && wait > 0 && !out.IsNews(q) {
		err = c.await(wait, func(ctx context.Context) (err error) {
			out, err = jobs.AwaitOutput(ctx, c.jobQueue(), id, q)
			return err
		}, read)
	}
	switch {
	case errors.Is(err, queue.ErrNoJob):
		if errors.Is(err, store.ErrOnlyID) {
			err = errOnlyID
		}
		p := problemOf(whyNoJob(id, err), false)
		p.ID = id // lets clients tell this from the 404 of an older node without this route
		return p
	case err != nil:
		return err
	case !isAllowed():
		return forbidden.errorf(`%s lacks the role read, which it needs for the output of a job without "await": true`, c.caller.Label())
	}
	answer := jobOutput{Queue: c.jobQueue(), State: out.State, Fence: out.Fence, Offset: out.From, Next: out.From, More: len(out.Pieces) > 1}
	answer.Deleted = out.IsDeleted
	if len(out.Pieces) > 0 {
		first := out.Pieces[0]
		answer.Offset, answer.Text, answer.Next = first.Offset, string(first.Text), first.End()
	}
	return c.reply(http.StatusOK, answer)
}
