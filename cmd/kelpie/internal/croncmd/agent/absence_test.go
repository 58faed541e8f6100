package agent

import (
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/croncmd/statedir"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
)

func TestABlankFileIsAFaultAndKeepsItsSchedules(t *testing.T) {
	t.Parallel()
	for blank, isShared := range map[string]bool{"": false, "\ufeff \r\n": true} {
		h := newSite(t).host("web1")
		h.write("tabs/a", h.line("name=a", ":"))
		h.write("tabs/b", h.line("name=b", ":"))
		h.start(func(a *Agent) { a.IsShared = isShared }).awaitSchedules("a.web1 b.web1")
		h.write("tabs/a", blank)
		h.awaitFault("tabs/a: has become blank")
		h.awaitSchedules("a.web1 b.web1 crontab.web1")
		h.write("tabs/a", "# no longer needed\n")
		h.awaitSchedules("b.web1")
		h.write("tabs/placeholder", "")
		h.write("tabs/c", h.line("name=c", ":"))
		h.awaitSchedules("b.web1 c.web1")
		testkit.Check(t, os.Remove(h.path("tabs/placeholder")))
		testkit.Check(t, os.Remove(h.path("tabs/b")))
		h.awaitSchedules("c.web1")
	}
}

func TestAnAgentRemovesNoScheduleOfAFileThatItWasNotGiven(t *testing.T) {
	t.Parallel()
	h := newSite(t).host("web1")
	h.write("tabs/shop", h.line("name=shop", ":"))
	h.write("blog", h.line("name=blog", ":"))
	h.start().awaitSchedules("shop.web1")
	h.stop()
	h.start(func(a *Agent) { a.Host.Paths = []string{h.path("blog")} }).awaitSchedules("blog.web1 shop.web1")
}

// bootAs starts the agent of web1 on a system that has another name now.
func (r *replay) bootAs(name statedir.Host, change ...func(*Agent)) {
	r.boot(append(change, func(a *Agent) {
		a.Folder, a.Name, a.Host.NamesForOn = statedir.Dir{Path: r.path("state")}, name, a.namesForOn
	})...)
}

func TestAHostInDoubtRunsItsLinesByTheClockAndKeepsItsPauses(t *testing.T) {
	t.Parallel()
	r := newReplay(t)
	r.write("tabs/a", r.each("a", "", ":")+r.each("b", "", ":")+r.each("c", "on=web1", ":"))
	r.connect("a.web1 b.web1 c.web1")
	r.stop()
	testkit.Check(t, r.jobs.PauseSchedule(t.Context(), "b.web1"))
	r.bootAs(statedir.Host{Name: "web1", Present: "ip-7", InDoubt: true})
	r.awaitProblem("agent:ip-7:renamed The host ip-7 was called web1")
	testkit.Eventually(t, "the pause has reached the host", func() bool { return strings.Contains(r.read("state/journal/pauses.json"), `"b"`) })
	job := r.fire("a", 1)
	r.agent.tick(r.tick(1))
	r.awaitMinutes("a", 1)
	testkit.Check(t, r.jobs.Pause(t.Context(), "kelpie.cron.web1"))
	testkit.Eventually(t, "the pause of the queue has reached the host", func() bool { return r.agent.pauses.Load().All })
	r.agent.tick(r.tick(2))
	testkit.Check(t, r.jobs.Resume(t.Context(), "kelpie.cron.web1"))
	if state, names := r.job(job).State, r.names(); state != queue.Waiting || names != "a.web1 b.web1 c.web1" {
		t.Errorf("the job of the former name is %s, and the schedules are %s", state, names)
	}

	testkit.Check(t, r.agent.Folder.Decide("web1", "ip-7"))
	r.await(job, queue.Completed)
	r.awaitMinutes("a", 1)
	if got := r.read("b") + r.read("c"); got != "" {
		t.Errorf("the paused line or the line of the former name has run: %s", got)
	}
	r.await(r.fire("c", 3), queue.Completed)

	testkit.Check(t, r.agent.Folder.Decide("ip-7", "ip-7"))
	<-r.ended // so that an agent of the new host can start
}

func TestARenamedHostWhoseTokenHasOnlyTheNewQueueKeepsRunning(t *testing.T) {
	t.Parallel()
	r := newReplay(t)
	r.write("tabs/a", r.each("a", "", ":"))
	r.connect("a.web1")
	r.stop()
	r.tokens["web1"] = r.tokens["web2"]
	r.bootAs(statedir.Host{Name: "web1", Present: "web2"})
	r.awaitProblem("agent:web2:renamed")
	r.agent.tick(r.tick(1))
	r.awaitMinutes("a", 1)
}

func TestATickThatIsSkippedBehindTheJobOfAnEndedRunStillStarts(t *testing.T) {
	t.Parallel()
	r := newReplay(t)
	r.write("tabs/a", r.each("a", "overlap=skip", ":"))
	r.connect("a.web1")
	r.answer(http.StatusServiceUnavailable)
	r.agent.tick(r.tick(1))
	r.awaitMinutes("a", 1)
	r.awaitIdle()
	late := r.fire("a", 1) // the sweeper skips the tick 2 behind this job
	r.answer(0)
	r.await(late, queue.Completed)
	r.awaitMinutes("a", 1, 2)
}

func TestATickWaitsForTheLateRunOfItsOwnLine(t *testing.T) {
	t.Parallel()
	for _, isShared := range []bool{false, true} {
		r := newReplay(t)
		r.write("tabs/a", r.each("a", "", untilGo))
		r.boot(func(a *Agent) { a.IsShared = isShared })
		r.awaitSchedules("a.web1")
		r.fire("a", 1)
		r.awaitMinutes("a", 1)
		next := r.fire("a", 30)
		r.await(next, queue.Active)
		testkit.Eventually(t, "the next run waits", func() (isWaiting bool) {
			r.agent.update(func() { isWaiting = len(r.agent.late) == 2 })
			return isWaiting
		})
		time.Sleep(5 * r.agent.times.retry) // longer than a run waits for the jobs of other lines
		r.awaitMinutes("a", 1)
		r.write("go", "")
		r.awaitMinutes("a", 1, 30)
	}
}

func TestASharedLineOfTheLastReleaseGetsTheNewDefaultWithoutAFault(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	newer, older := s.host("web1"), s.host("web2")
	write := func(h *host, options string, age time.Duration) {
		h.write("tabs/a", "# kelpie: name=a on=any "+options+"\n@yearly true\n# kelpie: name=own\n@yearly true\n")
		modified := time.Now().Truncate(24 * time.Hour).Add(-age)
		testkit.Check(t, os.Chtimes(h.path("tabs/a"), modified, modified))
	}
	write(newer, "overlap=skip", time.Hour) // as release 1.9 reads the file without the option
	newer.start().awaitSchedules("a own.web1")
	newer.stop()
	write(older, "", 2*time.Hour)
	syncer := newSyncer(older.start().agent)
	s.awaitSchedules("a own.web1 own.web2")
	lines := older.agent.applied.Load()
	if fault, err := syncer.syncShared(lines.all[0], lines); fault != "" || err != nil {
		t.Errorf("the host with the older file has the fault %q, %v", fault, err)
	}
	write(newer, "", time.Hour)
	newer.start()
	testkit.Eventually(t, "runs may overlap", func() bool { return must(s.jobs.Schedule(t.Context(), "a")).Overlap == queue.OverlapAllow })
}
