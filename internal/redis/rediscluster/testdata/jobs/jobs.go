// Package jobs is what most packages of users need of Kelpie: a client, a kind and a handler.
package jobs

import (
	"context"

	"github.com/kelpiehq/kelpie/queue"
)

type Mail struct{ To string }

var Send = queue.Define[Mail]("mail.send")

type Mailer struct{ Jobs *queue.Client }

func (m *Mailer) Handle(ctx context.Context, j *queue.Job[Mail]) error {
	_, err := Send.Enqueue(ctx, m.Jobs, j.In)
	return err
}
