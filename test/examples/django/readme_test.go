package django

import (
	"cmp"
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/kelpiehq/kelpie/chaos/app"
	"github.com/kelpiehq/kelpie/internal/testkit"
)

func TestTheFirstOrdersGetTheirMails(t *testing.T) {
	s := startShop(t)
	worker := s.start("worker", s.find("README.md", `(python manage.py kelpie_worker --reload)`))
	web := s.awaitLog(s.start("web", "python manage.py runserver 127.0.0.1:0"), `server at http://(\S+)/`)
	orders := s.find("README.md", "(order\\(\\) { curl localhost:8000[^`]*)")
	if out := s.run(strings.ReplaceAll(orders, "localhost:8000", web)); !strings.Contains(out, "piano is sold out") || !strings.Contains(out, `"cents": 900,`) {
		t.Errorf("the answers lack the refused order or the stored one:\n%s", out)
	}
	s.awaitLog(worker, `(Paid: receipt-a1)`)
	s.awaitLog(worker, `(Order \d+ has failed)`)
}

func TestTheUnitTestsPassAndTheMigrationsAreComplete(t *testing.T) {
	s := newShop(t)
	t.Log(s.run("python manage.py makemigrations --check --dry-run && python -m pytest -q -W error"))
}

func TestTheChaosRunPasses(t *testing.T) {
	s := newShop(t)
	command := s.find("README.md", `(?m)^(python manage.py migrate && kelpie chaos app (.*\\\n)*.*)$`)
	t.Log(s.run(command + " --start-timeout 2m --report report --seed " + cmp.Or(os.Getenv("KELPIE_TEST_SEED"), "1")))
	var r app.Report
	testkit.Check(t, json.Unmarshal(must(os.ReadFile(filepath.Join(s.dir, "report", "report.json"))), &r))
	if r.Verdict != "PASS" || len(r.Faults) == 0 || len(r.RanAgain) < 180 {
		t.Errorf("%s after %d faults and %d jobs that ran again", r.Verdict, len(r.Faults), len(r.RanAgain))
	}

	must(s.db.Exec("DELETE FROM orders_payment WHERE receipt = 'receipt-chaos-7'"))
	if out, code := s.try("python -m chaos.check"); code != 1 || !strings.Contains(out, "order chaos-7 has 0 payments") {
		t.Errorf("the check misses a lost payment: exit code %d\n%s", code, out)
	}
}

func TestEachAppHasItsOwnScheduledCleanup(t *testing.T) {
	s := startShop(t)
	must(s.db.Exec(`
		INSERT INTO orders_order (reference, email, product_id, quantity, cents, confirmed, created_at)
		VALUES ('old', 'ada@example.org', 'tea', 1, 450, true, now() - interval '2 years');
		INSERT INTO reports_report (job_id, complete, created_at) VALUES ('old', true, now() - interval '2 months')`))
	s.run(s.find("README.md", `(python manage.py kelpie_schedules sync .*)`))
	s.startWorker("worker")
	for name, done := range map[string]string{
		"orders.tasks.cleanup":  "orders_order WHERE email = ''",
		"reports.tasks.cleanup": "generate_series(1, 1) WHERE NOT EXISTS (SELECT FROM reports_report WHERE job_id = 'old')",
		"reports.tasks.build":   "generate_series(1, 1) WHERE EXISTS (SELECT FROM reports_report WHERE complete AND job_id != 'old')",
	} {
		s.run("python manage.py shell -c 'from kelpie.django import app; app.request(\"POST\", \"/v1/schedules/" + name + "/run\")'")
		s.awaitCount(1, done)
	}
}

func TestAWrongSettingIsNamed(t *testing.T) {
	s := newShop(t)
	changed := func(from, to string) string { return "DATABASE_URL=" + strings.Replace(s.postgres.URL, from, to, 1) }
	const worker = "python manage.py kelpie_worker --burst"
	for _, tt := range []struct{ setting, want string }{
		{"SECRET_KEY=", "must be set"},
		{"DATABASE_URL=", "must be set"},
		{changed("postgres://", "mysql://"), "must be like"},
		{changed("/postgres?", "?"), "must be like"},
		{changed(":"+s.postgres.Port, ":port"), "must be like"},
		{changed("sslmode", "sslmod"), "must be like"},
		{changed("=disable", "=maybe"), "sslmode"},
		{changed("/postgres?", "/shp?"), `"shp" does not exist`},
		{changed("@", "x@"), "authentication failed"},
		{"KELPIE_API=ftp://127.0.0.1:" + s.postgres.Port, "http"},
	} {
		name, _, _ := strings.Cut(tt.setting, "=")
		out, code := s.try(worker, tt.setting)
		if code != 78 || !strings.Contains(out, name) || !strings.Contains(out, tt.want) {
			t.Errorf("%s: exit code %d, want 78 and an error with %s and %q:\n%s", tt.setting, code, name, tt.want, out)
		}
		if strings.Contains(out, "Traceback") || strings.Contains(out, s.postgres.Password) {
			t.Errorf("%s: the error has a traceback or the password:\n%s", tt.setting, out)
		}
	}

	s.postgres.Stop()
	if out, code := s.try(worker); code != 75 || !strings.Contains(out, "DATABASE_URL") {
		t.Errorf("without the database: exit code %d, want 75, after which systemd tries again:\n%s", code, out)
	}
}
