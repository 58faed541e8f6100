// Package nestjs runs examples/nestjs on PostgreSQL. It has its own folder, because people copy
// that of the example. ".ci/run nestjs-example" builds the example, and names it in KELPIE_TEST_NESTJS.
package nestjs

import (
	"database/sql"
	"encoding/json"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	_ "github.com/jackc/pgx/v5/stdlib"

	"github.com/kelpiehq/kelpie/chaos/process"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/internal/testkit/testdb"
)

// shop is the built example with a database of its own.
type shop struct {
	t        *testing.T
	dir      string
	postgres *testdb.Server
	db       *sql.DB
	group    *process.Group
	node     *process.Child
	api      string // of the node
}

func read(name string) string { return string(testkit.Must(os.ReadFile(name))) }

// openShop makes the test a parallel one, and starts a database and a node for it.
func openShop(t *testing.T) *shop {
	t.Parallel()
	return openShopAlone(t)
}

// openShopAlone is openShop for a test that changes the example's folder, which all tests share.
func openShopAlone(t *testing.T) *shop {
	dir := os.Getenv("KELPIE_TEST_NESTJS")
	if dir == "" {
		t.Skip("needs the built example: run .ci/run nestjs-example")
	}
	open := func(url string) (*sql.DB, error) { return sql.Open("pgx", url) }
	s := &shop{t: t, dir: dir, postgres: testdb.Postgres(t, open), group: testdb.Group(t)}
	s.db = testkit.Must(open(s.postgres.URL))
	s.db.SetMaxIdleConns(0) // a restart would break them
	t.Cleanup(func() { _ = s.db.Close() })
	testkit.Must(s.db.Exec(read(filepath.Join(dir, "schema.sql"))))

	s.node = s.start("node", `exec "$KELPIE_BINARY" dev --outbox "$DATABASE_URL" --json --http 127.0.0.1:0`)
	s.api = s.awaitLog(s.node, `"api":"([^"]+)"`)
	return s
}

// start runs a shell command in the folder of the example.
func (s *shop) start(name, command string, env ...string) *process.Child {
	env = append([]string{
		"DATABASE_URL=" + s.postgres.URL, "KELPIE_API=" + s.api, "KELPIE_BINARY=" + os.Getenv("KELPIE_TEST_BINARY"),
		"KELPIE_CONFIG=off", "PORT=0", "CONCURRENCY=", "NO_COLOR=1",
	}, env...)
	return testkit.Must(s.group.Start(process.Command{Name: name, Program: "sh", Args: []string{"-c", command}, Env: env, Dir: s.dir}))
}

// awaitExit checks the exit code of a process, and returns its output.
func (s *shop) awaitExit(c *process.Child, want int) string {
	s.t.Helper()
	s.await(c.Name()+" ends", c.HasEnded)
	code := 0
	if exit, ok := c.Err().(interface{ ExitCode() int }); ok {
		code = exit.ExitCode()
	}
	if code != want {
		s.t.Fatalf("%s ended with the code %d, want %d:\n%s", c.Name(), code, want, read(c.Log()))
	}
	return read(c.Log())
}

func (s *shop) await(what string, done func() bool) {
	s.t.Helper()
	for deadline := time.Now().Add(5 * time.Minute); !done(); time.Sleep(100 * time.Millisecond) {
		if time.Now().After(deadline) {
			s.t.Fatalf("not within 5 minutes: %s", what)
		}
	}
}

// awaitLog returns the first group of the pattern.
func (s *shop) awaitLog(c *process.Child, pattern string) string {
	s.t.Helper()
	var match []string
	s.await(c.Name()+" logs "+pattern, func() bool {
		match = regexp.MustCompile(pattern).FindStringSubmatch(read(c.Log()))
		if match == nil && c.HasEnded() {
			s.t.Fatalf("%s has ended: %v", c.Name(), c.Err())
		}
		return match != nil
	})
	return match[1]
}

func (s *shop) count(from string) (n int) {
	s.t.Helper()
	testkit.Check(s.t, s.db.QueryRow("SELECT count(*) FROM "+from).Scan(&n))
	return n
}

// call makes a request, and decodes the answer. With a body it is a POST. The status is 0 without an answer.
func call(url, body string, answer any) (status int) {
	method := http.MethodGet
	if body != "" {
		method = http.MethodPost
	}
	request := testkit.Must(http.NewRequest(method, url, strings.NewReader(body)))
	request.Header.Set("Content-Type", "application/json")
	response, err := (&http.Client{Timeout: 2 * time.Minute}).Do(request)
	if err != nil {
		return 0
	}
	defer response.Body.Close()
	if answer != nil {
		testkit.NoError(json.Unmarshal(testkit.Must(io.ReadAll(response.Body)), answer))
	}
	return response.StatusCode
}
