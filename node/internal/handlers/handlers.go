// Package handlers has the handlers of a node, which a reload replaces while jobs run.
package handlers

import (
	"maps"
	"slices"
	"sync/atomic"

	"github.com/kelpiehq/kelpie/node/internal/waits"
	"github.com/kelpiehq/kelpie/queue"
)

// Set has a handler for each kind. The zero value has none.
type Set struct {
	changed atomic.Pointer[chan struct{}]
	all     atomic.Pointer[map[string]queue.Handler]
}

// All returns a map that the caller must not change.
func (h *Set) All() map[string]queue.Handler {
	if all := h.all.Load(); all != nil {
		return *all
	}
	return nil
}

// Of returns the handler of a kind, or nil.
func (h *Set) Of(kind string) queue.Handler { return h.All()[kind] }

// Kinds returns the kinds that have a handler, sorted.
func (h *Set) Kinds() []string { return slices.Sorted(maps.Keys(h.All())) }

// With returns a copy of All with some changes. A nil handler removes its kind.
func (h *Set) With(changes map[string]queue.Handler) map[string]queue.Handler {
	all := map[string]queue.Handler{}
	maps.Copy(all, h.All())
	maps.Copy(all, changes)
	maps.DeleteFunc(all, func(_ string, handler queue.Handler) bool { return handler == nil })
	return all
}

// Replace affects the attempts that start later.
func (h *Set) Replace(all map[string]queue.Handler) {
	h.all.Store(&all)
	if changed := h.changed.Load(); changed != nil {
		waits.Notify(*changed)
	}
}

// Notify makes each later Replace signal on a channel, in place of an earlier one.
func (h *Set) Notify(changed chan struct{}) { h.changed.Store(&changed) }
