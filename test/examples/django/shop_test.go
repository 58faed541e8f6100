// Package django runs examples/django on PostgreSQL. It has its own folder, because people
// copy that of the example. ".ci/run django-example" installs what it needs.
package django

import (
	"database/sql"
	"encoding/json"
	"errors"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"
	"time"

	_ "github.com/jackc/pgx/v5/stdlib"

	"github.com/kelpiehq/kelpie/chaos/process"
	"github.com/kelpiehq/kelpie/internal/ops/view"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/internal/testkit/testdb"
)

// python has Django and the installed client.
var python = os.Getenv("KELPIE_TEST_DJANGO")

// shop is a copy of the example with its own database.
type shop struct {
	*testing.T
	dir      string
	env      []string
	group    *process.Group
	postgres *testdb.Server
	db       *sql.DB
	api      string
}

func must[T any](v T, err error) T { return testkit.Must(v, err) }

func openDatabase(url string) (*sql.DB, error) { return sql.Open("pgx", url) }

// newShop returns a shop with an empty database. No node runs yet.
func newShop(t *testing.T) *shop {
	if python == "" {
		t.Skip("needs Django and the installed client: run .ci/run django-example")
	}
	t.Parallel()
	s := &shop{T: t, dir: t.TempDir(), postgres: testdb.Postgres(t, openDatabase), group: testdb.Group(t)}
	testkit.Check(t, os.CopyFS(s.dir, os.DirFS("../../../examples/django")))
	bin := t.TempDir()
	testkit.Check(t, os.Symlink(os.Getenv("KELPIE_TEST_BINARY"), filepath.Join(bin, "kelpie")))
	s.db = must(openDatabase(s.postgres.URL))
	s.db.SetMaxIdleConns(0) // they would not outlive a restart
	t.Cleanup(func() { _ = s.db.Close() })
	s.env = []string{
		"PATH=" + bin + ":" + filepath.Dir(python) + ":" + os.Getenv("PATH"),
		"DATABASE_URL=" + s.postgres.URL, "SECRET_KEY=test", "PYTHONUNBUFFERED=1", "KELPIE_CONFIG=off", "no_proxy=127.0.0.1",
		"HOME=" + t.TempDir(),                            // gunicorn puts a socket there
		"KELPIE_API=http://127.0.0.1:" + s.postgres.Port, // no node answers there, so nothing reaches another one
	}
	return s
}

// startShop also migrates, and starts a node that relays the outbox.
func startShop(t *testing.T) *shop {
	s := newShop(t)
	s.run("python manage.py migrate && python manage.py loaddata products")
	node := s.start("node", `kelpie dev --outbox "$DATABASE_URL" --json --http 127.0.0.1:0`)
	s.api = s.awaitLog(node, `"api":"([^"]+)"`)
	s.env = append(s.env, "KELPIE_API="+s.api)
	return s
}

// try runs a command to its end, and returns its output and exit code.
func (s *shop) try(command string, env ...string) (string, int) {
	s.Helper()
	cmd := exec.CommandContext(s.Context(), "timeout", "10m", "sh", "-c", command)
	cmd.Dir, cmd.Env = s.dir, append(append(os.Environ(), s.env...), env...)
	out, err := cmd.CombinedOutput()
	if exit := (*exec.ExitError)(nil); !errors.As(err, &exit) {
		testkit.Check(s, err)
	}
	return string(out), cmd.ProcessState.ExitCode()
}

func (s *shop) run(command string) string {
	s.Helper()
	out, code := s.try(command)
	if code != 0 {
		s.Fatalf("%s: exit code %d\n%s", command, code, out)
	}
	return out
}

func (s *shop) start(name, command string) *process.Child {
	return must(s.group.Start(process.Command{Name: name, Program: "sh", Args: []string{"-c", "exec " + command}, Env: s.env, Dir: s.dir}))
}

// startWorker runs the command of the unit for systemd.
func (s *shop) startWorker(name string) *process.Child {
	return s.start(name, s.find("deploy/shop-worker.service", `ExecStart=\S+/(python .*)`))
}

// find returns the first group of a pattern in a file of the example.
func (s *shop) find(file, pattern string) string {
	s.Helper()
	match := regexp.MustCompile(pattern).FindSubmatch(must(os.ReadFile(filepath.Join(s.dir, file))))
	if match == nil {
		s.Fatalf("%s lacks %s", file, pattern)
	}
	return string(match[1])
}

func (s *shop) await(what string, done func() bool) {
	s.Helper()
	for deadline := time.Now().Add(3 * time.Minute); !done(); time.Sleep(200 * time.Millisecond) {
		if time.Now().After(deadline) {
			s.Fatalf("not within 3 minutes: %s", what)
		}
	}
}

// awaitLog returns the first group of the pattern.
func (s *shop) awaitLog(c *process.Child, pattern string) string {
	s.Helper()
	var match [][]byte
	s.await("the log has "+pattern, func() bool {
		if c.HasEnded() {
			s.Fatalf("%s has ended: %v", c.Name(), c.Err())
		}
		match = regexp.MustCompile(pattern).FindSubmatch(must(os.ReadFile(c.Log())))
		return match != nil
	})
	return string(match[1])
}

func (s *shop) count(from string) (n int64) {
	s.Helper()
	testkit.Check(s, s.db.QueryRow("SELECT count(*) FROM "+from).Scan(&n))
	return n
}

func (s *shop) awaitCount(want int64, from string) {
	s.Helper()
	s.await("the rows of "+from, func() bool { return s.count(from) == want })
}

// block runs a statement that takes a lock, calls work, and returns when a query waits for the lock.
func (s *shop) block(statement string, work func()) (release func()) {
	s.Helper()
	tx := must(s.db.BeginTx(s.Context(), nil))
	must(tx.Exec(statement))
	work()
	s.await("a task waits for the lock", func() bool { return s.count("pg_locks WHERE NOT granted") > 0 })
	return func() { _ = tx.Rollback() }
}

func (s *shop) get(path string, into any) {
	s.Helper()
	response := must(http.Get(s.api + path))
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		s.Fatalf("GET %s: %s", path, response.Status)
	}
	testkit.Check(s, json.NewDecoder(response.Body).Decode(into))
}

// awaitCompleted waits until a queue has completed so many jobs, and checks that it had no others.
func (s *shop) awaitCompleted(queue string, jobs int64) view.Totals {
	s.Helper()
	var q struct {
		Dead   int64
		Totals view.Totals
	}
	s.await("the jobs of "+queue+" have ended", func() bool {
		s.get("/v1/queues/"+queue, &q)
		return q.Totals.Completed >= jobs || q.Dead > 0
	})
	if q.Totals.Enqueued != jobs || q.Totals.Completed != jobs {
		s.Fatalf("queue %s has the totals %+v, want %d jobs that all completed", queue, q.Totals, jobs)
	}
	return q.Totals
}
