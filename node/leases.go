package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kelpiehq/kelpie/internal/flows"
	"github.com/kelpiehq/kelpie/internal/pull"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

var errNotJoined = fmt.Errorf("%w: this node has no session there at the moment", queue.ErrUnreachable)

// So many calls for pull workers go to Redis at a time. Fetchers need the other connections.
// Heartbeats have their own limit: behind a backlog of results they would come too late.
const (
	leaseCalls = 16
	leaseBeats = 8
)

// leaseService answers the calls of pull workers. It implements pull.Service. Only Lease needs a
// session: heartbeats and results go straight to Redis, whichever node leased the job.
type leaseService struct {
	node    *Node
	calls   chan struct{}
	beats   chan struct{}
	answers answerCache
}

// call runs f with a time-out as soon as limit has room.
func (l *leaseService) call(ctx context.Context, limit chan struct{}, f func(context.Context, *store.Store) error) error {
	defer func(began time.Time) { // heartbeats may be stuck here: that is no silence of their workers
		if s := l.node.session.Load(); s != nil && time.Since(began) > redisSilent {
			s.pulls.outage.Store(int64(time.Since(s.born)))
		}
	}(time.Now())
	select {
	case limit <- struct{}{}:
		defer func() { <-limit }()
	case <-time.After(callTimeout):
		return fmt.Errorf("%w: earlier calls have no answer yet", queue.ErrUnreachable)
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), callTimeout) // a repeat needs the answer
	defer cancel()
	return f(ctx, l.node.redis.data.Store())
}

func (l *leaseService) Lease(ctx context.Context, r pull.Request) ([]*queue.Claim, error) {
	r.Worker = cmp.Or(r.Worker, "unnamed") // breakers take "" for the node itself
	s := l.node.session.Load()
	if s == nil || !s.redisUp(time.Now()) && !l.node.redis.isCluster() { // other masters may work
		return nil, errNotJoined
	}
	select { // the session has registered, and starts its loops
	case <-s.pulls.open:
	case <-time.After(callTimeout):
		return nil, errNotJoined
	}
	queues := make([]*pull.Queue, len(r.Queues))
	for i, name := range r.Queues {
		p, err := s.pullerOf(name)
		if err != nil {
			return nil, err
		}
		queues[i] = p.polls
		p.notes.addPoll(r.Worker, r.Kinds)
	}
	claims, err := s.poll(ctx, r, queues)
	if ctx.Err() != nil { // the worker is gone
		for _, c := range claims {
			s.endLease(pull.LeaseOf(c), errUndelivered)
		}
		return nil, nil
	}
	for _, c := range claims {
		s.log.Info().Str("queue", c.Queue).Str("job", c.ID).Str("kind", c.Kind).Int("attempt", c.Attempt).Str("worker", r.Worker).Msg("leased")
	}
	if r.Durable && len(claims) > 0 {
		return l.makeDurable(ctx, s, r, claims)
	}
	return claims, err
}

// poll is Board.Poll within the limits of the worker's circuit breakers. A poll with limits begins
// again when they change.
func (s *session) poll(ctx context.Context, r pull.Request, queues []*pull.Queue) ([]*queue.Claim, error) {
	for end := time.Now().Add(r.Wait); ; r.Wait = max(time.Until(end), 0) {
		claims, again, err := s.pollOnce(ctx, r, queues)
		if len(claims) > 0 || err != nil || !again || ctx.Err() != nil {
			return claims, err
		}
	}
}

// pollOnce hands back the jobs that a breaker refuses: it may have opened while the poll waited.
func (s *session) pollOnce(ctx context.Context, r pull.Request, queues []*pull.Queue) (admitted []*queue.Claim, again bool, err error) {
	limits, changed := s.node.breakers.limitsOf(r.Worker)
	if r.KindMax = limits; limits != nil {
		var cancel context.CancelFunc
		ctx, cancel = context.WithCancel(ctx)
		defer cancel()
		defer context.AfterFunc(changed, cancel)()
	}
	claims, err := s.pulls.board.Poll(ctx, r, queues)
	var refused []*queue.Claim
	for _, c := range claims {
		if s.node.breakers.admit(r.Worker, c) {
			admitted = append(admitted, c)
		} else {
			refused = append(refused, c)
		}
	}
	for _, c := range slices.Backward(refused) { // each goes before the one that was returned last
		s.endLease(pull.LeaseOf(c), errUndelivered)
	}
	for _, c := range admitted {
		if changed != nil && s.attemptOf(pull.LeaseOf(c)) == nil { // it has ended before it was admitted
			s.node.breakers.endProbe(r.Worker, c)
		}
	}
	admitted, limitErr := s.node.leases.storeLimits(ctx, s, admitted)
	return admitted, len(admitted) < len(claims) || ctx.Err() != nil, cmp.Or(err, limitErr)
}

// watchLease runs watch once: when the attempt has ended, or after a delay. Most leases are
// settled sooner. endLease then calls it, and they need no goroutine.
func watchLease(a *attempt, delay time.Duration, watch func()) {
	var begun atomic.Bool
	once := func() {
		if !begun.Swap(true) {
			watch()
		}
	}
	timer, stop := time.AfterFunc(delay, once), context.AfterFunc(a.Context, once)
	end := func(cause error) {
		timer.Stop()
		stop()
		a.cancel(cause)
		once()
	}
	a.endLease.Store(&end)
}

// attemptOf returns the attempt of a lease if this session has it. s may be nil.
func (s *session) attemptOf(l pull.Lease) *attempt {
	if s == nil {
		return nil
	}
	found, _ := s.pulls.leases.Load(l)
	a, _ := found.(*attempt)
	return a
}

