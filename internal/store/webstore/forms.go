// Package webstore keeps in Redis what the dashboards of all nodes must agree on: which forms have already been
// submitted, and which logins have ended. Two requests of one browser can reach different nodes, so the memory of
// one node is not enough. All writes of this package also work on a full Redis, because an operator needs the
// dashboard to free memory.
package webstore

import (
	"context"
	"time"

	"github.com/kelpiehq/kelpie/internal/store"
)

// A browser can send the same form twice, for example after a double click, and the form's action must still run
// only once. So a node claims the form's id before it runs the action, and stores the outcome afterwards. A second
// request finds that record, and does not run the action again.

// FormsKept is how long Redis remembers that a form was submitted.
const FormsKept = time.Hour

// Store adds the calls of this package to a [store.Store].
type Store struct{ *store.Store }

// Of returns the calls of this package for the namespace of owner.
func Of(owner store.Owner) Store { return Store{store.Of(owner)} }

func (s Store) formKey(id string) string { return s.Keys.Shared("form:" + id) }

// ClaimForm stores mark for a form that has no record yet. It returns the record that the form has afterwards, so the
// caller has won the claim if it gets its own mark back.
func (s Store) ClaimForm(ctx context.Context, id, mark string) (record string, err error) {
	err = s.Force(ctx, func(pipe store.Pipe) { pipe.Do(ctx, "set", s.formKey(id), mark, "nx", "px", FormsKept.Milliseconds()) })
	if err == nil {
		record, err = s.Redis.Get(ctx, s.formKey(id)).Result()
	}
	if store.IsNil(err) { // another node has released the form between the two calls
		return "", nil
	}
	return record, store.Wrap("record a form", "", "", err)
}

// FinishForm replaces the mark of a form with the outcome of its action. An empty outcome releases the form, so
// that it can be sent again.
func (s Store) FinishForm(ctx context.Context, id, outcome string) error {
	return store.Wrap("record a form", "", "", s.Force(ctx, func(pipe store.Pipe) {
		if outcome == "" {
			pipe.Del(ctx, s.formKey(id))
		} else {
			pipe.Set(ctx, s.formKey(id), outcome, FormsKept)
		}
	}))
}
