package app

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/chaos/check"
	"github.com/kelpiehq/kelpie/chaos/life"
	"github.com/kelpiehq/kelpie/internal/store"
)

// ending is what a run has left for the judge.
type ending struct {
	jobs     []job
	unproven error  // why the run did not reach its end
	check    *Check // nil if it did not run
	failed   error  // of the check
}

// Why a job ran again, besides the faults.
const (
	byCrash = "crash" // that no fault explains
	byError = "error" // of the handler
)

// tally holds the counts of the judge that the report does not show.
type tally struct {
	kinds      map[string]*Kind
	repeatable map[string]bool // kinds with a completed job that may run twice
	tested     map[string]bool // kinds with a job that a fault has made run again
	hits       map[string]int  // jobs by fault
	died       map[string]int  // by kind, without the allowed deaths
	lost       []string

	excused, crashedTwice, left int
}

// judge makes the report. Nothing else uses the run any more.
func (r *run) judge(end ending) *Report {
	report := &Report{
		Seed: r.Seed, Command: printable(r.Command), Seconds: time.Since(r.began).Round(100 * time.Millisecond).Seconds(), Check: end.check,
		Kinds: []Kind{}, Faults: []Fault{}, RanAgain: []Job{}, Dead: []Job{},
	}
	t := &tally{kinds: map[string]*Kind{}, repeatable: map[string]bool{}, tested: map[string]bool{}, hits: map[string]int{}, died: map[string]int{}}
	for _, j := range end.jobs {
		r.judgeJob(j, t, report)
	}
	for _, name := range slices.Sorted(maps.Keys(t.kinds)) {
		report.Kinds = append(report.Kinds, *t.kinds[name])
	}
	for _, f := range r.faults {
		report.Faults = append(report.Faults, Fault{f.name, f.copy.number, f.began.Sub(r.began).Round(100 * time.Millisecond).Seconds()})
	}
	failures, doubts := r.failures(end, t), r.doubts(end, t)
	switch {
	case len(failures) > 0:
		report.Verdict = check.Fail
	case len(doubts) > 0:
		report.Verdict = check.Unknown
	default:
		report.Verdict = check.Pass
	}
	report.Why, report.Notes = allPrintable(append(failures, doubts...)), allPrintable(append(r.notes, r.remarks(end, t)...))
	return report
}

// faultOf returns the name of the first fault that hit the copy of an attempt while it ran, or "".
func (r *run) faultOf(a attempt) string {
	for _, f := range r.faults {
		if f.copy == r.sessions[a.session] && f.overlaps(a) {
			return f.name
		}
	}
	return ""
}

// cause says why an attempt did not count. It returns "" if it did, or if the handler asked to
// go on later.
func (r *run) cause(a attempt) string {
	switch {
	case a.repeated:
		return Repeat
	case a.verb == crashed:
		return cmp.Or(r.faultOf(a), byCrash)
	case a.verb == string(store.OutcomeRelease) && r.faultOf(a) != Kill: // a killed worker has not got that job
		return r.faultOf(a)
	case a.verb == string(store.OutcomeRetry):
		return byError
	}
	return ""
}

