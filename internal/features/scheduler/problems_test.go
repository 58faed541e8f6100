package scheduler

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/features/queuecontrol"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/store/nodestore"
	"github.com/kelpiehq/kelpie/internal/store/schedulestore"
	"github.com/kelpiehq/kelpie/queue"
)

// problems returns the problems that a new Checker finds.
func (w *world) problems() []Problem {
	w.t.Helper()
	all, err := w.client.Schedules(w.t.Context())
	w.must(err)
	found, err := new(Checker).Check(w.t.Context(), w.client, all, nil)
	w.must(err)
	return found
}

// wantProblem expects one problem with a text, or none for "".
func (w *world) wantProblem(when, text string) {
	w.t.Helper()
	if got := w.problems(); len(got) != min(len(text), 1) || !strings.Contains(fmt.Sprintf("%+v", got), text) {
		w.t.Errorf("%s: %+v, want %q", when, got, text)
	}
}

// finish runs the next job with this result.
func (w *world) finish(session *jobrun.Session, result error) {
	w.t.Helper()
	reply, err := session.Fetch(w.t.Context(), queue.DefaultQueue, jobrun.Fetch{Want: 1})
	w.must(err)
	_, err = session.Fetch(w.t.Context(), queue.DefaultQueue, jobrun.Fetch{Settle: []*jobrun.Result{reply.Claims[0].Settle("n", result)}})
	w.must(err)
}

func TestADeadRunIsAProblemUntilOneCompletes(t *testing.T) {
	w := newWorld(t)
	session, err := jobrun.NewSession(w.store.Store, "n-1")
	w.must(err)
	w.set(minutely("backup"))
	w.at(1)
	w.wantProblem("while it waits", "")
	w.finish(session, queue.Discard(errors.New("disk full")))
	w.wantProblem("after its death", "The last run of schedule backup is dead. Detail:It was due at 2026-03-01 12:01 UTC.")
	w.want("alone", CheckOne(t.Context(), w.client, w.info("backup")), w.problems()[0])
	w.must(w.client.PauseSchedule(t.Context(), "backup"))
	w.wantProblem("in a pause", "")
	w.must(w.client.ResumeSchedule(t.Context(), "backup"))
	w.at(600)
	w.wantProblem("hours later, while the next run waits", "is dead")
	w.finish(session, nil)
	w.wantProblem("after it has completed", "")
}

func TestARunThatHangsIsAProblem(t *testing.T) {
	for overlap, text := range map[queue.OverlapPolicy]string{queue.OverlapSkip: "skips its ticks", queue.OverlapReplace: "were all cancelled"} {
		w, s := newWorld(t), minutely("s")
		session, err := jobrun.NewSession(w.store.Store, "n-1")
		w.must(err)
		s.Overlap = overlap
		w.set(s)
		for _, start := range []float64{1, 5} {
			for i := range 3 {
				w.at(start + float64(i))
			}
			w.wantProblem("after two further ticks", "")
			w.at(start + 3)
			w.wantProblem("after three", text)
			w.finish(session, nil)
			w.wantProblem("after its end", "")
		}
	}
}

func TestAScheduleThatIsNotInForceIsAProblem(t *testing.T) {
	w := newWorld(t)
	stop := w.startNode("vm1", "shop", "1", "backup", "both")
	w.wantProblem("before the sweeper has stored them", "")
	w.startNode("vm2", "shop", "2", "report", "both")
	w.at(0)
	w.at(9)
	w.wantProblem("at first", "Schedule backup of node vm1 is not in force. Detail:Node vm2 decides")
	w.want("early", w.problems()[0].Early, true)
	w.at(10)
	w.want("early after 10 minutes", w.problems()[0].Early, false)
	stop()
	w.startNode("vm3", "vm3", "1", "backup", "both")
	w.at(10)
	w.wantProblem("with another app", "Schedule both of node vm3 is not in force. Detail:Another app")
}

func TestAReloadBeginsARollout(t *testing.T) {
	var c Checker
	d, _ := queuecontrol.Private.Definition(minutely("a"))
	c.sets = map[string][]schedulestore.ScheduleDefinition{"old": {d}}
	nodes := []nodestore.NodeInfo{{App: "shop", Revision: "1", ScheduleSet: "old"}, {App: "shop", Revision: "2", ScheduleSet: "new", SchedulesSince: noon}}
	if got := c.Problems(nil, nodes, noon.Add(time.Minute)); len(got) != 1 || !got[0].Early {
		t.Errorf("got %+v", got)
	}
}

func TestAScheduleWithoutItsAppIsAProblem(t *testing.T) {
	w := newWorld(t)
	stop := w.startNode("n", "shop", "1", "a")
	w.at(0)
	var watcher Checker
	watch := func() int {
		found, err := watcher.Check(t.Context(), w.client, []queue.ScheduleInfo{w.info("a")}, nil)
		w.must(err)
		return len(found)
	}
	watch()
	stop()
	w.wantProblem("without any node", "")
	w.startNode("n2", "renamed", "1", "a")
	w.wantProblem("at a first look", "its app shop has no live node")
	w.at(2)
	w.want("problems", watch(), 1)
	w.wantProblem("the advice", "kelpie schedules remove a")
	w.must(w.client.RemoveSchedule(t.Context(), "a"))
	w.at(2)
	w.wantProblem("after the removal", "")
}

func TestAWatcherAllowsForARestartAndANewSweeper(t *testing.T) {
	var c Checker
	all, other := []queue.ScheduleInfo{{Schedule: minutely("a"), App: "shop", Overdue: time.Hour}}, nodestore.NodeInfo{Sweeper: true, Since: noon}
	c.Problems(all, []nodestore.NodeInfo{other, {App: "shop"}}, noon)
	if got := c.Problems(all, []nodestore.NodeInfo{other}, noon.Add(time.Minute)); len(got) > 0 {
		t.Errorf("within a minute: %+v", got)
	}
	if got := c.Problems(all, []nodestore.NodeInfo{other}, noon.Add(2*time.Minute)); !strings.Contains(fmt.Sprint(got), "is overdue") {
		t.Errorf("later: %+v", got)
	}
}
