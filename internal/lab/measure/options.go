package measure

import (
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/store/redisurl"
	"github.com/kelpiehq/kelpie/queue"
)

// The caller of Run describes a bench with Options, and usually sets only a few fields. This file fills in the
// defaults and checks all values before anything starts, so that a mistake does not surface minutes into a bench.
// The report includes the completed options, so that a reader can repeat the bench. The end of the file reports
// progress to the caller.

// Options say what to measure and how. Only Redis is required, and a zero value selects the default. Numbers of
// jobs apply to each single run.
type Options struct {
	Redis   string `json:"-"`      // the address, as for queue.Open; no report shows it, because it may hold a password
	Prefix  string `json:"prefix"` // begins every key; default "kelpie-bench-" and 16 random hex digits
	Version string `json:"-"`      // Kelpie's version, for the report
	System  System `json:"-"`      // another job system to measure in place of Kelpie

	Measures []string `json:"measures"` // names from Catalogue, in the order in which to run them; default all
	Runs     int      `json:"runs"`     // runs of each measure, not counting a warm-up; default 3

	Jobs      int `json:"jobs"`      // jobs in enqueue* (a tenth in enqueue-single), drain and memory; default 100,000
	Payload   int `json:"payload"`   // bytes of each job, at least MinPayload; default 200
	Workers   int `json:"workers"`   // slots of each process in drain, divided among its nodes; default 100
	Processes int `json:"processes"` // child processes in drain; 0 runs the nodes in this process
	Nodes     int `json:"nodes"`     // nodes in each process in drain; default 1
	Queues    int `json:"queues"`    // queues in drain, pickup, lateness and idle; default 1
	Groups    int `json:"groups"`    // groups of each queue in drain; default 0, for jobs without groups
	Batch     int `json:"batch"`     // jobs of one EnqueueMany in enqueue-bulk; default 1,000
	Callers   int `json:"callers"`   // goroutines of enqueue, and connections of limit; default 50
	Samples   int `json:"samples"`   // jobs of pickup and lateness; default 1,000
	Held      int `json:"held"`      // jobs that the killed process of recovery holds; default 20
	Backlog   int `json:"backlog"`   // extra waiting jobs during enqueue* and drain; default 0
	Far       int `json:"far"`       // extra jobs in lateness, due in a year; default 500,000, negative for none

	Unique bool `json:"unique"` // each job without a delay has a unique key of its own
	Aged   bool `json:"-"`      // prepare the queues as if they had worked for an hour (see package aged)

	Spread    time.Duration `json:"spread_ns"`    // the period in which the jobs of lateness are due; default 5 s
	Watch     time.Duration `json:"watch_ns"`     // how long idle and trickle measure; default 10 s, in which a node does all its periodic work
	Retention time.Duration `json:"retention_ns"` // how long drain keeps completed jobs; default 0
	RTT       time.Duration `json:"rtt_ns"`       // added to every round trip by a proxy in this process; default 0: no proxy

	// Program and Args start a child process, which must call Work with its last
	// argument. Default: this program with "bench-worker".
	Program string   `json:"-"`
	Args    []string `json:"-"`

	// Progress is called at the beginning of each step and then ten times a second,
	// by one goroutine at a time. It must not block.
	Progress func(Progress) `json:"-"`
}

// MinPayload is the smallest payload in bytes, because each payload must hold the number of its job.
const MinPayload = 8

// Progress says how far a bench is.
type Progress struct {
	Measure string  // the name of the current measure
	Run     int     // the number of the current run; 0 is the warm-up
	Runs    int     // how many runs count
	Step    string  // the current step of the run, such as "enqueue" or "drain"
	Done    int     // the finished parts of this step
	Total   int     // all parts of this step; 0 if unknown
	Overall float64 // the finished share of all runs of the bench, 0 to 1
}

// size describes a numeric field of Options, with its default and its limits.
type size struct {
	name                  string
	value                 *int
	standard, least, most int
}

// sizes lists the numeric fields. Each entry has the name, the field, the default, the least and the largest value.
func (o *Options) sizes() []size {
	return []size{
		{"runs", &o.Runs, 3, 1, 1000}, {"jobs", &o.Jobs, 100_000, 1, 50_000_000}, {"payload", &o.Payload, 200, MinPayload, queue.DefaultMaxPayload},
		{"workers", &o.Workers, 100, 1, 100_000}, {"processes", &o.Processes, 0, 0, 1000}, {"nodes", &o.Nodes, 1, 1, 1000},
		{"queues", &o.Queues, 1, 1, 10_000}, {"batch", &o.Batch, 1000, 1, 100_000}, {"callers", &o.Callers, 50, 1, 10_000},
		{"samples", &o.Samples, 1000, 1, 1_000_000}, {"held", &o.Held, 20, 1, 10_000}, {"backlog", &o.Backlog, 0, 0, 50_000_000}, {"far", &o.Far, 500_000, 0, 50_000_000},
		{"groups", &o.Groups, 0, 0, 1_000_000},
	}
}

