package sentinel_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/chaos/process"
	"github.com/kelpiehq/kelpie/chaos/redisserver"
	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/features/flows"
	"github.com/kelpiehq/kelpie/internal/ops/overview"
	"github.com/kelpiehq/kelpie/internal/redis/sentinel"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/redisurl"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
)

// Main also checks that closed clients leave no goroutine.
func TestMain(m *testing.M) {
	redistest.SideBySide(6)
	redistest.Main(m)
}

const confirmed, plain = "test-confirmed", "test"

// servers are a real master, two replicas and three Sentinels.
type servers struct {
	*redisserver.Sentinel
	t        *testing.T
	master   *redisserver.Server
	replicas []*redisserver.Server
	addrs    []string // of the Sentinels
	timesOut bool     // the test freezes a server, and needs the usual time-outs
}

func start(t *testing.T, name string) *servers {
	t.Parallel()
	if program, _ := redisserver.Find(t.Context()); program == "" {
		t.Skip("no redis-server is on the PATH")
	}
	g := testkit.Must(process.Open(process.Options{Name: "kelpie-sentinels"}))
	t.Cleanup(func() { testkit.Check(t, g.Close()) })
	all, err := redisserver.StartSentinel(t.Context(), g, redisserver.Options{Name: name, NoAOF: name == plain})
	testkit.Check(t, err)
	t.Cleanup(func() { _ = all.Close() })
	s := &servers{Sentinel: all, t: t, master: testkit.Must(all.Master(t.Context()))}
	s.replicas = slices.DeleteFunc(slices.Clone(all.Servers()), func(r *redisserver.Server) bool { return r == s.master })
	_, s.addrs, _ = redisurl.Endpoints(all.URL())
	return s
}

// tune gives a client time-outs that a busy machine does not reach.
func (s *servers) tune(o *redis.Options) {
	if !s.timesOut {
		o.DialTimeout = max(o.DialTimeout, time.Minute)
		o.ReadTimeout, o.WriteTimeout, o.PoolTimeout = time.Minute, time.Minute, time.Minute
	}
}

func (s *servers) client(url string, patience time.Duration) *queue.Client {
	rdb := testkit.Must(queue.Connect(url, s.tune))
	c := testkit.Must(queue.New(rdb, queue.Options{Patience: patience}))
	s.t.Cleanup(func() { _ = errors.Join(c.Close(), rdb.Close()) })
	return c
}

func (s *servers) admin(addr string) *redis.Client {
	rdb := redisserver.NewClient(addr, "")
	s.t.Cleanup(func() { _ = rdb.Close() })
	return rdb.WithTimeout(time.Minute)
}

// signal sends a signal to one of the test's Sentinels.
func (s *servers) signal(i int, sig syscall.Signal) {
	pid, err := strconv.Atoi(s.admin(s.addrs[i]).InfoMap(s.t.Context(), "server").Item("Server", "process_id"))
	testkit.Check(s.t, err)
	testkit.Check(s.t, syscall.Kill(pid, sig))
}

// waitForReserve waits until "kelpie top" would say this about the reserve; "" is nothing.
func (s *servers) waitForReserve(c *queue.Client, want string) {
	s.t.Helper()
	testkit.Eventually(s.t, fmt.Sprintf("the problem %q", want), func() bool {
		snapshot, err := overview.Read(s.t.Context(), c, time.Second)
		i := slices.IndexFunc(snapshot.Problems, func(p overview.Problem) bool { return p.Rule == overview.RuleReserve })
		if i < 0 {
			return err == nil && want == ""
		}
		return want != "" && strings.Contains(snapshot.Problems[i].Detail, want)
	})
}

func enqueue(ctx context.Context, c *queue.Client, id string) error {
	_, err := c.Enqueue(ctx, queue.Request{Kind: "k", JobOptions: queue.JobOptions{ID: id}})
	return err
}

