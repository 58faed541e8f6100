package command

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
)

func TestPayloadArrivesByteForByte(t *testing.T) {
	t.Parallel()
	var all strings.Builder
	for i := range 1 << 20 {
		all.WriteByte(byte(i))
	}
	for name, payload := range map[string]string{
		"text":              "hello\n",
		"nothing":           "",
		"any bytes, 1 MiB ": all.String(),
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			h, dir := shell(t, "cat > got")
			if err := run(t, h, payload); err != nil {
				t.Fatal(err)
			}
			if got := read(t, dir, "got"); got != payload {
				t.Errorf("%d bytes arrived, not the %d that were sent", len(got), len(payload))
			}
		})
	}
	t.Run("it need not be read", func(t *testing.T) {
		t.Parallel()
		h, _ := shell(t, "exit 0")
		if err := run(t, h, all.String()); err != nil {
			t.Error(err)
		}
	})
}

func TestEnvironmentTellsTheJobAndNoSecret(t *testing.T) {
	t.Setenv("KELPIE_REDIS", "redis://:secret@localhost")
	t.Setenv("SOMETHING_ELSE", "kept")
	t.Setenv("JOURNAL_STREAM", "8:15") // of the node's stderr, not the program's
	t.Setenv("NOTIFY_SOCKET", "/run/secret")
	h, dir := shell(t, "env > got")
	h.env = append(inherited(os.Environ()), "GIVEN=1", "KELPIE_JOB_ID=forged")
	if err := run(t, h, ""); err != nil {
		t.Fatal(err)
	}
	got := strings.Split(strings.TrimSpace(read(t, dir, "got")), "\n")
	for _, want := range []string{
		"KELPIE_JOB_ID=job-1", "KELPIE_JOB_KIND=report.build", "KELPIE_JOB_QUEUE=reports", "KELPIE_JOB_ATTEMPT=2", "KELPIE_JOB_MAX_ATTEMPTS=3",
		"KELPIE_JOB_FENCE=4503599627370496", "KELPIE_JOB_ENQUEUED_AT=2030-01-02T03:04:05.006Z", "KELPIE_JOB_DUE_AT=2030-01-03T00:00:00Z",
		"KELPIE_JOB_TIMEOUT_MS=60000", "GIVEN=1", "SOMETHING_ELSE=kept",
	} {
		if !slices.Contains(got, want) {
			t.Errorf("no %s in %q", want, got)
		}
	}
	if s := strings.Join(got, "\n"); strings.Contains(s, "secret") || strings.Contains(s, "forged") || strings.Contains(s, "JOURNAL_STREAM") {
		t.Errorf("the environment has what it must not have: %s", s)
	}
}

// Whatever a program starts in its group ends with the attempt, and nothing holds
// the attempt up. Case C167.
func TestGrandchildrenHoldNothingUp(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		script string // writes the number of a descendant to "pid"
		cut    bool   // it does not end by itself
		escape bool   // the descendant is out of reach
	}{
		"a background process":                        {script: "sleep 1000 & echo $! > pid; echo hi"},
		"one that ignores hang-ups":                   {script: "nohup sleep 1000 > /dev/null 2>&1 & echo $! > pid"},
		"a grandchild whose parent is gone":           {script: "(sleep 1000 & echo $! > pid) & wait"},
		"the program itself":                          {script: "echo $$ > pid; exec sleep 1000", cut: true},
		"a child in the foreground":                   {script: "sh -c 'echo $$ > pid; exec sleep 1000'", cut: true},
		"a child that ignores SIGTERM":                {script: "trap '' TERM; sh -c 'echo $$ > pid; exec sleep 1000'; sleep 1000", cut: true},
		"a child that was stopped":                    {script: "sh -c 'echo $$ > pid; kill -STOP $$; sleep 1000'", cut: true},
		"one that left the group, and holds the pipe": {script: "setsid sh -c 'echo $$ > pid; exec sleep 1000' & until [ -s pid ]; do sleep 0.01; done", escape: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			if tt.escape && runtime.GOOS != "linux" {
				testkit.NotApplicable(t, "only Linux has the program setsid")
			}
			h, dir := shell(t, tt.script)
			leavesChild := !tt.cut && !tt.escape
			if leavesChild {
				h.childrenWait = 0
			}
			ctx, cancel := context.WithCancelCause(t.Context())
			defer cancel(nil)
			done := make(chan error, 1)
			go func() { done <- h.Run(ctx, job("")) }()
			pid := number(t, dir, "pid")
			if tt.cut {
				cancel(queue.ErrTimeout)
			}
			select {
			case err := <-done:
				isDead := verb(err) == jobdata.OutcomeDead
				if tt.cut != errors.Is(err, queue.ErrTimeout) || leavesChild != isDead || tt.escape != (err == nil) {
					t.Errorf("it ended with %v", err)
				}
			case <-time.After(limit):
				t.Fatal("the attempt does not end")
			}
			if tt.escape {
				if gone(pid) {
					t.Error("the process that left the group is gone: the package says otherwise")
				}
				_ = syscall.Kill(pid, syscall.SIGKILL)
				return
			}
			eventually(t, "the descendant is gone", func() bool { return gone(pid) })
		})
	}
}