// withDefaults returns o with each zero value replaced by its default.
func (o Options) withDefaults() Options {
	if o.Prefix == "" {
		o.Prefix = "kelpie-bench-" + nonce()
	}
	if len(o.Measures) == 0 {
		for _, m := range catalogue {
			o.Measures = append(o.Measures, m.Name)
		}
	}
	for _, n := range o.sizes() {
		*n.value = cmp.Or(*n.value, n.standard)
	}
	o.Far = max(o.Far, 0)
	o.Spread, o.Watch = cmp.Or(o.Spread, 5*time.Second), cmp.Or(o.Watch, 10*time.Second)
	if o.Progress == nil {
		o.Progress = func(Progress) {}
	}
	return o
}

// nonce returns 16 random hex digits.
func nonce() string { return fmt.Sprintf("%016x", rand.Uint64()) }

// check returns one error that lists all invalid options. Call withDefaults first.
func (o Options) check() error {
	faults := []error{redisurl.CheckURL(o.Redis), jobdata.CheckName("prefix", o.Prefix)}
	add := func(err error) { faults = append(faults, err) }
	for _, m := range o.Measures {
		if !slices.ContainsFunc(known, func(one definition) bool { return one.Name == m }) {
			add(fmt.Errorf("measure %q: there is none of this name", m))
		}
	}
	for _, n := range o.sizes() {
		if *n.value < n.least || *n.value > n.most {
			add(fmt.Errorf("%s %d: must be %d to %d", n.name, *n.value, n.least, n.most))
		}
	}
	add(o.checkTimes())
	if o.Nodes > o.Workers {
		add(fmt.Errorf("nodes %d: must be at most the %d workers, which they share", o.Nodes, o.Workers))
	}
	if o.RTT > 0 && (strings.Contains(o.Redis, "+sentinel://") || strings.Contains(o.Redis, "+cluster://")) {
		add(errors.New("rtt: goes with the address of a server, not with Sentinels or a cluster"))
	}
	if err := errors.Join(faults...); err != nil {
		return fmt.Errorf("%w: %w", ErrOptions, err)
	}
	return nil
}

func (o Options) checkTimes() error {
	var faults []error
	for _, d := range []struct {
		name              string
		value, least, top time.Duration
	}{
		{"spread", o.Spread, 10 * time.Millisecond, time.Hour}, {"watch", o.Watch, 100 * time.Millisecond, time.Hour},
		{"retention", o.Retention, 0, 24 * time.Hour}, {"rtt", o.RTT, 0, 10 * time.Second},
	} {
		if d.value < d.least || d.value > d.top {
			faults = append(faults, fmt.Errorf("%s %v: must be %v to %v", d.name, d.value, d.least, d.top))
		}
	}
	return errors.Join(faults...)
}

// progress tells Options.Progress how far the bench is. Only the goroutine of Run may call its methods.
type progress struct {
	report   func(Progress)
	now      Progress
	measures int // how many measures the bench has
	before   int // how many measures are finished
}

func (p *progress) measure(name string, before, measures, runs int) {
	p.before, p.measures = before, measures
	p.now = Progress{Measure: name, Runs: runs}
}

// run notes that run n of the current measure begins. Run 0 is the warm-up.
func (p *progress) run(n int) {
	p.now.Run, p.now.Step, p.now.Done, p.now.Total = n, "", 0, 0
	part := float64(max(n-1, 0)) / float64(p.now.Runs)
	p.now.Overall = (float64(p.before) + part) / float64(p.measures)
}

// step begins a step of total parts, 0 if that is unknown, and reports it ten times a
// second until end is called. done says how many parts are done.
func (p *progress) step(name string, total int, done func() int) (end func()) {
	p.now.Step, p.now.Done, p.now.Total = name, 0, total
	p.report(p.now)
	stop := make(chan struct{})
	var reporting sync.WaitGroup
	reporting.Go(func() {
		tick := time.NewTicker(100 * time.Millisecond)
		defer tick.Stop()
		for {
			select {
			case <-tick.C:
				p.now.Done = min(done(), total)
				p.report(p.now)
			case <-stop:
				return
			}
		}
	})
	return func() { close(stop); reporting.Wait() }
}
