package node

import (
	"slices"
	"time"

	"github.com/kelpiehq/kelpie/internal/rules/blame"
	"github.com/kelpiehq/kelpie/internal/store/breakerstore"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
)

// The longest waits of a due job beside a taker with a free slot.
const (
	besideGood = 8 * time.Second
	besideAny  = 2 * time.Minute
)

// waitJudge looks at the open jobs of a run once a second.
type waitJudge struct {
	*harmRun
	held     map[hold]time.Time // since when
	reported map[string]bool
}

// hold says that a job is due, and a taker could start it.
type hold struct {
	job      string
	attempts int
	taker    *takerProcess
	most     time.Duration
}

func newWaitJudge(r *harmRun) *waitJudge { return &waitJudge{harmRun: r, reported: map[string]bool{}} }

// look reports whether the run must go on.
func (w *waitJudge) look() (goesOn bool) {
	q, open := w.queue(queue.DefaultQueue), map[queue.State][]queue.Record{}
	for state, count := range map[queue.State]int64{queue.Waiting: q.Waiting, queue.Delayed: q.Delayed} {
		if count == 0 {
			continue
		}
		for record, err := range w.client.Jobs(w.t.Context(), queue.DefaultQueue, state) {
			testkit.Check(w.t, err)
			open[state] = append(open[state], record)
		}
	}
	if !w.isPlain {
		w.judgeDelays(open[queue.Delayed])
		w.judgeHolds(open[queue.Waiting])
	}
	if len(w.held)+int(q.Delayed) > 0 {
		return true
	}
	return q.Totals.Enqueued > 0 && slices.ContainsFunc(w.ids, w.isOpen)
}

func (w *waitJudge) isOpen(id string) bool {
	w.mu.Lock()
	_, hasCompleted := w.results[slices.Index(w.ids, id)]
	w.mu.Unlock()
	if hasCompleted {
		return false
	}
	record, err := w.client.Job(w.t.Context(), queue.DefaultQueue, id)
	return err == nil && record.State != queue.Dead && record.State != queue.Cancelled
}

func (w *waitJudge) report(j queue.Record, format string, args ...any) {
	if !w.reported[j.ID] {
		w.reported[j.ID] = true
		w.t.Errorf("job %s %s, with %d failures and %d crashes, "+format, append([]any{j.Kind, j.PayloadStart, j.Failures, j.Stalls}, args...)...)
	}
}

// judgeDelays compares retries with the limits of their jobs. The delay of a suspect may pass them.
func (w *waitJudge) judgeDelays(delayed []queue.Record) {
	for _, j := range delayed {
		if j.Stalls >= 2 || len(j.Errors) == 0 {
			continue
		}
		failedAt := j.Errors[0].At
		ownDelay := j.Backoff.Delay(j.Attempts) * 11 / 10 // with its random part
		if delay := j.DueAt.Sub(failedAt); j.Backoff.Max > 0 && delay > max(j.Backoff.Max, ownDelay) {
			w.report(j, "is delayed by %v, beyond its backoff_max", delay)
		}
		if !j.ExpiresAt.IsZero() && j.DueAt.After(j.ExpiresAt) && failedAt.Add(ownDelay).Before(j.ExpiresAt) {
			w.report(j, "is due %v after its expiry", j.DueAt.Sub(j.ExpiresAt))
		}
		if j.Group == "" && j.ExpiresAt.IsZero() && time.Until(j.DueAt) > time.Minute { // nothing depends on the rest of this delay
			testkit.Must(w.client.Reschedule(w.t.Context(), j.Queue, j.ID, fullFor, time.Time{}))
		}
	}
}

func (w *waitJudge) judgeHolds(waiting []queue.Record) {
	w.mu.Lock()
	live := slices.DeleteFunc(slices.Clone(w.processes), func(p *takerProcess) bool { return p.life.Err() != nil })
	w.mu.Unlock()
	held, rows := map[hold]time.Time{}, map[string]breakerstore.Streaks{}
	for _, j := range waiting {
		if j.Group != "" && !w.isHead(j.ID) {
			continue
		}
		if rows[j.Kind] == nil {
			rows[j.Kind] = testkit.Must(breakerstore.Of(w.client).AllStreaks(w.t.Context(), j.Kind))
		}
		for _, p := range live {
			for _, most := range boundsBeside(p, live, rows[j.Kind]) {
				h := hold{j.ID, j.Attempts, p, most}
				if held[h] = w.held[h]; held[h].IsZero() {
					held[h] = time.Now()
				}
				if time.Since(held[h]) > most {
					w.report(j, "waits over %v beside %s; rows %+v", most, p.id, rows[j.Kind])
				}
			}
		}
	}
	w.held = held
}

// isHead reports whether no earlier job of the strict group is open.
func (w *waitJudge) isHead(id string) bool {
	for i, earlier := range w.ids[:slices.Index(w.ids, id)] {
		if w.jobs[i].options.Group != "" && w.isOpen(earlier) {
			return false
		}
	}
	return true
}

// boundsBeside returns the bounds that hold for a due job beside a taker.
func boundsBeside(p *takerProcess, live []*takerProcess, rows breakerstore.Streaks) []time.Duration {
	isDoubtful := func(p *takerProcess) bool {
		own, shared := rows[p.id], rows[blame.Newcomers]
		return own.IsDoubtful() || shared.DecidesFor(p.id)
	}
	goodPeerRuns := slices.ContainsFunc(live, func(peer *takerProcess) bool {
		hasLeft := peer.leaves.Load() && !(peer.isWorker && peer.isSilent)
		return peer != p && peer.running.Load() > 0 && !hasLeft && !isDoubtful(peer)
	})
	failed := 0
	for range p.failed.Range {
		failed++
	}
	switch {
	case p.state == prefersElse || p.leaves.Load() || p.running.Load() >= int64(p.slots):
		return nil
	case failed >= 3 && goodPeerRuns: // it waits for the end of the peer's job
		return nil
	case isDoubtful(p):
		return []time.Duration{besideAny}
	}
	return []time.Duration{besideGood, besideAny}
}