// together runs named calls side by side, and gives each error to check.
func together(calls map[string]func() error, check func(name string, err error)) {
	var all sync.WaitGroup
	for name, call := range calls {
		all.Go(func() { check(name, call()) })
	}
	all.Wait()
}

func TestOneMachineMayBeSilentButNotTwo(t *testing.T) {
	s, ctx := start(t, confirmed), t.Context()
	s.timesOut = true
	patient, c := s.client(s.URL(), time.Minute), s.client(s.URL(), time.Millisecond)
	s.waitForReserve(c, "")
	testkit.Check(t, enqueue(ctx, patient, "first"))
	testkit.Eventually(t, "the impatient client has asked its first questions", func() bool { return enqueue(ctx, c, "") == nil })
	s.replicas[0].Pause()
	s.signal(0, syscall.SIGSTOP)
	testkit.Check(t, enqueue(ctx, patient, "second"))
	testkit.Check(t, patient.Signal(ctx, "default", "second", "go", nil))
	s.replicas[1].Pause()
	rdb := store.Of(c).Redis
	together(map[string]func() error{
		"a write":        func() error { return rdb.Incr(ctx, "n").Err() },
		"an enqueue":     func() error { return enqueue(ctx, c, "third") },
		"a signal":       func() error { return c.Signal(ctx, "default", "first", "go", nil) },
		"a read":         func() error { return rdb.HLen(ctx, "kelpie:{default}:jobs").Err() },
		"an empty reply": func() error { return rdb.Get(ctx, "none").Err() },
		"a transaction":  func() error { return store.Of(c).ForceTx(ctx, func(p store.Pipe) { p.HSet(ctx, "{a}", "f", 1) }) },
	}, func(name string, err error) {
		if !queue.IsUnknown(err) {
			t.Errorf("%s without replicas: %v, want an unknown outcome", name, err)
		}
	})
	s.waitForReserve(c, "Replica "+s.replicas[1].Addr()+" does not answer.")
}

// count returns how often the master has run a command.
func (s *servers) count(command string) int {
	stats := s.admin(s.master.Addr()).InfoMap(s.t.Context(), "commandstats").Item("Commandstats", "cmdstat_"+command)
	calls, _, _ := strings.Cut(strings.TrimPrefix(stats, "calls="), ",")
	n, _ := strconv.Atoi(calls) // 0 if it has never run
	return n
}

// WAIT covers only the writes of its own connection. A repeated call writes nothing, but its reply
// rests on the write of the first one, which may have used another connection.
func TestACallThatWritesNothingWaitsForAReplicaToo(t *testing.T) {
	s, ctx := start(t, confirmed), t.Context()
	c := s.client(s.URL(), time.Minute)
	s.waitForReserve(c, "")
	testkit.Check(t, enqueue(ctx, c, "first"))
	rdb := store.Of(c).Redis
	testkit.Eventually(t, "a read is confirmed", func() bool { return rdb.Exists(ctx, "none").Err() == nil })
	for _, replica := range s.replicas {
		replica.Pause()
		defer replica.Resume()
	}
	if err := rdb.Exists(ctx, "none").Err(); !errors.As(err, new(sentinel.LostError)) {
		t.Errorf("a read without replicas: %v", err)
	}
}

func TestConcurrentCallsShareConfirmationsButNoErrors(t *testing.T) {
	s, ctx := start(t, confirmed), t.Context()
	c := s.client(s.URL(), time.Minute)
	rdb := store.Of(c).Redis
	testkit.Check(t, rdb.HSet(ctx, "hash", "f", 1).Err())
	const callers, rounds = 100, 20
	before := s.count("publish")
	var all sync.WaitGroup
	for i := range callers {
		all.Go(func() {
			for round := range int64(rounds) {
				if i == 0 {
					if err := rdb.Incr(ctx, "hash").Err(); err == nil || queue.IsUnknown(err) {
						t.Errorf("a key of the wrong type: %v", err)
					}
				} else if n, err := rdb.Incr(ctx, fmt.Sprint("n", i)).Result(); n != round+1 || err != nil {
					t.Errorf("call %d of caller %d: %d, %v", round, i, n, err)
				}
			}
		})
	}
	all.Wait()
	if n := s.count("publish") - before; n > callers*rounds/5 {
		t.Errorf("%d calls had %d confirmations", callers*rounds, n)
	}
}

