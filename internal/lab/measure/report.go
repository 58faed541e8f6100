package measure

import (
	"errors"
	"fmt"
	"os"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
)

// Report is the result of a bench, and what it ran on.
type Report struct {
	At       time.Time `json:"at"`     // begin, UTC
	Took     float64   `json:"took_s"` // seconds
	Kelpie   string    `json:"kelpie"` // version
	Machine  Machine   `json:"machine"`
	Server   Server    `json:"server"`
	Delays   *Delays   `json:"delays,omitempty"` // nil if they could not be measured
	Options  Options   `json:"options"`          // with the defaults filled in
	Measures []Measure `json:"measures"`
}

// Machine is where the bench itself ran. Redis may run elsewhere.
type Machine struct {
	OS     string `json:"os"`
	Arch   string `json:"arch"`
	CPU    string `json:"cpu"`    // model, "" if unknown
	Cores  int    `json:"cores"`  // that this process may use
	Memory int64  `json:"memory"` // bytes, 0 if unknown
	Go     string `json:"go"`
	// Stolen is the share of the cores' time, 0 to 1, that a hypervisor gave to other
	// virtual machines during the bench. It is 0 if the hypervisor does not report it.
	Stolen float64 `json:"stolen"`
}

// Server is the Redis that was measured.
type Server struct {
	Engine    string `json:"engine"` // redis, valkey or miniredis
	Version   string `json:"version"`
	AOF       bool   `json:"aof"`
	Fsync     string `json:"fsync"`     // appendfsync; "" where it cannot be read
	RDB       bool   `json:"rdb"`       // snapshots are taken
	Save      string `json:"save"`      // their rule; "" if none, or where it cannot be read
	MaxBytes  int64  `json:"maxmemory"` // 0: none
	Policy    string `json:"policy"`    // maxmemory-policy
	Replicas  int    `json:"replicas"`
	Masters   int    `json:"masters,omitempty"` // of a Redis Cluster
	Embedded  bool   `json:"embedded"`          // a miniredis: its figures mean nothing
	SameHost  bool   `json:"same_host"`         // reached by loopback or a Unix socket: it shares the cores with the bench
	IOThreads int    `json:"io_threads"`        // 0 where it cannot be read
}

// Whether a higher or a lower figure is better.
const (
	Higher = "higher"
	Lower  = "lower"
)

// Measure is one figure of a bench. A measure of several figures, such as limit
// and memory, is several Measures of one Name.
type Measure struct {
	Name    string `json:"name"`    // of the Catalogue
	Variant string `json:"variant"` // which of its figures, such as "waiting"; "" if it has one
	Label   string `json:"label"`   // for people, with what was varied: "drain, 1 process, 100 workers"
	Unit    string `json:"unit"`    // jobs/s, ms, bytes/job, calls/s
	Better  string `json:"better"`  // Higher or Lower

	Runs   []float64 `json:"runs"` // one value a run; for times the 99th percentile of the run, see Of
	Of     string    `json:"of"`   // what each of Runs is of many samples: "p99", "last"; "" if there is one only
	Median float64   `json:"median"`
	Min    float64   `json:"min"`
	Max    float64   `json:"max"`

	Times *Times `json:"times,omitempty"` // of all runs together; of enqueue* and limit those of single calls
	Cost  *Cost  `json:"cost,omitempty"`  // what it cost Redis, for what moves jobs

	Jobs     int      `json:"jobs"`            // accepted in the runs that counted
	Exact    bool     `json:"exact"`           // every accepted job was delivered once, and never early, in every run (recovery: once by those that were not killed)
	Lost     int      `json:"lost"`            // accepted and never delivered
	Repeated int      `json:"repeated"`        // delivered more than once, or never enqueued
	Early    int      `json:"early"`           // started before they were due
	Notes    []string `json:"notes,omitempty"` // sentences, on what the figure does not say by itself
}

