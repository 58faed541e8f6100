package main

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/internal/testkit/testnode"
	"github.com/kelpiehq/kelpie/node"
	"github.com/kelpiehq/kelpie/queue"
)

// containerCrontab writes to the container's log in several ways. The entry look prints all that it can read of
// the environments in the container, and says whether it can open the memory of its parent, the agent.
const containerCrontab = `@reboot echo booted >/proc/1/fd/1
# kelpie: name=log
@yearly { echo to-output; echo to-error >&2; } >>/proc/1/fd/1 2>/proc/1/fd/2
# kelpie: name=link
@yearly ln -s /proc/1/fd/1 app.log && echo through-link | tee -a app.log
# kelpie: name=look
@yearly { cat /proc/[0-9]*/environ; (: </proc/$PPID/mem) || echo memory-closed; } >seen
# kelpie: name=orphan
@yearly pid=$(sh -c 'sleep 0.1 >/dev/null & echo $!'); while [ -e /proc/$pid ]; do sleep 0.05; done
# kelpie: name=slow
@yearly echo begun >/proc/1/fd/1; until [ -e go ]; do sleep 0.05; done
`

// container has "kelpie cron" as process 1 of its own namespace, without the capability SYS_PTRACE.
type container struct {
	*testing.T
	dir     string
	unshare *exec.Cmd
	ended   chan struct{}
}

// startContainer starts one for the user id. As under Docker, its output is a pipe that belongs to that user.
// The test copies it to the file log.
func startContainer(t *testing.T, id int, env ...string) *container {
	if exec.Command("unshare", "--pid", "--fork", "--mount-proc", "setpriv", "--reuid=1", "true").Run() != nil {
		testkit.NotApplicable(t, "only root can make the namespaces, with unshare and setpriv")
	}
	c := &container{T: t, dir: t.TempDir(), ended: make(chan struct{})}
	testkit.Check(t, os.Chmod(filepath.Dir(c.dir), 0o755))
	testkit.Check(t, os.Chmod(c.dir, 0o755))
	testkit.Check(t, os.Chown(c.dir, id, id))
	c.write("crontab", containerCrontab)
	c.write("boot", "")
	testkit.Check(t, exec.Command("install", testkit.Must(os.Executable()), filepath.Join(c.dir, "kelpie")).Run())
	r, w, err := os.Pipe()
	testkit.Check(t, err)
	defer w.Close()
	testkit.Check(t, w.Chown(id, id))
	c.unshare = exec.Command("unshare", "--pid", "--fork", "--kill-child", "--mount-proc",
		"setpriv", "--bounding-set=-sys_ptrace", "--pdeathsig=keep", fmt.Sprint("--reuid=", id), fmt.Sprint("--regid=", id), "--clear-groups",
		"./kelpie", "cron", "--name", "shop", "--boot-file", "boot", "crontab")
	c.unshare.Dir, c.unshare.Stdout, c.unshare.Stderr = c.dir, w, w
	c.unshare.Env = append(env, "PATH="+os.Getenv("PATH"), "TMPDIR="+c.dir, "SHOP=visible")
	log := testkit.Must(os.Create(filepath.Join(c.dir, "log")))
	testkit.Check(t, c.unshare.Start())
	go func() {
		defer close(c.ended)
		_, _ = io.Copy(log, r)
		_, _, _ = log.Close(), r.Close(), c.unshare.Wait()
	}()
	t.Cleanup(func() {
		_ = c.unshare.Process.Kill()
		<-c.ended
	})
	testkit.ShowLog(t, "container", func() string { return c.read("log") })
	return c
}

func (c *container) write(name, text string) {
	testkit.Check(c, os.WriteFile(filepath.Join(c.dir, name), []byte(text), 0o644))
}

func (c *container) read(name string) string {
	text, _ := os.ReadFile(filepath.Join(c.dir, name))
	return string(text)
}

func (c *container) awaitLog(parts ...string) {
	c.Helper()
	for _, part := range parts {
		testkit.Eventually(c, "the log has "+part, func() bool { return strings.Contains(c.read("log"), part) })
	}
}

func (c *container) wantExit(code int) {
	c.Helper()
	<-c.ended
	if got := c.unshare.ProcessState.ExitCode(); got != code {
		c.Errorf("exit code %d, want %d", got, code)
	}
}

// process1 returns the id that the container's process 1 has outside of it.
func (c *container) process1() int { return onlyChildOf(c.unshare.Process.Pid) }

func onlyChildOf(parent int) int {
	out := testkit.Must(exec.Command("pgrep", "--oldest", "--parent", strconv.Itoa(parent)).Output())
	return testkit.Must(strconv.Atoi(strings.TrimSpace(string(out))))
}

func TestEntriesInAContainerReachItsLogButNotTheToken(t *testing.T) {
	testkit.Slow(t)
	for name, id := range map[string]int{"as root": 0, "as another user": 65532} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			server := redistest.Dedicated(t)
			file, tokens := testnode.Tokens(t)
			config := node.Config{Name: "n", Redis: server.URL(), Prefix: redistest.Prefix(t), HTTPTokens: file}
			jobs := testkit.Must(queue.New(server.Client(t), queue.Options{Prefix: config.Prefix}))
			t.Cleanup(func() { _ = jobs.Close() })
			url, _ := testnode.Start(t, jobs, config)
			c := startContainer(t, id, "KELPIE_API="+url, "KELPIE_TOKEN="+tokens["all"])
			testkit.Eventually(t, "the agent has set its schedules", func() bool { return len(testkit.Must(jobs.Schedules(t.Context()))) >= 5 })
			run := func(name string) string { return testkit.Must(jobs.RunSchedule(t.Context(), name+".shop")) }
			awaitSuccess := func(job string) {
				testkit.Eventually(t, "the run has completed", func() bool {
					return testkit.Must(jobs.Job(t.Context(), "kelpie.cron.shop", job)).State == queue.Completed
				})
			}

			for _, name := range []string{"log", "link", "look", "orphan"} {
				awaitSuccess(run(name))
			}
			c.awaitLog("booted\n", "to-output\n", "to-error\n", "through-link\n")
			seen := c.read("seen")
			if strings.Contains(seen, tokens["all"]) || !strings.Contains(seen, "SHOP=visible") || !strings.Contains(seen, "memory-closed") {
				t.Errorf("the entry has seen %q", seen)
			}

			slow := run("slow")
			c.awaitLog("begun\n")
			testkit.Check(t, syscall.Kill(c.process1(), syscall.SIGTERM))
			c.awaitLog("stopping")
			c.write("go", "")
			c.wantExit(cli.ExitOK)
			awaitSuccess(slow)
		})
	}
}

func TestAContainerEndsWithTheExitCodeOfItsAgent(t *testing.T) {
	testkit.Slow(t)
	t.Parallel()
	c := startContainer(t, 0, "KELPIE_API=no-address", "KELPIE_TOKEN=secret")
	c.wantExit(cli.ExitConfig)
	if log := c.read("log"); strings.Count(log, "kelpie: ") != 1 || !strings.Contains(log, "KELPIE_API") {
		t.Errorf("the log is %q, want only the agent's error", log)
	}

	absent := httptest.NewServer(http.NotFoundHandler())
	defer absent.Close()
	c = startContainer(t, 0, "KELPIE_API="+absent.URL) // without a token
	c.awaitLog("booted\n")
	testkit.Check(t, syscall.Kill(onlyChildOf(c.process1()), syscall.SIGKILL))
	c.wantExit(cli.SignalCode(syscall.SIGKILL))
}
