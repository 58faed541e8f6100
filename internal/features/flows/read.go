package flows

import (
	"context"
	"maps"
	"slices"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/rules/flowrules"
	"github.com/kelpiehq/kelpie/internal/store"
)

// maxEarlyHints is how many hinted jobs a pass reads together with the record. That read has no limit
// of bytes, and a further call costs little if many jobs share it.
const maxEarlyHints = 3

// read reads the record, and finds the numbers of the hinted jobs. The same call reads the jobs that
// the pass will probably need.
func (p *pass) read(ctx context.Context, uid string, hints []string) (err error) {
	s := p.sender.store
	pipe, added := s.Redis.Pipeline(), map[string]*redis.FloatCmd{}
	fields, due, now := askRecord(ctx, s, pipe, uid), pipe.ZScore(ctx, s.Keys.Flow(uid, "due"), uid), pipe.Time(ctx)
	p.hinted = map[flowrules.Number]string{}
	for _, id := range hints {
		_, name, _ := store.FlowOfJob(id)
		if n, hash, ok := parseName(name); ok && hash == "" {
			p.hinted[n] = id
		} else if ok {
			added[id] = pipe.ZScore(ctx, s.Keys.Flow(uid, "open"), hash)
		}
	}
	var early earlyRead
	if len(added) == 0 {
		early = askEarly(ctx, s, pipe, uid, likelyJobs(p.hinted))
	}
	if err := store.PipelineError(pipe.Exec(ctx)); err != nil {
		return store.WrapError("read flow", err)
	}
	for id, number := range added {
		if number.Err() == nil {
			p.hinted[flowrules.Number(number.Val())] = id
		}
	}
	p.now = now.Val().UnixMilli()
	p.due = due.Err() == nil && int64(due.Val()) <= p.now
	if p.record, err = parseRecord(s, uid, fields); err == nil {
		p.early = early.jobsAt(p.Revision)
	}
	return err
}

// likelyJobs returns a few hinted jobs, and the job that follows them in a chain.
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
	revision        *redis.StringCmd // after the jobs
}

func askEarly(ctx context.Context, s *store.Store, pipe redis.Pipeliner, uid string, numbers []flowrules.Number) earlyRead {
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

// jobsAt returns the jobs that exist, unless the record has changed between the commands.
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

// jobsOf is readJobs, and makes no call if all the jobs came with the record.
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
