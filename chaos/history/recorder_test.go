package history

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/maphash"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"pgregory.net/rapid"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/logstore"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
)

func TestMain(m *testing.M) { redistest.Main(m) }

// connect returns connections to one Redis.
func connect(t *testing.T, address, prefix string) (*redis.Client, *queue.Client) {
	t.Helper()
	rdb, err := queue.Connect(address)
	if err != nil {
		t.Fatal(err)
	}
	space, err := queue.New(rdb, queue.Options{Prefix: prefix})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = space.Close(), rdb.Close() })
	return rdb, space
}

// kept returns the whole lines of a file so far.
func kept[T any](t *testing.T, dir, file string) (out []T) {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(dir, file))
	if err != nil && !os.IsNotExist(err) {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(text)) {
		var v T
		if !strings.HasSuffix(line, "\n") {
			break
		}
		if err := json.Unmarshal([]byte(line), &v); err != nil {
			t.Fatalf("%s: %q: %v", file, line, err)
		}
		out = append(out, v)
	}
	return out
}

// collecting is a collector that runs.
type collecting struct {
	t    *testing.T
	dir  string
	stop func() error
}

func collector(t *testing.T, address, prefix string, queues ...string) *collecting {
	t.Helper()
	rdb, space := connect(t, address, prefix)
	clock, err := queue.Connect(address)
	if err != nil {
		t.Fatal(err)
	}
	c := &collecting{t: t, dir: t.TempDir()}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() {
		done <- (&Recorder{Dir: c.dir, Queues: queues, Space: space, Redis: rdb, Clock: clock}).Run(ctx)
		clock.Close()
	}()
	stopped := false
	c.stop = func() error {
		if stopped {
			return nil
		}
		stopped = true
		cancel()
		return <-done
	}
	t.Cleanup(func() { _ = c.stop() })
	return c
}

func (c *collecting) steps() []Step {
	c.t.Helper()
	return kept[Step](c.t, c.dir, LogFile)
}

// keepLogs switches the logs of queues on.
func keepLogs(t *testing.T, space *queue.Client, queues ...string) {
	t.Helper()
	for _, q := range queues {
		if err := logstore.Of(space).KeepLog(t.Context(), q, true); err != nil {
			t.Fatal(err)
		}
	}
}

func enqueue(t *testing.T, space *queue.Client, q string, n int) (ids []string) {
	t.Helper()
	for range n {
		id, err := space.Enqueue(t.Context(), queue.Request{Kind: "k", Payload: []byte("x"), JobOptions: queue.JobOptions{Queue: q}})
		if err != nil {
			t.Fatal(err)
		}
		ids = append(ids, id)
	}
	return ids
}

// claim lets a session take jobs of a queue.
func claim(t *testing.T, space *queue.Client, session, q string, n int) {
	t.Helper()
	s, err := jobrun.NewSession(store.Of(space), session)
	if err != nil {
		t.Fatal(err)
	}
	x, err := s.Fetch(t.Context(), q, jobrun.Fetch{Want: n})
	if err != nil || len(x.Claims) != n {
		t.Fatalf("claimed %d of %d: %v", len(x.Claims), n, err)
	}
}

func TestARunIsCollected(t *testing.T) {
	t.Parallel()
	prefix := redistest.Prefix(t)
	_, space := connect(t, redistest.Shared(t).URL(), prefix)
	keepLogs(t, space, ClusterLog, "mail", "orders")
	c := collector(t, redistest.Shared(t).URL(), prefix, "mail", "orders")
	mail := enqueue(t, space, "mail", 3)
	enqueue(t, space, "orders", 2)
	claim(t, space, "n1-x", "mail", 2)
	redistest.Eventually(t, "a sample with all of it", func() bool {
		return slices.ContainsFunc(kept[Sample](t, c.dir, SamplesFile), func(s Sample) bool {
			return s.Jobs["waiting"] == 3 && s.Jobs["active"] == 2 && s.Totals["enqueued"] == 5 && s.Totals["claimed"] == 2 &&
				s.Active["n1-x"] == 2 && s.Memory > 0 && s.Error == ""
		})
	})
	if err := c.stop(); err != nil {
		t.Fatal(err)
	}
	var stored, claimed []string
	for _, s := range c.steps() {
		for _, m := range s.Moves {
			switch {
			case s.Queue == "mail" && m.What == Store:
				stored = append(stored, m.ID)
			case s.Queue == "mail" && m.What == Claim:
				claimed = append(claimed, m.ID)
			}
		}
	}
	if !slices.Equal(stored, mail) || !slices.Equal(claimed, mail[:2]) {
		t.Errorf("stored %v, claimed %v of %v", stored, claimed, mail)
	}
	for _, tick := range kept[Tick](t, c.dir, ClockFile) {
		if tick.T > tick.After || time.Since(time.UnixMicro(tick.US)).Abs() > time.Minute {
			t.Errorf("tick %+v", tick)
		}
	}
}