// endLease ends an attempt if this session has it. s may be nil.
func (s *session) endLease(l pull.Lease, cause error) {
	a := s.attemptOf(l)
	if a == nil {
		return
	}
	if end := a.endLease.Load(); end != nil {
		(*end)(cause)
	} else {
		a.cancel(cause)
	}
}

// affectsAllQueues reports an error after which the other queues of a call need not be tried.
func affectsAllQueues(s *store.Store, err error) bool {
	return err != nil && !s.IsMasterAway(err) && !errors.Is(err, store.ErrWrongType)
}

func (l *leaseService) Heartbeat(ctx context.Context, beats []pull.Heartbeat) ([]store.Ack, error) {
	acks, places, reports := make([]store.Ack, len(beats)), map[string][]int{}, map[string][]store.Report{}
	for i, b := range beats {
		places[b.Queue] = append(places[b.Queue], i)
		reports[b.Queue] = append(reports[b.Queue], store.Report{ID: b.ID, Token: b.Token, Progress: b.Progress, Log: b.Log})
	}
	return acks, l.call(ctx, l.beats, func(ctx context.Context, s *store.Store) (first error) {
		for name, at := range places {
			some, err := s.Report(ctx, name, reports[name])
			if first = cmp.Or(first, err); affectsAllQueues(s, err) {
				break
			}
			for i, ack := range some {
				acks[at[i]] = ack
			}
		}
		return first
	})
}

func (l *leaseService) Settle(ctx context.Context, all []pull.Settlement) ([]store.Ack, error) {
	answers, byQueue := map[pull.Lease]store.Ack{}, map[string][]pull.Settlement{}
	for _, one := range all {
		if _, twice := answers[one.Lease]; twice {
			continue
		}
		if answers[one.Lease] = l.answers.get(one.Lease); answers[one.Lease] == 0 {
			byQueue[one.Queue] = append(byQueue[one.Queue], one)
		}
	}
	var first error
	for _, some := range byQueue {
		err := l.call(ctx, l.calls, func(ctx context.Context, s *store.Store) error { return l.settle(ctx, s, some, answers) })
		if first = cmp.Or(first, err); affectsAllQueues(l.node.redis.data.Store(), err) || first != nil && ctx.Err() != nil {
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

// settle sends settlements of one queue, and adds what Redis said to answers.
func (l *leaseService) settle(ctx context.Context, s *store.Store, some []pull.Settlement, answers map[pull.Lease]store.Ack) error {
	n, name := l.node, some[0].Queue
	claims, err := l.claimsOf(ctx, s, some)
	if err != nil {
		return err
	}
	results, workers := make([]*store.Result, len(some)), make([]string, len(some))
	for i, c := range claims {
		if a := n.session.Load().attemptOf(some[i].Lease); a != nil { // only the node of the lease knows the name
			workers[i] = a.worker
		}
		c.MarkReported()
		c.SetSpan(some[i].Span)
		c.HoldGroup(some[i].HoldGroup)
		if results[i] = c.Settle(n.cfg.Name, cmp.Or(setOutput(c, some[i]), some[i].Err)); some[i].Release {
			results[i] = c.Released()
		}
	}
	acks, err := s.SettleResumed(ctx, name, results)
	log := n.log.With().Str("queue", name).Logger()
	now, _ := n.redis.data.Store().ClockOf(name).Recent() // from this reply
	for i, ack := range acks {
		if answers[some[i].Lease] = ack; ack != store.AckStale {
			l.answers.put(some[i].Lease, ack)
			traceSettlement(some[i].Lease, results[i])
		}
		if ack == store.AckSettled { // a worker may repeat its call
			n.onError.report(results[i])
			if workers[i] != "" {
				n.breakers.count(workers[i], results[i])
			}
		}
		n.session.Load().endLease(some[i].Lease, errSettled)
		n.metrics.pulledMeters(claims[i]).settled(results[i], ack, time.UnixMilli(now))
		logResult(&log, results[i], ack)
	}
	if queue.IsUnknown(err) { // if Redis has them, the worker's repeat is stale
		for _, result := range results[len(acks):] {
			n.onError.report(result)
		}
	}
	return err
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

// Inputs asks Redis for the token, because a lease is not signed.
func (l *leaseService) Inputs(ctx context.Context, lease pull.Lease, step, cursor string) (page []flows.Job, next string, err error) {
	err = l.call(ctx, l.calls, func(ctx context.Context, s *store.Store) error {
		claims, err := l.claimsOf(ctx, s, []pull.Settlement{{Lease: lease}})
		if err != nil {
			return err
		}
		active, _, err := s.LastReports(ctx, lease.Queue, []string{lease.ID})
		if err != nil || active[lease.ID].Token != lease.Token {
			return cmp.Or(err, pull.ErrLost)
		}
		page, next, err = flows.Inputs(ctx, claims[0], step, cursor)
		return err
	})
	return page, next, err
}

// claimsOf returns the claims of settlements of one queue. It asks Redis only for those that
// this node has not leased.
func (l *leaseService) claimsOf(ctx context.Context, s *store.Store, some []pull.Settlement) ([]*queue.Claim, error) {
	session, claims := l.node.session.Load(), make([]*queue.Claim, len(some))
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
	new, old map[pull.Lease]store.Ack
	since    time.Time
}

// get returns 0 for an unknown lease.
func (c *answerCache) get(l pull.Lease) store.Ack {
	c.mu.Lock()
	defer c.mu.Unlock()
	return max(c.new[l], c.old[l])
}

func (c *answerCache) put(l pull.Lease, ack store.Ack) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if time.Since(c.since) > time.Minute || len(c.new) >= 100_000 {
		c.old, c.new, c.since = c.new, map[pull.Lease]store.Ack{}, time.Now()
	}
	c.new[l] = ack
}
