package demo

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/internal/testkit"
)

// TestMain also plays the parts of processes: "node" is one that does nothing,
// "perform" is a demo with such nodes, and "panic" one that falls over.
func TestMain(m *testing.M) {
	if len(os.Args) > 1 {
		switch os.Args[1] {
		case "node":
			time.Sleep(time.Hour) // an empty select is a deadlock to a process without cgo
		case "perform", "panic":
			os.Exit(perform(os.Args[1] == "panic"))
		}
	}
	goleak.VerifyTestMain(m)
}

// perform is main of a demo whose nodes never come together. It panics outside
// of any defer once its input is closed.
func perform(fallOver bool) int {
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE) // as main does
	o := options{program: os.Args[0], out: os.Stdout, errors: os.Stderr}
	if fallOver {
		go func() {
			_, _ = os.Stdin.Read(make([]byte, 1))
			panic("on purpose")
		}()
	}
	err := o.run(context.Background())
	fmt.Fprintln(os.Stderr, err)
	if err == nil {
		return 0
	}
	return cli.CodeOf(err)
}

// closing is what --json prints.
type closing struct {
	Accepted, Delivered, Dead, Lost, Duplicates, Early int
	Recovery                                           []*int64            `json:"recovery_ms"`
	Late                                               map[string]*float64 `json:"lateness_ms"`
	Changes                                            int                 `json:"sweeper_changes"`
	Store                                              string
}

// buildKelpie builds the program whose nodes are going to be killed.
func buildKelpie(t *testing.T) string {
	t.Helper()
	program := filepath.Join(t.TempDir(), "kelpie")
	build := exec.Command("go", "build", "-o", program, "../../..")
	build.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("go build: %v\n%s", err, out)
	}
	return program
}

// TestTheWholeDemo holds everything but the figures: tests run side by side, and
// how late a job is then says more of the machine than of Kelpie.
func TestTheWholeDemo(t *testing.T) {
	testkit.Slow(t)
	testkit.Timed(t)
	program := buildKelpie(t)
	input := filepath.Join(t.TempDir(), "input.jsonl")
	if err := os.WriteFile(input, bytes.Repeat([]byte(`{"event":"odd.bytes","payload": { "n":18446744073709551615,"s":"\u00e9\/ 東 🐕 <&>" ,"x":1e+400}}`+"\n"), 40), 0o600); err != nil {
		t.Fatal(err)
	}
	for name, tt := range map[string]struct {
		path  string
		args  []string
		store string
	}{
		"on a redis-server":             {os.Getenv("PATH"), []string{"--input", input}, ""},
		"without one, and with no PATH": {t.TempDir(), nil, "miniredis"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			c := exec.Command(program, append([]string{"demo", "--json"}, tt.args...)...)
			c.Env = append(os.Environ(), "TMPDIR="+dir, "PATH="+tt.path, "KELPIE_REDIS=redis://127.0.0.1:1/", "KELPIE_PREFIX=elsewhere")
			var out, errs bytes.Buffer
			c.Stdout, c.Stderr = &out, &errs
			begun := time.Now()
			err := c.Run()
			if took := time.Since(begun); testkit.TooSlow(took, time.Minute) {
				t.Errorf("it took %v, want less than a minute", took)
			}
			var exit *exec.ExitError
			slow := errors.As(err, &exit) && exit.ExitCode() == 1 && onlySlow(errs.String())
			if err != nil && !slow {
				t.Fatalf("%v\n%s", err, errs.String())
			}
			check(t, out.Bytes(), tt.store)
			if files, err := os.ReadDir(dir); err != nil || len(files) > 0 {
				t.Errorf("left behind: %v, %v", files, err)
			}
		})
	}
}

// onlySlow tells if the demo failed by figures that a busy machine explains.
func onlySlow(text string) bool {
	_, why, ok := strings.Cut(text, "the demo failed: ")
	for sentence := range strings.SplitSeq(why, "; ") {
		ok = ok && (strings.HasPrefix(sentence, "the lateness p99 is ") || strings.HasPrefix(sentence, "the recovery from the kill of "))
	}
	return ok
}

func check(t *testing.T, out []byte, store string) {
	t.Helper()
	var c closing
	if err := json.Unmarshal(out, &c); err != nil {
		t.Fatalf("stdout is %q: %v", out, err)
	}
	t.Logf("%s", out)
	if c.Accepted < 100 || c.Lost != 0 || c.Early != 0 || c.Delivered+c.Dead != c.Accepted || c.Dead == 0 {
		t.Errorf("%s: want nothing lost or early, and all of 100 or more either delivered or dead", out)
	}
	if len(c.Recovery) != 2 || c.Recovery[0] == nil || c.Recovery[1] == nil || c.Changes < 1 || c.Late["p99"] == nil {
		t.Errorf("%s: want two recoveries, and a change of the sweeper", out)
	}
	if store != "" && c.Store != store || store == "" && c.Store == "" {
		t.Errorf("store %q, want %q", c.Store, store)
	}
}

// traces is what a demo says of itself that must be gone in the end.
type traces struct {
	pids  []string
	addrs []string
}

