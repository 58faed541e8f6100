package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime/debug"
	"slices"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/internal/lab/measure"
)

// comparison is one measure that several systems run.
type comparison struct {
	name, title string
	measure     string // its name in kelpie bench
	options     measure.Options
	without     string     // a system that cannot run it
	why         string     // it cannot
	variants    []string   // a system with another setting, besides; see contender
	fleet       *fleetCase // in place of measure and options
}

var comparisons = slices.Concat(plainComparisons, queueGrid())

// queueGrid spreads the jobs of a drain over several queues. It begins with the rows for one queue, to compare them with.
func queueGrid() (all []comparison) {
	for _, workers := range []int{10, 100} {
		for _, queues := range []int{1, 3, 10, 100} {
			all = append(all, comparison{
				name: fmt.Sprintf("queues-%d-%d", queues, workers), title: fmt.Sprintf("drain, 1 process, %d workers, queues: %d", workers, queues),
				measure: "drain", options: measure.Options{Processes: 1, Workers: workers, Queues: queues},
				without: "river", why: "each of its queues has its own workers",
			})
		}
	}
	return all
}

var plainComparisons = []comparison{
	{name: "drain", title: "drain, 1 process, 100 workers", measure: "drain", options: measure.Options{Processes: 1, Workers: 100}},
	{name: "drain-json", title: "drain, 1 process, 100 workers, handlers decode JSON into a struct", measure: "drain-json", options: measure.Options{Processes: 1, Workers: 100}},
	{name: "drain-json-10", title: "drain, 1 process, 10 workers, handlers decode JSON into a struct", measure: "drain-json", options: measure.Options{Processes: 1, Workers: 10}},
	{name: "drain-3", title: "drain, 3 processes of 50 workers", measure: "drain", options: measure.Options{Processes: 3, Workers: 50}},
	{name: "drain-2000", title: "drain, 1 process, 2,000 workers, as River measures itself", measure: "drain", options: measure.Options{Processes: 1, Workers: 2000}},
	{
		name: "drain-retention", title: "drain, 1 process, 100 workers, completed jobs kept an hour", measure: "drain",
		options: measure.Options{Processes: 1, Workers: 100, Retention: time.Hour}, without: "river", why: "it always keeps them: see drain",
	},
	{name: "drain-groups", title: "drain, 1 process, 100 workers; only Kelpie has its jobs in 1,000 groups", measure: "drain", options: measure.Options{Processes: 1, Workers: 100, Groups: 1000}},
	{name: "trickle", title: "10 processes send 20 jobs a second each to one process with 10 workers", measure: "trickle", variants: []string{"asynq, eager", "kelpie, bare"}},
	{name: "enqueue-single", title: "enqueue, one caller, one by one", measure: "enqueue-single", variants: []string{"kelpie, bare"}},
	{name: "enqueue", title: "enqueue, 50 goroutines one by one", measure: "enqueue"},
	{name: "drain-copies", title: "drain, also with three copies in Redis", measure: "drain", options: measure.Options{Processes: 1, Workers: 100}, variants: copies},
	{name: "enqueue-copies", title: "enqueue by 50 goroutines, also with three copies in Redis", measure: "enqueue", variants: copies},
	{name: "bulk", title: "enqueue, 1,000 a call, one caller", measure: "enqueue-bulk", without: "asynq", why: "it has no call for many", variants: []string{"river, blind"}},
	{
		name: "outbox", title: "from 20 callers with 1 job in a transaction to completed jobs", measure: "flow",
		options: measure.Options{Processes: 1, Workers: 2000, Callers: 20, Batch: 1}, without: "asynq", why: "it has no transactions",
	},
	{
		name: "outbox-100", title: "from 4 callers with 100 jobs in a transaction to completed jobs", measure: "flow", variants: []string{"river, blind"},
		options: measure.Options{Processes: 1, Workers: 2000, Callers: 4, Batch: 100}, without: "asynq", why: "it has no transactions",
	},
	{
		name: rowsName, title: "each job is a row in PostgreSQL, with synced commits: 1,000 jobs a call, or a single one",
		variants: []string{rowsSingle}, without: "river", why: "its free edition has no call for many",
	},
	{name: "pickup", title: "pickup by an idle process, from the call of enqueue to the handler", measure: "pickup", variants: []string{"asynq, eager"}},
	{name: "lateness", title: "start of delayed jobs after their due time, with far ones beside them", measure: "lateness", variants: []string{"asynq, eager"}},
	{name: "memory", title: "memory of the store for each job", measure: "memory"},
	{name: fleetName, title: "3, 30 and 100 nodes with 20 queues and 200 jobs a second, also with delays and rates"},
}

