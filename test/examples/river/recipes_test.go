// Package river runs the recipes of docs/migrate/river.md. This file has their code.
package river

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/kelpiehq/kelpie/queue"
	"github.com/kelpiehq/kelpie/queue/flow"
	"github.com/kelpiehq/kelpie/queue/outbox"
)

var (
	Charge     = queue.Define[int]("order.charge")
	Ship       = queue.Define[int]("order.ship")
	StartOrder = queue.Define[int]("order.start", LikeRiver)
)

var LikeRiver = queue.JobOptions{
	MaxAttempts: 25, Timeout: time.Minute, Retention: 24 * time.Hour,
	Backoff: queue.Backoff{Growth: queue.Exponential},
}

var SendWelcome = queue.Define[string]("mail.welcome", LikeRiver)

func insertManyTx(ctx context.Context, tx pgx.Tx, jobs ...queue.Request) error {
	box := outbox.Table{Dialect: outbox.Postgres}
	for part := range slices.Chunk(jobs, 1000) {
		s, err := box.InsertContext(ctx, part...)
		if err == nil {
			_, err = tx.Exec(ctx, s.SQL, s.Args...)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func startOrder(ctx context.Context, client *queue.Client, order int) error {
	_, err := flow.Start(ctx, client, flow.Flow{ID: fmt.Sprint("order-", order), Steps: []flow.Step{
		flow.Job("charge", Charge, order),
		flow.Job("ship", Ship, order).After("charge"),
	}})
	if errors.Is(err, flow.ErrExists) {
		return nil
	}
	return err
}

func byArgs(job queue.Request) queue.Request {
	job.Unique = fmt.Sprintf("%x", sha256.Sum256(job.Payload))
	return job
}

func runOnStart(ctx context.Context, client *queue.Client, s queue.Schedule) error {
	if err := client.SetSchedule(ctx, s); err != nil {
		return err
	}
	_, err := client.RunSchedule(ctx, s.Name)
	return err
}

func jitter(ctx context.Context, j *queue.Info) error {
	_, err := j.WaitFor(ctx, "jitter", rand.N(5*time.Minute), nil)
	return err
}

func snoozeTenTimes(ctx context.Context, j *queue.Info) error {
	snoozes := 0
	if _, err := j.Load(ctx, "snoozes", &snoozes); err != nil {
		return err
	}
	if snoozes == 10 {
		return queue.Discard(errors.New("still not ready"))
	}
	if err := j.Save(ctx, "snoozes", snoozes+1); err != nil {
		return err
	}
	return queue.Snooze(time.Minute)
}
