package labs

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/connect"
	"github.com/kelpiehq/kelpie/internal/lab/measure"
	"github.com/kelpiehq/kelpie/queue"
)

// benchOptions returns the options of a command line.
func benchOptions(t *testing.T, args ...string) measure.Options {
	t.Helper()
	cmd, f := benchCommand()
	if err := cmd.ParseFlags(args); err != nil {
		t.Fatal(err)
	}
	o := f.options(cmd.Flags().Args())
	o.Version = ""
	return o
}

func TestTheCommandLineBecomesTheOptionsOfABench(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		args []string
		want measure.Options
	}{
		"what is unsaid is the bench's to choose": {
			[]string{}, measure.Options{Measures: []string{}}},
		"measures keep their order": {
			[]string{"pickup", "drain"}, measure.Options{Measures: []string{"pickup", "drain"}}},
		"each size has its place": {
			[]string{"--runs", "1", "--jobs", "2", "--payload", "9", "--workers", "4", "--processes", "5", "--nodes", "6", "--queues", "7", "--batch", "8",
				"--callers", "10", "--samples", "11", "--held", "12", "--backlog", "13", "--far", "14", "--spread", "15s", "--watch", "16s", "--retention", "17s", "--rtt", "18ms", "--groups", "19"},
			measure.Options{Measures: []string{}, Runs: 1, Jobs: 2, Payload: 9, Workers: 4, Processes: 5, Nodes: 6, Queues: 7, Batch: 8, Callers: 10, Samples: 11, Held: 12,
				Backlog: 13, Far: 14, Spread: 15 * time.Second, Watch: 16 * time.Second, Retention: 17 * time.Second, RTT: 18 * time.Millisecond, Groups: 19}},
		"no far jobs are said by 0": {
			[]string{"--far", "0"}, measure.Options{Measures: []string{}, Far: -1}},
		"quick is small, but for what is said": {
			[]string{"--quick", "--jobs", "77", "--watch", "3s"},
			measure.Options{Measures: []string{}, Runs: 1, Jobs: 77, Samples: 200, Far: 10_000, Spread: time.Second, Watch: 3 * time.Second}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			if got := benchOptions(t, tt.args...); !reflect.DeepEqual(got, tt.want) {
				t.Errorf("options\n%+v, want\n%+v", got, tt.want)
			}
		})
	}
}

func TestABenchNeedsRoomBelowMaxmemory(t *testing.T) {
	t.Parallel()
	const mib = 1 << 20
	for name, tt := range map[string]struct {
		options measure.Options
		memory  map[string]string
		want    string // in the refusal; "": there is none
	}{
		"without a maxmemory there is room": {measure.Options{}, map[string]string{"maxmemory": "0", "used_memory": "999999999"}, ""},
		"the far jobs of lateness fit not":  {measure.Options{}, map[string]string{"maxmemory": "209715200", "used_memory": "104857600"}, "100 MiB left below its maxmemory, and this bench may need 334 MiB"},
		"without lateness they do not count": {
			measure.Options{Measures: []string{"drain"}}, map[string]string{"maxmemory": "209715200", "used_memory": "104857600"}, ""},
		"none are asked for":       {measure.Options{Far: -1}, map[string]string{"maxmemory": "209715200", "used_memory": "104857600"}, ""},
		"large payloads need more": {measure.Options{Measures: []string{"drain"}, Jobs: 1000, Payload: mib}, map[string]string{"maxmemory": "209715200", "used_memory": "0"}, "may need 1000 MiB"},
		"a full one has no room":   {measure.Options{Measures: []string{"drain"}, Jobs: 1}, map[string]string{"maxmemory": "1000", "used_memory": "2000"}, "0 B left"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			err := checkRoom(tt.options, "here", tt.memory)
			switch {
			case tt.want == "" && err != nil:
				t.Errorf("refused: %v", err)
			case tt.want != "" && (err == nil || !strings.Contains(err.Error(), tt.want) || cli.CodeOf(err) != cli.ExitConfig):
				t.Errorf("checkRoom = %v, want %q", err, tt.want)
			}
		})
	}
}

func TestTheEndOfABenchHasItsCode(t *testing.T) {
	t.Parallel()
	cut, cancel := context.WithCancelCause(t.Context())
	cancel(cli.Interrupted{Signal: syscall.SIGINT})
	for name, tt := range map[string]struct {
		ctx  context.Context
		err  error
		code int
	}{
		"all is well":                 {t.Context(), nil, cli.ExitOK},
		"a lost job is a failure":     {t.Context(), measure.ErrLost, cli.ExitFailed},
		"settings that do not fit":    {t.Context(), measure.ErrOptions, cli.ExitUsage},
		"what Redis is known to say":  {t.Context(), context.DeadlineExceeded, cli.ExitUnreachable},
		"a right that is missing":     {t.Context(), errors.Join(queue.ErrRefused, context.DeadlineExceeded), cli.ExitRefused},
		"a signal, whatever it broke": {cut, measure.ErrLost, cli.SignalCode(syscall.SIGINT)},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := &benchFlags{conn: connect.Connection{Redis: connect.URL(connect.DefaultURL)}}
			err := cli.MarkInterrupted(tt.ctx, f.explain(tt.ctx, tt.err))
			if got := codeOf(err); got != tt.code {
				t.Errorf("%v: exit code %d, want %d", err, got, tt.code)
			}
		})
	}
}

func TestTheStateOfABenchIsOneLine(t *testing.T) {
	t.Parallel()
	for want, p := range map[string]measure.Progress{
		"drain, warms up":                   {Measure: "drain", Runs: 3},
		"drain, run 2/3, fill 5,000/10,000": {Measure: "drain", Run: 2, Runs: 3, Step: "fill", Done: 5000, Total: 10_000},
		"drain, run 3/3, fill 10/10":        {Measure: "drain", Run: 3, Runs: 3, Step: "fill", Done: 11, Total: 10},
		"drain, run 3/3, a b without ":      {Measure: "drain", Run: 3, Runs: 3, Step: "a\nb without\x1b"},
	} {
		if got := benchLine(p); got != want {
			t.Errorf("line %q, want %q", got, want)
		}
	}
}

func TestWithoutATerminalEachMeasureIsToldOnce(t *testing.T) {
	t.Parallel()
	var w bytes.Buffer
	s := newBenchProgress(&w)
	for _, m := range []string{"drain", "drain", "pickup", "pickup"} {
		s.show(measure.Progress{Measure: m, Overall: 0.5})
	}
	if got := strings.Count(w.String(), "\n"); got != 2 || !strings.Contains(w.String(), "measures pickup\n") {
		t.Errorf("told\n%s", w.String())
	}
}

func TestAPageThatCannotBeWrittenIsRefusedAtOnce(t *testing.T) {
	t.Parallel()
	for name, path := range map[string]string{
		"there is no such folder": filepath.Join(t.TempDir(), "nosuch", "page.html"),
		"a folder is there":       t.TempDir(),
		"a device is there":       os.DevNull,
	} {
		if err := checkPagePath(path); err == nil || cli.CodeOf(err) != cli.ExitUsage {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func codeOf(err error) int {
	if err == nil {
		return cli.ExitOK
	}
	return cli.CodeOf(err)
}