// judgeJob counts a job, and lists it if it ran again or died.
func (r *run) judgeJob(j job, t *tally, report *Report) {
	if j.lost {
		t.lost = append(t.lost, fmt.Sprintf("job %s of queue %s is %s by the log, but Redis does not have it", j.id, j.queue.name, j.state.Place))
	}
	if j.body == nil && len(j.attempts) == 0 { // it was cancelled or replaced before it ran
		return
	}
	b := cmp.Or(j.body, &body{kind: "(unknown)"})
	if t.kinds[b.kind] == nil {
		t.kinds[b.kind] = &Kind{Kind: printable(b.kind)}
	}
	k, listed := t.kinds[b.kind], Job{ID: printable(j.id), Queue: j.queue.name, Kind: printable(b.kind), Runs: len(j.attempts), Payload: printable(b.payload), Causes: []string{}}
	hit, crashes := map[string]int{}, 0
	for i, a := range j.attempts {
		cause := r.cause(a)
		if hit[cause] = 1; r.faultOf(a) == Stop { // also if the copy has finished the job
			hit[Stop] = 1
		}
		if a.verb == crashed {
			crashes++
		}
		if cause != "" && i+1 < len(j.attempts) {
			listed.Causes = append(listed.Causes, cause)
			t.tested[b.kind] = t.tested[b.kind] || cause != byError
		}
	}
	for name := range hit {
		t.hits[name]++
	}
	k.Jobs, k.Killed, k.Stopped, k.Frozen = k.Jobs+1, k.Killed+hit[Kill], k.Stopped+hit[Stop], k.Frozen+hit[Freeze]
	if len(listed.Causes) > 0 {
		k.RanAgain, report.RanAgain = k.RanAgain+1, append(report.RanAgain, listed)
	}
	if crashes > 1 {
		t.crashedTwice++
	}
	switch {
	case j.died:
		listed.Error = printable(store.Shorten(j.lastError, mostPayload))
		k.Dead, report.Dead = k.Dead+1, append(report.Dead, listed)
		r.judgeDeath(j, b, t)
	case j.state.Place == life.Completed && b.maxAttempts > 1:
		t.repeatable[b.kind] = true
	case j.state.Place == life.Delayed:
		t.left++
	}
}

// judgeDeath excuses a job that a fault has cost its only attempt, or has crashed once too often.
func (r *run) judgeDeath(j job, b *body, t *tally) {
	switch {
	case len(j.attempts) > 0 && r.faultOf(*j.last()) != "" && (b.maxAttempts == 1 || j.last().verb == crashed):
		t.excused++
	case !slices.Contains(r.AllowDead, b.kind):
		t.died[b.kind]++
	}
}

// failures returns the reasons for FAIL.
func (r *run) failures(end ending, t *tally) (why []string) {
	if end.failed != nil {
		why = append(why, end.failed.Error())
	}
	for _, kind := range slices.Sorted(maps.Keys(t.died)) {
		why = append(why, fmt.Sprintf("%s of kind %s died; --allow-dead %[2]s accepts that", plural(t.died[kind], "job"), kind))
	}
	broken := append(t.lost, r.log.violations...)
	if len(broken) > 5 {
		broken = append(broken[:5], fmt.Sprintf("and %d more like these", len(broken)-5))
	}
	return append(why, broken...)
}

// doubts returns the reasons for UNKNOWN.
func (r *run) doubts(end ending, t *tally) []string {
	if end.unproven != nil {
		return []string{end.unproven.Error()}
	}
	untested := slices.DeleteFunc(slices.Sorted(maps.Keys(t.repeatable)), func(kind string) bool { return t.tested[kind] })
	if len(untested) > 0 {
		return []string{"no fault made a job of kind " + strings.Join(untested, " or ") + " run again"}
	}
	return nil
}

// remarks says what the run has not tested, and what it has excused.
func (r *run) remarks(end ending, t *tally) (notes []string) {
	if end.unproven != nil {
		return nil
	}
	missed := slices.DeleteFunc(slices.Clone(r.Faults), func(name string) bool { return name == Repeat || t.hits[name] > 0 })
	if len(missed) > 0 {
		notes = append(notes, "no job was hit by "+strings.Join(missed, " or ")+": that needs slower handlers, or a longer load")
	}
	if slices.Contains(r.Faults, Repeat) && t.hits[Repeat] == 0 {
		notes = append(notes, "no job was repeated: that needs a job with several attempts that completes")
	}
	if t.excused > 0 {
		notes = append(notes, plural(t.excused, "job")+" had no attempt left after a fault and died, which is no failure")
	}
	if t.crashedTwice > 0 {
		notes = append(notes, plural(t.crashedTwice, "job")+" crashed more than once")
	}
	if t.left > 0 {
		notes = append(notes, fmt.Sprintf("the run did not wait for %s with a delay of more than %v (--settle)", plural(t.left, "job"), r.Settle))
	}
	return notes
}

func plural(n int, noun string) string {
	if n != 1 {
		noun += "s"
	}
	return fmt.Sprint(n, " ", noun)
}
