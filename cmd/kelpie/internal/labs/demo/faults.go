package demo

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/kelpiehq/kelpie/chaos/history"
	"github.com/kelpiehq/kelpie/internal/lab/ledger"
	"github.com/kelpiehq/kelpie/internal/store/nodestore"
	"github.com/kelpiehq/kelpie/queue"
)

// The demo kills two nodes: first the busiest node, and then the sweeper. A kill proves nothing unless it
// interrupts running jobs, so the code waits until its victim holds at least two. It records which jobs the victim
// held, waits until they have arrived from another node, and then starts a replacement node.

// kill records the kill of one node, and the jobs that the node held.
type kill struct {
	at      time.Time // the moment before the signal
	node    string
	session string
	sweeper bool
	next    time.Time // for a sweeper: when its successor had caught up; zero if it never did
	held    []string  // the ids of its jobs, read after the process had ended
}

// onTheWire is how long after a kill a request of the killed node may still arrive. Such an arrival does not count
// as a recovery.
const onTheWire = ledger.OnTheWire

// injectFaults kills the node that holds the most jobs, then the sweeper. After each
// recovery it starts another node. It returns when the last one has joined.
func (d *demo) injectFaults(ctx context.Context) error {
	if err := history.Sleep(ctx, 3*time.Second+rand.N(4*time.Second)); err != nil {
		return err
	}
	if err := d.killNode(ctx, func(nodestore.NodeInfo) bool { return true }); err != nil {
		return err
	}
	// A job that is interrupted by a second crash must wait before it runs again. So let the jobs of the first kill
	// finish, so that the second kill cannot hit them.
	first := d.kills[0].held
	if err := await(ctx, func() (bool, error) { return d.receiver.unfinished(first) == 0, nil }); err != nil {
		return err
	}
	if err := history.Sleep(ctx, 2*time.Second+rand.N(3*time.Second)); err != nil {
		return err
	}
	return d.killNode(ctx, func(n nodestore.NodeInfo) bool { return n.Sweeper })
}

// killNode kills the busiest eligible node, waits for the recovery and starts a replacement.
func (d *demo) killNode(ctx context.Context, eligible func(nodestore.NodeInfo) bool) error {
	victim, err := d.busiest(ctx, eligible)
	if err != nil {
		return err
	}
	k := kill{node: victim.Name, session: victim.Session, sweeper: victim.Sweeper}
	if k.sweeper {
		d.observer.sweeperKilled(k.session)
	}
	k.at = d.cluster.kill(k.node)
	if k.held, err = d.held(ctx, k.session); err != nil {
		return err
	}
	d.kills = append(d.kills, k)
	d.events.add("kill -9 %s%s: it held %s", k.node, role(k.sweeper), count(len(k.held), "job"))
	return errors.Join(d.recovered(ctx, &d.kills[len(d.kills)-1]), d.replace(ctx))
}

func role(sweeper bool) string {
	if sweeper {
		return ", the sweeper"
	}
	return ""
}

// minHeld is how many jobs a node must hold before it is killed. With two, one of them is almost certainly a slow
// job that lasts seconds, because two quick jobs rarely run at the same time. So the kill will interrupt a job.
const minHeld = 2

// busiest waits until an eligible node holds minHeld jobs, and returns the one with the most.
func (d *demo) busiest(ctx context.Context, eligible func(nodestore.NodeInfo) bool) (victim nodestore.NodeInfo, err error) {
	ctx, cancel := context.WithTimeoutCause(ctx, 10*time.Second, errors.New("no node to kill held a job for 10 s"))
	defer cancel()
	err = await(ctx, func() (bool, error) {
		active, err := d.activeJobs(ctx)
		if err != nil {
			return false, err
		}
		nodes, err := nodestore.Of(d.jobs).Nodes(ctx)
		for _, n := range nodes {
			held := len(active[n.Session])
			if eligible(n) && d.cluster.has(n.Name) && held >= minHeld && held > len(active[victim.Session]) {
				victim = n
			}
		}
		return victim.Session != "", err
	})
	return victim, err
}

// activeJobs returns the IDs of the active jobs, by session.
func (d *demo) activeJobs(ctx context.Context) (map[string][]string, error) {
	active := map[string][]string{}
	for r, err := range d.jobs.Jobs(ctx, queueName, queue.Active) {
		if err != nil {
			return nil, err
		}
		active[r.Holder] = append(active[r.Holder], r.ID)
	}
	return active, nil
}

// held returns the ids of the jobs that a killed session holds. It first sends an unrelated command, because by the
// time of that reply Redis has executed everything that the killed process had sent.
func (d *demo) held(ctx context.Context, session string) ([]string, error) {
	if _, err := nodestore.Of(d.jobs).Nodes(ctx); err != nil {
		return nil, err
	}
	active, err := d.activeJobs(ctx)
	slices.Sort(active[session])
	return slices.Compact(active[session]), err // a scan may return a job twice
}

// recovered waits until all jobs of the killed node have arrived again and, if it was
// the sweeper, its successor has caught up.
func (d *demo) recovered(ctx context.Context, k *kill) error {
	since := k.at.Add(onTheWire)
	err := await(ctx, func() (bool, error) { return d.receiver.missing(k.held, since) == 0, nil })
	if err != nil {
		return fmt.Errorf("waiting for the jobs of %s: %w", k.node, err)
	}
	d.events.add("recovered: %s of %s arrived elsewhere, the last after %.2f s", count(len(k.held), "job"), k.node, time.Since(k.at).Seconds())
	if !k.sweeper {
		return nil
	}
	return await(ctx, func() (bool, error) {
		k.next = d.observer.successorAt(k.session)
		return !k.next.IsZero(), nil
	})
}

// replace starts another node and waits until it has joined.
func (d *demo) replace(ctx context.Context) error {
	if ctx.Err() != nil {
		return nil
	}
	name := replacements[len(d.kills)-1]
	d.events.add("starting %s as a replacement", name)
	if _, err := d.cluster.start(name); err != nil {
		return err
	}
	return d.cluster.waitForAll(ctx, d.jobs)
}
