//go:build linux && !race

package main

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"regexp"
	"strings"
	"sync"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/kelpiehq/kelpie/internal/testkit"
)

// numbered repeats a format with the numbers below n.
func numbered(format string, n int) string {
	var text []byte
	for i := range n {
		text = fmt.Appendf(text, format, i)
	}
	return string(text)
}

// The limit is that of "prlimit --data". The race detector needs more.
func TestLargeBodiesDoNotEndANodeWith1GiB(t *testing.T) {
	testkit.Slow(t)
	n := startNode(t, "--http", "127.0.0.1:0", "--http-open")
	noError(t, unix.Prlimit(n.cmd.Process.Pid, unix.RLIMIT_DATA, &unix.Rlimit{Cur: 1 << 30, Max: 1 << 30}, nil))
	var line struct{ Message, Address string }
	for line.Message != "http listens" && n.log.Scan() {
		noError(t, json.Unmarshal(n.log.Bytes(), &line))
	}
	go func() { _, _ = io.Copy(io.Discard, n.stderr.(io.Reader)) }()
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	send := func(call, body string) (string, error) {
		method, path, _ := strings.Cut(call, " ")
		r, err := http.NewRequestWithContext(t.Context(), method, "http://"+line.Address+path, strings.NewReader(body))
		if err != nil {
			return "", err
		}
		answer, err := client.Do(r)
		if err != nil {
			return "", err
		}
		defer answer.Body.Close()
		text, err := io.ReadAll(answer.Body)
		return string(text), err
	}

	objects, rows := "["+strings.Repeat("{},", 690_000)+"{}]", "["+strings.Repeat(`{"a":1},`, 250_000)+"{}]"
	texts, fields := "["+strings.Repeat(`"",`, 690_000)+`""]`, "{"+numbered(`"%x":"",`, 180_000)+`"z":""}`
	for _, tt := range []struct{ call, body, want string }{
		{"POST /v1/lease/settle", objects, "690001 leases"},
		{"POST /v1/lease/settle", `[{"lease":"x","outcome":"completed","result":` + rows + "}]", "body[0].lease"},
		{"PUT /v1/schedules/a", `{"cron":"@daily","kind":"a","payload":` + rows + "}", "payload"},
		{"POST /v1/lease/settle", objects[:len(objects)-1], "unexpected end of JSON input"},
		{"POST /v1/lease/heartbeat", `[{"lease":"x","log":` + texts + "}]", "body[0].lease"},
		{"POST /v1/lease", `{"queues":` + texts + "}", "length <= 100"},
		{"PATCH /v1/queues/a", fields, "unknown field"},
		{"POST /v1/queues/a/dead/retry", `{"kind":"` + strings.Repeat(",", 2_000_000) + `"}`, "at most 1000"},
		{"PUT /v1/schedules/a", `{"cron":"@daily","kind":"webhook","payload":{"headers":` + fields + "}}", "headers"},
		{"PUT /v1/schedules/a", `{"kind":"a","cron":"` + strings.Repeat("1 ", 1_000_000) + `"}`, "body.cron"},
	} {
		t.Run(tt.want, func(t *testing.T) {
			var calls sync.WaitGroup
			for range 50 {
				calls.Go(func() {
					got, err := send(tt.call, tt.body)
					for try := 0; try < 3 && (err != nil || strings.Contains(got, "/problems/interrupted")); try++ { // a busy machine
						got, err = send(tt.call, tt.body)
					}
					if !strings.Contains(got, `"status":4`) || !strings.Contains(got, tt.want) {
						t.Errorf("%s %.60s: %.300s (%v), want a refusal with %q", tt.call, tt.body, got, err, tt.want)
					}
				})
			}
			calls.Wait()
			status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", n.cmd.Process.Pid))
			noError(t, err)
			t.Logf("peak so far: %s", regexp.MustCompile(`VmHWM.*`).Find(status))
		})
	}
	for _, step := range [][3]string{
		{"POST /v1/queues/pulled/jobs", `{"kind":"a","id":"after"}`, `"id":"after"`},
		{"POST /v1/lease", `{"queues":["pulled"],"wait":"60s"}`, `"id":"after"`},
	} {
		if got, err := send(step[0], step[1]); !strings.Contains(got, step[2]) {
			t.Errorf("%s: %s (%v), want %s", step[0], got, err, step[2])
		}
	}
}
