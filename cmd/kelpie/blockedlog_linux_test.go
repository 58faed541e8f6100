package main

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
)

// stalledLogs are the ways in which the reader of a log can fail. Each returns the two ends of a
// log that takes no more text.
var stalledLogs = map[string]func(*testing.T) (reader, log *os.File){
	"full pipe":              func(t *testing.T) (_, _ *os.File) { return filled(t, pipe(t), true) },
	"full non-blocking pipe": func(t *testing.T) (_, _ *os.File) { return filled(t, pipe(t), false) },
	"full socket, as of journald": func(t *testing.T) (_, _ *os.File) {
		ends, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
		mustSucceed(t, err)
		return filled(t, ends, true)
	},
	"closed pipe": func(t *testing.T) (reader, log *os.File) {
		reader, log = filled(t, pipe(t), true)
		mustSucceed(t, reader.Close())
		return reader, log
	},
}

func mustSucceed(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func pipe(t *testing.T) (ends [2]int) {
	t.Helper()
	mustSucceed(t, syscall.Pipe2(ends[:], syscall.O_CLOEXEC))
	return ends
}

// filled writes empty lines to the second end until it is full.
func filled(t *testing.T, ends [2]int, blocks bool) (reader, log *os.File) {
	t.Helper()
	reader, log = os.NewFile(uintptr(ends[0]), "reader"), os.NewFile(uintptr(ends[1]), "log")
	t.Cleanup(func() { _, _ = reader.Close(), log.Close() })
	mustSucceed(t, syscall.SetNonblock(ends[1], true))
	for err := error(nil); err == nil; {
		_, err = syscall.Write(ends[1], []byte(strings.Repeat("\n", 4096)))
	}
	mustSucceed(t, syscall.SetNonblock(ends[1], !blocks))
	return reader, log
}

func parallelUnlessShort(t *testing.T) {
	t.Helper()
	if testing.Short() {
		t.Skip("the exit waits 2 s for the log")
	}
	t.Parallel()
}

// startWithLog runs this test binary as the program args[0].
func startWithLog(t *testing.T, log *os.File, env []string, args ...string) *exec.Cmd {
	t.Helper()
	program, err := os.Executable()
	mustSucceed(t, err)
	cmd := &exec.Cmd{Path: program, Args: args, Env: append(os.Environ(), env...), Stderr: log}
	mustSucceed(t, cmd.Start())
	t.Cleanup(func() { _ = cmd.Process.Kill() })
	return cmd
}

func wantExit(t *testing.T, cmd *exec.Cmd, code int) {
	t.Helper()
	defer time.AfterFunc(30*time.Second, func() { _ = cmd.Process.Kill() }).Stop()
	_ = cmd.Wait()
	if cmd.ProcessState.ExitCode() != code {
		t.Errorf("the process ended with %v, want the exit code %d", cmd.ProcessState, code)
	}
}

func awaitTrue(t *testing.T, what string, isTrue func() bool) {
	t.Helper()
	for began := time.Now(); !isTrue(); time.Sleep(20 * time.Millisecond) {
		if time.Since(began) > time.Minute {
			t.Fatalf("waited a minute for %s", what)
		}
	}
}

// failJobs enqueues jobs of the kind "fail", and waits until all are dead.
func (p *nodeProcess) failJobs(t *testing.T, count int) {
	t.Helper()
	for range count {
		p.kelpie(t, "enqueue", "-k", "fail", "--max-attempts", "1", "{}")
	}
	awaitTrue(t, "the jobs to fail", func() bool {
		return strings.Count(p.kelpie(t, "jobs", "list", "--state", "dead", "--json"), `"state":"dead"`) == count
	})
}

func TestANodeWorksAndStopsWithAStalledLog(t *testing.T) {
	parallelUnlessShort(t)
	programs := map[string][]string{"daemon": {"kelpie", "node", "--gossip", "off", "--command", "fail=false"}, "in Go": {goNodeProgram}}
	for program, args := range programs {
		for name, stalled := range stalledLogs {
			t.Run(program+"/"+name, func(t *testing.T) {
				t.Parallel()
				p := prepareNode(t)
				_, log := stalled(t)
				cmd := startWithLog(t, log, []string{"KELPIE_REDIS=" + p.server.URL()}, args...)
				p.failJobs(t, 3)
				mustSucceed(t, cmd.Process.Signal(syscall.SIGTERM))
				wantExit(t, cmd, cli.ExitOK)
			})
		}
	}
}

func TestTheLastErrorOfANodeDoesNotHoldUpItsExit(t *testing.T) {
	parallelUnlessShort(t)
	_, log := filled(t, pipe(t), true)
	wantExit(t, startWithLog(t, log, nil, "kelpie", "node", "--redis", prepareNode(t).server.URL(), "--config", t.TempDir()+"/missing.yaml"), cli.ExitConfig)
}

func TestTheCronAgentWorksAndStopsWithAStalledLog(t *testing.T) {
	parallelUnlessShort(t)
	for name, stalled := range stalledLogs {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := startNode(t, "--http", "127.0.0.1:0", "--http-open")
			var listens struct{ Address, Message string }
			for listens.Message != "http listens" {
				if !p.log.Scan() {
					t.Fatal("the node has ended")
				}
				mustSucceed(t, json.Unmarshal(p.log.Bytes(), &listens))
			}
			crontab, ran := filepath.Join(t.TempDir(), "crontab"), filepath.Join(t.TempDir(), "ran")
			mustSucceed(t, os.WriteFile(crontab, fmt.Appendf(nil, "* * * * * touch '%s'\n", ran), 0o600))
			_, log := stalled(t)
			env := []string{"KELPIE_API=http://" + listens.Address, "STATE_DIRECTORY=" + t.TempDir()}
			agent := startWithLog(t, log, env, "kelpie", "cron", "--name", "shop", crontab)
			var schedules []struct{ Name string }
			awaitTrue(t, "the schedule", func() bool {
				mustSucceed(t, json.Unmarshal([]byte(p.kelpie(t, "schedules", "list", "--json")), &schedules))
				return len(schedules) > 0
			})
			p.kelpie(t, "schedules", "run", schedules[0].Name) // so that the test need not wait for the next minute
			awaitTrue(t, "the run", func() bool {
				_, err := os.Stat(ran)
				return err == nil
			})
			mustSucceed(t, agent.Process.Signal(syscall.SIGTERM))
			wantExit(t, agent, cli.ExitOK)
		})
	}
}
