package stuck

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/internal/features/pull"
	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/ops/view"
	"github.com/kelpiehq/kelpie/internal/rules/blame"
	"github.com/kelpiehq/kelpie/internal/rules/errorcause"
	"github.com/kelpiehq/kelpie/queue"
)

// For one unfinished job, judge answers two questions: what does it wait for, and has it waited too long? The
// answer is a sentence for the operator, with the command that would help. For example, a job that is delayed until
// tomorrow is not stuck, because a user has asked for that wait. A job whose kind no node handles is stuck after 15
// minutes.
//
// A legitimate reason for a wait is called an excuse, and the package comment in look.go lists them. The functions
// here do not call Redis. They work on a scene, which holds what look.go has read of the queue.

// Some of these times are repeated in look.lua and in internal/store/lua/transitions.lua. Change them together.
const (
	// After is how long a job may go without advancing.
	After = 15 * time.Minute

	// otherModuleAfter replaces After for a job that meets only Python tasks of another module. Its kind has a
	// worker, so no other rule would report the job sooner.
	otherModuleAfter = 2 * time.Minute
	// AfterPause is how long the pause of a queue or a group excuses a job that does not advance.
	AfterPause = time.Hour

	afterFailedHead = 5 * time.Minute // replaces After behind a failed first job (head) of an ordered group
	reportWithin    = 5 * time.Second // the time allowed for reporting a timeout; also the longest delay of a suspect
	shortHold       = time.Minute     // a hold of a group that ends within this time is an excuse
	waitsKept       = 5 * time.Minute // how long a start counts in scene.longWaits
)

// Cause is what a job waits for, in one word.
type Cause string

// The causes. Time, Signal, Attempt and Throttle are excuses, so a job with one of them is never stuck.
const (
	Time     Cause = "time"
	Signal   Cause = "signal"
	Attempt  Cause = "attempt"
	Throttle Cause = "throttle"

	Overdue     Cause = "overdue"
	Timeout     Cause = "timeout"
	Snooze      Cause = "snooze"
	Suspect     Cause = "suspect"
	Interrupted Cause = "interrupted" // only from a Search
	Paused      Cause = "paused"
	NoNode      Cause = "node"
	NoHandler   Cause = "handler"
	Breaker     Cause = "breaker"
	Priority    Cause = "priority"
	Worker      Cause = "worker"
	Blocked     Cause = "blocked"
	GroupPaused Cause = "group-paused"
	Head        Cause = "head"
	Hold        Cause = "hold"
	Lane        Cause = "lane"
	Sweeper     Cause = "sweeper" // only for a step of a flow
)

// OfGroup reports whether the cause stops a whole group.
func (c Cause) OfGroup() bool { return c == Blocked || c == GroupPaused || c == Head || c == Hold }

// Wait says what an open job waits for.
type Wait struct {
	Job, Kind, Group string
	Flow             string // its id, or ""
	Cause            Cause
	For              string    // completes the sentence "It waits for ..."
	Since            time.Time // when it last advanced
	Age              time.Duration
	Stuck            bool
	Advice           string // what to do on the command line, or ""
	Head             string // the job that it waits for, or ""
	Behind           int64  // the number of waiting jobs in its group
	Interruptions    int    // in a row, with the cause Interrupted
}

// View returns the wait in its JSON form, or nil if it has no Cause.
func (w Wait) View() *view.Wait {
	if w.Cause == "" {
		return nil
	}
	return &view.Wait{Job: w.Job, For: w.For, Since: view.Time(w.Since), Stuck: w.Stuck, Advice: w.Advice}
}

func (s *scene) since(t time.Time) time.Duration { return s.now.Sub(t) }

func latest(times ...time.Time) time.Time { return slices.MaxFunc(times, time.Time.Compare) }

// finding is what one of the functions below has found out about a job. The job is stuck once the duration after
// has passed since the time since. If after is 0, the job has an excuse and is not stuck.
type finding struct {
	cause        Cause
	what, advice string
	since        time.Time
	after        time.Duration
}

