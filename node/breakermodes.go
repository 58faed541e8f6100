package node

import (
	"cmp"
	"maps"
	"slices"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/ops/notifier"
)

// BreakerMode sets when the circuit breaker of a node or pull worker may pause a kind whose jobs keep failing
// there. The pause leaves the jobs to healthy nodes, but the right rule depends on why a kind fails, so each kind
// can have its own mode. See docs/reference/breaker.md.
type BreakerMode string

// The values of Config.Breaker.
const (
	// BreakerHalf lets a node pause the kind only if the node does worse than most others, so that at most
	// half of them pause. It is the default.
	BreakerHalf BreakerMode = "half"

	// BreakerAll lets all nodes pause the kind at the same time. Use it for a kind that depends on one
	// database or API, whose outage makes the jobs fail everywhere.
	BreakerAll BreakerMode = "all"

	// BreakerOff turns the circuit breaker off. Use it for a kind whose jobs often fail on a healthy node.
	BreakerOff BreakerMode = "off"
)

// webhookKind has no breaker: a receiver that fails says nothing about the node.
const webhookKind = "webhook"

// breakerModes maps kinds to their modes, as Config.Breaker does.
type breakerModes map[string]BreakerMode

func (m breakerModes) of(kind string) BreakerMode {
	if kind == webhookKind {
		return BreakerOff
	}
	return cmp.Or(m[kind], m[jobdata.AnyKind], BreakerHalf)
}

func (m breakerModes) texts() map[string]string {
	texts := make(map[string]string, len(m))
	for kind, mode := range m {
		texts[kind] = string(mode)
	}
	return texts
}

func (c Config) checkBreaker(e *ConfigError) {
	for _, kind := range slices.Sorted(maps.Keys(c.Breaker)) {
		if kind != jobdata.AnyKind {
			e.check("Breaker", jobdata.CheckName("breaker of kind", kind))
		}
		switch mode := c.Breaker[kind]; {
		case mode != BreakerHalf && mode != BreakerAll && mode != BreakerOff:
			e.add("Breaker", "breaker of kind %s %q: must be half, all or off", kind, mode)
		case kind == webhookKind, kind == notifier.Queue, c.Notify != "" && kind == notifier.Target(c.Notify).Kind():
			e.add("Breaker", "breaker of kind %s: webhooks and notifications have no breaker", kind)
		}
	}
}

// unservedBreakers reports each kind in Breaker that cannot run on this node, because its name is probably
// misspelt. It reports nothing if the node may serve pull workers, because their kinds are not known in
// advance.
func (c Config) unservedBreakers(e *ConfigError, handlers map[string]jobrun.Handler) {
	if c.Workers == NoWorkers || c.HTTPTokens != "" || c.HTTPOpen {
		return
	}
	for _, kind := range slices.Sorted(maps.Keys(c.Breaker)) {
		if kind != jobdata.AnyKind && handlers[kind] == nil {
			e.add("Breaker", "kind %s: has a breaker setting but no handler here, and this node serves no pull workers", kind)
		}
	}
}
