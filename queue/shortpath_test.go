package queue

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/logstore"
	"github.com/kelpiehq/kelpie/internal/testkit"
)

// twin is one of two namespaces that get the same calls.
type twin struct {
	*space
	short bool // its scripts may take their short paths
	node  *jobrun.Session
	jobs  int
	held  []*jobrun.Claim
}

func newTwin(t *testing.T, short bool) *twin {
	edit := map[string]func(string) string{"exchange": func(text string) string { return strings.Replace(text, "= short()", "= nil", 1) }}
	if short {
		edit = nil
	}
	s := newSpace(t, sharedRedis(t), "redis-server", edit)
	*senderID(s.c) = "client"
	return &twin{space: s, short: short, node: s.session("n-1")}
}

// enqueue stores a job whose id counts as generated, and is the same in both twins.
func (w *twin) enqueue(kind string, o JobOptions) any {
	r := Request{Kind: kind, JobOptions: o}
	w.ok(r.prepare(DefaultMaxPayload))
	w.jobs++
	r.ID = fmt.Sprint("j", w.jobs)
	allowPush(w.c, q, w.short)
	r.Queue = q
	result := w.c.enqueuePrepared(w.ctx, &r)
	if !errors.Is(result.Err, ErrQueueFull) && !errors.Is(result.Err, ErrDuplicate) {
		w.ok(result.Err)
	}
	return fmt.Sprint(result)
}

// enqueueKeyed stores a job under an idempotency key, which may have been used before.
func (w *twin) enqueueKeyed(id string, o JobOptions) any {
	allowPush(w.c, q, w.short)
	return w.c.EnqueueMany(w.ctx, []Request{{Kind: "a", JobOptions: o, keyed: &jobdata.Keyed{ID: id, Digest: "d"}}})[0]
}

// fetch ends the oldest attempts with these errors. With twice it will report the last again.
func (w *twin) fetch(x jobrun.Fetch, ends []error, twice, poll bool) any {
	for i, c := range w.held[:min(len(ends), len(w.held))] {
		x.Settle = append(x.Settle, cmp.Or(c.Expired("n"), c.Settle("n", ends[i])))
	}
	if !twice {
		w.held = w.held[len(x.Settle):]
	}
	fetch := func() (*jobrun.FetchReply, error) { return w.node.Fetch(w.ctx, q, x) }
	if poll && len(x.Settle) == 0 {
		w.wake()
		fetch = func() (*jobrun.FetchReply, error) { return w.node.Poll(w.ctx, w.c.store, q, x, time.Second) }
	}
	r, err := fetch()
	if err != nil {
		return err
	}
	var claims []Info
	for _, c := range r.Claims {
		w.held, claims = append(w.held, c), append(claims, c.Info)
	}
	r.Claims = nil
	slices.Sort(r.Cancel)
	exported, err := json.Marshal(claims) // without pointers
	return fmt.Sprintf("%+v %s %v", *r, exported, err)
}

