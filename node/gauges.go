package node

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/kelpiehq/kelpie/cluster"
	"github.com/kelpiehq/kelpie/internal/flows"
	"github.com/kelpiehq/kelpie/internal/sentinel"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/view"
	"github.com/kelpiehq/kelpie/lock"
	"github.com/kelpiehq/kelpie/queue"
	"github.com/kelpiehq/kelpie/sweeper"
)

// gauges are read from memory at each scrape.
type gauges struct{ n *Node }

func desc(name, help string, labels ...string) *prometheus.Desc {
	return prometheus.NewDesc("kelpie_"+name, help, labels, nil)
}

var (
	buildInfo   = desc("build_info", "Always 1; the label is the version.", "version")
	workerNum   = desc("workers", "How many handlers this node can run at once.")
	active      = desc("active", "Handlers that run on this node.")
	openPolls   = desc("pull_polls", "Polls of pull workers that wait for a job at this node.")
	leases      = desc("pull_leases", "Jobs that pull workers have leased from this node.")
	overrunning = desc("overrunning", "Handlers of this session that still run long after their context ended.")
	oldestRun   = desc("oldest_running_seconds", "How long the oldest handler of this node has been running.")
	unclaimed   = desc("unclaimed_seconds", "How long this node has claimed nothing although jobs wait. Paused queues and throttled jobs do not count. It is 0 during a drain.")
	breakerOpen = desc("breaker_open", "Open circuit breakers of a kind at this node: that of its handler, and those of pull workers.", "kind")
	draining    = desc("draining", "1 while the node drains, because it stops or an operator asked for it.")
	doubt       = desc("doubt", "1 while its heartbeats have gone unanswered for too long. The node then claims no jobs, except on a Redis Cluster.")
	redisUp     = desc("redis_up", "0 while Redis does not answer the heartbeats of this node.")
	sweeping    = desc("sweeper", "1 if this node is the sweeper. The sum over all nodes should be 1.")
	epoch       = desc("sweeper_epoch", "Epoch of this node's present term as sweeper, 0 without one.")
	sweptAge    = desc("sweeper_last_sweep_seconds", "Time since the last successful check for due jobs, while this node is the sweeper.")
	unservedNum = desc("sweeper_unserved_jobs", "Jobs that wait in queues which no live node serves, while this node is the sweeper.")
	moves       = desc("sweeper_moves_total", "Work of the sweeper, by move: promoted (due jobs), condemned (sessions marked dead), reclaimed (their jobs), trimmed (expired data), dropped (dead jobs above the limit), orphans and strays (repaired).", "move")
	sweepFails  = desc("sweeper_errors_total", "Calls of the sweeper that failed.")
	refusals    = desc("sweeper_fenced_total", "Calls of the sweeper that were refused, since a queue had seen a higher epoch.")
	scheduleNum = desc("schedules", "Schedules that are not paused, while this node is the sweeper.")
	ticks       = desc("schedule_ticks_total", "Ticks of schedules, by outcome: fired, missed (given up after an outage) or skipped (the previous job had not ended).", "outcome")
	tickOverdue = desc("schedule_overdue_seconds", "Age of the oldest due tick that has not fired, while this node is the sweeper.")
	badSchedule = desc("schedule_problems", "Schedules that need an operator, also silenced ones, while this node is the sweeper.")
	tickMissed  = desc("schedule_last_missed_timestamp_seconds", "When this node last gave up a missed tick, 0 if never. Alert on this, because the counter can rise before the first scrape.")
	tenures     = desc("tenures_total", "How often this node became the sweeper.")
	tenuresEnd  = desc("tenures_ended_total", "Ended terms as the sweeper, by reason: stopped, resigned, fault, lost, expired or hung.", "reason")
	unrenewed   = desc("lock_refresh_failures_total", "Refreshes of the sweeper lock that failed.")
	memberNum   = desc("gossip_members", "Members that gossip sees, this node included.")
	gossipLost  = desc("gossip_lost", "Lost members that this node still tries to reach.")
	gossipSick  = desc("gossip_score", "Health of this node's gossip: 0 is good, more means too little CPU or lost packets, and -1 is off.")
	alone       = desc("gossip_isolated", "1 if gossip knows other members but reaches none.")
	suspicions  = desc("gossip_suspicions_total", "Times that this node suspected another.")
	warnings    = desc("gossip_warnings_total", "Warnings, logged or not, by trouble: isolated, unreached, udp, tcp, suspected, foreign, key, name, address or starved.", "trouble")
)

