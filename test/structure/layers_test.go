package structure

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

// layers lists our packages from the bottom to the top. A package may import those of its own
// layer and of lower ones. An entry includes the folders below it that have no entry of their own.
// Tests may import every layer.
var layers = []struct{ name, packages string }{
	{"basics, which know no jobs", "internal/basics internal/testkit chaos/process chaos/redisserver chaos/redistest chaos/hookserver"},
	{"what a job is", "internal/jobdata"},
	{"rules without I/O", "internal/rules"},
	{"connections", "internal/redis internal/machine lock cluster"},
	{"the protocol in Redis", "internal/store"},
	{"one attempt", "internal/jobrun internal/store/breakerstore internal/store/historystore"},
	{"the client", "queue"},
	{"features", "internal/features internal/testkit/testpull queue/flow queue/queuetest sweeper"},
	{"handlers, and what operators see and do", "internal/ops node/command node/webhook queue/outbox"},
	{"HTTP", "node/internal/api node/dashboard node/internal/web"},
	{"the node", "node"},
	{"tools", "chaos internal/lab internal/testkit/testnode"},
	{"programs", "cmd clients deploy examples test tools"},
}

// ban forbids imports that the layers allow. It holds for tests too. from and to are entries of
// layers; from may also name a single package.
type ban struct{ from, to, why string }

var bans = []ban{
	{"chaos internal/lab/machines", "node node/internal/api node/command node/webhook sweeper lock cluster", "it judges nodes from outside; code that it shared with them would share their faults"},
	{"node/command node/webhook", "node sweeper lock cluster", "a handler knows jobs, flows and outcomes, and no node"},
	{"sweeper", "cluster node", "it is told of deaths, so that it can be tested without a network"},
	{"internal/store internal/jobrun queue queue/outbox queue/queuetest", "node sweeper lock cluster", "a program that only enqueues must not depend on nodes, locks or gossip"},
}

// storeFeatures are the packages below internal/store. Each serves one feature, and can be read alone only as long as
// it uses nothing of the others. Go itself keeps package store from importing them, since each imports store. Two
// packages there are no features: any may use sender, and jobstore builds on sender and bulkstore.
// Package sender is not listed, because it serves no single feature: any of them may send its commands through it.
var storeFeatures = []string{"breakerstore", "bulkstore", "deadstore", "historystore", "logstore", "nodestore", "queuestore", "redisurl", "releasestore", "schedulestore", "sweepstore", "webstore"}

// storeFeatureOf returns the entry of storeFeatures that contains pkg, or "".
func storeFeatureOf(pkg string) string {
	for _, name := range storeFeatures {
		if below(pkg, "internal/store/"+name) {
			return name
		}
	}
	return ""
}

// forTests are the packages that only tests may import.
var forTests = []string{"tools/gotest", "chaos/redistest", "queue/queuetest", "internal/testkit"}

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
	withDrivers = []string{"cmd/kelpie/internal/databases", "examples", "test/bench", "test/examples", "test/features"}
)

const ownDriver = "a Go program brings its own SQL driver"

var walls = []wall{
	{drivers[0], withDrivers, false, ownDriver},
	{drivers[1], withDrivers, false, ownDriver},
	{drivers[2], withDrivers, false, ownDriver},
	{"github.com/hashicorp/memberlist", []string{"cluster", "internal/testkit/virtual", "node/internal/faulty"}, true, "its callbacks run under its own lock and may not block: one package knows how to live with that"},
	{"github.com/bsm/redislock", []string{"lock"}, false, "a lock without epoch and deadline is not enough to act by"},
	{"github.com/testcontainers/testcontainers-go", []string{"chaos/redistest"}, false, "tests see one interface; and no binary links a Docker client"},
	{"github.com/moby/moby", []string{"chaos/redistest"}, false, "tests see one interface; and no binary links a Docker client"},
	{"github.com/alicebob/miniredis/v2", []string{"cmd/kelpie", "chaos/redistest", "queue/queuetest", "internal/redis/embedded"}, true, "it keeps nothing: only what says so, or is for tests, may run jobs on it"},
	{"github.com/netresearch/go-cron", []string{"internal/rules/cron"}, false, "one package corrects its handling of repeated hours, and could replace it"},
	{"go.opentelemetry.io/otel/sdk", []string{"cmd"}, true, "a Go program brings its own SDK"},
	{"go.opentelemetry.io/otel/exporters", []string{"cmd"}, false, "a Go program brings its own exporter"},
	{"github.com/spf13/cobra", []string{"cmd"}, false, "flags are the binary's; packages take options"},
	{"github.com/prometheus/client_golang", []string{"node", "examples"}, true, "who embeds queue chooses the metrics"},
	{"net/http", []string{"node", "cmd", "chaos", "test", "internal/basics/access", "examples"}, true, "the namespace and the sweeper speak to Redis only"},
}

