package deadstore_test

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/ops/overview"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/deadstore"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
)

func TestMain(m *testing.M) { redistest.Main(m) }

func must[T any](v T, err error) T { return testkit.Must(v, err) }

var check = testkit.NoError

// space is a namespace in a Redis of its own, so that a test can count all commands.
type space struct {
	*queue.Client
	t     testing.TB
	ctx   context.Context
	rdb   *redis.Client
	began int64 // a time in the past, in ms
	jobs  int   // how many were ever added
}

func newSpace(t testing.TB) *space {
	rdb := redistest.Dedicated(t).Client(t)
	c := must(queue.New(rdb, queue.Options{}))
	t.Cleanup(func() { _ = c.Close() })
	check(store.Of(c).AddQueues(t.Context(), "mail", "other"))
	return &space{Client: c, t: t, ctx: t.Context(), rdb: rdb, began: time.Now().Add(-30 * time.Minute).UnixMilli()}
}

func (s *space) key(name string) string { return store.Of(s).Key("mail", name) }

// bury writes n dead jobs with seven causes. Ten jobs at a time have died in the same millisecond.
func (s *space) bury(n int) {
	for ; n > 0; n -= 1000 {
		pipe := s.rdb.Pipeline()
		for range min(n, 1000) {
			s.buryAt(pipe, s.began+int64(s.jobs/10))
		}
		must(pipe.Exec(s.ctx))
	}
}

func (s *space) buryAt(rdb redis.Cmdable, ms int64) {
	id := fmt.Sprintf("j%07d", s.jobs)
	rdb.HSet(s.ctx, s.key("jobs"), id, fmt.Sprintf("1 send 1 5 %d\n{}", ms))
	rdb.HSet(s.ctx, s.key("tries"), id, fmt.Sprintf("1 0 0 1\n%d 1 n1 failed \"%s %d\"", ms, strings.Repeat("x", 1+s.jobs%7), s.jobs))
	rdb.ZAdd(s.ctx, s.key("dead"), redis.Z{Member: id, Score: float64(ms)})
	s.jobs++
}

func (s *space) deadAt(rank int) redis.Z {
	return must(s.rdb.ZRangeWithScores(s.ctx, s.key("dead"), int64(rank), int64(rank)).Result())[0]
}

func (s *space) idAt(rank int) string { return s.deadAt(rank).Member.(string) }

// commands counts the commands that Redis runs during f, also those inside scripts.
func (s *space) commands(f func()) int64 {
	total := func() int64 {
		return jobdata.ParseInt(must(s.rdb.InfoMap(s.ctx, "stats").Result())["Stats"]["total_commands_processed"])
	}
	before := total()
	f()
	return total() - before - 1
}

func (s *space) summary() queue.DeadGroups { return must(s.DeadGroups(s.ctx, queue.Filter{}, "mail")) }

// wantExact compares the summary of a client with a listing of all jobs.
func (s *space) wantExact(c *queue.Client, when string) {
	s.t.Helper()
	got := must(c.DeadGroups(s.ctx, queue.Filter{}, "mail"))
	want := must(s.DeadGroups(s.ctx, queue.Filter{Since: time.UnixMilli(1)}, "mail"))
	if !slices.Equal(got.Groups, want.Groups) {
		s.t.Fatalf("%s:\ngot  %v\nwant %v", when, got.Groups, want.Groups)
	}
}

func (s *space) edit(name, id string, e queue.Edit) { must(s.Edit(s.ctx, name, id, e)) }

// asRelease19 runs moves, and leaves meta as release 1.9 does.
func (s *space) asRelease19(move func()) {
	edits := jobdata.ParseInt(s.rdb.HGet(s.ctx, s.key("meta"), "dead_edits").Val())
	move()
	sources := strings.TrimSpace(must(s.rdb.HGet(s.ctx, s.key("meta"), "moved_from").Result()))
	check(s.rdb.HSet(s.ctx, s.key("meta"), "dead_edits", edits, "moved_from", sources).Err())
}

