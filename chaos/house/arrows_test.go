package house

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

// arrow says what a package, and all below it that has no arrow of its own, may
// import of ours, besides what lies below it.
type arrow struct {
	from string
	to   []string
	why  string
}

var arrows = []arrow{
	{"internal/rediscluster", nil, "it routes commands, and knows nothing of jobs"},
	{"internal/store", []string{"internal/rediscluster"}, "the protocol in Redis must be readable without knowing of nodes, locks or gossip"},
	{"queue", []string{"internal/store", "internal/rediscluster", "internal/cron", "internal/plaintext", "internal/tracing"}, "the namespace must be usable, and readable, without knowing of nodes, locks or gossip"},
	{"internal/flows", []string{"internal/store", "internal/tracing", "queue", "internal/plaintext"}, "the sweeper, queuetest and every way in share it, so it knows none of them"},
	{"queue/flow", []string{"queue", "internal/store", "internal/flows"}, "it is the public part of internal/flows"},
	{"queue/queuetest", []string{"internal/flows", "queue", "internal/store", "internal/scheduler"}, "a test kit for users shows them the namespace only"},
	{"queue/outbox", []string{"queue", "internal/store", "internal/input", "internal/tracing", "internal/logbridge"}, "a row is a job file in a table, and a relay is a client: it knows no node"},
	{"internal/input", []string{"internal/flows", "internal/store", "internal/plaintext", "queue", "node/webhook"}, "the command line and the HTTP API share it, so it knows neither"},
	{"internal/view", []string{"internal/flows", "internal/cron", "internal/store", "queue", "lock"}, "the command line and the HTTP API share it, so it knows neither"},
	{"node/api", []string{"internal/store", "internal/flows", "internal/scheduler", "internal/pull", "internal/access", "internal/input", "internal/view", "internal/plaintext", "internal/overview", "node/internal/web", "queue", "cluster", "internal/tracing"}, "the node imports it, and gives it what it needs"},
	{"node/dashboard", []string{"internal/flows", "internal/store", "internal/access", "internal/input", "internal/view", "internal/overview", "node/api", "node/internal/web", "queue"}, "it shows what Redis stores, so every node shows the same, and an application needs none"},
	{"node/internal/web", []string{"internal/access", "internal/overview", "queue"}, "the HTTP API and the dashboard share it, so it knows neither"},
	{"internal/pull", []string{"internal/store", "internal/flows", "internal/tracing"}, "it matches polls and jobs; the node and its HTTP API share it"},
	{"internal/overview", []string{"internal/flows", "internal/rediscluster", "internal/scheduler", "internal/store", "internal/view", "queue"}, "the command line, the HTTP API and the dashboard share it, so it knows none of them"},
	{"internal/notifier", []string{"internal/store", "internal/overview", "internal/pull", "node/webhook", "queue"}, "it turns problems into jobs; the node gives it a client and its leases"},
	{"internal/tracing", nil, "every package that makes spans may import it"},
	{"internal/cron", nil, "it computes times, and knows nothing of jobs"},
	{"internal/scheduler", []string{"internal/store", "internal/cron", "queue"}, "the sweeper and queuetest share it, so it knows no locks and no gossip"},
	{"internal/precisetimer", nil, "it knows the machine's clock, and nothing of jobs"},
	{"internal/measure", []string{"internal/store", "queue", "node", "chaos/process", "internal/precisetimer"}, "it measures nodes and clients as users run them; kelpie bench and the comparison with other queues share it"},
	{"internal/logbridge", nil, "every package that takes a logger of users may import it"},
	{"internal/compat", []string{"queue", "lock", "cluster", "sweeper", "node", "chaos"}, "it names all that users may import"},
	{"internal/plaintext", nil, "every package that reads a file of users may import it"},
	{"internal/access", []string{"internal/plaintext"}, "it knows tokens and certificates, and nothing of jobs"},
	{"lock", nil, "a tenure is a matter between a token and Redis; what is done with it is the sweeper's"},
	{"cluster", nil, "gossip is evidence only: whoever moves jobs by it must do so in a script, so it has no hand on queue"},
	{"sweeper", []string{"internal/flows", "internal/store", "queue", "lock", "internal/precisetimer", "internal/scheduler"}, "it acts by scripts and by its tenure; members' deaths are told to it, so that it can be tested without a network"},
	{"node", []string{"internal/flows", "internal/store", "internal/notifier", "internal/pull", "queue", "lock", "cluster", "sweeper", "internal/logbridge", "internal/plaintext", "internal/access", "internal/tracing"}, "the one place where the parts are tied together"},
	{"chaos", []string{"internal/store", "internal/flows", "queue"}, "it judges nodes from outside, as processes, and reads Redis by itself; code that it shared with them would share their faults"},
	{"node/webhook", []string{"queue", "internal/logbridge", "internal/plaintext", "internal/tracing", "internal/store", "internal/flows", "internal/view"}, "a handler knows jobs, flows and outcomes, and no node"},
	{"node/command", []string{"internal/store", "queue", "internal/logbridge", "internal/tracing", "internal/flows", "internal/input", "internal/view"}, "a handler knows jobs, flows and outcomes, and no node"},
	{"chaos/bench/peers", []string{"queue", "node", "chaos/process", "chaos/redisserver", "chaos/report/page", "internal/measure"}, "it adapts other job systems to the measures of kelpie bench"},
	{"chaos/process", nil, "the tests of every package use it: an arrow back would be a cycle"},
	{"chaos/redisserver", []string{"chaos/process"}, "the tests of every package use it: an arrow back would be a cycle"},
	{"chaos/redistest", []string{"chaos/redisserver", "chaos/process"}, "the tests of every package use it: an arrow back would be a cycle"},
	{"chaos/hookserver", nil, "it records what arrives, and must not know what nodes say of it"},
	{"chaos/house", nil, "it reads source, and must work while the rest does not compile"},
	{"cmd", []string{"internal/flows", "internal/cron", "internal/rediscluster", "internal/scheduler", "internal/store", "queue", "lock", "cluster", "sweeper", "node", "internal/precisetimer", "internal/measure", "internal/plaintext", "internal/input", "internal/view", "internal/overview", "internal/notifier", "internal/access", "chaos", "internal/tracing"}, "the binary may use every part, and nothing imports it"},
	{"tools/asynq-mover", []string{"queue", "internal/store"}, "it enqueues as any client does, and pauses queues under its own name"},
	{"examples/shop", []string{"queue", "node"}, "people copy it, so it uses only public packages"},
	{"examples/shoptest", []string{"queue", "chaos/process"}, "it runs the shop as a process"},
	{"deploy", nil, "it runs the binary"},
	{"clients/conformance", []string{"queue", "node", "chaos/process", "chaos/redisserver"}, "it runs the clients and the binary as processes, and Go as a user does"},
	{"deploy/prove", []string{"queue", "chaos/hookserver"}, "it enqueues and counts as any client does; all else it sees from outside, on hosts"},
}

