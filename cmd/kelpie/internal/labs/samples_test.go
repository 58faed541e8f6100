package labs

import (
	"bytes"
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/rs/zerolog"
	"go.uber.org/goleak"

	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
	"github.com/kelpiehq/kelpie/queue/queuetest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// work runs a job with this payload through a handler, and returns how it ended,
// the time that it took and what was logged.
func work(t *testing.T, kind queue.Kind[[]byte], payload string, attempts int) (all []queuetest.Outcome, took time.Duration, log string) {
	t.Helper()
	testkit.Bubble(t, func(t *testing.T) {
		var b bytes.Buffer
		s, space := samples{zerolog.New(&b)}, queuetest.New(t, queuetest.Options{Now: time.Now})
		handlers := map[string]func(context.Context, *queue.Job[[]byte]) error{"echo": s.echo, "sleep": s.sleep, "fail": s.fail}
		_, err := kind.Enqueue(t.Context(), space.Client(), []byte(payload), queue.JobOptions{MaxAttempts: attempts, Timeout: time.Minute})
		if err != nil {
			t.Fatal(err)
		}
		begun := time.Now()
		for {
			o := queuetest.Work(t, space, kind, handlers[kind.Name()])
			all = append(all, o)
			if o.State != queue.Delayed {
				break
			}
			took += time.Since(begun)
			time.Sleep(o.Delay)
			begun = time.Now()
		}
		took += time.Since(begun)
		log = b.String()
	})
	return all, took, log
}

func TestSamples(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		kind    queue.Kind[[]byte]
		payload string
		state   queue.State
		runs    int
		took    time.Duration
		err     string // part of the last one
	}{
		"echo takes anything":                    {echoKind, "\xff", queue.Completed, 1, 0, ""},
		"sleep waits as long as it is told":      {sleepKind, `{"ms":1500}`, queue.Completed, 1, 1500 * time.Millisecond, ""},
		"sleep without a payload takes a second": {sleepKind, "", queue.Completed, 1, time.Second, ""},
		"sleep of 0 does not wait":               {sleepKind, `{"ms":0}`, queue.Completed, 1, 0, ""},
		"sleep ends with its time":               {sleepKind, `{"ms":3600000}`, queue.Dead, 3, 3 * time.Minute, queue.ErrTimeout.Error()},
		"sleep refuses what is too long":         {sleepKind, `{"ms":3600001}`, queue.Dead, 1, 0, "ms 3600001: must be 0 to 3600000"},
		"sleep refuses what is negative":         {sleepKind, `{"ms":-1}`, queue.Dead, 1, 0, "must be 0 to"},
		"sleep refuses another type":             {sleepKind, `{"ms":"1"}`, queue.Dead, 1, 0, "payload cannot be decoded"},
		"a misspelt field is refused":            {sleepKind, `{"sm":1}`, queue.Dead, 1, 0, `unknown field "sm"`},
		"two values are refused":                 {failKind, `{} {}`, queue.Dead, 1, 0, "more than one value"},
		"fail fails always":                      {failKind, "", queue.Dead, 3, 0, "failed, as it was told to"},
		"fail says why":                          {failKind, `{"error":"no luck"}`, queue.Dead, 3, 0, "no luck"},
		"fail fails so many times":               {failKind, `{"times":2}`, queue.Completed, 3, 0, ""},
		"fail of 0 does not fail":                {failKind, `{"times":0}`, queue.Completed, 1, 0, ""},
		"fail refuses a negative number":         {failKind, `{"times":-1}`, queue.Dead, 1, 0, "times -1: must be 0 or more"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			all, took, _ := work(t, tt.kind, tt.payload, 3)
			last := all[len(all)-1]
			if last.State != tt.state || len(all) != tt.runs || took != tt.took {
				t.Errorf("%v, in all %d in %v, want %v after %d runs in %v", last, len(all), took, tt.state, tt.runs, tt.took)
			}
			if (last.Err == nil) != (tt.err == "") || last.Err != nil && !strings.Contains(last.Err.Error(), tt.err) {
				t.Errorf("error %v, want %q", last.Err, tt.err)
			}
		})
	}
}

func TestEchoLogsABoundedPayload(t *testing.T) {
	t.Parallel()
	_, _, log := work(t, echoKind, strings.Repeat("x", 900)+"\xff"+strings.Repeat("y", 5000), 1)
	if !strings.Contains(log, "xx\uFFFDyy") || !strings.Contains(log, "... (5901 bytes)") || len(log) > 1500 {
		t.Errorf("logged %q", log)
	}
}

func TestTheGuideNamesAllThatMatters(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		guide devGuide
		want  []string
	}{
		"what goes with the process": {
			devGuide{redis: "redis://h:1", store: "redis-server 7.0.15", detail: "AOF", http: "h:2"},
			[]string{"Dashboard: http://h:2/\nStore: redis-server 7.0.15 at redis://h:1, AOF.\nJobs are deleted when this process ends. --keep FOLDER keeps them.\n", "\n  export KELPIE_REDIS=redis://h:1\n  kelpie enqueue -k echo '\"hello\"'\n", "http://h:2/metrics"},
		},
		"what is kept":            {devGuide{keep: "/k"}, []string{"Jobs are kept in /k. "}},
		"what cannot be kept":     {devGuide{store: "miniredis"}, []string{"With a redis-server or valkey-server on the PATH, --keep"}},
		"another space and queue": {devGuide{prefix: "mine", queue: "-q mail "}, []string{"\n  export KELPIE_PREFIX=mine\n", "  kelpie enqueue -q mail -k echo "}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var b strings.Builder
			if err := tt.guide.print(&b); err != nil {
				t.Fatal(err)
			}
			for _, want := range tt.want {
				if !strings.Contains(b.String(), want) {
					t.Errorf("the guide is\n%s\nwant in it: %s", b.String(), want)
				}
			}
		})
	}
	if err := (devGuide{}).print(full{}); !errors.Is(err, errFull) {
		t.Errorf("Print = %v", err)
	}
}

var errFull = errors.New("disk full")

type full struct{}

func (full) Write([]byte) (int, error) { return 0, errFull }
