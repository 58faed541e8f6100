package outbox

import (
	"context"
	"encoding/json"
	"os"
	"strings"
	"time"
)

// announce stores Info in Redis until ctx ends: see store.OutboxReport. The right to do so is optional.
func (r *Relay) announce(ctx context.Context) {
	host, _ := os.Hostname() // "" does no harm
	for {
		info := r.Info()
		text, _ := json.Marshal(info) // plain fields: cannot fail
		limited, cancel := context.WithTimeout(ctx, countEvery)
		err := r.client.Store().ReportOutbox(limited, strings.ToValidUTF8(info.Name, "?"), host, text)
		cancel()
		pause := countEvery
		if err != nil && strings.Contains(err.Error(), "permission") {
			pause = time.Hour // each refusal would fill the ACL log
			r.log.Warn().Err(err).Msg("the relay may not write the key outboxes, so the overview cannot tell when it stops")
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(pause):
		}
	}
}
