package store

import (
	"cmp"
	"context"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"
)

// LeaseTerms make a lease durable. They say all that a node needs to watch a lease that it has
// not given out. They are stored behind the worker in progress.
type LeaseTerms struct {
	Silence  time.Duration // after which the worker counts as crashed
	Deadline time.Time     // the timeout of the attempt, by Redis's clock
}

// holder encodes the worker and the terms of a report, or returns "".
func (r Report) holder() string {
	switch {
	case r.Terms != nil:
		return fmt.Sprintf(";%s;%d;%d", url.QueryEscape(r.Worker), Millis(r.Terms.Silence), r.Terms.Deadline.UnixMilli())
	case r.Worker != "":
		return ";" + url.QueryEscape(r.Worker)
	}
	return ""
}

// parseTerms returns the terms in a value of progress, or nil.
func parseTerms(value string) *LeaseTerms {
	words := strings.SplitN(value, " ", 4)
	if len(words) < 3 {
		return nil
	}
	fields := strings.Split(words[2], ";")
	if len(fields) < 4 {
		return nil
	}
	return &LeaseTerms{time.Duration(ParseInt(fields[2])) * time.Millisecond, time.UnixMilli(ParseInt(fields[3]))}
}

// Reported is the last Report of an active job.
type Reported struct {
	Token, Worker string
	Terms         *LeaseTerms // nil unless its lease is durable
	At            time.Time   // zero if there is no report of this attempt
}

// LastReports returns, by id, those of the jobs that are active. now is Redis's time before it
// read the first one.
func (c *Store) LastReports(ctx context.Context, queue string, ids []string) (all map[string]Reported, now time.Time, err error) {
	all = make(map[string]Reported, len(ids))
	for some := range slices.Chunk(ids, 1000) {
		pipe := c.Redis.Pipeline()
		tokens, clock := pipe.HMGet(ctx, c.Keys.Of(queue, "active"), some...), pipe.Time(ctx)
		values := pipe.HMGet(ctx, c.Keys.Of(queue, "progress"), some...)
		if err := PipelineError(pipe.Exec(ctx)); err != nil {
			return nil, now, Wrap("read progress", queue, "", err)
		}
		now = cmp.Or(now, clock.Val())
		for i, id := range some {
			r, value := Reported{Token: Reply(tokens.Val()).Str(i)}, Reply(values.Val()).Str(i)
			if r.Token == "" {
				continue
			}
			if _, r.Worker, r.At = ParseProgress(value, r.Token); !r.At.IsZero() {
				r.Terms = parseTerms(value)
			}
			all[id] = r
		}
	}
	return all, now, nil
}
