package overview

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/kelpiehq/kelpie/internal/features/flows"
	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/ops/view"
	"github.com/kelpiehq/kelpie/internal/redis/health"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/queuestore"
	"github.com/kelpiehq/kelpie/queue"
)

// When Redis runs out of memory, it refuses new jobs, and the operator needs to know quickly what to delete. So
// from 80 % of its memory on, the reader measures the queues. The problem then names the largest queues, the states
// of their jobs, and the commands that free the memory.

const (
	memoryDetail = "A full Redis takes no new jobs."

	manyFailedFlows = 100 // fewer are rarely the reason why Redis is full

	sizesPerCall = 10
	sizeValidFor = time.Minute
)

// queueSize is a measurement of the memory of a queue.
type queueSize struct {
	bytes, jobs int64 // bytes is 0 if Redis did not tell
	at          time.Time
}

// stored counts all jobs that use memory.
func (q *Queue) stored() int64 { return q.open() + q.Completed + q.Cancelled + q.Dead }

// memoryUsed returns the percentage of its memory that Redis uses, or 0 if that is unknown.
func memoryUsed(info map[string]string) int64 {
	s := store.ServerOf(info)
	if most := cmp.Or(s.MaxBytes, jobdata.ParseInt(info["total_system_memory"])); most > 0 {
		return 100 * s.Bytes / most
	}
	return 0
}

// readSizes measures the memory of the queues, but only while Redis is short of memory. A queue is measured again
// after a minute, or sooner if it has lost half of its jobs.
func (r *reader) readSizes(ctx context.Context) (bool, error) {
	isShort := memoryUsed(r.info) >= MemoryPercent || errors.Is(r.refusal, queue.ErrFull)
	if !isShort || time.Now().Before(r.sizesDue) {
		return false, nil
	}
	old := filter(r.queues, func(q *queueState) bool {
		return !q.Away && q.stored() > 0 && (time.Since(q.size.at) > sizeValidFor || 2*q.stored() < q.size.jobs)
	})
	if len(old) == 0 {
		return false, nil
	}
	slices.SortFunc(old, func(a, b *queueState) int {
		return cmp.Or(a.size.at.Compare(b.size.at), cmp.Compare(b.stored(), a.stored()))
	})
	old = first(old, sizesPerCall)
	sizes, err := queuestore.Of(r.client).Bytes(ctx, view.Map(old, func(q *queueState) string { return q.Name })...)
	for i, q := range old {
		q.size = queueSize{jobs: q.stored(), at: time.Now()}
		if err == nil {
			q.size.bytes = sizes[i]
		}
	}
	if errors.Is(err, queue.ErrRefused) { // each refusal would fill the ACL log
		r.sizesDue = time.Now().Add(time.Hour)
	}
	return true, nil // all else works without MEMORY USAGE
}

// bySize returns the queues that contain jobs, the largest first. On a Redis Cluster it returns only the queues of
// the fullest master.
func (s *Snapshot) bySize() []*Queue {
	master := ""
	if len(s.Masters) > 0 { // s.Redis describes that master, but has no address
		distance := func(m Master) int64 { return max(m.Bytes-s.Redis.Bytes, s.Redis.Bytes-m.Bytes) }
		master = slices.MinFunc(s.Masters, func(a, b Master) int { return cmp.Compare(distance(a), distance(b)) }).Addr
	}
	queues := filter(s.Queues, func(q *Queue) bool { return q.stored() > 0 && q.Master == master })
	slices.SortStableFunc(queues, func(a, b *Queue) int {
		return cmp.Or(cmp.Compare(b.size.bytes, a.size.bytes), cmp.Compare(b.stored(), a.stored()))
	})
	return queues
}

// explainMemory says in a problem of RuleMemory what uses the memory, and what frees it. Dead jobs and failed flows
// stay until somebody removes them, so the problem names them even if they are not in the largest queue.
func (s *Snapshot) explainMemory(p *Problem) {
	queues := s.bySize()
	s.explainQueues(p, queues)
	explainDeadJobs(p, queues)
	if failed := s.Flows.Counts[flows.Failed]; failed >= manyFailedFlows {
		p.Detail += fmt.Sprintf(" Redis also keeps %s.", count(failed, "failed flow"))
		p.Advice += "; or remove failed flows: kelpie flows list --state failed, then kelpie flows remove ID"
	}
}