// Describe implements prometheus.Collector.
func (g *gauges) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{buildInfo, workerNum, active, overrunning, oldestRun, unclaimed, draining, doubt, redisUp, sweeping, epoch,
		breakerOpen, openPolls, leases, scheduleNum, ticks, tickOverdue, tickMissed, badSchedule, outboxRelayed, outboxErrors, outboxOldest, outboxBad,
		outboxCopies, outboxHeld, certLeft, certLife,
		sweptAge, unservedNum, moves, sweepFails, refusals, tenures, tenuresEnd, unrenewed, memberNum, gossipLost, gossipSick, alone, suspicions, warnings} {
		ch <- d
	}
}

// sample receives the values of one scrape.
type sample chan<- prometheus.Metric

func (s sample) gauge(d *prometheus.Desc, v float64, labels ...string) {
	s <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, v, labels...)
}

func (s sample) counter(d *prometheus.Desc, v int64, labels ...string) {
	s <- prometheus.MustNewConstMetric(d, prometheus.CounterValue, float64(v), labels...)
}

// Collect implements prometheus.Collector.
func (g *gauges) Collect(ch chan<- prometheus.Metric) {
	s, now, n := sample(ch), time.Now(), g.n
	s.gauge(buildInfo, 1, n.cfg.Version)
	s.gauge(workerNum, float64(n.pool.Workers()))
	s.relays(n.relays)
	s.certificate(n.httpTLS.Load(), now)
	in, all := n.metrics.terms()
	s.terms(all)
	if in == nil { // gossip may not be there yet, either
		s.gauge(redisUp, 0)
		return
	}
	s.gauge(redisUp, boolean(in.redisUp(now)))
	s.gauge(active, float64(n.pool.Running()))
	_, leased := in.pulled()
	s.gauge(openPolls, float64(in.pulls.board.Len()))
	s.gauge(leases, float64(leased))
	s.gauge(overrunning, float64(in.overrunning()))
	s.gauge(oldestRun, in.oldest(now).Seconds())
	s.gauge(unclaimed, n.stalls.unclaimed(now).Seconds())
	for kind, open := range n.openBreakers() {
		s.gauge(breakerOpen, float64(open), kind)
	}
	s.gauge(draining, boolean(in.draining()))
	s.gauge(doubt, boolean(in.leaseUncertain.Load() || in.leaseByQueue.Load()))
	st := in.sweeper.Stats()
	s.gauge(sweeping, boolean(st.Sweeping))
	s.gauge(epoch, float64(st.Epoch))
	if st.Sweeping && !st.LastSweep.IsZero() {
		s.gauge(sweptAge, now.Sub(st.LastSweep).Seconds())
		s.gauge(unservedNum, float64(st.Unserved))
		s.gauge(scheduleNum, float64(st.Schedules.Active))
		s.gauge(tickOverdue, st.Schedules.Overdue.Seconds())
		s.gauge(badSchedule, float64(st.Schedules.Problems))
	}
	if n.peers.Cluster != nil {
		s.gossip(n.peers.Cluster.Health())
	}
}

func (s sample) gossip(h cluster.Health) {
	s.gauge(memberNum, float64(h.Members))
	s.gauge(gossipLost, float64(h.Lost))
	s.gauge(gossipSick, float64(h.Score))
	s.gauge(alone, boolean(h.Isolated))
	s.counter(suspicions, h.Suspicions)
	for _, trouble := range cluster.Troubles() { // export zeros too, or increase() would miss the first event
		s.counter(warnings, h.Warnings[trouble], string(trouble))
	}
}

