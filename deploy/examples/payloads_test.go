package examples

import (
	"bytes"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/kelpiehq/kelpie/node"
	"github.com/kelpiehq/kelpie/node/command"
	"github.com/kelpiehq/kelpie/node/webhook"
	"github.com/kelpiehq/kelpie/queue"
)

// payloads returns some that a JSON library would change, and each line of the file that
// KELPIE_TEST_PAYLOADS names.
func payloads(s *site) (all [][]byte) {
	for _, text := range []string{
		`{ "z" : 1,  "a" : [ 1 , 2 ], "z": 2 }`, "{\r\n\t\"lines\": 3\n}", " {\"padded\":true}\n",
		`{"html":"<a href='?a=1&b=2'>"}`, `"\u003c \/ \u00e9 é \ud83d\ude00 😀 \u0000 \ud800"`, "\"\u2028\"",
		`[12345678901234567890123456789,9007199254740993,1.10,-0,1E+2]`, `1e400`, `null`, `""`,
		"", "plain text", "\"\xff\"", "\xef\xbb\xbf{}", "\x00\x01\r\n\xfe\xff\x00", strings.Repeat("\x00\xff\n", 50_000),
	} {
		all = append(all, []byte(text))
	}
	if file := os.Getenv("KELPIE_TEST_PAYLOADS"); file != "" {
		text, err := os.ReadFile(file)
		s.must(err)
		lines := bytes.Split(bytes.TrimSpace(text), []byte("\n"))
		s.Logf("%d payloads from %s", len(lines), file)
		all = append(all, lines...)
	}
	return all
}

// field returns a JSON field with these bytes: as a value if they are exactly one, else in base64.
func field(name string, value []byte) string {
	if json.Valid(value) && bytes.Equal(value, bytes.TrimSpace(bytes.ToValidUTF8(value, nil))) {
		return fmt.Sprintf(`"%s":%s`, name, value)
	}
	return fmt.Sprintf(`"%s_base64":"%s"`, name, base64.StdEncoding.EncodeToString(value))
}

func TestPayloadsArriveUnchanged(t *testing.T) {
	t.Parallel()
	dir := t.TempDir() // the program and the receiver write a file for each job
	receiver := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		if err != nil || os.WriteFile(filepath.Join(dir, r.Header.Get("Webhook-Id")), body, 0o600) != nil {
			w.WriteHeader(http.StatusInternalServerError)
		}
	}))
	t.Cleanup(receiver.Close)
	program, err := command.New(command.Options{Program: "sh", Args: []string{"-c", `exec cat > "$KELPIE_JOB_ID"`}, Dir: dir})
	if err != nil {
		t.Fatal(err)
	}
	hooks, err := webhook.New(webhook.Options{Allow: []netip.Prefix{netip.MustParsePrefix("127.0.0.1/32")}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = program.Close(), hooks.Close() })
	s := startNode(t, func(n *node.Node) {
		node.Handle(n, command.Kind("program"), program.Run)
		node.Handle(n, webhook.Kind, hooks.Deliver)
	})

	for i, payload := range payloads(s) {
		check := func(way string, got []byte) {
			if sha256.Sum256(got) != sha256.Sum256(payload) {
				t.Errorf("payload %d through %s is %.200q, want %.200q", i, way, got, payload)
			}
		}
		run := func(kind, content string) []byte {
			id := fmt.Sprint(kind, i)
			s.call("POST", "/v1/queues/default/jobs", fmt.Sprintf(`{"id":%q,"kind":%q,"await":true,%s}`, id, kind, content))
			s.awaitState("default", id, queue.Completed)
			got, err := os.ReadFile(filepath.Join(dir, id))
			s.must(err)
			return got
		}
		content := field("payload", payload)
		check("a program", run("program", content))
		check("a webhook", run("webhook", fmt.Sprintf(`"payload":{"url":%q,%s}`, receiver.URL, field("body", payload))))
		s.call("POST", "/v1/queues/pulled/jobs", fmt.Sprintf(`{"id":"one%d","kind":"k",%s}`, i, content))
		check("the API", s.call("GET", fmt.Sprintf("/v1/queues/pulled/jobs/one%d/payload", i), ""))
		check("a pull worker", s.pull())
		if !strings.Contains(content, "\n") {
			s.call("POST", "/v1/jobs", fmt.Sprintf(`{"id":"line%d","queue":"lines","kind":"k",%s}`, i, content))
			check("JSON lines", s.call("GET", fmt.Sprintf("/v1/queues/lines/jobs/line%d/payload", i), ""))
		}
	}
}

// pull leases a job, completes it and returns its payload.
func (s *site) pull() []byte {
	var jobs []struct {
		Lease   string
		Payload json.RawMessage
		Binary  []byte `json:"payload_base64"`
	}
	s.must(json.Unmarshal(s.call("POST", "/v1/lease", `{"queues":["pulled"],"kinds":["k"],"max":1,"wait":"30s"}`), &jobs))
	if len(jobs) != 1 {
		s.Fatalf("leased %d jobs, want 1", len(jobs))
	}
	s.call("POST", "/v1/lease/settle", fmt.Sprintf(`[{"lease":%q,"outcome":"completed"}]`, jobs[0].Lease))
	if jobs[0].Binary != nil {
		return jobs[0].Binary
	}
	return jobs[0].Payload
}
