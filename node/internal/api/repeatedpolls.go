package api

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/kelpiehq/kelpie/internal/features/pull"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/rules/cronqueue"
	"github.com/kelpiehq/kelpie/internal/store"
)

// The agent ("kelpie cron") polls a node for the jobs of its host's crontab entries. Such a job has only one
// attempt, so if the answer to a poll got lost, the job in that answer would never run. The agent therefore repeats
// a failed poll with the same Idempotency-Key. The node remembers for a minute which jobs it has sent under each
// key, and answers a repeat with the jobs among them that have not ended.

const (
	pollsKeptFor   = time.Minute
	maxKeptAnswers = 16 << 20 // the most bytes of remembered jobs; the job of a crontab entry has about 600
)

// keyedPolls remembers the polls with an Idempotency-Key that are still waiting, or that were recently answered
// with jobs.
type keyedPolls struct {
	mu       sync.Mutex
	byKey    map[pollKey]*keyedPoll
	answered []*keyedPoll // the oldest first
	bytes    int
}

type pollKey struct{ caller, queue, key string }

type keyedPoll struct {
	key   pollKey
	stop  context.CancelFunc
	ended chan struct{}

	// These are set when ended is closed.
	jobs []sentJob
	at   time.Time
}

type sentJob struct {
	lease pull.Lease
	json  []byte
}

// isRepeatable reports whether a poll asks for durable leases in the queue of one host's crontab entries, and has
// an Idempotency-Key.
func (c *call) isRepeatable(r pull.Request) bool {
	return len(r.Queues) == 1 && cronqueue.Is(r.Queues[0]) && r.Durable && c.r.Header.Get(keyHeader) != ""
}

// leaseOnce leases jobs for a repeatable poll. If the poll repeats an earlier poll, leaseOnce ends that poll, and
// returns its jobs that are still open. It leases new jobs only if there are none.
func (c *call) leaseOnce(ctx context.Context, r pull.Request) (jobs []sentJob, err error) {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	own := &keyedPoll{key: pollKey{c.caller.Name, r.Queues[0], c.r.Header.Get(keyHeader)}, stop: stop, ended: make(chan struct{})}
	first := c.polls.begin(own)
	defer c.polls.end(own)
	if first != nil {
		first.stop()
		<-first.ended // this cannot hang, because the first poll's calls to Redis have timeouts
		own.jobs = first.jobs
		if jobs, err = c.stillOpen(ctx, first.jobs); err != nil || len(jobs) > 0 {
			return jobs, err
		}
	}
	claims, err := c.source.Workers.Lease(ctx, r)
	own.jobs = sentJobs(claims)
	return own.jobs, err
}

func sentJobs(claims []*jobrun.Claim) (jobs []sentJob) {
	for _, claim := range claims {
		jobs = append(jobs, sentJob{pull.LeaseOf(claim), appendLeased(nil, claim, time.Now())})
	}
	return jobs
}

// stillOpen leaves out the jobs that have ended or were cancelled since they were sent. It finds that out by
// sending a heartbeat for each lease.
func (c *call) stillOpen(ctx context.Context, jobs []sentJob) (open []sentJob, _ error) {
	if len(jobs) == 0 {
		return nil, nil
	}
	beats := make([]pull.Heartbeat, len(jobs))
	for i, job := range jobs {
		beats[i].Lease = job.lease
	}
	acks, err := c.source.Workers.Heartbeat(ctx, beats)
	if err != nil {
		return nil, err
	}
	for i, job := range jobs {
		if acks[i] == store.AckSettled {
			open = append(open, job)
		}
	}
	return open, nil
}

// begin notes a poll, and returns the earlier poll with its key, or nil.
func (k *keyedPolls) begin(p *keyedPoll) *keyedPoll {
	k.mu.Lock()
	defer k.mu.Unlock()
	for len(k.answered) > 0 && (time.Since(k.answered[0].at) > pollsKeptFor || k.bytes > maxKeptAnswers) {
		k.bytes -= k.answered[0].size()
		k.forget(k.answered[0])
		k.answered = slices.Delete(k.answered, 0, 1)
	}
	if k.byKey == nil {
		k.byKey = map[pollKey]*keyedPoll{}
	}
	first := k.byKey[p.key]
	k.byKey[p.key] = p
	return first
}

func (k *keyedPolls) end(p *keyedPoll) {
	k.mu.Lock()
	defer k.mu.Unlock()
	p.at = time.Now()
	close(p.ended)
	if len(p.jobs) == 0 {
		k.forget(p)
		return
	}
	k.answered = append(k.answered, p)
	k.bytes += p.size()
}

// forget removes a poll from byKey, unless a repeat has already replaced it there.
func (k *keyedPolls) forget(p *keyedPoll) {
	if k.byKey[p.key] == p {
		delete(k.byKey, p.key)
	}
}

func (p *keyedPoll) size() int {
	bytes := len(p.key.key)
	for _, job := range p.jobs {
		bytes += len(job.json)
	}
	return bytes
}
