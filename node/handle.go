package node

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

// Handle registers h as the handler of a kind. Call it before Run or Start, which report an invalid
// kind name, a duplicate handler or a nil handler. A later call logs such a fault as an error, and
// registers nothing. A later call without a fault works, but logs a warning, because the node may
// have put jobs of the kind aside meanwhile.
//
// Up to Config.Workers calls of h run at a time. Their goroutines run other jobs afterwards, so
// h must undo a runtime.LockOSThread before it returns. The context of a call ends
// when the attempt times out, the job is cancelled, the node stops, or the node may have been
// declared dead; context.Cause returns queue.ErrTimeout, ErrCancelled, ErrShutdown or
// ErrSessionLost. Returning nil completes the job. queue.Snooze, RetryIn, RetryAfter and
// Discard choose another outcome, and any other error fails the attempt. The same job may run
// elsewhere at the same time: use Job.Fence to guard your side effects.
func Handle[In any](n *Node, kind queue.Kind[In], h func(context.Context, *queue.Job[In]) error) {
	register(n, kind, kind.Handler(h), nilHandler(h == nil))
}

func nilHandler(isNil bool) error {
	if isNil {
		return errors.New("its handler is nil")
	}
	return nil
}

// register adds the handler of a kind. faults are what the caller has found wrong with it, and may be nil.
func register[In any](n *Node, kind queue.Kind[In], h queue.Handler, faults ...error) {
	n.changing.Lock()
	defer n.changing.Unlock()
	name := kind.Name()
	if n.handlers.Of(name) != nil {
		faults = append(faults, errors.New("has two handlers"))
	}
	var texts []string
	if err := queue.CheckName("kind", name); err != nil {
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
	n.define(name, kind.Options()) // first, so that the first job of a running node finds the definition
	n.handle(name, h)
	if isLate {
		n.breakers.NoteNewHandler(name)
		n.log.Warn().Str("kind", name).Msg("this handler was added after the start, so jobs of its kind may have been put aside: call Handle before Start or Run")
		n.warnIfUnserved(name)
	}
}

// reportFaults keeps the faults of a handler or a relay for Check. After the start nobody calls Check,
// so it logs them. The caller holds n.changing.
func (n *Node) reportFaults(isLate bool, texts ...string) {
	for _, text := range texts {
		if isLate {
			n.log.Error().Msg(text + "; this call after the start has no effect")
		} else {
			n.faults = append(n.faults, Fault{Text: text})
		}
	}
}

func (n *Node) handle(kind string, h queue.Handler) {
	n.handlers.Replace(n.handlers.With(map[string]queue.Handler{kind: n.wrap(h)}))
}

// wrap adds the middleware, and what each attempt needs first.
func (n *Node) wrap(h queue.Handler) queue.Handler {
	h = store.Chain(h, n.cfg.Middleware)
	return func(ctx context.Context, c *queue.Claim) error {
		if store.IsLimited(c) {
			if err := n.storeLimit(ctx, c); err != nil {
				return err
			}
		}
		c.SetClock(n.redis.Data.Store())
		return h(ctx, c)
	}
}

func (n *Node) warnOfUnservedKinds() {
	n.changing.Lock()
	defer n.changing.Unlock()
	for _, kind := range slices.Sorted(maps.Keys(n.goesTo)) {
		n.warnIfUnserved(kind)
	}
}

// warnIfUnserved names a kind whose jobs go to a queue that this node does not serve. That
// is no fault: a job may name another queue, and another node may serve it.
func (n *Node) warnIfUnserved(kind string) {
	if q := n.goesTo[kind]; q != "" && n.pool.Queue(q) == nil {
		n.log.Warn().Str("kind", kind).Str("queue", q).Msgf("kind %s goes to queue %s, which this node does not serve", kind, q)
	}
}
