package api_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/node"
)

func TestWaitReturnsTheEndOrThePresentState(t *testing.T) {
	t.Parallel()
	c := newSite(t).start("n1")
	const job = " /v1/queues/default/jobs/j"
	c.do("POST /v1/jobs", `{"kind":"echo","id":"j","await":true,"delay":"1h","payload":{"n":1}}`).want(200)
	c.do("GET"+job+"?wait=10ms", "").want(200, `"state":"delayed"`)
	c.do("GET"+job+"?wait=30", "").want(422, "query.wait", "such as 30s")
	c.do("POST"+job+"/retry", "").want(409, `"state":"delayed"`, "/reschedule")
	c.do("POST"+job+"/reschedule", `{}`).want(422, "give one of them")
	c.do("POST"+job+"/reschedule", `{"delay":"200ms"}`).want(200)
	c.as("enqueue").do("GET"+job+"?wait=60s", "").want(200, `"state":"completed","result":{"n":1}}`)
	c.do("GET"+job, "").want(200, `"result":{"n":1}`)
	c.do("POST"+job+"/cancel", "").want(409, `"state":"completed"`)
	c.do("POST /v1/jobs", `{"kind":"echo","id":"b","await":true,"payload_base64":"/wA="}`).want(200)
	c.as("enqueue").do("GET /v1/jobs/b?wait=60s", "").want(200, `"result_base64":"/wA="`)
	c.do("GET /v1/jobs/none?wait=60s", "").want(404, "await")

	c.do("POST /v1/jobs", `{"kind":"hold","id":"h"}`).want(200)
	c.until("GET /v1/jobs/h", `"active"`)
	c.do("DELETE /v1/queues/default/jobs/h", "").want(409, `"state":"active"`)
	c.do("DELETE /v1/queues/default/jobs/h?force=true", "").want(204)
	c.do("GET /v1/jobs/h?wait=60s", "").want(404)
}

func TestCallsOutlastTheTimeoutsOfTheServer(t *testing.T) {
	testkit.Slow(t)
	t.Parallel()
	c := newSite(t).start("n1")
	e := c.events("?what=ended")
	c.do("POST /v1/jobs?queue=mail", `{"kind":"a","id":"j"}`).want(200)
	c.do("GET /v1/jobs/j?wait=32s", "").want(200, `"waiting"`)
	e.untilAnEndIn("mail")
	e.until(": alive")
}

// pages follows the cursors of a list, and returns one field of its items.
func (c client) pages(call, field string) (all []string) {
	for cursor := ""; ; {
		a := c.do(call+"&cursor="+cursor, "").want(200)
		all = append(all, a.fields(field)...)
		if cursor = a.field("next"); cursor == "" {
			return all
		} else if len(all) > 1000 {
			c.t.Fatalf("%s does not end; its cursor is %s", call, cursor)
		}
	}
}

func TestCursorsListEachJobOnce(t *testing.T) {
	t.Parallel()
	c := newSite(t).start("n1", func(c *node.Config) { c.Workers = 60 })
	add := func(job string) []string {
		return c.do("POST /v1/jobs", strings.Repeat(job+"\n", 55)).want(200).fields("id")
	}
	active := add(`{"kind":"hold"}`)
	c.until("GET /v1/queues/default", `"active":55`)
	c.do("PATCH /v1/queues/default", `{"paused":true,"limit":7}`).want(200, `"paused":true,"limit":7`)
	low, usual, high := add(`{"kind":"a","priority":0}`), add(`{"kind":"b"}`), add(`{"kind":"a","priority":9}`)
	delayed := add(`{"kind":"a","at":"2999-01-01T00:00:00Z"}`)
	const list = "GET /v1/queues/default/jobs?"
	for query, want := range map[string][]string{
		"": slices.Concat(high, usual, low, delayed, active), "state=waiting&kind=a,c": slices.Concat(high, low), "until=1h": nil,
	} {
		if got := c.pages(list+query, "id"); !slices.Equal(got, want) {
			t.Errorf("%q lists %d jobs, want %d in their order", query, len(got), len(want))
		}
	}
	next := c.do(list, "").field("next")
	c.do("DELETE /v1/queues/default/jobs/"+high[49], "").want(204)
	c.do(list+"cursor="+next, "").want(200, `[{"id":"`+high[50])
	c.do(list+"cursor=x", "").want(422, "previous page")
	c.do(list+"since=today&cause=x", "").want(422, "query.since", "query.cause")
}

func TestQueuesAreListedByNameOrTrouble(t *testing.T) {
	t.Parallel()
	c := newSite(t).start("n1")
	names := []string{"default"}
	for i := range 101 {
		names = append(names, fmt.Sprintf("q%03d", i))
	}
	check(t, store.Of(c.jobs).AddQueues(t.Context(), names...))
	c.do("POST /v1/queues/q100/jobs", `{"kind":"a"}`).want(201)
	for order, want := range map[string][]string{"name": names, "trouble": slices.Concat(names[101:], names[:101])} {
		if got := c.pages("GET /v1/queues?sort="+order, "queue"); !slices.Equal(got, want) {
			t.Errorf("by %s: %q", order, got)
		}
	}
	c.do("DELETE /v1/queues/q100", "").want(409, "1 waiting")
	c.do("DELETE /v1/queues/q099", "").want(204)
	c.do("GET /v1/queues/q099", "").want(404)
}

