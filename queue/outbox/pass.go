package outbox

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/kelpiehq/kelpie/internal/features/queuecontrol"
	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

// A relay moves the rows of an outbox table to Redis in a loop, and one round of that loop is a pass. A pass reads
// the first rows, enqueues them as jobs, deletes the rows that Redis has confirmed, and writes an error into the
// bad rows, which cannot become jobs. The package comment explains how receipts in Redis prevent a second job if a
// relay crashes between these steps.
//
// Trouble with one queue must not stop the other queues. So the rows of each queue go to Redis in a goroutine of
// their own, called a send. Later passes leave out the rows of a queue while its send is still running, and for a
// while after the queue was full or its send failed.

// sendWait is how long a pass waits for a send. A slower send continues in the background, so that one slow master
// of a Redis Cluster cannot stop the queues on the other masters.
const sendWait = 500 * time.Millisecond

// queueState is what a relay remembers about a queue for which it has recently read rows.
type queueState struct {
	readAt   int64     // the time (ms) on its Redis before the current read; 0 if no recent time is known
	sending  *send     // nil if no rows are on their way
	usedAt   time.Time // when the last send began
	err      error     // the error of the last send
	full     bool      // the last send found the queue at its capacity
	failures int       // how many sends in a row have failed
	retryAt  time.Time
}

// send holds the rows of one queue while they are on their way to Redis. Only the send's goroutine may use the
// fields until done is closed.
type send struct {
	keys     []rowKey
	requests []queue.Request
	outcomes []store.OutboxRow
	err      error
	done     chan struct{}
}

// passResult is what a pass has done.
type passResult struct {
	read     int           // the number of rows read, without those that must wait
	readTime time.Duration // how long the read took; set only if it was empty, or had to skip queues or many rows
	more     bool          // more rows can be relayed at once
	standby  bool          // another relay was faster with all rows of this pass, or the rows are stuck
	stuck    error         // set if rows reappear unchanged after their DELETE or UPDATE
	toMark   []badRow
	bad      error // the error of the first bad row
	waiting  error // the error of the first row whose id is reserved
	fullErr  error // the error of a queue that is full
	redisErr error
}

// pause returns how long to wait before the next pass. poll is the usual wait. A relay whose work was done by
// another relay waits at least a second, so that the two do not keep competing for the same rows.
func (p passResult) pause(poll time.Duration) time.Duration {
	switch {
	case p.standby:
		return max(poll, standbyPause)
	case p.more:
		return 0
	}
	return max(poll, min(5*p.readTime, longestPause)) // slow reads must not keep the database busy
}

// trigger is the reason for a pass.
type trigger int

const (
	polled  trigger = iota
	woken           // Wake was called; read the table even during a rest, which is a pause in reading (read.go)
	flushed         // Flush was called; also retry failed queues at once, and wait for all sends
)

// pass runs the steps that the package comment lists, once. err is an error of the database. An error of Redis
// is reported in result.
func (r *Relay) pass(ctx context.Context, why trigger) (result passResult, err error) {
	r.passing.Lock()
	defer r.passing.Unlock()
	limited, cancel := context.WithTimeout(ctx, passTimeout)
	defer cancel()
	wait := sendWait
	if why == flushed {
		wait = passTimeout
	}
	err = r.finishSends(limited, wait, &result) // the sends that earlier passes began
	if err == nil {
		err = r.check(limited)
	}
	if err == nil {
		err = r.startSends(ctx, limited, why, &result)
	}
	if err == nil {
		err = r.finishSends(limited, wait, &result)
	}
	if err == nil {
		err = r.markBad(limited, &result)
	}
	if err == nil {
		err = r.count(limited, why == flushed && result.read == 0)
	}
	if err != nil {
		r.checkedAt = time.Time{} // the next connection may lead to another server
	}
	if ctx.Err() == nil {
		r.report(result, err)
	}
	return result, err
}

