package node

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"

	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/node/api"
	"github.com/kelpiehq/kelpie/queue"
)

// metrics are what /metrics shows; docs/metrics.md is written from their help. Labels are
// bounded: queues and kinds are those of this node's configuration and pull workers, any other
// kind is "other", and all other labels come from fixed sets.
type metrics struct {
	n        *Node
	registry *prometheus.Registry
	own      []prometheus.Collector // without those of the Go runtime and the process; redisGauges is the first
	api      *api.Metrics

	attempts *prometheus.CounterVec   // by queue, kind, outcome
	stale    *prometheus.CounterVec   // refused results
	wait     *prometheus.HistogramVec // due to start
	late     *prometheus.HistogramVec // the same for delayed jobs
	run      *prometheus.HistogramVec
	noKind   *prometheus.CounterVec
	ignored  *prometheus.CounterVec
	hook     *prometheus.CounterVec // calls of Config.OnError that went wrong
	settles  prometheus.Histogram   // results per fetch
	claims   prometheus.Histogram
	calls    *prometheus.HistogramVec // round trips to Redis
	failures *prometheus.CounterVec   // failed round trips
	sessions prometheus.Counter
	silent   prometheus.Counter // leases that expired

	activities activities
	unknown    unknownKinds

	mu           sync.Mutex
	past         terms // of earlier sessions
	pulled       map[kindOf]*meters
	pulledOthers *meters // for the pairs above maxPulledMeters
}

var (
	seconds = []float64{.001, .0025, .005, .01, .025, .05, .1, .25, .5, 1, 2.5, 5, 10, 30, 60, 300, 1800}
	trips   = []float64{.00025, .0005, .001, .0025, .005, .01, .025, .1, .5, 1, 3}
	batches = []float64{0, 1, 2, 5, 10, 20, 50, 100, 200, 500}
)

func newMetrics(n *Node) *metrics {
	counter := func(name, help string, labels ...string) *prometheus.CounterVec {
		return prometheus.NewCounterVec(prometheus.CounterOpts{Namespace: "kelpie", Name: name, Help: help}, labels)
	}
	histogram := func(name, help string, buckets []float64, labels ...string) *prometheus.HistogramVec {
		return prometheus.NewHistogramVec(prometheus.HistogramOpts{Namespace: "kelpie", Name: name, Help: help, Buckets: buckets}, labels)
	}
	batch := func(name, help string) prometheus.Histogram {
		return prometheus.NewHistogram(prometheus.HistogramOpts{Namespace: "kelpie", Name: name, Help: help, Buckets: batches})
	}
	m := &metrics{
		n: n, registry: prometheus.NewRegistry(), pulled: map[kindOf]*meters{},
		attempts: counter("attempts_total", "Attempts that ended, by outcome: completed, retried, dead, snoozed (also to wait for a signal), released (also to move), unserved, cancelled, expired or stalled (a pull worker went silent).", "queue", "kind", "outcome"),
		stale:    counter("stale_total", "Results that were refused because another attempt had the job.", "queue"),
		wait:     histogram("wait_seconds", "Time from when a job is due until its first attempt starts, including the time for which it was throttled.", seconds, "queue", "kind"),
		late:     histogram("lateness_seconds", "The same as kelpie_wait_seconds, for delayed jobs only.", seconds, "queue"),
		run:      histogram("run_seconds", "Run time of handlers.", seconds, "queue", "kind"),
		noKind:   counter("unserved_total", "Jobs that this node postponed because it lacks their handler.", "queue"),
		ignored:  counter("overruns_total", "Handlers that ignored the end of their context. Each occupies a worker until it returns.", "queue", "kind"),
		hook:     counter("error_hook_failures_total", "Failed calls of the error hook, by cause: panic, or dropped (the hook was too slow).", "cause"),
		settles:  batch("exchange_settled", "Results sent in one successful request to Redis."),
		claims:   batch("exchange_claimed", "Jobs claimed in one successful request to Redis."),
		calls:    histogram("redis_call_seconds", "Duration of calls to Redis by script, such as exchange, beat or promote. Other calls are plain. Blocking calls do not count.", trips, "call"),
		failures: counter("redis_errors_total", "Failed calls to Redis, by cause: full, read_only, refused, busy, wrong_type, cluster, closed, format, no_script, unreachable, no_answer or other.", "cause"),
		silent:   prometheus.NewCounter(prometheus.CounterOpts{Namespace: "kelpie", Name: "pull_leases_expired_total", Help: "Jobs that this node took back because their pull worker was silent."}),
		sessions: prometheus.NewCounter(prometheus.CounterOpts{Namespace: "kelpie", Name: "sessions_total", Help: "Sessions of this process. More than one means that it was declared dead while it was alive."}),
	}
	m.own = []prometheus.Collector{&redisGauges{n: n, deprecated: true}, m.attempts, m.stale, m.wait, m.late, m.run, m.noKind, m.ignored, m.settles, m.claims,
		m.calls, m.failures, m.sessions, m.silent, m.hook, &gauges{n}}
	m.api = api.NewMetrics()
	m.own = append(m.own, m.api.Collectors()...)
	m.registry.MustRegister(m.own...)
	m.registry.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	for _, q := range n.cfg.Queues { // export zeros, or increase() would miss the first event
		m.stale.WithLabelValues(q.Name)
		m.noKind.WithLabelValues(q.Name)
	}
	return m
}

