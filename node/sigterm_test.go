package node

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/node/command"
	"github.com/kelpiehq/kelpie/queue"
)

func TestAProgramThatDiesOfTheStopCostsNoAttempt(t *testing.T) {
	t.Parallel()
	const dies, exits = `echo $$ >"$0"; exec sleep 600`, `sleep 600 & echo $! >"$0"; wait $!`
	for name, tt := range map[string]struct {
		script      string
		inGo, stops bool
		signal      syscall.Signal
		attempts    int
		want        queue.State
	}{
		"a program":                  {dies, false, true, syscall.SIGTERM, 3, queue.Waiting},
		"a shell exits with 143":     {exits, false, true, syscall.SIGTERM, 3, queue.Waiting},
		"a Go handler discards":      {dies, true, true, syscall.SIGTERM, 3, queue.Waiting},
		"a job with one attempt":     {dies, false, true, syscall.SIGTERM, 1, queue.Dead},
		"the node goes on":           {dies, true, false, syscall.SIGTERM, 3, queue.Dead},
		"another signal, and a stop": {dies, true, true, syscall.SIGKILL, 3, queue.Dead},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			h, file := newTestCluster(t), filepath.Join(t.TempDir(), "pid")
			run := testkit.Must(command.New(command.Options{Program: "sh", Args: []string{"-c", tt.script, file}})).Run
			if tt.inGo {
				run = func(ctx context.Context, _ *queue.Job[[]byte]) error {
					return queue.Discard(exec.CommandContext(ctx, "sh", "-c", tt.script, file).Run())
				}
			}
			returned := make(chan struct{})
			n := h.start(h.config("a"), func(n *Node) {
				Handle(n, command.Kind("export"), func(ctx context.Context, job *queue.Job[[]byte]) error {
					defer close(returned)
					return run(ctx, job)
				})
			})
			id := h.enqueue("export", "", queue.JobOptions{MaxAttempts: tt.attempts})
			testkit.Check(t, syscall.Kill(awaitPID(t, file), tt.signal))
			<-returned // the handler has failed before the node stops
			if tt.stops {
				testkit.Check(t, n.stop())
			}
			eventually(t, patience, "the attempt ends", func() bool { return h.job(id).State != queue.Active })
			if r := h.job(id); r.State != tt.want || (r.Attempts == 0) != (tt.want == queue.Waiting) {
				t.Errorf("the job is %s after %d attempts, want %s: %+v", r.State, r.Attempts, tt.want, r.Errors)
			}
		})
	}
}

// awaitPID reads the process id that a script writes to a file.
func awaitPID(t *testing.T, file string) int {
	var text []byte
	eventually(t, patience, "the program starts", func() bool {
		text, _ = os.ReadFile(file) // it may not exist yet
		return strings.HasSuffix(string(text), "\n")
	})
	return testkit.Must(strconv.Atoi(strings.TrimSpace(string(text))))
}
