package sweeper

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/alicebob/miniredis/v2"
	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/store"
)

// crowd runs the script and a Watch in simulated time. Each of its 50 sessions beats every 500 ms.
type crowd struct {
	*Watch
	t          *testing.T
	server     *miniredis.Miniredis
	store      *store.Store
	now, next  time.Duration // next: heartbeat of the watcher
	every      time.Duration
	offset     time.Duration // of the clock of Redis
	last       map[string]time.Duration
	dead       string
	wasPartial bool
}

func newCrowd(t *testing.T, every time.Duration) *crowd {
	server := miniredis.RunT(t)
	rdb := redis.NewClient(&redis.Options{Addr: server.Addr(), ReadTimeout: time.Minute})
	t.Cleanup(func() { _ = rdb.Close() })
	return &crowd{Watch: NewWatch(), t: t, server: server, store: store.New(rdb, "k"), every: every, last: map[string]time.Duration{}}
}

func (c *crowd) time() time.Time { return time.Unix(1_800_000_000, 0).Add(c.now) }

// run fails if a session ever looks silent for longer than it is.
func (c *crowd) run(d time.Duration) {
	for end := c.now + d; c.now < end; c.now += 10 * ms {
		if session := fmt.Sprint("s", int(c.now/(10*ms))%50); session != c.dead {
			_, _ = c.server.ZAdd(c.store.Keys.Shared("sessions"), float64(c.time().Add(c.offset).UnixMilli()), session)
			c.last[session] = c.now
		}
		if c.now < c.next {
			continue
		}
		c.server.SetTime(c.time().Add(c.offset))
		q, all := c.Ask(c.time())
		answer, err := c.store.Heartbeat(c.t.Context(), store.Heartbeat{Session: "me", Silent: q, All: all})
		if err != nil {
			c.t.Fatal(err)
		}
		c.SeeReply(c.time(), c.time(), answer)
		if c.next, c.wasPartial = c.now+c.every, answer.Partial; c.Suspicious(c.time()) {
			c.next = c.now + 100*ms
		}
		for session, at := range c.last {
			if silent := c.Silent(session, c.time()); silent > c.now-at {
				c.t.Fatalf("%s looks silent for %v, %v after its heartbeat", session, silent, c.now-at)
			}
		}
	}
}

// kill ends a session just after its heartbeat, which is the worst moment.
func (c *crowd) kill() { c.dead = fmt.Sprint("s", int(c.now/(10*ms)-1)%50) }

func (c *crowd) wantDeadBy(limit time.Duration) {
	c.t.Helper()
	c.run(c.last[c.dead] + limit + ms - c.now)
	if silent := c.Silent(c.dead, c.time()); silent < 2*time.Second {
		c.t.Fatalf("%v after its death it is silent for %v", limit, silent)
	}
}

func TestPartialAnswersShowADeathAsSoonAsCompleteOnes(t *testing.T) {
	t.Parallel()
	for phase := 10 * ms; phase < 500*ms; phase += 110 * ms {
		c := newCrowd(t, 500*ms)
		c.run(time.Second + phase)
		c.kill()
		c.wantDeadBy(2500 * ms)
		fresh := len(c.FreshSessions(c.time()))
		if len(c.Sessions()) != 9 || fresh != 8 || c.Fresh(c.dead, c.time()) {
			t.Errorf("%d of %v are fresh", fresh, c.Sessions())
		}
	}
}

func TestAStepOfTheClockNeitherMakesNorHidesADeath(t *testing.T) {
	t.Parallel()
	random, rounds := rand.New(rand.NewPCG(1, 2)), 25
	if testing.Short() {
		rounds = 1
	}
	for _, step := range []time.Duration{-time.Hour, -2 * time.Second, -1200 * ms, -700 * ms, -400 * ms, -30 * ms, 400 * ms, time.Hour} {
		for range rounds {
			phase, after := time.Duration(random.IntN(20))*10*ms, time.Duration(random.IntN(150))*10*ms
			t.Run(fmt.Sprint(step, " ", phase, " ", after), func(t *testing.T) {
				c := newCrowd(t, PartialInterval(500*ms))
				c.run(time.Second + phase)
				c.kill()
				c.run(after)
				c.offset = step
				c.wantDeadBy(2800 * ms)
				_, _ = c.server.ZRem(c.store.Keys.Shared("sessions"), c.dead)
				if c.run(500 * ms); !c.wasPartial {
					t.Error("the answers stay complete")
				}
			})
		}
	}
}