// register adds the metrics to the application's registerer, which may be nil. It leaves out the
// deprecated one, because the application may offer OpenMetrics.
func (m *metrics) register(to prometheus.Registerer) (unregister func(), err error) {
	if to == nil {
		return func() {}, nil
	}
	all := prometheus.NewRegistry() // one collector, so that a conflict leaves nothing behind
	all.MustRegister(m.own[1:]...)
	all.MustRegister(&redisGauges{n: m.n})
	if err := to.Register(all); err != nil {
		e := &ConfigError{}
		e.add("Registerer", "registerer: %v; if nodes share it, give each a label with prometheus.WrapRegistererWith", err)
		return nil, e
	}
	return func() { to.Unregister(all) }, nil
}

// kind returns the label for a job. Unknown kinds share one, to bound the cardinality.
func (m *metrics) kind(c *queue.Claim) string {
	if m.n.handlers[c.Kind] == nil {
		return "other"
	}
	return c.Kind
}

// exchanged records one successful fetch.
func (m *metrics) exchanged(settled, claimed int) {
	m.settles.Observe(float64(settled))
	m.claims.Observe(float64(claimed))
}

// meters caches the metrics of one queue and kind, since a label lookup costs more than
// counting.
type meters struct {
	m         *metrics
	queue     string
	kind      string // the label value
	wait, run prometheus.Observer
	completed prometheus.Counter // the most frequent outcome
	activity  *store.Activity    // nil: the pairs above the limit share these meters
}

func (m *metrics) meters(queue, kind string) *meters {
	m.ignored.WithLabelValues(queue, kind) // export a zero
	return &meters{
		m: m, queue: queue, kind: kind, wait: m.wait.WithLabelValues(queue, kind), run: m.run.WithLabelValues(queue, kind),
		completed: m.attempts.WithLabelValues(queue, kind, completed), activity: m.activities.of(queue, kind),
	}
}

// metersOf returns the meters of a claim's kind.
func (x *executor) metersOf(c *queue.Claim) *meters {
	if x.slots.Limit() == 0 { // a queue of pull workers, whose labels have a limit
		return x.session.node.metrics.pulledMeters(c)
	}
	kind := x.session.node.metrics.kind(c)
	m := x.meters[kind]
	if m == nil {
		m = x.session.node.metrics.meters(x.slots.Name, kind)
		x.meters[kind] = m
	}
	return m
}

// maxPulledMeters bounds the pairs of queue and kind that pull workers add to the labels.
const maxPulledMeters = 200

// pulledMeters returns the meters for a job of a pull worker.
func (m *metrics) pulledMeters(c *queue.Claim) *meters {
	m.mu.Lock()
	defer m.mu.Unlock()
	k := kindOf{c.Queue, cmp.Or(c.Kind, "other")}
	if m.pulled[k] == nil && len(m.pulled) >= maxPulledMeters {
		if m.pulledOthers == nil {
			m.pulledOthers = m.meters("other", "other")
			m.pulledOthers.activity = nil
		}
		return m.pulledOthers
	}
	if m.pulled[k] == nil {
		m.pulled[k] = m.meters(k.queue, k.kind)
	}
	return m.pulled[k]
}

