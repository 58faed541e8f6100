package overview

import (
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/ops/view"
	"github.com/kelpiehq/kelpie/internal/rules/errorcause"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/historystore"
	"github.com/kelpiehq/kelpie/queue"
)

func TestASnapshotAgreesWithTheClient(t *testing.T) {
	t.Parallel()
	redistest.Both(t, func(t *testing.T, rdb *redis.Client, _ string) {
		s := newSpace(t, rdb)
		s.kill("mail", 3, "refused")
		s.enqueue(2, queue.JobOptions{Queue: "mail", Priority: new(1)})
		s.enqueue(2, queue.JobOptions{Queue: "mail", Priority: new(9)})
		s.enqueue(4, queue.JobOptions{Queue: "mail"})
		s.enqueue(2, queue.JobOptions{Queue: "mail", Delay: time.Hour})
		id := must(s.session.Fetch(s.ctx, "mail", jobrun.Fetch{Want: 1})).Claims[0].ID
		check(s.Pause(store.WithActor(s.ctx, "ada"), "mail"))
		check(s.SetSchedule(s.ctx, queue.Schedule{Name: "leap", Cron: "0 0 29 2 *", Job: queue.Request{Kind: "send"}}))
		must(s.RunSchedule(s.ctx, "leap"))
		check(store.Of(s).AddQueues(s.ctx, "broken"))
		check(rdb.Set(s.ctx, store.Of(s).Key("broken", "dead"), "x", 0).Err())

		before, snapshot, after := must(s.Queue(s.ctx, "mail")), must(Read(s.ctx, s.Client, patience)), must(s.Queue(s.ctx, "mail"))
		got := snapshot.Queue("mail").QueueInfo
		if got.OldestWaiting < before.OldestWaiting || got.OldestWaiting > after.OldestWaiting || got.NextDue > before.NextDue || got.NextDue < after.NextDue ||
			got.LastMinute.In > before.LastMinute.In || got.LastMinute.In < after.LastMinute.In {
			t.Errorf("got %+v, want it between %+v and %+v", got, before, after)
		}
		if got.OldestWaiting, got.NextDue, got.LastMinute = after.OldestWaiting, after.NextDue, after.LastMinute; got != after {
			t.Errorf("got %+v, want %+v", got, after)
		}
		if snapshot.Counting.Any() || !has(snapshot.Problems, "broken:broken") || !reflect.DeepEqual(snapshot.Schedules, must(s.Schedules(s.ctx))) {
			t.Errorf("counting %+v, problems %+v, schedules %+v", snapshot.Counting, snapshot.Problems, snapshot.Schedules)
		}
		s.wantGroups("at first")
		if got, want := must(s.reader.client.Job(s.ctx, "mail", id)), must(s.Job(s.ctx, "mail", id)); !reflect.DeepEqual(got, want) {
			t.Errorf("in a batch the job is %+v, want %+v", got, want)
		}
		if _, err := s.reader.client.Queue(s.ctx, "broken"); !errors.Is(err, queue.ErrWrongType) {
			t.Errorf("in a batch a broken queue gives %v", err)
		}
	})
}

func (s *space) wantGroups(when string) {
	s.t.Helper()
	snapshot, want := s.snapshot(), must(s.DeadGroups(s.ctx, queue.Filter{Since: time.UnixMilli(1)}, "mail")) // with a filter it reads each job
	got := view.Map(snapshot.Dead, func(g DeadGroup) queue.DeadGroup { return g.DeadGroup })
	if fmt.Sprint(got) != fmt.Sprint(want.Groups) || snapshot.Total.OtherDead != want.MoreJobs || snapshot.Counting.Dead {
		s.t.Fatalf("%s: got %v and %d more (%+v), want %v", when, got, snapshot.Total.OtherDead, snapshot.Counting, want)
	}
}

func TestDeadGroupsFollowEveryChange(t *testing.T) {
	t.Parallel()
	rdb := redistest.Client(t)
	s := newSpace(t, rdb)
	s.kill("mail", 1500, "refused")
	check(s.reader.poll(s.ctx, nil))
	must(s.reader.readDead(s.ctx))
	if part := s.reader.snapshot(nil); !part.Counting.Dead || part.Dead[0].Jobs >= 1500 {
		t.Errorf("after one step: %+v, %+v", part.Counting, part.Dead)
	}
	for i, ranks := range [][2]int64{{0, 9}, {100, 150}, {-5, -1}, {3, 22}, {0, -1}} {
		check(rdb.ZRemRangeByRank(s.ctx, store.Of(s).Key("mail", "dead"), ranks[0], ranks[1]).Err())
		s.kill("mail", 20, strings.Repeat("x", i))
		s.wantGroups(fmt.Sprint("without ", ranks))
	}
	for i := range maxGroups + 3 {
		s.kill("mail", 1, fmt.Sprintf("x%c%c", 'a'+i/26, 'a'+i%26))
	}
	s.wantGroups("with many causes")
	check(rdb.Del(s.ctx, store.Of(s).Key("mail", "dead")).Err())
	s.wantGroups("without jobs")
}