func TestLostWritesNeitherMakeNorHideADeath(t *testing.T) {
	t.Parallel()
	for _, lost := range []time.Duration{300 * ms, 700 * ms, 3 * time.Second} {
		c := newCrowd(t, PartialInterval(500*ms))
		key := c.store.Keys.Shared("sessions")
		c.run(time.Second)
		old := c.store.Redis.ZRangeWithScores(t.Context(), key, 0, -1).Val()
		c.run(lost)
		c.kill()
		c.store.Redis.ZAdd(t.Context(), key, old...)
		c.wantDeadBy(2300 * ms)
	}
}

func TestASessionThatIsNotListedIsNotMissing(t *testing.T) {
	t.Parallel()
	c := newCrowd(t, 500*ms)
	c.run(3 * time.Second)
	if d := c.Missing("s20", c.time()); d != 0 {
		t.Errorf("a live session is missing for %v", d)
	}
	c.server.FlushAll()
	c.dead = "s20"
	c.askForAll(c.time().Add(time.Minute))
	c.run(2010 * ms)
	if dead, live := c.Missing("s20", c.time()), c.Missing("s21", c.time()); dead != 2*time.Second || live != 0 {
		t.Errorf("2 s after the loss a dead session is missing for %v, a live one for %v", dead, live)
	}
}

// watchAmong stores n sessions, of which one is silent, and returns the heartbeat of a watcher.
func watchAmong(t testing.TB, rdb *redis.Client, n int) func(all bool) store.HeartbeatReply {
	s, now := store.New(rdb, redistest.Prefix(t)), rdb.Time(t.Context()).Val()
	beats := make([]redis.Z, n)
	for i := range beats {
		beats[i] = redis.Z{Member: fmt.Sprintf("n%04d-a", i), Score: float64(now.Add(-time.Minute).UnixMilli())}
	}
	beats[1].Score -= float64(time.Hour.Milliseconds())
	rdb.ZAdd(t.Context(), s.Keys.Shared("sessions"), beats...)
	q := store.SilentQuery{For: time.Hour, AllUpTo: 20, Also: []string{"n0002-a", "none"}}
	return func(all bool) store.HeartbeatReply {
		r, err := s.Heartbeat(t.Context(), store.Heartbeat{Session: "n0000-a", Silent: q, All: all})
		if err != nil {
			t.Fatal(err)
		}
		q.Previous = r.At.UnixMilli()
		return r
	}
}

func TestTheAnswerToAHeartbeatHasTheSameSizeWith50And5000Sessions(t *testing.T) {
	t.Parallel()
	for n, want := range map[int]int{20: 20, 50: 10, 5000: 10} {
		beat := watchAmong(t, redistest.Client(t), n)
		beat(false)
		if r := beat(false); len(r.All) != want || r.Sessions != n || r.Partial != (want < n) || r.All["n0001-a"] == 0 || r.All["n0002-a"] == 0 {
			t.Errorf("with %d sessions: %+v", n, r)
		}
	}
}

// BenchmarkHeartbeat reports the time that Redis spends on the heartbeat of a watching node.
func BenchmarkHeartbeat(b *testing.B) {
	rdb := redistest.Dedicated(b).Client(b)
	for _, all := range []bool{false, true} {
		for _, n := range []int{50, 5000} {
			b.Run(fmt.Sprintf("all=%v/sessions=%d", all, n), func(b *testing.B) {
				beat := watchAmong(b, rdb, n)
				rdb.ConfigResetStat(b.Context())
				for b.Loop() {
					beat(all)
				}
				var calls, micros float64
				_, stats, _ := strings.Cut(rdb.Info(b.Context(), "commandstats").Val(), "cmdstat_evalsha:")
				if _, err := fmt.Sscanf(stats, "calls=%f,usec=%f", &calls, &micros); err != nil {
					b.Fatal(err)
				}
				b.ReportMetric(micros/calls/1000, "redis-ms/op")
			})
		}
	}
}
