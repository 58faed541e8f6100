package root

import (
	"database/sql"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/internal/ops/input"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/node/dashboard"
	"github.com/kelpiehq/kelpie/queue"
	"github.com/kelpiehq/kelpie/queue/outbox"
)

// The row "growth_rule" takes the place of "backoff", so only the new row can carry the value. The test
// changes the table, and must not run in parallel.
func TestANewRowOfOptionsReachesEveryWayIn(t *testing.T) {
	before := input.Options
	t.Cleanup(func() { input.Options = before })
	i := slices.IndexFunc(before, func(o input.Option) bool { return o.Name == "backoff" })
	row := input.Option{Name: "growth_rule", In: input.InJob | input.InStep | input.InSchedule, Help: "a new option", Value: before[i].Value}
	input.Options = slices.Concat(before[:i], before[i+1:], []input.Option{row})

	server := redistest.Dedicated(t)
	t.Setenv("KELPIE_REDIS", server.URL())
	t.Setenv("KELPIE_CONFIG", "off")
	c := testkit.Must(queue.New(server.Client(t), queue.Options{}))
	defer c.Close()
	contains := func(text, want string) {
		t.Helper()
		if !strings.Contains(text, want) {
			t.Errorf("%q is missing in:\n%s", want, text)
		}
	}
	const field, stored = `"growth_rule":"constant"`, `"backoff":"constant"`

	contains(kelpie(t, "", "enqueue", "--help"), "--growth-rule GROWTH")
	contains(kelpie(t, "", "enqueue", "--help"), "growth_rule")
	contains(kelpie(t, "", "__complete", "enqueue", "--growth-rule", "c"), "constant\n")
	kelpie(t, "", "enqueue", "--kind", "a", "--id", "flag", "--growth-rule", "constant")
	kelpie(t, `{"kind":"a","id":"file",`+field+`}`, "enqueue", "--file", "-")
	kelpie(t, "", "schedules", "set", "flag", "--cron", "@daily", "--kind", "a", "--growth-rule", "constant")
	config := filepath.Join(t.TempDir(), "kelpie.yaml")
	testkit.Check(t, os.WriteFile(config, []byte("schedules: [{name: s, cron: '@daily', kind: a, growth_rule: constant}]"), 0o600))
	kelpie(t, "", "config", "check", "--config", config)

	call := apiOf(t, c)
	schema := `"growth_rule":{"type":"string","description":"A new option.","enum":["quadratic","exponential","constant"]}`
	if n := strings.Count(call("GET", "/openapi.json", ""), schema); n != 4 {
		t.Errorf("the schema is in %d bodies, want a job, a step, a schedule and a synced schedule", n)
	}
	call("POST", "/v1/queues/default/jobs", `{"kind":"a","id":"http",`+field+`}`)
	call("POST", "/v1/flows", `{"step":"a","kind":"a",`+field+`}`)
	contains(call("PUT", "/v1/schedules/http", `{"cron":"@daily","kind":"a",`+field+`}`), stored)
	contains(call("GET", "/v1/schedules/flag", ""), stored)

	column := relay(t, c, queue.Request{Kind: "a", JobOptions: queue.JobOptions{ID: "outbox", Backoff: queue.Backoff{Growth: queue.Constant}}})
	contains(column, field)
	for _, id := range []string{"flag", "file", "http", "outbox"} {
		contains(call("GET", "/v1/jobs/"+id, ""), stored)
	}
}

// kelpie runs a command that must succeed, and returns its stdout.
func kelpie(t *testing.T, stdin string, args ...string) string {
	t.Helper()
	var out, errOut strings.Builder
	if code := cli.Main(New(), args, strings.NewReader(stdin), &out, &errOut); code != 0 {
		t.Fatalf("kelpie %q: exit code %d\n%s", args, code, &errOut)
	}
	return out.String()
}

// apiOf returns a function that makes a call which must succeed, and returns its answer.
func apiOf(t *testing.T, c *queue.Client) func(method, path, body string) string {
	h := testkit.Must(dashboard.Mount(c, dashboard.MountOptions{Authorize: func(*http.Request) dashboard.User {
		return dashboard.User{Roles: []dashboard.Role{dashboard.Read, dashboard.Operate, dashboard.Enqueue}}
	}}))
	t.Cleanup(h.Close)
	return func(method, path, body string) string {
		t.Helper()
		w := httptest.NewRecorder()
		if h.ServeHTTP(w, httptest.NewRequest(method, path, strings.NewReader(body))); w.Code >= 300 {
			t.Fatalf("%s %s: %d %s", method, path, w.Code, w.Body)
		}
		return w.Body.String()
	}
}

// relay sends a job through an outbox in SQLite, and returns the column options of its row.
func relay(t *testing.T, c *queue.Client, r queue.Request) (column string) {
	table := outbox.Table{Dialect: outbox.SQLite, Name: "outbox"}
	db := testkit.Must(sql.Open("sqlite", filepath.Join(t.TempDir(), "app.db")))
	defer db.Close()
	testkit.Must(db.Exec(testkit.Must(table.Schema())))
	testkit.Must(table.Enqueue(t.Context(), db, r))
	testkit.Check(t, db.QueryRow("SELECT options FROM outbox").Scan(&column))
	testkit.Check(t, testkit.Must(outbox.NewRelay(db, table, c, outbox.RelayOptions{})).Flush(t.Context()))
	return column
}
