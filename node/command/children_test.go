package command

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
	"github.com/kelpiehq/kelpie/queue/queuetest"
)

// afterExit is shell text for a child. It waits until the node has reaped the script.
const afterExit = `while kill -0 $$ 2>/dev/null; do sleep 0.01; done; `

// begin starts an attempt in the background.
func begin(t *testing.T, h *Handler) (stop context.CancelCauseFunc, done <-chan error) {
	ctx, stop := context.WithCancelCause(t.Context())
	result := make(chan error, 1)
	go func() { result <- h.Run(ctx, job("")) }()
	return stop, result
}

func TestAJobCompletesAfterTheChildrenOfItsScript(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct{ shell, script string }{
		"a process substitution":      {"bash", `echo whole > >(` + afterExit + `cat > "$KELPIE_RESULT")`},
		"a background process":        {"sh", `(` + afterExit + `echo whole > "$KELPIE_RESULT") >/dev/null 2>&1 &`},
		"a child that starts another": {"sh", `(` + afterExit + `(sleep 0.05; echo whole > "$KELPIE_RESULT") &) &`},
		"a helper that it has killed": {"sh", `sleep 1000 & echo whole > "$KELPIE_RESULT"; kill -9 $!`},
		"children that have ended":    {"sh", `(true &) | cat; sleep 0.01 & wait; echo whole > "$KELPIE_RESULT"`},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			if _, err := exec.LookPath(tt.shell); err != nil {
				t.Skip("the script needs", tt.shell)
			}
			h := handler(t, Options{Program: tt.shell, Args: []string{"-c", tt.script}})
			h.childrenWait = limit
			if o := awaited(t, h); o.State != queue.Completed || string(o.Result) != "whole\n" {
				t.Errorf("%v with the result %q", o, o.Result)
			}
		})
	}
}

func TestAJobIsDeadIfAChildMustBeKilled(t *testing.T) {
	t.Parallel()
	const tunnel = `sleep 1000 & echo $! > pid; echo copied; `
	for script, want := range map[string]string{
		tunnel: `exit 0, but the program left processes running, and they were killed: NAME (pid %d); ` +
			`before the program exits, it must "wait" for them or kill them, or else start them with "setsid"; its last output: copied`,
		tunnel + `say '{"wait":"go","timeout":"1h"}'; exit 75`: `exit 75, but the program left processes running, and they were killed: NAME (pid %d);`,
	} {
		j := newLongJob(t, script, queuetest.Options{})
		j.h.childrenWait = 0
		o := j.work("dead")
		pid := number(t, j.dir, "pid")
		// The child has the name of the shell until it has become sleep.
		got := regexp.MustCompile(`\b(sleep|sh|bash) \(pid`).ReplaceAllString(fmt.Sprint(o.Err), "NAME (pid")
		if want := fmt.Sprintf(want, pid); !strings.HasPrefix(got, want) {
			t.Errorf("got  %s\nwant %s", got, want)
		}
		eventually(t, "the child is gone", func() bool { return gone(pid) })
	}
}

func TestTheChildrenOfAFailedProgramDoNotMakeItsJobDead(t *testing.T) {
	t.Parallel()
	for _, code := range []int{1, exitWait} {
		h, dir := shell(t, fmt.Sprint("sleep 1000 & echo $! > pid; exit ", code))
		h.childrenWait = 0
		if code == 1 {
			h.childrenWait = 2 * limit // run fails if the node waits
		}
		if err := run(t, h, ""); verb(err) != jobdata.OutcomeRetry || err.Error() != fmt.Sprint("exit ", code) {
			t.Errorf("%v, want an ordinary failure with exit %d", err, code)
		}
		eventually(t, "the child is gone", func() bool { return gone(number(t, dir, "pid")) })
	}
}

func TestAnAttemptEndsWhileTheNodeWaitsForChildren(t *testing.T) {
	t.Parallel()
	for _, cause := range []error{queue.ErrShutdown, queue.ErrCancelled, errClosed} {
		h, dir := shell(t, `sleep 1000 & child=$!; (`+afterExit+`echo $child > pid) &`)
		h.childrenWait = 2 * limit
		stop, done := begin(t, h)
		pid := number(t, dir, "pid")
		if cause == errClosed {
			testkit.Check(t, h.Close())
		} else {
			stop(cause)
		}
		if err := <-done; !errors.Is(err, cause) || verb(err) != jobdata.OutcomeRetry {
			t.Errorf("%v, want %v", err, cause)
		}
		eventually(t, "the child is gone", func() bool { return gone(pid) })
	}
}

// A job with a short timeout must not repeat its finished work because of a tunnel.
func TestATimeoutDuringTheWaitForChildrenMakesTheJobDead(t *testing.T) {
	t.Parallel()
	h, dir := shell(t, `sleep 1000 & child=$!; (`+afterExit+`echo $child > pid) &`)
	h.childrenWait = 2 * limit
	// The script cannot see when the node has begun to wait. A timeout before that is an ordinary one.
	eventually(t, "a timeout meets the wait", func() bool {
		_ = os.Remove(dir + "/pid")
		stop, done := begin(t, h)
		pid := number(t, dir, "pid")
		stop(queue.ErrTimeout)
		err := <-done
		return verb(err) == jobdata.OutcomeDead && strings.Contains(err.Error(), fmt.Sprintf("(pid %d)", pid))
	})
}

func BenchmarkAShortProgram(b *testing.B) {
	h := handler(b, Options{Program: "true"})
	for b.Loop() {
		if err := h.Run(b.Context(), job("")); err != nil {
			b.Fatal(err)
		}
	}
}
