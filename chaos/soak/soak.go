// Package soak looks for leaks and for harm that shows only in a long chaos run. It adds four things to the run:
//
//   - rounds of work that use many features under ever new names (round.go)
//   - a queue in which several troubles meet, and whose healthy jobs must still complete (troubles.go)
//   - an agent with a crontab (lines.go)
//   - readings of what Redis and one node hold, in which the judge looks for growth (usage.go)
//
// A round cleans up as an operator would: it removes its queue, its schedule and its dead jobs. Kelpie must forget
// all the rest by itself.
package soak

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"path/filepath"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/chaos/history"
	"github.com/kelpiehq/kelpie/chaos/internal/evidence"
	"github.com/kelpiehq/kelpie/chaos/internal/rows"
	"github.com/kelpiehq/kelpie/chaos/process"
	"github.com/kelpiehq/kelpie/queue"
	"github.com/kelpiehq/kelpie/queue/outbox"
)

// The queues that last as long as the run.
const (
	NodeQueue = "soak-nodes" // the nodes run its webhooks and programs
	pullQueue = "soak-pull"
)

const (
	roundEvery   = 4 * time.Second
	roundTimeout = 3 * time.Minute
	idsStay      = 10 * time.Minute // for this long, the ids of ended jobs keep a queue from being removed
	readEvery    = 10 * time.Second
)

var table = outbox.Table{Dialect: outbox.SQLite}

// Soak is the extra work of one run. It owns an outbox and a receiver of webhooks. Set its fields before Run.
type Soak struct {
	API    API   // the API of the node that no fault hits
	Nodes  []API // the APIs of all nodes; default: only the field API
	Redis  redis.UniversalClient
	Prefix string
	Space  *queue.Client
	Judged []string // the run's main queues; they keep their logs and dead jobs, so their keys are not measured

	Group  *process.Group // runs the agent; nil: there is none
	Kelpie string         // path of the binary under test

	ReadDisks func(amounts map[string]float64) // adds the figures of the three machines' disks to a reading; may be nil

	dir      string
	db       *rows.Outbox
	receiver net.Listener
}

// Open creates the outbox in dir, and listens for webhooks on host. The program must have
// registered the SQL driver "sqlite".
func Open(ctx context.Context, dir, host string) (s *Soak, err error) {
	s = &Soak{dir: dir}
	if s.db, err = rows.Open(ctx, filepath.Join(dir, "outbox.db")); err != nil {
		return nil, err
	}
	s.receiver, err = net.Listen("tcp", net.JoinHostPort(host, "0"))
	if err != nil {
		return nil, errors.Join(err, s.db.Close())
	}
	go func() { _ = http.Serve(s.receiver, http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})) }()
	return s, nil
}

// Close closes the outbox and the receiver.
func (s *Soak) Close() error { return errors.Join(s.receiver.Close(), s.db.Close()) }

// NodeArgs are the further flags of each node.
func (s *Soak) NodeArgs() []string {
	host, _, _ := net.SplitHostPort(s.receiver.Addr().String())
	return []string{"--outbox", s.db.URL, "--command", "program=cat", "--webhook-allow", host + "/32"}
}

// Run starts rounds for the given duration, and waits for the last one. The troubles, the agent and the readings
// run beside them. If any of these fails, or a round stalls, Run ends with that error.
func (s *Soak) Run(ctx context.Context, duration time.Duration) error {
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	starting, stop := context.WithTimeout(ctx, duration)
	defer stop()
	var all sync.WaitGroup
	if s.Nodes == nil {
		s.Nodes = []API{s.API}
	}
	results := make(chan *evidence.Troubles, 1)
	all.Go(func() {
		result, err := s.runTroubles(ctx, starting)
		if results <- result; err != nil {
			fail(err)
		}
	})
	all.Go(func() {
		if err := s.record(starting, results); err != nil {
			fail(err)
		}
	})
	if s.Group != nil {
		all.Go(func() {
			if err := s.runLines(ctx, starting); err != nil {
				fail(fmt.Errorf("the lines of the soak: %w", err))
			}
		})
	}
	for n := 1; starting.Err() == nil; n++ {
		all.Go(func() {
			if err := s.round(ctx, starting, n); err != nil {
				fail(fmt.Errorf("round %d of the soak: %w", n, err))
			}
		})
		_ = history.Sleep(starting, roundEvery)
	}
	all.Wait()
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return s.API.call(ctx, "PUT /v1/apps/soak/schedules", `{"revision":"0","force":true,"schedules":[]}`, nil)
}
