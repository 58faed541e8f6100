package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/chaos/fault/cluster"
	"github.com/kelpiehq/kelpie/chaos/history"
	"github.com/kelpiehq/kelpie/chaos/process"
	"github.com/kelpiehq/kelpie/internal/lab/machines"
)

// patience bounds the start of servers, and a trial.
const patience = 2 * time.Minute

// hosts are five network namespaces with a delay between them.
type hosts struct {
	group   *process.Group
	servers []machines.Host // three
	app     machines.Host   // producers and Go workers
	worker  machines.Host   // the TypeScript worker
	sync    time.Duration
	started int // processes
}

// withHosts makes hosts for the time of a call.
func (b *bench) withHosts(ctx context.Context, sync time.Duration, use func(*hosts) error) (err error) {
	g, err := process.Open(process.Options{Name: "kelpie-network"})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, g.Close()) }()
	// Only the network of this cluster is used. Its nodes never start.
	c, err := cluster.New(cluster.Spec{
		Group: g, Kelpie: b.checkouts[0].kelpie, Dir: g.Dir(), RedisURL: func(int) string { return "" },
		Netns: true, Settings: history.Settings{Nodes: 5, RoundTrip: b.roundTrip},
	})
	if err != nil {
		return err
	}
	if err := c.Open(ctx); err != nil {
		return err
	}
	all := c.Hosts()
	return use(&hosts{group: g, servers: all[:3], app: all[3], worker: all[4], sync: sync})
}

// start starts a program on a host.
func (h *hosts) start(on machines.Host, env []string, program string, args ...string) (*process.Child, error) {
	h.started++
	c := process.Command{Name: fmt.Sprint(on.Name, "-", h.started), Env: env}
	c.Program, c.Args = on.Enter(program, args)
	return h.group.Start(c)
}

// await waits until a process has done something. It fails if the process ends before.
func await(ctx context.Context, child *process.Child, done func() bool) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	for {
		ended := child.HasEnded()
		if done() {
			return nil
		}
		if ended {
			return fmt.Errorf("a process has ended early: %s", child.LogTail(10))
		}
		select {
		case <-child.Ended():
		case <-time.After(50 * ms):
		case <-ctx.Done():
			return fmt.Errorf("%w: %s", ctx.Err(), child.LogTail(10))
		}
	}
}

// awaitLog waits until the log of a process has all of these texts.
func awaitLog(ctx context.Context, child *process.Child, texts ...string) error {
	return await(ctx, child, func() bool {
		log, _ := os.ReadFile(child.Log())
		for _, text := range texts {
			if !strings.Contains(string(log), text) {
				return false
			}
		}
		return true
	})
}
