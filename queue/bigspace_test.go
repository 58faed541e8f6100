package queue

import (
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/sweepstore"
	"github.com/kelpiehq/kelpie/internal/testkit"
)

// heaps is how much there is in each place of a space.
type heaps struct{ waiting, dead, due, active int }

// TestNoScriptGrowsWithTheSpace makes the same calls in a small and in a big space
// and compares how long the scripts take, as Redis's SLOWLOG says. Each call gives
// back first what it is to take, so that both spaces keep their size. With
// KELPIE_TEST_LONG=1 the big one has millions of jobs, and no script may take more
// than 5 ms in the best of three runs; else it only shows that nothing is left out.
func TestNoScriptGrowsWithTheSpace(t *testing.T) {
	testkit.Slow(t)
	t.Parallel()
	small, big := heaps{300, 300, 200, 200}, heaps{2000, 2000, 500, 400}
	runs, calls := 1, 3
	if long() {
		small, big = heaps{1000, 1000, 1000, 200}, heaps{1_000_000, 1_000_000, 100_000, 20_000}
		runs, calls = 3, 340 // a thousand of each script, for p99.9
	}
	here, there := measured(t, small, runs, calls), measured(t, big, runs, calls)
	for _, name := range bigMoves {
		s, b := here[name], there[name]
		if s == nil || b == nil {
			t.Errorf("%s: not called", name)
			continue
		}
		t.Logf("%-10s %5d calls   small: median %6v p99.9 %6v   big: median %6v p99.9 %6v, slowest in the best run %v",
			name, len(b.all), s.at(.5), s.at(.999), b.at(.5), b.at(.999), b.best)
		if long() && b.best > 5*time.Millisecond {
			t.Errorf("%s took %v in the best of %d runs, want at most 5 ms", name, b.best, runs)
		}
		if long() && b.at(.5) > 3*s.at(.5)+100*time.Microsecond {
			t.Errorf("%s takes %v in the big space and %v in the small one", name, b.at(.5), s.at(.5))
		}
	}
}

// bigMoves are the scripts that the test must have seen.
var bigMoves = []string{"enqueue", "exchange", "promote", "reclaim", "trim", "repair", "cancel", "remove", "purge",
	"revive", "reschedule", "page", "peek", "oldest", "beat"}

// times are the durations of one script.
type times struct {
	all  []time.Duration
	best time.Duration // slowest of the run where that was least
}

func (m *times) at(share float64) time.Duration {
	slices.Sort(m.all)
	return m.all[min(int(share*float64(len(m.all))), len(m.all)-1)]
}

func measured(t *testing.T, h heaps, runs, calls int) map[string]*times {
	t.Helper()
	server := redistest.Dedicated(t)
	s := newSpace(t, server.Client(t), "redis-server", nil)
	s.setTime(time.Time{})
	s.plain(server.Client(t))
	b := &bigSpace{space: s, has: h}
	b.fill()
	out := map[string]*times{}
	for range runs {
		for name, took := range b.run(calls) {
			worst := slices.Max(took)
			if out[name] == nil {
				out[name] = &times{best: worst}
			}
			out[name].all, out[name].best = append(out[name].all, took...), min(out[name].best, worst)
		}
	}
	return out
}

// bigSpace is a space with much in each place, and nodes that hold 100 jobs each.
type bigSpace struct {
	*space
	has    heaps
	sweeps int64 // epoch
	nodes  []*holder
	named  int      // ids and nodes so far
	far    []string // ids of delayed jobs that are not due
}

type holder struct {
	name    string
	session *jobrun.Session
	claims  []*jobrun.Claim
}

const atOnce = 100 // jobs of one call

