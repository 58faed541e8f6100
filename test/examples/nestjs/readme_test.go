package nestjs

import (
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/kelpiehq/kelpie/chaos/app"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue/outbox"
)

// command returns a command of the README, for the binary of the tests.
func command(t *testing.T, pattern string) string {
	t.Helper()
	found := regexp.MustCompile(pattern).FindString(read("../../../examples/nestjs/README.md"))
	if found == "" {
		t.Fatalf("the README has no command %s", pattern)
	}
	return strings.Replace(found, "npx kelpie", `"$KELPIE_BINARY"`, 1)
}

func TestAChaosRunPasses(t *testing.T) {
	s := openShop(t)
	s.node.Kill() // the run has its own relays
	dir := filepath.Join(t.TempDir(), "report")
	run := command(t, `npx kelpie chaos app (.*\\\n)*.*`)
	run += " --start-timeout 2m --report " + dir + " --seed " + cmp.Or(os.Getenv("KELPIE_TEST_SEED"), "1")
	t.Log(s.awaitExit(s.start("chaos", run), 0))
	var r app.Report
	testkit.Check(t, json.Unmarshal([]byte(read(filepath.Join(dir, "report.json"))), &r))
	if r.Verdict != "PASS" || len(r.Faults) == 0 || len(r.RanAgain) < 60 || s.count("orders") != 60 {
		t.Errorf("%s after %d faults, %d jobs that ran again and %d orders", r.Verdict, len(r.Faults), len(r.RanAgain), s.count("orders"))
	}

	testkit.Must(s.db.Exec(`INSERT INTO payments (SELECT 'again', id, 1 FROM orders LIMIT 1) UNION SELECT 'stray', gen_random_uuid(), 1`))
	out := s.awaitExit(s.start("check", "node dist/chaos/check.js"), 1)
	if !strings.Contains(out, "with 2 payments") || !strings.Contains(out, "was rolled back") {
		t.Errorf("the check misses a planted payment:\n%s", out)
	}
}

func TestTheUnitTestsPass(t *testing.T) {
	s := openShopAlone(t) // "npm test" compiles again, so a program that starts meanwhile could load an empty file
	out := s.awaitExit(s.start("test", command(t, "npm test")), 0)
	if !regexp.MustCompile(`pass [1-9]\d+\n`).MatchString(out) {
		t.Errorf("too few tests have run:\n%s", out)
	}
	if s.count("pg_namespace WHERE nspname LIKE 'test%'") != 0 || s.count("orders") != 0 {
		t.Error("the tests have left data")
	}
}

func TestTheScheduleIsSyncedAndItsJobRuns(t *testing.T) {
	s := openShop(t)
	s.awaitExit(s.start("sync", command(t, `npm run schedules -- --revision \d+`)), 0)
	s.startWorker("worker")
	redis := s.awaitLog(s.node, `"redis":"(redis://[^"]+)"`)
	s.awaitExit(s.start("trigger", `"$KELPIE_BINARY" schedules run daily-sales`, "KELPIE_REDIS="+redis), 0)
	s.await("the report is sent", func() bool { return s.count("mails WHERE subject = 'Orders in 24 hours: 0'") == 1 })
}

func TestWrongSettingsAreNamed(t *testing.T) {
	s := openShop(t)
	testkit.Must(s.db.Exec("CREATE DATABASE empty"))
	url := func(old, new string) string { return "DATABASE_URL=" + strings.Replace(s.postgres.URL, old, new, 1) }
	for i, tt := range []struct{ program, setting, want string }{
		{"main", "DATABASE_URL=", "DATABASE_URL: must be a URL"},
		{"worker", url("postgres:", "mysql:"), "DATABASE_URL: must be a URL"},
		{"worker", url("admin:", "admin:x"), "DATABASE_URL: password authentication failed"},
		{"worker", url("/postgres?", "/shpo?"), `DATABASE_URL: database "shpo" does not exist`},
		{"main", url("/postgres?", "/empty?"), `DATABASE_URL: relation "orders" does not exist; run schema.sql`},
		{"main", "PORT=http", "PORT http: must be a whole number"},
		{"worker", "CONCURRENCY=0", "CONCURRENCY 0: must be a whole number from 1"},
		{"worker", "KELPIE_API=" + strings.TrimPrefix(s.api, "http://"), "KELPIE_API: must be"},
		{"worker", "KELPIE_HEALTH=yes", "KELPIE_HEALTH yes: must be"},
	} {
		out := s.awaitExit(s.start(fmt.Sprint("wrong-", i), "exec node dist/src/"+tt.program+".js", tt.setting), 78)
		if !strings.Contains(out, tt.want) || strings.Contains(out, s.postgres.Password) {
			t.Errorf("%s: want %q and no password:\n%s", tt.setting, tt.want, out)
		}
	}

	s.postgres.Stop() // a restart can help here
	if out := s.awaitExit(s.startWorker("early"), 1); !strings.Contains(out, "DATABASE_URL: connect ECONNREFUSED") {
		t.Errorf("a start without PostgreSQL:\n%s", out)
	}
}

func TestTheSchemaHasTheOutboxTable(t *testing.T) {
	t.Parallel()
	if want := testkit.Must(outbox.Table{Dialect: outbox.Postgres}.Schema()); !strings.Contains(read("../../../examples/nestjs/schema.sql"), want) {
		t.Errorf("schema.sql lacks:\n%s", want)
	}
}

func TestTheGuideShowsCodeOfTheExample(t *testing.T) {
	t.Parallel()
	compact := func(s string) string { return strings.Join(strings.Fields(s), " ") }
	source := ""
	for _, pattern := range []string{"src/*.ts", "src/*/*.ts", "test/*.ts"} {
		for _, name := range testkit.Must(filepath.Glob("../../../examples/nestjs/" + pattern)) {
			source += compact(read(name))
		}
	}
	for _, block := range strings.Split(read("../../../docs/guides/nestjs.md"), "```ts\n")[1:] {
		if code, _, _ := strings.Cut(block, "```"); !strings.Contains(source, compact(code)) {
			t.Errorf("the example lacks this block of docs/guides/nestjs.md:\n%s", code)
		}
	}
}