func TestLargeCallsLeaveAConnectionToHeartbeats(t *testing.T) {
	s, ctx := start(t, confirmed), t.Context()
	rdb := testkit.Must(queue.Connect(s.URL(), s.tune, func(o *redis.Options) { o.PoolSize = 8 }))
	t.Cleanup(func() { _ = rdb.Close() })
	var all sync.WaitGroup
	for i := range 40 {
		all.Go(func() {
			if err := rdb.Set(ctx, fmt.Sprint("k", i), make([]byte, sentinel.MaxSharedCall), 0).Err(); err != nil {
				t.Error(err)
			}
		})
	}
	all.Wait()
	if n := rdb.PoolStats().TotalConns; n > 4 {
		t.Errorf("large calls have used %d of 8 connections", n)
	}
}

func TestCallsWaitForTheNextMaster(t *testing.T) {
	s, ctx := start(t, confirmed), t.Context()
	c := s.client(s.URL(), time.Minute)
	testkit.Check(t, errors.Join(enqueue(ctx, c, "signalled"), enqueue(ctx, c, "cancelled"), store.Of(c).NoteMaster(ctx, store.Of(c).Sentinel.Master())))
	s.master.Kill()
	fresh := s.client(s.URL(), time.Minute)
	together(map[string]func() error{
		"an enqueue":      func() error { return enqueue(ctx, c, "new") },
		"a first enqueue": func() error { return enqueue(ctx, fresh, "first") },
		"a signal":        func() error { return c.Signal(ctx, "default", "signalled", "go", nil) },
		"a cancel":        func() error { _, err := c.Cancel(ctx, "default", "cancelled"); return err },
		"a search":        func() error { _, err := c.Find(ctx, "signalled"); return err },
		"a flow": func() error {
			d := testkit.Must(flows.NewDraft(fresh, "f", 0))
			return errors.Join(d.Step(ctx, flows.Definition{Name: "s", Request: queue.Request{Kind: "k"}}), d.Job(ctx, "s", []byte("1")), d.Commit(ctx))
		},
	}, func(name string, err error) {
		if err != nil {
			t.Errorf("%s: %v", name, err)
		}
	})
	next := store.Of(c).Sentinel.Master()
	for range 2 {
		testkit.Check(t, store.Of(c).Repeat(ctx, func() error { return store.Of(c).NoteMaster(ctx, next) }))
	}
	if acts, err := store.Of(c).AuditLog(ctx, 10); len(acts) != 1 || acts[0].Target != next || !strings.HasSuffix(acts[0].Detail, s.master.Addr()) {
		t.Errorf("the audit log has %+v, %v", acts, err)
	}
}

// sentinelConnections returns how many connections the Sentinels have accepted together.
func (s *servers) sentinelConnections() (sum int) {
	for _, addr := range s.addrs {
		sum += testkit.Must(strconv.Atoi(s.admin(addr).InfoMap(s.t.Context(), "stats").Item("Stats", "total_connections_received")))
	}
	return sum
}

func TestCallsDuringAnOutageShareTheirConnectionsToTheSentinels(t *testing.T) {
	t.Parallel()
	for _, name := range []string{confirmed, plain} {
		t.Run(name, func(t *testing.T) {
			const calls = 100
			s := start(t, name)
			for _, server := range s.Servers() {
				server.Kill()
			}
			// After as many failed dials as the pool has places, go-redis fails a call without a dial. Both cases count.
			rdb := testkit.Must(queue.Connect(s.URL(), s.tune, func(o *redis.Options) { o.PoolSize = calls / 2 }))
			defer rdb.Close()
			before := s.sentinelConnections()
			for range calls {
				if rdb.Exists(t.Context(), "none").Err() == nil {
					t.Fatal("a call has succeeded without a server")
				}
			}
			if n := s.sentinelConnections() - before; n > calls/4 {
				t.Errorf("%d calls have opened %d connections to the Sentinels", calls, n)
			}
		})
	}
}