// forTests are what the tests of any package, and nobody else, may import besides.
var forTests = []string{"chaos/redistest", "queue/queuetest"}

// testArrows are what the tests of single packages may import besides.
var testArrows = []arrow{
	{"queue/queuetest", []string{"queue/flow"}, "they start flows as users do"},
	{"node/command", []string{"queue/flow"}, "they start flows as users do"},
	{"node/webhook", []string{"queue/flow"}, "they start flows as users do"},
	{"internal/rediscluster", []string{"chaos/redisserver", "internal/store", "queue", "node"}, "what can go wrong on a cluster is tested in one place, with real clients and nodes"},
	{"internal/tracing", []string{"queue"}, "they set the global tracer provider, which would affect the other tests of queue"},
	{"queue/flow", []string{"node", "chaos/redisserver"}, "flows are tested on real nodes, and on a real Redis Cluster"},
	{"node/api", []string{"node", "node/command", "node/webhook"}, "the API is tested on real nodes"},
	{"internal/overview", []string{"chaos/redisserver"}, "it is tested on a real Redis Cluster"},
	{"node/dashboard", []string{"node", "chaos/redisserver", "chaos/process"}, "the dashboard is tested on real nodes"},
	{"chaos/redisserver", []string{"queue"}, "its failover is tested with the client that must follow one"},
	{"node/dashboard/browsertest", []string{"node", "node/dashboard", "queue", "internal/flows", "internal/store", "internal/access"}, "the browser looks at real nodes"},
	{"tools/asynq-mover", []string{"node", "chaos/redisserver"}, "real nodes run the moved jobs, and it is tested on a real Redis Cluster"},
	{"deploy/examples", []string{"queue", "node", "node/command", "node/webhook", "chaos/process"}, "the example workers run as processes against a real node"},
	{"node", []string{"chaos/life", "chaos/history", "chaos/redisserver"}, "the simulation is judged by the model that judges chaos runs, and leases are tested on a real Redis Cluster"},
}

