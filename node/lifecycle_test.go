package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/rs/zerolog"
	"go.uber.org/goleak"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/basics/cmdnode"
	"github.com/kelpiehq/kelpie/internal/store/nodestore"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/internal/testkit/virtual"
	"github.com/kelpiehq/kelpie/node/internal/waits"
	"github.com/kelpiehq/kelpie/queue"
)

// hosted is a node inside an application, which has given it a logger of slog at the level info.
type hosted struct {
	*Node
	log *logBook
}

func (h *testCluster) hosted(changes ...func(*Config)) hosted {
	c, log := h.config("app"), &logBook{}
	c.Gossip, c.Log, c.Logger = gossipOff, zerolog.Logger{}, textLogger(log)
	for _, change := range changes {
		change(&c)
	}
	n := testkit.Must(New(c))
	h.t.Cleanup(func() { _ = n.Stop(context.Background()) })
	testkit.ShowLog(h.t, "app", log.String)
	return hosted{n, log}
}

func textLogger(log *logBook) *slog.Logger { return slog.New(slog.NewTextHandler(log, nil)) }

// linesWith counts the lines of the log that have all these parts.
func (n hosted) linesWith(parts ...string) (count int) {
	for line := range strings.Lines(n.log.String()) {
		hasAll := true
		for _, part := range parts {
			hasAll = hasAll && strings.Contains(line, part)
		}
		if hasAll {
			count++
		}
	}
	return count
}

func succeed(context.Context, *queue.Job[[]byte]) error { return nil }

func TestANodeOutlivesTheContextOfItsStart(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		type key struct{}
		h := newTestCluster(t)
		n, seen := h.hosted(), make(chan any, 1)
		Handle(n.Node, raw, func(ctx context.Context, _ *queue.Job[[]byte]) error { seen <- ctx.Value(key{}); return ctx.Err() })
		ctx, cancel := context.WithCancel(context.WithValue(t.Context(), key{}, "tenant"))
		testkit.Check(t, n.Start(ctx))
		testkit.Check(t, n.ready())
		cancel()

		pass(time.Second)
		h.enqueue("raw", "")
		eventually(t, patience, "the job completes", func() bool { return h.completed() == 1 })
		if value := <-seen; value != "tenant" {
			t.Errorf("the handler sees the value %v", value)
		}
		testkit.Check(t, errors.Join(n.Stop(t.Context()), n.Stop(t.Context()), n.Wait()))
		if len(h.nodes()) > 0 || n.linesWith("level=ERROR") > 0 {
			t.Errorf("after the stop there are the nodes %v, and the log is:\n%s", h.nodes(), n.log)
		}
	})
}

func TestStopDrainsUntilItsContextEnds(t *testing.T) {
	t.Parallel()
	for _, way := range []string{"Start", "Run"} {
		for limit, want := range map[time.Duration]error{time.Minute: nil, time.Second: ErrAborted} {
			t.Run(fmt.Sprint(way, " ", limit), func(t *testing.T) {
				t.Parallel()
				virtual.Test(t, func(t *testing.T) {
					h := newTestCluster(t)
					n, began := h.hosted(func(c *Config) { c.DrainTimeout = time.Hour }), make(chan struct{})
					Handle(n.Node, raw, func(ctx context.Context, _ *queue.Job[[]byte]) error {
						close(began)
						select {
						case <-time.After(10 * time.Second):
						case <-ctx.Done():
						}
						return ctx.Err()
					})
					if way == "Start" {
						testkit.Check(t, n.Start(t.Context()))
					} else {
						go func() { _ = n.Run(t.Context()) }()
					}
					id := h.enqueue("raw", "")
					<-began

					ctx, cancel := context.WithTimeout(t.Context(), limit)
					defer cancel()
					if err := n.Stop(ctx); err != want || n.Wait() != want {
						t.Fatalf("Stop returns %v and Wait %v, want %v", err, n.Wait(), want)
					}
					if want == nil && h.completed() != 1 {
						t.Error("the job has not completed")
					} else if want != nil && (h.job(id).State != queue.Waiting || h.job(id).Failures != 0) {
						t.Errorf("the job has not returned unharmed: %+v", h.job(id))
					}
				})
			})
		}
	}
}