// drawCall draws a call. Most are simple, so that short paths are frequent.
func drawCall(t *rapid.T) func(*twin) any {
	rarely := func(what string) bool { return rapid.IntRange(0, 9).Draw(t, what) == 5 }
	switch pick(t, "call", "enqueue", "fetch", "fetch", "enqueue", "fetch", "time", "other") {
	case "enqueue":
		kind, o := pick(t, "kind", "a", "b"), JobOptions{Queue: q}
		if rarely("options") {
			o.Priority, o.Delay, o.Retention = Priority(pick(t, "priority", 5, 9, 0)), pick(t, "delay", 0, time.Second, time.Hour), pick(t, "retention", 0, time.Hour)
		}
		switch pick(t, "feature", "", "", "", "", "await", "unique", "expires", "keyed", "keyed") {
		case "keyed":
			id := pick(t, "id", "k1", "k2")
			return func(w *twin) any { return w.enqueueKeyed(id, o) }
		case "await":
			o.Await = true
		case "unique":
			o.Unique = pick(t, "key", "a", "b")
		case "expires":
			o.Expires = time.Millisecond
		}
		return func(w *twin) any { return w.enqueue(kind, o) }
	case "fetch":
		x, ends := jobrun.Fetch{Want: pick(t, "want", 1, 5, 0, 2, 17)}, make([]error, rapid.IntRange(0, 3).Draw(t, "results"))
		if rarely("limits") {
			x.Kinds = map[string]int{"a": pick(t, "of a", 0, 1)}
		} else if rarely("names its kinds") {
			x.Kinds = map[string]int{jobdata.AnyKind: 0, "a": x.Want, "b": pick(t, "of b", x.Want, 0)}
		}
		if rarely("ahead") {
			x.Ahead = 3
		}
		if rarely("bytes") {
			x.Bytes = pick(t, "bytes", 1, 60)
		}
		if rarely("fails") {
			ends = append([]error{pick(t, "error", RetryIn(0, errBroke), Discard(errBroke))}, ends...)
		}
		twice, poll := rarely("twice"), rapid.Bool().Draw(t, "poll")
		return func(w *twin) any { return w.fetch(x, ends, twice, poll) }
	case "time":
		d := pick(t, "time", time.Millisecond, time.Second)
		return func(w *twin) any { w.pass(d); return nil }
	}
	return pick(t, "other",
		func(w *twin) any {
			return errors.Join(w.c.Resume(w.ctx, q), w.c.Limit(w.ctx, q, 0), w.c.SetLimits(w.ctx, q, Limits{Capacity: new(0)}), w.c.SetRetention(w.ctx, q, 0))
		},
		func(w *twin) any { return w.c.SetLimits(w.ctx, q, Limits{Capacity: new(2)}) },
		func(w *twin) any { return fmt.Sprint(w.c.Cancel(w.ctx, q, fmt.Sprint("j", w.jobs))) },
		func(w *twin) any { return w.rdb.HSet(w.ctx, w.key("meta"), "ends", w.now.UnixMilli()+1).Err() }, // a listener, until time passes
		func(w *twin) any { return fmt.Sprint(w.c.Cancel(w.ctx, q, "k1")) },
		func(w *twin) any { return w.c.SetRetention(w.ctx, q, time.Minute) },
		func(w *twin) any { return w.c.Limit(w.ctx, q, 1) },
		func(w *twin) any { return w.c.Pause(w.ctx, q) })
}

func TestShortPathsDoWhatTheLongOnesDo(t *testing.T) {
	testkit.Slow(t)
	t.Parallel()
	rapid.Check(t, func(rt *rapid.T) {
		short, long, logs := newTwin(t, true), newTwin(t, false), rapid.Bool().Draw(rt, "log")
		for _, w := range []*twin{short, long} {
			defer w.rdb.Close()
			w.ok(logstore.Of(w.c.store).KeepLog(w.ctx, q, logs))
			w.enqueue("a", JobOptions{Queue: q})
			w.claim(w.node, 0) // only a known session may poll
		}
		for range 40 {
			call := drawCall(rt)
			if got, want := fmt.Sprint(call(short)), fmt.Sprint(call(long)); got != want {
				rt.Fatalf("the reply is\n%s, want\n%s", got, want)
			}
			if got, want := short.dump(short.key("wake")), long.dump(long.key("wake")); got != want {
				rt.Fatalf("wake is %s, want %s", got, want)
			}
		}
		want, recordTime := long.snapshot(), regexp.MustCompile(` \d{13} `)
		for key, got := range short.snapshot() {
			if key == "senders" { // push.lua records the age of its command
				got, want[key] = recordTime.ReplaceAllString(got, " "), recordTime.ReplaceAllString(want[key], " ")
			}
			if got != want[key] {
				rt.Fatalf("%s is\n%s, want\n%s", key, got, want[key])
			}
		}
	})
}

