// Package devnode lets "kelpie dev" tell its node that it runs in development. That mark travels in the context of
// Run, so that node.Config needs no public field that only this command sets.
//
// A marked node claims only the kinds for which it has handlers. Any other node claims a job of an unknown kind and
// postpones it, to reach the jobs behind it. In development such a job is usually meant for a pull worker that has
// not started yet, and the job must still be waiting when that worker starts.
package devnode

import "context"

// Hooks contains the callbacks and settings that "kelpie dev" passes to its node.
type Hooks struct {
	Listens func(address string) // called with the HOST:PORT on which the HTTP server listens

	IsForTests bool // the node serves a test kit, in which no job waits for a deploy
}

type key struct{}

// With returns a context that marks the node that runs with it.
func With(ctx context.Context, h *Hooks) context.Context { return context.WithValue(ctx, key{}, h) }

// From returns the hooks of a marked context, or nil.
func From(ctx context.Context) *Hooks {
	h, _ := ctx.Value(key{}).(*Hooks)
	return h
}