func (b *bigSpace) fill() {
	b.t.Helper()
	b.sweeps = b.epoch("n-9")
	b.bury(b.has.dead)
	b.enqueue(b.has.active+b.has.waiting, JobOptions{Retention: time.Millisecond})
	for range b.has.active / atOnce {
		b.nodes = append(b.nodes, b.node())
	}
	b.enqueue(b.has.due, JobOptions{Delay: time.Hour})
	b.ok(b.rdb.Eval(b.ctx, `
		local all = redis.call('ZRANGE', KEYS[1], 0, -1, 'WITHSCORES')
		for i = 1, #all, 2 do redis.call('ZADD', KEYS[1], all[i + 1] - 3700000, all[i]) end
		return #all`, []string{b.key("delayed")}).Err())
	b.far = b.enqueue(atOnce, JobOptions{Delay: time.Hour})
	b.ok(b.rdb.ConfigSet(b.ctx, "slowlog-log-slower-than", "10").Err())
	b.ok(b.rdb.ConfigSet(b.ctx, "slowlog-max-len", "100000").Err())
}

// enqueue adds jobs, a tenth of them with another priority.
func (b *bigSpace) enqueue(n int, o JobOptions) (ids []string) {
	b.t.Helper()
	o.Queue = q
	payload := []byte(strings.Repeat("p", 200))
	jobs := func(yield func(Request) bool) {
		for i := range n {
			one := o
			if i%10 == 0 {
				one.Priority = Priority(7)
			}
			if !yield(Request{Kind: "k", Payload: payload, JobOptions: one}) {
				return
			}
		}
	}
	for _, r := range b.c.EnqueueAll(b.ctx, jobs) {
		b.ok(r.Err)
		if len(ids) < atOnce {
			ids = append(ids, r.ID)
		}
	}
	return ids
}

// bury puts dead jobs straight into their place, and returns the last ids.
func (b *bigSpace) bury(n int) (ids []string) {
	b.t.Helper()
	now := time.Now()
	body := fmt.Sprintf("1 k 3 5 %d\n", now.UnixMilli()) + strings.Repeat("p", 200)
	for n > 0 {
		var bodies []any
		var set []redis.Z
		ids = nil
		for range min(n, 1000) {
			b.named++
			id := fmt.Sprintf("01a22d14-834b-79e7-b909-%012d", b.named)
			ids, bodies = append(ids, id), append(bodies, id, body)
			set = append(set, redis.Z{Score: float64(now.UnixMilli() - 1000), Member: id})
		}
		pipe := b.rdb.Pipeline()
		pipe.HSet(b.ctx, b.key("jobs"), bodies...)
		pipe.ZAdd(b.ctx, b.key("dead"), set...)
		_, err := pipe.Exec(b.ctx)
		b.ok(err)
		n -= len(ids)
	}
	return ids
}

// node is a new one that has claimed its jobs.
func (b *bigSpace) node() *holder {
	b.t.Helper()
	b.named++
	h := &holder{name: fmt.Sprint("node-", b.named)}
	_, err := b.c.store.Heartbeat(b.ctx, store.Heartbeat{Session: h.name})
	b.ok(err)
	h.session = b.session(h.name)
	h.claims = b.claim(h.session, atOnce)
	return h
}

// renew settles what a node has, and lets it claim as much.
func (b *bigSpace) renew(h *holder) {
	b.t.Helper()
	var settle []*jobrun.Result
	for _, c := range h.claims {
		settle = append(settle, c.Settle("n", nil))
	}
	h.claims = b.exchange(h.session, jobrun.Fetch{Settle: settle, Want: atOnce}).Claims
}

// run makes every call so many times, and returns the durations by script.
func (b *bigSpace) run(calls int) map[string][]time.Duration {
	b.t.Helper()
	took := map[string][]time.Duration{}
	acts := b.acts()
	for _, name := range slices.Sorted(maps.Keys(acts)) {
		b.ok(b.rdb.Do(b.ctx, "slowlog", "reset").Err())
		for i := range calls {
			acts[name](i)
			if i%50 == 49 || i == calls-1 {
				b.read(took)
			}
		}
	}
	return took
}

