// Package devnode marks the node of "kelpie dev". The mark travels in the context of Run, so
// that node.Config needs no field that only this command sets.
//
// Such a node claims only the kinds that it has handlers for. Any other node claims a job of an
// unknown kind and postpones it, to reach the jobs behind it. In development that job belongs to
// a pull worker that has not started yet, and must be there when it does.
package devnode

import "context"

// Hooks tell the command what its node does.
type Hooks struct {
	Listens func(address string) // the HTTP server is bound to this HOST:PORT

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
