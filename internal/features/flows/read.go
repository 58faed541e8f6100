package flows

import (
	"context"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/rules/flowrules"
	"github.com/kelpiehq/kelpie/internal/store"
)

// A pass (pass.go) must begin with the flow's current record, because a client or another sweeper may have changed
// it since the last pass. This file makes that first read. It also translates the pass's "hints", which are the ids
// of jobs that may have ended, into the numbers by which the record knows its jobs. The jobs that the pass then
// needs are often in memory already: see recall.go.

// read begins a pass with one round trip. It reads the flow's record, Redis's time, and whether the flow is due.
// It also turns the hints, which are job ids, into job numbers in p.hinted.
//
// Most ids contain the job's number. The id of a job that was added by a handler, or renewed for a rerun,
// contains a hash instead, which read looks up in the key "open". If the hash is not there, for example because
// the job's completion is recorded already, the hint is dropped.
func (p *pass) read(ctx context.Context, uid string, hints []string) (err error) {
	p.hinted = map[flowrules.Number]string{}
	hashes := map[string]string{} // by id
	for _, id := range hints {
		_, name, _ := jobdata.FlowOfJob(id)
		if n, hash, ok := parseName(name); ok && hash == "" {
			p.hinted[n] = id
		} else if ok {
			hashes[id] = hash
		}
	}
	s, added := p.runner.store, map[string]*redis.FloatCmd{}
	var fields *redis.SliceCmd
	var due *redis.FloatCmd
	now, err := p.runner.sharePipeline(ctx, readingRecord, 0, func(pipe store.Pipe) {
		fields, due = askRecord(ctx, s, pipe, uid), pipe.ZScore(ctx, s.Keys.Flow(uid, "due"), uid)
		for id, hash := range hashes {
			added[id] = pipe.ZScore(ctx, s.Keys.Flow(uid, "open"), hash)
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
		p.known = p.runner.recalled.take(uid, p.Revision)
	}
	return err
}
