package api_test

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/node"
	"github.com/kelpiehq/kelpie/queue"
)

const leaseMail = `{"queues":["mail"],"wait":"30s","lease":"1h"}`

func withoutWorkers(c *node.Config) { c.Workers = node.NoWorkers }

// entry is the body of a heartbeat or a settlement.
func entry(lease, fields string) string { return `[{"lease":"` + lease + `"` + fields + `}]` }

// startGateway returns when the node leases jobs.
func (s *site) startGateway(name string) client {
	c := s.start(name, withoutWorkers)
	c.until("GET /readyz", `"ready"`)
	return c
}

func TestLeaseOutcomes(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	a, b := s.startGateway("a"), s.startGateway("b")
	a.do("POST /v1/lease", `{"queues":["mail"]}`).want(200, "[]")
	for _, tt := range [][]string{
		{`"completed","result":{"n":12}`, `"state":"completed"`, `"result":{"n":12}`, "page 4 is empty"},
		{`"failed","error":"no luck","after":"1h"`, `"state":"delayed"`, "no luck"},
		{`"dead","error":"never"`, `"state":"dead"`, "never"},
		{`"snoozed","after":"1h"`, `"state":"delayed"`},
		{`"completed","after":"soon"`, `"state":"completed"`},
		{`"completed","result":"` + strings.Repeat("x", 64<<10) + `"`, `"state":"dead"`, "over the limit of 64 KiB"},
		{`"released"`, `"state":"waiting"`},
	} {
		job := "GET /v1/jobs/" + a.do("POST /v1/queues/mail/jobs", `{"kind":"send","await":true,"payload":{"a": "<b>"}}`).field("id")
		lease := a.as("work").do("POST /v1/lease", leaseMail).want(200, `"payload":{"a": "<b>"}`, `"attempt":1`).field("lease")
		b.do("POST /v1/lease/heartbeat", entry(lease, `,"progress":{"percent":40},"log":["page 4 is empty"]`)).want(200, `"ok"`)
		a.do(job, "").want(200, `"percent":40`)
		b.do("POST /v1/lease/heartbeat", entry(lease, `,"progress":{"percent":101}`)).want(200, `"ok"`)
		a.do(job, "").want(200, `"percent":100`)
		for range 2 {
			b.do("POST /v1/lease/settle", entry(lease, `,"outcome":`+tt[0])).want(200, `"ok"`)
		}
		a.do(job, "").want(200, tt[1:]...)
	}
}

func TestLeaseOfASilentWorkerIsLost(t *testing.T) {
	t.Parallel()
	c := newSite(t).startGateway("a")
	job := "GET /v1/jobs/" + c.do("POST /v1/queues/mail/jobs", `{"kind":"send","await":true,"payload_base64":"/w=="}`).field("id")
	old := c.do("POST /v1/lease", `{"queues":["mail"],"lease":"1s","worker":"img-3"}`).want(200, `"payload_base64":"/w=="`, `"due_at":"2`).field("lease")
	now := c.do("POST /v1/lease", leaseMail).want(200, `"attempt":1`).field("lease")
	c.do("POST /v1/lease/heartbeat", entry(old, `,"progress":{"text":"zombie"},"log":["zombie"]`)).want(409, `"lost"`)
	c.do("POST /v1/lease/settle", entry(old, `,"outcome":"completed","result":"zombie"`)).want(409, `"lost"`)
	c.do(job, "").want(200, `"state":"active"`, "worker img-3 was silent for 1s").without("zombie")
	c.do("POST /v1/lease/heartbeat", fmt.Sprintf(`[{"lease":%q},{"lease":%q}]`, old, now)).want(200, `"lost"`, `"ok"`)
}

func TestLeaseNamesItsWorker(t *testing.T) {
	t.Parallel()
	c := newSite(t).startGateway("a")
	job := "GET /v1/jobs/" + c.do("POST /v1/queues/mail/jobs", `{"kind":"send"}`).field("id")
	c.do("POST /v1/lease", `{"queues":["mail"],"lease":"1h","worker":"web-1:4711","suspects":false}`).want(200, `"lease"`).without("suspect")
	c.until(job, `"worker":"web-1:4711"`)
	c.do("GET /v1/queues/mail", "").want(200, `"workers":[{"name":"web-1:4711","last_call_at":"2`, `"jobs":1}`)
	c.until("GET /v1/nodes", `"active":1,"leased":1`)
}

