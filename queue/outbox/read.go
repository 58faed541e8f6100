package outbox

import (
	"context"
	"fmt"
	"slices"
	"time"
)

// A relay reads its table every 50 ms by default, which is cheap while the table is nearly empty. But two kinds of
// rows stay in the table: bad rows, which cannot become jobs, and held rows, which must wait (see holds.go). The
// only index is on seq, so each read must scan past all of them. With many such rows, polling would keep the
// application's database busy.
//
// So the reader rests after a read that found nothing. If that read took 100 ms, the rest lasts 200 times as long,
// which is 20 s. During the rest, each poll makes only a probe: a cheap query for a new row after the last bad or
// held row. If the probe finds a row, a full read follows at once.

const (
	// restFactor is how many times longer a rest is than the statement before it. So each periodic statement that
	// scans the table takes at most 0.5 % of the time, unless longestRest cuts the rest short.
	restFactor  = 200
	longestRest = time.Minute
	// lateCommit is how much later than rows with a higher seq a row may commit, and still be found by a probe.
	lateCommit = 5 * time.Second
	// crowded is the number of bad and held rows from which reads count as slow.
	crowded = 1000
)

// reader finds the rows that a relay can send. A rest can delay a row that a probe does not see, such as a
// corrected row or a row that commits late. It never changes the order of jobs, because only a full read returns
// rows to send.
type reader struct {
	table table
	db    *session

	limit    int                  // the most rows that the next statement reads with their payloads
	passed   int64                // how many held and blocking rows the last read had to skip
	reserved map[string]time.Time // by uuid: when to try a row again whose job ID was reserved

	restUntil          time.Time
	lastBad, lastHeld  int64    // the highest seq of a bad row, and of a held row
	lastSent           [3]int64 // the seq of the last sent row: now, at agedAt, and one lateCommit before that
	agedAt             time.Time
	readTime, peekTime steadyTime
}

// steadyTime measures how long a repeated statement takes. It returns the shorter of the last two durations, so
// that a single slow statement does not cause a long rest.
type steadyTime struct{ last time.Duration }

func (s *steadyTime) since(began time.Time) time.Duration {
	previous := s.last
	s.last = time.Since(began)
	return min(previous, s.last)
}

// batch is the result of a read.
type batch struct {
	rows  []*row // to send or to mark, in the order of seq
	bytes int
	full  bool // the read has stopped at a limit
}

// rests reports whether the next full read can be skipped, because the reader is resting and a probe finds no new
// row. took is the duration of the probe.
func (r *reader) rests(ctx context.Context) (rests bool, took time.Duration, err error) {
	began := time.Now()
	if !began.Before(r.restUntil) {
		return false, 0, nil
	}
	q := r.table.query()
	text := "SELECT seq FROM " + r.table.quoted + " WHERE seq > " + q.add(r.floor(began)) + " AND " + isPending + " ORDER BY seq LIMIT 1"
	found, err := r.db.first(ctx, text, q.args, new(int64))
	if err != nil {
		return false, 0, fmt.Errorf("read table %s: %w", r.table.Name, err)
	}
	return !found, r.peekTime.since(began), nil
}

// floor returns the seq after which a probe looks for new rows. The probe skips the bad and held rows. It also
// skips the range of rows that were sent some time ago, because a database keeps deleted rows during a long
// transaction and would have to scan them. That is not done for SQLite, which reuses the seq of deleted rows.
func (r *reader) floor(now time.Time) int64 {
	if now.Sub(r.agedAt) >= lateCommit && r.table.Dialect != SQLite {
		r.lastSent[2], r.lastSent[1], r.agedAt = r.lastSent[1], r.lastSent[0], now
	}
	return max(r.lastBad, r.lastHeld, r.lastSent[2])
}