// inTransactions reports whether the jobs are inserted in transactions of PostgreSQL.
func (c comparison) inTransactions() bool { return c.measure == "flow" }

func (c comparison) isRows() bool { return c.name == rowsName }

// contender is a system with its settings. Child processes get it as JSON.
type contender struct {
	Name      string // kelpie, asynq, river or bare
	Address   string // of its store
	Retention time.Duration
	Queues    int    // over which asynq spreads its jobs; 0 is 1
	Eager     bool   // asynq asks its store as often as it can
	Blind     bool   // river does not return what became of each job of a bulk
	PID       int    // of PostgreSQL
	Profile   string // folder for CPU profiles of child processes

	Transactions bool   // jobs are inserted beside a row of the application
	Redis        string // behind the outbox of Kelpie
}

// open connects to the system. It returns nil for Kelpie without an outbox, which the measures know.
func (c contender) open(ctx context.Context) (measure.System, func() error, error) {
	switch c.Name {
	case "asynq":
		return openAsynq(c)
	case "bare":
		return openBare(c)
	case "river":
		return openRiver(ctx, c)
	case "kelpie":
		if c.Transactions {
			return openOutbox(ctx, c)
		}
	}
	return nil, func() error { return nil }, nil
}

// report is the result of the program.
type report struct {
	Machine  measure.Machine `json:"machine"`
	Load     string          `json:"load"` // load averages at the start
	Redis    string          `json:"redis"`
	Postgres string          `json:"postgres,omitempty"`
	Sizes    measure.Options `json:"-"`
	Runs     int             `json:"runs"`
	Peers    []peer          `json:"peers"`
	Results  []result        `json:"results"`
	Limits   []limit         `json:"bars"`
}

// peer says which version of a system ran with which settings, and why.
type peer struct {
	Name     string   `json:"name"`
	Version  string   `json:"version"`
	Settings []string `json:"settings"`
}

func describePeers(names []string) (all []peer) {
	modules := map[string]string{"asynq": "github.com/hibiken/asynq", "river": "github.com/riverqueue/river"}
	settings := map[string][]string{"kelpie": {"as in kelpie bench, on queues that have worked for an hour", "bare: only the commands that its promises need, as a lower bound", "outbox: one relay with its defaults, on River's PostgreSQL and pool", "rows: HandleMany with Size 1,000; single: Handle"}, "asynq": asynqSettings, "river": riverSettings}
	for _, name := range names {
		p := peer{Name: name, Version: "this tree", Settings: settings[name]}
		if info, ok := debug.ReadBuildInfo(); ok && name != "kelpie" {
			p.Version = "unknown"
			for _, d := range info.Deps {
				if d.Path == modules[name] {
					p.Version = d.Version
				}
			}
		}
		all = append(all, p)
	}
	return all
}

// result has the figures of one comparison.
type result struct {
	Name    string   `json:"name"`
	Title   string   `json:"title"`
	Labels  []string `json:"labels"` // the systems, in the order in which they ran
	Figures []figure `json:"figures"`
	Without string   `json:"without,omitempty"`
}

// figure is one number of each run, by label.
type figure struct {
	Name   string               `json:"name"`
	Higher bool                 `json:"higher"` // is better
	Runs   map[string][]float64 `json:"runs"`
}

// measure runs all comparisons. With an error it keeps what was measured before.
func (r *report) measure(ctx context.Context, o options, redis string, stores map[string]contender, progress io.Writer) error {
	if load, err := os.ReadFile("/proc/loadavg"); err == nil {
		r.Load = strings.Join(strings.Fields(string(load))[:3], " ")
	}
	for _, c := range o.comparisons {
		res := result{Name: c.name, Title: c.title}
		for _, label := range append(slices.Clone(o.peers), c.variants...) {
			name, _, _ := strings.Cut(label, ",")
			switch {
			case !slices.Contains(o.peers, name):
			case name == c.without:
				res.Without = name + ": " + c.why
			default:
				res.Labels = append(res.Labels, label)
			}
		}
		r.Results = append(r.Results, res)
		for run := range o.runs {
			for _, label := range res.Labels {
				fmt.Fprintf(progress, "%s, run %d of %d: %s\n", c.name, run+1, o.runs, label)
				if err := r.addRun(ctx, c, o, redis, label, stores); err != nil {
					return fmt.Errorf("%s, %s: %w", c.name, label, err)
				}
			}
		}
	}
	return nil
}