// The slots stay free over many such jobs, and the time that each may take is its
// own. Case C167.
func TestManyTimeOutsAtATime(t *testing.T) {
	t.Parallel()
	h, _ := shell(t, "sleep 1000 & sleep 1000")
	slots, done := make(chan bool, 4), make(chan error, 100)
	for range cap(done) {
		slots <- true
		go func() {
			ctx, cancel := context.WithTimeoutCause(context.Background(), 50*time.Millisecond, queue.ErrTimeout)
			defer cancel()
			done <- h.Run(ctx, job(""))
			<-slots
		}()
	}
	for range cap(done) {
		select {
		case err := <-done:
			if !errors.Is(err, queue.ErrTimeout) {
				t.Errorf("%v, want a time-out", err)
			}
		case <-time.After(limit):
			t.Fatal("a slot is lost")
		}
	}
}

func TestAProgramIsAskedBeforeItIsKilled(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		script string
		want   string
	}{
		"it has time to clean up, and that is no success": {"exec 2> /dev/null; trap 'echo tidied; exit 0' TERM; echo $$ > pid; while :; do sleep 0.01; done", "cut short, exit 0: the job was cancelled: tidied"},
		"it may fail over it":                             {"exec 2> /dev/null; trap 'exit 9' TERM; echo $$ > pid; while :; do sleep 0.01; done", "cut short, exit 9: the job was cancelled"},
		"one that does not listen is killed":              {"trap '' TERM; echo $$ > pid; while :; do sleep 0.01; done", "cut short, signal 9 (killed): the job was cancelled"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			h, dir := shell(t, tt.script)
			if strings.Contains(tt.script, "exit") {
				h.grace = limit
			}
			ctx, cancel := context.WithCancelCause(t.Context())
			defer cancel(nil)
			done := make(chan error, 1)
			go func() { done <- h.Run(ctx, job("")) }()
			number(t, dir, "pid")
			cancel(queue.ErrCancelled)
			if err := <-done; err == nil || err.Error() != tt.want || !errors.Is(err, queue.ErrCancelled) {
				t.Errorf("%v, want %s", err, tt.want)
			}
		})
	}
	t.Run("nothing starts when it is over already", func(t *testing.T) {
		t.Parallel()
		h, dir := shell(t, "touch started")
		ctx, cancel := context.WithCancelCause(t.Context())
		cancel(queue.ErrShutdown)
		if err := h.Run(ctx, job("")); !errors.Is(err, queue.ErrShutdown) {
			t.Errorf("%v, want its cause", err)
		}
		if _, err := os.Stat(filepath.Join(dir, "started")); err == nil {
			t.Error("the program ran")
		}
	})
}

// Case C171.
func TestHowAProgramEnded(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		script string
		want   jobdata.Outcome
		text   string // of the failure
	}{
		"exit 0 completes the job":                        {"exit 0", jobdata.OutcomeComplete, ""},
		"and nobody is told what it wrote":                {"echo warning >&2", jobdata.OutcomeComplete, ""},
		"exit 1 is tried again":                           {"exit 1", jobdata.OutcomeRetry, "exit 1"},
		"so is exit 2":                                    {"exit 2", jobdata.OutcomeRetry, "exit 2"},
		"and EX_TEMPFAIL":                                 {"exit 75", jobdata.OutcomeRetry, "exit 75"},
		"and what a shell calls not executable":           {"exit 126", jobdata.OutcomeRetry, "exit 126"},
		"and what a shell calls not found":                {"nowhere-to-be-found", jobdata.OutcomeRetry, "exit 127: "},
		"and exit 255":                                    {"exit 255", jobdata.OutcomeRetry, "exit 255"},
		"EX_DATAERR is dead at once":                      {"echo 'no such column'; exit 65", jobdata.OutcomeDead, "exit 65: no such column"},
		"a program that kills itself is no success":       {"kill -9 $$", jobdata.OutcomeRetry, "signal 9 (killed)"},
		"nor is one that crashes":                         {"ulimit -c 0; kill -SEGV $$", jobdata.OutcomeRetry, "signal 11 (segmentation fault)"},
		"nor one that is terminated":                      {"kill -TERM $$", jobdata.OutcomeRetry, "signal 15 (terminated)"},
		"a shell that says 137 is not a signal":           {"exit 137", jobdata.OutcomeRetry, "exit 137"},
		"both streams are kept in order":                  {"echo one; echo two >&2; echo three; exit 3", jobdata.OutcomeRetry, "exit 3: one\ntwo\nthree"},
		"what it wrote is kept though it is killed":       {"echo here; kill -9 $$", jobdata.OutcomeRetry, "signal 9 (killed): here"},
		"a program may close its streams and go on":       {"exec <&- >&- 2>&-; exit 4", jobdata.OutcomeRetry, "exit 4"},
		"a program that ends beside its child is counted": {"sleep 1000 & exit 5", jobdata.OutcomeRetry, "exit 5"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			h, _ := shell(t, tt.script)
			err := run(t, h, "x")
			if got := verb(err); got != tt.want {
				t.Errorf("%v: the job is %v, want %v", err, got, tt.want)
			}
			if tt.want == jobdata.OutcomeComplete {
				return
			}
			if text := err.Error(); text != tt.text && !(strings.HasSuffix(tt.text, ": ") && strings.HasPrefix(text, tt.text)) {
				t.Errorf("the failure is %q, want %q", text, tt.text)
			}
		})
	}
}

