package agent

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/features/queuecontrol"
	"github.com/kelpiehq/kelpie/internal/rules/cronqueue"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/schedulestore"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
)

// replay lets a real agent and a real node work through the minutes of an hour that has just passed.
// The test stands in for the agent's clock and for the sweeper, so a minute takes no time. A proxy
// between the two can answer each call with a status.
type replay struct {
	*host
	hour   time.Time
	status atomic.Int64 // 0 lets calls pass
	fired  map[string]int64
}

func newReplay(t *testing.T) *replay {
	r := &replay{host: newSite(t).host("web1"), hour: time.Now().UTC().Truncate(time.Hour).Add(-time.Hour), fired: map[string]int64{}}
	target := must(url.Parse(r.url))
	proxy := &httputil.ReverseProxy{
		Rewrite:      func(p *httputil.ProxyRequest) { p.SetURL(&url.URL{Scheme: target.Scheme, Host: target.Host}) },
		ErrorHandler: func(w http.ResponseWriter, _ *http.Request, _ error) { w.WriteHeader(http.StatusBadGateway) },
	}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, request *http.Request) {
		if status := r.status.Load(); status != 0 {
			w.WriteHeader(int(status))
			return
		}
		proxy.ServeHTTP(w, request)
	}))
	t.Cleanup(server.Close)
	r.url = server.URL + target.Path
	return r
}

// each returns a line that is due in each minute of the hour, and notes its tick in the file NAME.
func (r *replay) each(name, options, script string) string {
	return fmt.Sprintf("CRON_TZ=UTC\n# kelpie: name=%s expires=5h %s\n0-59 %d %d %d * cd %s; echo $KELPIE_JOB_DUE_AT >>%[1]s; %[7]s\n",
		name, options, r.hour.Hour(), r.hour.Day(), r.hour.Month(), r.dir, script)
}

func (r *replay) boot(changes ...func(*Agent)) {
	r.start(append(changes, func(a *Agent) {
		a.times.retry, a.times.poll = 20*time.Millisecond, 50*time.Millisecond
		a.times.forJob, a.times.forSweeper, a.times.startWithin = time.Millisecond, 50*time.Millisecond, 5*time.Hour
	})...)
	testkit.Eventually(r, "the agent has read its files", func() bool { return r.agent.applied.Load() != nil && r.read("status") != "" })
}

// connect waits for the schedules, and until the agent has a list of the paused lines.
func (r *replay) connect(schedules string) {
	r.boot()
	r.awaitSchedules(schedules)
	testkit.Eventually(r, "the agent has saved the pauses", func() bool { return strings.Contains(r.read("state/journal/pauses.json"), `"all":false`) })
}

// answer makes all calls end with a status, or with 0 lets them pass. It waits until the agent has noticed that.
func (r *replay) answer(status int) {
	r.status.Store(int64(status))
	testkit.Eventually(r, "the polls have changed", func() (hasChanged bool) {
		r.agent.update(func() { hasChanged = (r.agent.status.Error != "") == (status != 0) })
		return hasChanged
	})
}

func (r *replay) tick(minute int) time.Time { return r.hour.Add(time.Duration(minute) * time.Minute) }

// fire does what the sweeper does for a tick, and returns the id of the job.
func (r *replay) fire(name string, minute int) string {
	record := must(schedulestore.Of(r.jobs).Schedule(r.Context(), name+".web1"))
	id := fmt.Sprint(name, "-", minute, "-", rand.Uint32())
	tick := schedulestore.Tick{ScheduleDefinition: record.ScheduleDefinition, After: r.fired[name], At: r.tick(minute).UnixMilli(), JobID: id, Anyway: true}
	testkit.Eventually(r, "the tick has fired", func() bool { // the node's own sweeper may write its epoch in between
		epoch, _ := store.Of(r.jobs).Redis.HGet(r.Context(), store.Of(r.jobs).Keys.Of(record.Queue, "meta"), "epoch").Int64()
		results, err := schedulestore.Of(r.jobs).Fire(r.Context(), record.Queue, max(epoch, 1), []schedulestore.Tick{tick})
		if err == nil {
			r.fired[name] = results[0].Last
		}
		return err == nil
	})
	return id
}

// forget makes Redis lose the history of the schedules, as a restore does.
func (r *replay) forget() {
	testkit.Check(r, store.Of(r.jobs).Redis.Del(r.Context(), store.Of(r.jobs).Keys.Of(cronqueue.Of("web1"), "fired")).Err())
	clear(r.fired)
}

// minutes returns the ticks that a line has started, in their order.
func (r *replay) minutes(name string) (all []int) {
	for text := range strings.FieldsSeq(r.read(name)) {
		all = append(all, must(time.Parse(time.RFC3339, text)).Minute())
	}
	return all
}

func (r *replay) awaitMinutes(name string, want ...int) {
	r.Helper()
	testkit.Eventually(r, fmt.Sprint(name, " has run at ", want), func() bool { return slices.Equal(r.minutes(name), want) })
}