// explainDeadJobs names the dead jobs of all queues together, if they take at least a tenth of the queues' memory.
// For example, an outage leaves 50 MiB of dead jobs in each of 20 queues, while the largest queue is a healthy one
// with 100 MiB. The advice for the largest queue alone would then miss the cause.
func explainDeadJobs(p *Problem, queues []*Queue) {
	isMeasured := !slices.ContainsFunc(queues, func(q *Queue) bool { return q.size.bytes == 0 })
	weightOfJob := func(q *Queue) float64 {
		if !isMeasured {
			return 1
		}
		return float64(q.size.bytes) / float64(q.stored())
	}
	var deadJobs int64
	var deadWeight, allWeight float64
	for _, q := range queues {
		deadJobs += q.Dead
		deadWeight += float64(q.Dead) * weightOfJob(q)
		allWeight += float64(q.stored()) * weightOfJob(q)
	}
	if deadJobs == 0 || 10*deadWeight < allWeight {
		return
	}
	withDead := filter(queues, func(q *Queue) bool { return q.Dead > 0 })
	switch {
	case len(withDead) > 1:
		p.Detail += fmt.Sprintf(" %s keep %s, which stay until you retry or purge them.", count(int64(len(withDead)), "queue"), count(deadJobs, "dead job"))
		p.Advice += "; or delete the dead jobs of all queues: kelpie dead purge"
	case withDead[0] != queues[0]:
		p.Detail += fmt.Sprintf(" Queue %s keeps %s, which stay until you retry or purge them.", withDead[0].Name, count(deadJobs, "dead job"))
		p.Advice += "; or delete those dead jobs: kelpie dead purge -q " + withDead[0].Name
	}
}

// explainQueues names the largest queues, and says how to free the memory of the largest. queues is the result of
// bySize.
func (s *Snapshot) explainQueues(p *Problem, queues []*Queue) {
	enlarge := "raise maxmemory"
	p.Detail, p.Advice = memoryDetail, AdviceMemory
	if s.Redis.MaxBytes == health.Brake {
		enlarge = makeRoom
		p.Detail, p.Advice = "That does not stop the jobs that it has.", AdviceBrake
	}
	if len(queues) == 0 {
		return
	}
	total, measured := int64(0), !s.Counting.Queues
	for _, q := range queues {
		total += q.size.bytes
		measured = measured && q.size.bytes > 0
	}
	if measured && 10*total < s.Redis.Bytes {
		p.Detail += fmt.Sprintf(" The queues shown use only %s of %s.", humanize.IBytes(uint64(total)), humanize.IBytes(uint64(s.Redis.Bytes)))
		p.Advice = enlarge + ", or look for ended flows and other data: redis-cli --memkeys"
		if s.Redis.MaxBytes == health.Brake {
			p.Advice = enlarge
		}
		return
	}
	largest := queues[0]
	jobs, advice := contents(largest)
	p.Advice = enlarge + ", or " + advice
	if largest.size.bytes == 0 {
		p.Detail += fmt.Sprintf(" The queue with the most jobs is %s, with %s.", largest.Name, jobs)
		return
	}
	p.Detail += fmt.Sprintf(" The largest queue is %s, with %s in %s.", largest.Name, humanize.IBytes(uint64(largest.size.bytes)), jobs)
	if next := filter(first(queues[1:], 2), func(q *Queue) bool { return q.size.bytes > 0 }); next != nil {
		p.Detail += " Next: " + strings.Join(view.Map(next, func(q *Queue) string { return q.Name + " with " + humanize.IBytes(uint64(q.size.bytes)) }), ", ") + "."
	}
}

// contents describes the jobs of a queue and what frees their memory, the most frequent state first.
// A state with under 1 % of the jobs gets no advice.
func contents(q *Queue) (jobs, advice string) {
	type share struct {
		jobs          int64
		state, advice string
	}
	purge := func(state string) string {
		return fmt.Sprintf("delete its %s jobs: kelpie queues purge %s --state %[1]s", state, q.Name)
	}
	work := "add workers"
	if 2*q.Delayed > q.open() {
		work = purge("delayed")
	} else if q.Paused {
		work = "let its jobs run: kelpie queues resume " + q.Name
	}
	if q.Waiting > 0 && 2*q.Delayed <= q.open() {
		work += "; or " + purge("waiting")
	}
	completed := purge("completed")
	if q.Retention > 0 {
		completed += "; to keep new ones for less time: kelpie queues limit " + q.Name + " --retention DURATION"
	}
	shares := filter([]share{
		{q.Completed, "completed", completed},
		{q.Cancelled, "cancelled", purge("cancelled")},
		{q.Dead, "dead", "delete its dead jobs: kelpie dead purge -q " + q.Name},
		{q.open(), "open", work + "; to stop its growth: kelpie queues limit " + q.Name + " --capacity N"},
	}, func(s share) bool { return s.jobs > 0 })
	slices.SortStableFunc(shares, func(a, b share) int { return cmp.Compare(b.jobs, a.jobs) })
	jobs = strings.Join(view.Map(shares, func(s share) string { return count(s.jobs, s.state+" job") }), ", ")
	shares = filter(shares, func(s share) bool { return 100*s.jobs >= q.stored() })
	return jobs, strings.Join(view.Map(shares, func(s share) string { return s.advice }), "; or ")
}
