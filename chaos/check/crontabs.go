package check

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/chaos/internal/evidence"
)

// After a chaos run, this file judges crontabs as an operator would: did each tick (scheduled time) run once, and
// was somebody told if it did not? It does not ask Kelpie what ran. It reads what the programs of the crontab have
// recorded, and the messages that Kelpie has sent to the operator. An all-clear is the message that a problem has
// ended.
//
// Suppose that the entry dump on web1 fails at 01:00, and succeeds at 01:01. The tick 01:01 is fine. The tick 01:00
// is fine only if a message names dump and web1. An all-clear for that message is fine from 01:01 on.

// crontabRule is the name of the invariant.
const crontabRule = "crontabs"

// filesKey is the key of the problem that lists the faults of crontab files.
const filesKey = "line:crontab"

const (
	// A gap is a series of ticks without a run. A gap under shortGap goes into the daily summary, so that a reboot
	// wakes nobody. A gap is settled after settledWithin, when its host has had time to report. The values come
	// from the manual and not from Kelpie's code, because that code is what is judged.
	shortGap, settledWithin = 3 * time.Minute, 4 * time.Minute
	// endSlop is a tolerance in µs. A program records the end of its run in whole seconds, and Kelpie learns of the
	// end a moment later.
	endSlop = 2 * second
)

// cronSeries are the ticks of one entry on one host, in their order.
type cronSeries []evidence.CronTick

func (s cronSeries) String() string {
	return strings.TrimSuffix(s[0].Entry+" on "+s[0].Host, " on ")
}

// alert is a message about a problem, with the time of the problem's all-clear.
type alert struct {
	evidence.Message
	cleared int64 // when the all-clear came; the constant never if none has come
}

// checkCrontabs checks the rule crontabs.
func (j *judge) checkCrontabs() {
	var all []cronSeries
	for _, tick := range j.h.CronTicks {
		last := len(all) - 1
		if last < 0 || all[last][0].Entry != tick.Entry || all[last][0].Host != tick.Host {
			all = append(all, nil)
		}
		all[len(all)-1] = append(all[len(all)-1], tick)
	}
	alerts := alertsOf(j.h.Messages)
	for _, s := range all {
		for i := range s {
			j.checkCronTick(s, i, alerts)
		}
	}
	cleared := map[int64]bool{}
	for _, a := range alerts {
		about := slices.DeleteFunc(slices.Clone(all), func(s cronSeries) bool { return !a.isAbout(s) })
		if a.cleared != never && len(about) > 0 {
			cleared[a.cleared] = true
			j.checkAllClear(a, about)
		}
	}
	j.events[evidence.CronAllClears] = len(cleared)
}

// alertsOf pairs each message that a problem has appeared with the next all-clear for the same problem.
func alertsOf(messages []evidence.Message) (all []alert) {
	for _, m := range messages {
		if m.Event != "ended" {
			all = append(all, alert{m, never})
			continue
		}
		for i := range all {
			if all[i].Key == m.Key {
				all[i].cleared = min(all[i].cleared, m.T)
			}
		}
	}
	return all
}

var messageWord = regexp.MustCompile(`\w+`)

// isAboutHost reports whether the message says that a whole host is away.
func (a alert) isAboutHost() bool { return strings.HasPrefix(a.Key, "unserved:") }

// isAbout reports whether the message tells an operator of trouble with a series. A message about the same entry on
// another host does not.
func (a alert) isAbout(s cronSeries) bool {
	entry, host := s[0].Entry, s[0].Host
	words := messageWord.FindAllString(a.Text, -1)
	if host != "" && !slices.Contains(words, host) {
		return false
	}
	switch {
	case a.isAboutHost():
		return host != ""
	case a.Key == "missed":
		return slices.Contains(words, entry)
	case a.Event == "summary":
		return strings.Contains(a.Text, " "+strings.TrimSuffix(entry+"."+host, ".")+" (")
	case a.Key == filesKey:
		return slices.Contains(words, s[0].File)
	}
	return a.Key == "line:"+entry
}

