package nodestore

import (
	"context"
	"encoding/json"
	"time"

	"github.com/kelpiehq/kelpie/internal/store"
)

// OutboxReport is the latest status that any relay of an outbox has stored. It stays in Redis after the
// relay stops, so the overview can tell that no relay is left. Relays that run without a node store it too.
type OutboxReport struct {
	At   time.Time       `json:"at"` // by Redis's clock
	Host string          `json:"host"`
	Info json.RawMessage `json:"info"` // a nodestore.OutboxInfo
}

// ReportOutbox replaces the report of an outbox.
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

// OutboxReports returns the reports by the names of their outboxes, with one command.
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
