package agent

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/croncmd/unit"
	"github.com/kelpiehq/kelpie/internal/features/queuecontrol"
	"github.com/kelpiehq/kelpie/internal/features/scheduler"
	"github.com/kelpiehq/kelpie/internal/store/nodestore"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
)

func TestAProgressBarPushesNoLineOutOfTheOutput(t *testing.T) {
	t.Parallel()
	h := newSite(t).host("web1")
	h.write("bar.sh", `bar() { seq -f 'copied %50g' "$1" "$2" | tr '\n' '\r'; echo; }
echo begins; bar 1 6000; echo warning; bar 6001 12000; echo no space; exit 23`)
	h.write("tabs/a", h.line("name=copy", "sh "+h.path("bar.sh")))
	id := h.start().run("copy.web1")
	h.await(id, queue.Dead)
	lastState := func(n int) string { return fmt.Sprintf("copied %50d", n) }
	if got := h.output(id); got != "begins\n"+lastState(6000)+"\nwarning\n"+lastState(12000)+"\nno space\n" {
		t.Errorf("output %.500q", got)
	}
}

func TestAFailedRunHasItsOutputAndNamesTheCause(t *testing.T) {
	t.Parallel()
	h := newSite(t).host("web1")
	h.write("tabs/a", h.line("name=backup", "echo dumping; "+untilGo+"; echo password; seq 2; echo no database >&2; exit 1"))
	id := h.start().run("backup.web1")
	h.awaitOutput(id, "dumping\n")
	if got := unit.ReadStatus(h.path("status")); !slices.Equal(got.Runs, []string{"backup"}) || got.Variables != h.agent.client.Load().digest {
		t.Errorf("status %+v", got)
	}
	h.write("go", "")
	h.await(id, queue.Dead)
	p := scheduler.CheckOne(t.Context(), h.jobs, must(h.jobs.Schedule(t.Context(), "backup.web1")))
	if p.Title != "backup failed on web1." || !strings.Contains(p.Detail, "“exit 1 ("+h.path("tabs/a")+":2)”") {
		t.Errorf("problem %+v", p)
	}
	if got := h.output(id); got != "dumping\npassword\n1\n2\nno database\n" || h.job(id).Errors[0].Error != "exit 1 ("+h.path("tabs/a")+":2)" {
		t.Errorf("output %q, error %q", got, h.job(id).Errors[0].Error)
	}
	for token, isRefused := range map[string]bool{"read": true, "payload": true, "all": false} {
		err := h.clientOf(token).call(t.Context(), request{method: http.MethodGet, path: "/queues/kelpie.cron.web1/jobs/" + id + "/output"})
		if hasStatus(err, http.StatusForbidden) != isRefused {
			t.Errorf("the token %s reads the output: %v", token, err)
		}
	}
}

func TestAJobChoosesOnlyWhichLineRunsAndWhen(t *testing.T) {
	t.Parallel()
	h := newSite(t).host("web1")
	h.write("tabs/a", h.line("name=a", "{ env; cat; } >>seen%own input"))
	h.start().awaitSchedules("a.web1")
	forged := queue.Request{Kind: "a", Payload: []byte(`"touch forged"`)}
	forged.Queue, forged.Meta = "kelpie.cron.web1", queue.Meta{}.With("schedule", "a.web1").With("shell", "forged")
	ofOther := queue.Schedule{Name: "other", Cron: "@yearly", Job: forged}
	testkit.Check(t, h.jobs.SetSchedule(t.Context(), ofOther))
	for _, id := range []string{must(h.jobs.Enqueue(t.Context(), forged)), h.run("other")} {
		if got := h.await(id, queue.Dead).Errors[0].Error; !strings.Contains(got, "only its schedule") || h.read("seen") != "" {
			t.Errorf("error %q, and the program has seen %q", got, h.read("seen"))
		}
	}
	ofOther.Name = "a.web1"
	testkit.Check(t, h.jobs.SetSchedule(t.Context(), ofOther))
	h.await(must(queuecontrol.Private.RunSchedule(t.Context(), h.jobs, "a.web1", time.Unix(365*86400, 0), nil)), queue.Completed)
	seen := h.read("seen")
	if strings.Contains(seen, "forged") || strings.Contains(seen, h.tokens["web1"]) || !strings.HasSuffix(seen, "\nown input\n") ||
		!strings.Contains(seen, "KELPIE_JOB_DUE_AT=1971-01-01T00:00:00Z\n") {
		t.Errorf("the program has seen %s", seen)
	}
}

