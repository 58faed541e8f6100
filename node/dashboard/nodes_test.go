package dashboard_test

import (
	"bufio"
	"context"
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/http/httptest"
	"os"
	"os/exec"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/basics/access"
	"github.com/kelpiehq/kelpie/internal/ops/overview"
	"github.com/kelpiehq/kelpie/internal/store/nodestore"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/node"
	"github.com/kelpiehq/kelpie/node/dashboard"
	"github.com/kelpiehq/kelpie/queue"
)

// runVictim is a node in a process of its own. It ends with its parent at the latest.
func runVictim(redis, prefix string) {
	n := must(node.New(node.Config{Redis: redis, Prefix: prefix, Name: "victim", Gossip: "127.0.0.1:0", Lease: time.Minute}))
	node.Handle(n, queue.Define[[]byte]("hold"), func(ctx context.Context, _ *queue.Job[[]byte]) error { <-ctx.Done(); return ctx.Err() })
	go func() { panic(n.Run(context.Background())) }()
	_, _ = io.Copy(io.Discard, os.Stdin)
	os.Exit(1)
}

// startVictim returns when the page shows the victim with three jobs.
func (c client) startVictim() (kill func()) {
	child := exec.CommandContext(c.t.Context(), must(os.Executable()), "victim", c.redis.URL(), c.prefix)
	must(child.StdinPipe())
	check(c.t, child.Start())
	c.t.Cleanup(func() { _ = child.Wait() })
	c.put(3, "default", "hold", "")
	c.until("/nodes", "victim 3 of 10")
	return func() { check(c.t, child.Process.Kill()) }
}

// withoutNode serves a dashboard as the demo does, so that there is no sweeper.
func (s *site) withoutNode() client {
	m := overview.New(s.t.Context(), s.jobs)
	server := httptest.NewServer(dashboard.New(dashboard.Source{
		Guard: must(access.New(access.Options{TokenFile: s.tokenFile})), Stopping: s.t.Context(),
		Client:  func() (*queue.Client, error) { return s.jobs, nil },
		Monitor: func() (*overview.Monitor, error) { return m, nil },
		Failed:  func(route string, err error) { s.t.Log(route, err) }, Checked: func(*access.Caller, error) {},
	}))
	s.t.Cleanup(server.Close)
	server.Client().Jar = must(cookiejar.New(nil))
	return client{site: s, url: server.URL, token: s.tokens["all"], http: server.Client()}
}

// events opens the stream of a page. It ends after a minute at the latest.
func (c client) events() *bufio.Scanner {
	ctx, cancel := context.WithTimeout(c.t.Context(), 2*patience)
	r := must(http.NewRequestWithContext(ctx, "GET", c.url+"/events", nil))
	r.Header.Set("Authorization", "Bearer "+c.token)
	res := must(c.http.Do(r))
	c.t.Cleanup(func() { cancel(); _ = res.Body.Close() })
	return bufio.NewScanner(res.Body)
}

// follow loads the page of nodes after each event, as the script does, until it has a text.
func (c client) follow(events *bufio.Scanner, text string) (p page) {
	c.t.Helper()
	for events.Scan() {
		if events.Text() == "" {
			if p = c.get("/nodes", "Kelpie-Part", "cluster nodes"); p.has(text) {
				return p
			}
		}
	}
	c.t.Fatalf("the events ended (%v) before %q: %s", events.Err(), text, p.text)
	return p
}

// The sweeper starts late, so that a slow machine cannot miss the suspicion.
func TestTheNodesPageFollowsAKill(t *testing.T) {
	t.Parallel()
	c := newSite(t).withoutNode()
	c.startVictim()()
	events := c.events()
	c.follow(events, "victim is suspected").want(200, `<g class="suspected"`).without("Recovery of")
	c.start("heir", func(cfg *node.Config) { cfg.Lease = 5 * time.Second })
	c.follow(events, `<g class="dead"`).want(200, "victim dead")
	c.follow(events, "3 jobs were recovered").want(200, "Recovery of victim")
	c.follow(events, "heir 3 of 10")
	c.until("/", "victim was declared dead", "recovered 3 jobs of victim")
}

func TestTimesOfAKillOnTheNodesPage(t *testing.T) {
	testkit.OnlyTimed(t)
	c := newSite(t).start("witness", func(cfg *node.Config) { cfg.Gossip, cfg.Workers = "127.0.0.1:0", node.NoWorkers })
	kill := c.startVictim()
	c.until("/nodes", "default 2 nodes")
	events, start := c.events(), time.Now()
	kill()
	for _, text := range []string{"victim is suspected", "victim was declared dead", "3 jobs were recovered"} {
		c.follow(events, text)
		t.Log(time.Since(start).Round(time.Millisecond), text)
	}
	if took := time.Since(start); took > 5*time.Second {
		t.Errorf("the page showed the recovery after %v", took)
	}
}

func TestDrainAndResumeANode(t *testing.T) {
	t.Parallel()
	c := newSite(t).start("n1")
	session := must(nodestore.Of(c.jobs).Nodes(t.Context()))[0].Session
	c.until("/nodes", "n1 is the sweeper", session)
	c.as("read").until("/nodes", "n1 running").without(session, "/drain")
	c.as("mail").post("/nodes/n1/drain", "confirmed", "yes").want(403, "needs the queue *")
	c.post("/nodes/n2/drain").want(404, "no live node n2")
	c.post("/nodes/n1/drain").confirm().want(200, "Drained node n1.")
	c.until("/nodes", "n1 draining", "/nodes/n1/resume")
	c.post("/nodes/n1/resume").want(200, "Resumed node n1.")
	c.until("/nodes", "n1 running")
}

func TestPagesNameTheLimitsOfANodeAndLinkToItsJobs(t *testing.T) {
	t.Parallel()
	c := newSite(t).start("n1", func(cfg *node.Config) {
		cfg.Workers, cfg.Queues, cfg.KindMax = 6, []node.Queue{{Name: "images", Max: 2}, {Name: "mail"}}, map[string]int{"hold": 3}
	})
	c.put(3, "images", "hold", "")
	c.awaitJobs("images", queue.Active, 2)
	c.put(3, "mail", "hold", "")
	c.until("/queues/images", "limit this queue to 2 of their 6 workers (--queue-max)")
	c.until("/queues/mail", "limit the kind hold to 3 workers (--kind-max)")
	c.until(c.until("/nodes", "3 of 6").matches(`href="([^"]*)"[^>]*>3 of 6`)[0]+"&wait=yes", "3 jobs.", "node n1")
}