// Times are percentiles in ms, from an HdrHistogram.
type Times struct {
	Samples int64   `json:"samples"`
	Min     float64 `json:"min"`
	Mean    float64 `json:"mean"`
	P50     float64 `json:"p50"`
	P90     float64 `json:"p90"`
	P99     float64 `json:"p99"`
	P999    float64 `json:"p99_9"`
	Max     float64 `json:"max"`
}

// Cost is what Redis spent, medians of the runs.
type Cost struct {
	CPU      float64 `json:"cpu_s_per_100k"`   // CPU seconds per 100,000 jobs (used_cpu_user and used_cpu_sys); negative where Redis does not tell
	Commands float64 `json:"commands_per_job"` // all that ran, those inside of scripts too (commandstats); negative where Redis does not tell
	Reads    float64 `json:"reads_per_job"`    // reads of sockets (total_reads_processed), the round trips; negative where Redis does not tell
}

// exact returns ErrLost if a measure lost or repeated jobs.
func (r *Report) exact() error {
	var faults []error
	for _, m := range r.Measures {
		if !m.Exact {
			faults = append(faults, fmt.Errorf("%s: %d lost, %d repeated, %d early", m.Label, m.Lost, m.Repeated, m.Early))
		}
	}
	if len(faults) == 0 {
		return nil
	}
	return fmt.Errorf("%w: %w", ErrLost, errors.Join(faults...))
}

// outcome is one figure of a round.
type outcome struct {
	variant, label, unit, better, of string

	value   float64
	warmup  bool   // neither value, times nor cost count
	missing string // why the value is unknown; empty: it is known
	times   *hdrhistogram.Histogram
	cost    *Cost
	found   verdict
	early   int
	notes   []string
}

// fold makes the figures of a measure from the outcomes of its runs.
func fold(name string, runs [][]outcome) []Measure {
	var order []string
	byVariant := map[string][]outcome{}
	for _, found := range runs {
		for _, o := range found {
			if byVariant[o.variant] == nil {
				order = append(order, o.variant)
			}
			byVariant[o.variant] = append(byVariant[o.variant], o)
		}
	}
	measures := make([]Measure, 0, len(order))
	for _, variant := range order {
		if found := byVariant[variant]; !found[len(found)-1].warmup {
			measures = append(measures, foldOne(name, found))
		}
	}
	return measures
}

// foldOne makes one figure. A warm-up run counts only if a job went wrong.
func foldOne(name string, runs []outcome) Measure {
	last := runs[len(runs)-1]
	m := Measure{
		Name: name, Variant: last.variant, Label: last.label, Unit: last.unit, Better: last.better, Of: last.of,
		Runs: []float64{}, Exact: true,
	}
	times := newTimes()
	var costs []Cost
	for _, o := range runs {
		m.Lost += o.found.lost
		m.Repeated += o.found.repeated + o.found.unknown
		m.Early += o.early
		m.Exact = m.Exact && o.found.exact() && o.early == 0
		if o.warmup {
			continue
		}
		m.Jobs += o.found.jobs
		notes := o.notes
		if o.missing == "" {
			m.Runs = append(m.Runs, o.value)
		} else {
			notes = append(notes, o.missing)
		}
		if o.times != nil {
			times.Merge(o.times)
		}
		if o.cost != nil {
			costs = append(costs, *o.cost)
		}
		for _, note := range notes {
			if !slices.Contains(m.Notes, note) {
				m.Notes = append(m.Notes, note)
			}
		}
	}
	if len(m.Runs) > 0 {
		m.Median, m.Min, m.Max = Median(m.Runs), slices.Min(m.Runs), slices.Max(m.Runs)
	}
	if times.TotalCount() > 0 {
		m.Times = percentiles(times)
	}
	m.Cost = medianCost(costs)
	return m
}

// medianCost is the median of each part, nil of none.
func medianCost(all []Cost) *Cost {
	if len(all) == 0 {
		return nil
	}
	of := func(part func(Cost) float64) float64 {
		values := make([]float64, len(all))
		for i, c := range all {
			values[i] = part(c)
		}
		return Median(values)
	}
	return &Cost{
		CPU:      of(func(c Cost) float64 { return c.CPU }),
		Commands: of(func(c Cost) float64 { return c.Commands }),
		Reads:    of(func(c Cost) float64 { return c.Reads }),
	}
}

