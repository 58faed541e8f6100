package stuck

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/ops/view"
	"github.com/kelpiehq/kelpie/internal/rules/blame"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/breakerstore"
	"github.com/kelpiehq/kelpie/internal/store/nodestore"
	"github.com/kelpiehq/kelpie/queue"
)

// Why a ready job does not start often depends on its takers, which are the nodes and pull workers that could run
// it. They may all be busy, may have reached a limit of their own, or may leave the job to others because of a
// circuit breaker. The functions here work that out, mostly from the descriptions that the nodes publish. Package
// overview uses them too, so that both give the same explanation.

// These settings of a node can keep a job from starting although the node has free workers.
const (
	kindMax  = "--kind-max"
	queueMax = "--queue-max"
)

// Served holds the live nodes, and the queues and kinds that they serve.
type Served struct {
	nodestore.Served
	Live []nodestore.NodeInfo `json:"-"` // not filtered by the queues that a viewer may see
}

// ServedBy is nodestore.ServedBy, and keeps the nodes.
func ServedBy(nodes []nodestore.NodeInfo) Served { return Served{nodestore.ServedBy(nodes), nodes} }

// Busy reports whether all takers of a kind in a queue run as many jobs as they may. If a taker has free workers
// but has reached a limit, setting is the name of that limit.
//
// The answer is an estimate. A node reports only its total number of jobs, so a limit counts as reached once that
// total reaches it. Pull workers do not report their size, so they count as busy while they hold any job.
func Busy(served Served, q queue.QueueInfo, kind string) (isBusy bool, setting string) {
	isPulled, leased := false, 0
	for _, n := range served.Live {
		if slices.Contains(n.Pulled[q.Name], kind) || slices.Contains(n.Pulled[q.Name], jobdata.AnyKind) {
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

// LimitHolder says which node or worker fills a queue's limit of active jobs with unusually long jobs. It returns
// "" if the limit is not reached, or if there are no such jobs.
func LimitHolder(served Served, q queue.QueueInfo) (holder, advice string) {
	if q.Limit == 0 || q.Active < q.Limit {
		return "", ""
	}
	for _, n := range served.Live {
		for _, l := range n.LongJobs {
			if l.Queue != q.Name {
				continue
			}
			places := fmt.Sprint(l.Jobs)
			if l.HoldsLimit {
				places = "all"
			}
			return fmt.Sprintf("long jobs on %s hold %s of its places", view.Taker(n.Name, l.Worker), places), view.AdviceLong(n.Name, l)
		}
	}
	return "", ""
}

// Pausing returns an open breaker that leaves a kind of a queue to healthy takers, and the node that reports it. b
// is nil if there is no such breaker.
func Pausing(served Served, name, kind string) (node string, b *nodestore.BreakerInfo) {
	for _, n := range served.Live {
		for _, b := range n.Breakers {
			if b.Open && b.Others > 0 && b.Queue == name && b.Kind == kind {
				return n.Name, &b
			}
		}
	}
	return "", nil
}

// AdvicePausing is for jobs that wait because some of their takers pause.
func AdvicePausing(b *nodestore.BreakerInfo) string {
	if b.Crashed {
		return "look at its log and its memory; it works again when it completes a job"
	}
	return "remove the cause of that error; if the jobs themselves are bad, " + BreakerOff(b.Kind)
}

// BreakerOff says how to turn off the breakers of a kind.
func BreakerOff(kind string) string {
	return "give all nodes the setting breaker with " + kind + "=off, and reload them"
}

// readLeft finds out which takers leave each waiting job to others. That happens only to a job at risk, which has
// crashed or has one attempt left, so other jobs cost no call to Redis.
func (s *scene) readLeft(ctx context.Context, st *store.Store, jobs []job) (err error) {
	s.leftBy = map[string][]blame.Taker{}
	for _, j := range jobs {
		risk := blame.Job{Spent: j.tries.Spent, MaxAttempts: j.MaxAttempts, Crashes: j.tries.Stalls}
		if _, isRead := s.leftBy[j.id]; isRead || j.state != queue.Waiting || !risk.IsAtRisk() {
			continue
		}
		if s.leftBy[j.id], err = breakerstore.Of(st).LeftBy(ctx, s.Name, j.id); err != nil {
			return err
		}
	}
	return nil
}

// leftToOthers completes "It waits for" for a job that some nodes or workers pass over.
func leftToOthers(j *job, takers []blame.Taker) string {
	names := view.Map(takers, func(t blame.Taker) string { return view.Taker(string(t), t.Worker()) })
	if len(names) > 3 {
		names = append(names[:3], "and others")
	}
	why := "it has one attempt left"
	if j.tries.Stalls > 0 {
		why = "it was running during a crash"
	}
	return "another node or worker: " + why + ", and is passed over by " + strings.Join(names, ", ")
}
