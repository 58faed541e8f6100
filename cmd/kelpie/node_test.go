package main

import (
	"bufio"
	"bytes"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/root"
)

// nodeProcess is a node in a process of its own.
type nodeProcess struct {
	server *redistest.Server
	cmd    *exec.Cmd
	stderr io.Closer
	log    *bufio.Scanner
	answer chan struct{} // of a receiver, if there is one
	space  []string      // flags
	env    []string      // besides that of the tests
}

// startNode starts a node with a Redis of its own.
func startNode(t *testing.T, args ...string) *nodeProcess {
	t.Helper()
	return prepareNode(t).again(t, args...)
}

// prepareNode has the Redis, and no node yet.
func prepareNode(t *testing.T) *nodeProcess {
	t.Helper()
	server := redistest.Dedicated(t)
	return &nodeProcess{server: server, space: []string{"--redis", server.URL()}}
}

// again starts another node beside it, with the same Redis.
func (p *nodeProcess) again(t *testing.T, args ...string) *nodeProcess {
	t.Helper()
	program, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	n := &nodeProcess{server: p.server, space: p.space, answer: p.answer, env: p.env, cmd: exec.Command(program)}
	n.cmd.Env = append(os.Environ(), n.env...)
	n.cmd.Args = append(append([]string{"kelpie", "node", "--gossip", "off", "--webhook-allow", "127.0.0.0/8"}, n.space...), args...)
	stderr, err := n.cmd.StderrPipe()
	if err != nil {
		t.Fatal(err)
	}
	n.stderr, n.log = stderr, bufio.NewScanner(stderr)
	if err := n.cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = n.cmd.Process.Kill() })
	return n
}

// startDelivering starts a node that is delivering a webhook. The receiver answers when answer
// is closed.
func startDelivering(t *testing.T, args ...string) *nodeProcess {
	t.Helper()
	answer, begun := make(chan struct{}), make(chan struct{}, 10)
	receiver := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		begun <- struct{}{}
		select {
		case <-answer:
		case <-r.Context().Done():
		}
	}))
	t.Cleanup(receiver.Close)
	p := startNode(t, args...)
	p.answer = answer
	p.kelpie(t, "enqueue", "-k", "webhook", "--id", "slow", "--retention", "1h", `{"url":"`+receiver.URL+`"}`)
	select {
	case <-begun:
	case <-time.After(20 * time.Second):
		t.Fatal("the node has not taken the job")
	}
	return p
}

// wantState checks that the JSON of the job "slow" contains a part.
func (p *nodeProcess) wantState(t *testing.T, part string) {
	t.Helper()
	if job := p.kelpie(t, "jobs", "show", "slow", "--json"); !strings.Contains(job, part) {
		t.Errorf("the job is %s, want %s in it", job, part)
	}
}

// awaitState waits until the job "slow" has a state.
func (p *nodeProcess) awaitState(t *testing.T, state string) {
	t.Helper()
	until := time.After(20 * time.Second)
	for !strings.Contains(p.kelpie(t, "jobs", "show", "slow", "--json"), `"state":"`+state+`"`) {
		select {
		case <-until:
			t.Fatalf("the job is not %s after 20 s", state)
		case <-time.After(20 * time.Millisecond):
		}
	}
}

// kelpie runs a command in this process and returns its stdout.
func (p *nodeProcess) kelpie(t *testing.T, args ...string) string {
	t.Helper()
	var out, errOut bytes.Buffer
	if code := cli.Main(root.New(), append(args, p.space...), strings.NewReader(""), &out, &errOut); code != cli.ExitOK {
		t.Fatalf("kelpie %v: exit code %d: %s", args, code, &errOut)
	}
	return out.String()
}

// signal sends a signal, and waits for a line of the log if it is given.
func (p *nodeProcess) signal(t *testing.T, s os.Signal, until string) {
	t.Helper()
	if err := p.cmd.Process.Signal(s); err != nil {
		t.Fatal(err)
	}
	for until != "" && p.log.Scan() {
		if strings.Contains(p.log.Text(), until) {
			return
		}
	}
	if until != "" {
		t.Fatalf("the node ended before it said %q", until)
	}
}

// end reads the rest of the log and returns the exit code.
func (p *nodeProcess) end(t *testing.T) int {
	t.Helper()
	for p.log.Scan() {
	}
	_ = p.cmd.Wait()
	return p.cmd.ProcessState.ExitCode()
}

func TestTheFirstSignalLetsJobsFinish(t *testing.T) {
	t.Parallel()
	p := startDelivering(t)
	p.signal(t, syscall.SIGTERM, `"message":"draining`)
	close(p.answer)
	if code := p.end(t); code != cli.ExitOK {
		t.Errorf("exit code %d, want 0", code)
	}
	p.wantState(t, `"state":"completed"`)
}

func TestALogThatNobodyReadsDoesNotEndTheNode(t *testing.T) {
	t.Parallel()
	p := startDelivering(t)
	_ = p.stderr.Close()
	if err := p.cmd.Process.Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	close(p.answer)
	if code := p.end(t); code != cli.ExitOK {
		t.Errorf("exit code %d, want 0", code)
	}
}
