package measure

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/queue"
)

// meddle lets a small drain run while act does something at its first step of a
// name, in between of what the bench does.
func meddle(t *testing.T, step string, change func(*Options), act func(jobs *queue.Client)) (*Report, error) {
	t.Helper()
	s := redistest.Dedicated(t)
	o := small(s.URL())
	o.Measures, o.Prefix = []string{"drain"}, "bench-meddled"
	change(&o)
	jobs, err := queue.New(s.Client(t), queue.Options{Prefix: o.Prefix})
	if err != nil {
		t.Fatal(err)
	}
	defer jobs.Close()
	met := false
	o.Progress = func(p Progress) {
		if p.Step == step && !met {
			met = true
			act(jobs)
		}
	}
	o = o.withDefaults()
	if err := o.check(); err != nil {
		t.Fatal(err)
	}
	b := newBench(o, s.Client(t))
	b.quiet = 2 * time.Second
	r, err := b.run(t.Context())
	if !met {
		t.Fatalf("there was no step %q: %v", step, err)
	}
	if n := s.Client(t).DBSize(context.Background()).Val(); n != 0 {
		t.Errorf("%d keys are left", n)
	}
	return r, err
}

// The queue is paused when the nodes start, so a job can be taken or added then.
func TestWhatIsNotDeliveredExactlyOnceIsFound(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		act            func(t *testing.T, jobs *queue.Client)
		lost, repeated int
		says           string
	}{
		"a job that vanishes": {func(t *testing.T, jobs *queue.Client) {
			for job, err := range jobs.Jobs(t.Context(), "q0", queue.Waiting) {
				if err == nil {
					_, err = jobs.Remove(t.Context(), "q0", job.ID, false)
				}
				if err != nil {
					t.Error(err)
				}
				break
			}
		}, 1, 0, "1 lost, 0 repeated"},
		"a job that is there twice": {func(t *testing.T, jobs *queue.Client) { add(t, jobs, 3) }, 0, 1, "0 lost, 1 repeated"},
		"a job of nobody":           {func(t *testing.T, jobs *queue.Client) { add(t, jobs, 1_000_000) }, 0, 1, "0 lost, 1 repeated"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r, err := meddle(t, "start nodes", func(*Options) {}, func(jobs *queue.Client) { tt.act(t, jobs) })
			if !errors.Is(err, ErrLost) || !strings.Contains(err.Error(), tt.says) {
				t.Errorf("Run = %v, want ErrLost with %q", err, tt.says)
			}
			if r == nil || len(r.Measures) != 1 || r.Measures[0].Exact || r.Measures[0].Lost != tt.lost || r.Measures[0].Repeated != tt.repeated {
				t.Errorf("the report is %+v", r)
			}
		})
	}
}

// add enqueues a job of a number behind the bench's back, before all others.
func add(t *testing.T, jobs *queue.Client, n int) {
	t.Helper()
	payload := make([]byte, MinPayload)
	number(payload, n)
	r := queue.Request{Kind: kindName, Payload: payload, JobOptions: queue.JobOptions{Queue: "q0", Priority: queue.Priority(9)}}
	if _, err := jobs.Enqueue(t.Context(), r); err != nil {
		t.Error(err)
	}
}