// judge decides what a job waits for, and whether it is stuck. Only two cases are decided elsewhere: a job that is
// interrupted again and again (interrupted.go), and a job of a flow that waits for the sweeper (flows.go).
func (s *scene) judge(j *job) Wait {
	var f finding
	switch j.state {
	case queue.Active:
		f = s.active(j)
	case queue.Delayed:
		f = s.delayed(j)
	case queue.Waiting:
		f = s.waiting(j)
	default:
		return Wait{Job: j.id, Since: j.at, Age: s.since(j.at)}
	}
	w := Wait{Job: j.id, Kind: j.Kind, Group: j.group(), Cause: f.cause, For: f.what, Advice: f.advice, Since: f.since, Age: max(s.since(f.since), 0)}
	w.Stuck = f.after > 0 && w.Age >= f.after
	if g := s.groups[j.group()]; f.cause.OfGroup() {
		w.Head, w.Behind = g.Head, g.Waiting
	}
	if j.Flow != nil {
		w.Flow = j.Flow.Flow
	}
	return w
}

// advanced returns when a job that does not run has last advanced by itself.
func (j *job) advanced() time.Time {
	at := latest(millis(j.PlannedAt()), j.lastError().At, j.resumed)
	if stops := j.tries.Interruptions(); len(stops) > 0 {
		at = latest(at, stops[0].At)
	}
	if j.tries.Snoozes > 0 {
		at = latest(at, millis(j.tries.SnoozedAt))
	}
	return at
}

func (s *scene) active(j *job) finding {
	if s.since(latest(j.at, j.resumed)) > j.Timeout+reportWithin { // a save renews the timeout of a program
		what := fmt.Sprintf("the end of its attempt on %s, which is past its timeout of %s", j.node, j.Timeout)
		advice := "restart node " + j.node + ", unless stalls of Redis delay the timeout; to give the job up: " + s.command("remove --force", j.id)
		return finding{Timeout, what, advice, j.at, After}
	}
	return finding{cause: Attempt, what: "the end of its attempt on " + j.node, since: j.at}
}

func (s *scene) delayed(j *job) finding {
	asked := j.at.Equal(millis(j.PlannedAt())) // the due time was chosen by the enqueue or by a reschedule
	switch {
	case s.since(j.at) > time.Minute:
		return finding{Overdue, "the sweeper, which has not promoted it at its due time", `"kelpie sweeper" says why`, j.at, After}
	case j.signal != "":
		what := fmt.Sprintf("the signal %s, at most until %s", j.signal, view.Time(j.at))
		if end := millis(j.DueAt()).Add(j.Expires); j.Expires > 0 && end.Before(j.at) {
			what += fmt.Sprintf("; but it does not go on after its expiry at %s", view.Time(end))
		}
		return finding{cause: Signal, what: what, since: j.advanced(), advice: "to send it: " + view.SignalCommand(s.Name, j.id, j.signal)}
	case asked:
	case j.tries.NoHandler > 0:
		return s.noHandler(j)
	case j.tries.Deferral == jobdata.DeferredForOutage:
		what := fmt.Sprintf("the end of an outage, because every attempt of its kind has failed: its retry runs at %s if a job of the kind "+
			"has completed by then, and at %s at the latest", view.Time(j.at), view.Time(latest(j.at, millis(blame.RetryOf(&j.Header, j.tries).WaitsUntil()))))
		return finding{cause: Time, what: what, since: j.advanced(), advice: s.runNow(j)}
	case j.tries.Deferral == jobdata.DeferredUnreadable:
		return s.unreadable(j)
	case j.tries.Snoozes > 1, j.tries.ForTurn:
		return s.snoozes(j)
	case j.tries.Snoozes == 1:
		return finding{cause: Time, what: fmt.Sprint("the end of its snooze at ", view.Time(j.at)), since: j.advanced(), advice: s.runNow(j)}
	case j.tries.IsSuspect() && j.at.Sub(s.now) <= reportWithin && j.lastError().Reason == queue.ReasonStalled:
		return finding{Suspect, "a place among suspects, after two crashes", "it starts after other suspects; to give the job up: " + s.command("cancel", j.id), j.advanced(), After}
	case j.tries.Spent > 0:
		return finding{cause: Time, what: fmt.Sprint("its next attempt at ", view.Time(j.at)), since: j.advanced(), advice: s.runNow(j)}
	}
	if s.served.Queue(s.Name) && !s.served.Kind(s.Name, j.Kind) {
		return finding{cause: Time, what: "its due time, and " + s.noHandler(j).what, since: millis(j.Enqueued)}
	}
	return finding{cause: Time, what: "its due time", since: millis(j.Enqueued)}
}

