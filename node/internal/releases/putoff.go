package releases

import (
	"context"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/rules/blame"
	"github.com/kelpiehq/kelpie/internal/store/breakerstore"
	"github.com/kelpiehq/kelpie/internal/store/nodestore"
	"github.com/kelpiehq/kelpie/internal/store/releasestore"
	"github.com/kelpiehq/kelpie/node/internal/conns"
	"github.com/kelpiehq/kelpie/node/internal/handlers"
	"github.com/kelpiehq/kelpie/node/internal/putoff"
)

// A job is unreadable if its handler cannot decode its payload. Normally such a job is dead at once. But during a
// deploy, another release of the program may be able to read it. So while another release may come, the node puts
// the job off: it hands the job back with a delay. Whichever worker claims the job next tries again, so the job
// usually reaches the right release within a few tries.

const (
	// The delay is about an eighth of the time that the job has waited, within these bounds.
	shortestStep, longestStep blame.Millis = 1000, 20_000
	stepsPerWait                           = 8

	// registersWithin is how long a job waits for an unknown release to appear, if its payload was encoded from
	// another Go type than this node's handler takes. The wait is needed because a new release may enqueue before
	// its node has registered in Redis.
	registersWithin = 30 * time.Second

	maxCounted = 1000 // the most pairs of queue and kind in Keeper.putOff, because pull workers can name any kinds
)

// putOffJobs are the unreadable jobs of one kind and queue that this node has put off.
type putOffJobs struct {
	putoff.Count
	job, error string // the ID and the error of the last such job
	isNew      bool   // the node's former release could have read one of the jobs
}

// PutOff decides about a job whose Go handler could not decode the payload, with cause as the error. If the job
// should wait for another release, PutOff returns an error that puts it off. Otherwise it returns cause, which
// makes the job dead.
func (k *Keeper) PutOff(ctx context.Context, c *jobrun.Claim, cause error) error {
	if k.env.Program == nil {
		return cause
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), conns.CallTimeout)
	defer cancel()
	mayCome, err := k.hasOtherRelease(ctx, c)
	return k.decide(c, cause, mayCome, err)
}

// PutOffPulled is PutOff for a job that a pull worker could not read.
func (k *Keeper) PutOffPulled(ctx context.Context, c *jobrun.Claim, cause error) error {
	if k.env.IsForTests || jobrun.WorkerOf(c) == "" {
		return cause
	}
	mayCome, err := breakerstore.Of(k.store.Store).IsBeingDeployed(ctx, c.Queue, c.Kind, jobrun.WorkerOf(c), jobdata.UnreadablePulledFor)
	return k.decide(c, cause, mayCome, err)
}

// hasOtherRelease reports whether another program serves the kind of a job, has lately done so, or may be about to.
func (k *Keeper) hasOtherRelease(ctx context.Context, c *jobrun.Claim) (bool, error) {
	k.mu.Lock()
	reader, hasReader := k.readers[c.Kind]
	k.mu.Unlock()
	mark := jobrun.TypeMarkOf(c)
	isFromOtherType := hasReader && mark != "" && mark != reader.Type.Mark
	if isFromOtherType && c.Now().Sub(c.EnqueuedAt) < registersWithin {
		return true, nil
	}
	recent, err := k.recentReleases(ctx)
	isOther := func(r releasestore.Release) bool { return r.Program != k.env.Program() && r.Serves(c.Queue, c.Kind) }
	if err != nil || slices.ContainsFunc(slices.Collect(maps.Values(recent)), isOther) {
		return true, err
	}
	// A node without a release runs another program too: the command kelpie, or a program with Kelpie 1.9.
	nodes, err := k.env.Redis.Nodes.Recent(ctx)
	return slices.ContainsFunc(nodes, func(n nodestore.NodeInfo) bool {
		return n.Release == "" && n.Name != k.env.Node && runs(n, c.Queue, c.Kind)
	}), err
}

// runs reports whether a node's own handlers run a kind in a queue.
func runs(n nodestore.NodeInfo, name, kind string) bool {
	return n.Workers > 0 && n.Queues[name] > 0 && slices.Contains(n.Kinds, kind)
}

// decide puts a job off if a worker that can read it may come, and the job has not yet waited as long as it may. If
// Redis could not tell whether such a worker may come (err), the job waits too, because a wrong guess then costs
// only time.
func (k *Keeper) decide(c *jobrun.Claim, cause error, mayCome bool, err error) error {
	now, wait, line := c.Now().UnixMilli(), jobrun.UnreadableWaitOf(c), handlers.ErrorLine(cause)
	if err != nil {
		k.env.Redis.Warn("look for other releases", err)
	}
	nobodyComes := !mayCome && err == nil
	if nobodyComes || now >= wait.Until {
		return cause
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	key := putoff.Key{Queue: c.Queue, Kind: c.Kind}
	jobs := k.putOff[key]
	if jobs == nil {
		jobs = &putOffJobs{}
		if len(k.putOff) < maxCounted {
			k.putOff[key] = jobs
			k.env.Log.Warn().Str("queue", c.Queue).Str("kind", c.Kind).Str("job", c.ID).Str("error", line).
				Msg("jobs of this kind cannot be read here: they wait for a release that can read them")
		}
	}
	jobs.job, jobs.error, jobs.isNew = c.ID, line, jobs.isNew || k.isNew(c)
	backlog := blame.Backlog{All: jobs.Jobs(now) * len(k.env.Redis.Nodes.Last()), Kinds: len(k.putOff)}
	step := min(max((now-wait.Since)/stepsPerWait, shortestStep), longestStep)
	due := min(backlog.Due(now, step, rand.Float64()), now+wait.LongestDelay, wait.Until)
	jobs.Add(now, due)
	return jobrun.PutOffUnreadable(due-now, cause)
}

// putOffInfos describes the jobs that this node has put off, and forgets those that have not come back. The caller
// holds mu.
func (k *Keeper) putOffInfos() (infos []nodestore.UnreadableJobsInfo) {
	for key, jobs := range k.putOff {
		now, _ := k.store.ClockOf(key.Queue).Recent()
		if !jobs.IsCurrent(now) {
			delete(k.putOff, key)
			continue
		}
		infos = append(infos, nodestore.UnreadableJobsInfo{
			Queue: key.Queue, Kind: key.Kind, Job: jobs.job, Error: jobs.error, Jobs: jobs.Jobs(now), IsPutOff: true, IsNew: jobs.isNew,
		})
	}
	return infos
}