// startSends reads rows from the table, and starts one send for each of their queues. The context "limited" has the
// timeout of the pass, and applies to the database. The sends use ctx instead, because they can outlive the pass.
func (r *Relay) startSends(ctx, limited context.Context, why trigger, result *passResult) (err error) {
	skipped, passed := r.prepareQueues(why == flushed), r.reader.passed
	if why == polled {
		var rests bool
		if rests, result.readTime, err = r.reader.rests(limited); rests || err != nil {
			return err
		}
	}
	b, took, err := r.reader.next(limited, skipped)
	if err != nil {
		return err
	}
	result.read, result.more, result.stuck, result.readTime = len(b.rows), b.full, r.checkReturns(b.rows), 0
	if len(b.rows) == 0 || len(skipped) > 0 || r.reader.passed+r.Info().Bad >= crowded {
		result.readTime = took
	}
	r.recount = r.recount || passed != r.reader.passed
	sends := map[string]*send{}
	for _, row := range b.rows {
		if why := row.outcome.Bad; why != nil {
			result.toMark = append(result.toMark, badRowOf(row.key, &row.request, why))
			continue
		}
		s := sends[row.request.Queue]
		if s == nil {
			s = &send{done: make(chan struct{})}
			sends[row.request.Queue] = s
		}
		row.request.WaitReplicas = r.opts.Replicas
		s.keys, s.requests, s.outcomes = append(s.keys, row.key), append(s.requests, row.request), append(s.outcomes, row.outcome)
	}
	for name, s := range sends {
		q := cmp.Or(r.queues[name], &queueState{})
		r.queues[name], q.sending, q.usedAt = q, s, time.Now()
		result.more = result.more || q.readAt == 0
		go r.send(ctx, name, s, q.readAt)
	}
	return nil
}

// checkReturns detects a database that ignores the relay's DELETE or UPDATE, so that the relay would read the same
// rows forever. It returns an error if two reads in a row contain a row that the relay had just deleted or marked
// as bad. One such read proves nothing, because SQLite can give the same seq to a new row with the same uuid.
func (r *Relay) checkReturns(rows []*row) error {
	i := slices.IndexFunc(rows, func(row *row) bool {
		uuid, ok := r.written[row.key.seq]
		return ok && uuid == row.outcome.UUID
	})
	if len(r.written) > 0 {
		r.written = map[int64]string{}
	}
	if r.returns++; i < 0 {
		r.returns = 0
	}
	if r.returns < 2 {
		return nil
	}
	return fmt.Errorf("row %d of table %s comes back after its DELETE or UPDATE: look for row-level security, a trigger, a rule, or reads from a replica",
		rows[i].key.seq, r.table.Name)
}

// prepareQueues runs before a read. It notes the time of Redis for each queue, and forgets queues that have no more
// rows. It returns the queues that the read must leave out, because their send is still running or their retry is
// not yet due.
func (r *Relay) prepareQueues(flush bool) (skipped []any) {
	now := time.Now()
	for name, q := range r.queues {
		q.readAt, _ = store.Of(r.client).ClockOf(name).Recent()
		switch {
		case q.sending != nil, !flush && now.Before(q.retryAt):
			skipped = append(skipped, name)
		case now.Sub(q.usedAt) > time.Minute, (q.err != nil || q.full) && now.Sub(q.retryAt) > longestPause: // it has no rows left
			delete(r.queues, name)
		}
	}
	return skipped
}

// send enqueues the rows of one queue. Redis rejects rows that were read more than 5 minutes ago, so it needs
// readAt, a time on its own clock from before the read. If readAt is 0, send only asks Redis for the time, and the
// next pass reads the rows again.
func (r *Relay) send(ctx context.Context, name string, s *send, readAt int64) {
	began := time.Now()
	defer func() {
		if close(s.done); time.Since(began) > sendWait/2 { // the pass may have stopped waiting for this send
			r.Wake()
		}
	}()
	ctx, cancel := context.WithTimeout(ctx, passTimeout)
	defer cancel()
	if readAt == 0 {
		_, s.err = store.Of(r.client).NowOf(ctx, name)
		return
	}
	s.err = queuecontrol.Private.EnqueueRows(ctx, r.client, s.requests, s.outcomes, readAt)
}