func TestWhatHappensBeforeTheEndIsCollected(t *testing.T) {
	t.Parallel()
	prefix := redistest.Prefix(t)
	_, space := connect(t, redistest.Shared(t).URL(), prefix)
	keepLogs(t, space, "mail")
	c := collector(t, redistest.Shared(t).URL(), prefix, "mail")
	enqueue(t, space, "mail", 1)
	redistest.Eventually(t, "the first step", func() bool { return len(c.steps()) == 1 })
	enqueue(t, space, "mail", 700)
	if err := c.stop(); err != nil {
		t.Fatal(err)
	}
	if n := len(c.steps()); n != 701 {
		t.Errorf("%d steps, want 701", n)
	}
}

func TestTheCollectorOutlivesAnOutageOfRedis(t *testing.T) {
	t.Parallel()
	s := redistest.Dedicated(t, redistest.WithAOF("always"))
	_, space := connect(t, s.URL(), "kelpie")
	keepLogs(t, space, "mail")
	c := collector(t, s.URL(), "kelpie", "mail")
	enqueue(t, space, "mail", 3)
	redistest.Eventually(t, "three steps", func() bool { return len(c.steps()) == 3 })
	s.Kill()
	redistest.Eventually(t, "a sample that says so", func() bool {
		samples := kept[Sample](t, c.dir, SamplesFile)
		return len(samples) > 0 && samples[len(samples)-1].Error != ""
	})
	s.Restart()
	enqueue(t, space, "mail", 2)
	redistest.Eventually(t, "five steps", func() bool { return len(c.steps()) == 5 })
	if err := c.stop(); err != nil {
		t.Fatal(err)
	}
	if _, backs, err := told(c.steps()); backs != 0 || err != nil {
		t.Errorf("%d steps back, %v; nothing was lost", backs, err)
	}
}

func TestARedisThatLostAllIsNoticedAndLogsAgain(t *testing.T) {
	t.Parallel()
	s := redistest.Dedicated(t)
	_, space := connect(t, s.URL(), "kelpie")
	keepLogs(t, space, "mail")
	c := collector(t, s.URL(), "kelpie", "mail")
	enqueue(t, space, "mail", 3)
	redistest.Eventually(t, "three steps", func() bool { return len(c.steps()) == 3 })
	s.Restart()
	redistest.Eventually(t, "the step back", func() bool {
		steps := c.steps()
		return len(steps) == 4 && steps[3].Back && steps[3].Index == 0
	})
	rdb := s.Client(t)
	redistest.Eventually(t, "the switch", func() bool { return rdb.HGet(t.Context(), store.Of(space).Key("mail", "meta"), "log").Val() == "1" })
	enqueue(t, space, "mail", 2)
	if err := c.stop(); err != nil {
		t.Fatal(err)
	}
	if n := len(c.steps()); n != 6 {
		t.Errorf("%d steps, want 6", n)
	}
}

func TestALogThatCannotBeReadToItsEndIsAnError(t *testing.T) {
	t.Parallel()
	s := redistest.Dedicated(t)
	c := collector(t, s.URL(), "kelpie", "mail")
	s.Kill()
	if err := c.stop(); !errors.Is(err, queue.ErrUnreachable) {
		t.Errorf("error %v", err)
	}
}

func TestLooksAreSoFarApart(t *testing.T) {
	t.Parallel()
	testkit.Bubble(t, func(t *testing.T) {
		began := time.Now()
		var starts []time.Duration
		lasts := []time.Duration{0, time.Second, 3 * time.Second, 0, 0}
		stop := errors.New("enough")
		err := repeat(t.Context(), 2*time.Second, func(_ context.Context, late time.Duration) error {
			if starts = append(starts, time.Since(began)); late != 0 {
				t.Errorf("look %d was %v late", len(starts), late)
			}
			if len(starts) == len(lasts) {
				return stop
			}
			time.Sleep(lasts[len(starts)-1]) // in the bubble's time
			return nil
		})
		want := []time.Duration{0, 2 * time.Second, 4 * time.Second, 7 * time.Second, 9 * time.Second}
		if !slices.Equal(starts, want) || err != stop {
			t.Errorf("looks at %v, %v; want %v", starts, err, want)
		}
	})
}