func (r *replay) awaitIdle() {
	testkit.Eventually(r, "no line runs", func() (isIdle bool) {
		r.agent.update(func() { isIdle = r.agent.open == 0 })
		return isIdle
	})
}

func (r *replay) runs(name string) []queue.ScheduleRun {
	return must(r.jobs.Schedule(r.Context(), name+".web1")).Runs
}

func TestLinesStartInAnOutageAndAreReportedAfterwards(t *testing.T) {
	t.Parallel()
	r := newReplay(t)
	r.write("tabs/a", r.each("a", "overlap=allow", "echo hello; [ $(wc -l <a) != 2 ]"))
	r.connect("a.web1")
	r.answer(http.StatusServiceUnavailable)
	for minute := 1; minute <= 4; minute++ {
		r.agent.tick(r.tick(minute))
		testkit.Eventually(t, "the line has started", func() bool { return len(r.minutes("a")) == minute })
		r.awaitIdle()
	}
	late := r.fire("a", 4)
	r.answer(0)
	r.await(late, queue.Completed)
	if got := r.output(late); !strings.HasPrefix(got, "kelpie: the host has started this run at ") || !strings.HasSuffix(got, "\nhello\n") {
		t.Errorf("the job that has adopted the run has the output %q", got)
	}
	testkit.Eventually(t, "the failure is reported", func() bool {
		return slices.ContainsFunc(r.runs("a"), func(run queue.ScheduleRun) bool { return run.Tick.Equal(r.tick(2)) && run.State == queue.Dead })
	})
	if slices.ContainsFunc(r.runs("a"), func(run queue.ScheduleRun) bool { return !run.StartedByHost }) {
		t.Errorf("the runs are %+v", r.runs("a"))
	}
	r.awaitMinutes("a", 1, 2, 3, 4)
	r.await(must(queuecontrol.Private.RunSchedule(t.Context(), r.jobs, "a.web1", r.tick(4), nil)), queue.Completed)
	r.awaitMinutes("a", 1, 2, 3, 4, 4)
}

func TestTheClockStartsNothingWhileNodesAnswer(t *testing.T) {
	t.Parallel()
	for _, status := range []int{0, http.StatusUnauthorized, http.StatusForbidden, http.StatusTooManyRequests} {
		r := newReplay(t)
		r.write("tabs/a", r.each("a", "", ":"))
		r.connect("a.web1")
		r.answer(status)
		r.agent.tick(r.tick(1))
		r.answer(0)
		r.await(r.fire("a", 2), queue.Completed)
		r.awaitMinutes("a", 2)
	}
}

func TestAPauseOutlastsAnOutageAndARestartOfTheAgent(t *testing.T) {
	t.Parallel()
	r := newReplay(t)
	r.write("tabs/a", r.each("a", "", ":")+r.each("b", "", ":")+r.each("c", "on=any", ":"))
	r.connect("a.web1 b.web1 c")
	testkit.Check(t, r.jobs.PauseSchedule(t.Context(), "b.web1"))
	testkit.Eventually(t, "the pause has reached the host", func() bool { return strings.Contains(r.read("state/journal/pauses.json"), `"b"`) })
	r.answer(http.StatusBadGateway)
	r.agent.tick(r.tick(1))
	r.awaitMinutes("a", 1)
	r.stop()
	r.boot()
	r.answer(http.StatusBadGateway)
	r.agent.tick(r.tick(1))
	r.agent.tick(r.tick(2))
	r.awaitMinutes("a", 1, 2)
	r.stop()
	if got := r.read("b") + r.read("c"); got != "" {
		t.Errorf("the paused line or the shared line has run: %s", got)
	}
}

func TestWithoutAListOfPausesTheClockStartsNothing(t *testing.T) {
	t.Parallel()
	for name, prepare := range map[string]func(*replay){
		"no node has ever answered": func(r *replay) { r.status.Store(http.StatusBadGateway); r.boot() },
		"the queue is paused": func(r *replay) {
			r.connect("a.web1")
			r.await(r.fire("a", 0), queue.Completed)
			testkit.Check(r, r.jobs.Pause(r.Context(), "kelpie.cron.web1"))
			testkit.Eventually(r, "the pause has reached the host", func() bool { return r.agent.pauses.Load().All })
		},
		"the token was revoked": func(r *replay) { r.connect("a.web1"); r.answer(http.StatusUnauthorized) },
	} {
		r := newReplay(t)
		r.write("tabs/a", r.each("a", "", ":"))
		prepare(r)
		r.answer(http.StatusBadGateway)
		r.agent.tick(r.tick(1))
		r.stop()
		if slices.Contains(r.minutes("a"), 1) {
			t.Errorf("%s: the line has run", name)
		}
	}
}

func TestATickBehindAnOpenRunIsSkippedOnlyInAnOutage(t *testing.T) {
	t.Parallel()
	for status, want := range map[int][]int{0: {1, 2, 4}, http.StatusBadGateway: {1, 4}} {
		r := newReplay(t)
		r.write("tabs/a", r.each("a", "overlap=skip", untilGo))
		r.connect("a.web1")
		first := r.fire("a", 1)
		r.awaitMinutes("a", 1)
		r.answer(status)
		r.agent.tick(r.tick(2)) // while nodes answer, the clock of the host is just ahead
		r.agent.tick(r.tick(3))
		r.answer(0)
		r.write("go", "")
		r.await(first, queue.Completed)
		r.fire("a", 2)
		r.await(r.fire("a", 4), queue.Completed)
		r.awaitMinutes("a", want...)
	}
}