// read takes the scripts out of SLOWLOG.
func (b *bigSpace) read(took map[string][]time.Duration) {
	b.t.Helper()
	list, err := b.rdb.SlowLogGet(b.ctx, 100_000).Result()
	b.ok(err)
	for _, l := range list {
		if strings.EqualFold(l.Args[0], "evalsha") {
			name := store.Scripts()[l.Args[1]]
			took[name] = append(took[name], l.Duration)
		}
	}
	b.ok(b.rdb.Do(b.ctx, "slowlog", "reset").Err())
}

// acts are the calls, by name.
func (b *bigSpace) acts() map[string]func(i int) {
	return map[string]func(i int){
		"beat": func(int) {
			_, err := b.c.store.Heartbeat(b.ctx, store.Heartbeat{Session: b.nodes[0].name})
			b.ok(err)
		},
		"exchange": func(i int) {
			b.enqueue(atOnce, JobOptions{Retention: time.Millisecond})
			b.renew(b.nodes[i%len(b.nodes)])
		},
		"promote": func(int) {
			b.enqueue(atOnce, JobOptions{Delay: time.Millisecond})
			b.promote(b.sweeps)
		},
		"reclaim": b.lose,
		"trim": func(int) {
			b.bury(atOnce)
			b.dropDead(b.sweeps, b.has.dead) // a hundred in each space
		},
		"repair": func(i int) {
			b.ok(b.rdb.ZAdd(b.ctx, b.key("dead"), redis.Z{Score: 1, Member: fmt.Sprint("orphan-", i)}).Err())
			_, err := sweepstore.Of(b.c.store).Audit(b.ctx, q, b.sweeps)
			b.ok(err)
		},
		"cancel": func(int) {
			ids := b.enqueue(atOnce+1, JobOptions{})
			_, err := b.c.Cancel(b.ctx, q, ids[0])
			b.ok(err)
			b.step(b.c.CancelAll(b.ctx, q, Waiting, Filter{Limit: atOnce}))
		},
		"remove": func(int) {
			ids := b.bury(atOnce + 1)
			_, err := b.c.Remove(b.ctx, q, ids[0], false)
			b.ok(err)
			b.step(b.c.RemoveAll(b.ctx, q, Dead, Filter{Limit: atOnce}, false))
		},
		"purge": func(int) {
			b.bury(atOnce)
			b.step(b.c.Purge(b.ctx, q, Dead))
		},
		"revive": func(int) {
			b.bury(atOnce)
			b.step(b.c.RetryAll(b.ctx, q, Filter{Limit: atOnce}))
			b.step(b.c.Purge(b.ctx, q, Waiting))
		},
		"reschedule": func(i int) {
			_, err := b.c.Reschedule(b.ctx, q, b.far[i%len(b.far)], 2*time.Hour, time.Time{})
			b.ok(err)
		},
		"look": func(int) {
			_, err := b.c.Queue(b.ctx, q)
			b.ok(err)
			for _, s := range []State{Waiting, Delayed, Active, Dead} {
				for _, err := range b.c.Jobs(b.ctx, q, s) {
					b.ok(err)
					break
				}
			}
		},
	}
}

// lose reclaims what the oldest node holds. A new one takes its place, and brings
// those jobs to an end, so that none stalls twice.
func (b *bigSpace) lose(int) {
	b.t.Helper()
	lost := b.nodes[0]
	var ids []string
	for _, c := range lost.claims {
		ids = append(ids, c.ID)
	}
	for _, some := range [][]string{nil, ids} {
		_, err := sweepstore.Of(b.c.store).Reclaim(b.ctx, q, b.sweeps, lost.name, lost.name, some)
		b.ok(err)
	}
	_, err := b.c.store.Heartbeat(b.ctx, store.Heartbeat{Session: lost.name, Bye: true})
	b.ok(err)
	next := b.node()
	b.enqueue(atOnce, JobOptions{Retention: time.Millisecond})
	b.renew(next)
	b.nodes = append(b.nodes[1:], next)
}

// step makes one step of an act on many jobs.
func (b *bigSpace) step(act iter.Seq2[Progress, error]) {
	b.t.Helper()
	for _, err := range act {
		b.ok(err)
		return
	}
}
