package store

import "context"

// Exempt stands before the terms of jobs for enqueue.lua that a full queue must take: Kelpie has
// accepted them before, and nobody could handle the refusal.
const Exempt = "!"

type exemptKey struct{}

// WithExemption makes the jobs with a chosen id that are enqueued with ctx Exempt.
func WithExemption(ctx context.Context) context.Context {
	return context.WithValue(ctx, exemptKey{}, true)
}

// HasExemption reports whether ctx comes from WithExemption.
func HasExemption(ctx context.Context) bool { return ctx.Value(exemptKey{}) != nil }