func (s *scene) unreadable(j *job) finding {
	failure := j.lastError()
	until := view.Time(millis(j.UnreadableWait(failure.At.UnixMilli(), failure.Worker != "").Until))
	sooner := "an hour after only one release of its program is left"
	if failure.Worker != "" {
		sooner = "10 minutes after the last start of a worker"
	}
	what := fmt.Sprintf("a release that can read its payload, because %s could not; it is dead %s, and at %s at the latest",
		view.Taker(failure.Node, failure.Worker), sooner, until)
	advice := "deploy a release that reads this payload; to correct the payload: " + s.command("edit --set-payload JSON", j.id) +
		"; to give the job up: " + s.command("cancel", j.id)
	return finding{cause: Time, what: what, since: failure.At, advice: advice}
}

func (j *job) lastError() jobdata.Failure { return append(j.tries.Failures(), jobdata.Failure{})[0] }

func (s *scene) snoozes(j *job) finding {
	if j.tries.ForTurn {
		advice := "if the service takes more calls at a time, raise Calls of its handler (many_calls in Python, calls in TypeScript)"
		return finding{Snooze, "a turn among the retried jobs of its kind", advice, j.advanced(), After}
	}
	advice := "find out what its handler waits for; to give the job up: " + s.command("cancel", j.id)
	return finding{Snooze, "its handler, which snoozes it again and again", advice, j.advanced(), After}
}

func (s *scene) noHandler(j *job) finding {
	if module := pull.ModuleOf(j.Kind, j.Meta); module != "" && s.served.Kind(s.Name, j.Kind) {
		what := fmt.Sprintf("a worker with the task %s.%s: it has only met workers whose %[2]s is in another module", module, j.Kind)
		advice := fmt.Sprintf(`start a worker that imports %s; if the function has moved, give it its kind: @app.task("%s")`, module, j.Kind)
		return finding{NoHandler, what, advice, j.advanced(), otherModuleAfter}
	}
	advice := "start a node or a pull worker with a handler for the kind " + j.Kind +
		"; to correct the kind: " + s.command("edit --set-kind NEW", j.id) + "; to give the job up: " + s.command("cancel", j.id)
	if s.served.Queue(s.Name) && s.served.Kind(s.Name, j.Kind) {
		return finding{NoHandler, "a handler for its kind: it has only met nodes without one", advice, j.advanced(), After}
	}
	return finding{NoHandler, "a handler for its kind: no live node of its queue has one", advice, j.advanced(), After}
}

func (s *scene) waiting(j *job) finding {
	if s.Paused {
		return s.pause(j, Paused, s.PausedAt, "its queue, which is paused", "kelpie queues resume "+s.Name)
	}
	f, stopped := s.inGroup(j)
	if stopped && f.after > 0 {
		return f
	}
	since := latest(j.advanced(), j.freed)
	if s.Rate.Jobs > 0 {
		since = latest(since, s.freed)
	}
	since = slices.MinFunc([]time.Time{since, s.now}, time.Time.Compare)
	switch {
	case !s.served.Queue(s.Name):
		return finding{NoNode, "a node for its queue: no live node serves it", "start a node or a pull worker for the queue " + s.Name, since, s.unless(stopped || s.advances(j))}
	case !s.served.Kind(s.Name, j.Kind):
		noHandler := s.noHandler(j)
		noHandler.after = s.unless(stopped)
		return noHandler
	case stopped:
		return f
	case s.Rate.Jobs > 0 && s.since(s.freed) < time.Minute:
		return finding{cause: Throttle, what: fmt.Sprintf("the rate of its queue, %s", s.Rate), since: j.advanced()}
	case j.tries.Snoozes > 1 && s.since(s.claimed) < After:
		return s.snoozes(j)
	}
	return s.ready(j, since)
}

// unless returns the value for finding.after: 0 if the job is excused, and After otherwise.
func (s *scene) unless(excused bool) time.Duration {
	if excused {
		return 0
	}
	return After
}

// pause returns the finding for a job whose queue or group was paused at the time at. That time is zero if an older
// release has set the pause.
func (s *scene) pause(j *job, cause Cause, at time.Time, what, advice string) finding {
	if at.IsZero() {
		at = j.advanced()
	}
	return finding{cause, what, advice, j.advanced(), s.unless(s.since(at) < AfterPause)}
}

