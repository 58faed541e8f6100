package dashboard_test

import (
	"strings"
	"testing"

	"github.com/kelpiehq/kelpie/chaos/redisserver"
	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/node"
	"github.com/kelpiehq/kelpie/queue"
)

func TestPagesAndAPIOnARedisCluster(t *testing.T) {
	if testing.Short() {
		t.Skip("a cluster takes seconds")
	}
	t.Parallel()
	s, servers := newSite(t), redistest.Cluster(t, redisserver.ClusterOptions{})
	rdb := must(queue.Open(servers.URL()))
	check(t, s.jobs.Close())
	s.jobs = must(queue.New(rdb, queue.Options{Prefix: s.prefix}))
	t.Cleanup(func() { _ = rdb.Close() })
	c := s.start("n1", func(c *node.Config) { c.Redis = servers.URL() })
	must(s.jobs.Enqueue(t.Context(), queue.Request{Kind: "fail", Payload: []byte("no luck")}))
	for i := range 600 { // both are on the first master
		must(s.jobs.Enqueue(t.Context(), queue.Request{Kind: "echo", JobOptions: queue.JobOptions{Queue: []string{"mail", "reports"}[i%2]}}))
	}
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
		"/dead": "no luck", "/jobs": "no luck", "/v1/queues": "some queues are missing",
	})
}
