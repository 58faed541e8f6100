package load

import (
	"context"
	"encoding/json"
	"math"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/kelpiehq/kelpie/chaos/history"
	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/queue"
)

func TestMain(m *testing.M) { redistest.Main(m) }

// usual has a share of everything.
func usual(jobs int, d time.Duration) history.Settings {
	return history.Settings{Jobs: jobs, Duration: d, Queues: []string{"mail", "orders"}, Work: history.Work{
		Producers: 2, Shortest: time.Millisecond, Longest: 150 * time.Millisecond, Delayed: 150, Later: 5 * time.Second,
		Failing: 60, Panicking: 20, Snoozing: 20, Dropping: 20, Doomed: 20, IgnoringContext: 20, Parents: 20, Overrun: 20, Revived: 20,
		Chosen: 100, CLI: 30, Batched: 200, Impatient: 20, Moved: 20, Cancelled: 20, Removed: 20,
	}}
}

// folder makes a run's folder.
func folder(t *testing.T, seed uint64, s history.Settings) string {
	t.Helper()
	dir := t.TempDir()
	if err := history.Save(filepath.Join(dir, history.RunFile), history.Run{Seed: seed, Settings: s, Begin: history.Now()}); err != nil {
		t.Fatal(err)
	}
	return dir
}

// calls returns the whole lines of client.jsonl so far.
func calls(t *testing.T, dir string) (out []history.Op) {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(dir, history.ClientFile))
	if err != nil && !os.IsNotExist(err) {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(text)) {
		var op history.Op
		if !strings.HasSuffix(line, "\n") {
			break
		}
		if err := json.Unmarshal([]byte(line), &op); err != nil {
			t.Fatalf("%q: %v", line, err)
		}
		out = append(out, op)
	}
	return out
}

func space(t *testing.T, address, prefix string) *queue.Client {
	t.Helper()
	rdb, err := queue.Connect(address)
	if err != nil {
		t.Fatal(err)
	}
	c, err := queue.New(rdb, queue.Options{Prefix: prefix})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = c.Close(), rdb.Close() })
	return c
}

// stored returns the payloads of all jobs that a space holds, by id.
func stored(t *testing.T, c *queue.Client, queues ...string) map[string][]byte {
	t.Helper()
	out := map[string][]byte{}
	for _, q := range queues {
		for _, s := range queue.States {
			for r, err := range c.Jobs(context.Background(), q, s) {
				if err != nil {
					t.Fatal(err)
				}
				whole, err := c.Job(context.Background(), q, r.ID)
				if err != nil {
					t.Fatal(err)
				}
				if out[r.ID] != nil {
					t.Errorf("job %s is there twice", r.ID)
				}
				out[r.ID] = whole.Payload
			}
		}
	}
	return out
}

func TestTheSeedDecidesThePlan(t *testing.T) {
	t.Parallel()
	first, same, other := Plan(7, usual(3000, time.Minute)), Plan(7, usual(3000, time.Minute)), Plan(8, usual(3000, time.Minute))
	if !reflect.DeepEqual(first, same) {
		t.Error("the same seed gives another plan")
	}
	if reflect.DeepEqual(first, other) {
		t.Error("another seed gives the same plan")
	}
}

func TestEachShareIsThere(t *testing.T) {
	t.Parallel()
	const jobs = 20_000
	s := usual(jobs, time.Minute)
	s.Work.Once = 60
	have := map[string]int{}
	for _, it := range Plan(1, s) {
		if it.Verb != Enqueue {
			have[it.Verb]++
			continue
		}
		have[it.By]++
		have["priority "+string(rune('0'+it.Priority))]++
		have[it.Queue]++
		if len(it.Task.Acts) > 0 {
			have[string(it.Task.Acts[0])]++
		}
		for what, is := range map[string]bool{
			"delayed": it.Delay > 0, "chosen": it.ID != "", "batched": it.Group > 0 && it.By == ByLibrary, "impatient": it.GiveUp > 0,
			"kept": it.Retention > 0, "padded": it.Task.Pad != "", "once": it.Max == 1,
		} {
			if is {
				have[what]++
			}
		}
	}
	for what, want := range map[string]int{
		"delayed": 150 + 20, "chosen": 100, "batched": 200, "impatient": 20, ByCLI: 30, Reschedule: 20, Revive: 20, Cancel: 19, Remove: 19,
		"fail": 60 + 20 + 20, "panic": 20, "snooze": 20, "discard": 20, "deaf": 20 + 30, "child": 20, "overrun": 20, "once": 60 + 10,
		"kept": kept, "padded": padded, "mail": 500, "orders": 500, "priority 0": 100, "priority 9": 100,
	} {
		want := float64(want) * jobs / 1000
		if got := float64(have[what]); math.Abs(got-want) > 5*math.Sqrt(want)+want/20 {
			t.Errorf("%s: %v jobs, want about %v", what, got, want)
		}
	}
}

func TestWithoutSharesAllJobsArePlain(t *testing.T) {
	t.Parallel()
	plan := Plan(1, history.Settings{Jobs: 500, Duration: time.Second})
	for i, it := range plan {
		if it.Verb != Enqueue || it.By != ByLibrary || it.Delay+it.Due != 0 || it.ID != "" || it.Group != 0 || len(it.Task.Acts) != 0 ||
			it.Task.Run != 0 || it.Queue != "default" || it.Producer != 1 || it.N != i+1 {
			t.Fatalf("item %+v", it)
		}
	}
	if len(plan) != 500 {
		t.Errorf("%d items, want 500", len(plan))
	}
}

