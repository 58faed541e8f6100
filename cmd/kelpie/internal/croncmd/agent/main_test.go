package agent

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/croncmd/program"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/croncmd/table"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/croncmd/unit"
	"github.com/kelpiehq/kelpie/internal/basics/access"
	"github.com/kelpiehq/kelpie/internal/rules/cronqueue"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/internal/testkit/testnode"
	"github.com/kelpiehq/kelpie/node"
	"github.com/kelpiehq/kelpie/queue"
)

func TestMain(m *testing.M) {
	redistest.SideBySide(4)
	redistest.Main(m)
}

func must[T any](v T, err error) T { return testkit.Must(v, err) }

// site is a real node and its Redis. The hosts web1 and web2 have tokens as "kelpie machines" makes them.
// That of db1 lacks the shared queue.
type site struct {
	*testing.T
	config   node.Config
	jobs     *queue.Client
	tokens   map[string]string
	url      string
	stopNode func() error
}

func newSite(t *testing.T) *site { return siteOn(t, redistest.Shared(t)) }

func siteOn(t *testing.T, server *redistest.Server) *site {
	s := &site{T: t, config: node.Config{Redis: server.URL(), Prefix: redistest.Prefix(t)}}
	s.config.HTTPTokens, s.tokens = testnode.Tokens(t)
	lines := must(os.ReadFile(s.config.HTTPTokens))
	for host, shared := range map[string][]string{"web1": {cronqueue.Shared}, "web2": {cronqueue.Shared}, "db1": nil} {
		secret, line := access.NewToken(access.Caller{Name: host, Roles: []access.Role{access.Work, access.Operate}, Queues: append(shared, cronqueue.Of(host))})
		s.tokens[host], lines = secret, fmt.Appendln(lines, line)
	}
	testkit.Check(t, os.WriteFile(s.config.HTTPTokens, lines, 0o600))
	s.jobs = must(queue.New(server.Client(t), queue.Options{Prefix: s.config.Prefix}))
	t.Cleanup(func() { _ = s.jobs.Close() })
	s.url, s.stopNode = s.startNode("first")
	return s
}

func (s *site) startNode(name string) (url string, stop func() error) {
	config := s.config
	config.Name = name
	return testnode.Start(s.T, s.jobs, config)
}

// clientOf calls the first node with a token.
func (s *site) clientOf(token string) *client {
	c := must(newClient(unit.Variables{API: s.url, Token: s.tokens[token]}, func() {}))
	s.Cleanup(c.http.CloseIdleConnections)
	return c
}

// host has the folder tabs for crontabs. Its programs run in dir.
type host struct {
	*site
	name, dir string
	agent     *Agent
	ended     chan struct{}
}

func (s *site) host(name string) *host {
	h := &host{site: s, name: name, dir: s.TempDir()}
	testkit.Check(s, os.Chmod(h.dir, 0o700))
	testkit.Check(s, os.Mkdir(h.path("tabs"), 0o700))
	return h
}

func (h *host) path(name string) string { return filepath.Join(h.dir, name) }

func (h *host) write(name, text string) {
	testkit.Check(h, os.WriteFile(h.path("new"), []byte(text), 0o600))
	testkit.Check(h, os.Rename(h.path("new"), h.path(name)))
}

func (h *host) read(name string) string {
	text, _ := os.ReadFile(h.path(name))
	return string(text)
}

// line returns one that no tick starts during a test.
func (h *host) line(options, script string) string {
	return fmt.Sprintf("# kelpie: %s\n0 0 1 %d * cd %s; %s\n", options, (time.Now().Month()+5)%12+1, h.dir, script)
}

// untilGo is a script that waits for the file go.
const untilGo = "until [ -e go ]; do sleep 0.05; done"

func (h *host) variables() unit.Variables { return unit.Variables{API: h.url, Token: h.tokens[h.name]} }

func (h *host) start(changes ...func(*Agent)) *host {
	a := must(New(Options{
		Host:      table.Host{Name: h.name, Paths: []string{h.path("tabs")}, OfCron: []string{h.path("of-cron")}, LookUp: program.LookUp, PAM: program.PAM{Etc: h.dir}},
		StateFile: h.path("state/state.json"), StatusFile: h.path("status"), Log: zerolog.New(testkit.Log(h, h.name)),
	}, h.variables()))
	const quick = 100 * time.Millisecond
	a.times.look, a.times.poll, a.times.heartbeat, a.times.retry, a.times.afterOutage = quick, 3*quick, quick, quick, 3*quick
	for _, change := range changes {
		change(a)
	}
	var running sync.WaitGroup
	ended := make(chan struct{})
	running.Go(func() {
		defer close(ended)
		a.Run()
	})
	h.Cleanup(func() {
		a.Abort()
		running.Wait()
	})
	h.agent, h.ended = a, ended
	return h
}

func (h *host) stop() {
	h.agent.Stop()
	<-h.ended
}

func (s *site) names() string {
	var names []string
	for _, info := range must(s.jobs.Schedules(s.Context())) {
		names = append(names, info.Name)
	}
	return strings.Join(names, " ")
}

// awaitSchedules takes all names in their order.
func (s *site) awaitSchedules(want string) {
	s.Helper()
	testkit.Eventually(s, "the schedules are "+want, func() bool { return s.names() == want })
}

func (s *site) run(schedule string) string {
	s.Helper()
	testkit.Eventually(s, "there is the schedule "+schedule, func() bool { return strings.Contains(" "+s.names()+" ", " "+schedule+" ") })
	return must(s.jobs.RunSchedule(s.Context(), schedule))
}

func (h *host) job(id string) queue.Record {
	return must(h.jobs.Job(h.Context(), cronqueue.Of(h.name), id))
}

func (h *host) await(id string, state queue.State) queue.Record {
	h.Helper()
	testkit.Eventually(h, "the job is "+string(state), func() bool { return h.job(id).State == state })
	return h.job(id)
}

func (h *host) output(id string) string {
	return must(store.Of(h.jobs).ReadOutput(h.Context(), cronqueue.Of(h.name), id, store.OutputQuery{})).Displayed()
}

func (h *host) awaitOutput(id, want string) {
	h.Helper()
	testkit.Eventually(h, "the output is "+want, func() bool { return h.output(id) == want })
}

// awaitFault waits for a dead run of the host's schedule of faults.
func (h *host) awaitFault(part string) {
	h.Helper()
	var info queue.ScheduleInfo
	defer func() { h.Log("the last fault was:", info.FailedError) }()
	testkit.Eventually(h, "a run reports "+part, func() bool {
		info, _ = h.jobs.Schedule(h.Context(), "crontab."+h.name)
		return strings.Contains(info.FailedError, part)
	})
}
