package outbox

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

// sendWait is how long a pass waits for Redis. A slower queue goes on in the background, so that
// one master of a cluster cannot stop the queues of the others.
const sendWait = 500 * time.Millisecond

// queueState is what a relay knows of a queue that has had rows lately.
type queueState struct {
	readAt   int64     // a time (ms) of its Redis before the present read; 0 if there is no recent one
	sending  *send     // nil if no rows are on their way
	usedAt   time.Time // when the last send began
	err      error     // of the last send
	full     bool      // the last send has met its capacity
	failures int       // in a row
	retryAt  time.Time
}

// send has the rows of one queue on their way to Redis. All fields belong to its goroutine until
// done is closed.
type send struct {
	keys     []rowKey
	requests []queue.Request
	outcomes []store.Row
	err      error
	done     chan struct{}
}

// passResult is what a pass has done.
type passResult struct {
	read     int           // rows
	readTime time.Duration // if queues were left out: the read may have scanned all their rows
	more     bool          // rows are left that can be relayed now
	standby  bool          // another relay has enqueued and deleted all rows of this pass
	bad      error         // of the first bad row
	fullErr  error         // of a queue that is full
	redisErr error
}

// pause returns how long to wait before the next pass. poll is the usual time.
func (p passResult) pause(poll time.Duration) time.Duration {
	switch {
	case p.standby:
		return max(poll, standbyPause)
	case p.more:
		return 0
	}
	return max(poll, min(5*p.readTime, longestPause))
}

// pass takes the steps of the package comment once. Its error is that of the database. With flush
// it leaves out no queue that has failed, and waits for all.
func (r *Relay) pass(ctx context.Context, flush bool) (result passResult, err error) {
	r.passing.Lock()
	defer r.passing.Unlock()
	limited, cancel := context.WithTimeout(ctx, passTimeout)
	defer cancel()
	bad := map[string][]rowKey{}
	wait := sendWait
	if flush {
		wait = passTimeout
	}
	err = r.finishSends(limited, wait, &result, bad) // those of earlier passes
	if err == nil {
		err = r.startSends(ctx, limited, flush, &result, bad)
	}
	if err == nil {
		err = r.finishSends(limited, wait, &result, bad)
	}
	if err == nil {
		err = r.markBad(limited, bad, &result)
	}
	if err == nil {
		err = r.count(limited)
	}
	if err != nil {
		r.checkedAt = time.Time{} // the next connection may lead to another server
	}
	if ctx.Err() == nil {
		r.report(result, err)
	}
	return result, err
}

// startSends reads rows and sends them to Redis. The sends can outlive the pass, but not ctx.
func (r *Relay) startSends(ctx, limited context.Context, flush bool, result *passResult, bad map[string][]rowKey) error {
	if time.Since(r.checkedAt) >= checkEvery {
		if err := r.table.Check(limited, r.db); err != nil {
			return err
		}
		r.checkedAt = time.Now()
	}
	skipped, began := r.prepareQueues(flush), time.Now()
	rows, full, err := r.table.read(limited, r.db, r.limit, skipped)
	if err != nil {
		return fmt.Errorf("read table %s: %w", r.table.Name, err)
	}
	if result.read, result.more = len(rows), full; len(skipped) > 0 {
		result.readTime = time.Since(began)
	}
	if full && len(rows) < r.limit { // the rows are large, and the database sends all that were asked for
		r.limit = len(rows)
	} else {
		r.limit = min(2*r.limit, maxReadRows)
	}
	sends := map[string]*send{}
	for _, row := range rows {
		if why := row.outcome.Bad; why != nil {
			bad[why.Error()] = append(bad[why.Error()], row.key)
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

// prepareQueues notes the time of Redis for each queue, and returns the queues that the read leaves out.
func (r *Relay) prepareQueues(flush bool) (skipped []any) {
	now := time.Now()
	for name, q := range r.queues {
		q.readAt, _ = r.client.Store().ClockOf(name).Recent()
		switch {
		case q.sending != nil, !flush && now.Before(q.retryAt):
			skipped = append(skipped, name)
		case now.Sub(q.usedAt) > time.Minute, (q.err != nil || q.full) && now.Sub(q.retryAt) > longestPause: // it has no rows left
			delete(r.queues, name)
		}
	}
	return skipped
}

// send enqueues the rows of a queue. Without a time from before their read it only asks for the
// time: Redis could not tell how old the rows are. The next pass reads them again.
func (r *Relay) send(ctx context.Context, name string, s *send, readAt int64) {
	began := time.Now()
	defer func() {
		if close(s.done); time.Since(began) > sendWait/2 { // the pass may have gone on
			r.Wake()
		}
	}()
	ctx, cancel := context.WithTimeout(ctx, passTimeout)
	defer cancel()
	if readAt == 0 {
		_, s.err = r.client.Store().NowOf(ctx, name)
		return
	}
	s.err = r.client.EnqueueRows(ctx, s.requests, s.outcomes, readAt)
}

// finishSends waits for the sends, and deletes the rows that Redis has confirmed.
func (r *Relay) finishSends(ctx context.Context, wait time.Duration, result *passResult, bad map[string][]rowKey) error {
	var done []rowKey
	receipts, relayed := map[string][]string{}, 0
	for name, s := range r.endedSends(ctx, wait) {
		for i, row := range s.outcomes {
			if row.Bad != nil {
				bad[row.Bad.Error()] = append(bad[row.Bad.Error()], s.keys[i])
			} else if row.Done {
				done, receipts[name] = append(done, s.keys[i]), append(receipts[name], row.UUID)
			}
			if row.Done && !row.Repeat {
				relayed++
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
	r.update(func(info *queue.OutboxInfo) { info.Relayed += int64(relayed) })
	deleted := int64(0)
	for keys := range slices.Chunk(done, maxReadRows) {
		n, err := r.table.remove(ctx, r.db, keys)
		if err != nil {
			return fmt.Errorf("delete from table %s: %w", r.table.Name, err)
		}
		deleted += n
	}
	result.standby = len(done) > 0 && relayed == 0 && deleted == 0
	for name, uuids := range receipts {
		if err := r.client.Store().ShortenReceipts(ctx, name, uuids); err != nil {
			r.log.Debug().Err(err).Msg("receipts stay for 30 days")
		}
	}
	return ctx.Err()
}

// endedSends returns the sends that have ended, by their queues. It waits for each until that is
// as old as wait.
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

// waitForSends returns when no goroutine of the relay is left. Their context has ended.
func (r *Relay) waitForSends() {
	r.passing.Lock()
	defer r.passing.Unlock()
	r.endedSends(context.Background(), passTimeout)
}

// markBad stores the errors of bad rows. bad has the rows by their error.
func (r *Relay) markBad(ctx context.Context, bad map[string][]rowKey, result *passResult) error {
	count := 0
	for why, all := range bad {
		for keys := range slices.Chunk(all, maxReadRows) {
			if err := r.table.mark(ctx, r.db, keys, why); err != nil {
				return fmt.Errorf("update table %s: %w", r.table.Name, err)
			}
		}
		count += len(all)
		result.bad = cmp.Or(result.bad, fmt.Errorf("row %d of %s: %s%w", all[0].seq, r.table.Name, why, store.BadInput))
	}
	if count > 0 {
		r.log.Warn().Err(result.bad).Int("rows", count).Msg("bad rows stay in the outbox until they are corrected")
		r.update(func(info *queue.OutboxInfo) { info.Bad += int64(count) })
	}
	return nil
}
