package features

import (
	"errors"
	"slices"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/features/flows"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/sweepstore"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
	"github.com/kelpiehq/kelpie/queue/flow"
)

var errHandler = errors.New("the handler has failed")

func (w *world) result(c *jobrun.Claim) *jobrun.Result {
	if expired := c.Expired("node"); expired != nil {
		return expired
	}
	switch fate := w.random.IntN(100); {
	case w.calm || w.allSucceed || fate < 70:
		return c.Settle("node", nil)
	case fate < 80:
		return c.Settle("node", queue.Discard(errHandler))
	case fate < 88:
		return c.Settle("node", errHandler)
	case fate < 91:
		return c.Settle("node", queue.RetryIn(10*time.Hour, errHandler))
	case fate < 96:
		return c.Settle("node", queue.Snooze(oneOf(w, time.Second, time.Hour)))
	}
	return c.Released()
}

// fetch reports most results of a queue and claims jobs. It returns how many of both.
func (w *world) fetch(q string) int {
	w.follow()
	x := jobrun.Fetch{Want: 5, Ahead: 5, Suspects: jobrun.Room{Free: 1 << 20, All: 1}}
	w.claims = slices.DeleteFunc(w.claims, func(c *jobrun.Claim) bool {
		if c.Queue != q || !w.calm && w.chance(10) {
			return false
		}
		x.Settle = append(x.Settle, w.result(c))
		return true
	})
	reply, err := w.session.Fetch(ctx, q, x)
	w.ok(err)
	w.claims = append(w.claims, reply.Claims...)
	action := w.action
	w.action = 0
	w.follow()
	w.action = action
	return len(x.Settle) + len(reply.Claims)
}

// kill ends the node, and recovers its jobs.
func (w *world) kill() {
	w.log("kill %s", w.session.ID())
	s := store.Of(w.client)
	for _, q := range queues {
		var ids []string
		for _, c := range w.claims {
			if c.Queue == q {
				ids = append(ids, c.ID)
			}
		}
		testkit.Must(sweepstore.Of(s).Reclaim(ctx, q, epoch, w.session.ID(), "node", ids))
	}
	testkit.Must(s.Heartbeat(ctx, store.Heartbeat{Session: w.session.ID(), Bye: true}))
	w.newSession()
	w.follow()
}

// sweep promotes due jobs, deletes old ones and advances flows.
func (w *world) sweep() {
	s := store.Of(w.client)
	for _, q := range queues {
		for testkit.Must(sweepstore.Of(s).Promote(ctx, q, epoch)).Moved == sweepstore.PromoteBatch {
			w.follow()
		}
		testkit.Must(sweepstore.Of(s).Trim(ctx, q, epoch, sweepstore.TrimCursor{}))
	}
	w.follow()
	w.watchFlows()
	due := w.redis.ZRangeArgs(ctx, redis.ZRangeArgs{Key: s.Keys.Flow("", "due"), ByScore: true, Start: 0, Stop: w.now.Load()}).Val()
	for _, f := range w.flows {
		if len(f.hints) > 0 || slices.Contains(due, f.uid) {
			w.advance(f)
		}
	}
}

// watchFlows looks once a minute for sleeping flows whose hints were lost, as the sweeper does.
func (w *world) watchFlows() {
	if w.since(w.watchedAt) < time.Minute {
		return
	}
	w.watchedAt = w.time()
	w.ok(flows.NewRunner(w.client, nil).Walk(ctx, false, func(uid string) {
		for _, f := range w.flows {
			if f.uid == uid {
				f.hints = append(f.hints, flows.ScanHint)
			}
		}
	}))
}

// advance makes the passes that are due for a flow.
func (w *world) advance(f *flowRun) {
	for range 10 {
		due, err := w.redis.ZScore(ctx, store.Of(w.client).Keys.Flow("", "due"), f.uid).Result()
		if store.IsNil(err) {
			f.hints = nil
		}
		if err != nil || len(f.hints) == 0 && int64(due) > w.now.Load() {
			break
		}
		w.disturbed(func() {
			hints := f.hints
			f.hints = nil
			out, failure := w.runner.Pass(ctx, f.uid, hints)
			w.log("pass over %s: %v", f.id, failure)
			f.hints, err = append(f.hints, out.Hints...), failure
		})
		if err != nil {
			break
		}
	}
	if f.cancelled && !f.closed {
		info, err := flow.Get(ctx, w.client, f.id)
		f.closed = errors.Is(err, flow.ErrNoFlow) || err == nil && info.State == flow.Cancelled
	}
}

// run lets the node work until nothing more can start now, but at most for some rounds.
func (w *world) run(rounds int) {
	for idle := 0; rounds > 0 && idle < 2; rounds-- {
		w.sweep()
		if idle++; w.fetch("a")+w.fetch("b") > 0 {
			idle = 0
		}
	}
}
