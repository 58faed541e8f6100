package scheduler

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/features/queuecontrol"
	"github.com/kelpiehq/kelpie/internal/rules/cronqueue"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/schedulestore"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
)

// syncOf returns a Sync of app shop with a minutely schedule for each name.
func (w *world) syncOf(revision string, names ...string) Sync {
	s := Sync{App: "shop", Revision: revision, Check: func(schedulestore.ScheduleRecord) error { return nil }}
	for _, name := range names {
		d, err := queuecontrol.Private.Definition(minutely(name))
		w.must(err)
		s.Schedules = append(s.Schedules, d)
	}
	return s
}

// sync applies s, and checks its outcome: + is added, ~ changed, - removed, = unchanged, ! paused.
func (w *world) sync(s Sync, want string) {
	w.t.Helper()
	done, err := s.Apply(w.t.Context(), w.store.Store)
	w.must(err)
	got := done.Revision
	if done.Outdated {
		got += " stays"
	}
	for i, list := range [][]schedulestore.ScheduleDefinition{done.Added, done.Changed, done.Removed, done.Unchanged, done.Paused} {
		for _, d := range list {
			got += fmt.Sprintf(" %c%s", "+~-=!"[i], d.Name)
		}
	}
	w.want("sync of revision "+s.Revision, got, want)
}

// refused checks that s is a conflict, and changes nothing.
func (w *world) refused(s Sync, text string) {
	w.t.Helper()
	before := w.redis.Dump()
	if _, err := s.Apply(w.t.Context(), w.store.Store); !errors.Is(err, queue.ErrWrongState) || !strings.Contains(err.Error(), text) {
		w.t.Errorf("error %v, want ErrWrongState with %q", err, text)
	}
	w.want("Redis has changed", w.redis.Dump() != before, false)
}

func TestASyncKeepsTheTicksOfUnchangedSchedules(t *testing.T) {
	w := newWorld(t)
	w.sync(w.syncOf("9", "kept", "dropped"), "9 +dropped +kept")
	w.at(1)
	w.at(1.5)
	w.sync(w.syncOf("10", "kept", "new"), "10 +new -dropped =kept")
	w.sync(w.syncOf("9", "kept", "dropped"), "10 stays")
	w.sync(w.syncOf("10", "new", "kept"), "10 =kept =new")
	w.at(2)
	w.at(2.5)
	w.want("ticks", w.waiting(), []float64{1, 1, 2, 2.5})
	w.want("the history of dropped", w.redis.HGet(w.store.Keys.Of(queue.DefaultQueue, "fired"), "dropped"), "")
	s := w.info("kept")
	w.want("owner", []string{s.App, s.SyncedBy, s.Revision}, []string{"", "shop", "10"})
}

// A node of release 1.9 stores a chosen default like a missing option.
func TestNodesOfTwoReleasesAgreeOnASyncWithChosenDefaults(t *testing.T) {
	w := newWorld(t)
	w.sync(w.syncOf("1", "a"), "1 +a")
	chosen := minutely("a")
	chosen.Job.MaxAttempts, chosen.Job.Timeout, chosen.Job.Backoff.Base = 3, 30*time.Minute, time.Second
	again := w.syncOf("1")
	again.Schedules = append(again.Schedules, testkit.Must(queuecontrol.Private.Definition(chosen)))
	w.sync(again, "1 ~a")
	w.sync(w.syncOf("1", "a"), "1 ~a")
}

func TestTheRevisionOfASyncOutlivesItsSchedules(t *testing.T) {
	w := newWorld(t)
	w.sync(w.syncOf("1", "a"), "1 +a")
	dry := w.syncOf("7")
	dry.DryRun = true
	w.sync(dry, "7 -a")
	w.sync(w.syncOf("2"), "2 -a")
	old := w.syncOf("1", "a")
	w.sync(old, "2 stays")
	w.refused(w.syncOf("2", "a"), "revision 2 is in force with other schedules")
	old.Force = true
	w.sync(old, "1 +a")
}

func TestAPauseOutlivesSyncsAndARollback(t *testing.T) {
	w := newWorld(t)
	w.sync(w.syncOf("1", "a"), "1 +a")
	w.must(w.client.PauseSchedule(t.Context(), "a"))
	changed := w.syncOf("2", "a")
	changed.Schedules[0].Cron = "@every 2m"
	w.sync(changed, "2 ~a !a")
	w.sync(w.syncOf("3"), "3 -a")
	w.sync(w.syncOf("4", "a"), "4 +a !a")
	w.at(3)
	w.want("ticks", len(w.waiting()), 0)
	w.must(w.client.ResumeSchedule(t.Context(), "a"))
	w.sync(w.syncOf("5"), "5 -a")
	w.sync(w.syncOf("6", "a"), "6 +a")
}

func TestASyncTakesNoScheduleOfAnotherOwner(t *testing.T) {
	w := newWorld(t)
	w.startNode("n", "shop", "1", "ofNodes")
	other := w.syncOf("1", "ofBlog")
	other.App = "blog"
	w.sync(other, "1 +ofBlog")
	w.set(queue.Schedule{Name: "byHand", Cron: "@daily", Job: queue.Request{Kind: "other"}})
	w.set(minutely("same"))
	w.at(0)
	w.refused(w.syncOf("1", "a", "ofNodes"), "belongs to the nodes of app shop")
	w.refused(w.syncOf("1", "a", "ofBlog"), "belongs to app blog")
	w.refused(w.syncOf("1", "a", "byHand"), "exists with the kind other")
	w.sync(w.syncOf("1", "same"), "1 =same")
	w.at(0)
	all, err := w.client.Schedules(t.Context())
	w.must(err)
	problems, err := new(Checker).Check(t.Context(), w.client, all, nil)
	w.must(err)
	w.want("problems", problems, []Problem{})
	w.set(minutely("same")) // it keeps its app
	w.sync(w.syncOf("2"), "2 -same")
}

