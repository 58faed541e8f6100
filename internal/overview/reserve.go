package overview

import (
	"context"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/internal/sentinel"
	"github.com/kelpiehq/kelpie/internal/view"
)

const reserveEvery = 5 * time.Second

// AdviceReserve says what to do while the reserve is not whole.
func AdviceReserve(r *sentinel.Reserve) string {
	if r.Confirmed {
		return `restart no other machine; if that one runs, "systemctl status kelpie-redis kelpie-sentinel" there says why; ` +
			"else start it and wait a minute, or replace it as docs/machines.md says"
	}
	return `start the missing replicas and Sentinels, and give all servers the same users; "kelpie doctor" lists them`
}

// readReserve inspects the replicas and Sentinels in the background, since a silent machine would
// delay the poll.
func (r *reader) readReserve(ctx context.Context) {
	if time.Since(r.reserveDue) > linger { // nobody has looked, so what is known is too old
		r.known.Reserve, r.inspected = nil, nil
	}
	select {
	case r.known.Reserve = <-r.inspected:
	default:
	}
	if h := r.store.Sentinel; h.IsUsed() && due(&r.reserveDue, reserveEvery) {
		inspected := make(chan *sentinel.Reserve, 1)
		r.inspected = inspected
		go func() { inspected <- h.Inspect(ctx) }()
	}
}

func (s *Snapshot) reserveProblems() []Problem {
	if s.Reserve == nil || s.Reserve.Whole {
		return nil
	}
	return []Problem{{
		Rule: RuleReserve, Action: ActionNodes, Advice: AdviceReserve(s.Reserve),
		Title:  "The reserve of Redis is not whole, so no further machine may fail.",
		Detail: strings.Join(view.Map(s.Reserve.Lacks, sentence), " "),
	}}
}
