package measure

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/alicebob/miniredis/v2"

	"github.com/kelpiehq/kelpie/chaos/redistest"
)

// small makes every measure short. What it measures means nothing then.
func small(address string) Options {
	return Options{
		Redis: address, Runs: 2, Jobs: 200, Workers: 8, Samples: 20, Held: 3, Far: 50, Callers: 5, Batch: 30,
		Spread: 50 * time.Millisecond, Watch: 200 * time.Millisecond,
	}
}

// variants of each measure, in their order.
var variants = map[string][]string{
	"limit":    {"ping", "script", "pipelined"},
	"memory":   {"waiting", "active", "dead", "delayed", "completed"},
	"recovery": {"node", "sweeper"},
	"idle":     {"sweeper", "sweeper-commands", "node", "node-commands"},
}

// jobsOf is how many jobs are accepted in the runs of a small measure: two, one of
// recovery.
var jobsOf = map[string]int{
	"enqueue-single": 40, "enqueue": 400, "enqueue-bulk": 400, "drain": 400, "drain-json": 400, "trickle": 2 * producers * 5,
	"pickup": 2 * (20 + skipped), "lateness": 40, "memory": 400, "recovery": 3,
}

// samplesOf is how many times are told.
var samplesOf = map[string]int64{"pickup": 40, "lateness": 40, "recovery": 3, "enqueue-single": 40, "enqueue": 400, "enqueue-bulk": 2 * 7}

func TestEveryMeasureGivesFiguresAndLeavesNothing(t *testing.T) {
	t.Parallel()
	for _, m := range Catalogue() {
		t.Run(m.Name, func(t *testing.T) {
			t.Parallel()
			s := redistest.Dedicated(t)
			o := small(s.URL())
			o.Measures = []string{m.Name}
			if m.Name == "recovery" {
				o.Runs = 1 // each takes seconds
			}
			r, err := Run(t.Context(), o)
			if err != nil {
				t.Fatal(err)
			}
			var got []string
			for _, f := range r.Measures {
				got = append(got, f.Variant)
				checkFigure(t, f, o.Runs)
			}
			want := variants[m.Name]
			if want == nil {
				want = []string{""}
			}
			if !slices.Equal(got, want) {
				t.Errorf("variants %q, want %q", got, want)
			}
			if n := s.Client(t).DBSize(t.Context()).Val(); n != 0 {
				t.Errorf("%d keys are left", n)
			}
		})
	}
}

// checkFigure looks whether all that a figure must have is there.
func checkFigure(t *testing.T, f Measure, runs int) {
	t.Helper()
	if len(f.Runs) != runs || f.Median < f.Min || f.Median > f.Max || f.Min < 0 || f.Max == 0 && f.Variant != "node" && f.Variant != "node-commands" {
		t.Errorf("%s: runs %v, median %v, min %v, max %v", f.Label, f.Runs, f.Median, f.Min, f.Max)
	}
	if !f.Exact || f.Lost+f.Repeated+f.Early > 0 || f.Jobs != jobsOf[f.Name] {
		t.Errorf("%s: exact %v, %d lost, %d repeated, %d early of %d jobs, want %d", f.Label, f.Exact, f.Lost, f.Repeated, f.Early, f.Jobs, jobsOf[f.Name])
	}
	if f.Label == "" || f.Unit == "" || f.Better != Higher && f.Better != Lower {
		t.Errorf("%+v does not say what it is", f)
	}
	samples := samplesOf[f.Name]
	if f.Name == "limit" {
		samples = map[string]int64{"ping": 40, "script": 400, "pipelined": 2 * 13}[f.Variant]
	}
	if (f.Times == nil) != (samples == 0) || f.Times != nil && (f.Times.Samples != samples || f.Times.P50 > f.Times.Max) {
		t.Errorf("%s: times %+v, want %d samples", f.Label, f.Times, samples)
	}
	moves := f.Unit == "jobs/s" || f.Name == "trickle"
	if moves && (f.Cost == nil || f.Cost.Commands <= 0 || f.Cost.Reads <= 0 || f.Cost.CPU < 0) {
		t.Errorf("%s: cost %+v", f.Label, f.Cost)
	}
}

func TestDrainTakesEachShape(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		change func(*Options)
		label  string
	}{
		"processes of their own":       {func(o *Options) { o.Processes = 2 }, "drain, 2 processes, 8 workers each"},
		"one more process":             {func(o *Options) { o.Processes = 1 }, "drain, 1 process, 8 workers"},
		"nodes that share the workers": {func(o *Options) { o.Nodes = 3 }, "drain, 1 process of 3 nodes, 8 workers"},
		"many queues":                  {func(o *Options) { o.Queues = 7 }, "drain, 1 process, 8 workers, 7 queues"},
		"jobs that are kept":           {func(o *Options) { o.Retention = time.Minute }, "drain, 1 process, 8 workers, kept for 1m0s"},
		"unique keys":                  {func(o *Options) { o.Unique = true }, "drain, 1 process, 8 workers"},
		"a backlog":                    {func(o *Options) { o.Backlog = 100 }, "drain, 1 process, 8 workers, 100 more waiting"},
		"a longer way":                 {func(o *Options) { o.RTT = time.Millisecond; o.Processes = 1 }, "drain, 1 process, 8 workers, 1ms further away"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			o := small(redistest.Shared(t).URL())
			o.Measures, o.Runs = []string{"drain"}, 1
			tt.change(&o)
			r, err := Run(t.Context(), o)
			if err != nil {
				t.Fatal(err)
			}
			f := r.Measures[0]
			if f.Label != tt.label || f.Jobs != o.Jobs+o.Backlog || !f.Exact {
				t.Errorf("%q, %d jobs, exact %v; want %q", f.Label, f.Jobs, f.Exact, tt.label)
			}
		})
	}
}

// Without a server the figures mean nothing, but nothing fails either, and what
// miniredis does not tell is said to be so.
func TestMiniredisIsMeasuredAsFarAsItTells(t *testing.T) {
	t.Parallel()
	m := miniredis.RunT(t)
	o := small("redis://" + m.Addr())
	o.Measures, o.Runs = []string{"limit", "enqueue", "drain", "memory", "idle"}, 1
	r, err := Run(t.Context(), o)
	if err != nil {
		t.Fatal(err)
	}
	if !r.Server.Embedded {
		t.Errorf("%+v is not said to be embedded", r.Server)
	}
	for _, f := range r.Measures {
		silent := f.Name == "memory" || f.Name == "idle"
		if silent != (len(f.Runs) == 0) || silent != strings.Contains(strings.Join(f.Notes, " "), "does not") {
			t.Errorf("%s: runs %v, notes %q", f.Label, f.Runs, f.Notes)
		}
		if f.Cost != nil && (f.Cost.CPU != unknown || f.Cost.Commands != unknown) {
			t.Errorf("%s: cost %+v, want unknown", f.Label, *f.Cost)
		}
	}
	if keys := m.Keys(); len(keys) > 0 {
		t.Errorf("left: %q", keys)
	}
}
