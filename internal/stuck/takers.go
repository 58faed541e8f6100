package stuck

import (
	"slices"

	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

// The settings that keep free workers of a node from a job.
const (
	kindMax  = "--kind-max"
	queueMax = "--queue-max"
)

// Busy reports whether all that take a kind from a queue run as many jobs as they may. setting
// names a limit that leaves workers free, or is "".
//
// A node reports only the sum of its jobs, so a limit counts as reached once that sum reaches it.
// Pull workers do not report their size, so they count as busy while they hold jobs.
func Busy(served queue.Served, q queue.QueueInfo, kind string) (isBusy bool, setting string) {
	isPulled, leased := false, 0
	for _, n := range served.Live() {
		if slices.Contains(n.Pulled[q.Name], kind) || slices.Contains(n.Pulled[q.Name], store.AnyKind) {
			isPulled, leased = true, leased+n.Leased
		}
		if n.Draining || n.Workers == 0 || n.Queues[q.Name] == 0 || !slices.Contains(n.Kinds, kind) {
			continue
		}
		switch own := n.Active - n.Leased; {
		case own >= n.Workers:
		case n.QueueMax[q.Name] > 0 && min(own, int(q.Active)) >= n.QueueMax[q.Name]:
			setting = queueMax
		case n.KindMax[kind] > 0 && own >= n.KindMax[kind]:
			setting = kindMax
		default:
			return false, ""
		}
		isBusy = true
	}
	if isPulled {
		isBusy = leased > 0
	}
	return isBusy, setting
}
