package outbox

import (
	"context"
	"database/sql"
	"fmt"
	"time"
)

// Rows that stay in the outbox table are jobs that do not run, so an operator needs to see how many there are, how
// old they are, and why they stay. Table.Status reads that from the database alone, so it also works while no relay
// runs. A relay uses the same count for its Info.

// Status summarizes the rows that are in an outbox table.
type Status struct {
	// Pending is the number of rows without an error, which are not relayed yet. It includes the rows that
	// Held counts.
	Pending int64 `json:"pending"`

	// OldestMS is the age in milliseconds of the first pending row that a relay could enqueue, or 0 if there
	// is no such row. The rows that Held counts are left out.
	OldestMS int64 `json:"oldest_ms"`

	// Bad is the number of rows that cannot become jobs, and have the reason in their column error.
	Bad int64 `json:"bad"`

	// Errors lists the errors of the first 20 bad rows.
	Errors []RowError `json:"errors"`

	// Held is the number of rows that wait behind a bad row of their strict group.
	Held int64 `json:"held,omitempty"`

	// HeldMS is the age in milliseconds of the first row that Held counts.
	HeldMS int64 `json:"held_ms,omitempty"`

	// Warnings describes the settings of the database that can hide or change rows.
	Warnings []string `json:"warnings,omitempty"`
}

// RowError explains why a row cannot become a job.
type RowError struct {
	// Seq is the row's primary key, the column seq.
	Seq int64 `json:"seq"`

	// Error is the reason, from the column error.
	Error string `json:"error"`
}

// Status counts the pending and bad rows of the table. It needs only the SELECT privilege. For Status.Held it
// examines only the first million rows. It returns an error if row-level security hides all rows or prevents
// all deletes.
func (t Table) Status(ctx context.Context, db *sql.DB) (Status, error) {
	v, err := t.resolve()
	if err != nil {
		return Status{}, err
	}
	var c census
	s := &session{db: db}
	warnings, err := v.inspect(ctx, s)
	if err == nil {
		c, err = v.count(ctx, s, nil, 1_000_000)
	}
	if err == nil && c.Bad > 0 {
		err = s.each(ctx, "SELECT seq, error FROM "+v.quoted+" WHERE error IS NOT NULL ORDER BY seq LIMIT 20", nil, func(rows *sql.Rows) error {
			var e RowError
			err := rows.Scan(&e.Seq, &e.Error)
			c.Errors = append(c.Errors, e)
			return err
		})
	}
	if err != nil {
		return Status{}, fmt.Errorf("read table %s: %w", v.Name, err)
	}
	c.Warnings = warnings
	return c.Status, nil
}

// census is the result of a count: a Status without its errors and warnings, and some details that only a relay
// needs.
type census struct {
	Status
	reserved          int64  // held rows that wait for their id
	lastBad           int64  // the highest seq of a bad row
	oldest, firstHeld string // the uuids of the rows with OldestMS and HeldMS
}

// count counts the pending and the bad rows. It looks for held rows only among the first "limit" rows.
func (t table) count(ctx context.Context, db *session, reserved map[string]time.Time, limit int64) (c census, err error) {
	var blocking int64
	var lastBad sql.NullInt64
	_, err = db.first(ctx, "SELECT count(*) - count(error), count(error), count(CASE WHEN error LIKE '"+blocksGroup+"%' THEN 1 END), "+
		"max(CASE WHEN error IS NOT NULL THEN seq END) FROM "+t.quoted,
		nil, &c.Pending, &c.Bad, &blocking, &lastBad)
	if c.Errors, c.lastBad = []RowError{}, lastBad.Int64; err != nil || c.Pending == 0 {
		return c, err
	}
	if blocking == 0 && len(reserved) == 0 {
		limit = 1
	}
	h := newHolds(reserved, time.Time{})
	_, err = t.read(ctx, db, selection{payload: groupPayload, age: t.ageMS, limit: limit}, func(r *row) bool {
		switch age := max(int64(r.ageMS.Float64), 0); {
		case h.admits(r):
			if c.oldest == "" {
				c.oldest, c.OldestMS = r.outcome.UUID, age
			}
		case !r.marked.Valid:
			if c.Held++; c.Held == 1 {
				c.firstHeld, c.HeldMS = r.outcome.UUID, age
			}
			if _, ok := reserved[r.outcome.UUID]; ok {
				c.reserved++
			}
		}
		return true
	})
	c.Held = min(c.Held, c.Pending) // rows can have been inserted since the first statement
	return c, err
}
