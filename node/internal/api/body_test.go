package api_test

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/testkit"
)

// Each line of the file has a call, its body and the answer.
func TestAWrongBodyIsRefusedWithItsFault(t *testing.T) {
	t.Parallel()
	c := newSite(t).start("n1")
	type refusal struct {
		Call, Body, Detail string
		Errors             []struct{ Location, Message string }
	}
	for line := range strings.Lines(string(must(os.ReadFile("testdata/refusals.jsonl")))) {
		var want refusal
		check(t, json.Unmarshal([]byte(line), &want))
		got := refusal{Call: want.Call, Body: want.Body}
		check(t, json.Unmarshal([]byte(c.do(want.Call, want.Body).want(422).body), &got))
		if fmt.Sprint(got) != fmt.Sprint(want) {
			t.Errorf("got %v\nwant %v", got, want)
		}
	}
}

func TestARefusalNamesOnlyFieldsOfTheBody(t *testing.T) {
	t.Parallel()
	c := newSite(t).start("n1")
	c.do("POST /v1/queues/a/jobs/1/edit", `{"set_priority":1.0}`).want(422, `"location":"body.set_priority"`, `"set_priority: number 1.0 is not of the type int"`)
}

func TestLimitsComeBeforeTheWork(t *testing.T) {
	t.Parallel()
	c := newSite(t).start("n1")
	c.do("POST /v1/lease/settle", "["+strings.Repeat("{},", 100)+"{}]").want(422, "101 leases: one call takes at most 100")
	c.do("POST /v1/lease", `{"queues":["a"],"max":1,"MAX":101}`).want(422, "max: expected number <= 100")
	c.do("POST /v1/lease", `{"queues":[`+strings.Repeat(`"a",`, 100)+`"a"],"queues":["a"]}`).want(422, "queues: expected array length <= 100")
	c.do("POST /v1/queues/mail/jobs", `{"kind":"a"}`).want(201)
	c.do("POST /v1/queues/mail/waiting/remove", `{"kind":"`+strings.Repeat("b,", 999)+`a"}`).want(200, `"jobs":1`)
	c.do("POST /v1/queues/mail/waiting/remove", `{"kind":"`+strings.Repeat("b,", 1000)+`a"}`).want(422, "kind: 1001 values; a filter takes at most 1000")
	c.do("GET /v1/dead/groups?reason="+strings.Repeat(",", 1000), "").want(422, "query.reason", "at most 1000")

	lease := c.do("POST /v1/lease", `{"queues":["mail"],"wait":"30s","lease":"1h"}`).want(200)
	log := strings.Repeat(`"old",`, 500) + `"first \"kept\""` + strings.Repeat(` , "]"`, 19)
	c.do("POST /v1/lease/heartbeat", `[{"lease":"`+lease.field("lease")+`","log":[`+log+`]}]`).want(200)
	c.do("GET /v1/jobs/"+lease.field("id"), "").want(200, `"log":["first \"kept\""`+strings.Repeat(`,"]"`, 19)+"]")
}

// upload sends a request with these last headers and this part of a body. Then it closes its
// side of the connection, or it waits.
func (c client) upload(call, rest string, closes bool) answer {
	conn := must(net.Dial("tcp", strings.TrimPrefix(c.url, "http://"))).(*net.TCPConn)
	defer conn.Close()
	check(c.t, conn.SetDeadline(time.Now().Add(3*patience)))
	must(fmt.Fprintf(conn, "%s HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer %s\r\n%s", call, c.token, rest))
	if closes {
		check(c.t, conn.CloseWrite())
	}
	res := must(http.ReadResponse(bufio.NewReader(conn), nil))
	return answer{c.t, call, res.StatusCode, res.Header, string(must(io.ReadAll(res.Body)))}
}

const partOfABody = "Content-Length: 99\r\n\r\n{\"kind\":\"a"

func TestABrokenUploadCanBeRepeated(t *testing.T) {
	t.Parallel()
	c := newSite(t).start("n1")
	const chunked = "Transfer-Encoding: chunked\r\n\r\n"
	for _, call := range []string{"POST /v1/lease/settle", "POST /v1/queues/mail/jobs", "POST /v1/jobs", "POST /v1/flows", "POST /v1/nodes/n1/drain"} {
		c.problem(c.upload(call, partOfABody, true), 503, "interrupted", "did not arrive")
		c.problem(c.upload(call, chunked+"9\r\n{\"k", true), 503, "interrupted", "did not arrive")
		c.problem(c.upload(call, chunked+"no length\r\n", true), 422, "bad-input", "cannot be read")
	}
	c.upload("POST /login", "Content-Type: application/x-www-form-urlencoded\r\n"+partOfABody, true).want(408, "Send it again")
}

func TestAStalledUploadCanBeRepeated(t *testing.T) {
	testkit.Slow(t)
	t.Parallel()
	c := newSite(t).start("n1")
	c.problem(c.upload("POST /v1/lease/settle", partOfABody, false), 503, "interrupted", "timeout")
}