// next makes a full read. It returns the first rows that need not wait, except for the rows of the skipped queues,
// and how long a read currently takes. If it finds no row and has skipped no queue, it begins a rest.
func (r *reader) next(ctx context.Context, skipped []any) (b batch, took time.Duration, err error) {
	began := time.Now()
	h, all := newHolds(r.reserved, began), selection{payload: wholePayload, skipped: skipped, limit: int64(r.limit)}
	r.restUntil, r.lastHeld = time.Time{}, 0
	if r.passed == 0 {
		var n int64
		n, err = r.take(ctx, h, all, &b)
		b.full = b.full || n == all.limit
	} else {
		err = r.takeAround(ctx, h, all, &b)
	}
	if err != nil {
		return batch{}, 0, fmt.Errorf("read table %s: %w", r.table.Name, err)
	}
	// If the read was cut short by its size in bytes, ask for fewer rows next time, because the database sends all
	// rows that are asked for.
	if b.bytes >= maxReadBytes && len(b.rows) < r.limit {
		r.limit = max(len(b.rows), 1)
	} else {
		r.limit = min(2*r.limit, maxReadRows)
	}
	if took = r.readTime.since(began); len(b.rows) > 0 {
		r.lastSent[0] = b.rows[len(b.rows)-1].key.seq
	} else if !b.full && len(skipped) == 0 {
		r.rest(began, min(restFactor*took, longestRest))
	}
	return b, took, nil
}

// rest begins a rest of the given length. The rest ends earlier if a row that waits for a reserved job ID is due
// for another try.
func (r *reader) rest(now time.Time, length time.Duration) {
	r.restUntil = now.Add(length)
	for uuid, retryAt := range r.reserved {
		if !retryAt.After(now) { // the row was due but not read, so it is gone or waits behind another row
			delete(r.reserved, uuid)
		} else if retryAt.Before(r.restUntil) {
			r.restUntil = retryAt
		}
	}
}

// take reads rows with their payloads into b, and returns how many the database has sent.
func (r *reader) take(ctx context.Context, h *holds, s selection, b *batch) (int64, error) {
	return r.table.read(ctx, r.db, s, func(row *row) bool {
		b.bytes += len(row.request.Payload) + len(row.options)
		if !row.marked.Valid {
			row.outcome.Bad = row.parse()
		}
		if row.outcome.Bad != nil {
			if row.readGroup(); isStrict(&row.request) {
				h.block(row, row.request.Group)
			}
		}
		if row.outcome.Bad != nil || h.admits(row) {
			b.rows = append(b.rows, row)
		} else {
			r.passed, r.lastHeld = r.passed+1, max(r.lastHeld, row.key.seq)
		}
		b.full = b.full || b.bytes >= maxReadBytes
		return b.bytes < maxReadBytes
	})
}

// takeAround replaces take while the table has held rows. It first scans the rows without their payloads to choose
// those that need not wait, and then reads only the chosen rows in full. The more rows the scan must skip, the more
// rows it chooses, so that a backlog still shrinks quickly although each scan is slow.
func (r *reader) takeAround(ctx context.Context, h *holds, s selection, b *batch) error {
	var keys []rowKey
	wanted, passed := s.limit+r.passed/10, int64(0)
	scan := selection{payload: groupPayload, skipped: s.skipped, limit: wanted + 2*r.passed}
	n, err := r.table.read(ctx, r.db, scan, func(row *row) bool {
		if h.admits(row) {
			keys = append(keys, row.key)
		} else {
			passed, r.lastHeld = passed+1, row.key.seq
		}
		return int64(len(keys)) < wanted
	})
	if err != nil {
		return err
	}
	if b.full = n == scan.limit || int64(len(keys)) == wanted; b.full {
		passed = max(passed, r.passed) // the scan stopped early, so more held rows may follow
	}
	r.passed = passed
	for s.keys = range slices.Chunk(keys, r.limit) {
		if _, err := r.take(ctx, h, s, b); err != nil || b.bytes >= maxReadBytes {
			return err
		}
	}
	return nil
}

// reserve makes a row wait 5 s because its job ID is reserved. Each row that already waits adds 1 ms, so that the
// retries of many such rows leave time for other rows.
func (r *reader) reserve(uuid string) {
	r.reserved[uuid] = time.Now().Add(fullPause + time.Duration(len(r.reserved))*time.Millisecond)
}
