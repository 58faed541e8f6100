package check

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/kelpiehq/kelpie/chaos/history"
	"github.com/kelpiehq/kelpie/internal/lab/machines"
)

// A soak test runs the cluster for a long time under a steady load, and takes regular readings of memory, keys,
// goroutines and files. If one of them keeps growing, Kelpie has a leak.
//
// In a soak of 60 minutes, the rule "growth" skips the first 20 minutes, and compares minutes 20 to 40 with minutes
// 40 to 60. If the node's heap was 20 MB in the first period, it may be 15 % larger in the second, so 23 MB. Each
// period is represented by the lower quartile of its readings.

// Grew is the suffix of the measures that say how much an amount rose during a soak test. The prefix is
// a key of history.Usage.Amounts, as in "redis_bytes_growth".
const Grew = "_growth"

const (
	warmUp   = 20 * time.Minute // ids of ended jobs stay for 10 minutes, and a node serves an unused queue for 15
	compared = 10 * time.Minute // the shortest time after warmUp that can be judged
)

// leeway is how much an amount may rise: by share of its earlier value, or by least if that is more.
type leeway struct{ share, least float64 }

var (
	leeways = map[string]leeway{
		history.RedisMemory: {0.05, 64 << 10}, history.RedisKeys: {0.05, 20}, history.NodeSeries: {0.05, 50},
		history.NodeHeap: {0.15, 2 << 20}, history.NodeMemory: {0.15, 8 << 20},
		history.NodeGoroutines: {0.1, 10}, history.NodeFiles: {0.1, 10},
	}
	leewaysOfMachines = map[string]leeway{
		machines.DiskFiles: {0.1, 2}, machines.DiskOtherBytes: {0.1, 16 << 10}, machines.DiskOverdue: {0, 1 << 20},
		machines.NodeConnections: {0, 64}, // the pool of the API
	}
	leewayOfKeys = leeway{0.1, 16 << 10} // the history of a queue fills for a week
)

// checkGrowth compares the two halves of a soak after its warm-up. It also judges the memory of each key name
// separately, so that a small leak does not hide in the total.
func (j *judge) checkGrowth() {
	if !j.h.Run.Settings.Soak {
		return
	}
	all := maps.Clone(leeways)
	if slices.ContainsFunc(j.h.Usage, func(u history.Usage) bool { return u.Amounts[machines.DiskFiles] > 0 }) {
		maps.Copy(all, leewaysOfMachines)
	}
	for _, name := range slices.Sorted(maps.Keys(all)) {
		rise, ok := j.compareHalves(name, warmUp, all[name], func(u history.Usage) float64 { return u.Amounts[name] })
		if !ok {
			j.undecided(growth, fmt.Sprintf("a soak needs the readings of %.0f minutes or more", (warmUp+compared).Minutes()))
			return
		}
		j.v.Measures[name+Grew] = rise
	}
	for _, name := range slices.Sorted(maps.Keys(j.h.Usage[len(j.h.Usage)-1].Keys)) {
		j.compareHalves("the memory of the keys "+name, warmUp+history.KeptFor(name), leewayOfKeys, func(u history.Usage) float64 { return u.Keys[name] })
	}
}

// compareHalves splits the readings after a warm-up time into two halves, and checks that the amount rose by no
// more than its leeway. It returns the rise, or false if there are too few readings.
func (j *judge) compareHalves(name string, after time.Duration, l leeway, amount func(history.Usage) float64) (float64, bool) {
	run := j.h.Run
	var early, late []history.Usage
	for _, u := range j.h.Usage {
		if at := time.Duration(u.T-run.Begin) * time.Microsecond; at >= (after+run.Settings.Duration)/2 {
			late = append(late, u)
		} else if at >= after {
			early = append(early, u)
		}
	}
	if run.Settings.Duration < after+compared || len(early) < 10 || len(late) < 10 {
		return 0, false
	}
	from, to := lowerQuartile(early, amount), lowerQuartile(late, amount)
	if j.checked(growth, 1); to-from > max(l.share*from, l.least) {
		j.violated(growth, "%s rose from %.0f to %.0f", name, from, to)
	}
	return to - from, true
}

// lowerQuartile returns the value below which a quarter of the readings lie. Unlike a mean, it ignores the peaks
// that a fault or a busy machine causes.
func lowerQuartile(readings []history.Usage, amount func(history.Usage) float64) float64 {
	values := make([]float64, len(readings))
	for i, u := range readings {
		values[i] = amount(u)
	}
	slices.Sort(values)
	return values[len(values)/4]
}
