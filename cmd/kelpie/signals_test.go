package main

import (
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/internal/testkit"
)

// Case C026.
func TestOtherSignalsDoNotEndANode(t *testing.T) {
	t.Parallel()
	p := startDelivering(t)
	for _, s := range []os.Signal{syscall.SIGHUP, syscall.SIGUSR1, syscall.SIGUSR2, syscall.SIGHUP} {
		p.signal(t, s, "this signal has no effect: the node continues")
	}
	close(p.answer)
	p.awaitState(t, "completed")
	if err := p.cmd.Process.Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	if code := p.end(t); code != cli.ExitOK {
		t.Errorf("exit code %d, want 0", code)
	}
}

// Case C026.
func TestTheSecondSignalReturnsJobsAtOnce(t *testing.T) {
	for name, tt := range map[string]struct {
		first, second syscall.Signal
		code          int
	}{
		"SIGINT twice":            {syscall.SIGINT, syscall.SIGINT, 130},
		"SIGTERM twice":           {syscall.SIGTERM, syscall.SIGTERM, 143},
		"SIGINT and then SIGTERM": {syscall.SIGINT, syscall.SIGTERM, 143},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := startDelivering(t, "--log-level", "debug")
			p.signal(t, tt.first, "the next signal counts as the second")
			p.signal(t, syscall.SIGHUP, "this signal has no effect")
			p.server.Pause() // so that the node is still there for the twin
			sent := time.Now()
			p.signal(t, tt.second, `"message":"returning running jobs`)
			// Its twin, as timeout(1) sends one. After 100 ms it would be the third signal.
			if time.Since(sent) < 50*time.Millisecond {
				p.signal(t, tt.second, "")
			}
			p.server.Resume()
			if code := p.end(t); code != tt.code {
				t.Errorf("exit code %d, want %d", code, tt.code)
			}
			p.wantState(t, `"state":"waiting","attempts":0,`)
		})
	}
}

// Case C026.
func TestTheThirdSignalEndsTheProcess(t *testing.T) {
	t.Parallel()
	p := startDelivering(t, "--log-level", "debug")
	p.server.Pause() // or there would be no time for it
	p.signal(t, syscall.SIGTERM, "the next signal counts as the second")
	p.signal(t, syscall.SIGTERM, "the next signal ends the process")
	p.signal(t, syscall.SIGTERM, "")
	if p.end(t); p.cmd.ProcessState.Sys().(syscall.WaitStatus).Signal() != syscall.SIGTERM {
		t.Errorf("it ended with %v, want it ended by SIGTERM", p.cmd.ProcessState)
	}
	p.server.Resume()
}

// C026: SIGQUIT prints the stacks of a process that hangs. Its jobs run on another node.
func TestJobsRunElsewhereAfterSIGQUIT(t *testing.T) {
	t.Parallel()
	quick := []string{"--heartbeat", "200ms", "--silence", "500ms", "--lease", "2s"}
	p := startDelivering(t, quick...)
	p.signal(t, syscall.SIGQUIT, "goroutine ")
	if code := p.end(t); code != 2 {
		t.Errorf("exit code %d, want 2", code)
	}
	close(p.answer)
	next := p.again(t, quick...)
	p.awaitState(t, "completed")
	next.signal(t, syscall.SIGTERM, `"message":"draining`)
	if code := next.end(t); code != cli.ExitOK {
		t.Errorf("exit code %d, want 0", code)
	}
}

// C024: a stop without Redis names the jobs that it could not return, and the slow steps.
func TestAStopWithoutRedisNamesItsJobs(t *testing.T) {
	t.Parallel()
	p := startDelivering(t, "--drain-timeout", "200ms")
	p.server.Pause()
	if err := p.cmd.Process.Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	var log []string
	for p.log.Scan() {
		log = append(log, p.log.Text())
	}
	if code := p.end(t); code != cli.ExitFailed {
		t.Errorf("exit code %d, want 1", code)
	}
	text := strings.Join(log, "\n")
	for _, want := range []string{
		`"step":"stop claiming"`, `"step":"let handlers finish","took_ms":`, `"step":"hand back","took_ms":`,
		`"step":"give up the sweeper lock"`, `"jobs":["default/slow"]`,
		"kelpie: jobs not handed back, other nodes run them as after a crash (1): default/slow",
	} {
		if !strings.Contains(text, want) {
			t.Errorf("stderr lacks %s:\n%s", want, text)
		}
	}
	p.server.Resume()
}

