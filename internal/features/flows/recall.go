package flows

import (
	"context"
	"maps"
	"slices"
	"sync"

	"github.com/kelpiehq/kelpie/internal/rules/flowrules"
)

// This file spares a pass (pass.go) the read of jobs that an earlier pass of the same sweeper has read.
//
// Example: a flow is a chain of three steps with one job each. Its first pass needs the first job, and reads the
// other two in the same call. After its save, the Runner keeps the three jobs in memory, together with the new
// revision of the record. The next pass finds that revision in the record, so nobody has changed the jobs since, and
// the pass need not read them. If it finds another revision, it reads the jobs from Redis.

const (
	// maxRecalledBytes limits the memory for the jobs of all flows. It is enough for 25,000 chains of three small jobs.
	maxRecalledBytes = 16 << 20
	// recalledJobBytes is about how much memory a job needs besides its payload and its error.
	recalledJobBytes = 200
)

// knownJobs are some jobs of a flow, as Redis stores them at one revision of the record.
type knownJobs map[flowrules.Number]flowrules.Job

// jobsOf returns the same as readJobs, but makes no call to Redis if the pass knows all the jobs.
func (p *pass) jobsOf(ctx context.Context, numbers []flowrules.Number) (jobs []flowrules.Job, current bool, err error) {
	for _, n := range numbers {
		j, ok := p.known[n]
		if !ok {
			return p.readWithLikelyJobs(ctx, numbers)
		}
		jobs = append(jobs, j)
	}
	return jobs, true, nil
}

// readWithLikelyJobs returns the same as readJobs. If it reads only a few jobs, it also reads the jobs that the
// flow will probably need next, and adds all of them to p.known.
func (p *pass) readWithLikelyJobs(ctx context.Context, numbers []flowrules.Number) (jobs []flowrules.Job, current bool, err error) {
	if len(numbers) > maxSharedJobs {
		return p.readJobs(ctx, numbers)
	}
	jobs, current, err = p.readJobs(ctx, slices.Concat(numbers, p.likelyAfter(slices.Max(numbers).Step())))
	if current {
		for _, j := range jobs {
			p.known[j.Number] = j
		}
	}
	return jobs[:min(len(jobs), len(numbers))], current, err
}

// likelyAfter returns the first jobs of the steps that follow the given step and have never started. If the flow has
// large payloads, it returns only one job, which starts next if the flow is a chain.
func (p *pass) likelyAfter(step int) (numbers []flowrules.Number) {
	limit := maxSharedJobs
	if p.Bytes > maxSharedBytes {
		limit = 1
	}
	for step++; step < len(p.Saved); step++ {
		progress := p.Saved[step]
		if progress.StartedAt != 0 || progress.Deferred || progress.Rerun != nil {
			continue
		}
		for i := 0; i < progress.Jobs && len(numbers) < limit; i++ {
			numbers = append(numbers, flowrules.NumberOf(step, i))
		}
	}
	return numbers
}

// remember keeps the known jobs for the flow's next pass, except the jobs that the pass has changed. Call it after
// the save.
func (p *pass) remember() {
	for i := range p.Writes {
		delete(p.known, p.Writes[i].Number)
	}
	maps.DeleteFunc(p.known, func(_ flowrules.Number, j flowrules.Job) bool { return j.Completed })
	if p.State == Running {
		p.runner.recalled.put(p.UID, p.savedAs, p.known)
	}
}

// recall keeps the known jobs of flows between their passes.
type recall struct {
	mu    sync.Mutex
	byUID map[string]recalledFlow
	bytes int // the sum for all flows in byUID
}

type recalledFlow struct {
	revision string
	jobs     knownJobs
	bytes    int
}

// put keeps the jobs of a flow, unless they are large. If the memory is full, put forgets all other flows, because
// many of them may wait for hours. Each of these flows then needs one more read.
func (r *recall) put(uid, revision string, jobs knownJobs) {
	bytes := 0
	for _, j := range jobs {
		bytes += recalledJobBytes + len(j.Data) + len(j.Error)
	}
	if bytes == 0 || bytes > 2*maxSharedBytes {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.byUID == nil || r.bytes+bytes > maxRecalledBytes {
		r.byUID, r.bytes = map[string]recalledFlow{}, 0
	}
	r.bytes += bytes - r.byUID[uid].bytes
	r.byUID[uid] = recalledFlow{revision, jobs, bytes}
}

// take hands the jobs of a flow over to a pass that has read the given revision. The result is empty if the jobs
// belong to another revision.
func (r *recall) take(uid, revision string) knownJobs {
	r.mu.Lock()
	defer r.mu.Unlock()
	flow, ok := r.byUID[uid]
	delete(r.byUID, uid)
	r.bytes -= flow.bytes
	if !ok || flow.revision != revision {
		return knownJobs{}
	}
	return flow.jobs
}