// shortCalls prepare a call that takes a short path, and say how many commands it needs.
var shortCalls = map[string]struct {
	commands int
	prepare  func(s *space, n *jobrun.Session) func() error
}{
	"enqueue":            {13, enqueueWith(JobOptions{Queue: q})},
	"enqueue, priority":  {13, enqueueWith(JobOptions{Queue: q, Priority: Priority(9)})},
	"enqueue with delay": {12, enqueueWith(JobOptions{Queue: q, Delay: time.Hour})},
	"enqueue, capacity": {17, func(s *space, n *jobrun.Session) func() error {
		s.ok(s.c.SetLimits(s.ctx, q, Limits{Capacity: new(10)}))
		s.add(JobOptions{}) // the client learns that the queue needs all keys
		s.one(n)
		return enqueueWith(JobOptions{Queue: q})(s, n)
	}},
	"enqueue with an idempotency key": {18, func(s *space, _ *jobrun.Session) func() error {
		return func() error {
			return s.c.EnqueueMany(s.ctx, []Request{{Kind: "k", JobOptions: JobOptions{Queue: q}, keyed: &jobdata.Keyed{ID: "k1"}}})[0].Err
		}
	}},
	"claim named kinds": {13, func(s *space, n *jobrun.Session) func() error {
		s.add(JobOptions{})
		x := jobrun.Fetch{Want: 5, Ahead: 20, Kinds: map[string]int{jobdata.AnyKind: 0, "k": 25}}
		return func() error { _, err := n.Fetch(s.ctx, q, x); return err }
	}},
	"claim": {13, func(s *space, n *jobrun.Session) func() error {
		s.add(JobOptions{})
		return func() error { _, err := n.Fetch(s.ctx, q, jobrun.Fetch{Want: 5}); return err }
	}},
	"complete and claim ten": {20, func(s *space, n *jobrun.Session) func() error {
		x := jobrun.Fetch{Want: 10}
		for range 21 {
			s.add(JobOptions{})
		}
		for _, c := range s.claim(n, 10) {
			x.Settle = append(x.Settle, c.Settle("n", nil))
		}
		return func() error { _, err := n.Fetch(s.ctx, q, x); return err }
	}},
	"complete": {14, func(s *space, n *jobrun.Session) func() error {
		s.add(JobOptions{})
		x := jobrun.Fetch{Want: 5, Settle: []*jobrun.Result{s.one(n).Settle("n", nil)}}
		return func() error { _, err := n.Fetch(s.ctx, q, x); return err }
	}},
}

func enqueueWith(o JobOptions) func(*space, *jobrun.Session) func() error {
	return func(s *space, _ *jobrun.Session) func() error {
		return func() error { _, err := s.c.Enqueue(s.ctx, Request{Kind: "k", JobOptions: o}); return err }
	}
}

// afterOneJob returns a session that has claimed a job. The first calls check all keys.
func (s *space) afterOneJob() *jobrun.Session {
	n := s.session("n-1")
	s.add(JobOptions{})
	s.one(n)
	s.ok(s.rdb.Del(s.ctx, s.key("wake")).Err())
	return n
}

func TestASingleJobNeedsFewCommands(t *testing.T) {
	t.Parallel()
	server := redistest.Dedicated(t)
	for name, tt := range shortCalls {
		s := newSpace(t, server.Client(t), "redis-server", nil)
		s.ok(s.rdb.ScriptLoad(s.ctx, store.PushScript.Text()).Err())
		call := tt.prepare(s, s.afterOneJob())
		count := func() int {
			return int(jobdata.ParseInt(s.rdb.InfoMap(s.ctx, "stats").Item("Stats", "total_commands_processed")))
		}
		before := count()
		s.ok(call())
		if got := count() - before - 1; got != tt.commands {
			t.Errorf("%s: %d commands, want %d", name, got, tt.commands)
		}
	}
}

func TestAShortPathFailsBeforeItsFirstWriteOrNotAtAll(t *testing.T) {
	testkit.Slow(t)
	t.Parallel()
	for name, tt := range shortCalls {
		for _, key := range queueKeys {
			s := newSpace(t, sharedRedis(t), "redis-server", nil)
			s.ok(logstore.Of(s.c.store).KeepLog(s.ctx, q, true))
			call := tt.prepare(s, s.afterOneJob())
			s.ok(s.rdb.Set(s.ctx, s.key(key), "foreign", 0).Err())
			before := s.snapshot()
			if err := call(); errors.Is(err, ErrWrongType) {
				s.unchanged(before)
			} else if err != nil || key == "jobs" || s.dump(s.key(key)) != before[key] {
				t.Errorf("%s with a foreign %s: %v", name, key, err)
			}
		}
	}
}

func TestAFullRedisRefusesOnlyTheShortPathsThatAddAJob(t *testing.T) {
	testkit.Gate(t)
	t.Parallel()
	server := redistest.Dedicated(t)
	for name, tt := range shortCalls {
		s := newSpace(t, server.Client(t), "redis-server", nil)
		call := tt.prepare(s, s.afterOneJob())
		before := s.snapshot()
		server.Config("maxmemory", "1")
		err := call()
		server.Config("maxmemory", "0")
		if adds := strings.HasPrefix(name, "enqueue"); adds && errors.Is(err, ErrFull) {
			s.unchanged(before)
		} else if adds || err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}