// fakeLog is a log in memory. It can lose its end, and be away.
type fakeLog struct {
	entries []string
	away    error
	reads   int
	kept    int
}

func (f *fakeLog) ReadLog(_ context.Context, _ string, from int64, most int) (out []logstore.LogEntry, err error) {
	f.reads++
	for i := from; f.away == nil && i < int64(len(f.entries)) && len(out) < most; i++ {
		out = append(out, logstore.LogEntry{Index: i, Script: f.entries[i], Raw: f.entries[i]})
	}
	return out, f.away
}

func (f *fakeLog) KeepLog(context.Context, string, bool) error {
	f.kept++
	return f.away
}

// page is small, so that little is needed to fill some.
const page = 5

// followed is a tail of it that writes into a folder.
type followed struct {
	*logReader
	w   *Writer
	dir string
}

func follow(t interface {
	Fatal(...any)
	Helper()
}, dir string, f *fakeLog) *followed {
	t.Helper()
	w, err := Append(filepath.Join(dir, LogFile))
	if err != nil {
		t.Fatal(err)
	}
	return &followed{logReader: &logReader{logs: f, queue: "mail", page: page, seed: maphash.MakeSeed()}, w: w, dir: dir}
}

// told replays the steps.
func told(steps []Step) (entries []string, backs int, err error) {
	for _, s := range steps {
		if s.Back {
			if s.Index >= int64(len(entries)) {
				return nil, 0, fmt.Errorf("back to %d of %d entries", s.Index, len(entries))
			}
			entries, backs = entries[:s.Index], backs+1
			continue
		}
		if s.Index != int64(len(entries)) {
			return nil, 0, fmt.Errorf("entry %d after %d", s.Index, len(entries))
		}
		entries = append(entries, s.Script)
	}
	return entries, backs, nil
}

func numbers(name string, n int) (out []string) {
	for i := range n {
		out = append(out, fmt.Sprint(name, i))
	}
	return out
}

func TestLostWritesAreNoticed(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		before, after []string
		back          int // -1: nothing was lost
	}{
		"a log that grows lost nothing":             {numbers("a", 3), numbers("a", 17), -1},
		"nor did one that stands still":             {numbers("a", 3), numbers("a", 3), -1},
		"nor one that is still empty":               {nil, numbers("a", 3), -1},
		"the last one is gone":                      {numbers("a", 3), numbers("a", 2), 2},
		"the last one is another":                   {numbers("a", 3), append(numbers("a", 2), "b"), 2},
		"many are gone and more have come":          {numbers("a", 12), append(numbers("a", 3), numbers("b", 20)...), 3},
		"all are gone":                              {numbers("a", 12), nil, 0},
		"all are gone and others have come":         {numbers("a", 12), numbers("b", 12), 0},
		"the only one is another":                   {numbers("a", 1), numbers("b", 1), 0},
		"fewer have come than were lost, on a page": {numbers("a", 10), append(numbers("a", 4), "b"), 4},
		"the loss begins where the last page began": {numbers("a", 10), append(numbers("a", 8), "b", "c"), 8},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			log := &fakeLog{entries: tt.before}
			f := follow(t, t.TempDir(), log)
			defer f.w.Close()
			for _, entries := range [][]string{tt.before, tt.after} {
				log.entries = entries
				if away, fatal := f.catchUp(t.Context(), f.w); away != nil || fatal != nil {
					t.Fatal(away, fatal)
				}
			}
			steps := kept[Step](t, f.dir, LogFile)
			got, backs, err := told(steps)
			if err != nil || !slices.Equal(got, tt.after) {
				t.Fatalf("%v; %d entries, want %d", err, len(got), len(tt.after))
			}
			if backs != min(1, tt.back+1) || log.kept != backs {
				t.Errorf("%d steps back, the switch was set %d times", backs, log.kept)
			}
			for _, s := range steps {
				if s.Back && (s.Index != int64(tt.back) || s.Queue != "mail" || s.T == 0) {
					t.Errorf("back to %d, want %d: %+v", s.Index, tt.back, s)
				}
			}
		})
	}
}

