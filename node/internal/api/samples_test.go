package api_test

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/kelpiehq/kelpie/internal/testkit/manual"
)

// runSamples runs the shell blocks of a page as one script against this node, and returns their output.
func (c client) runSamples(page string) string {
	c.t.Helper()
	for _, program := range []string{"curl", "jq"} {
		if _, err := exec.LookPath(program); err != nil {
			c.t.Skip(err)
		}
	}
	script := `curl() { command curl --noproxy '*' -H "Authorization: Bearer $TOKEN" "$@"; }` + "\n"
	for _, b := range manual.Read(c.t, page).Blocks("sh") {
		script += b.Code
	}
	const address = "http://127.0.0.1:9746"
	if !strings.Contains(script, "\napi="+address) {
		c.t.Fatalf("%s does not set api to %s", page, address)
	}
	sh := exec.CommandContext(c.t.Context(), "sh", "-ec", strings.ReplaceAll(script, address, c.url))
	sh.Env = append(os.Environ(), "TOKEN="+c.token)
	out, err := sh.CombinedOutput()
	if err != nil {
		c.t.Fatalf("%s: %v\n%s", page, err, out)
	}
	return string(out)
}

func TestTheSamplesOfTheManual(t *testing.T) {
	t.Parallel()
	for page, want := range map[string][]string{
		"docs/reference/http.md":    {`"result":"hello"`, `{"line":2,"error":"kind is missing"}`, `{"stored":1,"failed":1}`, `"complete":true`},
		"docs/reference/workers.md": {"cat.jpg\n", `"status":"ok"`},
	} {
		t.Run(page, func(t *testing.T) {
			t.Parallel()
			out := newSite(t).start("n1").runSamples(page)
			for _, part := range want {
				if !strings.Contains(out, part) || strings.Contains(out, "/problems/") {
					t.Errorf("want %s and no problem in:\n%s", part, out)
				}
			}
		})
	}
}
