package main

import (
	"bufio"
	"encoding/json"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/internal/testkit/manual"
)

// allowDownloads gives the user the tools and registries of this machine, for Go and tsx.
func (u *user) allowDownloads() {
	u.env = slices.DeleteFunc(os.Environ(), func(v string) bool { return strings.HasPrefix(v, "KELPIE_") })
	u.env = append(u.env, "DIST="+os.Getenv("KELPIE_TEST_DIST"), "CLONE="+manual.Top(u.t), "KELPIE_CONFIG=off", "npm_config_audit=false")
}

// shell is a terminal into which the user types one command after the other.
type shell struct {
	t     *testing.T
	input io.Writer
	lines *bufio.Scanner
}

func (u *user) shell() shell {
	cmd := u.command("exec sh -e")
	input := testkit.Must(cmd.StdinPipe())
	return shell{u.t, input, bufio.NewScanner(u.start(cmd))}
}

// enter types the script, and waits for each line of the output in turn.
func (s shell) enter(script, output string) {
	s.t.Helper()
	testkit.Must(io.WriteString(s.input, script))
	for want := range strings.Lines(output) {
		if !s.lines.Scan() || s.lines.Text()+"\n" != want {
			s.t.Fatalf("after\n%sgot the line %q, want %q", script, s.lines.Text(), want)
		}
	}
}

func (u *user) get(path string) []byte {
	u.t.Helper()
	reply := testkit.Must(http.Get(u.api + path))
	defer reply.Body.Close()
	return testkit.Must(io.ReadAll(reply.Body))
}

func TestTheTutorial(t *testing.T) {
	t.Parallel()
	const tutorial = "docs/tutorial.md"
	for language, installation := range map[string]string{"Go": "Go", "Python": "Python", "TypeScript": "Node.js"} {
		t.Run(language, func(t *testing.T) {
			u := newUser(t)
			install, write := blocks("docs/install.md", installation), blocks(tutorial, language)
			retry, kill := blocks(tutorial, "3. Watch the retry"), blocks(tutorial, "4. Kill the worker")
			if language != "Python" {
				u.allowDownloads()
			}
			u.env = append(u.env, "PYTHONUNBUFFERED=1") // as in a terminal
			u.run(install[0])
			u.startServer(install[1])
			testkit.Check(t, os.WriteFile(filepath.Join(u.folder, fileName.FindStringSubmatch(write[0])[1]), []byte(write[0]), 0o644))

			commands := slices.Collect(strings.Lines(write[1]))
			enqueue, worker := commands[:len(commands)-1], commands[len(commands)-1]
			u.run(strings.Join(enqueue, ""))
			terminal := u.shell()
			terminal.enter(worker, retry[0])
			terminal.enter(kill[0]+worker, kill[1])

			var completed struct{ Jobs []struct{ ID string } }
			testkit.Eventually(t, "the job completes", func() bool {
				testkit.Check(t, json.Unmarshal(u.get("/v1/queues/default/jobs?state=completed"), &completed))
				return len(completed.Jobs) > 0
			})
			dashboard := string(u.get("/queues/default/jobs/" + completed.Jobs[0].ID))
			for _, want := range []string{"completed", "the database is down", "stalled"} {
				if !strings.Contains(dashboard, want) {
					t.Errorf("the page of the job lacks %q:\n%s", want, dashboard)
				}
			}
		})
	}
}