func TestTheTokenOfAHostDoesNothingOutsideItsQueues(t *testing.T) {
	t.Parallel()
	h := newSite(t).host("web1")
	h.write("tabs/a", h.line("name=a", ":")+h.line("name=b on=any", ":"))
	h.start().awaitSchedules("a.web1 b")
	own := schedule{Cron: "@daily", Queue: "kelpie.cron.db1", Kind: "a", Overlap: "skip", Expect: "off", Expires: "1h", Retention: "1h", MaxAttempts: 1}
	foreign := own
	foreign.Queue = "default"
	for _, r := range []request{
		{method: "POST", path: "/lease", in: map[string]any{"queues": []string{"kelpie.cron.web1"}}},
		{method: "POST", path: "/lease", in: map[string]any{"queues": []string{"kelpie.cron"}}},
		{method: "POST", path: "/schedules/a.web1/run"},
		{method: "POST", path: "/schedules/b/pause"},
		{method: "DELETE", path: "/schedules/a.web1"},
		{method: "PUT", path: "/schedules/a.web1", in: own},
		{method: "PUT", path: "/schedules/new", in: foreign},
		{method: "PUT", path: "/apps/cron.web1/schedules", in: syncRequest{Revision: "1", Force: true, Schedules: []schedule{}}},
		{method: "PATCH", path: "/queues/kelpie.cron.web1", in: map[string]any{"paused": true}},
		{method: "POST", path: "/queues/default/jobs", in: map[string]any{"kind": "echo"}},
		{method: "POST", path: "/nodes/first/drain"},
	} {
		if err := h.clientOf("db1").call(t.Context(), r); !hasStatus(err, http.StatusForbidden) && !strings.Contains(fmt.Sprint(err), "no such") {
			t.Errorf("%s %s: %v", r.method, r.path, err)
		}
	}
	h.awaitSchedules("a.web1 b")
}

func TestACancelAndATimeoutStopTheProgram(t *testing.T) {
	t.Parallel()
	h := newSite(t).host("web1")
	const script = `trap 'echo stopped >>stops; exit' TERM; echo ready; while :; do sleep 0.05; done 2>/dev/null`
	h.write("tabs/a", h.line("name=a", script)+h.line("name=b timeout=3s", script))
	cancelled, timedOut := h.start().run("a.web1"), h.run("b.web1")
	h.awaitOutput(cancelled, "ready\n")
	must(h.jobs.Cancel(t.Context(), "kelpie.cron.web1", cancelled))
	h.await(cancelled, queue.Cancelled)
	h.await(timedOut, queue.Dead)
	testkit.Eventually(t, "both have got SIGTERM", func() bool { return h.read("stops") == "stopped\nstopped\n" })
}

func TestARunOutlivesItsNodeAndDelaysNoDrain(t *testing.T) {
	t.Parallel()
	h := newSite(t).host("web1")
	second, _ := h.startNode("second")
	h.url += "," + second
	h.write("tabs/a", h.line("name=a", "echo begin | tee -a runs; "+untilGo+"; echo end"))
	id := h.start().run("a.web1")
	h.awaitOutput(id, "begin\n")
	first := func() nodestore.NodeInfo { return must(nodestore.Of(h.jobs).Nodes(t.Context()))[0] }
	testkit.Eventually(t, "the node counts the run", func() bool { return first().Active == 1 })
	testkit.Check(t, nodestore.Of(h.jobs).DrainNodes(t.Context(), first().Session))
	testkit.Eventually(t, "the node is drained", func() bool { return first().Draining && first().Active == 0 })
	testkit.Check(t, h.stopNode())
	h.write("go", "")
	h.await(id, queue.Completed)
	if h.output(id) != "begin\nend\n" || h.read("runs") != "begin\n" {
		t.Errorf("output %q, runs %q", h.output(id), h.read("runs"))
	}
}

func TestAResultIsRepeatedUntilRedisAnswers(t *testing.T) {
	t.Parallel()
	server := redistest.Dedicated(t, redistest.WithAOF("always"))
	h := siteOn(t, server).host("web1")
	h.write("tabs/a", h.line("name=a", "echo begin; "+untilGo+"; echo end"))
	id := h.start().run("a.web1")
	h.awaitOutput(id, "begin\n")
	server.Kill()
	h.write("go", "")
	testkit.Eventually(t, "the run has ended, and polls fail", func() bool {
		status := unit.ReadStatus(h.path("status"))
		return len(status.Runs) == 0 && status.Error != ""
	})
	server.Restart()
	h.await(id, queue.Completed)
	h.awaitOutput(id, "begin\nend\n")
}

