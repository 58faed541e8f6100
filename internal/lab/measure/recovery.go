package measure

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/kelpiehq/kelpie/queue"
)

// Two measures here run nodes with their default settings, including gossip. "recovery" answers how long jobs are
// held up by a crash. A child process (the victim) takes jobs and never finishes them, the bench kills it, and the
// time runs until an idle node (the heir) has started the last of these jobs. "idle" answers how much load a node
// puts on Redis while it has nothing to do.

// meetTime is how long the bench waits between the forming of the cluster and the kill. By then each node has
// connected to the others once, which it needs in order to confirm a death.
const meetTime = 1500 * time.Millisecond

// recovery measures two kills of a node that holds jobs, while another node has free slots. The first victim is an
// ordinary node, and the second is also the sweeper.
func recovery(ctx context.Context, r *round) ([]outcome, error) {
	var found []outcome
	for _, sweeper := range []bool{false, true} {
		o, err := r.recovery(ctx, sweeper)
		if err != nil {
			return nil, err
		}
		found = append(found, o)
		if err := r.sweep(ctx); err != nil {
			return nil, err
		}
	}
	return found, nil
}

// recovery measures one kill. The first node that starts becomes the sweeper. So if the victim must not be the
// sweeper, an extra node on another queue starts before it.
func (r *round) recovery(ctx context.Context, sweeper bool) (_ outcome, err error) {
	o := outcome{variant: "node", label: fmt.Sprintf("recovery of %d jobs after kill -9", r.o.Held), unit: "ms", better: Lower, of: "last"}
	s := spec{Redis: r.address, Prefix: r.o.Prefix, Nodes: 1, Workers: r.o.Held}
	nodes := 2
	if sweeper {
		o.variant, o.label = "sweeper", o.label+" of the sweeper"
	} else {
		first := s
		first.Name, first.Queues, nodes = "keeper", []string{"other"}, 3
		var w *local
		if w, err = startWorkers(ctx, first, newLedger(0).handle, nil, r.fail); err != nil {
			return o, err
		}
		defer func() { err = errors.Join(err, w.stop()) }()
		if err := r.waitForNodes(ctx, 1, true); err != nil {
			return o, err
		}
	}
	s.Queues, s.Name = []string{"q0"}, "victim"
	held := newLedger(r.o.Held) // counts the starts on the victim
	victim, err := r.startChild(ctx, held, task{spec: s, Hold: true})
	if err != nil {
		return o, err
	}
	defer victim.kill()
	if err := r.waitForNodes(ctx, nodes-1, true); err != nil {
		return o, err
	}
	taken := newStopwatch(r.o.Held) // times the starts on the heir
	if err := r.fill(ctx, taken.ledger, 0, r.o.Held, spread(s.Queues, queue.JobOptions{})); err != nil {
		return o, err
	}
	if err := r.await(ctx, held, held.reach(r.o.Held)); err != nil {
		return o, err
	}
	s.Name = "heir"
	heir, err := startWorkers(ctx, s, taken.handle, nil, r.fail)
	if err != nil {
		return o, err
	}
	if err = r.waitForNodes(ctx, nodes, true); err == nil {
		err = r.killAndWait(ctx, victim, taken, &o)
	}
	return o, errors.Join(err, heir.stop())
}

// killAndWait kills the victim at a random moment between two of its heartbeats, and waits until its jobs have
// started on the heir.
func (r *round) killAndWait(ctx context.Context, victim *child, taken *stopwatch, o *outcome) error {
	if err := pause(ctx, meetTime+rand.N(500*time.Millisecond)); err != nil {
		return err
	}
	defer r.progress.step("recover", r.o.Held, func() int { return int(taken.handled.Load()) })()
	if taken.handled.Load() > 0 {
		return errors.New("jobs of a process started elsewhere before it was killed")
	}
	killed := victim.kill()
	if err := r.await(ctx, taken.ledger, taken.reach(r.o.Held)); err != nil {
		return err
	}
	o.times, o.found = newTimes(), taken.judge()
	for n := range taken.first {
		if at := taken.of(n).at; !at.IsZero() {
			record(o.times, at.Sub(killed))
			o.value = max(o.value, millis(at.Sub(killed).Microseconds()))
		}
	}
	if !o.found.exact() {
		return nil
	}
	return r.settled(ctx, []string{"q0"}, r.o.Held)
}

// idle measures the load that nodes without work put on Redis. It first measures a single node, which is the
// sweeper, and then how much a second node adds.
func idle(ctx context.Context, r *round) (found []outcome, err error) {
	s := spec{Redis: r.address, Prefix: r.o.Prefix, Nodes: 1, Workers: 10, Queues: r.queues()}
	var before demand
	for i, one := range []struct{ name, label string }{{"sweeper", "an idle node, the sweeper"}, {"node", "an idle node, one more"}} {
		s.Name = one.name
		var w *local
		if w, err = startWorkers(ctx, s, newLedger(0).handle, nil, r.fail); err != nil {
			return nil, err
		}
		defer func() { err = errors.Join(err, w.stop()) }()
		var now demand
		if now, err = r.demand(ctx, i+1); err != nil {
			return nil, err
		}
		if r.o.Queues > 1 {
			one.label += fmt.Sprintf(", %d queues", r.o.Queues)
		}
		found, before = append(found, now.beyond(before, one.name, one.label)...), now
	}
	return found, nil
}

// demand is the load on Redis per second. A field is unknown if Redis does not count it.
type demand struct{ reads, commands float64 }

// demand waits until the given number of nodes is running, and then measures their load for Options.Watch.
func (r *round) demand(ctx context.Context, nodes int) (d demand, err error) {
	if err := r.waitForNodes(ctx, nodes, true); err != nil {
		return d, err
	}
	if err := pause(ctx, min(2*time.Second, r.o.Watch)); err != nil { // let the nodes finish their start-up work
		return d, err
	}
	before, err := r.read(ctx)
	if err != nil {
		return d, err
	}
	end := r.progress.step(fmt.Sprintf("watch %v", r.o.Watch), int(r.o.Watch.Milliseconds()), func() int { return int(time.Since(before.at).Milliseconds()) })
	err = pause(ctx, r.o.Watch)
	end()
	if err != nil {
		return d, err
	}
	after, err := r.read(ctx)
	if err != nil {
		return d, err
	}
	seconds := after.at.Sub(before.at).Seconds()
	d = demand{unknown, unknown}
	if after.reads != unknown {
		d.reads = (after.reads - before.reads - 1) / seconds // one read was the bench's own second INFO
	}
	if after.commands != unknown {
		d.commands = (after.commands - before.commands) / seconds
	}
	return d, nil
}

// beyond returns two outcomes, for calls and for commands, that say by how much d exceeds before.
func (d demand) beyond(before demand, variant, label string) []outcome {
	reads := outcome{variant: variant, label: label, unit: "calls/s", better: Lower, value: max(d.reads-before.reads, 0)}
	commands := outcome{
		variant: variant + "-commands", label: label + ", with those inside of scripts", unit: "commands/s", better: Lower,
		value: max(d.commands-before.commands, 0),
	}
	if d.reads == unknown {
		reads.missing = "this Redis does not count what it is asked"
	}
	if d.commands == unknown {
		commands.missing = "this Redis does not count its commands"
	}
	return []outcome{reads, commands}
}