func TestLeaseCallsNameTheirFaults(t *testing.T) {
	t.Parallel()
	c := newSite(t).startGateway("a")
	c.do("POST /v1/queues/other/jobs", `{"kind":"send"}`).want(201)
	c.as("mail").do("POST /v1/lease", `{"queues":["mail","other"]}`).want(403, "queue other")
	c.do("POST /v1/lease", `{"queues":["a b"],"kinds":["*"],"wait":"2m","lease":"1ms"}`).want(422, "body.queues", "body.kinds", "body.wait", "body.lease")
	lease := c.do("POST /v1/lease", `{"queues":["other"],"lease":"1h"}`).field("lease")
	c.as("mail").do("POST /v1/lease/heartbeat", entry(lease, "")).want(403, "queue other")
	c.as("mail").do("POST /v1/lease/settle", entry(lease, `,"outcome":"dead"`)).want(403, "queue other")
	c.do("POST /v1/lease/heartbeat", entry("17", "")).want(422, "body[0].lease")
	c.do("POST /v1/lease/settle", entry(lease, `,"outcome":"snoozed"`)).want(422, "body[0].after")
	c.do("POST /v1/lease/settle", entry(lease, `,"outcome":"completed"`)).want(200, `"ok"`)
}

func TestLeasesOutliveADrain(t *testing.T) {
	t.Parallel()
	c := newSite(t).startGateway("a")
	c.do("POST /v1/queues/mail/jobs", `{"kind":"send"}`)
	lease := c.do("POST /v1/lease", leaseMail).field("lease")
	var poll sync.WaitGroup
	poll.Go(func() { c.do("POST /v1/lease", leaseMail).want(200, "[]") })
	c.until("GET /metrics", "kelpie_pull_polls 1\n")
	c.until("GET /metrics", `kelpie_queue_jobs{queue="mail",state="active"} 1`)
	c.do("POST /v1/nodes/a/drain", "")
	poll.Wait()
	c.do("POST /v1/lease", leaseMail).want(503, "another node")
	c.until("GET /v1/nodes", `"draining":true`)
	c.until("GET /v1/nodes", `"active":1`)
	c.do("POST /v1/lease/settle", entry(lease, `,"outcome":"released"`)).want(200, `"ok"`)
	c.do("POST /v1/nodes/a/resume", "")
	c.until("GET /v1/nodes", `"draining":false`) // /readyz changes a moment before the node accepts polls
	c.until("GET /readyz", `"ready"`)
	c.do("POST /v1/lease", leaseMail).want(200, `"attempt":1`)
}

// commandsIn counts what Redis executes in a while.
func (s *site) commandsIn(while time.Duration) int {
	count := func() int {
		return must(strconv.Atoi(must(store.Of(s.jobs).Info(s.t.Context()))["total_commands_processed"]))
	}
	before := count()
	<-time.After(while)
	return count() - before
}

func TestIdlePollsAreCheapAndQuick(t *testing.T) {
	testkit.OnlyTimed(t)
	idle, s := siteOn(t, redistest.Dedicated(t)), siteOn(t, redistest.Dedicated(t))
	idle.start("idle")
	c := s.startGateway("a")
	ctx, stop := context.WithCancel(t.Context())
	var polls sync.WaitGroup
	defer polls.Wait()
	defer stop()
	started := make(chan time.Time, 1000)
	for range 1000 {
		polls.Go(func() {
			for ctx.Err() == nil {
				if res, err := c.http.Do(c.request("POST /v1/lease", strings.NewReader(leaseMail)).WithContext(ctx)); err == nil {
					if body, _ := io.ReadAll(res.Body); strings.Contains(string(body), `"lease"`) {
						started <- time.Now()
					}
					_ = res.Body.Close()
				}
			}
		})
	}
	c.until("GET /metrics", "kelpie_pull_polls 1000\n")
	inOneOfThreeTries(t, func() (string, bool) { // before the first job, since leases cost commands
		without := make(chan int)
		go func() { without <- idle.commandsIn(4 * time.Second) }()
		got, most := s.commandsIn(4*time.Second), <-without
		return fmt.Sprintf("%d commands in 4 s (an idle node: %d)", got, most), got <= most
	})
	inOneOfThreeTries(t, func() (string, bool) {
		took := make([]time.Duration, 500)
		for i := range took {
			<-time.After(time.Millisecond)
			began := time.Now()
			must(s.jobs.Enqueue(ctx, queue.Request{Kind: "send", JobOptions: queue.JobOptions{Queue: "mail"}}))
			took[i] = (<-started).Sub(began)
		}
		slices.Sort(took)
		return fmt.Sprintf("a job starts after %v, p99 %v", took[250], took[494]), took[494] <= 10*time.Millisecond
	})
}

// inOneOfThreeTries repeats a measurement that the sweeper's audit or another program may disturb.
func inOneOfThreeTries(t *testing.T, measure func() (result string, isGood bool)) {
	t.Helper()
	for range 3 {
		result, isGood := measure()
		if t.Log(result); isGood {
			return
		}
	}
	t.Error("no try was good enough")
}
