package nodestore

import (
	"context"
	"encoding/json"
	"time"

	"github.com/kelpiehq/kelpie/internal/store"
)

// An outbox is a database table whose rows a relay turns into jobs. If all relays of an outbox stop, its rows pile
// up in a database that Kelpie's monitoring cannot see. So each relay stores its status in Redis, also if it runs
// without a node. The report stays after the relay has stopped, and its age tells package overview that no relay is
// left.

// OutboxReport is the latest status that any relay of an outbox has stored.
type OutboxReport struct {
	At   time.Time       `json:"at"` // by Redis's clock
	Host string          `json:"host"`
	Info json.RawMessage `json:"info"` // a nodestore.OutboxInfo, as JSON
}

// ReportOutbox stores the status of a relay that runs on host, and replaces the outbox's earlier report. It also
// works while Redis is out of memory.
func (c Store) ReportOutbox(ctx context.Context, name, host string, info json.RawMessage) error {
	now, err := c.Now(ctx)
	if err != nil {
		return err
	}
	text, err := json.Marshal(OutboxReport{now, host, info})
	if err == nil {
		err = c.Force(ctx, func(pipe store.Pipe) { pipe.HSet(ctx, c.Keys.Shared("outboxes"), name, text) })
	}
	return store.Wrap("report an outbox", "", "", err)
}

// OutboxReports returns the report of each outbox, by the outbox's name. It leaves out a report that cannot be
// parsed.
func (c Store) OutboxReports(ctx context.Context) (map[string]OutboxReport, error) {
	texts, err := c.Redis.HGetAll(ctx, c.Keys.Shared("outboxes")).Result()
	all := map[string]OutboxReport{}
	for name, text := range texts {
		var r OutboxReport
		if json.Unmarshal([]byte(text), &r) == nil {
			all[name] = r
		}
	}
	return all, store.Wrap("read the reports of outboxes", "", "", err)
}