func (s *space) renameElsewhere(id string) {
	s.edit("mail", id, queue.Edit{Queue: "other", Kind: "k" + id})
	s.edit("other", id, queue.Edit{Queue: "mail"})
}

// changes has what can happen to the dead job with a rank, or near it.
var changes = map[string]func(s *space, rank int){
	"jobs die":                        func(s *space, rank int) { s.bury(1 + rank/5) },
	"a job is retried":                func(s *space, rank int) { check(s.Retry(s.ctx, "mail", []string{s.idAt(rank)})[0].Err) },
	"a job is removed":                func(s *space, rank int) { must(s.Remove(s.ctx, "mail", s.idAt(rank), false)) },
	"a job is renamed":                func(s *space, rank int) { s.edit("mail", s.idAt(rank), queue.Edit{Kind: "renamed"}) },
	"a job is moved away":             func(s *space, rank int) { s.edit("mail", s.idAt(rank), queue.Edit{Queue: "other"}) },
	"a job returns with another kind": func(s *space, rank int) { s.renameElsewhere(s.idAt(rank)) },
	"the same by release 1.9":         func(s *space, rank int) { s.asRelease19(func() { s.renameElsewhere(s.idAt(rank)) }) },
	"the oldest jobs are trimmed": func(s *space, _ int) {
		limit := s.rdb.ZCard(s.ctx, s.key("dead")).Val() - 70
		must(store.Of(s).Run(s.ctx, store.TrimScript, "mail", 1, limit, 0, 0, 0, 1))
	},
	"the clock is set back, and a job dies in place of a removed one": func(s *space, rank int) {
		old := s.deadAt(rank)
		must(s.Remove(s.ctx, "mail", old.Member.(string), false))
		s.buryAt(s.rdb, int64(old.Score))
	},
	"the counts are damaged": func(s *space, _ int) { check(s.rdb.SetRange(s.ctx, s.key("causes"), 40, "damage").Err()) },
	"a summary is cut off":   func(s *space, rank int) { s.step(new(deadstore.Counter), rank%12) },
}

// step begins a pass, and does at most n of its steps.
func (s *space) step(c *deadstore.Counter, n int) {
	if c.IsDone() {
		c.Begin()
	}
	for ; n > 0 && !c.IsDone(); n-- {
		args := append([]any{"strict", len(deadstore.Keys)}, c.Request()...)
		c.Apply(must(deadstore.Script.Run(s.ctx, s.rdb, store.Of(s).Keys.List("mail", deadstore.Keys), args)).List(2).List(0))
	}
}

func TestASummaryIsExactAfterEachChange(t *testing.T) {
	s := newSpace(t)
	s.bury(2100)
	s.wantExact(s.Client, "at first")
	for name, change := range changes {
		change(s, 1234)
		s.wantExact(s.Client, name)
	}
}

// A slow reader stores what it has counted while jobs have changed, and overwrites the counts of the other reader.
func TestASummaryIsExactAfterChangesDuringAnotherSummary(t *testing.T) {
	s, random, slow := newSpace(t), rand.New(rand.NewPCG(1, 2)), new(deadstore.Counter)
	s.bury(2100)
	names := slices.Sorted(maps.Keys(changes))
	for range 25 {
		var done []string
		for range 1 + random.IntN(3) {
			name := names[random.IntN(len(names))]
			changes[name](s, random.IntN(int(s.rdb.ZCard(s.ctx, s.key("dead")).Val())))
			s.step(slow, random.IntN(12))
			done = append(done, name)
		}
		s.wantExact(s.Client, strings.Join(done, "; "))
	}
}

func TestASummaryIsExactAfterARestore(t *testing.T) {
	s := newSpace(t)
	s.bury(1500)
	s.summary()
	backup := map[string]string{}
	for _, name := range []string{"dead", "jobs", "tries"} {
		backup[name] = must(s.rdb.Dump(s.ctx, s.key(name)).Result())
	}
	changes["a job is removed"](s, 3)
	s.bury(10)
	s.summary()
	for name, value := range backup { // the newer counts stay, as if a reader had stored them after the restore
		check(s.rdb.RestoreReplace(s.ctx, s.key(name), 0, value).Err())
	}
	check(s.rdb.Del(s.ctx, s.key("meta")).Err())
	s.wantExact(s.Client, "after the restore")
}