// addRun adds one run of a system to the last result.
func (r *report) addRun(ctx context.Context, c comparison, o options, redis, label string, stores map[string]contender) error {
	res := &r.Results[len(r.Results)-1]
	if c.fleet != nil {
		r.Machine = measure.ThisMachine()
		return c.fleet.run(ctx, redis, label, o.sizes.Watch, res)
	}
	if c.isRows() {
		r.Machine = measure.ThisMachine()
		return runRows(ctx, redis, stores[rowsName].Address, label, o.sizes.Jobs, res)
	}
	found, err := c.run(ctx, o, redis, label, stores)
	if err != nil {
		return err
	}
	r.Machine = found.Machine
	for _, m := range found.Measures {
		res.add(label, m)
	}
	return nil
}

// run does one run of a comparison with one system.
func (c comparison) run(ctx context.Context, o options, redis, label string, stores map[string]contender) (*measure.Report, error) {
	name, variant, _ := strings.Cut(label, ", ")
	if slices.Contains(copies, label) {
		return withCopies(ctx, variant, func(address string) (*measure.Report, error) { return c.run(ctx, o, address, name, stores) })
	}
	who := stores[name]
	if c.inTransactions() {
		who = stores["river"]
		who.Transactions, who.Redis = true, redis
	}
	who.Name, who.Retention, who.Eager, who.Blind, who.Profile = name, c.options.Retention, variant == "eager", variant == "blind", o.profile
	who.Queues = c.options.Queues
	if variant == "bare" {
		who.Name, c.options.Prefix = variant, variant
	}
	system, closeSystem, err := who.open(ctx)
	if err != nil {
		return nil, err
	}
	if outbox, isOutbox := system.(*outboxSystem); isOutbox {
		if err := outbox.age(ctx); err != nil {
			return nil, errors.Join(err, closeSystem())
		}
	}
	text, err := json.Marshal(who)
	if err != nil {
		return nil, errors.Join(err, closeSystem())
	}
	m := c.options
	m.Redis, m.System, m.Measures, m.Runs, m.Args = redis, system, []string{c.measure}, 1, []string{workerArgument, string(text)}
	m.Aged = true
	m.Jobs, m.Samples, m.Far, m.Watch = o.sizes.Jobs, o.sizes.Samples, o.sizes.Far, o.sizes.Watch
	if m.Program, err = os.Executable(); err != nil {
		return nil, errors.Join(err, closeSystem())
	}
	if name == "asynq" {
		m.Prefix = "asynq" // its keys are removed after each run
		if c.name == "pickup" && !who.Eager {
			m.Samples = min(m.Samples, 20) // each takes about a second
		}
	}
	found, err := measure.Run(ctx, m)
	if errors.Is(err, measure.ErrLost) && onlyEarly(found.Measures) {
		err = nil // it is a figure
	}
	return found, errors.Join(err, closeSystem())
}

func onlyEarly(all []measure.Measure) bool {
	return !slices.ContainsFunc(all, func(m measure.Measure) bool { return m.Lost+m.Repeated > 0 })
}

// put keeps one figure of a run.
func (r *result) put(label, name string, higher bool, v float64) {
	i := slices.IndexFunc(r.Figures, func(f figure) bool { return f.Name == name })
	if i < 0 {
		i = len(r.Figures)
		r.Figures = append(r.Figures, figure{name, higher, map[string][]float64{}})
	}
	r.Figures[i].Runs[label] = append(r.Figures[i].Runs[label], v)
}

// add keeps the figures of one run.
func (r *result) add(label string, m measure.Measure) {
	put := func(name string, higher bool, v float64) {
		r.put(label, name, higher, v)
	}
	if m.Unit == "ms" {
		put("p50 ms", false, m.Times.P50)
		put("p99 ms", false, m.Times.P99)
		put("max ms", false, m.Times.Max)
		if m.Name == "lateness" {
			put("early jobs", false, float64(m.Early))
		}
		return
	}
	put(strings.TrimSpace(m.Unit+" "+m.Variant), m.Better == measure.Higher, m.Median)
	if c := m.Cost; c != nil && c.CPU >= 0 {
		put("store CPU s/100k", false, c.CPU)
		if c.Commands >= 0 {
			put("commands/job", false, c.Commands)
			put("reads/job", false, c.Reads)
		}
	}
}

// ratio says how many times better Kelpie was: the median of the ratios of runs side
// by side, 0 if it is unknown.
func (f figure) ratio(label string) float64 { return measure.Median(f.ratios(label)) }

