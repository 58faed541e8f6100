package report

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"io"
	"strings"
	"testing"

	"github.com/kelpiehq/kelpie/internal/testkit"
)

const (
	node  = "2027-01-15T10:00:00+0000 vm1 kelpie[7]: "
	redis = "2027-01-15T10:00:00+0000 vm1 kelpie-redis[8]: "
)

// collected has a word with SECRET or PAYLOAD for all that must go, and one with KEPT for all that must stay.
var collected = map[string]string{
	"secrets":              "SECRET-of-admin\nredis://kelpie:SECRET1@10.0.0.1\n",
	"versions.txt":         "KEPT-1 SECRET-of-admin klp_SECRET2 redis+sentinel://kelpie:SECRET3@10.0.0.1/m?sentinel_password=SECRET4&KEPT-2",
	"users.acl":            "user KEPT-3 on >SECRET5 #SECRET6 ~* +@all",
	"redis.conf":           "masterauth \"SECRET7\"\nmaxmemory KEPT-4\nuser default on #SECRET8",
	"sentinel.conf":        "sentinel auth-pass kelpie-confirmed SECRET9\nsentinel sentinel-pass SECRET10\nsentinel myid KEPT-5",
	"settings.json":        `[{"setting":"command","value":"a=run --key SECRET11"},{"setting":"queues","value":"KEPT-6"}]`,
	"settings.json.errors": `kelpie: /etc/kelpie/KEPT-14.yaml:7:5: payload "PAYLOAD": is wrong`,
	"nodes.json":           `[{"name":"KEPT-7","breakers":[{"error":"PAYLOAD"}]}]`,
	"doctor.json":          `[{"check":"needs you","status":"warning","found":"PAYLOAD"},{"check":"memory","status":"error","found":"KEPT-8"}]`,
	"node.log": node + `{"job":"PAYLOAD","kind":"KEPT-9","error":"PAYLOAD","stderr":["PAYLOAD"],"message":"KEPT-10: PAYLOAD"}` + "\n" +
		node + `{"error":"KEPT-11 with args beginning with PAYLOAD","message":"Redis fails"}` + "\n" +
		node + `{"outbox":"db","error":"PAYLOAD","message":"KEPT-15"}` + "\n" +
		node + "panic: PAYLOAD\n    PAYLOAD\n" + node + "\t/src/KEPT-12.go:17 +0x1\n" + node + `{"cut":"PAYLOAD` + "\n",
	"redis.log": redis + "8:M 15 Jan 2027 10:00:00.000 * KEPT-13\n" + redis + "argv[3]: 'PAYLOAD'\n" +
		redis + "8:M 15 Jan 2027 10:00:00.000 # Protocol error: PAYLOAD\n",
}

func TestAReportHasNoSecretOrPayload(t *testing.T) {
	t.Parallel()
	var in, out bytes.Buffer
	files, kept := tar.NewWriter(&in), 0
	for name, text := range collected {
		testkit.Check(t, files.WriteHeader(&tar.Header{Name: "../../" + name, Size: int64(len(text))}))
		testkit.Must(io.WriteString(files, text))
		kept += strings.Count(text, "KEPT")
	}
	testkit.Check(t, files.Close())
	a := New(&out)
	testkit.Check(t, a.AddHost("vm1", &in))
	testkit.Check(t, a.Close())
	text := string(testkit.Must(io.ReadAll(testkit.Must(gzip.NewReader(&out)))))
	if strings.Contains(text, "SECRET") || strings.Contains(text, "PAYLOAD") || strings.Count(text, "KEPT") != kept || !strings.Contains(text, "kelpie-report/vm1/node.log") {
		t.Errorf("got\n%s", strings.ReplaceAll(text, "\x00", ""))
	}
}