func (s sample) terms(t terms) {
	for move, n := range map[string]int64{
		"promoted": t.sweeper.Promoted, "condemned": t.sweeper.Condemned, "reclaimed": t.sweeper.Reclaimed, "trimmed": t.sweeper.Forgotten,
		"dropped": t.sweeper.Dropped, "orphans": t.sweeper.Orphans, "strays": t.sweeper.Strays,
	} {
		s.counter(moves, n, move)
	}
	s.counter(ticks, t.sweeper.Schedules.Fired, "fired")
	s.counter(ticks, t.sweeper.Schedules.Missed, "missed")
	s.counter(ticks, t.sweeper.Schedules.Skipped, "skipped")
	s.gauge(tickMissed, float64(t.sweeper.Schedules.LastMissed))
	s.counter(sweepFails, t.sweeper.Errors)
	s.counter(refusals, t.sweeper.Fenced)
	s.counter(tenures, t.lock.Obtained)
	s.counter(unrenewed, t.lock.RefreshFailed)
	for _, reason := range lock.Reasons {
		s.counter(tenuresEnd, t.lock.Ended[reason], string(reason))
	}
}

// terms adds up the counts of all sessions, each of which has its own sweeper and lock. So
// they never fall while the process lives.
type terms struct {
	sweeper sweeper.Stats
	lock    lock.Stats
}

// plus adds what a session has counted so far.
func (t terms) plus(in *session) terms {
	s, l := in.sweeper.Stats(), in.lock.Stats()
	t.sweeper.Promoted += s.Promoted
	t.sweeper.Condemned += s.Condemned
	t.sweeper.Reclaimed += s.Reclaimed
	t.sweeper.Forgotten += s.Forgotten
	t.sweeper.Dropped += s.Dropped
	t.sweeper.Orphans += s.Orphans
	t.sweeper.Strays += s.Strays
	t.sweeper.Errors += s.Errors
	t.sweeper.Fenced += s.Fenced
	t.sweeper.Schedules.Fired += s.Schedules.Fired
	t.sweeper.Schedules.Missed += s.Schedules.Missed
	t.sweeper.Schedules.Skipped += s.Schedules.Skipped
	t.sweeper.Schedules.LastMissed = max(t.sweeper.Schedules.LastMissed, s.Schedules.LastMissed)
	t.lock.Obtained += l.Obtained
	t.lock.RefreshFailed += l.RefreshFailed
	for reason, n := range t.lock.Ended {
		l.Ended[reason] += n
	}
	t.lock.Ended = l.Ended
	return t
}

// next sets the current session and keeps the counts of the previous one.
func (m *metrics) next(in *session) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if old := m.n.session.Swap(in); old != nil && old != in {
		m.past = m.past.plus(old)
	}
	m.sessions.Inc()
}

// terms returns the present session, or nil before the first, and the counts of all.
func (m *metrics) terms() (in *session, all terms) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if in = m.n.session.Load(); in == nil {
		return nil, m.past
	}
	return in, m.past.plus(in)
}

// overrunning counts handlers that ignore the end of their context.
func (s *session) overrunning() (n int) {
	for _, f := range s.allFetchers() {
		for _, a := range f.jobs.attempts.all() {
			if a.cause() != nil && a.decided.Load() {
				n++
			}
		}
	}
	return n
}

// oldest is how long the oldest handler has run.
func (s *session) oldest(now time.Time) (age time.Duration) {
	if a := s.oldestAttempt(); a != nil {
		return now.Sub(a.began)
	}
	return 0
}

func (s *session) oldestAttempt() (oldest *attempt) {
	for _, f := range s.allFetchers() {
		for _, a := range f.jobs.attempts.all() {
			if oldest == nil || a.began.Before(oldest.began) {
				oldest = a
			}
		}
	}
	return oldest
}