func TestARunThatHasLostItsLeaseFinishesAlone(t *testing.T) {
	t.Parallel()
	h := newSite(t).host("web1")
	h.write("tabs/a", h.line("name=a overlap=skip", "echo begin >>runs; "+untilGo+"; echo end >>runs"))
	h.start(func(a *Agent) { a.times.lease, a.times.heartbeat = 3*time.Second, time.Hour })
	h.await(h.run("a.web1"), queue.Dead)
	next := h.run("a.web1")
	testkit.Eventually(t, "the agent does not ask for the line", func() bool { return !slices.Contains(h.agent.kinds("kelpie.cron.web1"), "a") })
	h.await(next, queue.Waiting)
	h.write("go", "")
	h.await(next, queue.Completed)
	if got := h.read("runs"); got != "begin\nend\nbegin\nend\n" {
		t.Errorf("runs %q", got)
	}
}

func TestAStopGivesRunsTheirTimeAndReportsTheRest(t *testing.T) {
	t.Parallel()
	h := newSite(t).host("web1")
	h.write("tabs/a", h.line("name=short", "echo ready; "+untilGo)+h.line("name=long", "echo ready | tee -a runs; sleep 1000"))
	short, long := h.start().run("short.web1"), h.run("long.web1")
	h.awaitOutput(short, "ready\n")
	h.awaitOutput(long, "ready\n")
	h.agent.Stop()
	h.write("go", "")
	h.await(short, queue.Completed)
	h.agent.Abort() // as after 25 s
	<-h.ended
	if r := h.job(long); r.State != queue.Dead || !strings.Contains(r.Errors[0].Error, "the agent was stopped") {
		t.Errorf("the long run: %+v", r)
	}
	missed := h.run("short.web1") // as in a reboot
	h.start().await(missed, queue.Completed)
	if got := h.read("runs"); got != "ready\n" {
		t.Errorf("the long run was repeated: %q", got)
	}
}

func TestAReplacedAgentWorksOnUntilNoRunOrPipeIsOpen(t *testing.T) {
	t.Parallel()
	h := newSite(t).host("web1")
	h.write("tabs/a", h.line("name=daemon", "("+untilGo+") &")+h.line("name=other", ":"))
	h.start().await(h.run("daemon.web1"), queue.Completed)
	h.agent.StopWhenIdle()
	h.await(h.run("other.web1"), queue.Completed)
	h.write("go", "")
	<-h.ended
}

func TestAnEditBeforeATickCountsForIt(t *testing.T) {
	t.Parallel()
	h := newSite(t).host("web1")
	h.write("tabs/a", h.line("name=a", "echo old"))
	h.start(func(a *Agent) { a.times.look = time.Second }).awaitSchedules("a.web1")
	h.write("tabs/a", h.line("name=a", "echo new"))
	h.awaitOutput(h.run("a.web1"), "new\n")
}

func TestATickReplacesTheRunThatStillWaits(t *testing.T) {
	t.Parallel()
	h := newSite(t).host("web1")
	often := queue.Schedule{Name: "a.web1", Cron: "@every 1s", Expect: queue.ExpectAuto, Job: queue.Request{Kind: "a"}}
	often.Job.Queue = "kelpie.cron.web1"
	testkit.Check(t, h.jobs.SetSchedule(t.Context(), often))
	counts := func() queue.QueueInfo {
		q, _ := h.jobs.Queue(t.Context(), often.Job.Queue)
		return q
	}
	testkit.Eventually(t, "three runs are replaced", func() bool { return counts().Cancelled >= 3 })
	p := scheduler.CheckOne(t.Context(), h.jobs, must(h.jobs.Schedule(t.Context(), "a.web1")))
	if counts().Waiting > 1 || p.Title != "" {
		t.Errorf("%d runs wait, and the problem is %q", counts().Waiting, p.Title)
	}
	var jobs []job
	poll := request{method: "POST", path: "/lease", out: &jobs, in: map[string]any{"queues": []string{often.Job.Queue}, "wait": "5s", "lease": "1h"}}
	testkit.Eventually(t, "a run has started", func() bool { return h.clientOf("web1").call(t.Context(), poll) == nil && len(jobs) == 1 })
	before := counts().Totals.Enqueued
	testkit.Eventually(t, "two more ticks have fired", func() bool { return counts().Totals.Enqueued >= before+2 })
	var answers []struct{ Status string }
	testkit.Check(t, h.clientOf("web1").call(t.Context(), request{method: "POST", path: "/lease/heartbeat", out: &answers, in: []map[string]any{{"lease": jobs[0].Lease}}}))
	if answers[0].Status != "ok" {
		t.Errorf("the run that has started is %s", answers[0].Status)
	}
}
