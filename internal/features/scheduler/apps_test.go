package scheduler

import (
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/features/queuecontrol"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/nodestore"
	"github.com/kelpiehq/kelpie/internal/store/schedulestore"
	"github.com/kelpiehq/kelpie/queue"
)

// startNode registers a node that declares schedules of these names.
func (w *world) startNode(name, app, revision string, schedules ...string) (stop func()) {
	var all []schedulestore.ScheduleDefinition
	for _, s := range schedules {
		d, err := queuecontrol.Private.Definition(minutely(s))
		w.must(err)
		all = append(all, d)
	}
	return w.startWith(name, app, revision, all...)
}

func (w *world) startWith(name, app, revision string, all ...schedulestore.ScheduleDefinition) (stop func()) {
	set := schedulestore.NewScheduleSet(app, all)
	w.must(w.store.DeclareSet(w.t.Context(), set))
	now, err := w.store.Now(w.t.Context())
	w.must(err)
	info, err := json.Marshal(nodestore.NodeInfo{App: app, Revision: revision, ScheduleSet: set.ID, Since: now})
	w.must(err)
	session := fmt.Sprint(name, "-", rand.Uint32())
	beat := func(bye bool) {
		_, err := w.store.Heartbeat(w.t.Context(), store.Heartbeat{Session: session, Info: info, Bye: bye})
		w.must(err)
	}
	beat(false)
	return func() { beat(true) }
}

func (w *world) wantInForce(when, want string) {
	w.t.Helper()
	w.at(0)
	all, err := w.client.Schedules(w.t.Context())
	w.must(err)
	var got []string
	for _, s := range all {
		got = append(got, s.App+"/"+s.Name)
	}
	w.want(when, strings.Join(got, " "), want)
}

// C068
func TestSchedulesDuringARollout(t *testing.T) {
	w := newWorld(t)
	stopOld := w.startNode("old", "shop", "v1.9", "a", "b")
	w.wantInForce("at first", "shop/a shop/b")
	w.want("reads the nodes again", w.apps.unsettled, false)
	w.must(w.client.PauseSchedule(t.Context(), "b"))
	stopNew := w.startNode("new", "shop", "v1.10", "b", "c")
	w.wantInForce("with a new node", "shop/b shop/c")
	w.want("warnings", strings.Count(w.lines.String(), "those of new (revision v1.10) are in force, not those of old"), 1)
	stopOld()
	stopOld = w.startNode("restarted", "shop", "v1.9", "b", "a")
	w.wantInForce("after a restart of the old one", "shop/b shop/c")
	stopNew()
	w.wantInForce("after a rollback", "shop/a shop/b")
	w.want("paused", w.info("b").Paused, true)
	w.want("removal is refused", errors.Is(w.client.RemoveSchedule(t.Context(), "a"), queue.ErrWrongState), true)
	stopOld()
	for _, set := range w.apps.sets {
		set.used = time.Now().Add(-2 * keepUnused)
	}
	w.wantInForce("without nodes", "shop/a shop/b")
	w.want("unused sets are left", w.redis.Exists(w.store.Keys.Shared("apps")), false)
	w.startNode("empty", "shop", "v2")
	w.at(60)
	w.want("ticks of dropped schedules", w.count.Fired.Load(), 0)
	w.wantInForce("a paused schedule stays", "shop/b")
	w.must(w.client.ResumeSchedule(t.Context(), "b"))
	w.wantInForce("with an empty set", "")
}

func TestAnAppDoesNotTakeOverAName(t *testing.T) {
	w := newWorld(t)
	w.set(minutely("a"))
	w.startNode("n", "shop", "1", "a", "b")
	w.wantInForce("while the name is taken", "/a shop/b")
	w.want("warnings", strings.Count(w.lines.String(), "schedule a of app shop is ignored"), 1)
	w.must(w.client.RemoveSchedule(t.Context(), "a"))
	w.wantInForce("when it is free", "shop/a shop/b")
}

func TestRevisionsAreOrdered(t *testing.T) {
	rising := []string{"", "9", "10", "2026-03-01T09:00:00Z", "2026-03-01T10:00:00Z", "v1.9", "v1.9.1", "v1.10-rc1", "v1.10", "v2"}
	for i, a := range rising {
		for j, b := range rising {
			if got := compareRevisions(a, b); got != min(max(i-j, -1), 1) {
				t.Errorf("compareRevisions(%q, %q) = %d", a, b, got)
			}
		}
	}
}

func TestADeploymentDoesNotDelayOtherSchedules(t *testing.T) {
	w := newWorld(t)
	w.set(minutely("other"))
	w.startNode("n", "shop", "1", "a")
	w.redis.SetTime(noon.Add(time.Minute))
	wait, err := w.Step(t.Context(), 5)
	w.must(err)
	w.want("jobs and wait after the step that deploys", fmt.Sprint(w.waiting(), wait), "[1] 0s")
}

func TestAStoredExpressionOfAWSKeepsWorkingWithAWarning(t *testing.T) {
	w := newWorld(t)
	aws := queue.Schedule{Name: "aws", Cron: "0 2 * * ? *", Job: queue.Request{Kind: "k"}}
	d, err := queuecontrol.Private.Definition(aws)
	w.must(err)
	sync := Sync{App: "shop", Revision: "1", Schedules: []schedulestore.ScheduleDefinition{d}, Check: func(schedulestore.ScheduleRecord) error { return nil }}
	_, err = sync.Apply(t.Context(), store.Of(w.client))
	w.want("a sync of the new schedule is refused", errors.Is(err, queue.ErrBadInput), true)
	w.want("setting it is refused", errors.Is(w.client.SetSchedule(t.Context(), aws), queue.ErrBadInput), true)

	w.must(schedulestore.Of(w.client).ChangeSchedule(t.Context(), aws.Name, func(r *schedulestore.ScheduleRecord, now int64) error {
		r.Define(d, "", "", now) // as an earlier release has stored it
		return nil
	}))
	aws.Job.MaxAttempts = 2
	w.set(aws)
	_, err = sync.Apply(t.Context(), store.Of(w.client))
	w.must(err)
	aws.Cron = "0 3 * * ? *"
	w.want("another such expression is refused", errors.Is(w.client.SetSchedule(t.Context(), aws), queue.ErrBadInput), true)
	w.at(0)
	w.at(2)
	w.want("the schedule keeps its meaning", w.waiting(), []int{2})
	w.want("warnings", strings.Count(w.lines.String(), "schedule aws: cron"), 1)
}
