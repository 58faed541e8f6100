package command

import (
	"fmt"
	"log/slog"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
	"github.com/kelpiehq/kelpie/queue/queuetest"
)

func awaited(t *testing.T, h *Handler) queuetest.Outcome {
	t.Helper()
	s := queuetest.New(t)
	if _, err := Kind("k").Enqueue(t.Context(), s.Client(), nil, queue.JobOptions{Await: true}); err != nil {
		t.Fatal(err)
	}
	return queuetest.Work(t, s, Kind("k"), h.Run)
}

func TestAProgramReports(t *testing.T) {
	t.Parallel()
	for script, want := range map[string]string{
		`true`:                                 `completed "" <nil> [] <nil>`,
		`printf 'a\0\n' >$R.new; mv $R.new $R`: `completed "a\x00\n"`,
		`echo 1 >$R; echo why >$P; exit 3`:     `delayed "" <nil> ["why"] exit 3`,
		`head -c 65537 /dev/zero >$R`:          `dead "" <nil> [] result is over the limit of 64 KiB`,
		`mkfifo $R`:                            `dead "" <nil> [] exit 0, but $KELPIE_RESULT cannot be read`,
		`printf '%200000s\nnext' x >$P`:        `[cut]" "next"]`,
		`echo '{"percent":"4"}' >$P; rm $P`:    `<nil> ["{\"percent\":\"4\"}"]`,

		`printf '\357\273\277{"percent":7,"log":"a"}\r\n' >$P; printf '{"text":"b"}' >>$P`: `&{7 b} ["a"]`,
	} {
		h, dir := shell(t, `R=$KELPIE_RESULT P=$KELPIE_PROGRESS; printf %s "${R%/*}" >folder; `+script)
		o := awaited(t, h)
		if got := fmt.Sprintf("%s %q %v %q %v", o.State, o.Result, o.Progress, o.Log, o.Err); !strings.Contains(got, want) {
			t.Errorf("%s: %s, want %s", script, got, want)
		}
		if _, err := os.Stat(read(t, dir, "folder")); err == nil {
			t.Errorf("%s: its files are left", script)
		}
	}
}

func TestAnAwaitedProgramDoesNotStartWithoutATempFolder(t *testing.T) {
	h, dir := shell(t, "echo yes >started")
	testkit.Check(t, os.WriteFile(dir+"/file", nil, 0o600))
	for _, temp := range []string{dir + "/absent", dir + "/file"} {
		t.Setenv("TMPDIR", temp)
		if o := awaited(t, h); o.State != queue.Delayed || !strings.Contains(o.String(), "set TMPDIR") || read(t, dir, "started") != "" {
			t.Errorf("%s: %v", temp, o)
		}
	}
}

func TestAProgramThatNobodyAwaitsRunsWithoutATempFolder(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir()+"/absent")
	var log strings.Builder
	h := handler(t, Options{
		Program: "sh", Args: []string{"-c", "echo 1 >$KELPIE_RESULT && echo 1 >$KELPIE_PROGRESS"}, Logger: slog.New(slog.NewTextHandler(&log, nil)),
	})
	for _, options := range []queue.JobOptions{{}, {Retention: time.Hour}} {
		s := queuetest.New(t)
		testkit.Must(Kind("k").Enqueue(t.Context(), s.Client(), nil, options))
		if o := queuetest.Work(t, s, Kind("k"), h.Run); o.State != queue.Completed || strings.Count(log.String(), "set TMPDIR") != 1 {
			t.Errorf("%v, logged %q", o, &log)
		}
	}
}
