package fault

import (
	"context"

	"github.com/kelpiehq/kelpie/chaos/history"
)

// A node can be alive and still get no work done: all its handlers fail, or an operator has drained it. Failure
// detection does not notice that, so circuit breakers and "kelpie top" must. The faults here create these two
// situations, and can also make the nodes reload their configuration. None of them ends a process.

// Handlers makes the handlers of a running node fail, or makes the node reload its configuration. *cluster.Cluster
// implements it.
type Handlers interface {
	SetFailing(node string, failing bool) error
	Reload(node string)
}

// handlerKinds are the faults that change what a node does while its process keeps running.
var handlerKinds = []Kind{
	{
		Name: "fail-handlers", Says: "every handler of the node fails at once for For",
		Aims: []string{random, all}, Needs: []string{OwnHandlers}, inject: failHandlers,
	},
	{
		Name: "drain", Says: "an operator drains the nodes, and resumes them after For",
		Aims: []string{all}, inject: drainNodes,
	},
	{
		Name: "reload", Says: "SIGHUP: the node reads its unchanged configuration again",
		Aims: []string{all}, Needs: []string{OwnHandlers}, holds: []resource{process}, inject: reload,
	},
}

func failHandlers(ctx context.Context, i *injection) error {
	for _, t := range i.targets {
		i.onHeal(func(context.Context) error { return i.w.Handlers.SetFailing(t.name, false) })
		if err := i.w.Handlers.SetFailing(t.name, true); err != nil {
			return err
		}
		i.record(history.FaultEvent{Phase: history.Hit, Target: t.name, Session: t.session})
	}
	i.wait(ctx)
	return nil
}

func drainNodes(ctx context.Context, i *injection) error {
	for _, t := range i.targets {
		i.onHeal(func(ctx context.Context) error { return i.w.Space.ResumeNodes(ctx, t.session) })
		if err := i.w.Space.DrainNodes(ctx, t.session); err != nil {
			return err
		}
		i.record(history.FaultEvent{Phase: history.Hit, Target: t.name, Session: t.session})
	}
	i.wait(ctx)
	return nil
}

func reload(_ context.Context, i *injection) error {
	for _, t := range i.targets {
		i.record(history.FaultEvent{Phase: history.Hit, Target: t.name, Session: t.session})
		i.w.Handlers.Reload(t.name)
	}
	return nil
}
