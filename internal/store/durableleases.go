package store

import (
	"cmp"
	"context"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
)

// A pull worker gets its job from a node, and that node watches the worker's heartbeats. If the node crashes or
// restarts, the worker may still be running the job, and it would be a waste to start the job again. So Redis
// stores the terms of the worker's lease with the job: how long the worker may be silent, and when the attempt
// times out. Another node can then take over the watch. Such a lease is called durable.

// LeaseTerms contain all that another node needs to watch a durable lease after the session that claimed the job
// has ended. The hash "progress" stores them after the worker's name.
type LeaseTerms struct {
	Silence  time.Duration // the worker counts as crashed if it sends no heartbeat for this long
	Deadline time.Time     // the timeout of the attempt, by Redis's clock
}

// ClaimTerms make a fetch (jobrun.Session.Fetch) store LeaseTerms for the jobs that it claims. That saves the
// separate Report that would otherwise store them.
type ClaimTerms struct {
	Lessees []Lessee      // at most MaxLessees
	Order   []int         // for each of the first claims, the index of its lessee; further claims get no terms
	Late    time.Duration // is added to the timeout of a job to get its deadline
}

// Lessee is a pull worker that asks for durable leases.
type Lessee struct {
	Worker  string
	Silence time.Duration
}

// MaxLessees is how many lessees one Fetch may name. It bounds the size of a request when many workers are
// idle. The exchange script identifies each lessee by a letter.
const MaxLessees = 26

// Encode returns the terms as the exchange script reads them, at the end of its argument mode: see
// lua/exchange/start.lua. It returns "" if t is nil.
func (t *ClaimTerms) Encode() string {
	if t == nil {
		return ""
	}
	text := fmt.Appendf(nil, "\n%d %d ", jobdata.Millis(jobdata.DefaultTimeout), jobdata.Millis(t.Late))
	for _, i := range t.Order {
		text = append(text, 'A'+byte(i))
	}
	for _, l := range t.Lessees {
		text = append(append(text, ' '), l.encode()...)
	}
	return string(text)
}

func (l Lessee) encode() string {
	return fmt.Sprintf(";%s;%d", url.QueryEscape(l.Worker), jobdata.Millis(l.Silence))
}

// holder encodes the worker and the lease terms of a report for report.lua. It returns "" if the report names no
// worker.
func (r Report) holder() string {
	switch {
	case r.Terms != nil:
		return fmt.Sprintf("%s;%d", Lessee{r.Worker, r.Terms.Silence}.encode(), r.Terms.Deadline.UnixMilli())
	case r.Worker != "":
		return ";" + url.QueryEscape(r.Worker)
	}
	return ""
}

// parseTerms returns the lease terms in a value of the hash "progress", or nil if the value contains none.
func parseTerms(value string) *LeaseTerms {
	words := strings.SplitN(value, " ", 4)
	if len(words) < 3 {
		return nil
	}
	fields := strings.Split(words[2], ";")
	if len(fields) < 4 {
		return nil
	}
	return &LeaseTerms{time.Duration(jobdata.ParseInt(fields[2])) * time.Millisecond, time.UnixMilli(jobdata.ParseInt(fields[3]))}
}

// Reported is the last Report of an active job.
type Reported struct {
	Token, Worker string
	Terms         *LeaseTerms // nil unless its lease is durable
	At            time.Time   // zero if there is no report of this attempt
}

// LastReports returns the last report of each of the given jobs, by id. It leaves out jobs that are not
// active. now is Redis's time before the first report was read.
func (c *Store) LastReports(ctx context.Context, queue string, ids []string) (all map[string]Reported, now time.Time, err error) {
	all = make(map[string]Reported, len(ids))
	for some := range slices.Chunk(ids, 1000) {
		pipe := c.Pipeline()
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
			_, r.Worker, r.At = jobdata.ParseProgress(value, r.Token)
			if !r.At.IsZero() {
				r.Terms = parseTerms(value)
			}
			all[id] = r
		}
	}
	return all, now, nil
}
