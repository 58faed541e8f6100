package store

import "context"

// Exempt marks jobs that a queue must accept even if it is at its capacity. Kelpie has accepted these jobs
// earlier, and no caller could handle a refusal. Exempt is a prefix of the argument of enqueue.lua that holds
// their priority, due time and options.
const Exempt = "!"

type exemptKey struct{}

// WithExemption returns a context whose enqueues ignore the capacity of the queue: see Exempt. It affects
// only jobs whose id the caller has chosen.
func WithExemption(ctx context.Context) context.Context {
	return context.WithValue(ctx, exemptKey{}, true)
}

// HasExemption reports whether ctx comes from WithExemption.
func HasExemption(ctx context.Context) bool { return ctx.Value(exemptKey{}) != nil }
