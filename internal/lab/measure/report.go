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

// A Report is what "kelpie bench --json" prints, so users' scripts depend on the JSON names here. Each run of a
// measure gives outcomes, and fold combines the outcomes of all runs into a Measure with its median and
// percentiles. The report also describes the machine and the Redis, because figures cannot be compared without
// them.

// Report is the result of a bench, and what it ran on.
type Report struct {
	At       time.Time `json:"at"`     // when the bench began, in UTC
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
	CPU    string `json:"cpu"`    // the model; "" if unknown
	Cores  int    `json:"cores"`  // how many this process may use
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
	Save      string `json:"save"`      // the rule for snapshots; "" if there is none or it cannot be read
	MaxBytes  int64  `json:"maxmemory"` // 0: none
	Policy    string `json:"policy"`    // maxmemory-policy
	Replicas  int    `json:"replicas"`
	Masters   int    `json:"masters,omitempty"` // only for a Redis Cluster
	Embedded  bool   `json:"embedded"`          // a miniredis: its figures mean nothing
	SameHost  bool   `json:"same_host"`         // reached by loopback or a Unix socket: it shares the cores with the bench
	IOThreads int    `json:"io_threads"`        // 0 where it cannot be read
}

// Whether a higher or a lower figure is better.
const (
	Higher = "higher"
	Lower  = "lower"
)

// Measure is one figure of a bench. A measure that gives several figures, such as limit or memory, appears as
// several Measures with the same Name.
type Measure struct {
	Name    string `json:"name"`    // its name in Catalogue
	Variant string `json:"variant"` // which of several figures this is, such as "waiting"; else ""
	Label   string `json:"label"`   // for people, with what was varied: "drain, 1 process, 100 workers"
	Unit    string `json:"unit"`    // such as jobs/s, ms or bytes/job
	Better  string `json:"better"`  // Higher or Lower

	Runs   []float64 `json:"runs"` // one value for each run
	Of     string    `json:"of"`   // if a run has many samples, which one is in Runs: "p99" or "last"; else ""
	Median float64   `json:"median"`
	Min    float64   `json:"min"`
	Max    float64   `json:"max"`

	Times *Times `json:"times,omitempty"` // over all runs; for enqueue* and limit, the times of single calls
	Cost  *Cost  `json:"cost,omitempty"`  // what the jobs cost Redis; nil if that was not measured

	Jobs int `json:"jobs"` // the jobs accepted in all runs except the warm-up
	// Exact says that in every run each accepted job was delivered once, and never early. The measure recovery
	// does not count the start on the killed node.
	Exact    bool     `json:"exact"`
	Lost     int      `json:"lost"`            // accepted and never delivered
	Repeated int      `json:"repeated"`        // delivered more than once, or never enqueued
	Early    int      `json:"early"`           // started before they were due
	Notes    []string `json:"notes,omitempty"` // sentences that qualify the figure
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

// Cost is what Redis spent on the jobs, as medians of the runs. A field is negative if Redis does not report its
// counter.
type Cost struct {
	CPU      float64 `json:"cpu_s_per_100k"`   // CPU seconds per 100,000 jobs (used_cpu_user and used_cpu_sys)
	Commands float64 `json:"commands_per_job"` // all commands, including those inside scripts (commandstats)
	Reads    float64 `json:"reads_per_job"`    // reads from sockets (total_reads_processed), about the round trips
}

// exact returns ErrLost if any measure lost a job, repeated it, or started it early.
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
	warmup  bool   // from a warm-up, so value, times and cost are ignored
	missing string // why the value is unknown; "" if it is known
	times   *hdrhistogram.Histogram
	cost    *Cost
	found   verdict
	early   int
	notes   []string
}

// fold combines the outcomes of a measure's runs into one Measure for each variant.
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

// foldOne combines the outcomes of one variant. A warm-up adds nothing to the figures, but its lost, repeated and
// early jobs do count.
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

// medianCost returns the median of each field, or nil if there are no costs.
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

// record adds a time to a histogram. A negative time, which comes from clocks that differ by some µs, counts as
// zero.
func record(h *hdrhistogram.Histogram, d time.Duration) {
	_ = h.RecordValue(min(max(d.Microseconds(), 0), longest)) // cannot fail, because the value is clamped
}

// timer is a histogram that many goroutines can add times to.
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

// Median returns the median of the numbers, or 0 if there are none.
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

// procValue returns the first value with the given name in a file of /proc. It returns "" on systems other than
// Linux.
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

// processors holds the CPU time of this machine since it booted, in clock ticks: the total, and the part that a
// hypervisor gave to other virtual machines. Both are zero on systems other than Linux.
type processors struct{ all, stolen int64 }

func readProcessors() processors {
	text, _ := os.ReadFile("/proc/stat")
	return parseProcessors(string(text))
}

// parseProcessors reads the first line of /proc/stat, whose fields are: cpu user nice system idle iowait irq
// softirq steal. It ignores further fields, because their times are included in these.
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

// stolenSince returns the share of the CPU time since before that went to other virtual machines.
func (p processors) stolenSince(before processors) float64 {
	if p.all <= before.all {
		return 0
	}
	return float64(p.stolen-before.stolen) / float64(p.all-before.all)
}
