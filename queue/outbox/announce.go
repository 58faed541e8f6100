package outbox

import (
	"context"
	"encoding/json"
	"os"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/internal/store/nodestore"
)

// announce stores the relay's Info in Redis every 10 s, until ctx ends. If all relays of an outbox stop, its rows
// silently stop becoming jobs. The dashboard and "kelpie top" notice that by the age of the last report (see
// nodestore.OutboxReport).
//
// A relay also works if its Redis user may not write the report. It then logs a warning, and tries again only once
// an hour.
func (r *Relay) announce(ctx context.Context) {
	host, _ := os.Hostname() // after an error the name is empty, which does no harm
	for {
		info := r.Info()
		text, _ := json.Marshal(info) // plain fields: cannot fail
		limited, cancel := context.WithTimeout(ctx, countEvery)
		err := nodestore.Of(r.client).ReportOutbox(limited, strings.ToValidUTF8(info.Name, "?"), host, text)
		cancel()
		pause := countEvery
		if err != nil && strings.Contains(err.Error(), "permission") {
			pause = time.Hour // because each refusal is added to the ACL log of Redis
			r.log.Warn().Err(err).Msg("the relay may not write the key outboxes, so the overview cannot tell when it stops")
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(pause):
		}
	}
}
