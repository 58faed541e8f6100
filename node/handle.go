package node

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/kelpiehq/kelpie/internal/features/queuecontrol"
	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

// Handle registers h as the handler for the jobs of a kind.
//
// The error that h returns decides what happens to the job. nil completes the job. An ordinary error fails the
// attempt, and the job is retried until its attempts are used up. For another outcome, return queue.Snooze,
// queue.RetryIn, queue.RetryAfter or queue.Discard.
//
// The context of h ends in four cases, which context.Cause tells apart:
//   - queue.ErrTimeout: the attempt has timed out
//   - queue.ErrCancelled: the job was cancelled
//   - queue.ErrShutdown: the node is stopping, and waits no longer
//   - queue.ErrSessionLost: the node may have been declared dead
//
// If this node was declared dead, the same job may already be running on another node. To guard your side
// effects, use Job.Fence, a number that is higher for each later run of the job.
//
// Up to Config.Workers calls of h run at the same time. Their goroutines run other jobs afterwards, so h must
// undo a runtime.LockOSThread before it returns.
//
// Call Handle before Run or Start, which return an error for an invalid kind name, a second handler for a
// kind, or a nil handler. After the start, Handle logs such a fault as an error and registers nothing. A valid
// call after the start works, but logs a warning, because the node may already have postponed jobs of the kind
// for lack of a handler.
func Handle[In any](n *Node, kind queue.Kind[In], h func(context.Context, *queue.Job[In]) error) {
	register(n, kind, queuecontrol.Handler(h), nilHandler(h == nil))
}

func nilHandler(isNil bool) error {
	if isNil {
		return errors.New("its handler is nil")
	}
	return nil
}

// register adds the handler of a kind. faults lists the mistakes that the caller has found in its own
// arguments. Elements that are nil are ignored.
func register[In any](n *Node, kind queue.Kind[In], h jobrun.Handler, faults ...error) {
	n.changing.Lock()
	defer n.changing.Unlock()
	name := kind.Name()
	if n.handlers.Of(name) != nil {
		faults = append(faults, errors.New("has two handlers"))
	}
	definition, err := definitionOf(name, kind.Options())
	faults = append(faults, err)
	var texts []string
	if err := jobdata.CheckName("kind", name); err != nil {
		texts = append(texts, err.Error())
	}
	for _, fault := range faults {
		if fault != nil {
			texts = append(texts, fmt.Sprintf("kind %q: %v", name, fault))
		}
	}
	isLate := n.life.IsUsed()
	n.reportFaults(isLate, texts...)
	if isLate && texts != nil {
		return
	}
	n.goesTo[name] = kind.Queue()
	n.sessions.Define(name, definition) // first, so that the first job of a running node finds the definition
	n.releases.AddReader(name, readerOf(kind))
	n.handle(name, h)
	if isLate {
		n.breakers.NoteNewHandler(name)
		n.log.Warn().Str("kind", name).Msg("this handler was added after the start, so jobs of its kind may have been put aside: call Handle before Start or Run")
		n.warnIfUnserved(name)
	}
}

// reportFaults keeps the faults of a handler or a relay, so that Check can return them. After the start (isLate)
// the node calls Check no more, so reportFaults logs the faults instead. The caller holds n.changing.
func (n *Node) reportFaults(isLate bool, texts ...string) {
	for _, text := range texts {
		if isLate {
			n.log.Error().Msg(text + "; this call after the start has no effect")
		} else {
			n.faults = append(n.faults, Fault{Text: text})
		}
	}
}

func (n *Node) handle(kind string, h jobrun.Handler) {
	n.handlers.Replace(n.handlers.With(map[string]jobrun.Handler{kind: n.wrap(h)}))
}

// wrap adds the middleware to h. Before each attempt, the returned handler also stores the options that the job has
// got from its kind's definition, and gives the job access to the clock of Redis. If the job's payload cannot be
// decoded, it lets the job wait for another release of the program that may be able to decode it.
func (n *Node) wrap(h jobrun.Handler) jobrun.Handler {
	h = jobrun.Chain(h, n.cfg.Middleware)
	return func(ctx context.Context, c *jobrun.Claim) error {
		if jobrun.NeedsDefinition(c) {
			if err := n.storeDefinition(ctx, c); err != nil {
				return err
			}
		}
		c.SetClock(store.Of(n.redis.Data))
		err := h(ctx, c)
		if err != nil && jobrun.IsUnreadable(err) {
			return n.releases.PutOff(ctx, c, err)
		}
		return err
	}
}

func (n *Node) warnOfUnservedKinds() {
	n.changing.Lock()
	defer n.changing.Unlock()
	for _, kind := range slices.Sorted(maps.Keys(n.goesTo)) {
		n.warnIfUnserved(kind)
	}
}

// warnIfUnserved logs a warning if the definition of a kind names a queue that this node does not serve. That
// is not an error, because a single job may name another queue, and another node may serve the kind's queue.
func (n *Node) warnIfUnserved(kind string) {
	if q := n.goesTo[kind]; q != "" && n.pool.Queue(q) == nil {
		n.log.Warn().Str("kind", kind).Str("queue", q).Msgf("kind %s goes to queue %s, which this node does not serve", kind, q)
	}
}
