package main

import (
	"bufio"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/kelpiehq/kelpie/internal/testkit"
)

var (
	codeBlock = regexp.MustCompile("(?s)```\\w+\n(.*?)```")
	stepTitle = regexp.MustCompile(`(?m)^\*\*\d+\. `)
	fileName  = regexp.MustCompile(`^(?:#|//) (\S+)\n`)
)

func page(name string) string { return string(testkit.Must(os.ReadFile("../../../" + name))) }

// steps returns the code of the five steps in a section of docs/install.md.
func steps(t *testing.T, title string) (code []string) {
	t.Helper()
	_, section, _ := strings.Cut(page("docs/install.md"), "\n## "+title+"\n")
	section, _, _ = strings.Cut(section, "\n## ")
	for _, m := range codeBlock.FindAllStringSubmatch(section, -1) {
		code = append(code, m[1])
	}
	if titles := len(stepTitle.FindAllString(section, -1)); titles != 5 || len(code) != 5 {
		t.Fatalf("%s has %d steps and %d blocks of code, want 5", title, titles, len(code))
	}
	return code
}

// terminal runs a script until the end of the test, and returns its output.
func (u *user) terminal(script string) io.Reader {
	var log strings.Builder
	cmd := u.command(script)
	cmd.Stderr, cmd.SysProcAttr = &log, &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	out := testkit.Must(cmd.StdoutPipe())
	testkit.Check(u.t, cmd.Start())
	u.t.Cleanup(func() {
		if err := cmd.Wait(); u.t.Failed() {
			u.t.Logf("%s: %v\n%s", script, err, &log)
		}
	})
	return out
}

// startServer runs "kelpie dev" on a free port, and exports the address that it prints.
func (u *user) startServer(script string) {
	u.t.Helper()
	guide := ""
	for lines := bufio.NewScanner(u.terminal("export KELPIE_HTTP=127.0.0.1:0; " + script)); lines.Scan(); {
		guide += lines.Text() + "\n"
		if api, ok := strings.CutPrefix(lines.Text(), "  export KELPIE_API="); ok && strings.Contains(guide, "Store: miniredis") {
			u.env = append(u.env, "KELPIE_API="+api)
			return
		}
	}
	u.t.Fatalf("want a server with a store of its own, got\n%s", guide)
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
			u.startServer(step[1])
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