func TestEqualErrorsOfManyKindsHaveACauseForEachKind(t *testing.T) {
	t.Parallel()
	const kinds = 3 * maxGroups
	s := newSpace(t, redistest.Client(t))
	for i := range kinds {
		must(s.Enqueue(s.ctx, queue.Request{Kind: fmt.Sprint("k", i), JobOptions: queue.JobOptions{Queue: "mail"}}))
	}
	var results []*jobrun.Result
	for len(results) < kinds {
		for _, claim := range must(s.session.Fetch(s.ctx, "mail", jobrun.Fetch{Want: 100})).Claims {
			results = append(results, claim.Settle("n1", queue.Discard(errors.New("refused 3 times"))))
		}
	}
	for page := range slices.Chunk(results, 100) {
		must(s.session.Fetch(s.ctx, "mail", jobrun.Fetch{Settle: page}))
	}
	got := s.snapshot()
	if len(got.Dead) != maxGroups || got.Queues[0].OtherDead != kinds-maxGroups {
		t.Fatalf("%d groups and %d other jobs", len(got.Dead), got.Queues[0].OtherDead)
	}
	for _, g := range got.Dead {
		if code, text := errorcause.Of(g.Kind, "refused 3 times"); g.Cause != code || g.Error != text || g.Jobs != 1 {
			t.Fatalf("the group is %+v, want the cause %s", g, code)
		}
	}
}

func TestOnlyAStalledJobWarnsThatItsWorkMayBeDone(t *testing.T) {
	t.Parallel()
	s := newSpace(t, redistest.Client(t))
	s.kill("mail", 1, "refused")
	s.enqueue(1, queue.JobOptions{Queue: "mail", MaxAttempts: 1})
	claim := must(s.session.Fetch(s.ctx, "mail", jobrun.Fetch{Want: 1})).Claims[0]
	must(s.session.Fetch(s.ctx, "mail", jobrun.Fetch{Settle: []*jobrun.Result{claim.Interrupted("n1", queue.ErrSessionLost)}}))
	dead := slices.DeleteFunc(must(Read(s.ctx, s.Client, patience)).Problems, func(p Problem) bool { return p.Rule != RuleDead })
	if len(dead) != 2 {
		t.Fatalf("got %+v, want two problems", dead)
	}
	for _, p := range dead {
		if strings.Contains(p.Detail, "may still have done its work") != strings.Contains(p.Detail, "cut off") {
			t.Errorf("got %q", p.Detail)
		}
	}
}

func TestADeadGroupSaysThatOtherJobsHaveCompleted(t *testing.T) {
	t.Parallel()
	s := newSpace(t, redistest.Client(t))
	s.kill("mail", 1, "refused")
	g := s.snapshot().Dead[0]
	s.enqueue(1, queue.JobOptions{Queue: "mail"})
	claim := must(s.session.Fetch(s.ctx, "mail", jobrun.Fetch{Want: 1})).Claims[0]
	must(s.session.Fetch(s.ctx, "mail", jobrun.Fetch{Settle: []*jobrun.Result{claim.Settle("n1", nil)}}))
	activity, at := &historystore.Activity{Queue: "mail", Kind: "send"}, g.Last.Add(time.Second)
	activity.Completed(at)
	check(historystore.Of(s).SendActivity(s.ctx, []*historystore.Activity{activity}))
	if got := s.snapshot().Dead[0].WorksSince; !g.WorksSince.IsZero() || !got.Equal(at) {
		t.Errorf("works since %v, then since %v; want never, then %v", g.WorksSince, got, at)
	}
}

func TestAKindThatNoPullWorkerAsksForIsUnserved(t *testing.T) {
	t.Parallel()
	s := newSpace(t, redistest.Client(t))
	s.enqueue(1, queue.JobOptions{Queue: "mail"})
	for kind, unserved := range map[string]bool{"sned": true, "send": false, "*": false} {
		must(store.Of(s).Heartbeat(s.ctx, store.Heartbeat{Session: "n1-a", Info: []byte(`{"queues":{},"pulled":{"mail":["` + kind + `"]}}`)}))
		got := s.snapshot()
		if why := got.WhyWaiting(got.Queue("mail")); has(got.Problems, "unserved:mail") != unserved || strings.Contains(why, "kind send") != unserved {
			t.Errorf("workers ask for %s: %+v, %s", kind, got.Problems, why)
		}
	}
}

