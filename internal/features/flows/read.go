package flows

import (
	"context"
	"maps"
	"slices"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/rules/flowrules"
	"github.com/kelpiehq/kelpie/internal/store"
)

// This file contains the first read of a pass (pass.go). Each round trip to Redis delays the next step of a
// flow, so that read fetches not only the flow's record, but also the jobs that the pass will probably need.
//
// Example: a flow is a chain of steps with one job each, and the job of step 3 has ended. One pipeline reads the
// record, the job of step 3, and the first job of step 4. The pass can then record the end and enqueue the next
// job without reading either job separately. A wrong guess only means that jobsOf makes the usual call.

// maxEarlyHints is the largest number of hinted jobs that a pass reads together with the record. It is small
// because that read has no limit on its bytes, and because a separate call costs little if many jobs share it.
const maxEarlyHints = 3

// read begins a pass with one round trip. It reads the flow's record, Redis's time, and whether the flow is due.
// It also turns the hints, which are job ids, into job numbers in p.hinted, and reads the likely jobs into
// p.early.
//
// Most ids contain the job's number. The id of a job that was added by a handler, or renewed for a rerun,
// contains a hash instead, which read looks up in the key "open". If the hash is not there, for example because
// the job's completion is recorded already, the hint is dropped.
func (p *pass) read(ctx context.Context, uid string, hints []string) (err error) {
	p.hinted = map[flowrules.Number]string{}
	hashes := map[string]string{} // by id
	for _, id := range hints {
		_, name, _ := store.FlowOfJob(id)
		if n, hash, ok := parseName(name); ok && hash == "" {
			p.hinted[n] = id
		} else if ok {
			hashes[id] = hash
		}
	}
	s, added := p.runner.store, map[string]*redis.FloatCmd{}
	var fields *redis.SliceCmd
	var due *redis.FloatCmd
	var early earlyRead
	now, err := p.runner.sharePipeline(ctx, true, func(pipe store.Pipe) {
		fields, due = askRecord(ctx, s, pipe, uid), pipe.ZScore(ctx, s.Keys.Flow(uid, "due"), uid)
		for id, hash := range hashes {
			added[id] = pipe.ZScore(ctx, s.Keys.Flow(uid, "open"), hash)
		}
		if len(added) == 0 {
			early = askEarly(ctx, s, pipe, uid, likelyJobs(p.hinted))
		}
	})
	if err != nil {
		return store.WrapError("read flow", err)
	}
	for id, number := range added {
		if number.Err() == nil {
			p.hinted[flowrules.Number(number.Val())] = id
		}
	}
	p.now = now.UnixMilli()
	p.due = due.Err() == nil && int64(due.Val()) <= p.now
	if p.record, err = parseRecord(s, uid, fields); err == nil {
		p.record.runner = p.runner
		p.early = early.jobsAt(p.Revision)
	}
	return err
}

// likelyJobs guesses which jobs a pass will need: the hinted jobs, and the first job of the step after the last
// of them, because that job starts next if the flow is a chain. It returns nil if there are no hints or too
// many.
func likelyJobs(hinted map[flowrules.Number]string) []flowrules.Number {
	if len(hinted) == 0 || len(hinted) > maxEarlyHints {
		return nil
	}
	numbers := slices.Sorted(maps.Keys(hinted))
	return append(numbers, flowrules.NumberOf(numbers[len(numbers)-1].Step()+1, 0))
}

// earlyRead is a read of jobs in the pipeline that reads their record.
type earlyRead struct {
	numbers         []flowrules.Number
	entries, errors *redis.SliceCmd
	revision        *redis.StringCmd // the record's revision, read again after the jobs
}

// askEarly adds the read of the given jobs to a pipeline that already reads their record. A pipeline is not
// atomic, so askEarly also reads the revision once more at the end, for jobsAt to compare.
func askEarly(ctx context.Context, s *store.Store, pipe store.Pipe, uid string, numbers []flowrules.Number) earlyRead {
	if len(numbers) == 0 {
		return earlyRead{}
	}
	fields := make([]string, len(numbers))
	for i, n := range numbers {
		fields[i] = n.String()
	}
	return earlyRead{
		numbers:  numbers,
		entries:  pipe.HMGet(ctx, s.Keys.Flow(uid, "entries"), fields...),
		errors:   pipe.HMGet(ctx, s.Keys.Flow(uid, "errors"), fields...),
		revision: pipe.HGet(ctx, s.Keys.Flow(uid, "record"), "revision"),
	}
}

// jobsAt returns the jobs that were read early, without the guessed jobs that do not exist. revision is the
// revision of the record that was read before them. If the record has changed in between, the jobs may not match
// it, and jobsAt returns nil.
func (e earlyRead) jobsAt(revision string) map[flowrules.Number]flowrules.Job {
	if len(e.numbers) == 0 || e.revision.Val() != revision {
		return nil
	}
	jobs := make(map[flowrules.Number]flowrules.Job, len(e.numbers))
	for i, n := range e.numbers {
		if j, ok := parseJob(n, store.Reply(e.entries.Val()).Str(i), store.Reply(e.errors.Val()).Str(i)); ok {
			jobs[n] = j
		}
	}
	return jobs
}

// jobsOf returns the same as readJobs, but saves the call to Redis if all the jobs were read with the record.
func (p *pass) jobsOf(ctx context.Context, numbers []flowrules.Number) (jobs []flowrules.Job, current bool, err error) {
	for _, n := range numbers {
		j, ok := p.early[n]
		if !ok {
			return p.readJobs(ctx, numbers)
		}
		jobs = append(jobs, j)
	}
	return jobs, true, nil
}
