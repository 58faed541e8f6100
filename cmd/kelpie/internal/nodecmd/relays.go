package nodecmd

import (
	"cmp"

	"github.com/rs/zerolog"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/outboxcmd"
	"github.com/kelpiehq/kelpie/internal/basics/logbridge"
	"github.com/kelpiehq/kelpie/node"
	"github.com/kelpiehq/kelpie/queue/outbox"
)

// AddRelays gives the node a relay for each outbox. Call closeAll after the node has ended. It
// is no part of Build, which also makes nodes that never run.
func AddRelays(n *node.Node, s *outboxcmd.Settings, log zerolog.Logger) (closeAll func(), err error) {
	boxes, closeAll, err := s.Open()
	if err != nil {
		return nil, err
	}
	for _, o := range boxes {
		var r *outbox.Relay
		client, err := n.Client()
		if err == nil {
			r, err = outbox.NewRelay(o.DB, o.Table, client, outbox.RelayOptions{
				Name: o.Name, Poll: s.Poll, Replicas: *cmp.Or(s.Replicas, new(0)), Logger: logbridge.Wrap(log),
			})
		}
		if err != nil {
			closeAll()
			return nil, cli.WithCode(cli.ExitConfig, err)
		}
		n.AddRelay(r)
	}
	return closeAll, nil
}
