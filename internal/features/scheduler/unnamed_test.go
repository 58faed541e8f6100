package scheduler

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/features/queuecontrol"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
)

// twoHosts starts two nodes whose files name no app. That of b is newer.
func twoHosts(t *testing.T) (w *world, stopA, stopB func()) {
	w = newWorld(t)
	stopA = w.startNode("a", DefaultApp, "1", "billing")
	w.at(0)
	stopB = w.startNode("b", DefaultApp, "2", "cleanup")
	w.wantInForce("with both nodes", "kelpie/billing kelpie/cleanup")
	return w, stopA, stopB
}

func (w *world) hasAt(minutes float64, name string) bool {
	w.at(minutes)
	return testkit.Must(w.store.Schedule(w.t.Context(), name)).Name != ""
}

func (w *world) problemOf(name string) Problem {
	return CheckOne(w.t.Context(), w.client, w.info(name))
}

func TestARolloutAndARollbackWithoutAnApp(t *testing.T) {
	w, stopA, stopB := twoHosts(t)
	stopA()
	stopA = w.startNode("a", DefaultApp, "2", "cleanup")
	w.wantInForce("after the rollout", "kelpie/cleanup")
	act := testkit.Must(w.store.AuditLog(t.Context(), 1))[0]
	w.want("audit", []string{act.Who, act.What, act.Target}, []string{"node:a", store.ActionRemoveSchedule, "billing"})
	stopA()
	w.startNode("a", DefaultApp, "1", "billing")
	w.wantInForce("during the rollback", "kelpie/billing kelpie/cleanup")
	stopB()
	w.startNode("b", DefaultApp, "1", "billing")
	w.wantInForce("after the rollback", "kelpie/billing")
}

func TestAScheduleGoesOnWhileItsNodeIsDown(t *testing.T) {
	for name, meanwhile := range map[string]func(w *world, stopB func()){
		"nothing else happens": func(*world, func()) {},
		"the other node restarts, and is the new sweeper": func(w *world, stopB func()) {
			stopB()
			w.startNode("b", DefaultApp, "2", "cleanup")
			w.Scheduler = New(w.client, w.log, &Counters{})
		},
		"the other node gets a new file": func(w *world, stopB func()) {
			stopB()
			w.startNode("b", DefaultApp, "3", "cleanup", "report")
		},
	} {
		t.Run(name, func(t *testing.T) {
			w, stopA, stopB := twoHosts(t)
			stopA()
			w.at(1)
			meanwhile(w, stopB)
			for minute := 2.0; minute <= 5; minute++ {
				for _, set := range w.apps.sets {
					set.used = set.used.Add(-2 * keepUnused)
				}
				w.at(minute)
			}
			w.want("runs while its node is away", len(w.info("billing").Runs), 5)
			p := w.problemOf("billing")
			w.want("only a note says so", p.Early && strings.Contains(p.Text(), "keeps firing"), true)
			w.want("exists after 23 hours", w.hasAt(23*hour, "billing"), true)
			w.want("exists after a day", w.hasAt(day+1, "billing"), false)
		})
	}
}

func TestTheScheduleOfAnAbsentNodeStillReportsADeadRun(t *testing.T) {
	w, stopA, _ := twoHosts(t)
	stopA()
	n := &night{world: w, node: testkit.Must(jobrun.NewSession(w.store.Store, "db1-1"))}
	n.start(1)
	n.end(1.5, errDiskFull)
	n.end(1.5, errDiskFull)
	p := w.problemOf("billing")
	w.want("problem", []any{p.Title, p.Early}, []any{"The last run of schedule billing is dead.", false})
}

func TestTheScheduleOfAnAbsentNodeCanBeRemoved(t *testing.T) {
	w, stopA, _ := twoHosts(t)
	stopA()
	w.at(0)
	w.must(w.client.RemoveSchedule(t.Context(), "billing"))
	w.wantInForce("afterwards", "kelpie/cleanup")
	w.want("the schedule of a live node stays", errors.Is(w.client.RemoveSchedule(t.Context(), "cleanup"), queue.ErrWrongState), true)
}

