package dashboard_test

import (
	"strings"
	"testing"

	"github.com/kelpiehq/kelpie/chaos/redisserver"
	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/node"
	"github.com/kelpiehq/kelpie/queue"
)

func TestPagesAndAPIOnARedisCluster(t *testing.T) {
	testkit.NeedsCluster(t)
	t.Parallel()
	s, servers := newSite(t), redistest.Cluster(t, redisserver.ClusterOptions{})
	rdb := must(queue.Open(servers.URL()))
	check(t, s.jobs.Close())
	s.jobs = must(queue.New(rdb, queue.Options{Prefix: s.prefix}))
	t.Cleanup(func() { _ = rdb.Close() })
	c := s.start("n1", func(c *node.Config) {
		c.Redis, c.Queues = servers.URL(), []node.Queue{{Name: "default", Weight: 1}, {Name: "b", Weight: 1}}
	})
	must(s.jobs.Enqueue(t.Context(), queue.Request{Kind: "fail", Payload: []byte("no luck")}))
	for i := range 600 { // both are on the first master
		must(s.jobs.Enqueue(t.Context(), queue.Request{Kind: "echo", JobOptions: queue.JobOptions{Queue: []string{"mail", "reports"}[i%2]}}))
	}
	s.put(1, "default", "fail", "no luck")
	s.awaitJobs("default", queue.Dead, 2)
	s.putSchedule("digest", "mail")
	s.putSchedule("backup", "default")
	id := s.put(1, "thumbs", "echo", "")
	s.put(3, "b", "fail", "stale cause") // on the first master too
	c.until("/dead", "5 dead jobs, 2 causes")
	shows := func(pages map[string]string) {
		for address, text := range pages {
			redistest.Eventually(t, address+" shows "+text, func() bool { p := c.get(address); return p.status == 200 && strings.Contains(p.text, text) })
		}
	}
	shows(map[string]string{
		"/nodes": "move slot", "/": "reports", "/queues/mail": "300", "/jobs?since=1h": "echo", "/dead": "no luck",
		"/v1/queues": "reports", "/v1/dead/groups?since=1h": "no luck", "/v1/queues/mail/jobs?since=1h": "echo",
	})
	if text := c.as("mail").get("/nodes").text; strings.Contains(text, "reports") {
		t.Errorf("a token for mail sees: %s", text)
	}
	servers.Servers()[0].Kill()
	shows(map[string]string{
		"/": servers.Servers()[0].Addr() + " does not answer", "/nodes": "no answer", "/queues/mail": "its Redis master does not answer",
		"/dead": "no luck", "/jobs": "no luck", "/v1/queues": missing,
	})
	checkPartialPages(c, id)
}

const missing = "b, mail, reports cannot be read"

func checkPartialPages(c client, id string) {
	c.until("/dead", missing, "2 dead jobs, 1 cause").without("stale cause")
	c.until("/dead?queue=b", "This queue cannot be read").without("No dead jobs", "Retry 3")
	c.until("/jobs?queue=b&wait=yes", "This queue cannot be read").without("All 0")
	c.until("/schedules", missing, "backup")
	for _, text := range []string{"n1", "default", id, "nothing"} {
		c.get("/find?q="+text).want(200, missing, text)
	}
	c.get("/v1/dead/groups").want(200, missing, "no luck")
	c.get("/v1/schedules").want(200, "queue mail cannot be read", "backup").without("digest")
	c.get("/v1/jobs/"+id).want(503, missing, "/v1/queues/")
	for _, address := range []string{"/jobs", "/find?q=x", "/v1/dead/groups", "/v1/jobs/x"} {
		c.as("mail").until(address, "mail cannot be read").without("reports")
	}
	c.post("/jobs/retry?queue=b", "all", "yes").want(503, "b cannot be read")
	c.post("/jobs/remove?state=dead", "all", "yes", "skip", "default").want(409, "b, default, mail")
	c.post("/jobs/retry?state=dead", "all", "yes").want(200, "Retry 2 jobs?", "left out", `name="skip"`).confirm().want(200, "Retried 2 jobs.", "left out")
}