func TestJobsThatAreDueTogetherAreEnqueuedAtOnce(t *testing.T) {
	t.Parallel()
	s := usual(5000, time.Minute)
	s.Work.Together, s.Work.Delayed, s.Work.Moved = true, 800, 0
	n, groups := 0, map[int]int{}
	for _, it := range Plan(1, s) {
		if it.Delay != 0 {
			t.Fatalf("item %+v is delayed by itself", it)
		}
		if it.Due != 0 {
			n++
			groups[it.Group]++
			if it.At != 0 || it.Due != 5*time.Second || it.By != ByLibrary {
				t.Fatalf("item %+v", it)
			}
		}
	}
	if n < 3800 || n > 4200 || len(groups) > 2*(1+2100/togetherGroup) {
		t.Errorf("%d jobs in %d calls", n, len(groups))
	}
}

func TestEvenJobsHaveOnePriority(t *testing.T) {
	t.Parallel()
	s := usual(500, time.Minute)
	s.Work.Even = true
	for _, it := range Plan(1, s) {
		if it.Priority != 0 {
			t.Fatalf("item %+v has a priority", it)
		}
	}
}

// TestAPlanHoldsTogether is about any settings.
func TestAPlanHoldsTogether(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		share := rapid.IntRange(0, 1000)
		s := history.Settings{
			Jobs: rapid.IntRange(0, 300).Draw(t, "jobs"), Duration: time.Duration(rapid.IntRange(0, 1e9).Draw(t, "duration")),
			Queues: rapid.SampledFrom([][]string{nil, {"a"}, {"a", "b"}}).Draw(t, "queues"),
			Work: history.Work{
				Producers: rapid.IntRange(0, 4).Draw(t, "producers"), Later: time.Duration(rapid.IntRange(0, 1e9).Draw(t, "later")),
				Shortest: time.Duration(rapid.IntRange(0, 1e9).Draw(t, "shortest")), Longest: time.Duration(rapid.IntRange(0, 1e9).Draw(t, "longest")),
				Delayed: share.Draw(t, "delayed"), Together: rapid.Bool().Draw(t, "together"), Failing: share.Draw(t, "failing"),
				Doomed: share.Draw(t, "doomed"), IgnoringContext: share.Draw(t, "deaf"), Overrun: share.Draw(t, "overrun"), Revived: share.Draw(t, "revived"),
				Chosen: share.Draw(t, "chosen"), CLI: share.Draw(t, "cli"), Batched: share.Draw(t, "batched"),
				Impatient: share.Draw(t, "impatient"), Moved: share.Draw(t, "moved"),
				Cancelled: share.Draw(t, "cancelled"), Removed: share.Draw(t, "removed"), Operator: rapid.Bool().Draw(t, "operator"),
			},
		}
		plan := Plan(rapid.Uint64().Draw(t, "seed"), s)
		jobs, operators := 0, []Item(nil)
		for i, it := range plan {
			if it.N != i+1 || i > 0 && it.At < plan[i-1].At || it.Producer < 1 || it.Producer > max(1, s.Work.Producers) && !it.whole() {
				t.Fatalf("item %d: %+v", i, it)
			}
			if it.whole() {
				operators = append(operators, it)
				continue
			}
			if it.Verb == Enqueue {
				jobs++
				checkJob(t, s, it)
			} else if of := plan[max(it.Of, 1)-1]; it.Of < 1 || it.Of >= it.N || of.Verb != Enqueue || of.Producer != it.Producer || of.Queue != it.Queue {
				t.Fatalf("%+v follows %+v", it, of)
			}
		}
		if jobs != s.Jobs {
			t.Fatalf("%d jobs, want %d", jobs, s.Jobs)
		}
		checkGroups(t, plan)
		checkActs(t, s, operators)
	})
}

// checkActs looks whether what the operator holds back is let go.
func checkActs(t *rapid.T, s history.Settings, acts []Item) {
	paused, limited := map[string]bool{}, map[string]bool{}
	for _, it := range acts {
		if commands[it.Verb] == "" || !s.Work.Operator || it.Producer != max(1, s.Work.Producers)+1 {
			t.Fatalf("%+v is no act of an operator", it)
		}
		switch it.Verb {
		case Pause, Resume:
			paused[it.Queue] = it.Verb == Pause
		case Limit:
			limited[it.Queue] = it.Max > 0
		}
	}
	for q, is := range paused {
		if is || limited[q] {
			t.Fatalf("queue %s stays as the operator left it: %+v", q, acts)
		}
	}
}

func checkJob(t *rapid.T, s history.Settings, it Item) {
	switch {
	case it.At < 0 || it.At > s.Duration, it.Delay > 0 && it.Due > 0, it.Delay > s.Work.Later, it.Max < 1,
		it.Task.Run < s.Work.Shortest, it.Task.Run > max(s.Work.Shortest, s.Work.Longest):
		t.Fatalf("%+v is outside of %+v", it, s)
	case len(it.Task.Acts) > 0 && it.Task.Acts[0] == Overrun && it.Timeout <= it.Task.Run:
		t.Fatalf("%+v has no time for its second attempt", it)
	}
}

// checkGroups looks whether a call is one producer's, of one way and time.
func checkGroups(t *rapid.T, plan []Item) {
	first, ids := map[int]Item{}, map[string]bool{}
	for _, it := range plan {
		if it.ID != "" && ids[it.ID] {
			t.Fatalf("id %s is chosen twice", it.ID)
		}
		ids[it.ID] = true
		if it.Group == 0 {
			continue
		}
		f, known := first[it.Group]
		if first[it.Group] = it; known && (f.Producer != it.Producer || f.At != it.At || f.By != it.By || it.Verb != Enqueue) {
			t.Fatalf("%+v and %+v go in one call", f, it)
		}
	}
}