// wall keeps what others wrote in one place.
type wall struct {
	what   string // import path, and all below
	inside []string
	tests  bool // tests may import it anywhere
	why    string
}

// drivers are the SQL drivers that go.mod requires, and withDrivers the packages that may import them.
var (
	drivers     = []string{"github.com/jackc/pgx/v5", "github.com/go-sql-driver/mysql", "modernc.org/sqlite"}
	withDrivers = []string{"cmd/kelpie/internal/databases", "examples", "chaos/bench"}
)

const ownDriver = "a Go program brings its own SQL driver"

var walls = []wall{
	{drivers[0], withDrivers, false, ownDriver},
	{drivers[1], withDrivers, false, ownDriver},
	{drivers[2], withDrivers, false, ownDriver},
	{"github.com/hashicorp/memberlist", []string{"cluster"}, true, "its callbacks run under its own lock and may not block: one package knows how to live with that"},
	{"github.com/bsm/redislock", []string{"lock"}, false, "a lock without epoch and deadline is not enough to act by"},
	{"github.com/testcontainers/testcontainers-go", []string{"chaos/redistest"}, false, "tests see one interface; and no binary links a Docker client"},
	{"github.com/moby/moby", []string{"chaos/redistest"}, false, "tests see one interface; and no binary links a Docker client"},
	{"github.com/alicebob/miniredis/v2", []string{"cmd/kelpie", "chaos/redistest", "queue/queuetest"}, true, "it keeps nothing: only what says so, or is for tests, may run jobs on it"},
	{"github.com/netresearch/go-cron", []string{"internal/cron"}, false, "one package corrects its handling of repeated hours, and could replace it"},
	{"go.opentelemetry.io/otel/sdk", []string{"cmd"}, true, "a Go program brings its own SDK"},
	{"go.opentelemetry.io/otel/exporters", []string{"cmd"}, false, "a Go program brings its own exporter"},
	{"github.com/spf13/cobra", []string{"cmd"}, false, "flags are the binary's; packages take options"},
	{"github.com/prometheus/client_golang", []string{"node", "examples"}, true, "who embeds queue chooses the metrics"},
	{"net/http", []string{"node", "cmd", "chaos", "deploy/prove", "internal/access", "examples"}, true, "the namespace and the sweeper speak to Redis only"},
}

// broken says which rule e breaks, or nothing.
func broken(e edge) string {
	if !e.ours {
		return brokenWall(e)
	}
	kit := slices.IndexFunc(forTests, func(pkg string) bool { return below(e.to, pkg) })
	if e.test && (kit >= 0 || inTestsOf(e)) || e.from == e.to {
		return ""
	}
	if kit >= 0 && !below(e.from, forTests[kit]) {
		return fmt.Sprintf("%s: only tests may import %s", e.at, forTests[kit])
	}
	if below(e.to, e.from) {
		return ""
	}
	a := arrowOf(e.from)
	if a == nil {
		return fmt.Sprintf("%s: package %s has no arrow; give it one in chaos/house, with the reason", e.at, e.from)
	}
	if below(e.to, a.from) || slices.ContainsFunc(a.to, func(to string) bool { return below(e.to, to) }) {
		return ""
	}
	may := "nothing of ours"
	if len(a.to) > 0 {
		may = strings.Join(a.to, ", ")
	}
	return fmt.Sprintf("%s: %s may import %s, not %s: %s", e.at, a.from, may, e.to, a.why)
}

// inTestsOf reports whether an arrow for tests allows e.
func inTestsOf(e edge) bool {
	return slices.ContainsFunc(testArrows, func(a arrow) bool { return a.from == e.from && slices.Contains(a.to, e.to) })
}

func brokenWall(e edge) string {
	for _, w := range walls {
		inside := slices.ContainsFunc(w.inside, func(pkg string) bool { return below(e.from, pkg) })
		if below(e.to, w.what) && !inside && !(e.test && w.tests) {
			return fmt.Sprintf("%s: %s is for %s only: %s", e.at, w.what, strings.Join(w.inside, ", "), w.why)
		}
	}
	return ""
}

