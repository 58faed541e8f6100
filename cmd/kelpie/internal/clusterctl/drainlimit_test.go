package clusterctl

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/alicebob/miniredis/v2"

	"github.com/kelpiehq/kelpie/chaos/redisserver"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/nodestore"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
)

type writerFunc func(string)

func (f writerFunc) Write(p []byte) (int, error) { f(string(p)); return len(p), nil }

func TestADrainWaitsAsLongAsItsJobsMayTake(t *testing.T) {
	t.Parallel()
	const timedOut = "after 1ms: 2 jobs on a"
	for name, tt := range map[string]struct {
		auto       bool
		ran        time.Duration
		shown, err string
	}{
		"a fixed limit holds": {ran: 10 * time.Minute, err: timedOut},
		"the last timeout counts": {auto: true, ran: 10 * time.Minute,
			shown: "waiting for 2 jobs on a\n  long (export) in default has run for 10m0s of at most 1h0m0s\n  short (export) in default has run for 10m0s of at most 1m0s\n"},
		"a handler has a minute to return":     {auto: true, ran: time.Hour, shown: "has run for 1h0m0s of at most 1h0m0s"},
		"then the jobs of others do not count": {auto: true, ran: time.Hour + 2*afterTimeout, err: timedOut},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c, beat := drainingNode(t, tt.ran)
			cmd, shown := NewNodes(), ""
			cmd.SetContext(t.Context())
			cmd.SetErr(writerFunc(func(s string) { // the jobs end when they have been shown
				if shown += s; tt.shown != "" {
					beat(0)
				}
			}))
			f := &nodeFlags{timeout: time.Millisecond, auto: tt.auto}
			err := f.await(cmd, c, newDrainWait(cmd, testkit.Must(nodestore.Of(c).Nodes(t.Context()))))
			if got := fmt.Sprint(err); (err != nil || tt.err != "") && got != tt.err || !strings.Contains(shown, tt.shown) {
				t.Errorf("got %s after %q, want %q after %q", got, shown, tt.err, tt.shown)
			}
		})
	}
}

// drainingNode returns a space whose node a has run two jobs for some time. Another session has a
// much longer job. beat reports the number of the jobs of a.
func drainingNode(t *testing.T, ran time.Duration) (c *queue.Client, beat func(active int)) {
	ctx, server, began := t.Context(), miniredis.RunT(t), time.Unix(1800000000, 0)
	server.SetTime(began)
	rdb := redisserver.NewClient(server.Addr(), "")
	c = testkit.Must(queue.New(rdb, queue.Options{}))
	t.Cleanup(func() { _, _ = c.Close(), rdb.Close() })
	testkit.Must(store.Of(c).Now(ctx))
	for session, jobs := range map[string]map[string]time.Duration{"a-1": {"short": time.Minute, "long": time.Hour}, "b-1": {"other": 9 * time.Hour}} {
		for id, timeout := range jobs {
			testkit.Must(c.Enqueue(ctx, queue.Request{Kind: "export", JobOptions: queue.JobOptions{ID: id, Timeout: timeout}}))
		}
		testkit.Must(testkit.Must(jobrun.NewSession(store.Of(c), session)).Fetch(ctx, "default", jobrun.Fetch{Want: len(jobs)}))
	}
	server.SetTime(began.Add(ran + 10*time.Millisecond))
	testkit.Must(store.Of(c).Now(ctx))
	beat = func(active int) {
		info := fmt.Appendf(nil, `{"draining":true,"active":%d}`, active)
		testkit.Must(store.Of(c).Heartbeat(ctx, store.Heartbeat{Session: "a-1", Info: info}))
	}
	beat(2)
	return c, beat
}