func TestASyncStartsAgainAfterAConcurrentChange(t *testing.T) {
	for want, meanwhile := range map[string]func(*world){
		"2 +b =a !a": func(w *world) { w.must(w.client.PauseSchedule(t.Context(), "a")) },
		"3 stays":    func(w *world) { w.sync(w.syncOf("3", "a"), "3 =a") },
	} {
		w := newWorld(t)
		w.sync(w.syncOf("1", "a"), "1 +a")
		s, first := w.syncOf("2", "a", "b"), true
		s.Check = func(schedulestore.ScheduleRecord) error { // between the read and the write
			if first {
				first = false
				meanwhile(w)
			}
			return nil
		}
		w.sync(s, want)
	}
}

func TestASyncKeepsToTheLimitOfSchedules(t *testing.T) {
	w := newWorld(t)
	w.sync(w.syncOf("1", "a"), "1 +a")
	for i := range schedulestore.MaxSchedules - 1 {
		w.redis.HSet(w.store.Keys.Shared("schedules"), fmt.Sprint(i), "{}")
	}
	if _, err := w.syncOf("2", "a", "b").Apply(t.Context(), w.store.Store); !errors.Is(err, queue.ErrBadInput) {
		t.Errorf("error %v, want ErrBadInput", err)
	}
	w.sync(w.syncOf("2", "b"), "2 +b -a")
}

func TestARevisionMustBeAbleToRise(t *testing.T) {
	for _, good := range []string{"0", "1798420829", "v1.10.0-rc1", "2026-12-28T01:20:29Z", "42-1a2b3c4", "build42"} {
		if err := CheckRevision(good); err != nil {
			t.Errorf("%q: %v", good, err)
		}
	}
	for _, bad := range []string{"", "1 2", "latest", "None", "1a2b3c4", "sha-1a2b3c4", strings.Repeat("1", 101)} {
		if CheckRevision(bad) == nil {
			t.Errorf("%q is accepted", bad)
		}
	}
}

// agentSync returns the sync of a host's agent, with a minutely schedule NAME.HOST for each name.
func (w *world) agentSync(host, revision string, names ...string) Sync {
	s := w.syncOf(revision, names...)
	s.App, s.RemoveOnly = cronqueue.Agent(host), []string{}
	for i := range s.Schedules {
		s.Schedules[i].Name += "." + host
		s.Schedules[i].Queue = cronqueue.Of(host)
	}
	return s
}

// commandCounter counts the commands to Redis that match.
type commandCounter struct {
	count   int
	matches func(redis.Cmder) bool
}

func (*commandCounter) DialHook(next redis.DialHook) redis.DialHook { return next }

func (*commandCounter) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return next
}

func (c *commandCounter) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error {
		if c.matches(cmd) {
			c.count++
		}
		return next(ctx, cmd)
	}
}

func TestAnAgentsSyncReadsOnlyItsOwnSchedules(t *testing.T) {
	w := newWorld(t)
	scans := &commandCounter{matches: func(cmd redis.Cmder) bool { return cmd.Name() == "hscan" || cmd.Name() == "hgetall" }}
	w.store.Redis.AddHook(scans)
	w.sync(w.agentSync("web1", "1", "dump", "old"), "1 +dump.web1 +old.web1")
	w.sync(w.agentSync("web2", "1", "dump"), "1 +dump.web2")
	edited := w.agentSync("web1", "2", "dump", "new")
	edited.RemoveOnly = []string{"old.web1", "dump.web2"}
	w.sync(edited, "2 +new.web1 -old.web1 =dump.web1")
	w.want("reads of all schedules", scans.count, 0)

	taken := w.agentSync("web3", "1", "dump")
	taken.Schedules[0].Name = "dump.web2"
	w.refused(taken, "belongs to app cron.web2")
}

func TestAnAgentCannotSyncTheAppOfAnotherHost(t *testing.T) {
	w := newWorld(t)
	w.sync(w.agentSync("web1", "1", "dump"), "1 +dump.web1")
	foreign := w.agentSync("web2", "9", "other")
	foreign.App = cronqueue.Agent("web1")
	foreign.Check = func(r schedulestore.ScheduleRecord) error { return conflict("the token lacks " + r.Queue) }
	w.refused(foreign, "the token lacks kelpie.cron.web1")
}

// A new version makes the sweeper and all nodes read every schedule again.
func TestARepeatedSyncWritesNothing(t *testing.T) {
	w := newWorld(t)
	s := w.agentSync("web1", "1", "dump")
	w.sync(s, "1 +dump.web1")
	before := w.redis.Dump()
	s.Force = true
	w.sync(s, "1 =dump.web1")
	w.want("Redis has changed", w.redis.Dump() != before, false)

	w.must(w.client.RemoveSchedule(t.Context(), "dump.web1"))
	w.sync(s, "1 +dump.web1")
}

func TestTheTicksOfOneHostShareACall(t *testing.T) {
	w := newWorld(t)
	const hosts = schedulestore.FireBatch + 1
	for i := range hosts {
		_, err := w.agentSync(fmt.Sprint("web", i), "1", "dump", "mirror", "upload").Apply(t.Context(), w.store.Store)
		w.must(err)
	}
	fires := &commandCounter{matches: func(cmd redis.Cmder) bool {
		return cmd.Name() == "evalsha" && cmd.Args()[1] == store.FireScript.Lua().Hash()
	}}
	w.store.Redis.AddHook(fires)
	w.at(1)
	w.want("fired ticks", w.count.Fired.Load(), 3*hosts)
	w.want("calls of fire.lua", fires.count, hosts)
}