// broken says which rule e breaks, or nothing.
func broken(e edge) string {
	if !e.ours {
		return brokenWall(e)
	}
	from, fromLayer := layerOf(e.from)
	to, toLayer := layerOf(e.to)
	for _, b := range bans {
		importers := strings.Fields(b.from)
		if (slices.Contains(importers, from) || slices.Contains(importers, e.from)) && slices.Contains(strings.Fields(b.to), to) {
			return fmt.Sprintf("%s: %s may not import %s: %s", e.at, from, e.to, b.why)
		}
	}
	if a, b := storeFeatureOf(e.from), storeFeatureOf(e.to); a != "" && b != "" && a != b {
		return fmt.Sprintf("%s: %s may not import %s: put the code that both need into package store", e.at, a, b)
	}
	isKit := func(pkg string) bool {
		return slices.ContainsFunc(forTests, func(kit string) bool { return below(pkg, kit) })
	}
	switch {
	case e.test:
	case isKit(e.to) && !isKit(e.from):
		return fmt.Sprintf("%s: only tests may import %s", e.at, e.to)
	case from == "examples" && below(e.to, "internal"):
		return fmt.Sprintf("%s: people copy the examples, so they may not import %s", e.at, e.to)
	case from != "" && toLayer > fromLayer:
		return fmt.Sprintf("%s: %s (layer %q) may not import %s of the higher layer %q", e.at, from, layers[fromLayer].name, e.to, layers[toLayer].name)
	}
	return ""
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

// layerOf returns the nearest entry of layers at or above pkg, or "", and its layer.
func layerOf(pkg string) (entry string, layer int) {
	for i, l := range layers {
		for name := range strings.FieldsSeq(l.packages) {
			if below(pkg, name) && len(name) > len(entry) {
				entry, layer = name, i
			}
		}
	}
	return entry, layer
}

func TestImportsFollowTheLayers(t *testing.T) {
	t.Parallel()
	for _, e := range edges(source(t)) {
		if words := broken(e); words != "" {
			t.Error(words)
		}
	}
}

func TestEveryPackageHasALayer(t *testing.T) {
	t.Parallel()
	for _, f := range source(t) {
		if entry, _ := layerOf(f.dir); entry == "" {
			t.Errorf("%s: package %s has no layer; give it one in test/structure", f.path, f.dir)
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

// Package jobdata does no I/O, and its tests need no Redis. That holds as long as it and its tests import only the
// standard library and the basics.
func TestJobdataImportsOnlyTheStandardLibraryAndTheBasics(t *testing.T) {
	t.Parallel()
	count := 0
	for _, e := range edges(source(t)) {
		if e.from != "internal/jobdata" {
			continue
		}
		count++
		first, _, _ := strings.Cut(e.to, "/")
		isStandard := !e.ours && !strings.Contains(first, ".")
		isBasic := e.ours && below(e.to, "internal/basics")
		if !isStandard && !isBasic {
			t.Errorf("%s: jobdata may not import %s", e.at, e.to)
		}
	}
	if count == 0 {
		t.Error("found no imports of jobdata")
	}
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

// TestTheImportRulesCanBreak tries the rules on imports that nobody made.
func TestTheImportRulesCanBreak(t *testing.T) {
	t.Parallel()
	ours := func(from, to string) edge { return edge{from: from, to: to, ours: true} }
	inTest := func(e edge) edge { e.test = true; return e }
	foreign := func(from, to string) edge { return edge{from: from, to: to} }
	for name, tt := range map[string]struct {
		edge edge
		want string // in the message; empty: there is none
	}{
		"queue does not know nodes":               {ours("queue", "node"), "queue may not import node"},
		"nor do its tests":                        {inTest(ours("queue", "node")), "not import node"},
		"nor what is below it":                    {ours("queue/internal/wire", "lock"), "not import lock"},
		"its own parts are its own":               {ours("queue", "queue/lua"), ""},
		"a lower layer is free":                   {ours("queue/queuetest", "queue"), ""},
		"a feature of the store uses the store":   {ours("internal/store/sweepstore", "internal/store"), ""},
		"but no other feature":                    {ours("internal/store/sweepstore", "internal/store/bulkstore"), "sweepstore may not import bulkstore"},
		"it may use the sender":                   {ours("internal/store/bulkstore", "internal/store/sender"), ""},
		"the sender knows no client":              {ours("internal/store/sender", "queue"), `of the higher layer "the client"`},
		"the store knows no claim":                {ours("internal/store", "internal/jobrun"), `of the higher layer "one attempt"`},
		"lock knows no jobs":                      {ours("lock", "queue"), `of the higher layer "the client"`},
		"nor does gossip":                         {ours("cluster", "internal/store"), "higher layer"},
		"the sweeper uses lock":                   {ours("sweeper", "lock"), ""},
		"but not gossip":                          {ours("sweeper", "cluster"), "without a network"},
		"node has its handlers":                   {ours("node", "node/webhook"), ""},
		"a handler does not know the node":        {ours("node/webhook", "node"), "and no node"},
		"nor the lock":                            {ours("node/webhook", "lock"), "not import lock"},
		"the API does not know the node":          {ours("node/internal/api", "node"), "higher layer"},
		"its tests do":                            {inTest(ours("node/internal/api", "node")), ""},
		"chaos reads queue":                       {ours("chaos", "queue"), ""},
		"but shares nothing with the node":        {ours("chaos/check", "node"), "share their faults"},
		"nor do its machines":                     {ours("internal/lab/machines", "node"), "share their faults"},
		"the node does not know the judge":        {ours("node", "chaos/life"), "higher layer"},
		"redistest is at the bottom":              {ours("chaos/redistest", "queue"), "higher layer"},
		"tests may use it":                        {inTest(ours("lock", "chaos/redistest")), ""},
		"programs may not":                        {ours("cmd/kelpie", "chaos/redistest"), "only tests may import chaos/redistest"},
		"nodes do not run on the kit":             {ours("node", "queue/queuetest"), "only tests may import queue/queuetest"},
		"the kit runs on miniredis":               {foreign("queue/queuetest", "github.com/alicebob/miniredis/v2"), ""},
		"the binary may use every part":           {ours("cmd/kelpie", "node/webhook"), ""},
		"nobody imports the binary":               {ours("node", "cmd/kelpie"), "higher layer"},
		"examples use only public packages":       {ours("examples/shop", "internal/store"), "people copy"},
		"a name that begins alike is not below":   {ours("sweeper", "clustering"), ""},
		"memberlist stays in cluster":             {foreign("node", "github.com/hashicorp/memberlist"), "is for cluster, internal/testkit/virtual, node/internal/faulty only"},
		"there it is welcome":                     {foreign("cluster", "github.com/hashicorp/memberlist"), ""},
		"redislock stays in lock":                 {foreign("sweeper", "github.com/bsm/redislock"), "is for lock only"},
		"also in tests":                           {inTest(foreign("sweeper", "github.com/bsm/redislock")), "is for lock only"},
		"no node links a Docker client":           {foreign("node", "github.com/testcontainers/testcontainers-go/wait"), "is for chaos/redistest only"},
		"no node runs on miniredis":               {foreign("node", "github.com/alicebob/miniredis/v2"), "is for cmd/kelpie, chaos/redistest, queue/queuetest, internal/redis/embedded only"},
		"its tests may":                           {inTest(foreign("node", "github.com/alicebob/miniredis/v2")), ""},
		"queue speaks no HTTP":                    {foreign("queue", "net/http"), "is for node, cmd, chaos, test, internal/basics/access, examples only"},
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
	for _, b := range bans {
		if b.why == "" {
			t.Errorf("the ban for %s has no reason", b.from)
		}
	}
	for _, w := range walls {
		if w.why == "" {
			t.Errorf("the wall around %s has no reason", w.what)
		}
	}
}