// ratios has one ratio for each pair of runs, or none if one is unknown.
func (f figure) ratios(label string) (all []float64) {
	for i, theirs := range f.Runs[label] {
		if i >= len(f.Runs["kelpie"]) {
			break
		}
		a, b := f.Runs["kelpie"][i], theirs
		if !f.Higher {
			a, b = b, a
		}
		if a <= 0 || b <= 0 {
			return nil
		}
		all = append(all, a/b)
	}
	return all
}

// limit is what Kelpie should reach: a ratio to another system, or a figure of its own.
type limit struct {
	Measure string  `json:"measure"`
	Figure  string  `json:"figure"`
	Against string  `json:"against,omitempty"`
	Bound   float64 `json:"bound"` // at least, of a ratio; at most, of a figure
	Got     float64 `json:"got"`
	Met     bool    `json:"met"`
}

var limits = []limit{
	{Measure: "drain", Figure: "jobs/s", Against: "asynq", Bound: 8},
	{Measure: "drain", Figure: "store CPU s/100k", Against: "asynq", Bound: 6},
	{Measure: "drain-3", Figure: "jobs/s", Against: "asynq", Bound: 8},
	{Measure: "drain-3", Figure: "store CPU s/100k", Against: "asynq", Bound: 6},
	{Measure: "drain-retention", Figure: "jobs/s", Against: "asynq", Bound: 6},
	{Measure: "drain-groups", Figure: "jobs/s", Against: "asynq", Bound: 1},
	{Measure: "drain-json", Figure: "jobs/s", Against: "asynq", Bound: 6.5},
	{Measure: "drain-json-10", Figure: "jobs/s", Against: "asynq", Bound: 3},
	{Measure: "queues-3-10", Figure: "jobs/s", Against: "asynq", Bound: 2},
	{Measure: "queues-3-10", Figure: "store CPU s/100k", Against: "asynq", Bound: 2},
	{Measure: "queues-10-10", Figure: "jobs/s", Against: "asynq", Bound: 2},
	{Measure: "queues-10-10", Figure: "store CPU s/100k", Against: "asynq", Bound: 2},
	{Measure: "queues-100-10", Figure: "jobs/s", Against: "asynq", Bound: 1.5},
	{Measure: "queues-100-10", Figure: "store CPU s/100k", Against: "asynq", Bound: 1.5},
	{Measure: "queues-100-100", Figure: "jobs/s", Against: "asynq", Bound: 1.5},
	{Measure: "queues-100-100", Figure: "store CPU s/100k", Against: "asynq", Bound: 1.5},
	{Measure: "trickle", Figure: "store CPU s/100k", Against: "asynq", Bound: 1},
	{Measure: "trickle", Figure: "reads/job", Against: "asynq", Bound: 1},
	{Measure: "enqueue-single", Figure: "jobs/s", Against: "asynq", Bound: 1},
	{Measure: "enqueue-single", Figure: "store CPU s/100k", Against: "asynq", Bound: 1},
	{Measure: "enqueue", Figure: "jobs/s", Against: "asynq", Bound: 2},
	{Measure: "bulk", Figure: "jobs/s", Against: "river", Bound: 4},
	{Measure: "outbox", Figure: "jobs/s", Against: "river", Bound: 1},
	{Measure: "outbox-100", Figure: "jobs/s", Against: "river", Bound: 1},
	{Measure: rowsName, Figure: "rows/s", Against: rowsSingle, Bound: 3},
	{Measure: rowsName, Figure: "rows/s", Against: "asynq", Bound: 1},
	{Measure: "fleet nodes=100", Figure: fleetCPU, Against: "asynq", Bound: 2},
	{Measure: "pickup", Figure: "p99 ms", Bound: 2},
	{Measure: "lateness", Figure: "p99 ms", Bound: 3},
	{Measure: "lateness", Figure: "early jobs", Bound: 0},
	{Measure: "memory", Figure: "bytes/job waiting", Bound: 390},
	{Measure: "memory", Figure: "bytes/job delayed", Bound: 495},
}

// judge compares results with the limits that they have figures for.
func judge(results []result) (judged []limit) {
	for _, b := range limits {
		for _, r := range results {
			for _, f := range r.Figures {
				if r.Name != b.Measure || f.Name != b.Figure || len(f.Runs["kelpie"]) == 0 {
					continue
				}
				if b.Against == "" {
					b.Got = measure.Median(f.Runs["kelpie"])
					b.Met = b.Got <= b.Bound
				} else if b.Got = f.ratio(b.Against); b.Got == 0 {
					continue
				} else {
					b.Met = b.Got >= b.Bound
				}
				judged = append(judged, b)
			}
		}
	}
	return judged
}