func TestWhateverIsLostTheStepsTellTheLog(t *testing.T) {
	dir := t.TempDir()
	n := 0
	rapid.Check(t, func(t *rapid.T) {
		n++
		log := &fakeLog{}
		f := follow(t, filepath.Join(dir, fmt.Sprint(n)), log)
		defer f.w.Close()
		written := 0
		for range rapid.IntRange(1, 20).Draw(t, "rounds") {
			if len(log.entries) > 0 && rapid.Bool().Draw(t, "lost") {
				log.entries = slices.Clone(log.entries[:rapid.IntRange(0, len(log.entries)-1).Draw(t, "kept")])
			}
			for range rapid.SampledFrom([]int{0, 1, page - 1, page, 2*page + 1}).Draw(t, "new") {
				written++
				log.entries = append(log.entries, fmt.Sprint(written))
			}
			log.away = nil
			if rapid.IntRange(0, 3).Draw(t, "away") == 0 {
				log.away = errors.New("Redis is away")
			}
			away, fatal := f.catchUp(context.Background(), f.w)
			if fatal != nil || away != log.away {
				t.Fatal(away, fatal)
			}
			if log.away == nil && len(f.sums) != len(log.entries) {
				t.Fatalf("%d entries are known, the log has %d", len(f.sums), len(log.entries))
			}
		}
		log.away = nil
		if away, fatal := f.catchUp(context.Background(), f.w); away != nil || fatal != nil {
			t.Fatal(away, fatal)
		}
		got, _, err := told(steps(t, f.dir))
		if err != nil || !slices.Equal(got, log.entries) {
			t.Fatalf("the steps tell %v, %v; the log is %v", got, err, log.entries)
		}
	})
}

// steps reads a folder's log for a test of rapid's.
func steps(t *rapid.T, dir string) []Step {
	var out []Step
	if err := Save(filepath.Join(dir, RunFile), Run{}); err != nil {
		t.Fatal(err)
	}
	h, err := Read(dir)
	if err != nil {
		t.Fatal(err)
	}
	return append(out, h.Steps...)
}

func TestTheEndOfAPrefixIsFoundInFewReads(t *testing.T) {
	t.Parallel()
	log := &fakeLog{entries: numbers("a", 5000)}
	f := follow(t, t.TempDir(), log)
	defer f.w.Close()
	for range 2 {
		if away, fatal := f.catchUp(t.Context(), f.w); away != nil || fatal != nil {
			t.Fatal(away, fatal)
		}
	}
	log.entries, log.reads = log.entries[:10], 0
	if away, fatal := f.catchUp(t.Context(), f.w); away != nil || fatal != nil {
		t.Fatal(away, fatal)
	}
	if log.reads > 16 {
		t.Errorf("%d reads for a log of 5000", log.reads)
	}
}

func TestAFileThatCannotBeWrittenEndsTheTail(t *testing.T) {
	t.Parallel()
	f := follow(t, t.TempDir(), &fakeLog{entries: numbers("a", 3)})
	if err := f.w.Close(); err != nil {
		t.Fatal(err)
	}
	if _, fatal := f.catchUp(t.Context(), f.w); fatal == nil {
		t.Error("nobody noticed")
	}
}

func TestAStepHasAllThatTheEntryHas(t *testing.T) {
	t.Parallel()
	e := logstore.LogEntry{Index: 4, Script: "exchange", Who: "n1-x", Turn: 5, Epoch: 6, Moves: []logstore.LogMove{{
		What: "settle", ID: "j", From: "active", To: "delayed", Fence: 1, Session: "s", Shown: 2, Verb: "R", Again: true,
		Due: 3, Until: 4, Spent: 5, Max: 6,
	}}}
	want := Move{
		What: "settle", ID: "j", From: "active", To: "delayed", Fence: 1, Session: "s", Shown: 2, Verb: "R", Again: true,
		Due: 3, Until: 4, Spent: 5, Max: 6,
	}
	s := StepOf("mail", 9, e)
	if len(s.Moves) != 1 || s.Moves[0] != want {
		t.Errorf("moves %+v", s.Moves)
	}
	if s.T != 9 || s.Queue != "mail" || s.Index != 4 || s.US != e.At.UnixMicro() || s.Script != "exchange" || s.Who != "n1-x" || s.Turn != 5 || s.Epoch != 6 {
		t.Errorf("step %+v", s)
	}
}

