package app

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/chaos/history"
	"github.com/kelpiehq/kelpie/chaos/internal/overlap"
	"github.com/kelpiehq/kelpie/chaos/life"
	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/logstore"
)

// A chaos run must know at each moment which jobs are active, which still wait, and how each attempt ended. It gets
// that from the log of each queue, to which the scripts in Redis append every change of a job. The entries are
// replayed on the model in the package life, which also notices a lost job or a result that counted twice. The
// faults, the wait for the end of the run and the judge all read the state that is kept here.

// readEvery is how often a run reads the logs.
const readEvery = 25 * time.Millisecond

// jobKey identifies a job across all queues.
type jobKey struct {
	queue *queueLog
	id    string
}

// job is what the log says of a job.
type job struct {
	jobKey
	state    life.Job
	attempts []attempt
	died     bool // the job died, and no operator has retried it since
	late     bool // a schedule created the job after the load, so the run does not wait for it
	woken    int  // snoozes that the run has cut short
	advanced bool // the run has cut its delay short

	unreadable string // the error, if the run has cancelled the job because no running release can read it

	// The method inspect sets these fields.
	body      *body // nil if it was never seen
	lost      bool
	lastError string
}

// attempt is a claim, and how it ended.
type attempt struct {
	fence        int64
	session      string
	began, ended time.Time // ended is zero while it runs
	verb         string    // the letter of its outcome (a jobdata.Outcome), or "crashed"
	refused      string    // if Repeat has refused its result or save: why the job ran again
	waits        bool      // the attempt has begun a wait for a signal
}

// crashed is the verb of an attempt whose node or worker went silent or gave it up.
const crashed = "crashed"

func (j *job) last() *attempt { return &j.attempts[len(j.attempts)-1] }

func (j *job) hasCrashed() bool {
	return slices.ContainsFunc(j.attempts, func(a attempt) bool { return a.verb == crashed })
}

// jobLog follows all jobs through the logs of their queues.
type jobLog struct {
	model      *life.Space
	all        []*job          // in the order of their enqueues. An id that is used again is another job
	jobs, open map[jobKey]*job // jobs has the newest job of each id, and open those that have not ended
	moved      time.Time       // when a job last made progress
	loaded     bool            // the load has ended
	violations []string

	bodies   map[jobKey]*body
	repeats  map[jobKey]*repeats
	pairs    *overlap.Pairer // has its own lock
	advanced map[string]bool // kinds whose delays the run has cut short
}

func newJobLog(pairs *overlap.Pairer) *jobLog {
	return &jobLog{
		model: life.New(0), jobs: map[jobKey]*job{}, open: map[jobKey]*job{},
		bodies: map[jobKey]*body{}, repeats: map[jobKey]*repeats{}, pairs: pairs, advanced: map[string]bool{},
	}
}

// lossRules are the rules of the model that show a lost job or a result that counted twice. The other rules cannot
// be checked here. They need to know how many attempts a job may have, and the definition of a kind can change that
// number without an entry in the log.
var lossRules = []string{life.Phantom, life.Settlement, life.Final, life.Repair}

// apply follows one entry of the log of q.
func (l *jobLog) apply(q *queueLog, e logstore.LogEntry) {
	name := q.prefix + ":" + q.name
	for _, v := range l.model.Apply(history.StepOf(name, 0, e)) {
		if slices.Contains(lossRules, v.Rule) {
			l.violations = append(l.violations, fmt.Sprintf("job %s of queue %s: %s", v.ID, q.name, v.Text))
		}
	}
	for _, m := range e.Moves {
		key := jobKey{q, m.ID}
		if m.What == history.Store {
			l.jobs[key] = &job{jobKey: key, late: e.Script == "fire" && l.loaded}
			l.all = append(l.all, l.jobs[key])
		}
		j := l.jobs[key]
		if j == nil {
			continue
		}
		wasUnserved := j.state.Unserved
		j.state = l.model.Queue(name).Job(m.ID)
		l.move(j, m, e.At)
		if delete(l.open, key); !j.state.Over() && j.state.Place != life.Nowhere {
			l.open[key] = j
		}
		// Jobs that a schedule created after the load, and jobs without a handler, keep moving for ever. So their
		// moves are no progress.
		if !j.late && !(wasUnserved && j.state.Unserved) {
			l.moved = e.At
		}
	}
}

func (l *jobLog) move(j *job, m logstore.LogMove, at time.Time) {
	isRetried := m.What == history.Revive || m.What == history.Redo
	staysDead := j.died && !isRetried
	j.died = m.To == jobdata.Dead || staysDead
	switch {
	case m.What == history.Claim:
		j.attempts = append(j.attempts, attempt{fence: m.Fence, session: m.Session, began: at})
	case m.What == history.Wait && len(j.attempts) > 0:
		j.last().waits = true
	case m.From != jobdata.Active || len(j.attempts) == 0:
	case m.Verb == string(jobdata.OutcomeNoHandler), m.Verb == string(jobdata.OutcomeExpire), l.pairs.Withheld(j.forOverlap(), m.Fence): // no handler has run
		j.attempts = j.attempts[:len(j.attempts)-1]
	case m.What == history.Reclaim, m.Verb == string(jobdata.OutcomeStall), m.Verb == string(jobdata.OutcomeLastStall):
		j.last().ended, j.last().verb = at, crashed
	default:
		j.last().ended, j.last().verb = at, m.Verb
		isRefusal := m.Verb == string(jobdata.OutcomeRelease) || m.Verb == string(jobdata.OutcomeSnooze)
		if done := l.repeats[j.jobKey]; done != nil && isRefusal {
			j.last().refused = done.refused[m.Fence]
		}
	}
}

