package check

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/kelpiehq/kelpie/chaos/history"
)

// Grew ends the name of a measure of growth. It begins with a name of history.Usage.Amounts.
const Grew = "_growth"

const (
	warmUp       = 20 * time.Minute // ids of ended jobs stay for 10 minutes, and a node serves an unused queue for 15
	shortestSoak = 30 * time.Minute
)

// leeway is how much an amount may rise: by this share, or by this much if that is more.
type leeway struct{ share, least float64 }

var (
	leeways = map[string]leeway{
		history.RedisMemory: {0.05, 64 << 10}, history.RedisKeys: {0.05, 20}, history.NodeSeries: {0.05, 50},
		history.NodeHeap: {0.15, 2 << 20}, history.NodeMemory: {0.15, 8 << 20},
		history.NodeGoroutines: {0.1, 10}, history.NodeFiles: {0.1, 10},
	}
	leewayOfKeys = leeway{0.1, 16 << 10} // the history of a queue fills for a week
)

// checkGrowth compares the two halves of a soak after its warm-up. Each sort of key is judged too,
// so that a small leak does not hide in the total.
func (j *judge) checkGrowth() {
	run := j.h.Run
	if !run.Settings.Soak {
		return
	}
	middle := (warmUp + run.Settings.Duration) / 2
	var early, late []history.Usage
	for _, u := range j.h.Usage {
		if at := time.Duration(u.T-run.Begin) * time.Microsecond; at >= max(middle, warmUp) {
			late = append(late, u)
		} else if at >= warmUp {
			early = append(early, u)
		}
	}
	if run.Settings.Duration < shortestSoak || len(early) < 20 || len(late) < 20 {
		j.undecided(Growth, fmt.Sprintf("a soak must last %.0f minutes or more", shortestSoak.Minutes()))
		return
	}
	compare := func(name string, l leeway, amount func(history.Usage) float64) float64 {
		from, to := lowerQuartile(early, amount), lowerQuartile(late, amount)
		if j.checked(Growth, 1); to-from > max(l.share*from, l.least) {
			j.violated(Growth, "%s rose from %.0f to %.0f", name, from, to)
		}
		return to - from
	}
	for _, name := range slices.Sorted(maps.Keys(leeways)) {
		j.v.Measures[name+Grew] = compare(name, leeways[name], func(u history.Usage) float64 { return u.Amounts[name] })
	}
	for _, name := range slices.Sorted(maps.Keys(late[len(late)-1].Keys)) {
		compare("the memory of the keys "+name, leewayOfKeys, func(u history.Usage) float64 { return u.Keys[name] })
	}
}

// lowerQuartile ignores the peaks that a fault or a busy machine causes.
func lowerQuartile(readings []history.Usage, amount func(history.Usage) float64) float64 {
	values := make([]float64, len(readings))
	for i, u := range readings {
		values[i] = amount(u)
	}
	slices.Sort(values)
	return values[len(values)/4]
}