// Case C171.
func TestAProgramThatCannotBeStarted(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		text   string
		change func(path string) error
		want   string
	}{
		"it was removed since":        {"#!/bin/sh\n", os.Remove, "no such file or directory"},
		"it may not be run any more":  {"#!/bin/sh\n", func(p string) error { return os.Chmod(p, 0o600) }, "permission denied"},
		"it has no first line":        {"echo hello\n", nil, "exec format error"},
		"it is empty":                 {"", nil, "exec format error"},
		"its interpreter is missing":  {"#!/nowhere/sh\n", nil, "no such file or directory"},
		"a folder is in its place":    {"#!/bin/sh\n", func(p string) error { _ = os.Remove(p); return os.Mkdir(p, 0o700) }, "permission denied"},
		"somebody writes it just now": {"#!/bin/sh\n", nil, ""},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			path := writeProgram(t, tt.text)
			h := handler(t, Options{Program: path})
			if tt.change != nil {
				if err := tt.change(path); err != nil {
					t.Fatal(err)
				}
			}
			want := tt.want
			if want == "" {
				f, err := os.OpenFile(path, os.O_WRONLY, 0)
				if err != nil {
					t.Fatal(err)
				}
				defer f.Close()
				want = "text file busy"
			}
			err := run(t, h, "x")
			if verb(err) != jobdata.OutcomeRetry || !strings.HasPrefix(err.Error(), "cannot start program: ") || !strings.Contains(err.Error(), want) {
				t.Errorf("%v, want a failure that is tried again, with %q", err, want)
			}
		})
	}
}

func TestOptionsAreCheckedAtOnce(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	plain := filepath.Join(dir, "plain")
	if err := os.WriteFile(plain, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for name, tt := range map[string]struct {
		o    Options
		want []string
	}{
		"no program":                {Options{}, []string{"command: a program is needed"}},
		"a program that is nowhere": {Options{Program: "nowhere-to-be-found"}, []string{`command "nowhere-to-be-found": executable file not found in $PATH`}},
		"a path that is nowhere":    {Options{Program: "/nowhere/x"}, []string{`command "/nowhere/x": `, "no such file"}},
		"a file that cannot be run": {Options{Program: plain}, []string{"permission denied"}},
		"a folder":                  {Options{Program: dir}, []string{`command "` + dir}},
		"all at once": {Options{Program: "sh", Grace: -1, Dir: "/nowhere", Args: []string{"a\x00"}, Env: []string{"A", "=b", "C=\x00"}},
			[]string{"command grace -1ns: must be 0 to 5s", `command folder "/nowhere": is not an existing folder`, "must not contain a zero byte", `"A": must be NAME=VALUE`, `"=b": must`, `"C=\x00": must`}},
		"a grace that is too long": {Options{Program: "sh", Grace: 6e9}, []string{"command grace 6s: must be 0 to 5s"}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			_, err := New(tt.o)
			if err == nil {
				t.Fatal("accepted")
			}
			for _, want := range tt.want {
				if !strings.Contains(err.Error(), want) {
					t.Errorf("%q, want %q in it", err, want)
				}
			}
		})
	}
}

