package queue

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/kelpiehq/kelpie/internal/basics/tracing"
	"github.com/kelpiehq/kelpie/internal/store"
)

// OutboxInfo describes the relay of an outbox: see package queue/outbox.
type OutboxInfo struct {
	Name     string `json:"name"`
	Pending  int64  `json:"pending,omitempty"`   // rows that wait for a relay, also the held ones
	OldestMS int64  `json:"oldest_ms,omitempty"` // the age of the first of them that is not held
	Bad      int64  `json:"bad,omitempty"`       // rows with an error
	Error    string `json:"error,omitempty"`     // why the relay fails at present
	Warning  string `json:"warning,omitempty"`   // a setting of the database that can hide or change rows

	FullQueue string `json:"full_queue,omitempty"` // a queue whose rows wait because it is full; the first by name

	Held     int64 `json:"held,omitempty"`     // rows that wait for their id, or behind a row of their strict group
	HeldMS   int64 `json:"held_ms,omitempty"`  // the age of the first of them
	Reserved int64 `json:"reserved,omitempty"` // held rows whose id is that of a cancelled or removed job

	Relayed    int64 `json:"relayed,omitempty"`    // rows, since the relay was made; repeats and duplicates do not count
	Duplicates int64 `json:"duplicates,omitempty"` // rows that made no job because their id, unique key or uuid was taken, since then
	Errors     int64 `json:"errors,omitempty"`     // failures of the database or of Redis, since then
}

// rowBatch is what a command needs whose jobs come from an outbox.
type rowBatch struct {
	readAt int64    // a time (ms) of Redis before the rows were read; it is the age of the command
	ids    []string // by job: its id, a space and the uuid of its row
}

// EnqueueRows adds the jobs of outbox rows to one queue, and writes the outcomes into rows. It
// sends one command at a time and stops at the first error, also ErrQueueFull, so no job overtakes
// another. Behind a strict row that is bad or must wait, the rows of its group get no outcome.
// readAt is a time (ms) of the queue's Redis before the rows were read. It is for Kelpie's own
// packages and may change with any release.
func (c *Client) EnqueueRows(ctx context.Context, requests []Request, rows []store.Row, readAt int64) error {
	stopped := map[string]bool{} // groups
	first := make(map[string]*store.OutboxRow, len(rows))
	defer finishCopies(rows, first)
	for next := 0; next < len(requests); {
		var jobs []Request
		var sent []*store.OutboxRow
		batch := &rowBatch{readAt: readAt}
		for bytes := 0; next < len(requests) && len(jobs) < batchItems && bytes < store.MaxBatchBytes; next++ {
			r, row := requests[next], &rows[next]
			if row.Bad = r.validate(c.opts.MaxPayload); row.Bad != nil && r.Order == OrderStrict && r.Group != "" {
				stopped[r.Group] = true
			}
			if row.Bad != nil || stopped[r.Group] || first[row.UUID] != nil {
				continue
			}
			first[row.UUID] = row
			if r.chosen = r.ID != ""; !r.chosen {
				r.ID = row.UUID
			}
			r.startSpan(tracing.WithParent(context.Background(), row.Traceparent))
			jobs, sent, batch.ids = append(jobs, r), append(sent, row), append(batch.ids, r.ID+" "+row.UUID)
			bytes += len(r.Payload)
		}
		if len(jobs) == 0 {
			break
		}
		m := enqueueCommand(jobs)
		m.rows = batch
		outcomes, err := c.sender(jobs[0].Queue).do(ctx, m)
		for i, row := range sent {
			m.result(i, outcomes, err) // ends the span
			if err == nil {
				setOutcome(row, outcomes[i])
			}
			if row.Reserved && jobs[i].Order == OrderStrict {
				stopped[jobs[i].Group] = true
			}
		}
		if short, ok := errors.AsType[*store.UnconfirmedError](err); ok {
			err = errors.Join(fmt.Errorf("%w: %d of %d replicas have the jobs", ErrUnconfirmed, short.Have, m.replicas), short.Why)
		}
		if err == nil && strings.Contains(outcomes, "F") {
			err = ErrQueueFull
		}
		if err != nil {
			return store.Wrap("enqueue", jobs[0].Queue, "", err)
		}
	}
	return nil
}

// setOutcome applies a letter of enqueue.lua.
func setOutcome(row *store.OutboxRow, outcome byte) {
	switch outcome {
	case 'O', 'R':
		row.Done = true
	case 'E', 'D', 'L':
		row.Done, row.Duplicate = true, true
	case 'P', 'Q':
		row.Done, row.Repeat, row.Reused = true, true, outcome == 'Q'
	case 'C':
		row.Reserved = true
	}
}

// finishCopies marks each row as done if another with its uuid is. first has the sent rows by uuid.
func finishCopies(rows []store.OutboxRow, first map[string]*store.OutboxRow) {
	for i := range rows {
		if sent := first[rows[i].UUID]; sent != nil && sent != &rows[i] && sent.Done && rows[i].Bad == nil {
			setOutcome(&rows[i], 'Q')
		}
	}
}