// finishSends waits for the sends, and deletes the rows that Redis has confirmed.
func (r *Relay) finishSends(ctx context.Context, wait time.Duration, result *passResult) error {
	var done, reused []rowKey
	var relayed, duplicates int64
	receipts := map[string][]string{}
	for name, s := range r.endedSends(ctx, wait) {
		r.noteSend(name, s, result)
		for i, row := range s.outcomes {
			if !row.Done {
				continue
			}
			// A row that reappears after its DELETE will be read again, so its receipt must not be shortened.
			if r.written[s.keys[i].seq] = row.UUID; result.stuck == nil || !row.Repeat {
				receipts[name] = append(receipts[name], row.UUID)
			}
			if row.Reused {
				reused = append(reused, s.keys[i])
				continue
			}
			if done = append(done, s.keys[i]); row.Duplicate {
				duplicates++
			} else if !row.Repeat {
				relayed++
			}
		}
	}
	r.update(func(info *queue.OutboxInfo) {
		info.Relayed, info.Duplicates = info.Relayed+relayed, info.Duplicates+duplicates
	})
	deleted, err := r.table.remove(ctx, r.db, done)
	if err != nil {
		return err
	}
	copies, err := r.table.remove(ctx, r.db, reused)
	if err != nil {
		return err
	}
	if result.stuck != nil { // the database may report rows as deleted although it has kept them
		deleted, copies = 0, 0
	}
	r.update(func(info *queue.OutboxInfo) { info.Duplicates += copies })
	result.standby = (len(done)+len(reused) > 0 || result.stuck != nil) && relayed+duplicates+deleted+copies == 0
	for name, uuids := range receipts {
		if err := store.Of(r.client).ShortenReceipts(ctx, name, uuids); err != nil {
			r.log.Debug().Err(err).Msg("receipts stay for 30 days")
		}
	}
	return ctx.Err()
}

// noteSend records how a send has ended: which rows are bad or wait for a reserved id, and when the queue may
// be tried again after a failure.
func (r *Relay) noteSend(name string, s *send, result *passResult) {
	for i, row := range s.outcomes {
		_, waited := r.reader.reserved[row.UUID]
		switch {
		case row.Bad != nil:
			result.toMark = append(result.toMark, badRowOf(s.keys[i], &s.requests[i], row.Bad))
		case row.Reserved:
			r.reader.reserve(row.UUID)
			if r.recount = r.recount || !waited; result.waiting == nil {
				result.waiting = fmt.Errorf("row %d of %s waits for the id %s: %w", s.keys[i].seq, r.table.Name, s.requests[i].ID, queue.ErrReserved)
			}
		case row.Done && waited:
			delete(r.reader.reserved, row.UUID)
			r.recount, result.more = true, true // the later rows of its group need no longer wait
		}
	}
	q := r.queues[name]
	switch q.sending, q.err, q.full = nil, nil, errors.Is(s.err, queue.ErrQueueFull); {
	case s.err == nil:
		q.failures = 0
	case q.full:
		q.failures, q.retryAt, result.fullErr = 0, time.Now().Add(fullPause), s.err
	default:
		q.err, q.retryAt, result.redisErr = s.err, time.Now().Add(pauseAfter(q.failures)), s.err
		q.failures++
	}
}

// endedSends returns the sends that have ended, by the names of their queues. It waits for a running send until the
// time wait has passed since the start of that send.
func (r *Relay) endedSends(ctx context.Context, wait time.Duration) map[string]*send {
	ended := map[string]*send{}
	for name, q := range r.queues {
		if q.sending == nil {
			continue
		}
		select {
		case <-q.sending.done:
		case <-time.After(wait - time.Since(q.usedAt)):
		case <-ctx.Done():
		}
		select {
		case <-q.sending.done:
			ended[name] = q.sending
		default:
		}
	}
	return ended
}

// waitForSends waits until the goroutines of all sends have ended. Call it after their context has ended.
func (r *Relay) waitForSends() {
	r.passing.Lock()
	defer r.passing.Unlock()
	r.endedSends(context.Background(), passTimeout)
}

// markBad writes the reason into the column error of each bad row that this pass has found.
func (r *Relay) markBad(ctx context.Context, result *passResult) error {
	if len(result.toMark) == 0 {
		return nil
	}
	for rows := range slices.Chunk(result.toMark, maxReadRows) {
		if err := r.table.mark(ctx, r.db, rows); err != nil {
			return fmt.Errorf("update table %s: %w", r.table.Name, err)
		}
	}
	for _, row := range result.toMark {
		r.written[row.key.seq], r.reader.lastBad = row.key.text(), max(r.reader.lastBad, row.key.seq)
	}
	first := result.toMark[0]
	if result.bad = fmt.Errorf("row %d of %s: %s%w", first.key.seq, r.table.Name, first.why, jobdata.BadInput); result.stuck == nil {
		r.log.Warn().Err(result.bad).Int("rows", len(result.toMark)).Msg("bad rows stay in the outbox until they are corrected")
		r.update(func(info *queue.OutboxInfo) { info.Bad += int64(len(result.toMark)) })
		r.recount = true
	}
	return nil
}