// arrowOf returns the arrow of the nearest package at or above pkg.
func arrowOf(pkg string) *arrow {
	var nearest *arrow
	for i, a := range arrows {
		if below(pkg, a.from) && (nearest == nil || len(a.from) > len(nearest.from)) {
			nearest = &arrows[i]
		}
	}
	return nearest
}

func TestImportsFollowTheArrows(t *testing.T) {
	t.Parallel()
	for _, e := range edges(source(t)) {
		if words := broken(e); words != "" {
			t.Error(words)
		}
	}
}

func TestEveryPackageHasAnArrow(t *testing.T) {
	t.Parallel()
	for _, f := range source(t) {
		if arrowOf(f.dir) == nil {
			t.Errorf("%s: package %s has no arrow; give it one in chaos/house, with the reason", f.path, f.dir)
		}
	}
}

// dependencies returns all that a package and its tests import, also through other packages of ours.
func dependencies(all []edge, pkg string) map[string]bool {
	found := map[string]bool{}
	var visit func(from string)
	visit = func(from string) {
		for _, e := range all {
			if e.from == from && (!e.test || from == pkg) && !found[e.to] {
				if found[e.to] = true; e.ours {
					visit(e.to)
				}
			}
		}
	}
	visit(pkg)
	return found
}

// Even a driver that only the tests of these packages import would reach the go.sum of users.
func TestTheLibrariesDependOnNoSQLDriver(t *testing.T) {
	t.Parallel()
	all := edges(source(t))
	for pkg, want := range map[string]bool{"queue": false, "node": false, "queue/outbox": false, "queue/queuetest": false, "cmd/kelpie": true} {
		var found []string
		for to := range dependencies(all, pkg) {
			if slices.ContainsFunc(drivers, func(driver string) bool { return below(to, driver) }) {
				found = append(found, to)
			}
		}
		if len(found) > 0 != want {
			t.Errorf("%s depends on the SQL drivers %v", pkg, found)
		}
	}
	if dependencies(all, "node")["queue/outbox"] {
		t.Error("node depends on queue/outbox: a program without an outbox would link it")
	}
}