// isPending reports whether a job is waiting, active or due soon. A job without a handler
// is pending whatever its delay is.
func (j *job) isPending(soon time.Duration) bool {
	switch j.state.Place {
	case life.Waiting, life.Active:
		return true
	case life.Delayed:
		return j.state.Unserved || j.waitsForStale() || time.Until(time.UnixMilli(j.state.Due)) <= soon
	}
	return false
}

// unfinished returns the jobs that the run must still wait for. The result "busy" lists those that run or wait for
// their due time, and "waiting" lists those that wait for a worker or a handler.
func (l *jobLog) unfinished(soon time.Duration) (busy, waiting []jobKey) {
	for key, j := range l.open {
		switch {
		case j.late, !j.isPending(soon) && !j.mustHurry(soon) && !l.runsStale(key):
		case j.state.Unserved && j.state.Place != life.Active, j.state.Place == life.Waiting:
			waiting = append(waiting, key)
		default:
			busy = append(busy, key)
		}
	}
	return busy, waiting
}

// follow reads the logs until ctx ends.
func (r *run) follow(ctx context.Context) {
	for history.Sleep(ctx, readEvery) == nil {
		if err := cmp.Or(r.readLogs(ctx), r.wakeOverlapped(ctx)); err != nil {
			r.abort(err)
		}
	}
}

// readLogs reads all logs to their end.
func (r *run) readLogs(ctx context.Context) error {
	const page = 500
	r.reading.Lock()
	defer r.reading.Unlock()
	r.mu.Lock()
	queues := slices.Collect(maps.Values(r.queues))
	r.mu.Unlock()
	for _, q := range queues {
		for more := true; more; {
			entries, err := logstore.Of(q.store).ReadLog(ctx, q.name, q.next, page)
			if err != nil {
				return fmt.Errorf("the Redis of the run: %w", err)
			}
			r.mu.Lock()
			for _, e := range entries {
				r.log.apply(q, e)
			}
			r.mu.Unlock()
			q.next, more = q.next+int64(len(entries)), len(entries) == page
		}
	}
	return nil
}

// flowsRun reports whether a flow may still start a step.
func (r *run) flowsRun(ctx context.Context) bool {
	r.mu.Lock()
	keys := store.Keys{Prefix: r.prefix}
	r.mu.Unlock()
	return r.rdb.ZCard(ctx, keys.Of(store.FlowsName, "running")).Val() > 0
}

// describe counts jobs by kind and queue, and names one of each, for a message.
func (r *run) describe(ctx context.Context, jobs []jobKey) string {
	r.mu.Lock()
	prefix, found := r.prefix, map[string][]string{}
	r.mu.Unlock()
	for q, ids := range byQueue(jobs) {
		bodies, _ := r.readBodies(ctx, q, ids) // the message is useful without kinds
		for i := range ids {
			what := "in queue " + q.name
			if i < len(bodies) && bodies[i] != nil {
				what = "of kind " + bodies[i].kind + " " + what
			}
			if q.prefix != prefix {
				what += " with the prefix " + q.prefix
			}
			found[what] = append(found[what], ids[i])
		}
	}
	var parts []string
	for _, what := range slices.Sorted(maps.Keys(found)) {
		example := "job " + slices.Min(found[what])
		if len(found[what]) > 1 {
			example = "such as " + example
		}
		parts = append(parts, fmt.Sprintf("%d %s (%s)", len(found[what]), what, example))
	}
	return jobdata.Shorten(strings.Join(parts, ", "), 400)
}

func byQueue(jobs []jobKey) map[*queueLog][]string {
	ids := map[*queueLog][]string{}
	for _, key := range jobs {
		ids[key.queue] = append(ids[key.queue], key.id)
	}
	return ids
}

// inspect returns a copy of all jobs for the judge. It also looks up each unfinished or dead job, and marks the job
// as lost if Redis does not have it.
func (r *run) inspect(ctx context.Context) ([]job, error) {
	err := r.readLogs(ctx)
	r.mu.Lock()
	var kept []jobKey
	for key, j := range r.log.jobs {
		if j.state.Kept() != life.Nowhere && j.state.Place != life.Completed {
			kept = append(kept, key)
		}
	}
	r.mu.Unlock()
	missing, lastErrors := map[jobKey]bool{}, map[jobKey]string{}
	for q, ids := range byQueue(kept) {
		bodies, unread := r.readBodies(ctx, q, ids)
		for i, b := range bodies {
			missing[jobKey{q, ids[i]}] = b == nil
		}
		tries, untried := r.rdb.HGetAll(ctx, q.store.Key(q.name, "tries")).Result()
		for id, text := range tries {
			if last, ok := jobdata.ParseHistory(text).LastFailure(); ok {
				lastErrors[jobKey{q, id}] = last.Error
			}
		}
		err = cmp.Or(err, unread, untried)
	}
	err = cmp.Or(err, r.readLogs(ctx)) // a missing job may have ended meanwhile
	r.mu.Lock()
	defer r.mu.Unlock()
	jobs := make([]job, len(r.log.all))
	for i, j := range r.log.all {
		jobs[i] = *j
		jobs[i].attempts, jobs[i].body, jobs[i].lastError = slices.Clone(j.attempts), r.log.bodies[j.jobKey], lastErrors[j.jobKey]
		if j.unreadable != "" {
			jobs[i].died, jobs[i].lastError = true, j.unreadable
		}
		jobs[i].lost = err == nil && missing[j.jobKey] && (r.log.open[j.jobKey] == j || j.state.Place == life.Dead)
	}
	return jobs, err
}