func TestActionsOnManyJobsCountFirst(t *testing.T) {
	t.Parallel()
	c := newSite(t).start("n1")
	const q = " /v1/queues/default"
	c.do("POST /v1/jobs", strings.Repeat(`{"kind":"fail","payload":"disk full"}`+"\n", 110)+`{"kind":"fail","payload":"no user"}`).want(200)
	c.until("GET"+q, `"active":0,"dead":111`)
	c.do("PATCH"+q, `{"paused":true}`).want(200)
	group := `{"cause":"` + c.do("GET /v1/dead/groups", "").want(200, `"jobs":110`).field("cause") + `"`
	c.do("POST"+q+"/dead/retry", group+`}`).want(200, `"jobs":110`)
	c.problem(c.do("POST"+q+"/dead/retry", group+`,"expect":99}`), 409, "count-changed", "110 jobs")
	c.do("POST"+q+"/dead/retry", group+`,"expect":100}`).want(200, `"complete":false`, `"done":110,"failed":0,"complete":true`)
	c.do("POST"+q+"/dead/retry", group+`,"expect":100}`).want(200, `"done":0,"failed":0,"complete":true`)
	c.do("POST"+q+"/waiting/retry", `{}`).want(422, "must be one of dead")
	c.do("POST"+q+"/waiting/cancel", `{"expect":110}`).want(200, `"done":110`)
	c.do("GET"+q, "").want(200, `"waiting":0,"delayed":0,"active":0,"dead":1`)
}

func TestARetryTakesASpreadAndAPriority(t *testing.T) {
	t.Parallel()
	c := newSite(t).start("n1")
	const q = " /v1/queues/default"
	c.do("POST /v1/jobs", strings.Repeat(`{"kind":"fail","payload":"disk full"}`+"\n", 3)+`{"kind":"fail","id":"one","payload":"no user"}`).want(200)
	c.until("GET"+q, `"active":0,"dead":4`)
	c.do("PATCH"+q, `{"paused":true}`).want(200)
	c.do("POST"+q+"/dead/retry", `{"over":"soon","expect":4}`).want(422, "body.over")
	c.do("POST"+q+"/dead/retry", `{"priority":10,"expect":4}`).want(422, "body.priority")
	c.do("POST"+q+"/dead/remove", `{"over":"1h","expect":4}`).want(422, "only a retry")
	c.do("POST"+q+"/dead/remove", `{"priority":1,"expect":4}`).want(422, "only a retry")
	c.do("POST"+q+"/jobs/one/retry?priority=10", "").want(422, "priority")
	c.do("POST"+q+"/jobs/one/retry?priority=0", "").want(200)
	c.do("GET"+q+"/jobs/one", "").want(200, `"priority":0`)
	c.do("POST"+q+"/dead/retry", `{"over":"3h","priority":1,"expect":3}`).want(200, `"done":3`)
	c.until("GET"+q, `"waiting":2,"delayed":2,"active":0,"dead":0`)
	c.do("GET /v1/audit", "").want(200, "dead, over 3h, priority 1")
}

func TestSchedulesAreSetRunAndRemoved(t *testing.T) {
	t.Parallel()
	c := newSite(t).start("n1")
	const s, definition = " /v1/schedules/s", `{"cron":"@every 24h","kind":"echo","priority":0,"timeout":"1m","payload":[1, 2]}`
	c.do("PUT"+s, `{"cron":"often","kind":"a b","timeout":"1"}`).want(422, "body.cron", "body.kind", "body.timeout")
	c.do("PUT"+s, definition).want(200, `"priority":0`, `"timeout_ms":60000`)
	c.do("POST"+s+"/pause", "").want(200)
	c.do("PUT"+s, definition).want(200, `"state":"paused"`)
	job := c.do("POST"+s+"/run", "").want(201).header.Get("Location")
	c.do("GET "+job+"?wait=60s", "").want(200, `"state":"completed"`, `"payload":[1, 2]`)
	c.do("DELETE"+s, "").want(204)
	c.do("GET /v1/schedules", "").want(200, `{"schedules":[]}`)
}

func TestARemovedJobIsNotShownAsCompleted(t *testing.T) {
	t.Parallel()
	c := newSite(t).start("a")
	const job = `{"kind":"send","id":"j","await":true}`
	c.do("POST /v1/queues/other/jobs", job).want(201)
	c.do("DELETE /v1/queues/other/jobs/j", "").want(204)
	c.do("GET /v1/jobs/j", "").want(404, "was removed")
	c.do("POST /v1/queues/other/jobs", job).want(409).without(`"state"`)
}

func TestAnEmptyItemOfAListIsRefused(t *testing.T) {
	t.Parallel()
	newSite(t).start("a").do("GET /v1/dead/groups?queues=,", "").want(422, "query.queues")
}

func TestAJobThatIsNotKeptIsListedAsSuch(t *testing.T) {
	t.Parallel()
	c := newSite(t).start("n1")
	c.do("POST /v1/queues/mail/jobs", `{"kind":"a","id":"j"}`).want(201)
	lease := c.do("POST /v1/lease", `{"queues":["mail"],"wait":"1m"}`).want(200).field("lease")
	c.do("POST /v1/lease/settle", `[{"lease":"`+lease+`","outcome":"completed"}]`).want(200)
	c.do("GET /v1/queues/mail/jobs?state=completed", "").want(200, `"only_id":true`)
	c.do("GET /v1/queues/mail/jobs/j", "").want(404, "j has completed and is not kept")
}