// activityOf returns where the history of a job is counted. Unlike the labels, it has no limit.
func (k *meters) activityOf(c *queue.Claim) *store.Activity {
	if k.activity != nil {
		return k.activity
	}
	return k.m.activities.temporary(c.Queue, cmp.Or(c.Kind, "other"))
}

var completed = store.OutcomeComplete.String()

// started records how long a job waited. at is the time of the claim, by Redis's clock.
func (k *meters) started(c *queue.Claim, at time.Time) {
	if c.Attempt > 1 || store.HasSaved(c) {
		return // it is not kept when a backoff or a wait has ended, or when the job has moved
	}
	since := c.EnqueuedAt
	if c.DueAt.After(since) {
		since = c.DueAt
		k.m.late.WithLabelValues(k.queue).Observe(max(at.Sub(since), 0).Seconds())
	}
	waited := max(at.Sub(since), 0)
	k.wait.Observe(waited.Seconds())
	k.activityOf(c).Started(at, waited)
}

func (k *meters) ended(a *attempt) { k.run.Observe(time.Since(a.began).Seconds()) }

func (k *meters) settled(s *store.Result, v store.Ack, at time.Time) {
	switch outcome := s.Verb.String(); {
	case v == store.AckStale:
		k.m.stale.WithLabelValues(k.queue).Inc()
	case v == store.AckCancelled:
		k.m.attempts.WithLabelValues(k.queue, k.kind, string(queue.Cancelled)).Inc()
	case outcome == completed:
		k.completed.Inc()
		activity := k.activityOf(s.Claim())
		activity.Ran(store.StartOf(s.Claim()), at)
		activity.Completed(at)
	default:
		if s.Err != nil {
			k.activityOf(s.Claim()).Failed()
		}
		if s.Verb == store.OutcomeDead || s.Verb == store.OutcomeLastStall {
			k.activityOf(s.Claim()).Died()
		}
		k.m.attempts.WithLabelValues(k.queue, k.kind, outcome).Inc()
	}
}

func (m *metrics) unserved(c *queue.Claim) {
	m.noKind.WithLabelValues(c.Queue).Inc()
	m.unknown.note(c.Queue, c.Kind, time.Now())
}

func (m *metrics) overrun(c *queue.Claim) { m.ignored.WithLabelValues(c.Queue, m.kind(c)).Inc() }

func (m *metrics) called(name string, took time.Duration, cause string) {
	if cause != "" {
		m.failures.WithLabelValues(cause).Inc()
		if cause != "no_answer" { // the duration of a time-out is of interest
			return
		}
	}
	m.calls.WithLabelValues(name).Observe(took.Seconds())
}

const (
	unknownFor  = 3 * time.Minute // a job without a handler comes back each minute
	unknownMost = 20              // kinds that are kept
)

// unknownKinds remembers the kinds of recent jobs that had no handler on this node, for
// operators to see. The zero value is ready; its methods are safe for concurrent use.
type unknownKinds struct {
	mu   sync.Mutex
	seen map[kindOf]time.Time
}

type kindOf struct{ queue, kind string }

func (u *unknownKinds) note(queue, kind string, now time.Time) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.forget(now)
	k := kindOf{queue, kind}
	if _, known := u.seen[k]; !known && len(u.seen) >= unknownMost {
		return
	}
	if u.seen == nil {
		u.seen = map[kindOf]time.Time{}
	}
	u.seen[k] = now
}

// list returns the kinds by queue in alphabetical order, or nil.
func (u *unknownKinds) list(now time.Time) map[string][]string {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.forget(now)
	if len(u.seen) == 0 {
		return nil
	}
	kinds := map[string][]string{}
	for k := range u.seen {
		kinds[k.queue] = append(kinds[k.queue], k.kind)
	}
	for _, some := range kinds {
		slices.Sort(some)
	}
	return kinds
}

func (u *unknownKinds) forget(now time.Time) {
	maps.DeleteFunc(u.seen, func(_ kindOf, at time.Time) bool { return now.Sub(at) > unknownFor })
}
