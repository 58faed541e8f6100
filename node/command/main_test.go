package command

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
)

// roleEnv makes a copy of the test binary a process of its own: it runs the shell
// text in its first argument by a Handler, or is an ancestor of orphans.
const roleEnv = "KELPIE_COMMAND_TEST"

var roles = map[string]func(script string) int{"run": runOne}

func TestMain(m *testing.M) {
	if play := roles[os.Getenv(roleEnv)]; play != nil {
		os.Exit(play(os.Args[1]))
	}
	goleak.VerifyTestMain(m)
}

// runOne is a small node: SIGTERM ends nothing. It ends with the pipe on its
// standard input, so it outlives no test.
func runOne(script string) int {
	signal.Notify(make(chan os.Signal, 1), syscall.SIGTERM, syscall.SIGINT)
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin)
		os.Exit(3)
	}()
	h, err := New(Options{Program: "sh", Args: []string{"-c", script}})
	if err == nil {
		err = h.Run(context.Background(), job(""))
	}
	fmt.Println(err)
	return 0
}

// self starts a copy of the test binary in a process group of its own.
func self(t *testing.T, role, script string, extra ...*os.File) (cmd *exec.Cmd, out *strings.Builder) {
	t.Helper()
	path, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	out = &strings.Builder{}
	cmd = exec.Command(path, script)
	cmd.Env = append(os.Environ(), roleEnv+"="+role)
	cmd.Stdout, cmd.Stderr, cmd.ExtraFiles = out, os.Stderr, extra
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	leash, err := cmd.StdinPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = leash.Close(); _ = cmd.Wait() }) // an unburied one would be a zombie of the tests
	return cmd, out
}

func job(payload string) *queue.Job[[]byte] {
	return &queue.Job[[]byte]{In: []byte(payload), Info: queue.Info{
		ID: "job-1", Kind: "report.build", Queue: "reports", Attempt: 2, MaxAttempts: 3, Fence: 1 << 52,
		EnqueuedAt: time.Date(2030, 1, 2, 3, 4, 5, 6e6, time.UTC), DueAt: time.Date(2030, 1, 3, 0, 0, 0, 0, time.UTC), Timeout: time.Minute,
	}}
}

// shell is a Handler for a text that sh runs in a folder of its own.
func shell(t testing.TB, text string) (h *Handler, dir string) {
	t.Helper()
	dir = t.TempDir()
	return handler(t, Options{Program: "sh", Args: []string{"-c", text}, Dir: dir}), dir
}

func handler(t testing.TB, o Options) *Handler {
	t.Helper()
	h, err := New(o)
	if err != nil {
		t.Fatal(err)
	}
	return h
}

// limit is for what takes a moment on an idle machine, and for a flood of 10 GB.
const limit = 2 * time.Minute

// run makes one attempt that must be over soon.
func run(t testing.TB, h *Handler, payload string) error {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()
	err := h.Run(ctx, job(payload))
	if ctx.Err() != nil {
		t.Fatalf("not over after %v: %v", limit, err)
	}
	return err
}

// verb is what becomes of a job with attempts left.
func verb(err error) jobdata.Outcome {
	return (&jobrun.Claim{Info: queue.Info{Attempt: 1, MaxAttempts: 3}}).Settle("n1", err).Verb
}

var eventually = testkit.Eventually

func read(t testing.TB, path ...string) string {
	t.Helper()
	b, err := os.ReadFile(filepath.Join(path...))
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		t.Fatal(err)
	}
	return string(b)
}

// number reads the process number that a script has written, once it is there.
func number(t testing.TB, path ...string) int {
	t.Helper()
	var pid int
	eventually(t, "a process number in "+filepath.Join(path...), func() (ok bool) {
		text, whole := strings.CutSuffix(read(t, path...), "\n")
		n, err := strconv.Atoi(text)
		pid = n
		return whole && err == nil
	})
	return pid
}

// gone reports that a process runs no more; a zombie of somebody else's is gone.
func gone(pid int) bool {
	if syscall.Kill(pid, 0) != nil {
		return true
	}
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return errors.Is(err, os.ErrNotExist)
	}
	_, rest, _ := strings.Cut(string(stat), ") ")
	return strings.HasPrefix(rest, "Z") || strings.HasPrefix(rest, "X")
}

func TestTheHandlerLogsToTheProgramsLogger(t *testing.T) {
	t.Parallel()
	var out bytes.Buffer
	h, err := New(Options{Program: "sh", Logger: slog.New(slog.NewTextHandler(&out, nil))})
	if err != nil {
		t.Fatal(err)
	}
	h.log.Warn().Str("job", "j1").Msg("said")
	if !strings.Contains(out.String(), "level=WARN msg=said job=j1") {
		t.Errorf("logged %q", out.String())
	}
}

func TestTheOutputAfterExit0GoesToTheLog(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		level slog.Level
		all   bool
		want  string
	}{
		"at level debug":                      {slog.LevelDebug, false, "level=DEBUG msg=\"the program exited with code 0\" job=j1 kind=k output=\"one\\ntwo\""},
		"which level info leaves out":         {slog.LevelInfo, false, ""},
		"with LogOutput at level info":        {slog.LevelInfo, true, "level=INFO msg=\"the program exited with code 0\" job=j1 kind=k output=\"one\\ntwo\""},
		"which a log of warnings has no more": {slog.LevelWarn, true, ""},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var out bytes.Buffer
			log := slog.New(slog.NewTextHandler(&out, &slog.HandlerOptions{Level: tt.level}))
			h, err := New(Options{Program: "sh", Args: []string{"-c", "echo one; echo two >&2"}, Logger: log, LogOutput: tt.all})
			if err != nil {
				t.Fatal(err)
			}
			if err := h.Run(t.Context(), &queue.Job[[]byte]{Info: queue.Info{ID: "j1", Kind: "k"}}); err != nil {
				t.Fatal(err)
			}
			if _, got, _ := strings.Cut(strings.TrimSpace(out.String()), " "); got != tt.want {
				t.Errorf("logged %q, want %q", got, tt.want)
			}
		})
	}
}
