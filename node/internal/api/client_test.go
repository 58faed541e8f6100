package api_test

import (
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestAGeneratedClientCallsEveryRoute(t *testing.T) {
	if os.Getenv("KELPIE_TEST_NPM") != "1" {
		t.Skip("it installs packages with npm; set KELPIE_TEST_NPM=1")
	}
	c, dir := newSite(t).start("n1"), t.TempDir()
	check(t, os.CopyFS(dir, os.DirFS("testdata/client")))
	check(t, os.WriteFile(filepath.Join(dir, "openapi.json"), []byte(c.do("GET /openapi.json", "").want(200).body), 0o600))
	for _, args := range []string{"ci --ignore-scripts --no-audit --no-fund", "test"} {
		npm := exec.CommandContext(t.Context(), "npm", strings.Fields(args)...)
		npm.Dir, npm.Env = dir, append(os.Environ(), "KELPIE_URL="+c.url, "KELPIE_TOKEN="+c.token)
		if out, err := npm.CombinedOutput(); err != nil {
			t.Fatalf("npm %s: %v\n%s", args, err, out)
		}
	}
	missing := slices.Sorted(maps.Keys(c.document().routes))
	for deadline := time.Now().Add(patience); len(missing) > 0; time.Sleep(30 * time.Millisecond) { // a call is counted after its answer
		if time.Now().After(deadline) {
			t.Fatalf("testdata/client/client.ts has no successful call of %q", missing)
		}
		metrics := c.do("GET /metrics", "")
		missing = slices.DeleteFunc(missing, func(route string) bool { return metrics.has(fmt.Sprintf(`route=%q,status="2`, route)) })
	}
}

func TestACallerCanAskForOneJSONValue(t *testing.T) {
	t.Parallel()
	c := newSite(t).start("n1")
	for accept, want := range map[string]string{
		"application/json": "application/json",
		"Application/JSON; charset=utf-8, application/problem+json": "application/json",
		"":                                    "application/jsonl",
		"application/json, text/plain, */*":   "application/jsonl", // axios
		"application/json, application/jsonl": "application/jsonl",
	} {
		for _, a := range []answer{
			c.do("POST /v1/jobs?queue=mail", "{\"kind\":\"a\"}\n{}\n{\"kind\":\"a\"}", "Accept", accept).want(200, `"line":3`, `"stored":2,"failed":1}`),
			c.do("POST /v1/queues/mail/waiting/remove", `{"expect":2}`, "Accept", accept).want(200, `"done":2,"failed":0,"complete":true}`),
		} {
			if got := a.header.Get("Content-Type"); got != want || (strings.Count(a.body, "\n") == 1) != (want == "application/json") {
				t.Errorf("%s with Accept %q: %s %s, want %s", a.call, accept, got, a.body, want)
			}
		}
	}
	c.do("POST /v1/jobs", "[]", "Accept", "application/json").want(200, `{"jobs":[],"stored":0,"failed":0}`)

	const jobs = "{\"kind\":\"a\"}\n"
	r := c.request("POST /v1/jobs?queue=mail", strings.NewReader(strings.Repeat(jobs, 1500)), "Accept", "application/json")
	r.ContentLength = -1 // the answer comes in parts
	check(t, c.document().check(r, jobs, c.raw(r).want(200, `"line":1500,`, `"stored":1500`)))
}

func TestTheDocumentHasExactTypes(t *testing.T) {
	t.Parallel()
	for name, s := range newSite(t).start("n1").document().Components.Schemas {
		for field, f := range s.Value.Properties {
			if f.Value.Type.Includes("array") && f.Value.Type.Includes("null") {
				t.Errorf("the list %s.%s is nullable", name, field)
			}
			if field == "state" && f.Value.Enum == nil {
				t.Errorf("%s.state is not an enum", name)
			}
		}
	}
}
