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

// This file decides whether an unreadable job waits. Such a job goes back with a delay, and whichever worker claims
// it next tries to read it. So it reaches a release that can read it by chance, within a few tries.

const (
	// The delay is about an eighth of the time that the job has waited, within these bounds.
	shortestStep, longestStep blame.Millis = 1000, 20_000
	stepsPerWait                           = 8

	// registersWithin is how long a job from an unknown Go type waits for that type's release to appear. A program may
	// enqueue before its node has reached Redis.
	registersWithin = 30 * time.Second

	maxCounted = 1000 // kinds; pull workers choose theirs
)

// putOffJobs are the unreadable jobs of one kind and queue that this node has put off.
type putOffJobs struct {
	putoff.Count
	job, error string // of the last one
	isNew      bool
}

// PutOff is for a job whose Go handler has returned an error for which jobrun.IsUnreadable holds. It returns the error
// with which the job waits, or the same error if the job is dead.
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

// hasOtherRelease reports whether another program serves the kind of a job, or has lately done so.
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

// decide puts a job off if a worker that can read it may come. If Redis could not tell (err), the job waits too,
// because a wrong guess then costs only time.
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