func TestAllThatAQueueHoldsIsRead(t *testing.T) {
	t.Parallel()
	prefix := redistest.Prefix(t)
	rdb, space := connect(t, redistest.Shared(t).URL(), prefix)
	requests := make([]queue.Request, 2500) // more than a page of anything
	for i := range requests {
		requests[i] = queue.Request{Kind: "k", Payload: fmt.Append(nil, "payload ", i), JobOptions: queue.JobOptions{
			Queue: "mail", ID: fmt.Sprintf("j%04d", i), Delay: time.Duration(i%2) * time.Hour,
		}}
	}
	for _, r := range space.EnqueueMany(t.Context(), requests) {
		if r.Err != nil {
			t.Fatal(r.Err)
		}
	}
	claim(t, space, "n1-x", "mail", 1)
	f, err := ReadFinal(t.Context(), rdb, space, []string{"mail", "never"})
	if err != nil {
		t.Fatal(err)
	}
	q := f.Queues["mail"]
	if len(q.Places["waiting"]) != 1249 || len(q.Places["delayed"]) != 1250 || !slices.Equal(q.Places["active"], []string{"j0000"}) || q.Tokens["j0000"] == "" {
		t.Errorf("%d waiting, %d delayed, active %v", len(q.Places["waiting"]), len(q.Places["delayed"]), q.Tokens)
	}
	if len(q.Bodies) != 2500 || len(q.Sums) != 2500 || q.Sums["j1234"] != Sum([]byte("payload 1234")) {
		t.Errorf("%d bodies, %d sums, %q", len(q.Bodies), len(q.Sums), q.Sums["j1234"])
	}
	if q.Totals["enqueued"] != 2500 || q.Totals["claimed"] != 1 {
		t.Errorf("totals %v", q.Totals)
	}
	if f.Settled || f.T == 0 || len(f.Queues["never"].Bodies) != 0 {
		t.Errorf("settled %v, T %d, never %+v", f.Settled, f.T, f.Queues["never"])
	}
}

func TestWhatMustNotBeIsReadAsItIs(t *testing.T) {
	t.Parallel()
	prefix := redistest.Prefix(t)
	rdb, space := connect(t, redistest.Shared(t).URL(), prefix)
	ctx, key := t.Context(), func(what string) string { return store.Of(space).Key("mail", what) }
	rdb.ZAdd(ctx, key("completed"), redis.Z{Score: 1, Member: "nobody"})
	rdb.ZAdd(ctx, key("dead"), redis.Z{Score: 1, Member: "twice"})
	rdb.ZAdd(ctx, key("cancelled"), redis.Z{Score: 1, Member: "twice"})
	rdb.HSet(ctx, key("jobs"), "homeless", "1 k 3 5 7\npay\nload", "cut", "1 k 3 5 7 c\n", "broken", "no newline")
	rdb.HSet(ctx, key("tries"), "twice", "1 0 0 1\n1 1 n1 failed \"x\"")
	rdb.SAdd(ctx, key("cancels"), "b", "a")
	rdb.ZAdd(ctx, store.Of(space).Key(ClusterLog, "sessions"), redis.Z{Score: 1, Member: "n1-x"})
	rdb.ZAdd(ctx, store.Of(space).Key(ClusterLog, "condemned"), redis.Z{Score: 1, Member: "n2-x"})
	f, err := ReadFinal(ctx, rdb, space, []string{"mail"})
	if err != nil {
		t.Fatal(err)
	}
	q := f.Queues["mail"]
	for place, want := range map[string]string{
		"waiting": "[]", "delayed": "[]", "active": "[]", "completed": "[nobody]", "dead": "[twice]", "cancelled": "[twice]",
	} {
		if got := fmt.Sprint(q.Places[place]); got != want {
			t.Errorf("%s: %s, want %s", place, got, want)
		}
	}
	if got := fmt.Sprint(q.Bodies); got != "map[broken:no newline cut:1 k 3 5 7 c homeless:1 k 3 5 7]" {
		t.Errorf("bodies %s", got)
	}
	if len(q.Sums) != 1 || q.Sums["homeless"] != Sum([]byte("pay\nload")) {
		t.Errorf("sums %v", q.Sums)
	}
	if q.Tries["twice"] != "1 0 0 1\n1 1 n1 failed \"x\"" || fmt.Sprint(q.Cancels) != "[a b]" {
		t.Errorf("tries %q, cancels %v", q.Tries, q.Cancels)
	}
	if !f.Settled || fmt.Sprint(f.Sessions, f.Condemned) != "[n1-x] [n2-x]" {
		t.Errorf("settled %v, sessions %v, condemned %v", f.Settled, f.Sessions, f.Condemned)
	}
}

func TestAPlaceOfAnotherTypeIsAnError(t *testing.T) {
	t.Parallel()
	prefix := redistest.Prefix(t)
	rdb, space := connect(t, redistest.Shared(t).URL(), prefix)
	for _, what := range []string{"dead", "tries", "cancels", "jobs", "active"} {
		q := "of-" + what
		rdb.Set(t.Context(), store.Of(space).Key(q, what), "x", 0)
		if _, err := ReadFinal(t.Context(), rdb, space, []string{q}); err == nil {
			t.Errorf("%s is a string, and nobody noticed", what)
		}
	}
}