func TestANodeRunsOnce(t *testing.T) {
	t.Parallel()
	taken := testkit.Must(net.Listen("tcp", "127.0.0.1:0"))
	t.Cleanup(func() { _ = taken.Close() })
	for name, before := range map[string]func(*testing.T, *testCluster) hosted{
		"it runs": func(t *testing.T, h *testCluster) hosted {
			n := h.hosted()
			testkit.Check(t, n.Start(t.Context()))
			return n
		},
		"it was stopped without a start": func(t *testing.T, h *testCluster) hosted {
			n := h.hosted()
			client := testkit.Must(n.Client())
			testkit.Check(t, n.Stop(t.Context()))
			if _, err := client.Enqueue(t.Context(), queue.Request{Kind: "raw"}); !errors.Is(err, queue.ErrClosed) {
				t.Errorf("its client returns %v", err)
			}
			return n
		},
		"its port was taken": func(t *testing.T, h *testCluster) hosted {
			n := h.hosted(func(c *Config) { c.HTTP = taken.Addr().String() })
			if err := n.Run(t.Context()); err == nil || n.Wait() != err {
				t.Fatalf("Run returns %v and Wait %v", err, n.Wait())
			}
			return n
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			n := before(t, newTestCluster(t))
			wasReady := n.ready() == nil
			for _, err := range []error{n.Run(t.Context()), n.Start(t.Context())} {
				if err == nil || !strings.Contains(err.Error(), "make a new node") {
					t.Errorf("a further start returns %v", err)
				}
			}
			if waits.Closed(n.life.Ended()) == wasReady {
				t.Errorf("the refused start has changed the node: %v", n.ready())
			}
		})
	}
}

func TestANodeThatGivesUpSaysSo(t *testing.T) {
	t.Parallel()
	redistest.NotOnCluster(t, "it needs a server with other settings")
	h, _ := newOwnTestCluster(t, redistest.WithArgs("maxmemory", "100mb", "maxmemory-policy", "allkeys-lru"))
	started, run, command := h.hosted(), h.hosted(), h.hosted()
	for i, err := range []error{started.Start(t.Context()), started.Wait(), run.Run(t.Context()), command.Run(cmdnode.With(t.Context()))} {
		if !errors.Is(err, ErrConfig) {
			t.Errorf("call %d returns %v", i, err)
		}
	}
	for n, want := range map[hosted]int{started: 1, run: 1, command: 0} {
		if n.linesWith("level=ERROR", "has given up", "allkeys-lru") != want {
			t.Errorf("want %d lines about giving up in:\n%s", want, n.log)
		}
	}
}

func TestAStartThatTakesTooLongSaysWhy(t *testing.T) {
	t.Parallel()
	redistest.NotOnCluster(t, "it stops its own server")
	for want, fault := range map[string]func(*redistest.Server){"refused": (*redistest.Server).Kill, "has not answered yet": (*redistest.Server).Pause} {
		t.Run(want, func(t *testing.T) {
			t.Parallel()
			virtual.Test(t, func(t *testing.T) {
				h, server := newOwnTestCluster(t)
				fault(server)
				n := h.hosted()
				ctx, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
				defer cancel()
				err := n.Start(ctx)
				if !errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(), "waiting for Redis") || !strings.Contains(err.Error(), want) {
					t.Errorf("Start returns %v", err)
				}
				if !waits.Closed(n.life.Ended()) {
					t.Error("the node still runs")
				}
			})
		})
	}
}

func TestStopEndsAStartThatWaits(t *testing.T) {
	t.Parallel()
	redistest.NotOnCluster(t, "it stops its own server")
	virtual.Test(t, func(t *testing.T) {
		h, server := newOwnTestCluster(t)
		server.Kill()
		n, result := h.hosted(), make(chan error)
		go func() { result <- n.Start(t.Context()) }()
		eventually(t, patience, "the node waits", func() bool { return n.Status().Stage == Waiting })
		testkit.Check(t, n.Stop(t.Context()))
		if err := <-result; err == nil {
			t.Error("Start reports that the node takes jobs")
		}
	})
}

