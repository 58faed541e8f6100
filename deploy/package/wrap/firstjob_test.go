package main

import (
	"bufio"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/kelpiehq/kelpie/internal/testkit"
)

var (
	codeBlock = regexp.MustCompile("(?s)```\\w+\n(.*?)```")
	fileName  = regexp.MustCompile(`^(?:#|//) (\S+)\n`)
)

func page(name string) string { return string(testkit.Must(os.ReadFile("../../../" + name))) }

// blocks returns the code between a heading of a page and the next one.
func blocks(name, title string) (code []string) {
	_, section, _ := strings.Cut(page(name), "## "+title+"\n")
	section, _, _ = strings.Cut(section, "\n##")
	for _, m := range codeBlock.FindAllStringSubmatch(section, -1) {
		code = append(code, m[1])
	}
	return code
}

// steps returns the code of the five steps in a section of docs/install.md.
func steps(t *testing.T, title string) []string {
	t.Helper()
	code := blocks("docs/install.md", title)
	if len(code) != 5 {
		t.Fatalf("%s has %d blocks of code, want 5", title, len(code))
	}
	return code
}

// terminal runs a script until the end of the test, and returns its output.
func (u *user) terminal(script string) io.Reader { return u.start(u.command(script)) }

func (u *user) start(cmd *exec.Cmd) io.Reader {
	var log strings.Builder
	cmd.Stderr, cmd.SysProcAttr = &log, &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	out := testkit.Must(cmd.StdoutPipe())
	testkit.Check(u.t, cmd.Start())
	u.t.Cleanup(func() {
		if err := cmd.Wait(); u.t.Failed() {
			u.t.Logf("%s: %v\n%s", cmd, err, &log)
		}
	})
	return out
}

// startServer runs "kelpie dev" on a free port, exports the addresses that it prints, and returns that text.
func (u *user) startServer(script string) (guide string) {
	u.t.Helper()
	for lines := bufio.NewScanner(u.terminal("export KELPIE_HTTP=127.0.0.1:0; " + script)); lines.Scan(); {
		guide += lines.Text() + "\n"
		if variable, ok := strings.CutPrefix(lines.Text(), "  export "); ok {
			u.env = append(u.env, variable)
			if u.api, ok = strings.CutPrefix(variable, "KELPIE_API="); ok {
				return guide
			}
		}
	}
	u.t.Fatalf("the server printed no address:\n%s", guide)
	return ""
}

// unitTests use the test helpers of the clients, which must find the installed server.
var unitTests = map[string]string{
	"Python": `.venv/bin/python -c '
import jobs, kelpie.testing
with kelpie.testing.Jobs(jobs.app) as test:
    jobs.count_words.enqueue("good dog")
    print(test.drain()[0].result)'`,
	"Node.js": `node --input-type=module -e '
import { Step } from "@kelpiehq/client";
import { TestKelpie } from "@kelpiehq/client/testing";
const flow = await new TestKelpie({ flows: true }).startFlow([Step.job("a", { kind: "a" }), Step.job("b", { kind: "b" })]);
console.log((await flow.get()).steps.length);'`,
}

func TestFiveStepsRunAFirstJob(t *testing.T) {
	t.Parallel()
	for title, unitTest := range unitTests {
		t.Run(title, func(t *testing.T) {
			u, step := newUser(t), steps(t, title)
			u.run(step[0])
			if guide := u.startServer(step[1]); !strings.Contains(guide, "Store: miniredis") {
				t.Fatalf("want a server with a store of its own, got\n%s", guide)
			}
			name := fileName.FindStringSubmatch(step[2])[1]
			testkit.Check(t, os.WriteFile(filepath.Join(u.folder, name), []byte(step[2]), 0o644))
			u.terminal(step[3])
			u.expect(step[4], "2")
			u.expect(unitTest, "2")
		})
	}
}

func TestTheFirstJobIsTheTaskOfTheReadme(t *testing.T) {
	t.Parallel()
	_, task, _ := strings.Cut(page("README.md"), "```python\n")
	task, _, _ = strings.Cut(task, "```")
	task = "# jobs.py\n" + regexp.MustCompile(`  # .*`).ReplaceAllString(task, "")
	if got := steps(t, "Python")[2]; got != task {
		t.Errorf("docs/install.md has\n%s\nand README.md has\n%s", got, task)
	}
}
