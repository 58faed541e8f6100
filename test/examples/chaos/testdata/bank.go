// Bank has the handlers of bank_test.go. A credit is a line in the file of its job.
package main

import (
	"context"
	"errors"
	"log"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"
	"time"

	"github.com/kelpiehq/kelpie/node"
	"github.com/kelpiehq/kelpie/queue"
)

type input struct{ MS time.Duration } // the pause before a credit

type job = queue.Job[input]

func path(j *job) string { return filepath.Join(os.Getenv("KELPIE_CHAOS_DIR"), j.ID) }

func credit(_ context.Context, j *job) error {
	time.Sleep(j.In.MS * time.Millisecond)
	f, err := os.OpenFile(path(j), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	_, err = f.WriteString("credit\n")
	return errors.Join(err, f.Close())
}

func look(ctx context.Context, j *job) error {
	if _, err := os.Stat(path(j)); err == nil {
		return nil
	}
	return credit(ctx, j)
}

func locked(ctx context.Context, j *job) error {
	if err := os.Mkdir(path(j)+".lock", 0o700); err != nil {
		return queue.Discard(err)
	}
	return errors.Join(look(ctx, j), os.Remove(path(j)+".lock"))
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	n, err := node.New(node.Config{Redis: os.Getenv("KELPIE_REDIS"), Gossip: os.Getenv("KELPIE_GOSSIP")})
	if err != nil {
		log.Fatal(err)
	}
	kind := func(name string) queue.Kind[input] { return queue.Define[input](name, queue.JobOptions{}) }
	node.Handle(n, kind("credit"), credit)
	node.Handle(n, kind("look"), look)
	node.Handle(n, kind("locked"), locked)
	node.Handle(n, kind("set"), func(_ context.Context, j *job) error { return os.WriteFile(path(j), []byte("credit\n"), 0o600) })
	node.Handle(n, kind("step"), func(ctx context.Context, j *job) error {
		_, err := queue.Once(ctx, j, "look", func(ctx context.Context) (bool, error) { return true, look(ctx, j) })
		return err
	})
	node.Handle(n, queue.Define[input]("single", queue.JobOptions{MaxAttempts: 1}), credit)
	if err := n.Run(ctx); err != nil {
		log.Fatal(err)
	}
}