func TestExcerptKeepsBothEnds(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		pieces []string
		want   string
	}{
		"nothing":                       {nil, ""},
		"white space alone":             {[]string{" \n", "\n"}, ""},
		"what fits is kept whole":       {[]string{strings.Repeat("a", headBytes), strings.Repeat("b", tailBytes)}, strings.Repeat("a", headBytes) + strings.Repeat("b", tailBytes)},
		"one byte more is left out":     {[]string{strings.Repeat("a", headBytes) + "x" + strings.Repeat("b", tailBytes)}, strings.Repeat("a", headBytes) + "\n[1 bytes left out]\n" + strings.Repeat("b", tailBytes)},
		"a large piece after small":     {[]string{"begin", strings.Repeat("-", 1<<20), "end"}, "begin" + strings.Repeat("-", headBytes-5) + fmt.Sprintf("\n[%d bytes left out]\n", 1<<20+8-headBytes-tailBytes) + strings.Repeat("-", tailBytes-3) + "end"},
		"many small pieces":             {strings.SplitAfter(strings.Repeat("0123456789", 1000), "9"), strings.Repeat("0123456789", 102) + "0123\n[6928 bytes left out]\n" + ("23456789" + strings.Repeat("0123456789", 204))},
		"a piece of the tail's size":    {[]string{strings.Repeat("a", headBytes+10), strings.Repeat("b", tailBytes)}, strings.Repeat("a", headBytes) + "\n[10 bytes left out]\n" + strings.Repeat("b", tailBytes)},
		"it ends where the stream does": {[]string{"a\n", "b\n\n"}, "a\nb"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var e excerpt
			for _, p := range tt.pieces {
				_, _ = e.Write([]byte(p))
			}
			if got := e.String(); got != tt.want {
				t.Errorf("%d bytes %.80q, want %d bytes %.80q", len(got), got, len(tt.want), tt.want)
			}
		})
	}
}

// A flood of output costs no memory, and hides neither the end nor the code. Case C169.
func TestARedrawnLineOfInvalidBytesDoesNotEnlargeTheExcerpt(t *testing.T) {
	t.Parallel()
	for _, size := range []int{2000, 20000} { // the first fits into the excerpt as a whole
		var e excerpt
		_, _ = e.Write([]byte("first\n" + strings.Repeat("\r"+strings.Repeat("\xff", 998)+"\n", size/1000) + "last"))
		text := e.String()
		if !strings.HasPrefix(text, "first\n") || !strings.HasSuffix(text, "last") || len(text) > 3500 {
			t.Errorf("%d bytes of output gave %d bytes, want both ends in at most 3,500", size, len(text))
		}
	}
}

func TestAFloodOfOutputIsBounded(t *testing.T) {
	flood := "20000000"
	if os.Getenv("KELPIE_TEST_LONG") != "" {
		flood = "5000000000"
	}
	for name, script := range map[string]string{
		"in one line":        "echo first; head -c %s /dev/zero | tr '\\0' x; echo last; exit 3",
		"in many lines":      "echo first; yes | head -c %s; echo last; exit 3",
		"on both streams":    "echo first; (yes out | head -c %[1]s) & (yes err | head -c %[1]s) >&2; wait; echo last; exit 3",
		"one byte at a time": "echo first; for i in 1 2 3 4 5 6 7 8 9; do printf %%.5s %[1]s; sleep 0.001; done; echo; echo last; exit 3",
		// Random bytes contain carriage returns, which let later text of the same line overwrite earlier text.
		"of bytes of no sense": "echo first; head -c %s /dev/urandom; echo; echo last; exit 3",
	} {
		t.Run(name, func(t *testing.T) {
			h, _ := shell(t, fmt.Sprintf(script, flood))
			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			err := run(t, h, "")
			runtime.ReadMemStats(&after)
			if err == nil {
				t.Fatal("no failure")
			}
			text := err.Error()
			if !strings.HasPrefix(text, "exit 3: first\n") || !strings.HasSuffix(text, "last") || len(text) > 4<<10 {
				t.Errorf("%d bytes %.40q ... %.20q, want both ends in at most 4 KiB", len(text), text, text[max(0, len(text)-20):])
			}
			if name != "one byte at a time" && !strings.Contains(text, "bytes left out]") {
				t.Error("nothing says that something is missing")
			}
			if grown := after.TotalAlloc - before.TotalAlloc; grown > 1<<20 {
				t.Errorf("%d bytes were allocated", grown)
			}
		})
	}
}

func TestOutputIsKeptWhenItsReaderWasLate(t *testing.T) {
	t.Parallel()
	out, in, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer in.Close()
	if _, err := in.WriteString("last words"); err != nil {
		t.Fatal(err)
	}
	p := &process{in: in, out: out, readErr: os.ErrDeadlineExceeded, ended: make(chan struct{})}
	p.redraws.To = &p.output
	close(p.ended)
	if err := p.await(t.Context(), 0); err != nil || p.output.String() != "last words" {
		t.Errorf("%v, output %q", err, p.output.String())
	}
}