func TestAnEndOfTheContextLeavesNothing(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		step   string
		change func(*Options)
	}{
		"while it fills":           {"fill", func(o *Options) { o.Jobs = 20_000 }},
		"while processes start":    {"start nodes", func(o *Options) { o.Processes = 2 }},
		"while processes drain":    {"drain", func(o *Options) { o.Processes, o.Jobs = 2, 20_000 }},
		"while this process does":  {"drain", func(o *Options) { o.Jobs = 20_000 }},
		"while it delivers":        {"deliver", func(o *Options) { o.Measures = []string{"enqueue"} }},
		"while it waits for times": {"wait for due times", func(o *Options) { o.Measures = []string{"lateness"} }},
		"while it watches":         {"watch 200ms", func(o *Options) { o.Measures = []string{"idle"} }},
		"while jobs are recovered": {"recover", func(o *Options) { o.Measures = []string{"recovery"} }},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := redistest.Dedicated(t)
			enough := errors.New("enough")
			ctx, cancel := context.WithCancelCause(t.Context())
			defer cancel(nil)
			o := small(s.URL())
			o.Measures = []string{"drain"}
			tt.change(&o)
			o.Progress = func(p Progress) {
				if p.Step == tt.step {
					cancel(enough)
				}
			}
			r, err := Run(ctx, o)
			if !errors.Is(err, enough) || r == nil {
				t.Errorf("Run = %+v, %v, want the cause of the end, and what there is", r, err)
			}
			if n := s.Client(t).DBSize(t.Context()).Val(); n != 0 {
				t.Errorf("%d keys are left", n)
			}
		})
	}
}

func TestAProcessThatDoesNotDoItsPartIsNamed(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		program string
		args    []string
		want    string
	}{
		"it ends at once":     {"sh", []string{"-c", "echo 'not today'; exit 3", "sh"}, "process bench-0: "},
		"it says why":         {"sh", []string{"-c", "echo 'not today'; exit 3", "sh"}, "ended by itself: not today"},
		"it is not there":     {"/nowhere/kelpie", nil, "/nowhere/kelpie"},
		"it has another task": {"", []string{"bench-worker", "/nowhere/task"}, "ended by itself"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			o := small(redistest.Shared(t).URL())
			o.Measures, o.Processes, o.Program, o.Args = []string{"drain"}, 1, tt.program, tt.args
			if o.Program == "" {
				o.Program = self(t)
			}
			if _, err := Run(t.Context(), o); err == nil || !strings.Contains(err.Error(), tt.want) {
				t.Errorf("Run = %v, want %q", err, tt.want)
			}
		})
	}
}

// self is the path of this test binary.
func self(t *testing.T) string {
	t.Helper()
	path, _, err := Options{}.program()
	if err != nil {
		t.Fatal(err)
	}
	return path
}

func TestAProcessWithoutABenchSaysSo(t *testing.T) {
	t.Parallel()
	if err := Work(t.Context(), "/nowhere/task", nil); err == nil || !strings.Contains(err.Error(), "reach the bench") {
		t.Errorf("Work = %v", err)
	}
}

func TestARedisThatCannotBeReachedIsSaidToBe(t *testing.T) {
	t.Parallel()
	s := redistest.Dedicated(t)
	o := small(s.URL())
	s.Kill()
	if r, err := Run(t.Context(), o); !errors.Is(err, queue.ErrUnreachable) || r != nil {
		t.Errorf("Run = %v, %v", r, err)
	}
}

func TestOnlyKeysOfThePrefixAreSwept(t *testing.T) {
	t.Parallel()
	rdb := redistest.Dedicated(t).Client(t)
	ctx := t.Context()
	keep := []string{"bench", "bench-1", "bench-10:{q}:jobs", "xbench-1:{q}:jobs", "kelpie:{cluster}:queues"}
	for _, k := range append([]string{"bench-1:{q}:jobs", "bench-1:{cluster}:queues", "bench-1:"}, keep...) {
		rdb.Set(ctx, k, "1", 0)
	}
	for i := range 3000 {
		rdb.Set(ctx, "bench-1:"+strings.Repeat("x", i%7)+string(rune('a'+i%26))+time.Duration(i).String(), "1", 0)
	}
	before := rdb.DBSize(ctx).Val()
	gone, err := Sweep(ctx, rdb, "bench-1")
	if err != nil || gone != before-int64(len(keep)) {
		t.Errorf("Sweep = %d, %v of %d", gone, err, before)
	}
	if n := rdb.Exists(ctx, keep...).Val(); n != int64(len(keep)) {
		t.Errorf("only %d of %d others are left", n, len(keep))
	}
}
