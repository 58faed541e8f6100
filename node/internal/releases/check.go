package releases

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/store/nodestore"
	"github.com/kelpiehq/kelpie/internal/store/releasestore"
	"github.com/kelpiehq/kelpie/node/internal/handlers"
)

// After a deploy, Redis may hold jobs that the new release of the user's program cannot decode or has no handler
// for. If such a job is due next week, nobody would notice until then. So a node checks a sample of the stored jobs
// after its start, without running them, and lists what it finds in the description that it publishes in Redis.
//
// A node skips the check if another live node of its release has made it. If that node goes away, another node
// takes over within about a minute.

const (
	// the time between two checks during a rollout, or while the last check has found jobs
	checkEvery = 15 * time.Second

	// rolloutTakes is how long the check is repeated after a deploy, because the former release still enqueues jobs.
	rolloutTakes = 10 * time.Minute
)

// checkIfDue checks the stored jobs if this node has to, and returns the time until it must be called again.
func (r *rounds) checkIfDue(ctx context.Context, own releasestore.Release, readers map[string]Reader) (time.Duration, error) {
	r.mu.Lock()
	hasChecked, former, hadFindings := r.hasChecked, r.former, len(r.stored) > 0
	r.mu.Unlock()
	isRollingOut := former != nil && time.Since(r.began) < rolloutTakes
	if hasChecked && !hadFindings && !isRollingOut {
		return markEvery, nil
	}
	nodes, err := nodestore.Of(r.env.Redis.Data).Nodes(ctx) // no cached list, which may lack a node that has just started
	id := own.ID()
	isChecker := func(n nodestore.NodeInfo) bool { return n.Release == id && n.HasCheckedJobs && n.Name != r.env.Node }
	if err != nil || (!hasChecked && slices.ContainsFunc(nodes, isChecker)) {
		return markEvery, err
	}
	c := check{Keeper: r.Keeper, own: own, readers: readers, former: former, nodes: nodes}
	found, err := c.run(ctx)
	if err != nil {
		return 0, err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.hasChecked, r.stored = true, found
	if len(found) > 0 || isRollingOut {
		return checkEvery, nil
	}
	return markEvery, nil
}

// check holds what one check of the stored jobs needs to know.
type check struct {
	*Keeper
	own     releasestore.Release
	readers map[string]Reader
	former  *former
	nodes   []nodestore.NodeInfo
}

func (c *check) run(ctx context.Context) (all []nodestore.UnreadableJobsInfo, _ error) {
	queues := slices.Clone(c.own.Queues)
	if c.former != nil {
		queues = append(queues, c.former.Queues...)
	}
	for _, name := range slices.Compact(slices.Sorted(slices.Values(queues))) {
		found, err := c.ofQueue(ctx, name)
		if err != nil {
			return nil, err
		}
		all = append(all, found...)
	}
	return all, nil
}

// ofQueue checks a sample of one queue, and returns one finding for each kind with unfinished jobs that the release
// cannot run. A finding names one job as an example. It prefers a job that the former release could run (IsNew),
// because such a job stops a rollout.
func (c *check) ofQueue(ctx context.Context, name string) ([]nodestore.UnreadableJobsInfo, error) {
	byJob := map[string]nodestore.UnreadableJobsInfo{}
	isWhole, err := c.store.Sample(ctx, name, func(id string, body []byte) {
		job := jobrun.StoredClaim(name, id, body)
		if finding, isFound := c.ofJob(job); isFound {
			byJob[job.ID] = finding
		}
	})
	if err != nil {
		return nil, err
	}
	open, err := c.store.OpenJobs(ctx, name, slices.Sorted(maps.Keys(byJob)))
	byKind := map[string]nodestore.UnreadableJobsInfo{}
	for _, id := range open {
		finding := byJob[id]
		sum := byKind[finding.Kind]
		if !sum.IsNew {
			finding.Jobs = sum.Jobs
			sum = finding
		}
		sum.Jobs++
		sum.IsPartial = !isWhole
		byKind[finding.Kind] = sum
	}
	return slices.Collect(maps.Values(byKind)), err
}

func (c *check) ofJob(job *jobrun.Claim) (_ nodestore.UnreadableJobsInfo, isFound bool) {
	finding := nodestore.UnreadableJobsInfo{Queue: job.Queue, Kind: job.Kind, Job: job.ID}
	if !c.own.Serves(job.Queue, job.Kind) {
		finding.IsNew, finding.LacksHandler = true, true
		return finding, c.losesHandler(job)
	}
	err := read(c.readers[job.Kind], job)
	if err == nil {
		return finding, false
	}
	finding.Error = handlers.ErrorLine(err)
	c.mu.Lock()
	defer c.mu.Unlock()
	finding.IsNew = c.isNew(job)
	return finding, true
}

// read decodes the payload of a job. It turns a panic in a user's UnmarshalJSON into an error.
func read(r Reader, job *jobrun.Claim) (err error) {
	defer func() {
		if v := recover(); v != nil {
			err = fmt.Errorf("panic: %v", v)
		}
	}()
	return r.Read(job)
}

// losesHandler reports whether the rollout leaves a job without a handler. The caller knows that this release does
// not serve the job. The result is true if the former release has served it, and no pull worker or node of a third
// release does.
func (c *check) losesHandler(job *jobrun.Claim) bool {
	stays := func(n nodestore.NodeInfo) bool {
		pulled := n.Pulled[job.Queue]
		isPulled := slices.Contains(pulled, job.Kind) || slices.Contains(pulled, jobdata.AnyKind)
		return isPulled || (n.Release != c.former.id && runs(n, job.Queue, job.Kind))
	}
	return c.former != nil && c.former.Serves(job.Queue, job.Kind) && !slices.ContainsFunc(c.nodes, stays)
}
