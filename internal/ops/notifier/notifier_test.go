package notifier

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/ops/overview"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
)

func TestMain(m *testing.M) { redistest.Main(m) }

var noon = time.Date(2026, 3, 2, 12, 0, 0, 0, time.UTC)

// snapshotOf shows a problem as a letter says: x present, s silenced, n in the queue of the
// notifications, c or g while its queue or its groups are counted, a while its master is away,
// e unreadable.
func snapshotOf(letter rune, at time.Time) *overview.Snapshot {
	p := overview.Problem{Key: "dead:mail:abc", Rule: overview.RuleDead, Queue: "mail", Title: "1 job died.", Advice: "retry it"}
	s := &overview.Snapshot{At: at}
	switch letter {
	case 'x':
		s.Problems = []overview.Problem{p}
	case 's':
		s.Silenced = []overview.Problem{p}
	case 'n':
		p.Queue = Queue
		s.Problems = []overview.Problem{p}
	case 'c':
		s.Queues = []*overview.Queue{{QueueInfo: queue.QueueInfo{Name: "mail"}, CountingDead: true}}
	case 'g':
		s.Queues = []*overview.Queue{{QueueInfo: queue.QueueInfo{Name: "mail"}, CountingGroups: true}}
	case 'a':
		s.Away = []string{"mail"}
	case 'e':
		s.Err = errors.New("no answer")
	}
	return s
}

func TestAQueueThatStopsGetsNoAllClearForFallingBehind(t *testing.T) {
	var h history
	var r record
	var got []string
	for i, rule := range slices.Concat(slices.Repeat([]overview.Rule{overview.RuleBehind}, 6), slices.Repeat([]overview.Rule{overview.RuleStalled}, 20)) {
		s := &overview.Snapshot{At: noon.Add(time.Duration(i) * 10 * time.Second), Queues: []*overview.Queue{{QueueInfo: queue.QueueInfo{Name: "mail"}}}}
		s.Problems = []overview.Problem{{Key: string(rule) + ":mail", Rule: rule, Queue: "mail"}}
		r, _ = h.compare(record{Problems: r.Problems}, s, "kelpie")
		for _, m := range r.Unsent {
			got = append(got, m.Event+" "+m.Key)
		}
	}
	if want := []string{"appeared behind:mail", "appeared stalled:mail"}; !slices.Equal(got, want) {
		t.Errorf("the messages are %q, want %q", got, want)
	}
}

func TestARelayHasTimeToReportAfterAnOutage(t *testing.T) {
	var h history
	for seconds := 0; seconds <= 40; seconds += 10 {
		s := &overview.Snapshot{At: noon.Add(time.Duration(seconds) * time.Second), Problems: []overview.Problem{{Key: "outbox:shop:relay", Rule: overview.RuleOutbox}}}
		if r, _ := h.compare(record{}, s, "kelpie"); (len(r.Unsent) > 0) != (seconds == 40) {
			t.Errorf("after %d s there are %d messages", seconds, len(r.Unsent))
		}
	}
}