// checkCronTick judges the tick s[i].
func (j *judge) checkCronTick(s cronSeries, i int, alerts []alert) {
	tick := s[i]
	j.checked(crontabRule, 1)
	j.countCronRuns(tick)
	name := fmt.Sprintf("the tick of %s, %d s into the run,", s, (tick.T-j.h.Run.Begin)/second)
	// A problem that is still open at the tick covers that tick, because Kelpie does not repeat its message.
	covers := func(a alert) bool {
		if a.Event == "summary" { // it lists only lost ticks, and only those before it
			return len(tick.Runs) == 0 && a.T > tick.T && a.isAbout(s)
		}
		return a.cleared > tick.T && a.isAbout(s)
	}
	switch {
	case len(tick.Runs) > 1:
		j.violated(crontabRule, "%s ran %d times", name, len(tick.Runs))
	case len(tick.Runs) == 1 && tick.Runs[0].Start < tick.T:
		j.violated(crontabRule, "%s started %d s early", name, (tick.T-tick.Runs[0].Start)/second)
	case len(tick.Runs) == 1 && (tick.Runs[0].Succeeded || tick.Runs[0].IsOnTime):
	case s.isSkipped(i):
		j.events[evidence.SkippedTicks]++
	case slices.ContainsFunc(alerts, covers):
		j.events[evidence.ReportedTicks]++
	case len(tick.Runs) == 1:
		j.violated(crontabRule, "%s ran without success, and no message said so", name)
	case !s.waitsForSummary(i, alerts):
		j.violated(crontabRule, "%s did not run, and no message said so", name)
	}
}

// countCronRuns counts the coverage events of a tick.
func (j *judge) countCronRuns(tick evidence.CronTick) {
	j.events[evidence.CronTicks]++
	for _, run := range tick.Runs {
		if run.IsCutOff {
			j.events[evidence.UnfinishedRuns]++
		}
		isInOutage := func(b *fault) bool { return b.is("redis-stop") && b.hits[0].T < tick.T && run.Start < b.heal }
		if slices.ContainsFunc(j.faults.all, isInOutage) {
			j.events[evidence.RunsInOutage]++
		}
	}
}

// isSkipped reports whether overlap=skip explains why the tick s[i] has no run: the run of an earlier tick was in
// progress at its time.
func (s cronSeries) isSkipped(i int) bool {
	if !s[i].IsSerial || len(s[i].Runs) > 0 {
		return false
	}
	for _, earlier := range s[:i] {
		for _, run := range earlier.Runs {
			lastsUntilTick := run.End == 0 || run.End+endSlop > s[i].T
			if run.Start <= s[i].T && lastsUntilTick {
				return true
			}
		}
	}
	return false
}

// waitsForSummary reports whether the tick s[i], which has no run, belongs into the summary of the next day. That needs a
// short gap, and a summary that has come before the gap was settled, since the manual promises at most one a day.
// A gap lasts from the first of several ticks in a row without a run until the next tick. For example, an entry that
// misses 01:00 and 01:01 has a gap of 2 minutes.
func (s cronSeries) waitsForSummary(i int, alerts []alert) bool {
	isMissed := func(k int) bool { return len(s[k].Runs) == 0 && !s.isSkipped(k) }
	first, last := i, i
	for first > 0 && isMissed(first-1) {
		first--
	}
	for last < len(s)-1 && isMissed(last+1) {
		last++
	}
	cameBefore := func(a alert) bool { return a.Event == "summary" && a.T < s[last].T+settledWithin.Microseconds() }
	return time.Duration(last-first+1)*s[i].Period < shortGap && slices.ContainsFunc(alerts, cameBefore)
}

// checkAllClear checks that a success has come before the all-clear of a message, for each series that the message
// is about. The all-clear about a host says only that the host is back, so one success on that host is enough.
func (j *judge) checkAllClear(a alert, about []cronSeries) {
	j.checked(crontabRule, 1)
	if a.Key == filesKey { // this all-clear says only that the files are whole again
		if slices.ContainsFunc(j.faults.all, func(b *fault) bool { return b.is("cron-file-blank") && a.cleared < b.heal }) {
			j.violated(crontabRule, "the problem %s got an all-clear %d s into the run, but a file was still blank", a.Key, (a.cleared-j.h.Run.Begin)/second)
		}
		return
	}
	owing := slices.DeleteFunc(slices.Clone(about), func(s cronSeries) bool { return s.hasRecovered(a) })
	isHostBack := a.isAboutHost() && len(owing) < len(about)
	if len(owing) > 0 && !isHostBack {
		j.violated(crontabRule, "the problem %s got an all-clear %d s into the run, but %s had not succeeded since its trouble",
			a.Key, (a.cleared-j.h.Run.Begin)/second, owing[0])
	}
}

// hasRecovered reports whether a run has succeeded between the series' trouble and the all-clear of a. The trouble
// is the newest tick that had not succeeded when the message came. Without such a tick the message was a false
// alarm, which may end at any time.
func (s cronSeries) hasRecovered(a alert) bool {
	succeeds := func(tick evidence.CronTick, from, to int64) bool {
		return slices.ContainsFunc(tick.Runs, func(run evidence.CronRun) bool { return run.Succeeded && from <= run.End && run.End <= to })
	}
	for _, trouble := range slices.Backward(s) {
		if trouble.T <= a.T && !succeeds(trouble, trouble.T, a.T) {
			return slices.ContainsFunc(s, func(tick evidence.CronTick) bool { return succeeds(tick, trouble.T, a.cleared) })
		}
	}
	return true
}
