package api_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/kelpiehq/kelpie/internal/features/pull"
	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/testkit"
)

const (
	scanStep   = `{"step":"scan","kind":"a","queue":"mail","adds_to":["resize"]}`
	resizeStep = `{"step":"resize","kind":"echo","batch":true,"after":["scan"]}`
)

func (c client) inputs(lease, fields string) answer {
	c.t.Helper()
	return c.do("POST /v1/lease/inputs", `{"lease":"`+lease+`"`+fields+`}`)
}

func TestAPullWorkerAddsJobsAndReadsInputsAtAnyNode(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	a, b := s.startGateway("a").as("mail"), s.start("b")
	b.do("POST /v1/flows?id=album", lines(scanStep, resizeStep, `{"step":"publish","kind":"a","queue":"mail","inputs":["resize","scan"]}`)).want(201)

	const add = `,"add":[{"step":"resize","payload":{"n":1}},{"step":"resize","payload_base64":"/w=="}]`
	scan := a.do("POST /v1/lease", leaseMail).want(200, `"flow":"album","step":"scan","adds_to":["resize"]`)
	a.do("POST /v1/lease/settle", entry(scan.field("lease"), `,"outcome":"failed","after":"0s"`+add)).want(200)
	scan = a.do("POST /v1/lease", leaseMail).want(200, `"attempt":2`)
	for range 2 {
		b.do("POST /v1/lease/settle", entry(scan.field("lease"), `,"outcome":"completed","result":"scanned"`+add)).want(200, `"ok"`)
	}

	lease := a.do("POST /v1/lease", `{"queues":["mail"],"wait":"30s","lease":"1h","durable":true}`).want(200, `"step":"publish","inputs":true`).field("lease")
	read := func(c client) {
		t.Helper()
		all := c.inputs(lease, "").want(200, `"result":{"n":1}`, `"result_base64":"/w=="`, `"result":"scanned"`)
		if got := strings.Join(all.fields("step"), " "); got != "resize resize scan" {
			t.Errorf("the inputs are of %s", got)
		}
		c.inputs(lease, `,"step":"scan"`).want(200, "scanned").without("resize", "next")
	}
	read(a)
	read(b.as("work"))
	check(t, a.stop())
	read(b)
	b.inputs(lease, `,"step":"publish"`).want(422, "publish")
	b.inputs("klq_", "").want(422, "no lease")
	other := must(pull.ParseLease(lease))
	other.Token = "1 other"
	b.problem(b.inputs(other.String(), ""), 409, "wrong-state", "lost")

	b.do("POST /v1/lease/settle", entry(lease, `,"outcome":"completed","add":[]`)).want(200, `"ok"`)
	b.inputs(lease, "").want(409)
	b.endOf("album", "completed")
}

func TestAWrongAddedJobMakesOnlyItsJobDead(t *testing.T) {
	testkit.Slow(t)
	t.Parallel()
	c := newSite(t).start("n1")
	const good = `{"step":"resize"}`
	for add, want := range map[string]string{
		`[` + good + `,{"step":"scan"}]`:              "scan",
		`[` + good + `,{"step":"resize","colour":1}]`: "add[1]: unknown field",
		`[{"step":"resize","payload_base64":"?"}]`:    "must be base64",
		`[null]`: "must be a JSON object",
		good:     "must be an array",
		`[` + strings.Repeat(good+",", 10_000) + good + `]`:                  "can add 10000 jobs and 1 MiB",
		`[{"step":"resize","payload":"` + strings.Repeat("x", 1<<20) + `"}]`: "can add 10000 jobs and 1 MiB",
	} {
		id := c.do("POST /v1/flows", lines(scanStep, resizeStep)).want(201).field("id")
		bad := c.do("POST /v1/lease", leaseMail)
		c.do("POST /v1/queues/mail/jobs", `{"kind":"a","await":true}`).want(201)
		plain := c.do("POST /v1/lease", leaseMail)
		plain.without(`"flow"`, `"step"`, "inputs", "adds_to")
		body := fmt.Sprintf(`[{"lease":%q,"outcome":"completed","add":%s},{"lease":%q,"outcome":"completed","add":null}]`, bad.field("lease"), add, plain.field("lease"))
		c.raw(c.request("POST /v1/lease/settle", strings.NewReader(body))).want(200).without("lost")
		c.do("GET /v1/jobs/"+bad.field("id"), "").want(200, `"state":"dead"`, want)
		c.do("GET /v1/jobs/"+plain.field("id"), "").want(200, `"state":"completed"`)
		c.endOf(id, "failed")
		c.do("GET /v1/flows/"+id+"/steps/resize", "").want(200, `"jobs":[]`)
	}
}

func TestAJobWithoutAFlowHasNoInputsAndAddsNothing(t *testing.T) {
	t.Parallel()
	c := newSite(t).startGateway("n1")
	c.do("POST /v1/queues/mail/jobs", `{"kind":"a"}`).want(201)
	job := c.do("POST /v1/lease", leaseMail)
	c.inputs(job.field("lease"), "").want(422)
	c.do("POST /v1/lease/settle", entry(job.field("lease"), `,"outcome":"completed","add":[{"step":"a"}]`)).want(200)
	c.do("GET /v1/jobs/"+job.field("id"), "").want(200, `"state":"dead"`)
}

func TestInputsThatCannotBeReadAreNoEmptyList(t *testing.T) {
	t.Parallel()
	c := newSite(t).startGateway("n1")
	c.do("POST /v1/flows", batchOf("none", "a", 0)+`{"step":"sum","kind":"a","queue":"mail","inputs":["none"]}`).want(201)
	job := c.do("POST /v1/lease", leaseMail)
	c.inputs(job.field("lease"), "").want(200, `{"inputs":[]}`)

	space := store.Of(c.jobs)
	uid, _, _ := jobdata.FlowOfJob(job.field("id"))
	record := space.Keys.Flow(uid, "record")
	check(t, space.Redis.Set(t.Context(), record, "foreign", 0).Err())
	c.problem(c.inputs(job.field("lease"), ""), 503, "unavailable", "snoozed")
	check(t, space.Redis.Del(t.Context(), record).Err())
	c.problem(c.inputs(job.field("lease"), ""), 404, "flow-gone", "no such flow")
}
