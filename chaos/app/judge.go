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
	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/queue/outbox"
)

// At the end of a chaos run of the user's application, the judge turns the attempts of each job into a verdict. The
// run fails if the user's check command failed, a job was lost, or the outbox has a bad row. It also fails if a job
// died, unless a fault or --allow-dead excuses that. The verdict is UNKNOWN if the run proves nothing, for example
// because no fault made any job of some kind run again. Otherwise the run passes, and notes say what it has not
// tested.

// ending is what a run has left for the judge.
type ending struct {
	jobs     []job
	unproven error  // why the run did not reach its end, or nil
	check    *Check // nil if it did not run
	failed   error  // the check failed, or an upgrade has left jobs without a handler
	outbox   outbox.Status
}

// Why a job ran again, besides the faults.
const (
	byCrash = "crash" // a crash that no fault explains
	byError = "error" // the handler returned an error
)

// tally holds the counts of the judge that the report does not show.
type tally struct {
	kinds      map[string]*Kind
	repeatable map[string]bool   // kinds with a completed job that may run twice
	tested     map[string]bool   // kinds with a job that a fault has made run again
	hits       map[string]int    // by the name of a fault or another cause: how many jobs it has hit
	completed  map[string]bool   // kinds with a completed job
	ran        map[string]bool   // kinds with a job that has started
	unstarted  map[string]bool   // kinds with a job that still waits for its first attempt
	unserved   map[string]bool   // kinds with a job that a node had no handler for
	died       map[string]deaths // the dead jobs by kind, without those that a fault excuses
	left       map[leftJobs]int
	lost       []string

	excused, crashedTwice int
}

// deaths counts the dead jobs of a kind.
type deaths struct {
	all, again int    // the field "again" counts those that died after a fault had made them run again
	lastError  string // the error of a job that "again" counts, or else of any dead job

	hasUnreadable bool // a job was given up as unreadable, in a run with two releases
}

func (d deaths) describe(kind string) string {
	text := plural(d.all, "job") + " of kind " + kind + " died"
	if d.again == d.all {
		text += " only after running again"
	} else if d.again > 0 {
		text += fmt.Sprintf(", %d of them only after running again", d.again)
	}
	return text + ": " + cmp.Or(d.lastError, "no error is known")
}

// leftJobs are the jobs of a kind that have neither completed nor died, for one reason.
type leftJobs struct{ kind, why string }

