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

// AddRelays makes the node relay each outbox that --outbox names. An outbox is a table in an application's
// database, into which the application inserts jobs within its own transactions. A relay turns the committed rows
// into jobs in Redis. The relays run together with the node, and closeAll closes their databases after the node has
// ended.
//
// This is separate from Build, because Build also creates nodes that are only checked and never run.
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
