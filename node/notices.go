package node

import (
	"context"
	"strings"

	"github.com/kelpiehq/kelpie/internal/basics/logbridge"
)

// noticeStartAndStop writes two notices to stderr if the program has configured no logger: that the node runs,
// and, when ctx ends, that the node is waiting for running jobs. Call stop when the node has ended.
func (n *Node) noticeStartAndStop(ctx context.Context) (stop func() bool) {
	log := logbridge.Notices(n.cfg.Log, n.cfg.Logger).With().Str("node", n.cfg.Name).Logger()
	log.Info().Str("queues", strings.Join(n.cfg.queueNames(), ",")).Int("workers", n.pool.Workers()).Msg("node runs")
	return context.AfterFunc(ctx, func() {
		if jobs := n.pool.Running(); jobs > 0 {
			log.Info().Int("jobs", jobs).Msgf("node stops; it waits up to %v for the running jobs", n.cfg.DrainTimeout)
		}
	})
}
