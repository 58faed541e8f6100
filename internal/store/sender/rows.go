package sender

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/store"
)

// The relay of an outbox reads rows from a database, enqueues them, and then deletes them. If it crashes before the
// delete, another relay sends the same rows again. That relay is another client, so a sequence number cannot reveal
// the repeat. Each job therefore comes with the uuid of its row, and enqueue.lua keeps a receipt for each uuid.

// rowBatch contains the extra arguments of a command whose jobs come from an outbox.
type rowBatch struct {
	readAt int64    // a time (ms) of Redis before the rows were read; it is the age of the command
	ids    []string // by job: its id, a space and the uuid of its row
}

// EnqueueRows stores at least one job of one queue in one call, and writes the outcome of jobs[i] into rows[i].
// readAt is a time of the queue's Redis, in ms, from before the rows were read. If the queue had no room for a job,
// EnqueueRows returns jobdata.ErrQueueFull, and the other rows still get their outcomes.
func (c *Client) EnqueueRows(ctx context.Context, jobs []Job, rows []*store.OutboxRow, readAt int64) error {
	m := enqueueCommand(jobs)
	m.rows = &rowBatch{readAt: readAt, ids: make([]string, len(rows))}
	for i, row := range rows {
		m.rows.ids[i] = jobs[i].ID + " " + row.UUID
	}
	outcomes, err := c.sender(jobs[0].Queue).do(ctx, m)
	for i, row := range rows {
		m.result(i, outcomes, err) // for the job's OnResult
		if err == nil {
			setOutcome(row, outcomes[i])
		}
	}
	if short, ok := errors.AsType[*store.UnconfirmedError](err); ok {
		err = errors.Join(fmt.Errorf("%w: %d of %d replicas have the jobs", jobdata.ErrUnconfirmed, short.Have, m.replicas), short.Why)
	}
	if err == nil && strings.Contains(outcomes, "F") {
		err = jobdata.ErrQueueFull
	}
	return store.Wrap("enqueue", jobs[0].Queue, "", err)
}

// setOutcome records in a row the outcome letter that enqueue.lua has returned for it.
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