func TestAPollOfAThousandQueuesTakesFiveCommands(t *testing.T) {
	t.Parallel()
	s := newSpace(t, redistest.Client(t))
	for i := range 1000 {
		check(store.Of(s).AddQueues(s.ctx, fmt.Sprint("q", i)))
	}
	s.read()
	s.enqueue(1, queue.JobOptions{Queue: "q777"})
	if top := s.snapshot().Queues[0]; top.Name != "q777" || top.Waiting != 1 {
		t.Errorf("the first queue is %+v", top.QueueInfo)
	}
	redistest.Eventually(t, "a poll of five commands", func() bool { _, commands := s.read(); return commands == 5 })
}

func TestANodeIsSuspectedThenDeadThenBack(t *testing.T) {
	t.Parallel()
	rdb := redistest.Client(t)
	s := newSpace(t, rdb)
	want := func(state NodeState) {
		t.Helper()
		if got := s.snapshot(); len(got.Nodes) != 1 || got.Nodes[0].State != state || has(got.Problems, "lost:n1") != (state == Dead) {
			t.Fatalf("got %+v and %+v, want %s", got.Nodes, got.Problems, state)
		}
	}
	slow := []byte(`{"heartbeat_ms":60000}`)
	beat := must(store.Of(s).Heartbeat(s.ctx, store.Heartbeat{Session: "n1-a", Info: slow})).At.Add(-time.Hour).UnixMilli()
	want(Running)
	check(rdb.ZAdd(s.ctx, store.Of(s).Keys.Shared("sessions"), redis.Z{Member: "n1-a", Score: float64(beat)}).Err())
	want(Suspected)
	if got := s.snapshot().Problems; !has(got, "sweeper") {
		t.Errorf("all nodes are silent, and the problems are %+v", got)
	}
	must(store.Of(s).MarkDead(s.ctx, "n1-a", beat))
	want(Dead)
	must(store.Of(s).Heartbeat(s.ctx, store.Heartbeat{Session: "n1-b", Info: slow}))
	want(Running)
}

func TestAViewerLearnsNothingOfOtherQueues(t *testing.T) {
	t.Parallel()
	s := newSpace(t, redistest.Client(t))
	for _, name := range []string{"mail", "secret"} {
		s.kill(name, 2, "refused")
		check(s.SetSchedule(s.ctx, queue.Schedule{Name: name, Cron: "@daily", Job: queue.Request{Kind: "send", JobOptions: queue.JobOptions{Queue: name}}}))
		check(store.Of(s).Record(s.ctx, store.AuditEntry{What: store.ActionPause, Queue: name}))
	}
	info := `{"queues":{"mail":1,"secret":1},"kinds":["secret"],"queue_max":{"secret":1},"kind_max":{"secret":1},"pulled":{"secret":["a"]},"unserved":{"secret":["b"]},` +
		`"pull_workers":[{"queues":["mail","secret"],"kinds":["secret"],"workers":[{"name":"both"}]},{"queues":["secret"],"workers":[{"name":"secret"}]}]}`
	now := must(store.Of(s).Heartbeat(s.ctx, store.Heartbeat{Session: "n1-a", Info: []byte(info)})).At
	check(historystore.Of(s).Fold(s.ctx, []string{"mail", "secret"}, now.Add(2*time.Minute)))
	all := s.snapshot()
	before := string(must(json.Marshal(all)))
	some := all.For(onlyQueue("mail"))
	if strings.Contains(string(must(json.Marshal(some))), "secret") || string(must(json.Marshal(all))) != before {
		t.Error("the viewer sees the other queue, or has changed the shared snapshot")
	}
	got := fmt.Sprint(all.Total.History.Hour.Sum().Dead, some.Total.History.Week.Sum().Dead, some.Total.Dead, len(some.Dead), len(some.Schedules), len(some.AuditLog))
	if got != "4 2 2 1 1 1" {
		t.Errorf("got %s", got)
	}
}

// BenchmarkMostDeadGroups measures a snapshot after a change, with 200 groups in each of 1,000 queues.
func BenchmarkMostDeadGroups(b *testing.B) {
	r := &reader{polledAt: time.Now(), known: Snapshot{At: time.Now()}}
	for i := range 1000 {
		q := &queueState{}
		for j := range maxGroups {
			g := queue.DeadGroup{Cause: fmt.Sprintf("%8d", j), Kind: "send", Error: fmt.Sprintf("%60d", j), Jobs: 1, Last: time.UnixMilli(int64(i * j))}
			q.dead.groups = append(q.dead.groups, DeadGroup{DeadGroup: g, Example: fmt.Sprintf("%60d", i)})
		}
		r.queues = append(r.queues, q)
	}
	for b.Loop() {
		r.dead = nil
		r.snapshot(nil)
	}
	var memory runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&memory)
	b.ReportMetric(float64(memory.HeapAlloc)/1e6, "MB")
	runtime.KeepAlive(r)
}