var (
	pidSaid  = regexp.MustCompile(`process (\d+)`)
	addrSaid = regexp.MustCompile(`(?:redis|http)://(127\.0\.0\.1:\d+)`)
)

// read collects traces until the third node has started.
func (t *traces) read(r io.Reader) {
	for lines := bufio.NewScanner(r); len(t.pids) < len(firstNodes) && lines.Scan(); {
		if m := addrSaid.FindStringSubmatch(lines.Text()); m != nil {
			t.addrs = append(t.addrs, m[1])
		}
		if m := pidSaid.FindStringSubmatch(lines.Text()); m != nil {
			t.pids = append(t.pids, m[1])
		}
	}
}

// state is the message that ps would show, "" where there is no such process. A
// bare Linux has no ps, and other systems have no /proc.
func state(pid string) string {
	if _, err := os.Stat("/proc/self/stat"); err == nil {
		stat, _ := os.ReadFile("/proc/" + pid + "/stat") // pid (name) state ...
		_, rest, _ := strings.Cut(string(stat), ") ")
		return rest
	}
	out, _ := exec.Command("ps", "-o", "stat=", "-p", pid).Output()
	return strings.TrimSpace(string(out))
}

// left says what is still there.
func (t *traces) left(dir string) (left []string) {
	for _, pid := range t.pids {
		if s := state(pid); s != "" && !strings.HasPrefix(s, "Z") {
			left = append(left, "process "+pid)
		}
	}
	for _, addr := range t.addrs {
		if c, err := net.Dial("tcp", addr); err == nil {
			c.Close()
			left = append(left, "port "+addr)
		}
	}
	files, err := os.ReadDir(dir)
	if err != nil {
		return append(left, err.Error())
	}
	for _, f := range files {
		left = append(left, "file "+f.Name())
	}
	return left
}

func TestNothingIsLeftBehind(t *testing.T) {
	t.Parallel()
	send := func(s syscall.Signal) func(*exec.Cmd, io.Closer, io.Closer) {
		return func(c *exec.Cmd, _, _ io.Closer) { _ = c.Process.Signal(s) }
	}
	for name, tt := range map[string]struct {
		part string
		end  func(c *exec.Cmd, stdin, stdout io.Closer)
		code int // -1: by a signal
	}{
		"after Ctrl-C":                       {"perform", send(syscall.SIGINT), 130},
		"after a polite request":             {"perform", send(syscall.SIGTERM), 143},
		"after the terminal was closed":      {"perform", send(syscall.SIGHUP), 129},
		"after the reader of stdout left":    {"perform", func(_ *exec.Cmd, _, stdout io.Closer) { stdout.Close() }, 1},
		"after a panic":                      {"panic", func(_ *exec.Cmd, stdin, _ io.Closer) { stdin.Close() }, 2},
		"after a kill -9 of the demo itself": {"perform", send(syscall.SIGKILL), -1},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			c := exec.Command(os.Args[0], tt.part)
			c.Env = append(os.Environ(), "TMPDIR="+dir)
			var said strings.Builder
			c.Stderr = &said
			stdin, err := c.StdinPipe()
			if err != nil {
				t.Fatal(err)
			}
			stdout, err := c.StdoutPipe()
			if err != nil {
				t.Fatal(err)
			}
			if err := c.Start(); err != nil {
				t.Fatal(err)
			}
			var tr traces
			tr.read(stdout)
			if len(tr.pids) != len(firstNodes) || len(tr.addrs) != 3 {
				t.Errorf("the demo said %+v, want %d processes, a dashboard, a store and a receiver", tr, len(firstNodes))
			} else if res, err := http.Head("http://" + tr.addrs[0] + "/nodes"); err != nil || res.Header.Get("Content-Security-Policy") == "" || res.StatusCode != http.StatusOK {
				t.Errorf("the first address is not the dashboard: %+v, %v", res, err)
			}
			if left := tr.left(dir); len(left) != len(firstNodes)+4 {
				t.Errorf("while it runs there are %v: this test would not see them go", left)
			}
			tt.end(c, stdin, stdout)
			_ = c.Wait()
			if got := c.ProcessState.ExitCode(); got != tt.code {
				t.Errorf("exit code %d, want %d", got, tt.code)
			}
			if t.Failed() {
				t.Log(said.String())
			}
			ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second) // the watchdog may still be at it
			defer cancel()
			if await(ctx, func() (bool, error) { return len(tr.left(dir)) == 0, nil }) != nil {
				t.Errorf("left behind: %v", tr.left(dir))
			}
		})
	}
}

func TestANodeThatEndsByItselfEndsTheDemo(t *testing.T) {
	t.Parallel()
	program, err := exec.LookPath("false")
	if err != nil {
		t.Fatal(err)
	}
	var out, errs strings.Builder
	o := options{program: program, out: &out, errors: &errs}
	err = o.run(t.Context())
	if err == nil || cli.CodeOf(err) != cli.ExitFailed || !strings.Contains(err.Error(), "ended by itself: exit status 1") {
		t.Errorf("run = %v, want exit code 1 and what the node did", err)
	}
	if !strings.Contains(errs.String(), "--- bess, last lines of its log") {
		t.Errorf("stderr has %q, want the logs", errs.String())
	}
}
