package session

import (
	"context"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/node/internal/conns"
	"github.com/kelpiehq/kelpie/node/internal/waits"
)

// A handler can report its progress and write log lines, which users see while the job runs. Those calls only
// change memory, so that the handler never waits for Redis. The loop here writes the news to Redis once a second,
// with one call for each queue.

const reportEvery = time.Second

// reportLoop sends the progress and log lines of running handlers until ctx ends. A queue without news costs no
// call. The last lines of an attempt are sent with its result instead.
func (s *Session) reportLoop(ctx context.Context) {
	for waits.Sleep(ctx, reportEvery) {
		for _, f := range s.fetchers {
			s.sendReports(ctx, f.queue, f.jobs.attempts.all())
		}
	}
}

func (s *Session) sendReports(ctx context.Context, name string, running []*attempt) {
	if len(running) == 0 {
		return
	}
	claims := make([]*jobrun.Claim, len(running))
	for i, a := range running {
		claims[i] = a.claim
	}
	ctx, cancel := context.WithTimeout(ctx, conns.CallTimeout)
	defer cancel()
	if err := jobrun.ReportClaims(ctx, store.Of(s.env.Redis.Data), name, claims); err != nil && !conns.IsOwn(err) {
		s.env.Redis.Warn("report progress", err)
	}
}
