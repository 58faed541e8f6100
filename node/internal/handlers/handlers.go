// Package handlers maps each kind of job to its handler on a node. A reload of the configuration can replace the
// handlers while jobs run. So the map is never changed in place: a reload swaps in a new map, and workers read it
// without a lock.
package handlers

import (
	"maps"
	"slices"
	"sync/atomic"

	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/node/internal/waits"
)

// Set holds the handler of each kind. The zero value is an empty set. It is safe for concurrent use.
type Set struct {
	changed atomic.Pointer[chan struct{}]
	all     atomic.Pointer[map[string]jobrun.Handler]
}

// All returns the handlers by kind. The caller must not change the map.
func (h *Set) All() map[string]jobrun.Handler {
	if all := h.all.Load(); all != nil {
		return *all
	}
	return nil
}

// Of returns the handler of a kind, or nil.
func (h *Set) Of(kind string) jobrun.Handler { return h.All()[kind] }

// Kinds returns the kinds that have a handler, sorted.
func (h *Set) Kinds() []string { return slices.Sorted(maps.Keys(h.All())) }

// With returns a copy of the handlers with some changes applied, and leaves the set as it is. A nil handler in
// changes removes its kind.
func (h *Set) With(changes map[string]jobrun.Handler) map[string]jobrun.Handler {
	all := map[string]jobrun.Handler{}
	maps.Copy(all, h.All())
	maps.Copy(all, changes)
	maps.DeleteFunc(all, func(_ string, handler jobrun.Handler) bool { return handler == nil })
	return all
}

// Replace makes all the new map of handlers. Attempts that already run keep their old handler.
func (h *Set) Replace(all map[string]jobrun.Handler) {
	h.all.Store(&all)
	if changed := h.changed.Load(); changed != nil {
		waits.Notify(*changed)
	}
}

// Notify makes each later call of Replace send a signal on changed. The set remembers only the last such channel.
func (h *Set) Notify(changed chan struct{}) { h.changed.Store(&changed) }
