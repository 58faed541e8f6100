package bench

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/kelpiehq/kelpie/chaos/report/page"
	"github.com/kelpiehq/kelpie/internal/lab/measure"
)

// The text report and the HTML page of a bench (page.go) show the same facts, so both take their wording from the
// functions here. These turn numbers and settings into short phrases. For the persistence of Redis they also say
// what a setting means, because a figure measured without an AOF cannot be compared with one that waited for the
// disk.

// figure formats a number with about three significant digits. From 100 on, it shows the whole number, with its
// digits in groups of three.
func figure(v float64) string {
	switch size := math.Abs(v); {
	case v != v || math.IsInf(v, 0):
		return "-"
	case size >= 99.95:
		return page.Count(int64(math.Round(v)))
	case size >= 9.995:
		return strconv.FormatFloat(v, 'f', 1, 64)
	case size >= 0.1 || v == 0:
		return page.Decimal(v, 2)
	default:
		return page.Decimal(v, 4)
	}
}

// known formats a figure like figure does, but returns "-" for a negative value, which means that Redis does not
// report it.
func known(v float64) string {
	if v < 0 {
		return "-"
	}
	return figure(v)
}

// name returns the label under which a measure appears in the report.
func name(m measure.Measure) string {
	text := m.Label
	if text == "" {
		text = strings.TrimSuffix(m.Name+", "+m.Variant, ", ")
	}
	return page.Clean(text, 70)
}

// unit returns the unit of a measure's figure. If the figure is a statistic of many samples, it adds which one, as
// in "ms, p99".
func unit(m measure.Measure) string {
	if m.Of == "" {
		return m.Unit
	}
	return m.Unit + ", " + m.Of
}

// delivery says whether each job of a measure was delivered exactly once, or else how many were lost, repeated or
// early.
func delivery(m measure.Measure) string {
	var faults []string
	for _, f := range []struct {
		n    int
		what string
	}{{m.Lost, "lost"}, {m.Repeated, "twice or more"}, {m.Early, "early"}} {
		if f.n > 0 {
			faults = append(faults, page.Count(f.n)+" "+f.what)
		}
	}
	switch {
	case len(faults) > 0:
		return strings.Join(faults, ", ")
	case m.Jobs == 0:
		return "-"
	case m.Exact:
		return "exact"
	}
	return "not exact"
}

// server describes the Redis that was measured: its version, and its masters, threads and replicas.
func server(s measure.Server) string {
	if s.Embedded {
		return "miniredis, inside a process of Kelpie"
	}
	text := s.Engine + "-server " + s.Version
	if s.SameHost {
		text += " on this machine"
	}
	if s.Masters > 0 {
		text += fmt.Sprintf(", a cluster of %d masters", s.Masters)
	}
	if s.IOThreads > 1 {
		text += fmt.Sprintf(", %d I/O threads", s.IOThreads)
	}
	if s.Replicas > 0 {
		text += fmt.Sprintf(", %d replicas", s.Replicas)
	}
	return page.Clean(text, 200)
}

// persistence says what a Redis keeps on disk, and what that means for the jobs
// and for the figures.
func persistence(s measure.Server) (what, means string) {
	switch {
	case s.Embedded:
		return "nothing", "its figures mean nothing: it shows that all works"
	case s.AOF && s.Fsync == "always":
		return "AOF, appendfsync always", "what is accepted survives a crash of the machine; each answer has waited for the disk"
	case s.AOF && s.Fsync == "no":
		return "AOF, appendfsync no", "a crash of the machine may cost many seconds of jobs; nothing here waited for the disk"
	case s.AOF && s.Fsync == "":
		return "AOF, appendfsync not known", "CONFIG GET is not allowed here, so what a crash may cost is not known"
	case s.AOF:
		return "AOF, appendfsync " + page.Clean(s.Fsync, 20), "a crash of the machine may cost the last 2 s of jobs; answers wait for a busy disk only"
	case s.RDB:
		return "snapshots only", "a crash of Redis costs the jobs since the last one; with an AOF the figures are lower"
	}
	return "nothing", "a restart of Redis loses all jobs; with an AOF the figures are lower"
}

// maxMemory says how much memory Redis may use.
func maxMemory(s measure.Server) string {
	switch {
	case s.Embedded:
		return "-"
	case s.MaxBytes == 0:
		return "none"
	}
	return humanize.IBytes(uint64(s.MaxBytes)) + ", " + page.Clean(s.Policy, 30)
}

// machine describes the hardware and the system on which the bench ran.
func machine(m measure.Machine) string {
	var parts []string
	if m.CPU != "" {
		parts = append(parts, m.CPU)
	}
	cores := fmt.Sprintf("%d cores", m.Cores)
	if m.Cores == 1 {
		cores = "1 core"
	}
	parts = append(parts, cores)
	if m.Memory > 0 {
		parts = append(parts, humanize.IBytes(uint64(m.Memory)))
	}
	parts = append(parts, m.OS+"/"+m.Arch, m.Go)
	return page.Clean(strings.Join(parts, ", "), 200)
}

// sizes describes the options of the bench, such as the number and the size of the jobs.
func sizes(o measure.Options) string {
	runs := fmt.Sprintf("median of %d runs", o.Runs)
	if o.Runs == 1 {
		runs = "a single run"
	}
	text := fmt.Sprintf("%s jobs of %s bytes, %s", page.Count(o.Jobs), page.Count(o.Payload), runs)
	if o.Backlog > 0 {
		text += ", backlog " + page.Count(o.Backlog)
	}
	if o.Queues > 1 {
		text += ", " + page.Count(o.Queues) + " queues"
	}
	if o.Unique {
		text += ", unique keys"
	}
	if o.Retention > 0 {
		text += ", retention " + o.Retention.String()
	}
	if o.RTT > 0 {
		text += ", round trips longer by " + o.RTT.String()
	}
	return text
}

// duration formats a number of seconds, cut to tenths of a second.
func duration(seconds float64) string {
	return (time.Duration(seconds*10) * (time.Second / 10)).String()
}
