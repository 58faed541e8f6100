package view

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/rules/blame"
	"github.com/kelpiehq/kelpie/internal/store/nodestore"
)

// Pull workers do not talk to Redis, so only the nodes that they call know about them. Each node lists its callers
// in its description. A worker may call several nodes, and then each node knows only a part of its jobs. These
// functions merge the lists into one entry for each worker, for the API, the command line and the dashboard.

// PullWorker is the JSON of a live pull worker.
type PullWorker struct {
	Name          string   `json:"name"`
	Host          string   `json:"host" doc:"From its name if that is HOST:PID, or else the address of its calls."`
	Queues        []string `json:"queues"`
	Kinds         []string `json:"kinds" doc:"About the first 50. * stands for all."`
	MoreKinds     int      `json:"more_kinds,omitempty" doc:"How many are not named."`
	Busy          int      `json:"busy" doc:"The jobs that it holds, but no more than slots."`
	Slots         int      `json:"slots,omitempty" doc:"How many jobs it can run at a time, if it says so."`
	LastCallAgeMS int64    `json:"last_call_age_ms" doc:"Exact to about 2 s. An open poll counts as a call."`

	session string // of the node that it has called last
}

// PullWorkers returns the pull workers of these nodes, sorted by name. A worker that calls several nodes is listed
// once.
func PullWorkers(nodes []nodestore.NodeInfo) []PullWorker {
	byName := map[string]PullWorker{}
	for _, n := range nodes {
		for _, same := range n.PullWorkers {
			for _, info := range same.Workers {
				w := PullWorker{
					Name: info.Name, Host: info.Address, Queues: same.Queues, Kinds: same.Kinds, MoreKinds: same.MoreKinds, Busy: info.Jobs, Slots: info.Slots,
					LastCallAgeMS: info.SilentMS + n.HeartbeatAge.Milliseconds(), session: n.Session,
				}
				if other, twice := byName[w.Name]; twice {
					w = w.merged(other)
				}
				byName[w.Name] = w
			}
		}
	}
	return Map(slices.Sorted(maps.Keys(byName)), func(name string) PullWorker { return byName[name].completed() })
}

// merged combines what two nodes know of the same worker. Their numbers of jobs can be added, because each lease is
// watched by only one node.
func (w PullWorker) merged(other PullWorker) PullWorker {
	if other.LastCallAgeMS <= w.LastCallAgeMS {
		w, other = other, w
	}
	w.Host, w.Slots = cmp.Or(w.Host, other.Host), cmp.Or(w.Slots, other.Slots)
	w.Queues, w.Kinds = union(w.Queues, other.Queues), union(w.Kinds, other.Kinds)
	w.MoreKinds = max(w.MoreKinds, other.MoreKinds)
	w.Busy += other.Busy
	return w
}

// union returns the sorted union of two sorted lists. It modifies neither list, because several workers share them.
func union(a, b []string) []string {
	if slices.Equal(a, b) {
		return a
	}
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(a, b))))
}

func (w PullWorker) completed() PullWorker {
	if host, isHost := strings.CutSuffix(blame.HostOf(w.Name), ":*"); isHost {
		w.Host = host
	}
	if w.Slots > 0 { // jobs that it has prefetched are still waiting for a slot
		w.Busy = min(w.Busy, w.Slots)
	}
	if w.Kinds == nil {
		w.Kinds = []string{}
	}
	return w
}

// VisibleWorkers returns the workers that serve a queue which the viewer may use, and removes their other queues. A
// worker with such a hidden queue shows no kinds, because they may belong to that queue.
func VisibleWorkers(workers []PullWorker, mayUse func(queue string) bool) (visible []PullWorker) {
	isHidden := func(name string) bool { return !mayUse(name) }
	for _, w := range workers {
		if slices.ContainsFunc(w.Queues, isHidden) {
			w.Queues = slices.DeleteFunc(slices.Clone(w.Queues), isHidden)
			w.Kinds, w.MoreKinds = []string{}, 0
		}
		if len(w.Queues) > 0 {
			visible = append(visible, w)
		}
	}
	return visible
}

// WithWorkers returns the nodes with PullWorkers set. Each worker is listed under the node that it has called last.
func WithWorkers(nodes []Node, workers []PullWorker) []Node {
	bySession := map[string][]PullWorker{}
	for _, w := range workers {
		bySession[w.session] = append(bySession[w.session], w)
	}
	return Map(nodes, func(n Node) Node {
		n.PullWorkers = bySession[n.Session]
		return n
	})
}

// LastCallAge is the time since the worker's last poll or heartbeat.
func (w PullWorker) LastCallAge() time.Duration {
	return time.Duration(w.LastCallAgeMS) * time.Millisecond
}

// QueuesText names the first queues for a table.
func (w PullWorker) QueuesText() string { return firstNames(w.Queues, 0) }

// KindsText names the first kinds for a table.
func (w PullWorker) KindsText() string {
	if slices.Contains(w.Kinds, jobdata.AnyKind) {
		return "all"
	}
	return firstNames(w.Kinds, w.MoreKinds)
}

func firstNames(names []string, more int) string {
	const most = 4
	text := strings.Join(names[:min(len(names), most)], ", ")
	switch more += max(len(names)-most, 0); {
	case more == 0:
		return text
	case text == "":
		return fmt.Sprint(more, " not named")
	}
	return fmt.Sprintf("%s and %d more", text, more)
}

// WorkersText summarizes workers, as in "2 pull workers with 3 of 8 slots busy". If any worker does not report its
// number of slots, the text counts active jobs instead.
func WorkersText(workers []PullWorker) string {
	busy, slots, knowsSlots := 0, 0, true
	for _, w := range workers {
		busy += w.Busy
		slots += w.Slots
		knowsSlots = knowsSlots && w.Slots > 0
	}
	if !knowsSlots {
		return counted(len(workers), "pull worker") + " with " + counted(busy, "active job")
	}
	return fmt.Sprintf("%s with %d of %s busy", counted(len(workers), "pull worker"), busy, counted(slots, "slot"))
}

func counted(n int, noun string) string {
	if n != 1 {
		noun += "s"
	}
	return fmt.Sprint(n, " ", noun)
}
