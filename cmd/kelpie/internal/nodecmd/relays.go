package nodecmd

import (
	"cmp"

	"github.com/rs/zerolog"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/node"
	"github.com/kelpiehq/kelpie/queue/outbox"
)

// addRelays gives the node a relay for each outbox. Call closeAll after the node has ended. It
// is no part of Build, which also makes nodes that never run.
func (f *Flags) addRelays(n *node.Node, log zerolog.Logger) (closeAll func(), err error) {
	boxes, closeAll, err := f.Outboxes.Open()
	if err != nil {
		return nil, err
	}
	for _, o := range boxes {
		var r *outbox.Relay
		client, err := n.Client()
		if err == nil {
			r, err = outbox.NewRelay(o.DB, o.Table, client, outbox.RelayOptions{
				Name: o.Name, Poll: f.Outboxes.Poll, Replicas: *cmp.Or(f.Outboxes.Replicas, new(0)), Log: log,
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