// The body of a webhook is half sent when the node stops.
func TestAStopInTheMiddleOfABody(t *testing.T) {
	t.Parallel()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	begun, over := make(chan struct{}), make(chan struct{})
	receiver := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		conn, _, err := w.(http.Hijacker).Hijack()
		if err != nil {
			return
		}
		close(begun)
		<-over // the body stays where it is
		_ = conn.Close()
	}))
	receiver.Listener = small{listener}
	receiver.Start()
	t.Cleanup(func() { close(over); receiver.Close() })
	p := startNode(t, "--drain-timeout", "100ms")
	payload := `{"url":"` + receiver.URL + `","body_text":"` + strings.Repeat("x", 1_000_000) + `"}`
	p.kelpie(t, "enqueue", "-k", "webhook", "--id", "slow", payload)
	select {
	case <-begun:
	case <-time.After(20 * time.Second):
		t.Fatal("nothing is delivered")
	}
	p.signal(t, syscall.SIGTERM, `"message":"draining`)
	if code := p.end(t); code != cli.ExitOK {
		t.Errorf("exit code %d, want 0", code)
	}
	p.wantState(t, `"state":"waiting","attempts":0,`)
}

// small is a listener whose connections have a small buffer.
type small struct{ net.Listener }

func (s small) Accept() (net.Conn, error) {
	conn, err := s.Listener.Accept()
	if err == nil {
		err = conn.(*net.TCPConn).SetReadBuffer(4096)
	}
	return conn, err
}

// C193: a node under a supervisor, from its start without Redis to an end with a long drain.
func TestANodeStartsBeforeItsRedis(t *testing.T) {
	testkit.Slow(t)
	t.Parallel()
	socket := socketPath(t)
	e := newSupervisor(t, socket)
	p := prepareNode(t)
	p.env = []string{e.env, "WATCHDOG_USEC=600000"}
	p.server.Kill()
	p = p.again(t, "--drain-timeout", "10m")
	e.awaitStatus("waiting: Redis at " + p.server.Addr() + " is not reachable: connection refused")
	p.server.Restart()
	e.awaitStatus("0 of 10 workers busy, sweeper, epoch 1")
	if !e.ready {
		t.Error("the node works, and did not say that it is ready")
	}
	p.server.Kill()
	e.awaitStatus("; Redis")
	e.await("WATCHDOG=1")
	if err := p.cmd.Process.Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	e.await("STOPPING=1\nEXTEND_TIMEOUT_USEC=615000000")
	p.end(t) // with 1 if the last answer of Redis was lost
}

// supervisor is the socket of a supervisor, with the last messages.
type supervisor struct {
	t      *testing.T
	conn   *net.UnixConn
	env    string // NOTIFY_SOCKET=...
	status string // as last heard
	ready  bool   // was heard
}

func newSupervisor(t *testing.T, name string) *supervisor {
	t.Helper()
	conn, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: name, Net: "unixgram"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	return &supervisor{t: t, conn: conn, env: "NOTIFY_SOCKET=" + name}
}

// socketPath is short: a path of a socket has at most 107 characters.
func socketPath(t *testing.T) string {
	t.Helper()
	dir, err := os.MkdirTemp("", "kelpie")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	return filepath.Join(dir, "notify")
}

// message returns the next one.
func (e *supervisor) message() string {
	e.t.Helper()
	b := make([]byte, 4096)
	_ = e.conn.SetReadDeadline(time.Now().Add(time.Minute))
	n, err := e.conn.Read(b)
	if err != nil {
		e.t.Fatalf("nothing is heard: %v", err)
	}
	message := string(b[:n])
	e.ready = e.ready || strings.Contains(message, "READY=1")
	for line := range strings.Lines(message) {
		if status, ok := strings.CutPrefix(line, "STATUS="); ok {
			e.status = strings.TrimSpace(status)
		}
	}
	return message
}

// await reads messages until one contains a part.
func (e *supervisor) await(part string) {
	e.t.Helper()
	for until := time.Now().Add(time.Minute); !strings.Contains(e.message(), part); {
		if time.Now().After(until) {
			e.t.Fatalf("no %q, the status is %q", part, e.status)
		}
	}
}

// awaitStatus reads messages until the status contains a part.
func (e *supervisor) awaitStatus(part string) {
	e.t.Helper()
	for until := time.Now().Add(time.Minute); !strings.Contains(e.status, part); e.message() {
		if time.Now().After(until) {
			e.t.Fatalf("the status is %q, want %q in it", e.status, part)
		}
	}
}