func boolean(b bool) float64 {
	if b {
		return 1
	}
	return 0
}

// scrapeTimeout bounds how long a scrape waits for Redis. It ends before the time-out of the
// scraper, which then gets all other metrics.
const scrapeTimeout = 2 * time.Second

// redisGauges are read from Redis at each scrape, and absent while it fails. All nodes show
// the same values: take the maximum.
type redisGauges struct {
	n          *Node
	deprecated bool // with oldMoves
	stuck      stuckGauge
}

var (
	memoryUsed   = desc("redis_memory_bytes", "Memory that Redis uses.")
	memoryMax    = desc("redis_memory_max_bytes", "Memory that Redis may use (maxmemory), 0 without a limit.")
	memoryFull   = desc("redis_full", "1 while Redis refuses writes, since its memory is full.")
	queueJobs    = desc("queue_jobs", "Jobs by state: waiting, delayed, active, completed, dead or cancelled.", "queue", "state")
	queueAge     = desc("queue_oldest_waiting_seconds", "How long the oldest waiting job has waited, without throttled jobs.", "queue")
	throttledAge = desc("queue_oldest_throttled_seconds", "How long the oldest throttled job has waited.", "queue")
	throttledNum = desc("queue_throttled_jobs", "Waiting jobs that their group or the rate of the queue holds back. They also count as waiting.", "queue")
	blockedNum   = desc("queue_blocked_groups", "Groups that wait for a dead job, because their order is strict.", "queue")
	lanesUsed    = desc("queue_lanes_used_ratio", "Estimated share of its limit of groups that the queue uses, from 0 to 1.", "queue")
	unsortedNum  = desc("queue_unsorted_jobs", "Waiting jobs that have found no room in a lane of their group.", "queue")
	queuePaused  = desc("queue_paused", "1 if the queue is paused.", "queue")
	overrideNum  = desc("queue_limit_overrides", "Limits of the queue that differ from the declared ones.", "queue")
	queueMoves   = desc("queue_moves_total", "Changes of jobs since the queue exists, by move: enqueued, claimed, completed, failed, retried, stalled (its node died), dead, cancelled, expired, removed, stale, promoted, revived, dropped, dropped_young (before their 7 days), orphans, strays or refused (the queue was full).", "queue", "move")
	flowNum      = desc("flows", "Flows by state: running, completed, failed or cancelled.", "state")
	flowLag      = desc("flow_lag_seconds", "How long the sweeper's most overdue work on a flow has waited or failed.")
	flowOutdated = desc("flows_outdated", "Completed flows with an outdated step.")
	// oldMoves has the same values. OpenMetrics would give it the family of queueJobs, so
	// /metrics must not offer that format as long as oldMoves exists.
	oldMoves = desc("queue_jobs_total", "Deprecated: the same as kelpie_queue_moves_total.", "queue", "move")
)

// Describe implements prometheus.Collector.
func (g *redisGauges) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{memoryUsed, memoryMax, memoryFull, dataLosses, reserveWhole, queueJobs, queueAge, stuckAge, throttledAge, throttledNum, blockedNum, lanesUsed, unsortedNum, queuePaused, overrideNum, queueMoves, oldMoves, flowNum, flowOutdated, flowLag} {
		ch <- d
	}
}

