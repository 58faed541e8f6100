package main

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/databases"
	"github.com/kelpiehq/kelpie/internal/testkit"
)

// devServer is a "kelpie dev" without a Redis on its PATH, as the test helpers of the clients start it.
type devServer struct {
	devProcess
	t      *testing.T
	api    string
	stdin  io.Closer
	stdout *bufio.Reader
}

func startDevServer(t *testing.T, env []string, args ...string) *devServer {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	s := &devServer{t: t, devProcess: devProcess{cmd: exec.CommandContext(ctx, testkit.Must(os.Executable())), temp: t.TempDir()}}
	s.cmd.Args = append(strings.Fields("kelpie dev --json --stop-on-eof --http 127.0.0.1:0"), args...)
	s.cmd.Env = slices.Concat(os.Environ(), env, []string{"TMPDIR=" + s.temp, "PATH=/nowhere"})
	s.cmd.Stderr = &s.log
	s.stdin, s.stdout = testkit.Must(s.cmd.StdinPipe()), bufio.NewReader(testkit.Must(s.cmd.StdoutPipe()))
	testkit.Check(t, s.cmd.Start())
	t.Cleanup(func() {
		cancel()
		if _ = s.cmd.Wait(); t.Failed() {
			t.Log(&s.log)
		}
	})
	var said struct{ API, Redis, Prefix, Version string }
	line, _ := s.stdout.ReadBytes('\n')
	if err := json.Unmarshal(line, &said); err != nil || slices.Contains([]string{said.API, said.Redis, said.Prefix, said.Version}, "") {
		t.Fatalf("the first line is %q: %v", line, err)
	}
	s.api, s.url = said.API, said.Redis
	return s
}

// call returns the answer to a request that must succeed at once.
func (s *devServer) call(method, path, body string) string {
	s.t.Helper()
	request := testkit.Must(http.NewRequestWithContext(s.t.Context(), method, s.api+"/v1"+path, strings.NewReader(body)))
	request.Close = true
	response, err := http.DefaultClient.Do(request)
	testkit.Check(s.t, err)
	defer response.Body.Close()
	answer := string(testkit.Must(io.ReadAll(response.Body)))
	if response.StatusCode >= 300 {
		s.t.Fatalf("%s %s: %s: %s", method, path, response.Status, answer)
	}
	return answer
}

// complete runs the next job of the queue default as a pull worker. It must have this kind.
func (s *devServer) complete(kind, wait string) {
	s.t.Helper()
	var jobs []struct{ Kind, Lease string }
	answer := s.call("POST", "/lease", fmt.Sprintf(`{"queues":["default"],"wait":%q}`, wait))
	if err := json.Unmarshal([]byte(answer), &jobs); err != nil || len(jobs) != 1 || jobs[0].Kind != kind {
		s.t.Fatalf("leased %s, want a job of the kind %s", answer, kind)
	}
	s.call("POST", "/lease/settle", fmt.Sprintf(`[{"lease":%q,"outcome":"completed"}]`, jobs[0].Lease))
}

func (s *devServer) waitFor(path, text string) {
	s.t.Helper()
	for deadline := time.Now().Add(time.Minute); !strings.Contains(s.call("GET", path, ""), text); time.Sleep(20 * time.Millisecond) {
		if time.Now().After(deadline) {
			s.t.Fatalf("%s never had %s: %s", path, text, s.call("GET", path, ""))
		}
	}
}

func TestDevEndsWithItsInputWhileAJobRuns(t *testing.T) {
	t.Parallel()
	s := startDevServer(t, nil)
	s.call("POST", "/queues/default/jobs", `{"id":"long","kind":"sleep","payload":{"ms":3600000}}`)
	s.waitFor("/jobs/long", `"state":"active"`)
	testkit.Check(t, s.stdin.Close())
	if rest := testkit.Must(io.ReadAll(s.stdout)); len(rest) > 0 {
		t.Errorf("after its one line it printed %s", rest)
	}
	testkit.Check(t, s.cmd.Wait())
	becomes(t, "nothing is left", func() bool { return len(s.left()) == 0 })
}

// A worker with --burst does not wait, so its job must never be postponed.
func TestDevLeavesOtherKindsToAWorkerThatComesLater(t *testing.T) {
	t.Parallel()
	s := startDevServer(t, nil)
	s.call("POST", "/queues/default/jobs", `{"id":"first","kind":"count_words"}`)
	s.call("POST", "/queues/default/jobs", `{"id":"behind","kind":"echo","await":true}`)
	s.waitFor("/jobs/behind", `"state":"completed"`)
	s.waitFor("/queues/default", `"unserved_kinds":["count_words"]`)
	if job := s.call("GET", "/jobs/first", ""); !strings.Contains(job, `"state":"waiting"`) {
		t.Errorf("the job is %s", job)
	}
	s.complete("count_words", "0s")
}

// Without workers the sample kinds are the user's.
func TestDevWithoutWorkersRunsFlowsAndSchedules(t *testing.T) {
	t.Parallel()
	s := startDevServer(t, nil, "--workers", "off")
	s.call("POST", "/flows?id=album", `[{"step":"scan","kind":"split"},{"step":"publish","kind":"echo","after":["scan"]}]`)
	s.complete("split", "1m")
	s.complete("echo", "1m")
	s.waitFor("/flows?state=completed", `"album"`)
	s.call("PUT", "/schedules/often", `{"cron":"@every 1s","kind":"report"}`)
	s.complete("report", "1m")
}

func TestDevRelaysOnlyTheOutboxOfItsCommandLine(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "shop.db")
	testkit.Check(t, os.WriteFile(file, nil, 0o600))
	shop := testkit.Must(databases.Open("sqlite://" + file)).DB
	defer shop.Close()
	schema := testkit.Must(exec.Command("kelpie", "outbox", "schema", "sqlite", "--outbox-table", "jobs").Output())
	testkit.Must(shop.Exec(string(schema) + "INSERT INTO jobs (kind, payload) VALUES ('charge', '{}')"))

	startDevServer(t, []string{"KELPIE_OUTBOX=oracle://refused-if-it-were-read"})
	startDevServer(t, nil, "--outbox", "sqlite://"+file, "--outbox-table", "jobs").complete("charge", "1m")
}