func TestARestoreRepeatsNoTick(t *testing.T) {
	t.Parallel()
	r := newReplay(t)
	r.write("tabs/a", r.each("a", "", ":"))
	r.connect("a.web1")
	r.await(r.fire("a", 1), queue.Completed)
	r.stop()
	r.forget()
	again := r.fire("a", 1)
	r.boot()
	r.await(again, queue.Completed)
	r.awaitMinutes("a", 1)
}

func TestARunOfAKilledAgentHasAnUnknownResult(t *testing.T) {
	t.Parallel()
	r := newReplay(t)
	r.write("tabs/a", r.each("a", "", untilGo))
	r.connect("a.web1")
	id := r.fire("a", 1)
	r.awaitMinutes("a", 1)
	atKill := r.read("state/journal/a.web1.runs") // the start is on the disk before the program runs
	r.answer(http.StatusBadGateway)
	r.agent.work.stopReporting(errStops)
	r.agent.Abort()
	<-r.ended
	r.write("state/journal/a.web1.runs", atKill)
	r.status.Store(0)
	r.boot()
	if got := r.await(id, queue.Dead).Errors[0]; got.Reason != queue.ReasonStalled || !strings.Contains(got.Error, "died during the run") {
		t.Errorf("the error is %+v", got)
	}
	r.awaitMinutes("a", 1)
}

func TestABadJournalIsAFaultAndStopsNoLine(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct{ file, text, fault string }{
		"it is cut":           {"state/journal/a.web1.runs", `{"runs":[{"tick":`, "was damaged"},
		"it is empty":         {"state/journal/a.web1.runs", "", "was damaged"},
		"it has null bytes":   {"state/journal/a.web1.runs", "\x00\x00\x00", "was damaged"},
		"it has a null entry": {"state/journal/a.web1.runs", `{"runs":[null]}`, "was damaged"},
		"it cannot be saved":  {"state/journal", "a file in place of the folder", "cannot write its journal"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := newReplay(t)
			testkit.Check(t, os.MkdirAll(r.path(tt.file[:strings.LastIndex(tt.file, "/")]), 0o700))
			r.write(tt.file, tt.text)
			r.write("tabs/a", r.each("a", "", ":"))
			r.boot()
			r.awaitFault(tt.fault)
			r.await(r.fire("a", 1), queue.Completed)
		})
	}
}

func TestLateRunsKeepTheOrderOfTheirFile(t *testing.T) {
	t.Parallel()
	r := newReplay(t)
	r.write("tabs/a", r.each("dump", "", untilGo+"; echo whole >file")+r.each("upload", "", "cat file"))
	r.connect("dump.web1 upload.web1")
	r.stop()
	upload, dump := r.fire("upload", 52), r.fire("dump", 50)
	r.start()
	r.awaitMinutes("dump", 50)
	r.await(upload, queue.Active)
	r.write("go", "")
	r.await(dump, queue.Completed)
	r.awaitOutput(upload, "whole\n")
}

var mixes = flag.Int("mixes", 4, "random mixes of outages, kills and restores to play")

// TestNoMixOfFaultsRunsATickTwice also wants each tick of an outage to run.
func TestNoMixOfFaultsRunsATickTwice(t *testing.T) {
	t.Parallel()
	for seed := range *mixes {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			playMix(newReplay(t), rand.New(rand.NewPCG(uint64(seed), 2)))
		})
	}
}

func playMix(r *replay, random *rand.Rand) {
	const minutes = 14
	r.write("tabs/a", r.each("a", "overlap=allow", "[ $(wc -l <a) != 3 ]"))
	r.connect("a.web1")
	isDown := false
	for minute := 1; minute <= minutes; minute++ {
		switch random.IntN(6) {
		case 0, 1:
			isDown = !isDown
			r.answer(map[bool]int{true: http.StatusBadGateway}[isDown])
		case 2: // the agent ends at once, and sends no further result
			r.agent.work.stopReporting(errStops)
			r.agent.Abort()
			<-r.ended
			r.boot()
		case 3:
			r.forget()
			r.fire("a", random.IntN(minute))
		}
		if !isDown || random.IntN(2) == 0 { // a host that is only cut off gets its job later
			r.fire("a", minute)
		}
		r.agent.tick(r.tick(minute))
		testkit.Eventually(r, fmt.Sprint("the tick ", minute, " has started"), func() bool { return slices.Contains(r.minutes("a"), minute) })
	}
	r.answer(0)
	r.await(r.fire("a", minutes+1), queue.Completed)
	r.stop()
	if all := slices.Sorted(slices.Values(r.minutes("a"))); len(slices.Compact(slices.Clone(all))) != len(all) {
		r.Errorf("the line has run at %v", all)
	}
}