// Collect implements prometheus.Collector.
func (g *redisGauges) Collect(ch chan<- prometheus.Metric) {
	in := g.n.session.Load()
	if in == nil {
		return
	}
	ctx, cancel := context.WithTimeout(sentinel.Unconfirmed(context.Background()), scrapeTimeout)
	defer cancel()
	var reads sync.WaitGroup
	defer reads.Wait()
	reads.Go(func() { sample(ch).reserve(ctx, g.n.redis.Data.Store().Sentinel) }) // also without a master
	if !in.heartbeatsAnswered(time.Now()) && !g.n.redis.IsCluster() {             // other masters may work
		return
	}
	var names []string // with those of pull workers, also when these are gone
	for _, f := range in.allFetchers() {
		names = append(names, f.queue)
	}
	reads.Go(func() { sample(ch).memory(ctx, g.n.redis.Data) })
	reads.Go(func() { sample(ch).losses(ctx, g.n.redis.Data.Store()) })
	if in.sweeper.Stats().HasFlows { // another node would need a command to find that there are none
		reads.Go(func() { sample(ch).flows(ctx, g.n.redis.Data) })
	}
	infos, _ := g.n.redis.Data.Store().Describe(ctx, names...) // the hook counts errors
	for _, q := range infos {
		sample(ch).queue(q, g.deprecated)
	}
	g.stuck.collect(ctx, ch, g.n.redis, infos)
}

func (s sample) memory(ctx context.Context, data *queue.Client) {
	info, err := data.Store().Info(ctx)
	used, unknown := strconv.ParseFloat(info["used_memory"], 64)
	if err != nil || unknown != nil { // the embedded store does not say
		return
	}
	most, _ := strconv.ParseFloat(info["maxmemory"], 64)
	s.gauge(memoryUsed, used)
	s.gauge(memoryMax, most)
	s.gauge(memoryFull, boolean(errors.Is(data.Store().CheckWrites(ctx), queue.ErrFull)))
}

func (s sample) flows(ctx context.Context, data *queue.Client) {
	totals, err := flows.Survey(ctx, data.Store())
	if err != nil {
		return
	}
	for state, n := range totals.Flows {
		s.gauge(flowNum, float64(n), string(state))
	}
	s.gauge(flowOutdated, float64(totals.Outdated))
	s.gauge(flowLag, totals.Lag.Seconds())
}

func (s sample) queue(q queue.QueueInfo, deprecated bool) {
	for state, n := range map[queue.State]int64{
		queue.Waiting: q.Waiting, queue.Delayed: q.Delayed, queue.Active: q.Active, queue.Dead: q.Dead,
		queue.Completed: q.Completed, queue.Cancelled: q.Cancelled,
	} {
		s.gauge(queueJobs, float64(n), q.Name, string(state))
	}
	s.gauge(queueAge, q.OldestWaiting.Seconds(), q.Name)
	s.gauge(throttledAge, q.OldestThrottled.Seconds(), q.Name)
	s.gauge(throttledNum, float64(q.Throttled), q.Name)
	s.gauge(blockedNum, float64(q.BlockedGroups), q.Name)
	s.gauge(lanesUsed, float64(q.Lanes)/float64(max(q.MaxLanes, 1)), q.Name)
	s.gauge(unsortedNum, float64(min(q.Unsorted, q.Waiting)), q.Name)
	s.gauge(queuePaused, boolean(q.Paused), q.Name)
	s.gauge(overrideNum, float64(len(view.Overrides(q))), q.Name)
	t := q.Totals
	for move, n := range map[string]int64{
		"enqueued": t.Enqueued, "completed": t.Completed, "failed": t.Failed, "retried": t.Retried, "stalled": t.Stalled,
		"dead": t.Dead, "cancelled": t.Cancelled, "expired": t.Expired, "removed": t.Removed, "stale": t.Stale, "promoted": t.Promoted, "revived": t.Revived,
		"dropped": t.Dropped, "dropped_young": t.DroppedYoung, "orphans": t.Orphans, "strays": t.Strays, "claimed": t.Claimed, "refused": t.Refused,
	} {
		s.counter(queueMoves, n, q.Name, move)
		if deprecated {
			s.counter(oldMoves, n, q.Name, move)
		}
	}
}

var dataLosses = desc("redis_data_losses", "Losses of data in Redis that nodes have noticed and nobody has silenced.")

func (s sample) losses(ctx context.Context, st *store.Store) {
	if all, err := st.Losses(ctx); err == nil {
		s.gauge(dataLosses, float64(len(slices.DeleteFunc(all, func(l store.Loss) bool { return l.Silenced }))))
	}
}