// ready returns the finding for a job that only needs a worker.
func (s *scene) ready(j *job, since time.Time) finding {
	atLimit, idle := s.Limit > 0 && s.Active >= s.Limit, s.since(s.claimed) >= After
	isBusy, setting := Busy(s.served, s.QueueInfo, j.Kind)
	// Waiting behind long jobs is an excuse, because an attempt that overruns its timeout is reported itself. If
	// kind_max is the limit, the queue is not idle, because it still starts other kinds.
	behindLongJobs := isBusy && s.Active > 0 && (idle || setting == kindMax && !s.outranked(j))
	f := finding{Worker, "a free worker", "add nodes or workers", since, s.unless(s.advances(j) || atLimit && idle || behindLongJobs)}
	if b := s.served.Breaker(s.Name, j.Kind); b != nil && !atLimit {
		f.cause, f.what, f.after = Breaker, fmt.Sprintf("the circuit breaker of its kind, which is open after the error “%s”", b.Error), After
		f.advice = "remove the cause of that error; the setting breaker with " + j.Kind + "=off ends the pause"
		return f
	}
	if takers := s.leftBy[j.id]; takers != nil && !atLimit {
		return finding{Breaker, leftToOthers(j, takers), "it starts when another node or worker of its kind is free, or has ended its jobs of this queue", since, s.unless(s.Active > 0 || !idle)}
	}
	if node, b := Pausing(s.served, s.Name, j.Kind); b != nil && !atLimit {
		f.what += fmt.Sprintf(": %s pauses its kind after the error “%s”", view.Taker(node, b.Worker), b.Error)
		f.advice = AdvicePausing(b)
		return f
	}
	if setting != "" {
		f.what, f.advice = "the limit "+setting+" of its nodes, which is reached", "raise "+setting+" on its nodes"
	}
	if atLimit {
		f.what, f.advice = "the limit of its queue, which is reached", "raise the limit: kelpie queues limit "+s.Name+" N"
	}
	if holder, advice := LimitHolder(s.served, s.QueueInfo); holder != "" {
		f.what, f.advice = f.what+": "+holder, advice
		return f
	}
	if o, found := s.obstacleFor(j); found {
		f.what += "; it may wait behind " + o.String()
		f.advice = "start workers for those kinds, or give them a queue of their own"
		return f
	}
	if f.after > 0 && !idle && s.outranked(j) {
		f.cause, f.what = Priority, f.what+": jobs above its priority of "+fmt.Sprint(j.Priority)+" go first"
		f.advice += ", or give the jobs of low priority a queue of their own"
	}
	if f.after == 0 || s.since(since) < After {
		f.advice = ""
	}
	return f
}

// outranked reports whether jobs of a higher priority wait or run. Jobs of a kind that nobody takes do not count.
func (s *scene) outranked(j *job) bool {
	return slices.ContainsFunc(slices.Concat(s.fronts, s.peers), func(other job) bool {
		return other.Priority > j.Priority && s.served.Kind(s.Name, other.Kind)
	})
}

// advances reports whether the jobs ahead of a ready job are starting. Redis does not record when a job reaches the
// front of its queue, because that would slow down each claim. So this function relies on indirect signs.
func (s *scene) advances(j *job) bool {
	before := func(peer job) bool { // groups take turns, whatever the age of their jobs
		return peer.Priority <= j.Priority && (peer.PlannedAt() <= max(j.PlannedAt(), j.resumed.UnixMilli()) || s.Grouped && peer.Kind == j.Kind)
	}
	above := func(front job) bool { // the recent long waits may then belong to that higher priority
		return front.Priority > j.Priority && s.since(latest(front.advanced(), front.freed)) >= waitsKept
	}
	switch {
	case s.since(s.claimed) >= After:
		return false
	case s.went > s.came+s.came/10: // the backlog shrinks, so the job gets nearer to the front
		return true
	case s.longWaits > 0 && !slices.ContainsFunc(s.fronts, above):
		return true
	case j.tries.Errors+j.tries.Snoozes > 0 && !s.outranked(j): // the end of its last delay is not known
		return true
	}
	return slices.ContainsFunc(s.peers, before)
}