func TestWhenMessagesAreSent(t *testing.T) {
	for name, tt := range map[string]struct{ seen, want string }{ // a letter for each 10 s
		"a problem appears once and ends once":  {"xxxx..........", "appeared@1 ended@10"},
		"a short one is not reported":           {"x.......x.......", ""},
		"one that keeps coming back is":         {"x.x.x.x.", "appeared@2"},
		"a short gap is no end":                 {"xx.....xx", "appeared@1"},
		"a silence holds it back":               {"ssssssssxx", "appeared@9"},
		"a silence is no end":                   {"xxssssssssxx", "appeared@1"},
		"a silenced problem that was not known": {"ssss........", ""},
		"notifications cause none":              {"nnnn........", ""},
		"jobs that are still counted":           {"xxcccccccccx", "appeared@1"},
		"groups that are still read":            {"xxgggggggggx", "appeared@1"},
		"a master that is away":                 {"xxaaaaaaaaax", "appeared@1"},
		"an outage of Redis":                    {"xx.eeeeeeee.x", "appeared@1"},
		"flapping is throttled":                 {strings.Repeat("xx........", 30) + strings.Repeat(".", 180), "appeared@1 ended@8 appeared@11 ended@472"},
		"a return after an hour is no flapping": {"xx" + strings.Repeat(".", 398) + "xx.......", "appeared@1 ended@8 appeared@401 ended@408"},
	} {
		var h history
		var r record
		var got []string
		for i, letter := range tt.seen {
			r, _ = h.compare(record{Problems: r.Problems}, snapshotOf(letter, noon.Add(time.Duration(i)*10*time.Second)), "kelpie")
			for _, m := range r.Unsent {
				got = append(got, fmt.Sprint(m.Event, "@", i))
			}
		}
		if strings.Join(got, " ") != tt.want {
			t.Errorf("%s: %v, want %s", name, got, tt.want)
		}
	}
}

// crash fails all calls of the script notices after some.
type crash struct{ after int }

func (*crash) DialHook(next redis.DialHook) redis.DialHook { return next }

func (*crash) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return next
}

func (c *crash) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error {
		if cmd.Name() == "evalsha" && cmd.Args()[1] == store.NoticesScript.Lua().Hash() {
			if c.after--; c.after < 0 {
				cmd.SetErr(context.Canceled)
				return context.Canceled
			}
		}
		return next(ctx, cmd)
	}
}

func TestNextWatcherRepeatsNothingAndLosesNothing(t *testing.T) {
	// The first watcher renews its lease twice, stores the message, enqueues it and stores that.
	for name, tt := range map[string]struct {
		calls    int
		noJobYet bool
	}{
		"killed before it stored the message": {calls: 2},
		"killed before the enqueue":           {calls: 3, noJobYet: true},
		"killed after the enqueue":            {calls: 3},
		"killed afterwards":                   {calls: 4},
	} {
		t.Run(name, func(t *testing.T) {
			ctx, prefix, at, letter := t.Context(), redistest.Prefix(t), noon, 'x'
			start := func(id string, calls int) *watcher {
				rdb := redistest.Client(t)
				rdb.AddHook(&crash{calls})
				c, err := queue.New(rdb, queue.Options{Prefix: prefix})
				if err != nil {
					t.Fatal(err)
				}
				t.Cleanup(func() { _ = c.Close() })
				return &watcher{client: c, id: id, target: "k", lease: time.Hour, look: func() *overview.Snapshot {
					at = at.Add(appearAfter)
					return snapshotOf(letter, at)
				}}
			}
			first, second := start("a", tt.calls), start("b", 1000)
			if err := errors.Join(store.Of(second.client).Register(ctx, Queue), second.client.SetLimits(ctx, Queue, queue.Limits{Capacity: new(1)})); err != nil {
				t.Fatal(err) // the capacity must not refuse the second message
			}
			if tt.noJobYet {
				first.target = "no valid kind"
			}
			_, _ = first.step(ctx), first.step(ctx)
			if ok, err := second.exchange(ctx, nil); ok || err != nil {
				t.Fatalf("the second watcher got the lease of the first: %v", err)
			}
			s := store.Of(second.client)
			s.Redis.HSet(ctx, s.Keys.Shared("notices"), "until", 1)
			for _, letter = range "xxxx.........." {
				if err := second.step(ctx); err != nil {
					t.Fatal(err)
				}
			}
			var texts []string
			for job, err := range second.client.Jobs(ctx, Queue, queue.Waiting) {
				var m message
				if job, _ = second.client.Job(ctx, Queue, job.ID); err != nil || json.Unmarshal(job.Payload, &m) != nil || m.ID != job.ID {
					t.Fatalf("job %+v: %v", job, err)
				}
				texts = append(texts, strings.TrimPrefix(m.Text, prefix))
			}
			if want := []string{": 1 job died. [dead:mail:abc]\n> retry it", ": No longer a problem: 1 job died. [dead:mail:abc]"}; !slices.Equal(texts, want) {
				t.Errorf("messages %q, want %q", texts, want)
			}
		})
	}
}