// TestTheArrowsCanBreak holds the test to its word on imports that nobody made.
func TestTheArrowsCanBreak(t *testing.T) {
	t.Parallel()
	ours := func(from, to string) edge { return edge{from: from, to: to, ours: true} }
	inTest := func(e edge) edge { e.test = true; return e }
	foreign := func(from, to string) edge { return edge{from: from, to: to} }
	for name, tt := range map[string]struct {
		edge edge
		want string // in the message; empty: there is none
	}{
		"queue does not know nodes":               {ours("queue", "node"), "queue may import internal/store, internal/rediscluster, internal/cron, internal/plaintext, internal/tracing, not node"},
		"nor do its tests":                        {inTest(ours("queue", "node")), "not node"},
		"nor what is below it":                    {ours("queue/internal/wire", "lock"), "not lock"},
		"its own parts are its own":               {ours("queue", "queue/lua"), ""},
		"and know each other":                     {ours("queue/queuetest", "queue"), ""},
		"lock is alone":                           {ours("lock", "queue"), "lock may import nothing of ours"},
		"cluster has no hand on jobs":             {ours("cluster", "queue"), "it has no hand on queue"},
		"the sweeper uses queue":                  {ours("sweeper", "queue"), ""},
		"the sweeper uses lock":                   {ours("sweeper", "lock"), ""},
		"but not gossip":                          {ours("sweeper", "cluster"), "sweeper may import internal/flows, internal/store, queue, lock, internal/precisetimer, internal/scheduler, not cluster"},
		"node ties all together":                  {ours("node", "sweeper"), ""},
		"node has its handlers":                   {ours("node", "node/webhook"), ""},
		"a handler does not know the node":        {ours("node/webhook", "node"), "node/webhook may import queue, internal/logbridge, internal/plaintext, internal/tracing, internal/store, internal/flows, internal/view, not node"},
		"nor the lock":                            {ours("node/webhook", "lock"), "not lock"},
		"another part of node does":               {ours("node/api", "cluster"), ""},
		"chaos reads queue":                       {ours("chaos", "queue"), ""},
		"but shares nothing with the node":        {ours("chaos", "node"), "share their faults"},
		"redistest is at the bottom":              {ours("chaos/redistest", "queue"), "chaos/redistest may import chaos/redisserver, chaos/process, not queue"},
		"tests may use it":                        {inTest(ours("lock", "chaos/redistest")), ""},
		"the node's tests may use the model":      {inTest(ours("node", "chaos/life")), ""},
		"the node may not":                        {ours("node", "chaos/life"), "not chaos/life"},
		"nor its tests the judge":                 {inTest(ours("node", "chaos/check")), "not chaos/check"},
		"nor other tests the model":               {inTest(ours("sweeper", "chaos/life")), "not chaos/life"},
		"programs may not":                        {ours("cmd/kelpie", "chaos/redistest"), "only tests may import chaos/redistest"},
		"tests may use the kit for users' tests":  {inTest(ours("cmd/kelpie", "queue/queuetest")), ""},
		"the kit runs on miniredis":               {foreign("queue/queuetest", "github.com/alicebob/miniredis/v2"), ""},
		"nodes do not run on the kit":             {ours("node", "queue/queuetest"), "only tests may import queue/queuetest"},
		"nor does the namespace":                  {ours("queue", "queue/queuetest"), "only tests may import queue/queuetest"},
		"nor does the kit know nodes":             {ours("queue/queuetest", "node"), "queue/queuetest may import internal/flows, queue, internal/store, internal/scheduler, not node"},
		"the binary may use every part":           {ours("cmd/kelpie", "node/webhook"), ""},
		"nobody imports the binary":               {ours("node", "cmd/kelpie"), "not cmd/kelpie"},
		"a name that begins alike is not below":   {ours("sweeper", "queueing"), "not queueing"},
		"a new package needs an arrow":            {ours("helpers", "queue"), "package helpers has no arrow"},
		"memberlist stays in cluster":             {foreign("node", "github.com/hashicorp/memberlist"), "is for cluster only"},
		"there it is welcome":                     {foreign("cluster", "github.com/hashicorp/memberlist"), ""},
		"redislock stays in lock":                 {foreign("sweeper", "github.com/bsm/redislock"), "is for lock only"},
		"also in tests":                           {inTest(foreign("sweeper", "github.com/bsm/redislock")), "is for lock only"},
		"no node links a Docker client":           {foreign("node", "github.com/testcontainers/testcontainers-go/wait"), "is for chaos/redistest only"},
		"no node runs on miniredis":               {foreign("node", "github.com/alicebob/miniredis/v2"), "is for cmd/kelpie, chaos/redistest, queue/queuetest only"},
		"its tests may":                           {inTest(foreign("node", "github.com/alicebob/miniredis/v2")), ""},
		"queue speaks no HTTP":                    {foreign("queue", "net/http"), "is for node, cmd, chaos, deploy/prove, internal/access, examples only"},
		"what has no wall is free":                {foreign("queue", "github.com/google/uuid"), ""},
		"a library that begins alike has no wall": {foreign("queue", "net/httpish"), ""},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			got := broken(tt.edge)
			if tt.want == "" && got != "" || !strings.Contains(got, tt.want) {
				t.Errorf("broken(%+v) = %q, want %q", tt.edge, got, tt.want)
			}
		})
	}
}

func TestEdgesAreReadFromSource(t *testing.T) {
	t.Parallel()
	text := `package webhook_test
import (
	"net/http"
	q "github.com/kelpiehq/kelpie/queue"
)
`
	f, err := parse("node/webhook/sign_test.go", []byte(text))
	if err != nil {
		t.Fatal(err)
	}
	got := fmt.Sprintf("%+v", edges([]file{f}))
	want := "[{from:node/webhook to:net/http ours:false test:true at:node/webhook/sign_test.go:3:2} " +
		"{from:node/webhook to:queue ours:true test:true at:node/webhook/sign_test.go:4:2}]"
	if got != want {
		t.Errorf("edges = %s\nwant    %s", got, want)
	}
}

func TestEveryRuleHasAReason(t *testing.T) {
	t.Parallel()
	for _, a := range slices.Concat(arrows, testArrows) {
		if a.why == "" {
			t.Errorf("the arrow of %s has no reason", a.from)
		}
	}
	for _, w := range walls {
		if w.why == "" {
			t.Errorf("the wall around %s has no reason", w.what)
		}
	}
}
