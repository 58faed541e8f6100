package outbox

import (
	"context"
	"fmt"
	"slices"
	"time"
)

const (
	// restFactor keeps the periodic statements that scan the table at 0.5 % of the time each.
	restFactor  = 200
	longestRest = time.Minute
	// lateCommit is how long a probe still finds a row that commits after later ones.
	lateCommit = 5 * time.Second
	// crowded is the number of bad and held rows from which reads count as slow.
	crowded = 1000
)

// reader finds the rows that a relay can send. Bad and held rows stay in the table, and a read must
// pass them all. So after an empty read the reader rests: for a time it only probes for rows behind
// them. That time delays a corrected row, or one that commits late. It never changes the order,
// since all rows that are sent come from a whole read.
type reader struct {
	table table
	db    *session

	limit    int                  // rows with payloads in the next statement
	passed   int64                // held and blocking rows in the last read
	reserved map[string]time.Time // see holds

	restUntil          time.Time
	lastBad, lastHeld  int64    // the highest seq of each
	lastSent           [3]int64 // the seq of the last sent row: now, at agedAt, and one lateCommit before that
	agedAt             time.Time
	readTime, peekTime steadyTime
}

// steadyTime ignores a single slow statement.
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

// rests reports whether the next read can be left out, and how long it took to see that.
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

// floor returns the seq behind which a probe looks. It also leaves out deleted rows, which a database
// keeps during a long transaction. SQLite gives their numbers away again.
func (r *reader) floor(now time.Time) int64 {
	if now.Sub(r.agedAt) >= lateCommit && r.table.Dialect != SQLite {
		r.lastSent[2], r.lastSent[1], r.agedAt = r.lastSent[1], r.lastSent[0], now
	}
	return max(r.lastBad, r.lastHeld, r.lastSent[2])
}

// next reads the first rows that need not wait, without the skipped queues. It also returns how
// long reads take at present.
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
	if b.bytes >= maxReadBytes && len(b.rows) < r.limit { // the rows are large, and the database sends all that were asked for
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

// rest begins a rest. It ends in time for the rows whose id was reserved.
func (r *reader) rest(now time.Time, length time.Duration) {
	r.restUntil = now.Add(length)
	for uuid, retryAt := range r.reserved {
		if !retryAt.After(now) { // the read has not admitted its row: that is gone, or behind another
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

// takeAround is take for a table with held rows. It chooses the rows without their payloads first.
// The more rows it must pass, the more it chooses, so that a backlog still shrinks quickly.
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
		passed = max(passed, r.passed) // more can follow
	}
	r.passed = passed
	for s.keys = range slices.Chunk(keys, r.limit) {
		if _, err := r.take(ctx, h, s, b); err != nil || b.bytes >= maxReadBytes {
			return err
		}
	}
	return nil
}

// reserve lets a row wait for its id. Many such rows wait longer, so that they leave time for others.
func (r *reader) reserve(uuid string) {
	r.reserved[uuid] = time.Now().Add(fullPause + time.Duration(len(r.reserved))*time.Millisecond)
}