// judge makes the report. It takes no lock, because all other goroutines of the run have ended.
func (r *run) judge(end ending) *Report {
	report := &Report{
		Seed: r.Seed, Command: printable(r.Command), Seconds: time.Since(r.began).Round(100 * time.Millisecond).Seconds(), Check: end.check,
		Kinds: []Kind{}, Faults: []Fault{}, RanAgain: []Job{}, Dead: []Job{},
	}
	t := &tally{
		kinds: map[string]*Kind{}, repeatable: map[string]bool{}, tested: map[string]bool{}, hits: map[string]int{},
		completed: map[string]bool{}, died: map[string]deaths{}, left: map[leftJobs]int{},
		ran: map[string]bool{}, unstarted: map[string]bool{}, unserved: map[string]bool{},
	}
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
	case t.hits[byCrash] == 0 && !slices.ContainsFunc(slices.Collect(maps.Keys(t.hits)), isFault):
		report.Verdict = check.Unknown
		doubts = []string{"no fault hit any job: repeat needs a job with several attempts that saves or completes, and the others need slower handlers"}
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

// cause says why an attempt did not end its job: the name of a fault, byCrash or byError. It returns "" if the
// attempt ended the job, or if the handler asked to continue later.
func (r *run) cause(a attempt) string {
	switch {
	case a.refused != "":
		return a.refused
	case a.verb == crashed:
		return cmp.Or(r.faultOf(a), byCrash)
	// A job that was released during a kill never reached the killed worker.
	case a.verb == string(jobdata.OutcomeRelease) && r.faultOf(a) != Kill:
		return r.faultOf(a)
	case a.verb == string(jobdata.OutcomeRetry):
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
	if b.maxAttempts == 1 { // such a job returns to its queue only if it has not started
		j.attempts = slices.DeleteFunc(j.attempts, func(a attempt) bool { return a.verb == string(jobdata.OutcomeRelease) })
	}
	k, listed := t.kinds[b.kind], Job{ID: printable(j.id), Queue: j.queue.name, Kind: printable(b.kind), Runs: len(j.attempts), Payload: printable(b.payload), Causes: []string{}}
	hit, crashes := map[string]int{}, 0
	for i, a := range j.attempts {
		cause := r.cause(a)
		if hit[cause] = 1; r.faultOf(a) == Stop { // a stop counts as a hit even if the copy has finished the job
			hit[Stop] = 1
		}
		if b.maxAttempts != 1 && r.log.pairs.Overlapped(j.forOverlap(), a.fence) {
			k.Overlapped++
			listed.Runs++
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
	if j.died {
		listed.Error = printable(jobdata.Shorten(j.lastError, mostPayload))
		k.Dead, report.Dead = k.Dead+1, append(report.Dead, listed)
		r.judgeDeath(j, b, listed, t)
	}
	t.countState(j, b)
}

// countState counts how far a job has come.
func (t *tally) countState(j job, b *body) {
	isOpen := !j.state.Over() && j.state.Place != life.Nowhere && !j.late
	isServed := !j.state.Unserved && j.queue.isAskedFor(b.kind)
	switch {
	case len(j.attempts) > 0 && !j.state.Unserved:
		t.ran[b.kind] = true
	case j.state.Unserved:
		t.unserved[b.kind] = true
	case isOpen && isServed:
		t.unstarted[b.kind] = true
	}
	switch {
	case j.died:
	case j.state.Place == life.Completed:
		if t.completed[b.kind] = true; b.maxAttempts > 1 {
			t.repeatable[b.kind] = true
		}
	case j.waitsFor() != "":
		t.left[leftJobs{b.kind, "still waited for " + j.waitsFor()}]++
	case j.state.Place == life.Cancelled:
		t.left[leftJobs{b.kind, "expired or got cancelled"}]++
	case isOpen && !isServed:
		t.left[leftJobs{b.kind, "had no copy that serves the kind"}]++
	case isOpen && j.advanced:
		t.left[leftJobs{b.kind, "still waited behind a pause, a limit or another job"}]++
	}
}

// judgeDeath counts a dead job as a failure of its kind. The death is excused if a fault hit the job's only
// attempt, or if the job died of a crash that a fault caused.
func (r *run) judgeDeath(j job, b *body, listed Job, t *tally) {
	if j.unreadable == "" && len(j.attempts) > 0 && r.faultOf(*j.last()) != "" && (b.maxAttempts == 1 || j.last().verb == crashed) {
		t.excused++
		return
	}
	d, again := t.died[b.kind], j.unreadable == "" && slices.ContainsFunc(listed.Causes, isFault)
	d.hasUnreadable = d.hasUnreadable || j.unreadable != ""
	if d.all++; again {
		d.again++
	}
	if again || d.again == 0 {
		d.lastError, _, _ = strings.Cut(jobdata.Shorten(j.lastError, mostPayload), "\n\n") // a stack trace may follow
	}
	t.died[b.kind] = d
}

func isFault(cause string) bool { return slices.Contains(Faults, cause) }

// failures returns the reasons for FAIL.
func (r *run) failures(end ending, t *tally) (why []string) {
	if end.failed != nil {
		why = append(why, end.failed.Error())
	}
	for _, kind := range slices.Sorted(maps.Keys(t.died)) {
		switch d := t.died[kind]; {
		case slices.Contains(r.AllowDead, kind):
		case d.hasUnreadable:
			why = append(why, d.describe(kind)+" (docs/guides/changing-jobs.md says how to change a job)")
		case d.again > 0:
			why = append(why, d.describe(kind))
		default:
			why = append(why, d.describe(kind)+" (--allow-dead "+kind+" accepts that)")
		}
	}
	if bad := end.outbox.Errors; len(bad) > 0 {
		why = append(why, fmt.Sprintf("the outbox has %s that made no job: row %d: %s", plural(int(end.outbox.Bad), "bad row"), bad[0].Seq, bad[0].Error))
	}
	broken := append(t.lost, r.log.violations...)
	if len(broken) > 5 {
		broken = append(broken[:5], fmt.Sprintf("and %d more like these", len(broken)-5))
	}
	return append(why, broken...)
}

// doubts returns the reasons for UNKNOWN.
func (r *run) doubts(end ending, t *tally) (why []string) {
	if end.unproven != nil {
		return []string{end.unproven.Error()}
	}
	if r.Deploy.Command != "" && r.carriedOver == 0 {
		why = append(why, "no job of the first release was left for the second: let the load enqueue jobs for at least 20 s")
	}
	untested := slices.DeleteFunc(slices.Sorted(maps.Keys(t.repeatable)), func(kind string) bool { return t.tested[kind] })
	if len(untested) > 0 {
		why = append(why, "no fault made a job of kind "+strings.Join(untested, " or ")+" run again")
	}
	neverRan := slices.DeleteFunc(slices.Sorted(maps.Keys(t.unstarted)), func(kind string) bool { return t.ran[kind] || t.unserved[kind] })
	if len(neverRan) > 0 {
		why = append(why, "no job of kind "+strings.Join(neverRan, " or ")+" ran: a pause, a limit or another job holds them back")
	}
	return why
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
		notes = append(notes, "no job was repeated: that needs a job with several attempts that saves or completes")
	}
	alone := slices.DeleteFunc(slices.Sorted(maps.Keys(t.repeatable)), func(kind string) bool { return t.kinds[kind].Overlapped > 0 })
	if slices.Contains(r.Faults, Repeat) && len(alone) > 0 {
		notes = append(notes, "no job of kind "+strings.Join(alone, " or ")+" was overlapped: that needs two copies with a free slot for it")
	}
	if t.excused > 0 {
		notes = append(notes, plural(t.excused, "job")+" had no attempt left after a fault and died, which is no failure")
	}
	if t.crashedTwice > 0 {
		notes = append(notes, plural(t.crashedTwice, "job")+" crashed more than once")
	}
	var byKind []string
	for l, n := range t.left {
		text := fmt.Sprintf("%s of kind %s %s", plural(n, "job"), l.kind, l.why)
		if !t.completed[l.kind] {
			text = fmt.Sprintf("kind %s was not tested, since none of its jobs completed: %d %s", l.kind, n, l.why)
		}
		byKind = append(byKind, text)
	}
	for kind, d := range t.died {
		if d.again > 0 && slices.Contains(r.AllowDead, kind) {
			byKind = append(byKind, "--allow-dead accepts that "+d.describe(kind))
		}
	}
	slices.Sort(byKind)
	return append(notes, byKind...)
}

func plural(n int, noun string) string {
	if n != 1 {
		noun += "s"
	}
	return fmt.Sprint(n, " ", noun)
}