// This test is not parallel, so that each new goroutine belongs to it.
func TestStartsAndStopsLeaveNothingBehind(t *testing.T) {
	testkit.Slow(t)
	redistest.NotOnCluster(t, "it stops its own server")
	h, server := newOwnTestCluster(t, redistest.WithArgs("requirepass", "secret"))
	admin := server.Client(t)
	connections := func() int { return strings.Count(admin.ClientList(t.Context()).Val(), "\n") }
	before, earlier := connections(), goleak.IgnoreCurrent()
	cycle := func(address string, limit time.Duration, want error) {
		for range 50 {
			n := h.hosted(func(c *Config) { c.Redis, c.Gossip, c.HTTP = address, "127.0.0.1:0", "127.0.0.1:0" })
			Handle(n.Node, raw, succeed)
			ctx, cancel := context.WithTimeout(t.Context(), limit)
			_, _ = testkit.Must(n.Client()).Enqueue(ctx, queue.Request{Kind: "raw"}) // only to open a connection
			if err := n.Start(ctx); !errors.Is(err, want) {
				t.Fatalf("Start returns %v, want %v", err, want)
			}
			cancel()
			_ = n.Stop(t.Context())
		}
		var left error
		defer func() { testkit.Check(t, left) }()
		eventually(t, patience, "all goroutines end", func() bool { left = goleak.Find(earlier); return left == nil })
	}
	cycle(h.url, patience, nil)
	cycle(strings.Replace(h.url, "secret", "wrong", 1), patience, queue.ErrRefused)
	eventually(t, patience, "all connections are closed", func() bool { return connections() <= before })
	server.Kill()
	cycle(h.url, 30*time.Millisecond, context.DeadlineExceeded)
}

func TestHandlersAndRelaysAfterTheStart(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		h := newTestCluster(t)
		n := h.hosted()
		testkit.Check(t, n.Start(t.Context()))

		Handle(n.Node, raw, succeed)
		Handle(n.Node, queue.Define[[]byte]("once", oneAttempt), func(context.Context, *queue.Job[[]byte]) error { return errDiskFull })
		HandleMany(n.Node, queue.Define[[]byte]("rows"), Many{Size: 2}, func(context.Context, []*queue.Job[[]byte]) error { return nil })
		relayRuns := make(chan struct{})
		relay := newFakeRelay(nodestore.OutboxInfo{Name: "shop"}, func(ctx context.Context) error { close(relayRuns); <-ctx.Done(); return nil })
		n.AddRelay(relay)
		<-relayRuns

		Handle(n.Node, raw, func(context.Context, *queue.Job[[]byte]) error { return errDiskFull })
		Handle(n.Node, queue.Define[[]byte]("bad:name"), succeed)
		Handle(n.Node, queue.Define[[]byte]("nil"), nil)
		HandleMany(n.Node, queue.Define[[]byte]("one"), Many{Size: 1}, func(context.Context, []*queue.Job[[]byte]) error { return nil })
		n.AddRelay(nil)
		n.AddRelay(relay)
		if kinds := fmt.Sprint(n.handlers.Kinds()); kinds != "[once raw rows]" || n.linesWith("level=WARN", "after the start") != 3 || n.linesWith("level=ERROR", "has no effect") != 6 {
			t.Errorf("the kinds are %s, and the log is:\n%s", kinds, n.log)
		}

		h.enqueue("raw", "")
		h.enqueue("rows", "")
		once := h.enqueue("once", "")
		eventually(t, patience, "the jobs end", func() bool { return h.completed() == 2 && h.job(once).State == queue.Dead })
		if job := h.job(once); job.Failures != 1 {
			t.Errorf("the late definition does not count: %+v", job)
		}
	})
}

func TestWindowsRefusesWhatItLacks(t *testing.T) {
	t.Parallel()
	for goos, want := range map[string]int{"windows": 2, "darwin": 0} {
		e := &ConfigError{}
		Config{StateDir: "state", Systemd: true}.checkSystem(e, goos)
		if len(e.Faults) != want {
			t.Errorf("%s: %v", goos, e)
		}
	}
}