// inGroup returns the finding for a job that its group holds back.
func (s *scene) inGroup(j *job) (f finding, stopped bool) {
	g, since := s.groups[j.group()], j.advanced()
	group, resume := "group "+g.Name, "kelpie groups resume "+s.Name+" "+view.LastArgument(g.Name)
	switch {
	case g.State == queue.GroupBlocked:
		advice := "to go on without it: " + s.command("remove", g.Head)
		if g.NoRetry == "" {
			advice = s.command("retry", g.Head) + "; " + advice
		}
		return finding{Blocked, fmt.Sprintf("job %s, the dead head of %s", g.Head, group), advice, since, After}, true
	case g.State == queue.GroupPaused:
		return s.pause(j, GroupPaused, g.PausedAt, group+", which is paused", resume), true
	case g.NoRoom && g.Waiting == 0:
		return finding{Lane, "a lane for " + group + ": its queue is at the limit of groups", view.AdviceLanes(s.Name), since, After}, true
	case g.Head != "" && g.Head != j.id && s.heads[g.Head].state != "":
		if f, troubled := s.behindHead(j, s.heads[g.Head], group); troubled || g.State != queue.GroupHeld && g.State != queue.GroupAtRate {
			return f, true
		}
	case (g.State == queue.GroupInOrder || g.State == queue.GroupAtLimit) && s.Active > 0:
		return finding{cause: Throttle, what: "the active jobs of " + group, since: since}, true
	}
	switch g.State {
	case queue.GroupHeld:
		short := g.Until.Sub(s.now) <= shortHold && s.since(s.claimed) < After
		return finding{Hold, fmt.Sprintf("%s, which a handler holds until %s", group, view.Time(g.Until)), resume, since, s.unless(short)}, true
	case queue.GroupAtRate:
		return finding{cause: Throttle, what: fmt.Sprintf("the rate of %s, %s", group, g.Rate), since: since}, true
	}
	return s.behindOtherKind(j)
}

// behindHead returns the finding for a job that waits behind the first job (head) of its ordered group, and whether
// that head is in trouble. A head's due time excuses the head itself, but not the jobs behind it.
func (s *scene) behindHead(j *job, head job, group string) (f finding, troubled bool) {
	f = finding{cause: Head, what: fmt.Sprintf("job %s, the head of %s", head.id, group), since: latest(j.advanced(), head.resumed), after: After}
	failures := head.tries.Failures()
	recovered := head.tries.Spent == 0 || head.resumed.After(head.lastError().At)
	switch spent := head.tries.Spent; {
	case head.signal != "", head.state == queue.Active && s.since(head.at) >= afterFailedHead, head.state != queue.Delayed && recovered && head.tries.Snoozes == 0:
		own := s.judge(&head)
		f.cause, f.advice, f.after = Throttle, own.Advice, s.unless(!own.Stuck)
		if own.Stuck {
			f.cause, f.what = Head, f.what+", which waits for "+own.For
		} else if own.Cause == Signal || head.Kind != j.Kind && head.state == queue.Waiting {
			f.what += ", which waits for " + own.For
		}
		return f, false
	case head.tries.NoHandler > 0:
		f.what += ", which waits for a handler for its kind " + head.Kind
	case head.tries.Snoozes > 0:
		f.what, f.since = f.what+", which snoozes", latest(f.since, millis(head.tries.SnoozedAt))
	case spent > 0 && len(failures) > 0:
		f.what, f.after = fmt.Sprintf("%s, whose attempt %d has failed with “%s”", f.what, spent, jobdata.Shorten(errorcause.Line(failures[0].Error), 200)), afterFailedHead
		if spent <= len(failures) { // Redis keeps only the most recent failures
			f.since = latest(f.since, failures[spent-1].At)
		}
	default:
		f.what += ", which is delayed"
	}
	f.advice = "to go on without it: " + s.command("cancel", head.id)
	isPutOff := head.tries.Deferral == jobdata.DeferredForOutage || head.tries.Deferral == jobdata.DeferredUnreadable
	if head.state == queue.Delayed && isPutOff {
		own := s.delayed(&head)
		f.what, f.advice = f.what+"; it waits for "+own.what, own.advice+"; "+f.advice
	} else if head.state == queue.Delayed {
		f.what, f.advice = fmt.Sprint(f.what, "; its next attempt is at ", view.Time(head.at)), s.runNow(&head)+"; "+f.advice
	}
	return f, true
}

func (s *scene) runNow(j *job) string {
	if j.Expires > 0 && s.since(millis(j.DueAt())) > j.Expires {
		return "it has expired, and will not run; to run a copy: " + s.command("copy", j.id)
	}
	return "to run it now: " + s.command("reschedule --delay 0s", j.id)
}

// command returns the command line that applies verb to one job. verb may include flags.
func (s *scene) command(verb, id string) string {
	return strings.Join([]string{"kelpie jobs", verb, "-q", s.Name, view.LastArgument(id)}, " ")
}