func TestASummaryNeedsNoWrite(t *testing.T) {
	s := newSpace(t)
	s.bury(1100)
	check(s.rdb.Do(s.ctx, "acl", "setuser", "viewer", "on", ">secret", "~*", "+@all", "-@write").Err())
	rdb := redis.NewClient(&redis.Options{Addr: s.rdb.Options().Addr, Username: "viewer", Password: "secret"})
	defer rdb.Close()
	viewer := must(queue.New(rdb, queue.Options{}))
	defer viewer.Close()
	s.wantExact(viewer, "without stored counts")
	for name, change := range changes {
		s.summary()
		change(s, 500)
		s.wantExact(viewer, name)
	}
	s.bury(5)
	check(s.rdb.ConfigSet(s.ctx, "maxmemory", "1").Err())
	s.wantExact(s.Client, "on a full Redis")
}

func TestASummaryReadsOnlyWhatHasChanged(t *testing.T) {
	s := newSpace(t)
	s.bury(23_456)
	want := func(what string, most int64, f func()) {
		t.Helper()
		n := s.commands(f)
		t.Logf("%s: %d commands", what, n)
		if n > most {
			t.Errorf("%s: want at most %d commands", what, most)
		}
	}
	summary := func() { s.summary() }
	want("the first summary", 50_000, summary)
	want("a repeated summary", 20, summary)
	want("an overview", 300, func() {
		if got := must(overview.Read(s.ctx, s.Client, time.Minute)); got.Counting.Dead || got.Dead[0].Jobs != 3351 || got.Dead[0].LastHour != 3351 {
			t.Errorf("got %+v", got.Dead)
		}
	})
	s.bury(10)
	want("after 10 deaths", 60, summary)
	changes["a job is retried"](s, 12_345)
	want("after a retry", 2200, summary)
	changes["the oldest jobs are trimmed"](s, 0)
	want("after a trim", 2200, summary)
	id := must(s.Enqueue(s.ctx, queue.Request{Kind: "send", JobOptions: queue.JobOptions{Queue: "other"}}))
	s.edit("other", id, queue.Edit{Queue: "mail"})
	want("after the arrival of a waiting job", 20, summary)
	must(s.Remove(s.ctx, "mail", id, false))
	want("after its removal", 300, summary)
	want("once more", 20, summary)
}

func TestTheCountsGoWithTheLastDeadJob(t *testing.T) {
	s := newSpace(t)
	s.bury(1)
	s.summary()
	if left := s.rdb.TTL(s.ctx, s.key("causes")).Val(); left <= 0 || left > 24*time.Hour {
		t.Errorf("the counts expire after %v", left)
	}
	changes["a job is removed"](s, 0)
	if got := s.summary(); len(got.Groups) > 0 || s.rdb.Exists(s.ctx, s.key("causes")).Val() != 0 {
		t.Errorf("got %v, or the counts are still there", got)
	}
}

// BenchmarkRepeatedSummary reports the commands of a summary of a million dead jobs.
func BenchmarkRepeatedSummary(b *testing.B) {
	s := newSpace(b)
	s.bury(1_000_000)
	summary := func() { s.summary() }
	first := s.commands(summary)
	for b.Loop() {
		summary()
	}
	b.ReportMetric(float64(first), "commands/first")
	b.ReportMetric(float64(s.commands(summary)), "commands/repeat")
	b.ReportMetric(float64(s.commands(func() { must(overview.Read(s.ctx, s.Client, time.Minute)) })), "commands/overview")
	changes["a job is retried"](s, 543_210)
	b.ReportMetric(float64(s.commands(summary)), "commands/after-retry")
	b.ReportMetric(float64(s.rdb.StrLen(s.ctx, s.key("causes")).Val()), "stored-bytes")
}
