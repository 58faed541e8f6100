package app

import (
	"context"
	"slices"
	"time"

	"github.com/kelpiehq/kelpie/chaos/internal/overlap"
	"github.com/kelpiehq/kelpie/chaos/life"
	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/queue"
)

// Kelpie delivers a job at least once, so a handler must tolerate a second run. In a chaos run of the user's
// application, kills show that only for the few jobs that they happen to hit. The fault Repeat shows it for jobs of
// every kind: just before a job's completion or saved value reaches Redis, the run puts the job back into its
// queue. Redis then refuses the write as stale, and the job runs again. Jobs with only one attempt are left alone.
// With several copies of the application, the run also overlaps attempts: two copies run the job at the same time
// (see the package overlap).

// Repeat aims at the first 100 jobs of each kind (repeatAll), and then at one job in 10 (repeatEvery). It overlaps
// the first attempt of such a job, and refuses the job's first completion. It also refuses the first save of each
// value, for up to 10 names of values (repeatNames).
const repeatAll, repeatEvery, repeatNames = 100, 10, 10

// repeats is what Repeat has done to a job.
type repeats struct {
	aimed     bool
	completed bool
	names     []string
	refused   map[int64]string // by fence: why the job runs again, Repeat or byError
}

// aim returns the repeats of a job, or nil if Repeat leaves it alone. The caller holds the lock.
func (r *run) aim(key jobKey, kind string, maxAttempts int) *repeats {
	if !r.repeating || maxAttempts == 1 {
		return nil
	}
	if r.log.repeats[key] == nil {
		r.seen[kind]++
		n := uint64(r.seen[kind])
		r.log.repeats[key] = &repeats{aimed: n <= repeatAll || n%repeatEvery == r.Seed%repeatEvery, refused: map[int64]string{}}
	}
	if !r.log.repeats[key].aimed {
		return nil
	}
	return r.log.repeats[key]
}

// overlaps reports whether the run overlaps attempts.
func (r *run) overlaps() bool { return r.Count > 1 && slices.Contains(r.Faults, Repeat) }

func (r *run) newPairer() *overlap.Pairer {
	return overlap.New(overlap.Options{
		Chooses: func(q overlap.Queue, c *jobrun.Claim) bool {
			r.mu.Lock()
			defer r.mu.Unlock()
			return r.aim(jobKey{r.queues[queueName{q.Store.Keys.Prefix, q.Name}], c.ID}, c.Kind, c.MaxAttempts) != nil
		},
		Works: func(number int) (it, another bool) {
			r.mu.Lock()
			defer r.mu.Unlock()
			c := r.copies[number-1]
			return c.works(), r.canSpare(c)
		},
	})
}

func (q *queueLog) forOverlap() overlap.Queue { return overlap.Queue{Store: q.store, Name: q.name} }

func (k jobKey) forOverlap() overlap.Job { return overlap.Job{Queue: k.queue.forOverlap(), ID: k.id} }

// chooseRepeat decides whether a job runs again instead of ending or saving.
//
// An attempt that ran beside a stale attempt of the same job never ends the job. A correct handler may fail in that
// situation, for example at a lock or a unique key, and that failure must not cost the job an attempt.
func (r *run) chooseRepeat(q *queueLog, b *body, res result) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	key := jobKey{q, res.id}
	digits, _ := jobdata.SplitToken(res.token)
	fence := jobdata.ParseInt(digits)
	besideStale := r.log.pairs.RanAfter(key.forOverlap(), time.UnixMicro(fence)) // a fence is the time of its claim
	completes := res.verb == jobdata.OutcomeComplete
	fails := res.verb == jobdata.OutcomeRetry || res.verb == jobdata.OutcomeDead
	switch done := r.aim(key, b.kind, b.maxAttempts); {
	case done == nil:
		return false
	case fails && besideStale:
		done.refused[fence] = byError
	case completes && (besideStale || !done.completed):
		done.completed = true
		done.refused[fence] = Repeat
	case res.name != "" && len(done.names) < repeatNames && !slices.Contains(done.names, res.name):
		done.names = append(done.names, res.name)
		done.refused[fence] = Repeat
	default:
		return false
	}
	return true
}

// release returns active jobs to their queue, so that Redis refuses their results and saves as stale. A job whose
// stale attempt still runs is delayed until that attempt has ended.
func (r *run) release(ctx context.Context, q *queueLog, ids, tokens []string) error {
	claims, err := jobrun.Resume(ctx, q.store, q.name, ids, tokens)
	if err != nil {
		return err
	}
	var results []*jobrun.Result
	for _, c := range slices.Backward(claims) { // backward, because each released job goes to the front of its queue
		if r.log.runsStale(jobKey{q, c.ID}) {
			results = append(results, c.Settle(Repeat, queue.Snooze(overlap.Longest)))
		} else {
			results = append(results, c.Released())
		}
	}
	_, err = jobrun.SettleResumed(ctx, q.store, q.name, results) // a stale result leaves its job alone
	return err
}

// runsStale reports whether a stale attempt of a job runs now.
func (l *jobLog) runsStale(key jobKey) bool { return l.pairs.RanAfter(key.forOverlap(), time.Now()) }

// waitsForStale reports whether release has delayed the job.
func (j *job) waitsForStale() bool {
	return j.state.Place == life.Delayed && !j.state.Unserved && len(j.attempts) > 0 &&
		j.last().refused != "" && j.last().verb == string(jobdata.OutcomeSnooze)
}

// wakeOverlapped makes those jobs due whose stale attempt has ended.
func (r *run) wakeOverlapped(ctx context.Context) error {
	var jobs []jobKey
	r.mu.Lock()
	for key, j := range r.log.open {
		if j.waitsForStale() && !r.log.runsStale(key) {
			jobs = append(jobs, key)
		}
	}
	r.mu.Unlock()
	return r.makeDue(ctx, jobs)
}