func TestADeployRemovesAScheduleAlthoughItsNodeNeverReturns(t *testing.T) {
	for name, deploy := range map[string]func(w *world, stopOld func()){
		"a node of another name starts afterwards": func(w *world, stopOld func()) {
			stopOld()
			w.redis.SetTime(noon.Add(61 * time.Minute))
			w.startNode("new", DefaultApp, "2", "report")
		},
		"a node of another name starts before": func(w *world, stopOld func()) {
			w.startNode("new", DefaultApp, "2", "cleanup")
			w.at(60.5)
			stopOld()
		},
		"a node with the same file gets a new one": func(w *world, stopOld func()) {
			stopTwin := w.startNode("twin", DefaultApp, "1", "billing", "cleanup")
			w.startNode("other", DefaultApp, "0", "report")
			stopOld()
			w.at(60.5)
			stopTwin()
			w.startNode("twin", DefaultApp, "2", "cleanup")
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			stopOld := w.startNode("old", DefaultApp, "1", "billing", "cleanup")
			w.at(0)
			w.at(60)
			deploy(w, stopOld)
			w.at(61)
			w.want("exists two minutes later", w.hasAt(63.1, "billing"), false)
		})
	}
}

func TestAfterAnOutageTheFirstNodeWaitsForTheOthers(t *testing.T) {
	w, stopA, stopB := twoHosts(t)
	stopA()
	stopB()
	w.redis.SetTime(noon.AddDate(0, 0, 1).Add(-GraceTime))
	w.Scheduler = New(w.client, w.log, &Counters{})
	w.startNode("b", DefaultApp, "2", "cleanup")
	w.want("stays", w.hasAt(1438, "billing"), true)
	w.startNode("a", DefaultApp, "1", "billing")
	w.at(1438.5)
	w.want("a missed tick runs", len(w.info("billing").Runs) > 0, true)
}

func TestAScheduleGoesAlthoughNodesKeepLeaving(t *testing.T) {
	w, stopA, _ := twoHosts(t)
	stopA()
	w.redis.SetTime(noon.Add(time.Second))
	w.startNode("a2", DefaultApp, "2", "cleanup") // it replaces a
	for minute, want := range []bool{true, true, false} {
		w.startNode(fmt.Sprint("pod", minute), DefaultApp, "2", "cleanup")()
		w.want(fmt.Sprint("exists in minute ", minute), w.hasAt(float64(minute), "billing"), want)
	}
	w.startNode("a", DefaultApp, "1", "billing")
	w.want("returns with its node", w.hasAt(3, "billing"), true)
}

func TestAFileWithOnlyLimitsRemovesNoScheduleOfAnAbsentNode(t *testing.T) {
	w := newWorld(t)
	stop := w.startNode("a", DefaultApp, "1", "billing")
	w.startNode("b", LimitsOnlyApp, "2")
	w.at(0)
	stop()
	w.at(0)
	w.at(60)
	w.want("it fires", len(w.info("billing").Runs) > 0, true)
	w.startNode("a", LimitsOnlyApp, "2")
	w.want("exists after its deletion", w.hasAt(60, "billing"), false)
}

func TestTheNewestFileWithANameDefinesIt(t *testing.T) {
	w, _, _ := twoHosts(t)
	hourly := minutely("billing")
	hourly.Cron = "@hourly"
	stop := w.startWith("c", DefaultApp, "1.5", testkit.Must(queuecontrol.Private.Definition(hourly)))
	w.at(11)
	w.want("cron", w.info("billing").Cron, "@hourly")
	w.want("problem", w.problemOf("billing").Detail, "The newer file of node c has another schedule of that name.")
	stop()
	w.at(11)
	w.want("cron without that node", w.info("billing").Cron, "@every 1m")
}

func TestAFileThatGetsAnAppKeepsItsSchedules(t *testing.T) {
	w, stopA, stopB := twoHosts(t)
	w.at(1)
	stopA()
	w.startNode("a", "shop", "3", "billing")
	w.at(1)
	stopB()
	w.startNode("b", "ops", "3", "cleanup")
	w.at(2)
	for name, app := range map[string]string{"billing": "shop", "cleanup": "ops"} {
		w.want("app and runs of "+name, []any{w.info(name).App, len(w.info(name).Runs)}, []any{app, 2})
	}
}
