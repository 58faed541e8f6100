package api_test

import (
	"errors"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

// addSaver adds a job to the queue orders. It has the signal paid, was interrupted once, has saved
// a value, and has ended its last attempt with a result.
func (s *site) addSaver(id string, result error) {
	ctx, session := s.t.Context(), must(jobrun.NewSession(store.Of(s.jobs), "vm2-"+id))
	must(s.jobs.Enqueue(ctx, queue.Request{Kind: "ship", Payload: []byte(`[1, 2]`), JobOptions: queue.JobOptions{Queue: "orders", ID: id}}))
	check(s.t, s.jobs.Signal(ctx, "orders", id, "paid", "secret"))
	c := must(session.Fetch(ctx, "orders", jobrun.Fetch{Want: 1})).Claims[0]
	must(session.Fetch(ctx, "orders", jobrun.Fetch{Settle: []*jobrun.Result{jobrun.Stopped(c, "vm2")}}))
	c = must(session.Fetch(ctx, "orders", jobrun.Fetch{Want: 1})).Claims[0]
	check(s.t, c.Save(ctx, "payload", map[string]any{"result": 0, "secret": 9007199254740993}))
	must(session.Fetch(ctx, "orders", jobrun.Fetch{Settle: []*jobrun.Result{c.Settle("vm2", result)}, Bye: true}))
}

func TestAJobShowsItsValuesOnlyToTheRolePayload(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.addSaver("a", jobrun.Wait("approved", 72*time.Hour))
	c := s.start("n1")
	const job = " /v1/queues/orders/jobs/a"
	public := []string{`"waits_for":"signal"`, `"signal":"approved"`, `"open_waits":{"approved":"20`, `"reason":"interrupted"`, `"stuck":false`}
	for _, query := range []string{"", "?wait=1ms"} {
		c.do("GET"+job+query, "").want(200, public...).
			want(200, `"payload":[1, 2]`, `"saved":{"payload":{"result":0,"secret":9007199254740993}}`, `"signals":{"paid":"secret"}`)
		c.as("read").do("GET"+job+query, "").want(200, public...).without("secret", `"saved"`, `"signals"`)
		c.as("enqueue").do("GET"+job+query, "").want(200).without("secret")
	}
	c.do("GET /v1/queues/orders/jobs?state=delayed", "").want(200, `"signal":"approved"`).without("secret")
	c.do("POST"+job+"/retry", "").want(409, "it waits for the signal approved")
	c.do("POST"+job+"/reschedule", `{"delay":"0s"}`).want(200, `"warning":"Job a waits for the signal approved.`)
}

func TestARetryFromTheStartDeletesValuesAndSignals(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	for _, id := range []string{"a", "b", "c"} {
		s.addSaver(id, queue.Discard(errors.New("no stock")))
	}
	c := s.start("n1")
	const jobs = " /v1/queues/orders/jobs"
	c.do("POST"+jobs+"/a/retry", "").want(200)
	c.do("POST"+jobs+"/b/retry?from_start=true", "").want(200)
	c.do("POST /v1/queues/orders/dead/remove", `{"kind":"ship","expect":1,"from_start":true}`).want(422, "only a retry takes it")
	c.do("POST /v1/queues/orders/dead/retry", `{"kind":"ship","expect":1,"from_start":true}`).want(200)
	c.do("GET"+jobs+"/a", "").want(200, `"state":"waiting"`, `"saved":`, `"signals":`)
	for _, id := range []string{"b", "c"} {
		c.do("GET"+jobs+"/"+id, "").want(200, `"state":"waiting"`).without("secret")
	}
}