func TestErrorsDoNotQuoteTheURL(t *testing.T) {
	receiver := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/moved/SECRET" {
			http.Redirect(w, r, r.URL.Path+"/", http.StatusFound)
			return
		}
		http.Error(w, "Cannot POST "+r.URL.Path, http.StatusNotFound)
	}))
	defer receiver.Close()
	untrusted := httptest.NewTLSServer(http.NotFoundHandler())
	defer untrusted.Close()
	for url, want := range map[string]string{
		receiver.URL + "/SECRET":       "answer 404 Not Found",
		receiver.URL + "/moved/SECRET": "answer 302 Found",
		untrusted.URL + "/SECRET":      "while negotiating TLS: the certificate is not valid",
	} {
		err := Target(url).Post()(t.Context(), &jobrun.Claim{Info: queue.Info{ID: "1", Payload: []byte("{}")}})
		if err == nil || err.Error() != want {
			t.Errorf("%s: error %v, want %s", url, err, want)
		}
	}
	for _, wrong := range []Target{"https://a:SECRET@host/", "ftp://host/SECRET", "host/SECRET", "https://host:SECRET/", "https://%SECRET", "webhook"} {
		if err := wrong.Check(); err == nil || strings.Contains(err.Error(), "SECRET") {
			t.Errorf("%s: error %v", wrong, err)
		}
	}
}

func TestAFullRedisTakesNotifications(t *testing.T) {
	server, at := redistest.Dedicated(t), noon
	c, err := queue.New(server.Client(t), queue.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if err := c.CreateQueue(t.Context(), "mail"); err != nil {
		t.Fatal(err)
	}
	server.Config("maxmemory", "1")
	w := &watcher{client: c, id: "a", target: "k", lease: time.Hour, look: func() *overview.Snapshot {
		at = at.Add(appearAfter)
		return snapshotOf('x', at)
	}}
	for range 3 {
		if err := w.step(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	if q, err := c.Queue(t.Context(), Queue); err != nil || q.Waiting != 1 {
		t.Errorf("%+v, %v, want one notification", q, err)
	}
}

func TestARedisThatRefusesJobsDoesNotSilenceTheMessage(t *testing.T) {
	rdb, at := redistest.Dedicated(t).Client(t), noon
	c := testkit.Must(queue.New(rdb, queue.Options{}))
	defer c.Close()
	testkit.Check(t, c.CreateQueue(t.Context(), "mail"))
	testkit.Check(t, rdb.Do(t.Context(), "acl", "setuser", "default", "-@list").Err())
	var posts atomic.Int32
	receiver := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { posts.Add(1) }))
	defer receiver.Close()
	w := &watcher{client: c, id: "a", target: Target(receiver.URL), lease: time.Hour, look: func() *overview.Snapshot {
		at = at.Add(appearAfter)
		return snapshotOf('x', at)
	}}
	testkit.Eventually(t, "the message has arrived, and is no longer unsent", func() bool {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second) // an enqueue is repeated until its context ends
		defer cancel()
		return w.step(ctx) == nil && posts.Load() > 0 && len(w.record.Unsent) == 0
	})
}

func TestALeaseDoesNotOutliveAClockThatWasSetBack(t *testing.T) {
	c, err := queue.New(redistest.Client(t), queue.Options{Prefix: redistest.Prefix(t)})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	for _, w := range []*watcher{{client: c, id: "before", lease: time.Hour}, {client: c, id: "after", lease: lease}} {
		if ok, err := w.exchange(t.Context(), nil); !ok || err != nil {
			t.Errorf("watcher %s has the lease: %v, %v", w.id, ok, err)
		}
	}
}