// longest is the longest time that a histogram can hold, in µs: a quarter of an hour.
const longest = int64(15 * time.Minute / time.Microsecond)

// newTimes returns an empty histogram of µs, exact to three digits.
func newTimes() *hdrhistogram.Histogram { return hdrhistogram.New(1, longest, 3) }

// record adds a time. A negative one, from clocks that differ by some µs, counts as
// zero.
func record(h *hdrhistogram.Histogram, d time.Duration) {
	_ = h.RecordValue(min(max(d.Microseconds(), 0), longest)) // it is in range
}

// timer records times of many goroutines.
type timer struct {
	mu sync.Mutex
	h  *hdrhistogram.Histogram
}

func newTimer() *timer { return &timer{h: newTimes()} }

// since records the time since start.
func (t *timer) since(began time.Time) {
	took := time.Since(began)
	t.mu.Lock()
	defer t.mu.Unlock()
	record(t.h, took)
}

// percentiles converts a histogram of µs to ms.
func percentiles(h *hdrhistogram.Histogram) *Times {
	at := func(q float64) float64 { return millis(h.ValueAtQuantile(q)) }
	return &Times{
		Samples: h.TotalCount(), Min: millis(h.Min()), Mean: h.Mean() / 1000,
		P50: at(50), P90: at(90), P99: at(99), P999: at(99.9), Max: millis(h.Max()),
	}
}

func millis(us int64) float64 { return float64(us) / 1000 }

// Median of some numbers, 0 of none.
func Median(all []float64) float64 {
	if len(all) == 0 {
		return 0
	}
	s := slices.Sorted(slices.Values(all))
	if n := len(s); n%2 == 0 {
		return (s[n/2-1] + s[n/2]) / 2
	}
	return s[len(s)/2]
}

// ThisMachine describes where the bench runs.
func ThisMachine() Machine {
	return Machine{
		OS: runtime.GOOS, Arch: runtime.GOARCH, Go: runtime.Version(), Cores: runtime.GOMAXPROCS(0),
		CPU:    procValue("/proc/cpuinfo", "model name"),
		Memory: kilobytes(procValue("/proc/meminfo", "MemTotal")),
	}
}

// procValue returns the first value of a name in a file of /proc, "" without Linux.
func procValue(path, name string) string {
	text, err := os.ReadFile(path)
	if err != nil {
		return ""
	}
	for line := range strings.Lines(string(text)) {
		if k, v, ok := strings.Cut(line, ":"); ok && strings.TrimSpace(k) == name {
			return strings.TrimSpace(v)
		}
	}
	return ""
}

// kilobytes reads "4030712 kB" as bytes.
func kilobytes(s string) int64 {
	n, _ := strconv.ParseInt(strings.TrimSuffix(s, " kB"), 10, 64)
	return n << 10
}

// processors is the time that the processors of this machine have counted since its
// start, in ticks of Linux. It is zero elsewhere.
type processors struct{ all, stolen int64 }

func readProcessors() processors {
	text, _ := os.ReadFile("/proc/stat")
	return parseProcessors(string(text))
}

// parseProcessors reads the first line of /proc/stat: cpu user nice system idle
// iowait irq softirq steal, and times that are part of these.
func parseProcessors(text string) (p processors) {
	line, _, _ := strings.Cut(text, "\n")
	f := strings.Fields(line)
	if len(f) < 9 || f[0] != "cpu" {
		return p
	}
	for _, one := range f[1:9] {
		n, _ := strconv.ParseInt(one, 10, 64)
		p.all, p.stolen = p.all+n, n
	}
	return p
}

// stolenSince is the share of their time that went to other virtual machines.
func (p processors) stolenSince(before processors) float64 {
	if p.all <= before.all {
		return 0
	}
	return float64(p.stolen-before.stolen) / float64(p.all-before.all)
}
