// Package shop runs the example shop as a process on a real Redis. It has its own folder,
// because people copy that of the shop. KELPIE_TEST_SHOP names a program that is already built.
package shop

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/chaos/process"
	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/store/nodestore"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
)

func TestMain(m *testing.M) { redistest.Main(m) }

// shop is a running process of the example.
type shop struct {
	*process.Child
	t       *testing.T
	address string
}

func must[T any](v T, err error) T { return testkit.Must(v, err) }

func buildShop(t *testing.T) string {
	program := os.Getenv("KELPIE_TEST_SHOP")
	if program == "" {
		program = filepath.Join(t.TempDir(), "shop")
		if out, err := exec.Command("go", "build", "-o", program, "../../../examples/shop").CombinedOutput(); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
	}
	return program
}

func startShop(t *testing.T, program, redis, db string) *shop {
	group := must(process.Open(process.Options{}))
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(group.LogTails())
		}
		_ = group.Close()
	})
	s := &shop{t: t, Child: must(group.Start(process.Command{
		Name: "shop", Program: program, Env: []string{"SHOP_PASSWORD=secret"},
		Args: []string{"-redis", redis, "-db", db, "-listen", "127.0.0.1:0", "-gossip", "127.0.0.1:0"},
	}))}
	s.address = s.awaitLog(`listening url=http://(\S+)\n`)[1]
	return s
}

func (s *shop) awaitLog(pattern string) (match []string) {
	s.t.Helper()
	redistest.Eventually(s.t, "the log has "+pattern, func() bool {
		match = regexp.MustCompile(pattern).FindStringSubmatch(s.LogTail(1000) + "\n")
		return match != nil
	})
	return match
}

// send makes a request and checks its status. A request with a body is a POST.
func (s *shop) send(password, path, body string, status int) *http.Response {
	s.t.Helper()
	method := http.MethodGet
	if body != "" {
		method = http.MethodPost
	}
	r := must(http.NewRequestWithContext(s.t.Context(), method, "http://"+s.address+path, strings.NewReader(body)))
	r.Close = true
	r.SetBasicAuth("admin", password)
	response := must(http.DefaultClient.Do(r))
	if response.StatusCode != status {
		s.t.Fatalf("%s %s: %s, want %d: %s", method, path, response.Status, status, text(response))
	}
	return response
}

func text(r *http.Response) string {
	defer r.Body.Close()
	return string(must(io.ReadAll(r.Body)))
}

func TestTheShopOnARealRedis(t *testing.T) {
	redis := redistest.Dedicated(t)
	client := must(queue.New(redis.Client(t), queue.Options{}))
	defer client.Close()
	program, db := buildShop(t), filepath.Join(t.TempDir(), "shop.db")
	s := startShop(t, program, redis.URL(), db)

	text(s.send("", "/orders", `{"order":17,"to":"ada@example.org"}`, http.StatusAccepted))
	text(s.send("", "/orders", `{"order":18,"to":"nobody"}`, http.StatusAccepted))
	text(s.send("", "/orders", `{"order":`, http.StatusBadRequest))
	s.awaitLog("invoice for order 17 to ada@example.org")
	s.awaitLog("attempt ended kind=invoice.send job=invoice-17")
	s.awaitLog("attempt failed job=invoice-18 reason=refused last=true")
	text(s.send("", "/livez", "", http.StatusOK))

	for path, want := range map[string]string{
		"/admin/jobs": `href="/admin/jobs/`,
		"/admin/jobs/v1/queues/mail/jobs/invoice-18": "is no address",
		"/admin/metrics": `kelpie_attempts_total{kind="invoice.send",outcome="completed",queue="mail"} 1`,
	} {
		text(s.send("wrong", path, "", http.StatusUnauthorized))
		redistest.Eventually(t, path+" has "+want, func() bool { return strings.Contains(text(s.send("secret", path, "", http.StatusOK)), want) })
	}

	// An open stream does not delay the stop, and an order that outlasts the node gets its invoice at the next start.
	defer s.send("secret", "/admin/jobs/v1/events", "", http.StatusOK).Body.Close()
	const late = `{"order":19,"to":"ada@example.org"}`
	conn := must(net.Dial("tcp", s.address))
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(time.Minute))
	answers := bufio.NewReader(conn)
	must(fmt.Fprintf(conn, "POST /orders HTTP/1.1\r\nHost: shop\r\nExpect: 100-continue\r\nContent-Length: %d\r\n\r\n", len(late)))
	text(must(http.ReadResponse(answers, nil))) // the handler has begun to read
	s.Term()
	redistest.Eventually(t, "the node has left", func() bool { return len(must(nodestore.Of(client).Nodes(t.Context()))) == 0 })
	must(io.WriteString(conn, late))
	if r := must(http.ReadResponse(answers, nil)); r.StatusCode != http.StatusAccepted {
		t.Errorf("the last order: %s: %s", r.Status, text(r))
	}
	redistest.Eventually(t, "the shop has ended", s.HasEnded)
	if s.Err() != nil {
		t.Errorf("the shop ended with %v", s.Err())
	}
	startShop(t, program, redis.URL(), db).awaitLog("invoice for order 19")
}

func TestGoRedisPrintsNothingWhileRedisIsAway(t *testing.T) {
	dir := t.TempDir()
	s := startShop(t, buildShop(t), "unix://"+filepath.Join(dir, "none"), filepath.Join(dir, "shop.db"))
	s.awaitLog("Redis is not reachable")
	if log := s.LogTail(1000); regexp.MustCompile(`(?m)^redis: `).MatchString(log) {
		t.Errorf("the log has lines of go-redis:\n%s", log)
	}
}