func TestAUserWhoCannotConfirmIsRefusedBeforeItWrites(t *testing.T) {
	s, ctx := start(t, confirmed), t.Context()
	admin := s.admin(s.master.Addr())
	for _, lacks := range []string{"-publish", "-wait", "resetchannels"} {
		testkit.Check(t, admin.Do(ctx, "acl", "setuser", "u", "on", ">p", "~*", "&*", "+@all", lacks).Err())
		err := enqueue(ctx, s.client(strings.Replace(s.URL(), "://", "://u:p@", 1), time.Minute), "a")
		if !errors.Is(err, queue.ErrRefused) || queue.IsUnknown(err) || !strings.Contains(err.Error(), "ACL SETUSER u +publish +wait &kelpie") {
			t.Errorf("with %s: %v", lacks, err)
		}
	}
	if keys := admin.Keys(ctx, "*").Val(); len(keys) > 0 {
		t.Errorf("Redis has %q", keys)
	}
	for _, url := range []string{strings.Replace(s.URL(), "://", "://u:wrong@", 1), s.URL() + "?sentinel_username=u&sentinel_password=wrong"} {
		if err := enqueue(ctx, s.client(url, time.Minute), "a"); !errors.Is(err, queue.ErrRefused) {
			t.Errorf("%s: %v", url, err)
		}
	}
	testkit.Check(t, admin.ConfigSet(ctx, "maxmemory", "1").Err())
	c := s.client(s.URL(), time.Minute)
	if err := enqueue(ctx, c, "a"); !errors.Is(err, queue.ErrFull) || queue.IsUnknown(err) {
		t.Errorf("an enqueue on a full Redis: %v", err)
	}
	testkit.Check(t, store.Of(c).Silence(ctx, "memory", time.Hour)) // it is confirmed there too
}

func TestOtherSentinelsConfirmNothingButShowTheirReserve(t *testing.T) {
	s, ctx := start(t, plain), t.Context()
	s.signal(0, syscall.SIGSTOP)
	c := s.client(s.URL()+"?dial_timeout=1h", 0) // a dial that waited for the frozen one would never end
	testkit.Check(t, enqueue(ctx, c, "a"))
	s.replicas[0].Kill()
	s.waitForReserve(c, "")
	s.replicas[1].Kill()
	s.waitForReserve(c, "No replica could replace the master.")
	s.signal(1, syscall.SIGKILL)
	s.waitForReserve(c, "Too few Sentinels are left")
	testkit.Check(t, enqueue(ctx, c, "b"))
	if stats := s.admin(s.master.Addr()).Info(ctx, "commandstats").Val(); strings.Contains(stats, "cmdstat_wait") {
		t.Errorf("Redis has got WAIT:\n%s", stats)
	}
}

func TestAnAddressWithOneSentinelLearnsTheOthers(t *testing.T) {
	s, ctx := start(t, plain), t.Context()
	c := s.client("redis+sentinel://"+s.addrs[0]+"/mymaster", 0)
	testkit.Check(t, enqueue(ctx, c, "a"))
	s.signal(0, syscall.SIGKILL)
	s.master.Kill()
	testkit.Within(t, time.Minute, "an enqueue on the next master", func() bool { return enqueue(ctx, c, "") == nil })
}

func TestOtherClientsHaveNoHandle(t *testing.T) {
	t.Parallel()
	rdb := testkit.Must(queue.Connect("redis://127.0.0.1:1"))
	defer rdb.Close()
	if h := sentinel.HandleOf(rdb); h != nil || h.Confirms() || h.Master() != "" || h.Inspect(t.Context(), "kelpie") != nil {
		t.Errorf("a plain client has the handle %v", h)
	}
}
