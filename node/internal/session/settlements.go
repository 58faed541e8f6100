package session

import (
	"cmp"
	"context"
	"hash/maphash"
	"slices"
	"sync"
	"time"

	"github.com/kelpiehq/kelpie/internal/pull"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

func (l *leaseService) Settle(ctx context.Context, all []pull.Settlement) ([]store.Ack, error) {
	answers, byQueue := make(map[pull.Lease]store.Ack, len(all)), map[string][]pull.Settlement{}
	if len(all) > 0 { // most calls have one queue
		byQueue[all[0].Queue] = make([]pull.Settlement, 0, len(all))
	}
	for _, one := range all {
		if _, twice := answers[one.Lease]; twice {
			continue
		}
		ack := l.earlierAnswer(one.Lease)
		if answers[one.Lease] = ack; ack == 0 {
			byQueue[one.Queue] = append(byQueue[one.Queue], one)
		}
	}
	var first error
	for _, some := range byQueue {
		if len(some) == 0 {
			continue
		}
		err := l.call(ctx, l.calls, func(ctx context.Context, s *store.Store) error { return l.settle(ctx, s, some, answers) })
		if first = cmp.Or(first, err); affectsAllQueues(l.env.Redis.Data.Store(), err) || first != nil && ctx.Err() != nil {
			break
		}
	}
	if first != nil {
		return nil, first
	}
	acks := make([]store.Ack, len(all))
	for i, one := range all {
		acks[i] = answers[one.Lease]
	}
	return acks, nil
}

// earlierAnswer returns 0 unless a settlement is a repeat. Most are for open leases of this node,
// which are found faster than an answer.
func (l *leaseService) earlierAnswer(lease pull.Lease) store.Ack {
	if a := l.current.Load().attemptOf(lease); a != nil && a.cause() == nil && a.settling.Load() == 0 {
		return 0
	}
	return l.answers.get(lease)
}

// settle sends settlements of one queue, and adds what Redis said to answers.
func (l *leaseService) settle(ctx context.Context, s *store.Store, some []pull.Settlement, answers map[pull.Lease]store.Ack) error {
	env, name := l.env, some[0].Queue
	slices.SortStableFunc(some, func(a, b pull.Settlement) int { return cmp.Compare(returnRank(a), returnRank(b)) })
	claims, err := l.claimsOf(ctx, s, some)
	if err != nil {
		return err
	}
	l.findWorkers(ctx, s, some, claims)
	results := make([]*store.Result, len(some))
	back := l.current.Load().sinceOutage(name)
	for i, c := range claims {
		a := l.current.Load().attemptOf(some[i].Lease)
		if a != nil {
			a.settling.Add(1)
			defer a.settling.Add(-1)
		}
		outdated := a != nil && store.NeedsRefresh(c) // the claims of other nodes were read just now
		c.SetClock(s)
		hasTimedOut := some[i].Err != nil && isTimeout(ageOf(c, a), c.Timeout, back)
		if one := some[i]; one.Interrupted || one.Waits || hasTimedOut || outdated && !one.Release {
			if err := store.Refresh(ctx, c); err != nil {
				return err
			}
		}
		results[i] = resultOf(env.Name, c, some[i], a, back)
	}
	acks, err := s.SettleResumed(ctx, name, results)
	env.Losses.NoteChange()
	log := env.Log.With().Str("queue", name).Logger()
	now, _ := env.Redis.Data.Store().ClockOf(name).Recent() // from this reply
	for i, ack := range acks {
		if answers[some[i].Lease] = ack; ack != store.AckStale {
			l.answers.put(some[i].Lease, ack)
			traceSettlement(some[i].Lease, results[i])
		}
		if ack == store.AckSettled { // a worker may repeat its call
			env.OnError.Report(results[i])
			l.countResult(results[i])
		}
		l.current.Load().endLease(some[i].Lease, errSettled)
		env.Metrics.PulledMeters(claims[i]).Settled(results[i], ack, time.UnixMilli(now))
		logResult(&log, results[i], ack)
	}
	if queue.IsUnknown(err) { // if Redis has them, the worker's repeat is stale
		for _, result := range results[len(acks):] {
			env.OnError.Report(result)
		}
	}
	return err
}

// countResult tells the breakers the result of a lease from any node, if its worker is known. Redis has just accepted it.
func (l *leaseService) countResult(result *store.Result) {
	if c := result.Claim(); store.WorkerOf(c) != "" {
		now, _ := l.env.Redis.Data.Store().ClockOf(c.Queue).Recent()
		l.env.Breakers.Count(result, time.Now().Add(-time.Duration(now-store.StartOf(c))*time.Millisecond))
	}
}

// findWorkers reads the names of the workers of leases from other nodes, where a result needs one: for
// a failure, and for a completion that may end a row of failures. After an error they stay unknown.
func (l *leaseService) findWorkers(ctx context.Context, s *store.Store, some []pull.Settlement, claims []*queue.Claim) {
	var ids []string
	for i, c := range claims {
		if store.WorkerOf(c) == "" && (some[i].Err != nil || some[i].Crash != nil || l.env.Breakers.Watches(c.Kind)) {
			ids = append(ids, c.ID)
		}
	}
	if len(ids) == 0 {
		return
	}
	reports, _, _ := s.LastReports(ctx, some[0].Queue, ids)
	for _, c := range claims {
		if r, found := reports[c.ID]; found && r.Token == c.Token() {
			store.SetWorker(c, r.Worker)
		}
	}
}

// returnRank sorts the settlements whose jobs return to the head of their queue: the last claim
// first, since each job goes before the one that was returned last. So the jobs keep their order.
func returnRank(s pull.Settlement) int64 {
	if !s.Release && s.Crash == nil {
		return 0
	}
	fence, _ := store.SplitToken(s.Token)
	return -store.ParseInt(fence)
}

// resultOf turns a settlement into a result. a is nil if another node has leased the job.
// back is the time since the last outage.
func resultOf(node string, c *queue.Claim, s pull.Settlement, a *attempt, back time.Duration) *store.Result {
	c.MarkReported()
	c.SetSpan(s.Span)
	c.HoldGroup(s.HoldGroup)
	switch {
	case s.Release && s.Interrupted: // a worker that leaves a draining node tells another one
		_, leasedBy := store.SplitToken(c.Token())
		return store.Stopped(c, store.NodeName(leasedBy))
	case s.Release:
		return c.Released()
	case s.Crash != nil: // without a, the other jobs of the worker are not known, and one may be the cause
		return store.Crashed(c, node, a == nil || a.shared(), s.Crash)
	}
	result := c.Settle(node, cmp.Or(setOutput(c, s), s.Err))
	if result.IsFailure() && isTimeout(ageOf(c, a), c.Timeout, back) {
		return c.Judge(node, queue.ErrTimeout, s.Err)
	}
	return result
}

// ageOf returns the age of a lease. a is nil if another node has given it out.
func ageOf(c *queue.Claim, a *attempt) time.Duration {
	if a != nil {
		return time.Since(a.began)
	}
	return c.Now().Sub(time.UnixMicro(c.Fence)) // a fence is the time of its claim
}

// setOutput gives a claim the added jobs and the result of its settlement. Its error makes the job
// dead: another attempt would fail in the same way.
func setOutput(c *queue.Claim, s pull.Settlement) error {
	for _, job := range s.Add {
		if err := store.AddJob(c, job.Step, job.Payload); err != nil {
			return err
		}
	}
	if len(s.Result) > 0 {
		if err := c.SetResult(s.Result); err != nil {
			return queue.Discard(err)
		}
	}
	return nil
}

// claimsOf returns the claims of settlements of one queue. It asks Redis only for those that
// this node has not leased.
func (l *leaseService) claimsOf(ctx context.Context, s *store.Store, some []pull.Settlement) ([]*queue.Claim, error) {
	session, claims := l.current.Load(), make([]*queue.Claim, len(some))
	var ids, tokens []string
	for i, one := range some {
		if a := session.attemptOf(one.Lease); a != nil {
			claims[i] = store.Resumed(a.claim)
		} else {
			ids, tokens = append(ids, one.ID), append(tokens, one.Token)
		}
	}
	others, err := s.Resume(ctx, some[0].Queue, ids, tokens)
	if err != nil {
		return nil, err
	}
	for i := range claims {
		if claims[i] == nil {
			claims[i], others = others[0], others[1:]
		}
	}
	return claims, nil
}

// answerCache keeps the answers to settlements for at least a minute, so that a repeat gets the
// same one. At more than 100,000 settlements a minute it keeps the last 100,000.
type answerCache struct {
	mu       sync.Mutex
	new, old map[leaseHash]store.Ack
	since    time.Time
}

// leaseHash stands for a lease. It is smaller, and has no pointers that the garbage collector must follow.
type leaseHash [2]uint64

var leaseSeeds = [2]maphash.Seed{maphash.MakeSeed(), maphash.MakeSeed()}

func hashOf(l pull.Lease) leaseHash {
	return leaseHash{maphash.Comparable(leaseSeeds[0], l), maphash.Comparable(leaseSeeds[1], l)}
}

// get returns 0 for an unknown lease.
func (c *answerCache) get(l pull.Lease) store.Ack {
	c.mu.Lock()
	defer c.mu.Unlock()
	h := hashOf(l)
	return max(c.new[h], c.old[h])
}

func (c *answerCache) put(l pull.Lease, ack store.Ack) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if time.Since(c.since) > time.Minute || len(c.new) >= 100_000 {
		c.old, c.new, c.since = c.new, map[leaseHash]store.Ack{}, time.Now()
	}
	c.new[hashOf(l)] = ack
}
